// Package profiles publishes the clusters of an install as ClusterProfiles
// (multicluster.x-k8s.io/v1alpha1), where other tools look for clusters.
//
// It changes only profiles that have its label, and does nothing where the kind is not defined.
package profiles

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"time"

	"github.com/nats-io/nats.go"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// Resource is that of ClusterProfiles.
var Resource = schema.GroupVersionResource{Group: "multicluster.x-k8s.io", Version: "v1alpha1", Resource: "clusterprofiles"}

const (
	manager      = "chancery"
	managerLabel = "x-k8s.io/cluster-manager"
	fleetLabel   = "chancery.dev/fleet"
	// period is how often the profiles are compared with a message that has not changed.
	period = time.Minute
)

// Run writes what the hub sends to the cluster's collector, until ctx ends.
func Run(ctx context.Context, conn *natsbus.Conn, cluster ledger.ClusterName, client dynamic.Interface, log *slog.Logger) error {
	messages := make(chan natsbus.Profiles, 1)
	sub, err := conn.Subscribe(natsbus.ProfilesSubject(cluster), func(m *nats.Msg) {
		var p natsbus.Profiles
		if json.Unmarshal(m.Data, &p) == nil && len(p.Clusters) > 0 && len(messages) == 0 { // the hub repeats it
			messages <- p
		}
	})
	if err != nil {
		return fmt.Errorf("subscribe to profiles: %w", err)
	}
	defer func() { _ = sub.Unsubscribe() }() // it also ends with the connection
	var last natsbus.Profiles
	var at time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case p := <-messages:
			if reflect.DeepEqual(p, last) && time.Since(at) < period {
				continue
			}
			last, at = p, time.Now()
			if err := Write(ctx, client, p); err != nil && ctx.Err() == nil {
				log.WarnContext(ctx, "cannot write ClusterProfiles; retrying", slog.Any("err", err))
			}
		}
	}
}

// Write creates, updates and deletes profiles so that they are the given ones.
func Write(ctx context.Context, client dynamic.Interface, want natsbus.Profiles) error {
	ctx, cancel := context.WithTimeout(ctx, period)
	defer cancel()
	api := client.Resource(Resource).Namespace(want.Namespace)
	list, err := api.List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	} else if err != nil {
		return err
	}
	have := map[string]*unstructured.Unstructured{}
	for i := range list.Items {
		have[list.Items[i].GetName()] = &list.Items[i]
	}
	var errs []error
	for _, p := range want.Clusters {
		if o := have[string(p.Cluster)]; o == nil || ours(o) {
			errs = append(errs, write(ctx, api, p, o))
		}
		delete(have, string(p.Cluster))
	}
	for name, o := range have {
		if ours(o) {
			errs = append(errs, api.Delete(ctx, name, metav1.DeleteOptions{}))
		}
	}
	return errors.Join(errs...)
}

func ours(o *unstructured.Unstructured) bool { return o.GetLabels()[managerLabel] == manager }

// write brings one profile up to date. o is nil if there is none.
func write(ctx context.Context, api dynamic.ResourceInterface, p natsbus.Profile, o *unstructured.Unstructured) (err error) {
	name := string(p.Cluster)
	if o == nil {
		if o, err = api.Create(ctx, &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": Resource.GroupVersion().String(), "kind": "ClusterProfile",
			"metadata": map[string]any{"name": name, "labels": map[string]any{managerLabel: manager, fleetLabel: string(p.Fleet)}},
			"spec":     map[string]any{"displayName": name, "clusterManager": map[string]any{"name": manager}},
		}}, metav1.CreateOptions{}); err != nil {
			return err
		}
	}
	var patch struct {
		Status struct {
			Conditions []metav1.Condition `json:"conditions"`
		} `json:"status"`
	}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &patch); err != nil {
		return fmt.Errorf("ClusterProfile %s: %w", name, err)
	}
	set := func(kind string, is bool, message string) bool {
		c := metav1.Condition{Type: kind, Status: metav1.ConditionTrue, Reason: kind, Message: message}
		if !is {
			c.Status, c.Reason = metav1.ConditionFalse, "Not"+kind
		}
		return meta.SetStatusCondition(&patch.Status.Conditions, c)
	}
	if joined, serving := set("Joined", p.Joined, p.State), set("Serving", p.Serving, "see chancery get edges"); !joined && !serving {
		return nil
	}
	b, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	_, err = api.Patch(ctx, name, types.MergePatchType, b, metav1.PatchOptions{}, "status")
	return err
}
