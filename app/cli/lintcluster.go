package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/chancery-dev/chancery/app/standalone"
	"github.com/chancery-dev/chancery/projector/routing"
)

// listedForLint are the resources that say how ingress-nginx serves a cluster.
var listedForLint = []schema.GroupVersionResource{
	{Group: "networking.k8s.io", Version: "v1", Resource: "ingressclasses"},
	{Group: "networking.k8s.io", Version: "v1", Resource: "ingresses"},
	{Group: "apps", Version: "v1", Resource: "deployments"},
	{Group: "apps", Version: "v1", Resource: "daemonsets"},
	{Group: "discovery.k8s.io", Version: "v1", Resource: "endpointslices"},
	{Version: "v1", Resource: "services"},
}

// readIngressCluster reads the Ingresses of the kubeconfig's cluster and what they need. Of Secrets and ConfigMaps it reads only
// those that are referred to.
func readIngressCluster(cmd *cobra.Command) ([]map[string]any, error) {
	config, err := kubeconfigOf(cmd).ClientConfig()
	if err != nil {
		return nil, usageError(fmt.Sprintf("kubeconfig: %v; choose a cluster with --context, or name files", err))
	}
	config.QPS, config.Burst = 100, 100
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	var objects []map[string]any
	for _, resource := range listedForLint {
		list, err := client.Resource(resource).List(cmd.Context(), metav1.ListOptions{})
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", resource.Resource, err)
		}
		for _, item := range list.Items {
			if resource.Group != "apps" || standalone.IsIngressNginx(item.Object) {
				objects = append(objects, item.Object)
			}
		}
	}
	secrets, configMaps := standalone.Referenced(objects)
	if objects, err = appendExisting(cmd.Context(), objects, client, "secrets", secrets); err != nil {
		return nil, err
	}
	return appendExisting(cmd.Context(), objects, client, "configmaps", configMaps)
}

// appendExisting appends those of the named objects that exist.
func appendExisting(
	ctx context.Context, to []map[string]any, client dynamic.Interface, resource string, names []routing.NamespacedName,
) ([]map[string]any, error) {
	for _, n := range names {
		o, err := client.Resource(schema.GroupVersionResource{Version: "v1", Resource: resource}).Namespace(n.Namespace).Get(ctx, n.Name, metav1.GetOptions{})
		switch {
		case err == nil:
			to = append(to, o.Object)
		case !apierrors.IsNotFound(err):
			return nil, fmt.Errorf("get %s %s/%s: %w", resource, n.Namespace, n.Name, err)
		}
	}
	return to, nil
}
