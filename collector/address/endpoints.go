package address

import (
	"context"
	"errors"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/chancery-dev/chancery/internal/kube"
)

// maxEndpoints is what an EndpointSlice holds.
const maxEndpoints = 1000

// endpointsOf returns the endpoints of some slices in order, each once.
func endpointsOf(all map[kube.ID]*discoveryv1.EndpointSlice) map[discoveryv1.AddressType][]discoveryv1.Endpoint {
	out := map[discoveryv1.AddressType][]discoveryv1.Endpoint{}
	for _, s := range all {
		out[s.AddressType] = append(out[s.AddressType], s.Endpoints...)
	}
	for family, endpoints := range out {
		slices.SortFunc(endpoints, compareEndpoints)
		endpoints = slices.CompactFunc(endpoints, func(a, b discoveryv1.Endpoint) bool { return slices.Equal(a.Addresses, b.Addresses) })
		out[family] = endpoints[:min(len(endpoints), maxEndpoints)]
	}
	return out
}

// compareEndpoints orders by address. If a new pod has the address of one that is ending, the ready one comes first.
func compareEndpoints(a, b discoveryv1.Endpoint) int {
	ready := func(e discoveryv1.Endpoint) bool { return e.Conditions.Ready == nil || *e.Conditions.Ready }
	switch c := slices.Compare(a.Addresses, b.Addresses); {
	case c != 0 || ready(a) == ready(b):
		return c
	case ready(a):
		return -1
	}
	return 1
}

// applySlices gives a Gateway's Service the endpoints of the edges, in one slice for each of its IP families.
func (n *namespace) applySlices(ctx context.Context, gateway string, s *corev1.Service) error {
	var ports []discoveryv1.EndpointPort
	for _, p := range s.Spec.Ports {
		if n.mayLead(gateway, p) {
			ports = append(ports, discoveryv1.EndpointPort{Name: &p.Name, Protocol: &p.Protocol, Port: &p.TargetPort.IntVal})
		}
	}
	var errs []error
	for _, family := range s.Spec.IPFamilies {
		want := &discoveryv1.EndpointSlice{
			TypeMeta: metav1.TypeMeta{APIVersion: discoveryv1.SchemeGroupVersion.String(), Kind: "EndpointSlice"},
			ObjectMeta: metav1.ObjectMeta{
				Name: s.Name + "-" + strings.ToLower(string(family)), Namespace: n.name,
				Labels: labels.Merge(ownLabels(n.cfg.Edges), labels.Set{
					discoveryv1.LabelServiceName: s.Name, discoveryv1.LabelManagedBy: "chancery.dev",
				}),
				OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Service", Name: s.Name, UID: s.UID, Controller: new(true)}},
			},
			AddressType: discoveryv1.AddressType(family), Ports: ports,
		}
		if len(ports) > 0 { // to some proxies, no ports means all
			want.Endpoints = n.endpoints[want.AddressType]
		}
		_, err := apply(ctx, n.api(endpointSlices), want, n.slices[want.Name])
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
