package address_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/util/jsonpath"

	"github.com/chancery-dev/chancery/api/chancery/v1alpha1"
	"github.com/chancery-dev/chancery/collector/address"
	"github.com/chancery-dev/chancery/collector/status"
	"github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

var (
	services       = kube.GVR("", "v1", "services")
	endpointSlices = kube.GVR("discovery.k8s.io", "v1", "endpointslices")
	gateways       = kube.GVR("gateway.networking.k8s.io", "v1", "gateways")
	classes        = kube.GVR("gateway.networking.k8s.io", "v1", "gatewayclasses")
)

// rig is a Controller for which the test plays the hub. The edges and the Gateways each have a namespace.
type rig struct {
	*testing.T
	*address.Controller
	k           *testbed.Kube
	client      *kube.Client
	cfg         address.Config
	own, tenant string
	stop        func()
	addresses   sync.Map // by the name of the Gateway
}

func newRig(t *testing.T, k *testbed.Kube, cfg address.Config) *rig {
	t.Helper()
	client, err := kube.NewClient(k.Config(), kube.Options{})
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{T: t, k: k, client: client, own: k.Namespace(t), tenant: k.Namespace(t), stop: func() {}}
	cfg.Cluster, cfg.Client, cfg.Edges, cfg.Logger = "east", client, kube.ID{Namespace: r.own, Name: "edge"}, slog.New(slog.DiscardHandler)
	cfg.OnAddress = func(k ledger.ObjectKey, a status.GatewayAddress) { r.addresses.Store(k.Name, a) }
	r.cfg = cfg
	r.edgeService("type: LoadBalancer, externalTrafficPolicy: Local, loadBalancerSourceRanges: [10.0.0.0/8]")
	r.edgePod("10.1.0.1")
	r.restart()
	t.Cleanup(func() { r.stop() })
	return r
}

func (r *rig) restart() {
	r.stop()
	ctx, cancel := context.WithCancel(r.Context())
	c := address.New(r.cfg)
	var wg sync.WaitGroup
	wg.Go(func() { c.Run(ctx) })
	r.Controller = c
	r.stop = func() {
		cancel()
		wg.Wait()
	}
}

func (r *rig) edgeService(spec string) {
	r.k.Apply(r, fmt.Sprintf("{apiVersion: v1, kind: Service, metadata: {name: edge, namespace: %s}, spec: {ports: [{port: 80}], %s}}", r.own, spec))
}

func (r *rig) edgePod(ip string) {
	r.k.Apply(r, fmt.Sprintf("{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, endpoints: [{addresses: [%s], nodeName: node}], "+
		"metadata: {name: edge, namespace: %s, labels: {kubernetes.io/service-name: edge}}}", ip, r.own))
}

// gateway creates or changes a Gateway, and returns the report on it, which asks for the given ports.
func (r *rig) gateway(name, class string, ports ...projector.GatewayPort) projector.ObjectStatus {
	r.Helper()
	r.k.Apply(r, fmt.Sprintf("{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: %s, namespace: %s}, "+
		"spec: {gatewayClassName: %s, listeners: [{name: http, port: 80, protocol: HTTP}]}}", name, r.tenant, class))
	s := projector.ObjectStatus{UID: r.get(gateways, name, "{.metadata.uid}"), Generation: 1, Delivery: projector.DeliveryServed}
	s.Object = ledger.ObjectKey{Cluster: "east", Group: gateways.Group, Kind: "Gateway", Namespace: r.tenant, Name: name}
	s.State = projector.Accepted
	s.Outcomes = []projector.Outcome{{Service: &projector.GatewayService{AmbassadorID: "default", Class: class, Ports: ports}}}
	return s
}

// changed returns a report that asks for something else.
func changed(s projector.ObjectStatus, change func(*projector.GatewayService)) projector.ObjectStatus {
	service := *s.Outcomes[0].Service
	change(&service)
	s.Outcomes = []projector.Outcome{{Service: &service}}
	return s
}

// record proposes the ports of a report, and confirms them once they are recorded. It returns the confirmation.
func (r *rig) record(s projector.ObjectStatus) projector.ObjectStatus {
	r.Helper()
	r.tell(s)
	s = changed(s, func(service *projector.GatewayService) {
		proposed := service.Ports
		service.Ports = nil
		for _, p := range proposed {
			r.expect(v1alpha1.TargetPorts, fmt.Sprint(p.Target), "{.spec.gateway} {.spec.port}", fmt.Sprint(s.Object.Name, " ", p.Port))
			p.Recorded = true
			service.Ports = append(service.Ports, p)
		}
	})
	r.tell(s)
	return s
}

func (r *rig) tell(s projector.ObjectStatus) { r.Handle(false, []projector.ObjectStatus{s}) }

const absent = "(absent)"

// get returns fields of an object in the tenant's namespace, or of one without a namespace.
func (r *rig) get(resource schema.GroupVersionResource, name, template string) string {
	r.Helper()
	namespace := r.tenant
	if resource == v1alpha1.TargetPorts || resource == classes {
		namespace = ""
	}
	o, err := r.client.Dynamic().Resource(resource).Namespace(namespace).Get(r.Context(), name, metav1.GetOptions{})
	if err != nil {
		return absent
	}
	return r.format(o, template)
}

func (r *rig) format(o *unstructured.Unstructured, template string) string {
	r.Helper()
	var out strings.Builder
	path := jsonpath.New("").AllowMissingKeys(true)
	if err := path.Parse(template); err != nil {
		r.Fatal(err)
	}
	if err := path.Execute(&out, o.Object); err != nil {
		r.Fatal(err)
	}
	return strings.TrimSpace(out.String())
}

func (r *rig) patch(patch string, subresources ...string) {
	r.Helper()
	api := r.client.Dynamic().Resource(services).Namespace(r.tenant)
	if _, err := api.Patch(r.Context(), "web-chancery", types.MergePatchType, []byte(patch), metav1.PatchOptions{}, subresources...); err != nil {
		r.Fatal(err)
	}
}

func (r *rig) until(want string, get func() (got string, ok bool)) {
	r.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(time.Minute); ; <-tick.C {
		got, ok := get()
		if ok {
			return
		}
		if time.Now().After(deadline) {
			r.Fatalf("got %s, want %s", got, want)
		}
	}
}

func (r *rig) expect(resource schema.GroupVersionResource, name, template, want string) {
	r.Helper()
	r.until(want, func() (string, bool) {
		got := r.get(resource, name, template)
		return fmt.Sprintf("%s in %s of %s", got, template, name), got == want
	})
}

// expectAddress waits until "[ADDRESSES] REASON: MESSAGE" of a Gateway contains a text.
func (r *rig) expectAddress(gateway, want string) {
	r.Helper()
	r.until(want, func() (string, bool) {
		stored, _ := r.addresses.Load(gateway)
		a, _ := stored.(status.GatewayAddress)
		got := fmt.Sprintf("%v %s: %s", a.Addresses, a.Reason, a.Message)
		return got, strings.Contains(got, want)
	})
}

// expectSlice waits for the ports and the addresses to which the Service of the Gateway web leads.
func (r *rig) expectSlice(want string) {
	r.Helper()
	r.expect(endpointSlices, "web-chancery-ipv4", "{.ports[*].port} {.endpoints[*].addresses[0]}", want)
}

func tcp(port, target uint32) projector.GatewayPort {
	return projector.GatewayPort{Port: port, Target: target}
}

func TestOnAnAPIServer(t *testing.T) {
	k := testbed.APIServer(t)
	k.ApplyFiles(t, testbed.ModuleRoot(t)+"/charts/chancery-crds/definitions/chancery.dev_targetports.yaml")
	t.Run("the class is created when its kind is defined", func(t *testing.T) {
		r := newRig(t, k, address.Config{})
		var wg sync.WaitGroup
		t.Cleanup(wg.Wait)
		wg.Go(func() { r.CreateClass(t.Context(), "chancery-blue", "blue") })
		k.ApplyFiles(t, testbed.GatewayAPI(t, "standard"))
		r.expect(classes, "chancery-blue", `{.spec.controllerName} {.metadata.annotations.getambassador\.io/ambassador-id}`, "chancery.dev/gateway-controller blue")
	})
	for name, test := range map[string]func(*testing.T, *testbed.Kube){
		"a Service": testService, "a tenant edits it": testEdits, "ports change": testPorts, "static addresses": testStatic,
		"limits": testLimits, "another class": testAnotherClass, "somebody else's Service": testForeign,
	} {
		t.Run(name, func(t *testing.T) { test(t, k) })
	}
}

func testService(t *testing.T, k *testbed.Kube) {
	r := newRig(t, k, address.Config{Annotations: map[string]string{"scheme": "internal"}})
	s := r.record(changed(r.gateway("web", "chancery", tcp(53, 20101), projector.GatewayPort{Port: 53, UDP: true, Target: 20102}),
		func(s *projector.GatewayService) {
			s.Labels = map[string]string{"team": "shop", address.ServiceLabel: "other"}
			s.Annotations = map[string]string{"scheme": "public", "colour": "red", "getambassador.io/config": "kind: Mapping"}
		}))
	const annotations = `{.metadata.annotations.scheme} {.metadata.annotations.colour}{.metadata.annotations.getambassador\.io/config}`
	r.expect(services, "web-chancery", annotations, "internal red")
	r.expect(services, "web-chancery", `{.metadata.labels.team} {.metadata.labels.gateway\.networking\.k8s\.io/gateway-name}`, "shop web")
	r.expect(services, "web-chancery", "{.metadata.ownerReferences[0].uid} {.spec.ports[*].protocol}", s.UID+" TCP UDP")
	r.expect(services, "web-chancery", "{.spec.type} {.spec.externalTrafficPolicy} {.spec.loadBalancerSourceRanges[0]}", "LoadBalancer Local 10.0.0.0/8")
	r.expectSlice("20101 20102 10.1.0.1")
	r.expectAddress("web", "[] AddressNotAssigned: Service web-chancery has no load balancer")
	r.patch(`{"status":{"loadBalancer":{"ingress":[{"hostname":"lb.example.com"}]}}}`, "status")
	r.expectAddress("web", "[lb.example.com] : ")

	r.tell(changed(s, func(s *projector.GatewayService) { s.Annotations = nil }))
	r.expect(services, "web-chancery", annotations, "internal")
	r.edgeService("type: ClusterIP")
	r.expectAddress("web", "["+r.get(services, "web-chancery", "{.spec.clusterIP}")+"] : ")

	r.restart() // and no hub is heard
	r.edgePod("10.1.0.2")
	r.expectSlice("20101 20102 10.1.0.2")

	long := strings.Repeat("a", 250) + ".b"
	r.record(r.gateway(long, "chancery", tcp(80, 20103)))
	r.expect(endpointSlices, address.ServiceName(long)+"-ipv4", "{.ports[*].port}", "20103")
}

func testEdits(t *testing.T, k *testbed.Kube) {
	r := newRig(t, k, address.Config{})
	r.record(r.gateway("other", "chancery", tcp(80, 20202)))
	s := r.record(r.gateway("web", "chancery", tcp(80, 20201)))
	r.expectSlice("20201 10.1.0.1")
	const steal = `{"spec":{"ports":[{"name":"tcp-80","port":80,"targetPort":20202}]}}`
	r.patch(steal)
	r.expect(services, "web-chancery", "{.spec.ports[*].targetPort}", "20201")
	r.patch(`{"metadata":{"labels":null}}`)
	r.expect(services, "web-chancery", `{.metadata.labels.chancery\.dev/edge-service}`, "edge")

	r.restart() // without the hub, nothing mends the Service
	r.patch(steal)
	r.expectSlice("")
	r.tell(s)
	r.expectSlice("20201 10.1.0.1")

	// Another cluster of the fleet turns out to have the number.
	r.tell(changed(s, func(s *projector.GatewayService) { s.Ports = []projector.GatewayPort{tcp(80, 20203)} }))
	r.expectSlice("")
}

func testPorts(t *testing.T, k *testbed.Kube) {
	r := newRig(t, k, address.Config{Reserve: time.Nanosecond})
	r.Handle(true, nil)
	r.record(r.gateway("web", "chancery", tcp(80, 20301)))
	r.expectSlice("20301 10.1.0.1")
	next := r.gateway("web", "chancery", tcp(81, 20302))
	next.Delivery = projector.DeliveryWaiting
	next = r.record(next)
	r.expectSlice("20301 20302 10.1.0.1") // later rings still serve port 80
	next.Delivery = projector.DeliveryServed
	r.tell(next)
	r.expectSlice("20302 10.1.0.1")
	r.expect(v1alpha1.TargetPorts, "20301", "", absent)

	r.Handle(true, nil) // a hub that has lost its ledger
	r.edgePod("10.1.0.2")
	r.expectSlice("20302 10.1.0.2")
	r.expect(v1alpha1.TargetPorts, "20302", "{.metadata.annotations}", "")
}

func testStatic(t *testing.T, k *testbed.Kube) {
	r := newRig(t, k, address.Config{})
	s := r.record(r.gateway("web", "chancery", tcp(80, 20401)))
	ask := func(addresses ...string) {
		r.tell(changed(s, func(s *projector.GatewayService) { s.Addresses = addresses }))
	}
	ask("192.0.2.1", "192.0.2.2")
	r.expectAddress("web", "AddressNotUsable: a load balancer can be asked for only one")
	ask("127.0.0.1")
	r.expectAddress("web", "AddressNotUsable: 127.0.0.1")
	ask("192.0.2.1")
	r.expect(services, "web-chancery", "{.spec.loadBalancerIP} {.spec.externalIPs}", "192.0.2.1")
	r.patch(`{"status":{"loadBalancer":{"ingress":[{"ip":"192.0.2.9"}]}}}`, "status")
	r.expectAddress("web", "[192.0.2.9] AddressNotUsable")
	r.patch(`{"status":{"loadBalancer":{"ingress":[{"ip":"192.0.2.1"}]}}}`, "status")
	r.expectAddress("web", "[192.0.2.1] : ")
}

func testLimits(t *testing.T, k *testbed.Kube) {
	r := newRig(t, k, address.Config{MaxServices: 1, MaxPorts: 2})
	r.Handle(true, nil)
	r.record(r.gateway("web", "chancery", tcp(80, 20501)))
	r.expectSlice("20501 10.1.0.1")
	second := r.record(r.gateway("second", "chancery", tcp(80, 20502)))
	r.expectAddress("second", "has its 1 Services")
	r.tell(projector.ObjectStatus{ObjectReport: projector.ObjectReport{Object: second.Object}, Gone: true})
	r.until("a reserved port", func() (string, bool) {
		got := r.get(v1alpha1.TargetPorts, "20502", "{.metadata.annotations}")
		return got, strings.Contains(got, "unused-since")
	})
	r.tell(r.gateway("third", "chancery", tcp(80, 20503)))
	r.expectAddress("third", "has its 2 target ports")
	r.expect(v1alpha1.TargetPorts, "20503", "", absent)
	r.expect(services, "second-chancery", "", absent)
}

func testAnotherClass(t *testing.T, k *testbed.Kube) {
	r := newRig(t, k, address.Config{})
	s := r.record(r.gateway("web", "chancery", tcp(80, 20601)))
	r.expectSlice("20601 10.1.0.1")
	r.tell(projector.ObjectStatus{ObjectReport: projector.ObjectReport{Object: s.Object, State: projector.Ignored}, Gone: true})
	r.expect(services, "web-chancery", "", absent)

	r.tell(s)
	r.expect(services, "web-chancery", "{.spec.type}", "LoadBalancer")
	r.restart()
	r.gateway("web", "other")
	r.Handle(true, nil)
	r.expect(services, "web-chancery", "", absent)
}

func testForeign(t *testing.T, k *testbed.Kube) {
	r := newRig(t, k, address.Config{})
	k.Apply(t, "{apiVersion: v1, kind: Service, metadata: {name: web-chancery, namespace: "+r.tenant+"}, spec: {ports: [{port: 1}]}}")
	r.record(r.gateway("web", "chancery", tcp(80, 20701)))
	r.expectAddress("web", "is somebody else's")
	r.expect(services, "web-chancery", "{.spec.ports[*].port}", "1")

	k.Apply(t, fmt.Sprintf("{apiVersion: v1, kind: Service, spec: {ports: [{port: 1}]}, metadata: {name: a-chancery, namespace: %s, "+
		"annotations: {chancery.dev/gateway: a}, labels: {%s: %s, %s: edge}}}", r.tenant, address.NamespaceLabel, r.own, address.ServiceLabel))
	r.record(r.gateway("b", "chancery", tcp(80, 20702)))
	r.expect(endpointSlices, "b-chancery-ipv4", "{.ports[*].port}", "20702")
	r.expect(endpointSlices, "a-chancery-ipv4", "", absent) // its labels are copied
}

func TestServiceName(t *testing.T) {
	seen := map[string]bool{}
	for _, gateway := range []string{"web", "a.b", "a-b", "1st", strings.Repeat("a", 54), strings.Repeat("a", 55), strings.Repeat("a", 253)} {
		name := address.ServiceName(gateway)
		if problems := validation.IsDNS1035Label(name); len(problems) > 0 || seen[name] {
			t.Errorf("%s has the Service %s, which is taken or invalid: %v", gateway, name, problems)
		}
		seen[name] = true
	}
}
