package status_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"

	"github.com/chancery-dev/chancery/collector/status"
	apiserver "github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

func (c cluster) ingresses() dynamic.ResourceInterface {
	return c.client.Resource(schema.GroupVersionResource{Group: "networking.k8s.io", Version: "v1", Resource: "ingresses"}).Namespace(c.namespace)
}

func (c cluster) services() dynamic.ResourceInterface {
	return c.client.Resource(schema.GroupVersionResource{Version: "v1", Resource: "services"}).Namespace(c.namespace)
}

// ingress makes an Ingress and returns what a hub knows of it when it is served.
func (c cluster) ingress(name string) projector.ObjectStatus {
	c.t.Helper()
	u, err := c.ingresses().Create(c.t.Context(), &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": map[string]any{"name": name},
		"spec": map[string]any{"defaultBackend": map[string]any{"service": map[string]any{"name": "web", "port": map[string]any{"number": int64(80)}}}},
	}}, metav1.CreateOptions{})
	if err != nil {
		c.t.Fatal(err)
	}
	return projector.ObjectStatus{
		ObjectReport: projector.ObjectReport{
			Object: ledger.ObjectKey{Cluster: "east", Group: "networking.k8s.io", Kind: "Ingress", Namespace: c.namespace, Name: name},
			State:  projector.Accepted, Digest: ledger.DigestOf([]byte(name)),
		},
		APIVersion: u.GetAPIVersion(), UID: string(u.GetUID()), Generation: u.GetGeneration(), Delivery: projector.DeliveryServed, Revision: 1,
	}
}

// addresses returns the addresses of an Ingress, with blanks between them.
func (c cluster) addresses(name string) string {
	u, err := c.ingresses().Get(context.Background(), name, metav1.GetOptions{})
	if err != nil {
		return err.Error()
	}
	list, _, _ := unstructured.NestedSlice(u.Object, "status", "loadBalancer", "ingress")
	var out []string
	for _, p := range list {
		for _, v := range p.(map[string]any) {
			out = append(out, fmt.Sprint(v))
		}
	}
	return strings.Join(out, " ")
}

func (c cluster) addressed(name, want string) {
	c.t.Helper()
	c.until(fmt.Sprintf("the address of %s to be %q", name, want), func() (string, bool) {
		got := c.addresses(name)
		return got, got == want
	})
}

func (c cluster) patch(r dynamic.ResourceInterface, name, patch string, sub ...string) {
	c.t.Helper()
	if _, err := r.Patch(c.t.Context(), name, types.MergePatchType, []byte(patch), metav1.PatchOptions{}, sub...); err != nil {
		c.t.Fatal(err)
	}
}

func TestIngressesGetTheAddressOfTheService(t *testing.T) {
	c := server(t)
	web, other := c.ingress("web"), c.ingress("other")
	theirs := c.ingress("theirs")
	c.patch(c.ingresses(), "theirs", `{"status":{"loadBalancer":{"ingress":[{"ip":"10.9.9.9"}]}}}`, "status")
	findings := make(chan []ledger.ClusterFinding, 100)
	awaitFinding := func(what string) {
		t.Helper()
		c.until("a finding: "+what, func() (string, bool) {
			select {
			case f := <-findings:
				return fmt.Sprint(f), what == "" && len(f) == 0 || what != "" && slices.ContainsFunc(f, func(f ledger.ClusterFinding) bool { return strings.Contains(f.Message, what) })
			default:
				return "nothing new", false
			}
		})
	}
	follow := func(cfg *status.Config) {
		// With just the permissions that the package asks for.
		cfg.Client = userConfig(c, "ingress-writer", slices.Concat(status.Rules(), status.IngressRules()))
		client, err := apiserver.NewClient(cfg.Client, apiserver.Options{Part: "collector", Cluster: "east"})
		if err != nil {
			t.Fatal(err)
		}
		cfg.Ingress = status.IngressAddress{Service: c.namespace + "/edge", Client: client}
		cfg.OnFindings = func(f []ledger.ClusterFinding) {
			select {
			case findings <- f:
			default:
			}
		}
	}
	w, count, end := c.run(follow)
	waits := theirs
	waits.Delivery, waits.Revision = projector.DeliveryWaiting, 0
	w.Handle(true, []projector.ObjectStatus{web, other, waits})
	awaitFinding("there is no Service " + c.namespace + "/edge")

	if _, err := c.services().Create(t.Context(), &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "v1", "kind": "Service", "metadata": map[string]any{"name": "edge"},
		"spec": map[string]any{"type": "LoadBalancer", "ports": []any{map[string]any{"port": int64(80)}}, "externalIPs": []any{"192.0.2.7"}},
	}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	c.addressed("web", "192.0.2.7")
	c.addressed("other", "192.0.2.7")
	awaitFinding("")
	c.patch(c.services(), "edge", `{"status":{"loadBalancer":{"ingress":[{"hostname":"lb.example.com"}]}}}`, "status")
	c.addressed("web", "lb.example.com 192.0.2.7")
	c.addressed("other", "lb.example.com 192.0.2.7")

	// One waits, and keeps what it has; one has become another's; of one nothing is served any more.
	taken := gone(web)
	broken := bad(other)
	w.Handle(false, []projector.ObjectStatus{taken, broken})
	c.addressed("web", "")
	c.addressed("other", "")
	if got := c.addresses("theirs"); got != "10.9.9.9" {
		t.Errorf("the address of an Ingress that is not served yet became %q", got)
	}
	// One of which the last good version is served keeps its address; what another wrote is not taken away.
	good := broken
	good.Serving, good.Delivery, good.Older = other.Digest, projector.DeliveryServed, true
	w.Handle(false, []projector.ObjectStatus{good, gone(waits)})
	c.addressed("other", "lb.example.com 192.0.2.7")
	w.Handle(false, []projector.ObjectStatus{web})
	c.addressed("web", "lb.example.com 192.0.2.7")
	if got := c.addresses("theirs"); got != "10.9.9.9" {
		t.Errorf("the address of somebody else's Ingress became %q", got)
	}

	// An Ingress made anew under its name gets the address again.
	if err := c.ingresses().Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	web = c.ingress("web")
	w.Handle(false, []projector.ObjectStatus{web})
	c.addressed("web", "lb.example.com 192.0.2.7")

	// After a restart nothing is written that is so already.
	end()
	count.take()
	w, count, _ = c.run(follow)
	late := c.ingress("late")
	w.Handle(true, []projector.ObjectStatus{web, good, late})
	c.addressed("late", "lb.example.com 192.0.2.7")
	if n := count.take()["PATCH ingresses/status"]; n != 1 {
		t.Errorf("%d patches after a restart, for one Ingress that is new", n)
	}
	// The Service goes: there is no address any more.
	if err := c.services().Delete(t.Context(), "edge", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	c.addressed("web", "")
	awaitFinding("there is no Service")
}

func TestIngressesGetGivenAddresses(t *testing.T) {
	c := server(t)
	web := c.ingress("web")
	w, _, end := c.run(func(cfg *status.Config) {
		cfg.Ingress = status.IngressAddress{Addresses: []string{"192.0.2.1", "2001:db8::1", "edge.example.com"}}
	})
	w.Handle(true, []projector.ObjectStatus{web})
	c.addressed("web", "192.0.2.1 2001:db8::1 edge.example.com")
	end()
	// Without a setting their status is left alone, and nothing is asked for.
	w, count, _ := c.run(nil)
	web.State, web.Delivery = projector.Rejected, projector.DeliveryRejected
	w.Handle(true, []projector.ObjectStatus{bad(web)})
	c.says("ingress-web", "Rejected")
	if n := count.take(); n["GET ingresses"]+n["PATCH ingresses/status"] > 0 || c.addresses("web") == "" {
		t.Errorf("requests %v, address %q", n, c.addresses("web"))
	}
}

func TestIngressAddressesThatCannotBe(t *testing.T) {
	for _, a := range []status.IngressAddress{
		{Service: "edge"},
		{Service: "/edge"},
		{Service: "x/"},
		{Service: "a/b/c"},
		{Addresses: []string{"a b"}},
		{Addresses: []string{""}},
		{Service: "a/b", Addresses: []string{"192.0.2.1"}},
		{Addresses: make([]string, 65)},
	} {
		if a.Validate() == nil {
			t.Errorf("%+v is taken", a)
		}
	}
	if err := (status.IngressAddress{}).Validate(); err != nil {
		t.Error(err)
	}
}
