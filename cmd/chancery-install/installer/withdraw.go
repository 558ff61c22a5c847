package installer

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/pager"
)

const (
	ownGroup      = "chancery.dev"
	emissaryGroup = "getambassador.io"
	// The names under which collectors write status. The managers of further fleets have a suffix.
	statusManager     = "chancery-status"
	gatewayController = "chancery.dev/gateway-controller"
)

var objectReports = schema.GroupResource{Group: ownGroup, Resource: "objectreports"}

// withStatus returns the resources whose status collectors write.
func withStatus() (resources []schema.GroupResource) {
	add := func(group string, names ...string) {
		for _, name := range names {
			resources = append(resources, schema.GroupResource{Group: group, Resource: name})
		}
	}
	add(gatewayGroup, "gatewayclasses", "gateways", "listenersets", "backendtlspolicies")
	add(gatewayGroup, "httproutes", "grpcroutes", "tlsroutes", "tcproutes", "udproutes")
	add(ownGroup, "listenerpolicies", "routepolicies", "backendpolicies", "fleets", "holds")
	add(emissaryGroup, "mappings", "hosts")
	add("networking.k8s.io", "ingresses")
	return resources
}

// withdrawStatus deletes the ObjectReports, and removes what collectors wrote into the status of objects, which would
// otherwise claim for ever that they are served. The collectors must have ended.
func (c *cluster) withdrawStatus(ctx context.Context) error {
	if ours, err := c.ownsStatus(ctx); err != nil || !ours {
		return err
	}
	// A patch fails if its object has changed since it was listed.
	return c.wait(ctx, "the status of objects to be removed", func() error {
		for _, r := range withStatus() {
			if err := c.forEach(ctx, r, "", removeStatus); err != nil {
				return err
			}
		}
		return c.forEach(ctx, objectReports, "", remove)
	})
}

// ownsStatus reports whether the statuses in the cluster are this install's. All installs write under the same names.
func (c *cluster) ownsStatus(ctx context.Context) (bool, error) {
	if c.release == nil {
		// An interrupted run leaves the collectors' Lease. Without one, the statuses are those of some other install.
		if _, err := c.CoordinationV1().Leases(c.namespace).Get(ctx, collectorName, metav1.GetOptions{}); err != nil {
			return false, ignoreNotFound(err)
		}
	}
	selector := "app.kubernetes.io/name=chancery," + labelComponent + "=collector"
	collectors, err := c.AppsV1().Deployments("").List(ctx, metav1.ListOptions{LabelSelector: selector})
	if err != nil {
		return false, err
	}
	for _, other := range collectors.Items {
		if other.Namespace != c.namespace || other.Labels["app.kubernetes.io/instance"] != releaseName {
			c.note("statuses and ObjectReports are kept, because they may be those of the install in the namespace " + other.Namespace)
			return false, nil
		}
	}
	return true, nil
}

// forEach calls do for the objects of a resource that a label selector matches. The resource need not be defined.
func (c *cluster) forEach(ctx context.Context, r schema.GroupResource, selector string,
	do func(context.Context, dynamic.ResourceInterface, *object) error,
) error {
	preferred, err := c.mapper.ResourceFor(r.WithVersion(""))
	if meta.IsNoMatchError(err) {
		return nil
	}
	if err != nil {
		return err
	}
	resource := c.dynamic.Resource(preferred)
	pages := pager.New(func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) { return resource.List(ctx, o) })
	return pages.EachListItem(ctx, metav1.ListOptions{LabelSelector: selector}, func(item runtime.Object) error {
		o := item.(*object)
		return ignoreNotFound(do(ctx, resource.Namespace(o.GetNamespace()), o))
	})
}

func remove(ctx context.Context, r dynamic.ResourceInterface, o *object) error {
	return r.Delete(ctx, o.GetName(), metav1.DeleteOptions{})
}

func removeStatus(ctx context.Context, r dynamic.ResourceInterface, o *object) error {
	rest, changed := foreignStatus(o)
	if !changed {
		return nil
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"resourceVersion": o.GetResourceVersion()}, "status": rest})
	if err != nil {
		return err
	}
	_, err = r.Patch(ctx, o.GetName(), types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	return err
}

// foreignStatus returns the merge patch that removes Chancery's part of an object's status. nil stands for the default of its definition.
func foreignStatus(o *object) (rest map[string]any, changed bool) {
	// Routes and policies have an entry for each parent or ancestor, which names its controller.
	for _, field := range []string{"parents", "ancestors"} {
		if entries, found, _ := unstructured.NestedSlice(o.Object, "status", field); found {
			others := slices.DeleteFunc(entries, func(entry any) bool {
				fields, _ := entry.(map[string]any)
				return fields["controllerName"] == gatewayController
			})
			return map[string]any{field: others}, len(others) < len(entries)
		}
	}
	// Emissary may write the status of a Mapping or a Host too.
	if o.GroupVersionKind().Group == emissaryGroup {
		rest = map[string]any{}
		for _, field := range []string{"state", "reason", "errorReason"} {
			if wroteStatus(o, "f:"+field) {
				rest[field] = nil
			}
		}
		return rest, len(rest) > 0
	}
	// Any other status has one writer. A controller that takes a Gateway over leaves us the fields for which it has
	// the same value, but never this message.
	if o.GetKind() == "Gateway" || o.GetKind() == "ListenerSet" {
		return nil, wroteStatus(o, "f:conditions", `k:{"type":"Programmed"}`, "f:message")
	}
	return nil, wroteStatus(o)
}

// wroteStatus reports whether a collector manages a field of an object's status. path is in the form of managedFields.
func wroteStatus(o *object, path ...string) bool {
	return slices.ContainsFunc(o.GetManagedFields(), func(entry metav1.ManagedFieldsEntry) bool {
		if !strings.HasPrefix(entry.Manager, statusManager) || entry.FieldsV1 == nil {
			return false
		}
		var fields struct {
			Status map[string]any `json:"f:status"`
		}
		if json.Unmarshal(entry.FieldsV1.GetRawBytes(), &fields) != nil || fields.Status == nil {
			return false
		}
		_, wrote, _ := unstructured.NestedFieldNoCopy(fields.Status, path...)
		return wrote
	})
}
