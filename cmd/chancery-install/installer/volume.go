package installer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
)

const (
	// volumeComponent is that of the pod through which the volume of a stopped hub is used.
	volumeComponent = "hub-volume"
	volumePod       = releaseName + "-" + volumeComponent
	hubData         = "--data=/data/hub"
	// maxReplicas is the most that the chart allows.
	maxReplicas = 3
)

// hubSet returns the hub's StatefulSet, or nil if there is none.
func (c *cluster) hubSet(ctx context.Context) (*appsv1.StatefulSet, error) {
	return optional(c.AppsV1().StatefulSets(c.namespace).Get(ctx, hubName, metav1.GetOptions{}))
}

// handOver makes sure that the first replica has every acknowledged record from now on.
func (c *cluster) handOver(ctx context.Context) error {
	if set, err := c.hubSet(ctx); set == nil || *set.Spec.Replicas < 2 {
		return err
	}
	return c.wait(ctx, "the handover", func() error { return c.exec(ctx, io.Discard, "hub", "handover", hubName+"-0") })
}

// stopHub deletes the hub's StatefulSet, which keeps the volumes. To scale it would take the field
// from Helm.
func (c *cluster) stopHub(ctx context.Context) error {
	if err := ignoreNotFound(c.AppsV1().StatefulSets(c.namespace).Delete(ctx, hubName, metav1.DeleteOptions{})); err != nil {
		return err
	}
	return errors.Join(c.closeVolumes(ctx), c.gone(ctx, "hub"))
}

// gone waits until a component has no pods.
func (c *cluster) gone(ctx context.Context, component string) error {
	return c.wait(ctx, "the end of "+releaseName+"-"+component, func() error {
		pods, err := c.pods(ctx, component)
		if len(pods) > 0 {
			return fmt.Errorf("%s still exists", pods[0].Name)
		}
		return err
	})
}

// readLedger writes a backup of the stopped hub's first replica to a file.
func (c *cluster) readLedger(ctx context.Context, path string) error {
	set, err := hubOf(rendered{objects: c.released})
	if err != nil {
		return err
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	c.say("reading the ledger")
	if err = c.openVolume(ctx, podFor(set, 0)); err == nil {
		err = c.execIn(ctx, volumePodOf(0), "hub", nil, f, "backup", "-", "--unsealed", "--offline", hubData)
	}
	return errors.Join(err, f.Close(), c.closeVolumes(ctx))
}

// writeLedger sets aside what is on the hub's volumes, and restores a backup to the first. The other replicas
// get the ledger from there.
func (c *cluster) writeLedger(ctx context.Context, path string) error {
	set, err := hubOf(c.want)
	if err != nil {
		return err
	}
	claims := c.CoreV1().PersistentVolumeClaims(c.namespace)
	first := set.Spec.VolumeClaimTemplates[0]
	first.Name, first.Labels = claimOf(0), set.Spec.Selector.MatchLabels
	if _, err := claims.Create(ctx, &first, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
		return err
	}
	// Also those of replicas that no longer run: they would bring the old ledger back when they return.
	for i := range int32(maxReplicas) {
		claim, err := optional(claims.Get(ctx, claimOf(i), metav1.GetOptions{}))
		if err != nil {
			return err
		}
		if claim == nil {
			continue
		}
		if err := c.openVolume(ctx, podFor(set, i, "--set-aside")); err != nil {
			return err
		}
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	c.say("writing the ledger to %s", first.Name)
	return errors.Join(c.execIn(ctx, volumePodOf(0), "hub", f, io.Discard, "restore", "-", hubData), f.Close(), c.closeVolumes(ctx))
}

func volumePodOf(replica int32) string { return fmt.Sprintf("%s-%d", volumePod, replica) }

func claimOf(replica int32) string { return fmt.Sprintf("data-%s-%d", hubName, replica) }

func hubOf(r rendered) (*appsv1.StatefulSet, error) {
	o, set := r.find("StatefulSet/"+hubName), &appsv1.StatefulSet{}
	if o == nil {
		return nil, errors.New("the release has no StatefulSet " + hubName)
	}
	return set, runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, set)
}

// podFor returns a pod that is placed and confined like a replica of the hub, and only keeps its
// volume open.
func podFor(set *appsv1.StatefulSet, replica int32, flags ...string) *corev1.Pod {
	spec := *set.Spec.Template.Spec.DeepCopy()
	own := labels.Merge(set.Spec.Selector.MatchLabels, labels.Set{labelComponent: volumeComponent})
	spec.InitContainers, spec.Containers, spec.RestartPolicy = nil, spec.Containers[:1], corev1.RestartPolicyNever
	for i := range spec.TopologySpreadConstraints {
		spec.TopologySpreadConstraints[i].LabelSelector = &metav1.LabelSelector{MatchLabels: own}
	}
	hub := &spec.Containers[0]
	hub.Args, hub.Env = append([]string{"hub", "volume", "/data", "/authority", ":8081"}, flags...), nil
	hub.VolumeMounts = slices.DeleteFunc(hub.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name != "data" && m.Name != "authority" })
	spec.Volumes = append(slices.DeleteFunc(spec.Volumes, func(v corev1.Volume) bool { return v.Name != "authority" }), corev1.Volume{
		Name: "data", VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claimOf(replica)}},
	})
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: volumePodOf(replica), Labels: own}, Spec: spec}
}

// openVolume starts a pod of podFor, which stays until closeVolumes.
func (c *cluster) openVolume(ctx context.Context, pod *corev1.Pod) error {
	pods := c.CoreV1().Pods(c.namespace)
	if _, err := pods.Create(ctx, pod, metav1.CreateOptions{}); err != nil {
		return err
	}
	return c.wait(ctx, "the volume", func() error {
		p, err := pods.Get(ctx, pod.Name, metav1.GetOptions{})
		if err == nil && !isReady(*p) {
			err = errors.New(p.Name + " is not ready" + c.trouble(ctx, volumeComponent))
		}
		return err
	})
}

// closeVolumes deletes the pods of openVolume, also those of an interrupted run.
func (c *cluster) closeVolumes(ctx context.Context) error {
	selector := metav1.ListOptions{LabelSelector: ofRelease + "," + labelComponent + "=" + volumeComponent}
	if err := c.CoreV1().Pods(c.namespace).DeleteCollection(ctx, metav1.DeleteOptions{}, selector); err != nil {
		return err
	}
	return c.gone(ctx, volumeComponent)
}
