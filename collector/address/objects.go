package address

import (
	"context"
	"encoding/json"
	"fmt"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/collector/status"
	"github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/ledger"
)

var (
	services       = kube.GVR("", "v1", "services")
	endpointSlices = kube.GVR("discovery.k8s.io", "v1", "endpointslices")
	gateways       = kube.GVR(gatewayv1.GroupName, "v1", "gateways")
)

// cache has the objects of one query. They are never modified.
type cache[T any] struct {
	objects map[kube.ID]*T
	listing
}

type listing struct {
	listed  bool
	problem string
}

// follow keeps a cache up to date until ctx ends. A change wakes the namespace that concerned returns, or all if it is nil.
func follow[T any](ctx context.Context, c *Controller, into *cache[T], q kube.Query, concerned func(*T) string) {
	type entry struct {
		id     kube.ID
		object *T
	}
	read := func(u *unstructured.Unstructured) entry {
		u.SetManagedFields(nil)
		e := entry{kube.ID{Namespace: u.GetNamespace(), Name: u.GetName()}, new(T)}
		_ = runtime.DefaultUnstructuredConverter.FromUnstructured(u.Object, e.object) // the API server has checked the types
		return e
	}
	kube.Follow(ctx, c.cfg.Client, q, kube.Timing{}, read, func(change kube.Change[entry]) {
		c.mu.Lock()
		defer c.mu.Unlock()
		wakeAll := change.Full || concerned == nil || change.State.Problem != into.problem
		into.problem = change.State.Problem
		if change.Full {
			into.objects, into.listed = map[kube.ID]*T{}, true
		}
		for _, e := range change.Put {
			into.objects[e.id] = e.object
			if !wakeAll {
				c.queue.Add(concerned(e.object))
			}
		}
		for _, id := range change.Delete {
			if old := into.objects[id]; old != nil && !wakeAll {
				c.queue.Add(concerned(old))
			}
			delete(into.objects, id)
		}
		if wakeAll {
			c.wakeAll()
		}
	})
}

func (n *namespace) api(r schema.GroupVersionResource) dynamic.ResourceInterface {
	return n.cfg.Client.Dynamic().Resource(r).Namespace(n.name)
}

// digestAnnotation has a digest of what was applied. It shows that a field is no longer wanted.
const digestAnnotation = "chancery.dev/digest"

// apply writes an object by server-side apply, unless have, which may be nil, has all its fields. It returns the result.
func apply[T any](ctx context.Context, api dynamic.ResourceInterface, want, have *T) (*T, error) {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(want)
	if err != nil {
		return nil, err
	}
	delete(fields, "status")
	encoded, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}
	if err := unstructured.SetNestedField(fields, ledger.DigestOf(encoded).Short(), "metadata", "annotations", digestAnnotation); err != nil {
		return nil, err
	}
	if have != nil {
		stored, err := runtime.DefaultUnstructuredConverter.ToUnstructured(have)
		if err == nil && equality.Semantic.DeepDerivative(fields, stored) {
			return have, nil
		}
	}
	u := &unstructured.Unstructured{Object: fields}
	written, err := api.Apply(ctx, u.GetName(), u, metav1.ApplyOptions{FieldManager: status.FieldManager, Force: true})
	if err != nil {
		return nil, fmt.Errorf("write %s %s: %w", u.GetKind(), u.GetName(), err)
	}
	result := new(T)
	return result, runtime.DefaultUnstructuredConverter.FromUnstructured(written.Object, result)
}

// remove deletes an object, unless it has changed or is gone.
func remove(ctx context.Context, api dynamic.ResourceInterface, o *metav1.ObjectMeta) error {
	err := api.Delete(ctx, o.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &o.UID, ResourceVersion: &o.ResourceVersion}})
	if err == nil || apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	return fmt.Errorf("delete %s: %w", o.Name, err)
}
