package status

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// IngressAddress configures the addresses in the status of Ingresses. The zero value leaves the
// status alone.
type IngressAddress struct {
	// Service is the "namespace/name" of the Service through which users reach the edges. Its load
	// balancer's addresses and its external IPs are used.
	Service string
	// Addresses lists IP addresses and DNS names to use instead of a Service's.
	Addresses []string
	// Client is used to watch the Service. It is required with Service.
	Client *kube.Client
}

// Used reports whether to write the status of Ingresses.
func (a IngressAddress) Used() bool { return a.Service != "" || len(a.Addresses) > 0 }

// maxAddresses bounds the addresses of an Ingress.
const maxAddresses = 64

// Validate returns an error if the configuration is invalid.
func (a IngressAddress) Validate() error {
	namespace, name, ok := strings.Cut(a.Service, "/")
	switch {
	case a.Service != "" && len(a.Addresses) > 0:
		return fmt.Errorf("the address of Ingresses is that of Service %s or %s, not both", a.Service, strings.Join(a.Addresses, ", "))
	case a.Service != "" && (!ok || len(validation.IsDNS1123Label(namespace)) > 0 || len(validation.IsDNS1035Label(name)) > 0):
		return fmt.Errorf("the Service %q of Ingresses: want NAMESPACE/NAME", a.Service)
	case len(a.Addresses) > maxAddresses:
		return fmt.Errorf("%d addresses of Ingresses: want %d at most", len(a.Addresses), maxAddresses)
	}
	for _, s := range a.Addresses {
		if _, err := netip.ParseAddr(s); err != nil && len(validation.IsDNS1123Subdomain(s)) > 0 {
			return fmt.Errorf("address %q of Ingresses: want an IP address or a DNS name", s)
		}
	}
	return nil
}

// points returns the addresses as a status has them.
func (a IngressAddress) points() []networkingv1.IngressLoadBalancerIngress {
	out := []networkingv1.IngressLoadBalancerIngress{}
	for _, s := range a.Addresses {
		out = append(out, point(s))
	}
	return out
}

func point(s string) networkingv1.IngressLoadBalancerIngress {
	if _, err := netip.ParseAddr(s); err == nil {
		return networkingv1.IngressLoadBalancerIngress{IP: s}
	}
	return networkingv1.IngressLoadBalancerIngress{Hostname: s}
}

var ingresses = networkingv1.SchemeGroupVersion.WithResource("ingresses")

// storedIngress is the address of an Ingress as the API server has it.
type storedIngress struct {
	uid    string
	points string // as JSON
	ours   bool   // this process wrote it
}

// isIngress reports whether an object is an Ingress.
func isIngress(k ledger.ObjectKey) bool { return k.Group == ingresses.Group && k.Kind == "Ingress" }

// address is which addresses Ingresses have.
type address struct {
	known  bool   // else nothing is written
	points string // as JSON
	lost   string // why it is not known, or none, for a finding
	values []string
}

// setAddress takes the addresses that Ingresses have from now on, and has each
// looked at if they are others. A problem leaves them as they were.
func (w *Writer) setAddress(points []networkingv1.IngressLoadBalancerIngress, problem string) {
	w.mu.Lock()
	said := w.address.lost != problem
	w.address.lost = problem
	if points != nil {
		b, err := json.Marshal(points)
		if err != nil {
			panic(fmt.Sprintf("addresses do not encode: %v", err)) // plain values only
		}
		if !w.address.known || w.address.points != string(b) {
			w.address.known, w.address.points = true, string(b)
			w.address.values = nil
			for _, p := range points {
				w.address.values = append(w.address.values, cmp.Or(p.IP, p.Hostname))
			}
			for k := range w.wanted {
				if isIngress(k) || k.Kind == kindGateway {
					w.change(k)
				}
			}
		}
	}
	w.mu.Unlock()
	select {
	case w.wake <- struct{}{}:
	default:
	}
	if said {
		w.reportFindings()
	}
}

// followService keeps up with the Service until ctx ends.
func (w *Writer) followService(ctx context.Context) {
	namespace, name, _ := strings.Cut(w.cfg.Ingress.Service, "/")
	query := kube.Query{Resource: kube.GVR("", "v1", "services"), Kind: "Service", Namespace: namespace, Name: name}
	kube.Follow(ctx, w.cfg.Ingress.Client, query, kube.Timing{}, pointsOf, func(c kube.Change[[]networkingv1.IngressLoadBalancerIngress]) {
		where := "Service " + w.cfg.Ingress.Service
		switch {
		case len(c.Put) > 0:
			found, problem := c.Put[len(c.Put)-1], ""
			if len(found) == 0 {
				problem = where + " has no address yet, so Ingresses have none: check that it is of type LoadBalancer and that its load balancer exists, or name addresses with --ingress-address"
			}
			w.setAddress(found, problem)
		case c.Full || len(c.Delete) > 0:
			w.setAddress([]networkingv1.IngressLoadBalancerIngress{}, "there is no "+where+", so Ingresses have no address: create it, or correct --ingress-service")
		case c.State.Problem != "":
			w.setAddress(nil, where+", whose address Ingresses have: "+c.State.Problem)
		}
	})
}

// pointsOf reads the addresses of a Service, never nil.
func pointsOf(u *unstructured.Unstructured) []networkingv1.IngressLoadBalancerIngress {
	out := []networkingv1.IngressLoadBalancerIngress{}
	var service struct {
		Spec   struct{ ExternalIPs []string }
		Status struct {
			LoadBalancer networkingv1.IngressLoadBalancerStatus
		}
	}
	if b, err := u.MarshalJSON(); err != nil || json.Unmarshal(b, &service) != nil {
		return out
	}
	for _, p := range service.Status.LoadBalancer.Ingress {
		out = append(out, networkingv1.IngressLoadBalancerIngress{IP: p.IP, Hostname: p.Hostname})
	}
	for _, ip := range service.Spec.ExternalIPs {
		if p := point(ip); !slices.ContainsFunc(out, func(q networkingv1.IngressLoadBalancerIngress) bool { return p.IP == q.IP && p.Hostname == q.Hostname }) {
			out = append(out, p)
		}
	}
	return out[:min(len(out), maxAddresses)]
}

// readIngresses reads which addresses Ingresses have.
func (w *Writer) readIngresses(ctx context.Context) error {
	if !w.cfg.Ingress.Used() {
		return nil
	}
	found := map[ledger.ObjectKey]storedIngress{}
	if err := w.server.each(ctx, ingresses, func(u *unstructured.Unstructured) {
		k := ledger.ObjectKey{Cluster: w.cfg.Cluster, Group: ingresses.Group, Kind: "Ingress", Namespace: u.GetNamespace(), Name: u.GetName()}
		found[k] = readIngress(u)
	}); err != nil {
		return err
	}
	w.state.mu.Lock()
	defer w.state.mu.Unlock()
	w.state.ingresses, w.state.ingressesListed = found, true
	return nil
}

func readIngress(u *unstructured.Unstructured) storedIngress {
	out := storedIngress{uid: string(u.GetUID()), points: "[]"}
	var i networkingv1.Ingress
	if runtime.DefaultUnstructuredConverter.FromUnstructured(u.Object, &i) == nil && len(i.Status.LoadBalancer.Ingress) > 0 {
		if b, err := json.Marshal(i.Status.LoadBalancer.Ingress); err == nil {
			out.points = string(b)
		}
	}
	return out
}

// doIngress writes the address of an Ingress: the edges' for one of which
// something is served, none for one of which nothing is any more or that has
// become another's, unless somebody else wrote what it has. One that waits, or
// that is gone, stays as it is, and so does one whose status is another controller's.
func (w *Writer) doIngress(ctx context.Context, k ledger.ObjectKey, s projector.ObjectStatus, wanted bool) error {
	if !isIngress(k) || !w.cfg.Ingress.Used() {
		return nil
	}
	w.mu.Lock()
	address := w.address
	w.mu.Unlock()
	h := w.state
	h.mu.Lock()
	have := h.ingresses[k]
	if !wanted && s.State == "" || s.ForeignStatus { // the other controller changes it unseen
		delete(h.ingresses, k)
	}
	h.mu.Unlock()
	if s.UID != "" && have.uid != s.UID {
		have = storedIngress{uid: s.UID}
	}
	var want string
	nothing := (s.State == projector.Rejected || s.State == projector.Held) && s.Serving.IsZero()
	switch {
	case !address.known, s.ForeignStatus:
		return nil
	case wanted && !nothing && (s.Delivery == projector.DeliveryServed || s.Delivery == projector.DeliveryInactive || s.Older):
		want = address.points
	case wanted && nothing, !wanted && s.State == projector.Ignored:
		if want = "[]"; !have.ours && have.points != address.points {
			return nil
		}
	default:
		return nil
	}
	if have.points == want {
		return nil
	}
	now := storedIngress{}
	err := w.attempt("ingresses patch", " "+k.String(), func() (err error) {
		now, err = w.server.patchIngress(ctx, k.Namespace, k.Name, have.uid, want)
		return err
	})
	switch {
	case err == nil:
		now.ours = want != "[]"
	case gone(err): // an object of that name is told of on its own
	default:
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ingresses[k] = now
	return nil
}

// patchIngress writes the addresses of the Ingress with this uid, "" for any.
// errOther says that it is another object by now.
func (s server) patchIngress(ctx context.Context, namespace, name, uid, points string) (storedIngress, error) {
	type operation struct {
		Op    string `json:"op"`
		Path  string `json:"path"`
		Value any    `json:"value"`
	}
	var patch []operation
	if uid != "" {
		patch = append(patch, operation{"test", "/metadata/uid", uid})
	}
	patch = append(patch, operation{"add", "/status/loadBalancer", map[string]any{"ingress": json.RawMessage(points)}})
	b, err := json.Marshal(patch)
	if err != nil {
		return storedIngress{}, err
	}
	u, err := s.client.Resource(ingresses).Namespace(namespace).Patch(ctx, name, types.JSONPatchType, b, metav1.PatchOptions{FieldManager: FieldManager}, "status")
	r := ingresses
	r.Resource += "/status"
	s.m.request("patch", r.Resource, err)
	switch {
	case unpatchable(err):
		return storedIngress{}, errOther
	case err != nil:
		return storedIngress{}, requestError{"patch", r, namespace + "/" + name, err}
	}
	return readIngress(u), nil
}
