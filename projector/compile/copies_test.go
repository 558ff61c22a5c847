package compile_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/diff"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/projector/analyse/plan"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// twoClusters is a fleet of east and west, whose objects get their places among their copies from a real fold.
type twoClusters struct {
	*install
	state *projector.State
}

// newTwoClusters returns a fleet in which both clusters have a Gateway on port 8080, Listeners on 8081 and the Services
// shop/v0 to shop/v3.
func newTwoClusters(t *testing.T, shared ...string) *twoClusters {
	settings := fleetSettings(shared...)
	settings.Namespace = "infra"
	f := &twoClusters{newInstallOf(t, settings, "", ""), projector.NewState(kinds.All)}
	f.state.Share(settings)
	documents := gatewayClass + gatewayOn("infra/edge", 8080) + gatewayObject("Gateway shop/tcp", "gatewayClassName: chancery, listeners: [{name: tcp, port: 9000, protocol: TCP}]") +
		resource("Listener infra/http", "port: 8081, protocol: HTTP, securityModel: XFP, hostBinding: {namespace: {from: ALL}}") +
		resource("Host infra/all", "hostname: '*', requestPolicy: {insecure: {action: Route}}") +
		"\n---\n{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: chancery}, spec: {controller: chancery.dev/ingress-controller}}"
	for i := range 4 {
		documents += service("shop", fmt.Sprint("v", i))
	}
	f.applyIn("east", documents)
	f.applyIn("west", documents)
	return f
}

// applyIn applies documents to a cluster, and returns the key of the last.
func (f *twoClusters) applyIn(cluster ledger.ClusterName, documents string) (last ledger.ObjectKey) {
	f.t.Helper()
	for _, o := range readYAML(f.t, cluster, []byte(documents), 0) {
		e := ledger.Event{ID: ledger.Origin{Cluster: cluster}, Type: ledger.ObjectPut, Object: o.Key, ObjectDigest: o.Digest, Data: o.Raw}
		changes, err := f.state.Apply(f.state.Position()+1, e)
		if err != nil {
			f.t.Fatal(err)
		}
		f.event(cluster, ledger.ObjectPut, changes...)
		last = o.Key
	}
	f.c.Compile()
	return last
}

// expect checks the answer to a request, at the port that its URL names.
func (f *twoClusters) expect(url, want string) {
	f.t.Helper()
	r := ask(f.t, url)
	if strings.Contains(url, ":8081/") {
		r.Listener = 8081
	}
	if got := f.answers([]explain.Request{r})[0]; !strings.Contains(got, want) {
		f.t.Errorf("%s: %s, want %s", url, got, want)
	}
}

func (f *twoClusters) fingerprint() projector.Fingerprint {
	return f.c.Compile().Snapshot.Fingerprint()
}

func (f *twoClusters) upstreams() (names []string) {
	for r := range f.c.Compile().Snapshot.All(projector.Upstreams) {
		names = append(names, r.Name)
	}
	return names
}

// routeAPIs has, for each API, the route shop/cart with a hostname, a path and a backend, and the port that serves it.
var routeAPIs = map[string]struct {
	port  string
	route func(hostname, path, backend string) string
}{
	"HTTPRoute": {"8080", func(hostname, path, backend string) string {
		return httpRoute("shop/cart", hostname, "matches: [{path: {value: "+path+"}}], backendRefs: [{name: "+backend+", port: 80}]")
	}},
	"Mapping": {"8081", func(hostname, path, backend string) string {
		return resource("Mapping shop/cart", "hostname: "+hostname+", prefix: "+path+", service: "+backend)
	}},
	"Ingress": {"8081", func(hostname, path, backend string) string {
		return "\n---\n{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: cart, namespace: shop}, spec: {ingressClassName: chancery, rules: [{host: " +
			hostname + ", http: {paths: [{path: " + path + ", pathType: Prefix, backend: {service: {name: " + backend + ", port: {number: 80}}}}]}}]}}"
	}},
}

func TestARouteInTwoClustersIsOneRoute(t *testing.T) {
	for name, api := range routeAPIs {
		for _, order := range [][2]ledger.ClusterName{{"east", "west"}, {"west", "east"}} {
			t.Run(fmt.Sprint(name, order), func(t *testing.T) {
				f, first, second := newTwoClusters(t, "infra", "shop"), order[0], order[1]
				expect := func(hostname, path, want string) { t.Helper(); f.expect("http://"+hostname+":"+api.port+path, want) }
				f.applyIn("east", api.route("a.test", "/cart/", "v0"))
				created := f.fingerprint()
				f.applyIn("west", api.route("a.test", "/cart/", "v0"))
				if f.fingerprint() != created {
					t.Error("the second copy has changed the snapshot")
				}

				for _, backend := range []string{"v1", "v0"} {
					route := api.route("a.test", "/cart/", backend)
					newer := f.applyIn(first, route)
					older := newer
					older.Cluster = second
					expect("a.test", "/cart/", string(first)+"/"+backend+".shop")
					if f.finds(newer, projector.CodeSuperseded) || !f.finds(older, projector.CodeSuperseded) || len(f.upstreams()) != 2 {
						t.Errorf("the wrong copy is superseded, or it has a part in the upstreams %v", f.upstreams())
					}
					edited := f.fingerprint()
					f.applyIn(second, route)
					if f.fingerprint() != edited || f.finds(older, projector.CodeSuperseded) {
						t.Error("catching up has changed the snapshot, or the copy is still superseded")
					}
				}

				// A wider path takes the requests of the narrower one at once.
				f.applyIn(first, api.route("a.test", "/", "v2"))
				expect("a.test", "/cart/", "v2.shop")
				f.applyIn(second, api.route("a.test", "/", "v2"))

				// A hostname ends when the last copy drops it.
				f.applyIn(first, api.route("b.test", "/", "v3"))
				expect("a.test", "/", string(second)+"/v2.shop")
				expect("b.test", "/", "v3.shop")
				f.applyIn(second, api.route("b.test", "/", "v3"))
				expect("a.test", "/", " 404 ")
				f.expectFull()
			})
		}
	}
}

func TestATCPRouteInTwoClustersIsOneRoute(t *testing.T) {
	for _, route := range []func(backend string) string{
		func(backend string) string {
			return gatewayObject("TCPRoute shop/db", "parentRefs: [{name: tcp}], rules: [{backendRefs: [{name: "+backend+", port: 80}]}]")
		},
		func(backend string) string {
			return resource("TCPMapping shop/db", "port: 9001, service: '"+backend+":80'")
		},
	} {
		f := newTwoClusters(t, "infra", "shop")
		older := f.applyIn("east", route("v0"))
		f.expectState(f.applyIn("west", route("v0")), projector.Accepted)
		f.applyIn("west", route("v1"))
		if got := strings.Join(f.upstreams(), " "); !strings.Contains(got, "west/v1.shop") || strings.Contains(got, "v0") || !f.finds(older, projector.CodeSuperseded) {
			t.Errorf("%s leads to %s, or is not superseded", older, got)
		}
		edited := f.fingerprint()
		f.applyIn("east", route("v1"))
		if f.fingerprint() != edited {
			t.Errorf("%s has changed the snapshot by catching up", older)
		}
		f.expectFull()
	}
}

// TestGatewaysThatDisagreeSplitNothing edits a Gateway in one cluster and later in the other. Meanwhile no superseded route
// comes into service, and none leaves it.
func TestGatewaysThatDisagreeSplitNothing(t *testing.T) {
	edge := gatewayOn("infra/edge", 8080)
	for name, edited := range map[string]string{
		"platform": resource("Module infra/ambassador", "config: {server_name: shop}") +
			strings.Replace(edge, "namespace: infra", "namespace: infra, annotations: {chancery.dev/platform: Module}", 1),
		"allowed routes": strings.Replace(edge, "from: All", "from: Selector, selector: {matchLabels: {kubernetes.io/metadata.name: shop}}", 1),
		"name":           strings.Replace(edge, "name: http", "name: web", 1),
		"listener":       strings.Replace(edge, "listeners: [", "listeners: [{name: more, port: 8080, protocol: HTTP, hostname: c.test, allowedRoutes: {namespaces: {from: All}}}, ", 1),
	} {
		for _, order := range [][2]ledger.ClusterName{{"east", "west"}, {"west", "east"}} {
			t.Run(fmt.Sprint(name, order), func(t *testing.T) {
				f, route := newTwoClusters(t, "infra", "shop"), routeAPIs["HTTPRoute"].route
				f.applyIn("west", route("a.test", "/", "v0"))
				f.applyIn("east", route("a.test", "/", "v1")) // it joins, and is never served
				for _, cluster := range order {
					f.applyIn(cluster, httpRoute("shop/"+string(cluster), string(cluster)+".test, c.test", "backendRefs: [{name: v2, port: 80}]"))
				}
				for _, cluster := range order {
					f.expectState(f.applyIn(cluster, edited), projector.Accepted)
					f.expect("http://a.test:8080/", "west/v0.shop")
					for _, hostname := range []string{"east.test", "west.test", "c.test"} {
						f.expect("http://"+hostname+":8080/", "v2.shop")
					}
					f.expectFull()
				}
			})
		}
	}
}

func TestTheNewestGatewayAndHostDecideInAllClusters(t *testing.T) {
	f := newTwoClusters(t, "infra", "shop")
	f.applyIn("east", routeAPIs["HTTPRoute"].route("a.test", "/", "v0")+routeAPIs["Mapping"].route("a.test", "/", "v0"))
	for url, c := range map[string][2]string{
		"http://a.test:8080/": {strings.Replace(gatewayOn("infra/edge", 8080), "from: All", "from: Same", 1), " 404 "},
		"http://a.test:8081/": {resource("Host infra/all", "hostname: '*', requestPolicy: {insecure: {action: Redirect}}"), " 301 "},
	} {
		older := f.applyIn("west", c[0])
		older.Cluster = "east"
		f.expect(url, c[1])
		if !f.finds(older, projector.CodeSuperseded) {
			t.Errorf("%s is not superseded", older)
		}
		edited := f.fingerprint()
		f.applyIn("east", c[0])
		if f.fingerprint() != edited {
			t.Errorf("%s has changed the snapshot by catching up", older)
		}
	}
}

func TestAHostWithTLSInOneClusterServesTheRoutesOfAll(t *testing.T) {
	f := newTwoClusters(t, "infra", "shop")
	secure := resource("Listener infra/https", "port: 8443, protocol: HTTPS, securityModel: XFP, hostBinding: {namespace: {from: ALL}}")
	f.applyIn("east", secure+routeAPIs["Mapping"].route("a.test", "/", "v0"))
	f.applyIn("west", secure+"\n---\n{apiVersion: v1, kind: Secret, metadata: {name: tls, namespace: infra}, facts: {keys: {tls.crt: x, tls.key: x}}}"+
		resource("Host infra/all", "hostname: '*', tlsSecret: {name: tls}"))
	f.expect("http://a.test:8081/", " 301 ")
	f.expect("https://a.test/", "v0")
}

func TestANamespaceThatIsNotSharedHasAFinding(t *testing.T) {
	for name, api := range routeAPIs {
		f := newTwoClusters(t, "infra")
		east, west := f.applyIn("east", api.route("a.test", "/", "v0")), f.applyIn("west", api.route("a.test", "/", "v0"))
		if !f.finds(east, projector.CodeNotShared) && !f.finds(west, projector.CodeNotShared) {
			t.Errorf("%s: neither copy has the finding", name)
		}
	}
}

func TestAPlanIsTrueInEachCluster(t *testing.T) {
	for name, api := range routeAPIs {
		f := newTwoClusters(t, "infra", "shop")
		planIn := func(cluster ledger.ClusterName, backend string) plan.Plan {
			p, err := plan.Make(f.c.Inputs(), plan.Change{Put: readYAML(t, cluster, []byte(api.route("a.test", "/", backend)), 0)})
			if err != nil {
				t.Fatal(err)
			}
			return p
		}
		clusters := []ledger.ClusterName{"east", "west"}
		for _, cluster := range clusters {
			f.applyIn(cluster, api.route("a.test", "/", "v0"))
		}
		for _, cluster := range clusters {
			p := planIn(cluster, "v1")
			changesOther := func(e plan.Effect) bool { return len(e.Parts) > 0 && !strings.HasPrefix(e.Key, string(cluster)) }
			if p.Same || p.Routes != p.RoutesBefore || slices.ContainsFunc(p.Objects, changesOther) {
				t.Errorf("%s, an edit in %s: %+v", name, cluster, p)
			}
		}
		f.applyIn("west", api.route("a.test", "/", "v1"))
		if p := planIn("east", "v1"); !p.Same {
			t.Errorf("%s, catching up: %+v", name, p)
		}
	}
}

// TestIncrementalEqualsFullWithCopies also changes which namespaces are shared, and holds copies.
func TestIncrementalEqualsFullWithCopies(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		f := newTwoClusters(t, "infra", "shop")
		pick := func(options ...string) string { return rapid.SampledFrom(options).Draw(r, "choice") }
		for range rapid.IntRange(1, 12).Draw(r, "steps") {
			api := routeAPIs[pick("HTTPRoute", "Mapping", "Ingress")]
			k := f.applyIn(ledger.ClusterName(pick("east", "west")), api.route(pick("a.test", "b.test"), pick("/", "/cart/"), pick("v0", "v1")))
			switch pick("nothing", "nothing", "hold", "release", "share") {
			case "hold":
				f.c.SetOverlay(compile.OverlayChange{Hold: map[ledger.ObjectKey]*projector.Object{k: f.state.Get(k)}})
			case "release":
				f.c.SetOverlay(compile.OverlayChange{Unhold: []ledger.ObjectKey{k}})
			case "share":
				settings := fleetSettings("infra", pick("shop", "other"))
				settings.Namespace = "infra"
				f.c.SetSettings(settings)
			}
			f.expectFull()
		}
	})
}

// An API server gives each copy metadata of its own.
func TestCopiesOfAPolicyDifferOnlyByTheirSpecs(t *testing.T) {
	f := newTwoClusters(t, "shop", "infra")
	policy := func(created, timeout string) string {
		return fmt.Sprintf(`{apiVersion: chancery.dev/v1alpha1, kind: RoutePolicy, metadata: {name: p, namespace: infra, creationTimestamp: "%s-01-01T00:00:00Z"},
  spec: {targetRefs: [{kind: Gateway, name: edge}], timeouts: {request: %s}}}`, created, timeout)
	}
	f.applyIn("east", policy("2025", "5s"))
	west := f.applyIn("west", policy("2026", "5s"))
	if report, _ := f.c.Report(west); len(report.Findings) > 0 {
		t.Errorf("an equal copy has the findings %v", report.Findings)
	}
	f.applyIn("east", policy("2025", "7s"))
	report, _ := f.c.Report(west)
	if _, superseded := report.SupersededBy(); !superseded {
		t.Errorf("a copy that is behind has the findings %v", report.Findings)
	}
}

// The routes and upstreams of a shared route have the names of its newest copy, which makes no difference to requests.
func TestAnotherCopyIsNoOtherBackend(t *testing.T) {
	f := newTwoClusters(t, "shop", "infra")
	route := func(canary int) string {
		return gatewayObject("HTTPRoute shop/web", fmt.Sprintf("parentRefs: [{name: edge, namespace: infra}], hostnames: [shop.test], "+
			"rules: [{backendRefs: [{name: v0, port: 80, weight: %d}, {name: v1, port: 80, weight: %d}]}]", 100-canary, canary))
	}
	f.applyIn("east", route(0))
	f.applyIn("west", route(0))
	before := f.c.Compile().Snapshot
	f.applyIn("west", route(40))
	groups := diff.Compare(f.c.Compile().Snapshot, before, diff.Options{}).Summarise(diff.Reader{}).Groups
	if want := "HTTPRoute shop/web, 40 % of them, to v0.shop:80 in place of v1.shop:80"; len(groups) != 1 || groups[0].Change() != want {
		t.Errorf("going back changes %+v, want only %q", groups, want)
	}
}

// An API server adds defaults and a creationTimestamp to the files of a team.
func TestPlansOfFilesThatAClusterHasAlready(t *testing.T) {
	f := newTwoClusters(t, "shop", "infra")
	const route = `{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: web, namespace: shop%s},
  spec: {parentRefs: [{name: edge, namespace: infra}], rules: [{backendRefs: [{name: %s, port: 80%s}]%s}]}}`
	file := func(backend string) string { return fmt.Sprintf(route, "", backend, "", "") }
	recorded := func(backend string) string {
		return fmt.Sprintf(route, `, creationTimestamp: "2026-01-01T00:00:00Z"`, backend, `, group: "", kind: Service, weight: 1`, ", matches: [{path: {type: PathPrefix, value: /}}]")
	}
	f.applyIn("east", recorded("v0"))
	f.applyIn("west", recorded("v0"))
	f.applyIn("west", recorded("v1"))
	for _, c := range []struct {
		cluster ledger.ClusterName
		backend string
		objects int
		same    bool
	}{{"west", "v1", 0, true}, {"east", "v0", 0, true}, {"east", "v1", 1, true}, {"west", "v2", 1, false}} {
		p, err := plan.Make(f.c.Inputs(), plan.Change{Put: readYAML(t, c.cluster, []byte(file(c.backend)), 0)})
		hasFindings := func(o plan.Effect) bool { return len(o.Findings) > 0 }
		if err != nil || p.Same != c.same || len(p.Objects) != c.objects || slices.ContainsFunc(p.Objects, hasFindings) {
			t.Errorf("%s in the %s: %+v, %v", c.backend, c.cluster, p.Objects, err)
		}
	}
}
