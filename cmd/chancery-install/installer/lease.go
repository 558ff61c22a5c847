package installer

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

const (
	leaseName = "chancery-install"
	// leaseDuration is how long a run waits after one that was killed. It is measured by the one that
	// waits, so their clocks need not agree.
	leaseDuration = 15 * time.Second
)

// locked calls do while this run holds the cluster's Lease, and cancels it if the Lease is lost.
// Whoever holds the Lease knows that a revision which an installer left pending is abandoned.
func (c *cluster) locked(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	acquired, ended := make(chan struct{}), make(chan struct{})
	elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Lock: &resourcelock.LeaseLock{
			LeaseMeta: metav1.ObjectMeta{Name: leaseName, Namespace: c.namespace}, Client: c.CoordinationV1(),
			LockConfig: resourcelock.ResourceLockConfig{Identity: c.run.identity},
		},
		LeaseDuration: leaseDuration, RenewDeadline: leaseDuration * 4 / 5, RetryPeriod: time.Second,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(context.Context) { close(acquired) },
			OnStoppedLeading: func() { cancel(errors.New("the Lease " + leaseName + " could not be renewed")) },
			OnNewLeader: func(holder string) {
				if holder != c.run.identity && holder != "" {
					c.say("waiting for the run %s; if it was killed, that takes %s", holder, leaseDuration)
				}
			},
		},
	})
	if err != nil {
		return err
	}
	go func() { elector.Run(ctx); close(ended) }()
	select {
	case <-acquired:
		err = do(ctx)
	case <-ctx.Done():
		err = fmt.Errorf("waiting for the Lease %s, held by %q: %w", leaseName, elector.GetLeader(), context.Cause(ctx))
	}
	cancel(nil)
	<-ended
	c.unlock(context.WithoutCancel(ctx))
	return err
}

// unlock deletes the Lease if this run holds it. If that fails, the Lease expires.
func (c *cluster) unlock(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, leaseDuration/3)
	defer cancel()
	leases := c.CoordinationV1().Leases(c.namespace)
	_ = poll(ctx, func() error { // the last renewal may still be on its way
		l, err := optional(leases.Get(ctx, leaseName, metav1.GetOptions{}))
		if l == nil || l.Spec.HolderIdentity == nil || *l.Spec.HolderIdentity != c.run.identity {
			return err
		}
		return leases.Delete(ctx, leaseName, *metav1.NewRVDeletionPrecondition(l.ResourceVersion))
	})
}

func (c *cluster) hasNamespace(ctx context.Context) (bool, error) {
	n, err := optional(c.CoreV1().Namespaces().Get(ctx, c.namespace, metav1.GetOptions{}))
	return n != nil, err
}

func (c *cluster) createNamespace(ctx context.Context) error {
	if ok, err := c.hasNamespace(ctx); ok || err != nil {
		return err
	}
	_, err := c.CoreV1().Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: c.namespace}}, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		return nil
	}
	return err
}
