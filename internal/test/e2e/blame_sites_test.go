package e2e_test

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
)

// This file makes the incidents of TestBlameByURL. It knows what it broke, and nothing about how blame works.

// The APIs, by the kind of their routes.
const (
	viaGateway = "HTTPRoute"
	viaIngress = "Ingress"
	viaMapping = "Mapping"
)

// A teamSite is one team's namespace, with a route for the requests of an incident. Its fields are what changes may alter.
type teamSite struct {
	name, api string
	pods      map[string]*pod // by Service
	tls       bool
	headless  bool // its Services have endpoints, and no cluster IP
	remote    bool // they are in a namespace of their own

	// The route.
	commit              int
	deleted             bool
	hostname, path      string
	backend, second     string // second gets half of the requests
	timeout             time.Duration
	rewrite, class      string
	responseHeader      string
	requestHeader       string
	backendTLS, needsOK bool // needsOK: an authorisation service is asked
	sibling             int  // the version of a rule, or a route, for other paths

	// The other objects.
	port                          int
	address                       string // of the Service main, if it is not its pod's
	noPods, noGrant, unlabelled   bool
	listener, rejects, tlsPolicy  bool
	rival                         bool
	hostOfHost, certificate, note string
}

// A pod serves /shop/, and answers 404 to other paths.
type pod struct {
	ip     string
	server *http.Server
	status atomic.Int64 // answers every request, unless it is 0
	hangs  atomic.Bool  // for a second, as a slow query does
}

func (s *System) startPod() *pod {
	s.backends++
	p := &pod{ip: s.IP(10 + s.backends%240)}
	l, err := net.Listen("tcp", p.ip+":8080")
	must(s.TB, err)
	p.server = &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.hangs.Load() {
			select {
			case <-r.Context().Done():
			case <-time.After(time.Second):
			}
		}
		switch {
		case p.status.Load() != 0:
			w.WriteHeader(int(p.status.Load()))
		case !strings.HasPrefix(r.URL.Path, "/shop/"):
			w.WriteHeader(http.StatusNotFound)
		}
	})}
	go func() { _ = p.server.Serve(l) }() // until it is closed
	s.TB.Cleanup(p.stop)
	return p
}

func (p *pod) stop() { _ = p.server.Close() } // it may be closed already

func (w *teamSite) host() string { return w.name + ".example.com" }

func (w *teamSite) backendNamespace() string {
	if w.remote {
		return w.name + "-data"
	}
	return w.name
}

// object returns a document. rest has the fields after the metadata.
func object(apiVersion, kind, namespace, name, meta, rest string) string {
	return fmt.Sprintf("{apiVersion: %s, kind: %s, metadata: {name: %s, namespace: %q, %s}, %s}\n", apiVersion, kind, name, namespace, meta, rest)
}

func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

const (
	gatewayV1  = "gateway.networking.k8s.io/v1"
	emissaryV3 = "getambassador.io/v3alpha1"
)

// platformFor returns the shared objects. Only the site of the present incident can have a listener of its own.
func platformFor(w *teamSite) string {
	listeners := "{name: http, port: 9080, protocol: HTTP, allowedRoutes: {namespaces: {from: Selector, selector: {matchLabels: {public: open}}}}}"
	if w.listener {
		listeners += ", {name: narrow, port: 9080, protocol: HTTP, hostname: " + w.host() + "}"
	}
	return join(gatewayClass, ingressClass, Listeners(), object(gatewayV1, "Gateway", "default", "edge", "", "spec: {gatewayClassName: chancery, listeners: ["+listeners+"]}"))
}

// manifests returns the site's objects.
func (w *teamSite) manifests() string {
	documents := []string{
		object("v1", "Namespace", "", w.name, "labels: {note: v"+w.note+when(!w.unlabelled, ", public: open")+"}", "spec: {}"),
		object("v1", "Namespace", "", w.name+"-rival", "labels: {public: open}", "spec: {}"),
	}
	add := func(condition bool, document string) {
		if condition {
			documents = append(documents, document)
		}
	}
	for _, name := range []string{"main", "next", "dead"} {
		ip, port := w.pods[name].ip, 8080
		if name == w.backend {
			ip, port = cmp.Or(w.address, ip), cmp.Or(w.port, port)
		}
		clusterIP := ip
		if w.headless {
			clusterIP = "None"
		}
		add(true, object("v1", "Service", w.backendNamespace(), name, "", fmt.Sprintf("spec: {clusterIP: %s, ports: [{name: http, port: %d}]}", clusterIP, port)))
		hasPods := name != "dead" && (!w.noPods || name != w.backend)
		add(w.headless, object("discovery.k8s.io/v1", "EndpointSlice", w.backendNamespace(), name, "labels: {kubernetes.io/service-name: "+name+"}",
			"addressType: IPv4, ports: [{name: http, port: 8080}], endpoints: ["+when(hasPods, "{addresses: ["+ip+"]}")+"]"))
	}
	add(w.tls, strings.Replace(w.certificate, "namespace: default", "namespace: "+w.name, 1))
	stamp := fmt.Sprintf("annotations: {example.com/commit: c%d}", w.commit)
	switch w.api {
	case viaGateway:
		add(!w.deleted, object(gatewayV1, "HTTPRoute", w.name, "app", stamp, w.httpRouteSpec()))
		add(w.remote && !w.noGrant, object("gateway.networking.k8s.io/v1beta1", "ReferenceGrant", w.backendNamespace(), "routes", "",
			"spec: {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: "+w.name+`}], to: [{group: "", kind: Service}]}`))
		add(w.tlsPolicy, object(gatewayV1, "BackendTLSPolicy", w.backendNamespace(), "tls", "",
			`spec: {targetRefs: [{group: "", kind: Service, name: `+w.backend+"}], validation: {hostname: inner.example.com, wellKnownCACertificates: System}}"))
		add(true, object("v1", "Service", w.name+"-rival", "main", "", "spec: {clusterIP: "+w.pods["rival"].ip+", ports: [{port: 8080}]}"))
		add(w.rival, object(gatewayV1, "HTTPRoute", w.name+"-rival", "rival", "", "spec: {parentRefs: [{name: edge, namespace: default}], hostnames: ["+w.host()+
			"], rules: [{matches: [{path: {value: /shop/cart}}], backendRefs: [{name: main, port: 8080}]}]}"))
	case viaIngress:
		path := func(path, service string) string {
			return "{path: " + path + ", pathType: Prefix, backend: {service: {name: " + service + ", port: {number: 8080}}}}"
		}
		add(!w.deleted, object("networking.k8s.io/v1", "Ingress", w.name, "app", stamp, fmt.Sprintf(
			"spec: {ingressClassName: %s, %s rules: [{host: %s, http: {paths: [%s, %s]}}]}", cmp.Or(w.class, "chancery"),
			when(w.tls, "tls: [{hosts: ["+w.host()+"], secretName: tls}],"), w.hostname, path(w.path, w.backend), path(fmt.Sprint("/other", w.sibling), "next"))))
	case viaMapping:
		action := "Route"
		if w.rejects {
			action = "Reject"
		}
		add(true, object(emissaryV3, "Host", w.name, "app", "", fmt.Sprintf("spec: {hostname: %s, %s requestPolicy: {insecure: {action: %s}}}",
			cmp.Or(w.hostOfHost, w.host()), when(w.tls, "tlsSecret: {name: tls},"), action)))
		add(!w.deleted, object(emissaryV3, "Mapping", w.name, "app", stamp, fmt.Sprintf(
			"spec: {hostname: %s, prefix: %s/, rewrite: %s/, service: '%s%s:8080', timeout_ms: %d %s%s%s}",
			w.hostname, w.path, cmp.Or(w.rewrite, w.path), when(w.backendTLS, "https://"), w.backend, w.timeout.Milliseconds(), when(w.headless, ", resolver: endpoint"),
			when(w.requestHeader != "", ", add_request_headers: {x-a: {value: "+w.requestHeader+"}}"),
			when(w.responseHeader != "", ", add_response_headers: {x-b: {value: "+w.responseHeader+"}}"))))
		add(true, object(emissaryV3, "Mapping", w.name, "other", "", fmt.Sprintf("spec: {hostname: %s, prefix: /other%d/, service: 'next:8080'}", w.host(), w.sibling)))
	}
	return join(documents...)
}

func (w *teamSite) httpRouteSpec() string {
	ref := func(service string) string {
		return "{name: " + service + ", namespace: " + w.backendNamespace() + ", port: 8080}"
	}
	filters := when(w.rewrite != "", "{type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: "+w.rewrite+"}}}, ") +
		when(w.needsOK, "{type: ExternalAuth, externalAuth: {protocol: HTTP, backendRef: "+ref("dead")+", http: {}}}, ") +
		when(w.requestHeader != "", "{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: x-a, value: "+w.requestHeader+"}]}}, ") +
		when(w.responseHeader != "", "{type: ResponseHeaderModifier, responseHeaderModifier: {set: [{name: x-b, value: "+w.responseHeader+"}]}}, ")
	return fmt.Sprintf("spec: {parentRefs: [{name: edge, namespace: default}], hostnames: [%s], rules: ["+
		"{matches: [{path: {value: %s}}], filters: [%s], timeouts: {request: %dms}, backendRefs: [%s%s]}, {matches: [{path: {value: /other%d}}], backendRefs: [%s]}]}",
		w.hostname, w.path, filters, w.timeout.Milliseconds(), ref(w.backend), when(w.second != "", ", "+ref(w.second)), w.sibling, ref("next"))
}

// A fault makes the requests of a site fail.
type fault struct {
	name string
	apis string // those that it applies to
	// culprit is the kind of the object whose change is the cause, "route" for the site's route, "hold", or "" if
	// configuration is not the cause. stays means that no rollback undoes it.
	culprit string
	stays   bool
	prepare func(*teamSite) // may be nil
	strike  func(*System, *teamSite)
}

const anyAPI = viaGateway + viaIngress + viaMapping

func set(change func(*teamSite)) func(*System, *teamSite) {
	return func(_ *System, w *teamSite) { change(w) }
}

func withTLS(w *teamSite) { w.tls = true }

var configurationFaults = []fault{
	{name: "a policy asks for TLS", apis: viaGateway, culprit: "BackendTLSPolicy", strike: set(func(w *teamSite) { w.tlsPolicy = true })},
	{name: "a backend without pods", apis: anyAPI, culprit: "route", strike: set(func(w *teamSite) { w.backend = "dead" })},
	{name: "a lost grant", apis: viaGateway, culprit: "ReferenceGrant", stays: true, prepare: func(w *teamSite) { w.remote = true }, strike: set(func(w *teamSite) { w.noGrant = true })},
	{name: "a mistyped path", apis: anyAPI, culprit: "route", strike: set(func(w *teamSite) { w.path = "/shpo" })},
	{name: "a mistyped hostname", apis: anyAPI, culprit: "route", strike: set(func(w *teamSite) { w.hostname = "x" + w.hostname })},
	{name: "a deleted route", apis: anyAPI, culprit: "route", strike: set(func(w *teamSite) { w.deleted = true })},
	{name: "a narrower listener", apis: viaGateway, culprit: "Gateway", strike: set(func(w *teamSite) { w.listener = true })},
	{name: "a lost label", apis: viaGateway, culprit: "Namespace", stays: true, strike: set(func(w *teamSite) { w.unlabelled = true })},
	{name: "another port", apis: viaGateway + viaIngress, culprit: "Service", stays: true, strike: set(func(w *teamSite) { w.port = 8081 })},
	{
		name: "another cluster IP", apis: viaGateway + viaMapping, culprit: "Service", stays: true,
		prepare: func(w *teamSite) { w.headless = false }, strike: set(func(w *teamSite) { w.address = w.pods["dead"].ip }),
	},
	{name: "another team's route", apis: viaGateway, culprit: "HTTPRoute", strike: set(func(w *teamSite) { w.rival = true })},
	{name: "half to a dead backend", apis: viaGateway, culprit: "route", strike: set(func(w *teamSite) { w.second = "dead" })},
	{name: "a wrong rewrite", apis: viaGateway + viaMapping, culprit: "route", strike: set(func(w *teamSite) { w.rewrite = "/v2" })},
	{name: "an authorisation service that is down", apis: viaGateway, culprit: "route", strike: set(func(w *teamSite) { w.needsOK = true })},
	{name: "a short timeout", apis: viaGateway + viaMapping, culprit: "route", strike: set(func(w *teamSite) {
		w.timeout = 50 * time.Millisecond
		w.pods[w.backend].hangs.Store(true)
	})},
	{name: "another class", apis: viaIngress, culprit: "route", strike: set(func(w *teamSite) { w.class = "nginx" })},
	{name: "TLS to a cleartext backend", apis: viaMapping, culprit: "route", strike: set(func(w *teamSite) { w.backendTLS = true })},
	{name: "a Host that rejects cleartext", apis: viaMapping, culprit: "Host", strike: set(func(w *teamSite) { w.rejects = true })},
	{name: "a Host for another name", apis: viaMapping, culprit: "Host", strike: set(func(w *teamSite) { w.hostOfHost = "x" + w.host() })},
	{name: "a certificate that nobody trusts", apis: viaIngress + viaMapping, culprit: "Secret", stays: true, prepare: withTLS, strike: func(s *System, w *teamSite) {
		cert, key, _ := load.NewTrust(s.TB).Issue(s.TB, w.host(), 2*time.Hour)
		w.certificate = TLSSecret("tls", cert, key)
	}},
	{name: "a rollback to a backend that is gone", apis: anyAPI, culprit: "hold", stays: true, strike: func(s *System, w *teamSite) {
		w.backend = map[string]string{"main": "next", "next": "main"}[w.backend]
		s.publish(w)
		s.observeSuccess(w)
		w.pods[map[string]string{"main": "next", "next": "main"}[w.backend]].stop()
		if _, talk, code := s.Run("rollback", w.api+"/"+w.name+"/app", "--yes", "--reason", "by mistake"); code != 0 {
			s.TB.Fatal(talk)
		}
	}},
}

var otherFaults = []fault{
	{name: "the pods are gone", apis: anyAPI, prepare: func(w *teamSite) { w.headless = true }, strike: set(func(w *teamSite) { w.noPods = true })},
	{name: "the pod has crashed", apis: anyAPI, strike: set(func(w *teamSite) { w.pods[w.backend].stop() })},
	{name: "the backend answers 500", apis: anyAPI, strike: set(func(w *teamSite) { w.pods[w.backend].status.Store(500) })},
	{name: "the backend answers 403", apis: anyAPI, strike: set(func(w *teamSite) { w.pods[w.backend].status.Store(403) })},
	{name: "the certificate expires", apis: viaIngress + viaMapping, prepare: func(w *teamSite) { w.tls, w.certificate = true, "short" }, strike: set(func(*teamSite) {})},
}

// innocentChanges harm no request. Most of them touch that of the incident. The last is made only before a fault, because
// it would end some.
var innocentChanges = []func(w *teamSite, n int){
	func(w *teamSite, n int) { w.responseHeader = fmt.Sprint("v", n) },
	func(w *teamSite, n int) { w.requestHeader = fmt.Sprint("v", n) },
	func(w *teamSite, n int) { w.sibling = n },
	func(w *teamSite, n int) { w.note = fmt.Sprint(n) },
	func(w *teamSite, _ int) { w.timeout += w.timeout / 50 },
	func(w *teamSite, _ int) { w.timeout -= w.timeout / 50 },
	func(w *teamSite, _ int) { w.backend = map[string]string{"main": "next", "next": "main"}[w.backend] },
}
