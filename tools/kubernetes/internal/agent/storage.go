package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// registerStorage creates the default StorageClass.
func (a *Agent) registerStorage(ctx context.Context) error {
	_, err := a.cfg.Client.StorageV1().StorageClasses().Create(ctx, &storagev1.StorageClass{
		ObjectMeta:  metav1.ObjectMeta{Name: "standard", Annotations: map[string]string{"storageclass.kubernetes.io/is-default-class": "true"}},
		Provisioner: "chancery.dev/testbed",
	}, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		return nil
	}
	return err
}

// attach links path to the folder of a claim, which outlives the pod. It fails for a claim without
// a StorageClass, so that the pod stays pending.
func (w *podWorker) attach(ctx context.Context, name, path string) error {
	if _, err := os.Lstat(path); err == nil {
		return nil
	}
	client := w.agent.cfg.Client
	claims := client.CoreV1().PersistentVolumeClaims(w.pod.Namespace)
	claim, err := claims.Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	if claim.DeletionTimestamp != nil {
		return fmt.Errorf("claim %s is being deleted", name)
	}
	if claim.Status.Phase != corev1.ClaimBound {
		if claim.Spec.StorageClassName == nil {
			return fmt.Errorf("claim %s has no storage class", name)
		}
		if _, err := client.StorageV1().StorageClasses().Get(ctx, *claim.Spec.StorageClassName, metav1.GetOptions{}); err != nil {
			return err
		}
		claim.Status.Phase = corev1.ClaimBound
		if _, err := claims.UpdateStatus(ctx, claim, metav1.UpdateOptions{}); err != nil {
			return err
		}
	}
	dir := filepath.Join(w.agent.cfg.Dir, "claims", string(claim.UID))
	if err := w.makeVolume(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.Symlink(dir, path)
}

// makeVolume makes a folder whose files belong to the pod's fsGroup.
func (w *podWorker) makeVolume(dir string) error {
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return err
	}
	if s := w.pod.Spec.SecurityContext; s != nil && s.FSGroup != nil && hasUsers() {
		if err := os.Chown(dir, 0, int(*s.FSGroup)); err != nil {
			return err
		}
	}
	return os.Chmod(dir, 0o777|os.ModeSetgid)
}
