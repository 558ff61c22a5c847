package status_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/collectortest"
	"github.com/chancery-dev/chancery/collector/kube"
	"github.com/chancery-dev/chancery/collector/status"
	apiserver "github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/gateway"
	"github.com/chancery-dev/chancery/projector/read/policy"
)

// gateways is a cluster with Gateway API, and a writer that observes it. The test plays the hub.
type gateways struct {
	cluster
	writer   *status.Writer
	requests *counter
	stop     func()
	shared   []string // the addresses of all Gateways, if they have no Services
	health   healthChecks
	watch    sync.Mutex // while it is held, the writer observes nothing
	observed sync.Map   // has the resource versions that the writer has observed
}

// lagging is a writer whose watch can be held up.
type lagging struct {
	*status.Writer
	g *gateways
}

func (l lagging) Observe(o *collector.Object, u *unstructured.Unstructured) {
	l.g.watch.Lock()
	defer l.g.watch.Unlock()
	l.Writer.Observe(o, u)
	l.g.observed.Store(u.GetResourceVersion(), true)
}

// start starts a writer with only the permissions that it asks for, and the source that it observes.
func (g *gateways) start() {
	g.t.Helper()
	var endWriter func()
	g.writer, g.requests, endWriter = g.run(func(cfg *status.Config) {
		cfg.Client = userConfig(g.cluster, "writer", slices.Concat(status.Rules(), status.IngressRules()))
		cfg.GatewayServices, cfg.Ingress.Addresses = g.shared == nil, g.shared
	})
	client, err := apiserver.NewClient(g.Config(), apiserver.Options{Part: "collector", Cluster: "east"})
	if err != nil {
		g.t.Fatal(err)
	}
	source, err := kube.NewSource(kube.Options{Client: client, Normaliser: collectortest.Normaliser(), Observer: lagging{g.writer, g}})
	if err != nil {
		g.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	listed := make(chan struct{})
	once := sync.OnceFunc(func() { close(listed) })
	running.Go(func() { _ = source.Run(ctx, func(collector.Update) { once() }) })
	g.stop = func() {
		cancel()
		running.Wait()
		endWriter()
	}
	g.t.Cleanup(g.stop)
	<-listed
}

func versionOf(kind string) schema.GroupVersion {
	if strings.HasSuffix(kind, "Policy") && kind != "BackendTLSPolicy" {
		return schema.GroupVersion{Group: "chancery.dev", Version: "v1alpha1"}
	}
	return schema.GroupVersion{Group: gateway.APIGroup, Version: "v1"}
}

func (g *gateways) resource(kind string) dynamic.ResourceInterface {
	plural := strings.NewReplacer("classs", "classes", "policys", "policies").Replace(strings.ToLower(kind) + "s")
	r := g.client.Resource(versionOf(kind).WithResource(plural))
	if kind == "GatewayClass" {
		return r
	}
	return r.Namespace("default")
}

func (g *gateways) get(kind, name string) *unstructured.Unstructured {
	g.t.Helper()
	u, err := g.resource(kind).Get(g.t.Context(), name, metav1.GetOptions{})
	if err != nil {
		g.t.Fatal(err)
	}
	return u
}

// put applies an object, and returns the report on it if it is served.
func (g *gateways) put(kind, name, spec string, outcomes ...projector.Outcome) projector.ObjectStatus {
	g.t.Helper()
	g.Apply(g.t, fmt.Sprintf("{apiVersion: %s, kind: %s, metadata: {name: %s, namespace: default}, spec: %s}", versionOf(kind), kind, name, spec))
	u := g.get(kind, name)
	o, err := collectortest.Normaliser().Normalise(u.Object, kind, "")
	if err != nil {
		g.t.Fatal(err)
	}
	return projector.ObjectStatus{
		ObjectReport: projector.ObjectReport{Object: o.Key, State: projector.Accepted, Digest: o.Digest, Outcomes: outcomes},
		APIVersion:   u.GetAPIVersion(), UID: o.Facts.UID, Generation: o.Facts.Generation, Delivery: projector.DeliveryServed, Proved: true,
	}
}

func (g *gateways) report(s ...projector.ObjectStatus) { g.writer.Handle(false, s) }

// interfere changes a status as another controller does.
func (g *gateways) interfere(kind, name, patch string) {
	g.t.Helper()
	if _, err := g.resource(kind).Patch(g.t.Context(), name, types.JSONPatchType, []byte(patch), metav1.PatchOptions{}, "status"); err != nil {
		g.t.Fatal(err)
	}
}

// part has the fields of a status, and those of its entries.
type part struct {
	Name, ControllerName, Value, Kind string
	ParentRef, AncestorRef            struct{ Name string }

	AttachedRoutes, AttachedListenerSets                     int
	Conditions                                               []metav1.Condition
	Addresses, SupportedKinds, Listeners, Parents, Ancestors []part
}

// String summarises a status. A condition is "Type@generation", with "!" if it is false, "?" if it is unknown, and
// "=reason" if that differs from the type.
func (p part) String() string {
	words := []string{p.Name, p.Value, p.Kind, p.ParentRef.Name, p.AncestorRef.Name}
	if p.ControllerName != gateway.Controller {
		words = append(words, p.ControllerName)
	}
	if n := p.AttachedRoutes + p.AttachedListenerSets; n > 0 {
		words = append(words, fmt.Sprint(n))
	}
	for _, c := range p.Conditions {
		mark := map[metav1.ConditionStatus]string{metav1.ConditionFalse: "!", metav1.ConditionUnknown: "?"}[c.Status]
		words = append(words, strings.TrimSuffix(fmt.Sprintf("%s%s@%d=%s", mark, c.Type, c.ObservedGeneration, c.Reason), "="+c.Type))
	}
	for _, entry := range slices.Concat(p.Addresses, p.SupportedKinds, p.Listeners, p.Parents, p.Ancestors) {
		words = append(words, "["+entry.String()+"]")
	}
	return strings.Join(strings.Fields(strings.Join(words, " ")), " ")
}

// shows waits until the summary of an object's status is the given one.
func (g *gateways) shows(s projector.ObjectStatus, want ...string) {
	g.t.Helper()
	g.until(fmt.Sprintf("%s to show\n%s\n", s.Object, strings.Join(want, " ")), func() (string, bool) {
		var p part
		b, err := json.Marshal(g.get(s.Object.Kind, s.Object.Name).Object["status"])
		if err != nil || json.Unmarshal(b, &p) != nil {
			g.t.Fatalf("cannot read the status %s", b)
		}
		return p.String(), p.String() == strings.Join(want, " ")
	})
}

func on(name string) projector.Outcome {
	return projector.Outcome{Parent: projector.Parent{Kind: "Gateway", Namespace: "default", Name: name}}
}

func listener(name string, routes int, conditions ...projector.Condition) projector.Outcome {
	return projector.Outcome{Listener: name, Kinds: []string{"HTTPRoute"}, Attached: routes, Conditions: conditions}
}

func not(conditionType, reason string) projector.Condition {
	return projector.Condition{Type: conditionType, Reason: reason}
}

func rejected(s projector.ObjectStatus, code projector.Code) projector.ObjectStatus {
	s.State, s.Delivery = projector.Rejected, projector.DeliveryRejected
	s.Findings = []projector.Finding{{Code: code, Severity: projector.Error}}
	return s
}

const (
	ourClass    = "{controllerName: " + gateway.Controller + "}"
	oneListener = "listeners: [{name: http, port: 80, protocol: HTTP}]"
	foreignOne  = `{"type": "example.com/Seen", "status": "True", "reason": "Yes", "message": "", "lastTransitionTime": "2020-01-01T00:00:00Z"}`
	well        = "Accepted@1 ResolvedRefs@1 Programmed@1"
)

// entryOf returns an entry of parents or ancestors as JSON.
func entryOf(field, name, controller string) string {
	return fmt.Sprintf(`{%q: {"name": %q}, "controllerName": %q, "conditions": [%s]}`, field, name, controller, foreignOne)
}

func TestGatewayAPI(t *testing.T) {
	k := testbed.APIServer(t)
	k.ApplyFiles(t, testbed.GatewayAPI(t, "standard"), charts(t, "definitions")+"/chancery.dev_objectreports.yaml")
	for _, kind := range []string{"backend", "listener", "route"} {
		k.ApplyFiles(t, charts(t, "definitions")+"/chancery.dev_"+kind+"policies.yaml")
	}
	g := &gateways{cluster: cluster{Kube: k, t: t, client: k.Dynamic(t), namespace: "default"}}
	g.start()
	class := g.put("GatewayClass", "ours", ourClass, projector.Outcome{})
	edge := g.put("Gateway", "edge", "{gatewayClassName: ours, "+oneListener+"}", projector.Outcome{}, listener("http", 2))
	g.writer.SetAddress(edge.Object, status.GatewayAddress{Addresses: []string{"192.0.2.1"}})
	g.writer.Handle(true, []projector.ObjectStatus{class, edge})
	g.shows(class, "Accepted@1")
	features, _, _ := unstructured.NestedSlice(g.get("GatewayClass", "ours").Object, "status", "supportedFeatures")
	if len(features) == 0 || len(features) != len(gateway.SupportedFeatures()) {
		t.Errorf("supportedFeatures: %v", features)
	}
	g.shows(edge, "Accepted@1 Programmed@1 ResolvedRefs@1 [192.0.2.1] [http 2 Accepted@1 Programmed@1 ResolvedRefs@1 [HTTPRoute]]")
	if got := fmt.Sprint(g.writer.Addresses()); got != "map[default/edge:[192.0.2.1]]" {
		t.Errorf("the addresses for the hub are %s", got)
	}

	g.holds() // first, while the namespace has no other Events
	g.health = newHealthChecks(g)
	g.health.expect("Gateway", "edge", healthy)
	g.listeners()
	g.listenerSets()
	g.delivery()
	g.sharing()
	g.ancestors()
	g.policies()
	g.restarts(class, edge)

	g.stop()
	g.shared = []string{"edges.example.com"}
	g.start()
	g.writer.Handle(true, []projector.ObjectStatus{class, edge})
	g.shows(edge, "Accepted@1 Programmed@1 ResolvedRefs@1 [edges.example.com] [http 2 Accepted@1 Programmed@1 ResolvedRefs@1 [HTTPRoute]]")
}

func (g *gateways) listeners() {
	const spec = `{gatewayClassName: ours, listeners: [{name: a, port: 80, protocol: HTTP},
		{name: b, port: %d, protocol: HTTPS, tls: {certificateRefs: [{name: cert}]}}]}`
	const a = "[a Accepted@1 Programmed@1 ResolvedRefs@1 [HTTPRoute]]"
	s := g.put("Gateway", "two", fmt.Sprintf(spec, 443), projector.Outcome{}, listener("a", 0), listener("b", 1, not("ResolvedRefs", "RefNotPermitted")))
	g.writer.SetAddress(s.Object, status.GatewayAddress{Addresses: []string{"lb.example.com"}})
	g.report(rejected(s, projector.CodeNotGranted))
	g.shows(s, "Accepted@1=ListenersNotValid Programmed@1 ResolvedRefs@1 [lb.example.com]", a,
		"[b 1 Accepted@1 !Programmed@1=Invalid !ResolvedRefs@1=RefNotPermitted [HTTPRoute]]")

	// The grant is there, but has not reached all rings.
	s.Outcomes, s.Unproved = []projector.Outcome{{}, listener("a", 0), listener("b", 1)}, []string{"b"}
	g.report(s)
	g.shows(s, "Accepted@1 !Programmed@1=Pending ResolvedRefs@1 [lb.example.com]", a, "[b 1 Accepted@1 !Programmed@1=Pending ResolvedRefs@1 [HTTPRoute]]")
	s.Unproved = nil
	route := func(name string, listeners ...string) projector.ObjectStatus {
		outcome := on("two")
		outcome.Listeners = listeners
		return g.put("HTTPRoute", name, "{parentRefs: [{name: two}]}", outcome)
	}
	secure, both := route("secure", "b"), route("both", "a", "b")
	g.report(secure)
	g.shows(secure, "[two "+well+"]")
	atEdge := func(code projector.Code, site projector.Site) projector.ObjectStatus {
		failed := rejected(s, code)
		failed.Findings[0].Site = site
		return failed
	}
	g.report(atEdge(projector.CodeSecretRefused, projector.Site{Secret: "default/cert"}))
	g.shows(s, "Accepted@1=ListenersNotValid Programmed@1 ResolvedRefs@1 [lb.example.com]", a,
		"[b 1 Accepted@1 !Programmed@1=Invalid !ResolvedRefs@1=InvalidCertificateRef [HTTPRoute]]")
	g.shows(secure, "[two Accepted@1 ResolvedRefs@1 !Programmed@1=ParentNotProgrammed]")
	g.report(both)
	g.shows(both, "[two "+well+"]")
	g.report(atEdge(projector.CodeUnproved, projector.Site{Port: 80}))
	g.shows(secure, "[two "+well+"]")
	g.shows(s, "Accepted@1=ListenersNotValid Programmed@1 ResolvedRefs@1 [lb.example.com]",
		"[a Accepted@1 !Programmed@1=Invalid ResolvedRefs@1 [HTTPRoute]] [b 1 Accepted@1 Programmed@1 ResolvedRefs@1 [HTTPRoute]]")

	g.interfere("Gateway", "two", `[{"op": "add", "path": "/status/conditions/-", "value": `+foreignOne+`},
		{"op": "add", "path": "/status/listeners/0/conditions/0", "value": `+foreignOne+`}]`)
	s = g.put("Gateway", "two", fmt.Sprintf(spec, 8443), s.Outcomes...)
	g.writer.SetAddress(s.Object, status.GatewayAddress{Generation: 2, Reason: "AddressNotUsable"})
	g.report(s)
	g.shows(s, "Accepted@2 !Programmed@2=AddressNotUsable ResolvedRefs@2 example.com/Seen@0=Yes",
		"[a example.com/Seen@0=Yes Accepted@2 Programmed@2 ResolvedRefs@2 [HTTPRoute]] [b 1 Accepted@2 Programmed@2 ResolvedRefs@2 [HTTPRoute]]")
}

func (g *gateways) listenerSets() {
	conflict := projector.Condition{Type: "Conflicted", True: true, Reason: "HostnameConflict"}
	s := g.put("ListenerSet", "set", "{parentRef: {name: edge}, "+oneListener+"}", projector.Outcome{}, listener("http", 0, conflict))
	g.report(s)
	g.shows(s, "!Accepted@1=ListenersNotValid !Programmed@1=ListenersNotValid",
		"[http !Accepted@1=HostnameConflict !Programmed@1=HostnameConflict ResolvedRefs@1 Conflicted@1=HostnameConflict [HTTPRoute]]")
	s.Outcomes = []projector.Outcome{{}, listener("http", 0)}
	g.until("the writer to observe the set", func() (string, bool) {
		_, ok := g.observed.Load(g.get("ListenerSet", "set").GetResourceVersion())
		return "not observed", ok
	})
	func() { // The set is released before the writer has seen its own status.
		g.watch.Lock()
		defer g.watch.Unlock()
		g.report(s)
		g.shows(s, "Accepted@1 Programmed@1 [http Accepted@1 Programmed@1 ResolvedRefs@1 [HTTPRoute]]")
		g.report(gone(s))
	}()
	g.shows(s, "?Accepted@1=Pending ?Programmed@1=Pending")
}

// delivery shows that Programmed is true only for a version that is proved to be served.
func (g *gateways) delivery() {
	for i, tt := range []struct {
		change func(*projector.ObjectStatus)
		want   string
		health health
	}{
		{func(s *projector.ObjectStatus) {
			s.Delivery, s.Proved = projector.DeliveryWaiting, false
		}, "Accepted@1 ResolvedRefs@1 !Programmed@1=Pending", progressing},
		{func(s *projector.ObjectStatus) {
			s.State, s.Delivery, s.Proved, s.Outcomes = projector.Held, projector.DeliveryHeld, false, nil
		}, "?Accepted@1=Pending !Programmed@1=Held", degraded},
		{func(s *projector.ObjectStatus) {
			*s = rejected(*s, projector.CodeRefused)
			s.Older, s.Proved = true, false
		}, "!Accepted@1=UnsupportedValue ResolvedRefs@1 !Programmed@1=LastGood", degraded},
		{func(s *projector.ObjectStatus) {
			*s = rejected(*s, projector.CodeQuota)
		}, "!Accepted@1=UnsupportedValue ResolvedRefs@1 !Programmed@1=Invalid", degraded},
		{func(s *projector.ObjectStatus) {
			*s = rejected(*s, projector.CodeHostTaken)
		}, "Accepted@1 ResolvedRefs@1 !Programmed@1=Invalid", degraded},
		{func(s *projector.ObjectStatus) {
			*s = rejected(*s, projector.CodeNotGranted)
			s.Outcomes = append(s.Outcomes, projector.Outcome{Conditions: []projector.Condition{not("ResolvedRefs", "RefNotPermitted")}})
		}, "Accepted@1 !ResolvedRefs@1=RefNotPermitted Programmed@1", degraded},
		{func(s *projector.ObjectStatus) {
			s.Findings = []projector.Finding{{Code: projector.CodeShadowed, Severity: projector.Warning}}
		}, well + " chancery.dev/Shadowed@1=Shadowed", healthy},
		{func(s *projector.ObjectStatus) {
			s.Delivery, s.Findings = projector.DeliveryInactive, []projector.Finding{projector.Superseded(s.Object)}
		}, "Accepted@1 ResolvedRefs@1 !Programmed@1=Superseded", healthy},
	} {
		s := g.put("HTTPRoute", fmt.Sprint("r", i), "{parentRefs: [{name: edge}, {name: nowhere}]}", on("edge"))
		g.health.expect("HTTPRoute", s.Object.Name, progressing) // it has no status yet
		tt.change(&s)
		g.report(s)
		g.shows(s, "[edge "+tt.want+"]")
		g.health.expect("HTTPRoute", s.Object.Name, tt.health)

		g.put("HTTPRoute", s.Object.Name, "{parentRefs: [{name: edge}], hostnames: [edited.example.com]}")
		g.health.expect("HTTPRoute", s.Object.Name, progressing) // the status is about the version before
	}
}

// holds shows that the author of a held change gets one Event for each hold.
func (g *gateways) holds() {
	hold := func(id, hostname string) {
		s := g.put("HTTPRoute", "held", "{parentRefs: [{name: edge}], hostnames: ["+hostname+"]}")
		s.State, s.Delivery, s.Proved = projector.Held, projector.DeliveryHeld, false
		s.HeldBy, s.Why = id, message.Sprintf("hold %s keeps %s back", id, hostname)
		g.report(s)
		g.until("the report to name "+hostname, func() (string, bool) {
			r := g.cluster.report("httproute-held")
			return fmt.Sprint(r), r != nil && r.Status.Message == s.Why.String()
		})
	}
	const event = "Held HTTPRoute/held"
	hold("h1", "a.example.com")
	g.told(event)
	hold("h1", "b.example.com")
	hold("h2", "c.example.com")
	hold("h2", "d.example.com")
	// The writer does an object's work in order, so this Event comes after all the others.
	g.report(g.put("HTTPRoute", "held", "{parentRefs: [{name: edge}]}", on("edge")))
	g.told(event, event, "Served HTTPRoute/held")
}

// sharing has a route with parents of this install, of a second one, and of another controller.
func (g *gateways) sharing() {
	g.put("GatewayClass", "second", ourClass)
	g.put("Gateway", "second", "{gatewayClassName: second, "+oneListener+"}")
	g.put("GatewayClass", "alien", "{controllerName: example.com/alien}")
	alien := g.put("Gateway", "alien", "{gatewayClassName: alien, "+oneListener+"}")
	witness := g.put("Gateway", "witness", "{gatewayClassName: ours, "+oneListener+"}", projector.Outcome{Conditions: []projector.Condition{not("Accepted", "Invalid")}})
	g.writer.SetAddress(witness.Object, status.GatewayAddress{Reason: "AddressNotAssigned"})
	g.report(rejected(alien, projector.CodeMalformed), witness)
	g.shows(witness, "!Accepted@1=Invalid !Programmed@1=Invalid ResolvedRefs@1 [http ?Accepted@1=Pending !Programmed@1=Invalid]")

	s := g.put("GRPCRoute", "shared", "{parentRefs: [{name: edge}, {name: second}, {name: alien}]}", on("edge"))
	g.report(s)
	g.shows(s, "[edge "+well+"]")
	const others = "[second example.com/Seen@0=Yes] [alien example.com/alien example.com/Seen@0=Yes]"
	g.interfere("GRPCRoute", "shared", fmt.Sprintf(`[{"op": "replace", "path": "/status/parents", "value": [%s, %s]}]`,
		entryOf("parentRef", "second", gateway.Controller), entryOf("parentRef", "alien", "example.com/alien")))
	g.shows(s, others, "[edge "+well+"]") // without a new report
	g.put("GRPCRoute", "shared", "{parentRefs: [{name: second}, {name: alien}]}")
	g.report(gone(s))
	g.shows(s, others)
	g.shows(alien, "?Accepted@0=Pending ?Programmed@0=Pending")
}

// ancestors has more of them than fit.
func (g *gateways) ancestors() {
	s := g.put("BackendTLSPolicy", "tls",
		`{targetRefs: [{group: "", kind: Service, name: web}], validation: {hostname: example.com, wellKnownCACertificates: System}}`)
	g.interfere("BackendTLSPolicy", "tls", `[{"op": "add", "path": "/status", "value": {"ancestors": [`+entryOf("ancestorRef", "alien", "example.com/alien")+`]}}]`)
	want := []string{"[alien example.com/alien example.com/Seen@0=Yes]"}
	for i := range 20 {
		s.Outcomes = append(s.Outcomes, on(fmt.Sprint("g", i)))
		want = append(want, fmt.Sprintf("[g%d %s]", i, well))
	}
	g.report(s)
	g.shows(s, want[:16]...)
	s.Outcomes = []projector.Outcome{{}}
	g.report(s)
	g.shows(s, want[0])
}

// policies shows that Chancery's own policies have an entry for each target, which is programmed only once that is proved.
func (g *gateways) policies() {
	for kind, target := range map[string]string{"ListenerPolicy": "Gateway", "RoutePolicy": "Mapping", "BackendPolicy": "Service"} {
		of := func(name string, conditions ...projector.Condition) projector.Outcome {
			t := policy.Target{Kind: target, Name: name}
			return projector.Outcome{Parent: t.Ancestor(ledger.ObjectKey{Namespace: "default"}), Conditions: conditions}
		}
		s := g.put(kind, "own", fmt.Sprintf("{targetRefs: [{kind: %s, name: a}, {kind: %[1]s, name: b}]}", target),
			projector.Outcome{}, of("a"), of("b", not("Accepted", "TargetNotFound")))
		const missing = "[b !Accepted@1=TargetNotFound ResolvedRefs@1 !Programmed@1=Invalid]"
		g.report(s)
		g.shows(s, "[a "+well+"]", missing)
		g.health.expect(kind, "own", degraded)
		s.Delivery, s.Proved = projector.DeliveryWaiting, false
		g.report(s)
		g.shows(s, "[a Accepted@1 ResolvedRefs@1 !Programmed@1=Pending]", missing)
	}
}

// restarts shows that a new writer writes only what has changed, and nothing in shadow mode.
func (g *gateways) restarts(class, edge projector.ObjectStatus) {
	same := g.put("HTTPRoute", "same", "{parentRefs: [{name: edge}]}", on("edge"))
	left := g.put("HTTPRoute", "left", "{parentRefs: [{name: edge}]}", on("edge"))
	g.report(same, left)
	g.shows(same, "[edge "+well+"]")
	g.shows(left, "[edge "+well+"]")
	g.stop()

	g.put("HTTPRoute", "left", "{parentRefs: [{name: alien}]}")
	g.start()
	writes := func() (n int) {
		for what, count := range g.requests.take() {
			if strings.HasSuffix(what, "status") {
				n += count
			}
		}
		return n
	}
	// The hub reports on no object of a cluster in shadow mode. Old reports are deleted once the writer knows that.
	g.writer.Handle(true, nil)
	g.says("httproute-r3", "")
	if n := writes(); n != 0 {
		g.t.Errorf("%d writes in shadow mode", n)
	}
	g.writer.SetAddress(edge.Object, status.GatewayAddress{Addresses: []string{"192.0.2.1"}})
	g.writer.Handle(true, []projector.ObjectStatus{class, edge, same})
	g.shows(left)
	last := g.put("HTTPRoute", "last", "{parentRefs: [{name: edge}]}", on("edge"))
	g.report(last)
	g.shows(last, "[edge "+well+"]")
	if n := writes(); n != 2 {
		g.t.Errorf("%d writes for two changes", n)
	}
}
