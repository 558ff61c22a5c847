package address

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/collector/status"
	"github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/ledger"
)

// gatewayAnnotation has the name of a Service's Gateway, which may be too long for a label.
const gatewayAnnotation = "chancery.dev/gateway"

// ServiceName returns the name of a Gateway's Service. It is NAME-chancery if a Service can have that name.
func ServiceName(gateway string) string {
	if name := gateway + "-chancery"; len(validation.IsDNS1035Label(name)) == 0 {
		return name
	}
	return shorten("gateway-" + gateway)
}

// shorten returns a DNS label that stands for a name.
func shorten(name string) string {
	digest := ledger.DigestOf([]byte(name))
	return fmt.Sprintf("%.46s-%x", strings.ReplaceAll(name, ".", "-"), digest[:8])
}

func labelValue(name string) string {
	if len(name) <= validation.LabelValueMaxLength {
		return name
	}
	return shorten(name)
}

// applyService creates or updates the Service of a Gateway.
func (n *namespace) applyService(ctx context.Context, gateway string, r request) error {
	if n.edges == nil {
		return fmt.Errorf("the edges have no Service %s/%s; correct --edge-service", n.cfg.Edges.Namespace, n.cfg.Edges.Name)
	}
	if err := n.checkAddresses(r.service.Addresses); err != nil {
		return err
	}
	want, have := n.describeService(gateway, r), n.services[gateway]
	if len(want.Spec.Ports) == 0 {
		return nil // none is recorded yet, and a Service needs one
	}
	if have == nil || !ownedBy(have.OwnerReferences, r.uid) {
		if ok, err := n.mayOwn(ctx, gateway, r.uid); !ok {
			return err
		}
	}
	service, err := apply(ctx, n.api(services), want, have)
	if err == nil {
		n.services[gateway] = service
	}
	return err
}

// unusableError says why a Gateway cannot have the addresses that it asks for.
type unusableError string

func (e unusableError) Error() string { return string(e) }

// checkAddresses returns an unusableError unless a load balancer can be asked for the addresses. They never become
// external IPs, by which a tenant could intercept the cluster's traffic to any address.
func (n *namespace) checkAddresses(addresses []string) error {
	if len(addresses) == 0 {
		return nil
	}
	switch ip, _ := netip.ParseAddr(addresses[0]); {
	case len(addresses) > 1:
		return unusableError("a load balancer can be asked for only one address; remove the others from spec.addresses")
	case !ip.IsGlobalUnicast():
		return unusableError(addresses[0] + " is not an address that a load balancer can have; correct spec.addresses")
	case n.edges.Spec.Type != corev1.ServiceTypeLoadBalancer:
		return unusableError("the edges have no load balancer, so an address cannot be chosen; remove spec.addresses")
	}
	return nil
}

func (n *namespace) describeService(gateway string, r request) *corev1.Service {
	own := labels.Merge(ownLabels(n.cfg.Edges), labels.Set{
		gatewayv1.GatewayNameLabelKey: labelValue(gateway), gatewayv1.GatewayClassNameLabelKey: labelValue(r.service.Class),
	})
	annotations := maps.Clone(r.service.Annotations)
	// Emissary reads resources from annotations, and the right to write a Gateway is not the right to write these.
	maps.DeleteFunc(annotations, func(key, _ string) bool { return strings.HasPrefix(key, "getambassador.io/") })
	annotations = labels.Merge(annotations, n.cfg.Annotations)
	annotations[gatewayAnnotation] = gateway

	like := n.edges.Spec
	s := &corev1.Service{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Service"},
		ObjectMeta: metav1.ObjectMeta{
			Name: ServiceName(gateway), Namespace: n.name, Labels: labels.Merge(r.service.Labels, own), Annotations: annotations,
			OwnerReferences: []metav1.OwnerReference{{
				APIVersion: gateways.GroupVersion().String(), Kind: "Gateway", Name: gateway, UID: types.UID(r.uid), Controller: new(true),
			}},
		},
		Spec: corev1.ServiceSpec{
			Type: like.Type, Ports: n.servicePorts(gateway, r), IPFamilyPolicy: like.IPFamilyPolicy, SessionAffinity: like.SessionAffinity,
			LoadBalancerClass: like.LoadBalancerClass, LoadBalancerSourceRanges: like.LoadBalancerSourceRanges,
			AllocateLoadBalancerNodePorts: like.AllocateLoadBalancerNodePorts,
		},
	}
	if like.Type != corev1.ServiceTypeClusterIP {
		s.Spec.ExternalTrafficPolicy = like.ExternalTrafficPolicy
	}
	if len(r.service.Addresses) > 0 {
		s.Spec.LoadBalancerIP = r.service.Addresses[0]
	}
	return s
}

// servicePorts returns the recorded ports of a Gateway, and those that it had while Envoys may still serve them.
func (n *namespace) servicePorts(gateway string, r request) (ports []corev1.ServicePort) {
	for _, p := range r.service.Ports {
		if port := servicePort(p); n.mayLead(gateway, port) {
			ports = append(ports, port)
		}
	}
	if have := n.services[gateway]; have != nil && r.behind {
		for _, p := range have.Spec.Ports {
			if _, wanted := r.port(p); !wanted && n.mayLead(gateway, p) {
				ports = append(ports, corev1.ServicePort{Name: p.Name, Protocol: p.Protocol, Port: p.Port, TargetPort: p.TargetPort})
			}
		}
	}
	slices.SortFunc(ports, func(a, b corev1.ServicePort) int {
		return cmp.Or(cmp.Compare(a.Port, b.Port), cmp.Compare(a.Protocol, b.Protocol))
	})
	return ports
}

func ownedBy(owners []metav1.OwnerReference, uid string) bool {
	return slices.ContainsFunc(owners, func(o metav1.OwnerReference) bool { return string(o.UID) == uid })
}

// mayOwn reports whether a Gateway may get a Service. It asks the API server, because the hub may be behind. There is no
// error if the Gateway is gone.
func (n *namespace) mayOwn(ctx context.Context, gateway, uid string) (bool, error) {
	known := n.services[gateway] != nil
	if !known && len(n.services) >= n.cfg.MaxServices {
		return false, fmt.Errorf("namespace %s has its %d Services for Gateways; delete a Gateway, or let several share one", n.name, n.cfg.MaxServices)
	}
	g, err := n.api(gateways).Get(ctx, gateway, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return false, nil
	case err != nil:
		return false, err
	case string(g.GetUID()) != uid || g.GetDeletionTimestamp() != nil:
		return false, nil
	case known:
		return true, nil
	}
	s, err := n.api(services).Get(ctx, ServiceName(gateway), metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return true, nil
	case err != nil:
		return false, err
	}
	by := maker(s.GetLabels())
	othersInstall := by.Namespace != "" && by.Name != "" && by != n.cfg.Edges
	if othersInstall || !ownedBy(s.GetOwnerReferences(), uid) {
		return false, fmt.Errorf("the Service %s/%s is somebody else's; delete it, or give the Gateway another name", n.name, s.GetName())
	}
	return true, nil
}

// abandoned reports whether a Gateway has become another controller's. The hub does not report on such a Gateway if its
// class changed while no collector ran.
func (n *namespace) abandoned(ctx context.Context, gateway string) bool {
	r, requested := n.requests[gateway]
	if requested || !n.sweep {
		return r.ignored
	}
	g, err := n.api(gateways).Get(ctx, gateway, metav1.GetOptions{})
	if err != nil {
		return false // if it is gone, Kubernetes deletes the Service
	}
	class, _, _ := unstructured.NestedString(g.Object, "spec", "gatewayClassName")
	return labelValue(class) != n.services[gateway].Labels[gatewayv1.GatewayClassNameLabelKey]
}

// deleteService deletes the Service of an abandoned Gateway, and forgets the Gateway once it has none.
func (n *namespace) deleteService(ctx context.Context, gateway string) error {
	if s := n.services[gateway]; s != nil {
		return remove(ctx, n.api(services), &s.ObjectMeta)
	}
	id := kube.ID{Namespace: n.name, Name: gateway}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.Controller.requests[id].ignored {
		delete(n.Controller.requests, id)
		n.cfg.OnAddress(n.key(id), status.GatewayAddress{})
	}
	return nil
}
