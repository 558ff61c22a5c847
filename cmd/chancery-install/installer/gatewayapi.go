package installer

import (
	"context"
	"errors"
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/version"
)

const gatewayGroup = "gateway.networking.k8s.io"

// gatewayResources lists the resources of Gateway API that Chancery reads.
var gatewayResources = []string{
	"gatewayclasses", "gateways", "listenersets", "httproutes", "grpcroutes", "tlsroutes", "tcproutes", "udproutes",
	"backendtlspolicies", "referencegrants",
}

// oldestGatewayAPI is the first release whose definitions have all fields that Chancery serves and writes.
var oldestGatewayAPI = version.MajorMinor(1, 6)

// gatewayAPI returns an error that names the definitions of Gateway API that are missing or too old.
func (c *cluster) gatewayAPI(ctx context.Context) error {
	definitions := c.dynamic.Resource(schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"})
	releases := map[string]string{}
	for _, resource := range gatewayResources {
		d, err := optional(definitions.Get(ctx, resource+"."+gatewayGroup, metav1.GetOptions{}))
		if err != nil {
			return err
		}
		if d != nil {
			releases[resource] = d.GetAnnotations()[gatewayGroup+"/bundle-version"]
		}
	}
	return compareGatewayAPI(releases)
}

// compareGatewayAPI takes the release of each definition that exists, by resource.
func compareGatewayAPI(releases map[string]string) error {
	if len(releases) == 0 {
		return nil // the cluster does not use Gateway API
	}
	var missing, old []string
	for _, resource := range gatewayResources {
		release, exists := releases[resource]
		switch v, err := version.ParseGeneric(release); {
		case !exists:
			missing = append(missing, resource)
		case err != nil:
			old = append(old, resource+" (unknown release)")
		case v.LessThan(oldestGatewayAPI):
			old = append(old, fmt.Sprintf("%s (%s)", resource, release))
		}
	}
	var errs []error
	if len(missing) > 0 {
		errs = append(errs, fmt.Errorf("missing: %s", strings.Join(missing, ", ")))
	}
	if len(old) > 0 {
		errs = append(errs, fmt.Errorf("older than v%s, so they lack fields: %s", oldestGatewayAPI, strings.Join(old, ", ")))
	}
	return errors.Join(errs...)
}
