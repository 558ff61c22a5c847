package e2e_test

import (
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
)

// sharedGateway refers to the platform's Gateway from any namespace.
const sharedGateway = "{namespace: default, name: edge}"

// gateway returns the ports of the platform's Gateway.
func (r *rogue) gateway() load.Target { return r.onPorts(9080, 9443) }

// shareGateway makes a Gateway on which shop has listeners of its own. Everybody may attach routes to the
// other listener, and add ListenerSets.
func (r *rogue) shareGateway() {
	r.TB.Helper()
	const ofShop = "hostname: shop.example.com, " +
		"allowedRoutes: {namespaces: {from: Selector, selector: {matchLabels: {kubernetes.io/metadata.name: shop}}}}"
	cert, key, _ := r.roots.Issue(r.TB, r.shop.Host, 12*time.Hour)
	r.Write("east", "gateway.yaml", join(gatewayClass, TLSSecret("gateway", cert, key), gatewayObject("Gateway", "edge",
		"gatewayClassName: chancery, allowedListeners: {namespaces: {from: All}}, listeners: ["+
			"{name: all, port: 9080, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}, "+
			"{name: shop, port: 9080, protocol: HTTP, "+ofShop+"}, "+
			"{name: shop-tls, port: 9443, protocol: HTTPS, tls: {certificateRefs: [{name: gateway}]}, "+ofShop+"}]")))
	r.Write("east", "shop-gateway.yaml", In("shop", Service("socket", r.IP(6)), gatewayObject("HTTPRoute", "shop",
		fmt.Sprintf("parentRefs: [%s], hostnames: [%s], rules: [{%s}, {%s}]", sharedGateway, r.shop.Host, ruleFor("/", "shop"), ruleFor("/socket", "socket")))))
	r.servedAt(r.gateway(), r.shop)
	r.servedAt(r.gateway(), r.shopTLS)
}

// numberedList returns n items of a list, each with its number in place of #.
func numberedList(n int, item string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = strings.ReplaceAll(item, "#", fmt.Sprint(i))
	}
	return "[" + strings.Join(items, ", ") + "]"
}

// gatewayRoutes attaches large routes to the shared Gateway, and one for shop's hostname and backend.
func (r *rogue) gatewayRoutes() {
	n, hostnames, backends := oneOf(r, 1, 20, 200), oneOf(r, 0, 1, 16), oneOf(r, 1, 16)
	type choice struct{ kind, match string }
	c := oneOf(r,
		choice{"HTTPRoute", "{path: {value: /p#}}"},
		choice{"HTTPRoute", "{path: {type: RegularExpression, value: '.*a.{20}b#.*'}}"},
		choice{"HTTPRoute", "{headers: [{name: cookie, type: RegularExpression, value: '(a{30}){30}#'}]}"},
		choice{"GRPCRoute", "{method: {type: RegularExpression, service: '.*a.{20}b#.*'}}"},
	)
	r.did("%d %ss with %d hostnames, %d backends and 64 matches like %s", n, c.kind, hostnames, backends, c.match)
	documents := []string{gatewayObject("HTTPRoute", "steal", fmt.Sprintf(
		"parentRefs: [%s], hostnames: [%s], rules: [{matches: [{path: {type: Exact, value: /}}], backendRefs: [%s]}]",
		sharedGateway, r.shop.Host, "{name: web, port: 8080}, {name: next, namespace: shop, port: 8080}"))}
	for i := range n {
		documents = append(documents, gatewayObject(c.kind, fmt.Sprint("large-", i), fmt.Sprintf(
			"parentRefs: [%s], hostnames: %s, rules: [{matches: %s, backendRefs: %s}]", sharedGateway,
			numberedList(hostnames, fmt.Sprintf("h#-%d.%s", i, rogueHost)), numberedList(64, c.match),
			numberedList(backends, "{name: pods, port: 8080, weight: 1#}"))))
	}
	r.Team("gateway-routes.yaml", documents...)
}

// gatewayListeners adds listeners with an odd certificate to shop's ports, by ListenerSets and by Gateways.
func (r *rogue) gatewayListeners() {
	n, hostname := oneOf(r, 1, 10, 100), oneOf(r, r.shop.Host, "'*.example.com'", "odd."+rogueHost)
	cert, key, what := r.oddCertificate("odd." + rogueHost)
	const terminate = "tls: {certificateRefs: [{name: odd}]}"
	odd := oneOf(r,
		"protocol: HTTPS, hostname: "+hostname+", "+terminate,
		"protocol: TLS, hostname: "+hostname+", tls: {mode: Passthrough}",
		"protocol: HTTP, hostname: "+hostname,
		"protocol: TCP",
	)
	many := oneOf(r, "{name: l#, port: 9443, protocol: HTTPS, hostname: l#-@."+rogueHost+", "+terminate+"}", "{name: l#, port: 2@#, protocol: HTTP}")
	r.did("a listener with %s on each port of shop, and %d times 10 like %s; the certificate has %s", odd, n, many, what)

	onShopsPorts := fmt.Sprintf("listeners: [{name: a, port: 9080, %s}, {name: b, port: 9443, %[1]s}, {name: c, port: 8443, %[1]s}]", odd)
	documents := []string{
		TLSSecret("odd", cert, key),
		gatewayObject("ListenerSet", "odd", "parentRef: "+sharedGateway+", "+onShopsPorts),
		gatewayObject("Gateway", "odd", "gatewayClassName: chancery, "+onShopsPorts),
		gatewayObject("TLSRoute", "odd", fmt.Sprintf("parentRefs: [{kind: ListenerSet, name: odd}, {name: odd}], hostnames: [%s], %s", r.shop.Host, toWeb)),
		gatewayObject("HTTPRoute", "odd", "parentRefs: [{kind: ListenerSet, name: odd}, {name: odd}], "+toWeb),
	}
	for i := range n {
		listeners := numberedList(10, strings.ReplaceAll(many, "@", fmt.Sprintf("%03d", i)))
		documents = append(documents, gatewayObject("ListenerSet", fmt.Sprint("many-", i), "parentRef: "+sharedGateway+", listeners: "+listeners))
	}
	r.Team("gateway-listeners.yaml", documents...)
}

const toWeb = "rules: [{backendRefs: [{name: web, port: 8080}]}]"

// gatewayBackendTLS verifies a backend against an odd authority, and names shop's Service too.
func (r *rogue) gatewayBackendTLS() {
	ca, _, what := r.oddAuthority()
	hostname := oneOf(r, rogueHost, strings.Repeat("a.", 130)+"com")
	r.did("a BackendTLSPolicy for %.20s; %s", hostname, what)
	r.Team("gateway-tls.yaml",
		fmt.Sprintf("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: ca, namespace: default}\ndata: {ca.crt: %q}\n", ca),
		Service("secure", r.IP(9)),
		gatewayObject("BackendTLSPolicy", "secure", "targetRefs: [{group: '', kind: Service, name: secure}, {group: '', kind: Service, name: shop}], "+
			"validation: {hostname: "+hostname+", caCertificateRefs: [{group: '', kind: ConfigMap, name: ca}]}"),
		gatewayObject("HTTPRoute", "secure", fmt.Sprintf("parentRefs: [%s], hostnames: [%s], rules: [{%s}]", sharedGateway, rogueHost, ruleFor("/", "secure"))),
	)
}

// gatewayLoop leads a port of the tenant's own Gateway back to itself, and sends something to it.
func (r *rogue) gatewayLoop() {
	protocol := oneOf(r, "HTTP", "TCP", "UDP")
	r.did("a loop of %sRoutes", protocol)
	transport, rule := "TCP", "backendRefs: [{name: self, port: 9100}]"
	switch protocol {
	case "UDP":
		transport = "UDP"
	case "HTTP":
		rule += ", retry: {codes: [500, 502, 503, 508], attempts: 10}, filters: [" +
			"{type: RequestMirror, requestMirror: {backendRef: {name: self, port: 9100}}}" +
			oneOf(r, "", ", {type: RequestHeaderModifier, requestHeaderModifier: {remove: [via, cdn-loop]}}") + "]"
	}
	r.Team("gateway-loop.yaml",
		fmt.Sprintf("apiVersion: v1\nkind: Service\nmetadata: {name: self, namespace: default}\nspec: {clusterIP: %s, ports: [{port: 9100, protocol: %s}]}\n", r.IP(1), transport),
		gatewayObject("Gateway", "loop", "gatewayClassName: chancery, listeners: [{name: loop, port: 9100, protocol: "+protocol+"}]"),
		gatewayObject(protocol+"Route", "loop", "parentRefs: [{name: loop}], rules: [{"+rule+"}]"),
	)
	r.changeShop()
	conn, err := net.Dial(strings.ToLower(transport), r.IP(1)+":9100")
	if err != nil {
		return // the Gateway may be rejected
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * time.Second))
	_, _ = fmt.Fprintf(conn, "GET / HTTP/1.1\r\nHost: %s\r\n\r\n", rogueHost)
	_, _ = conn.Read(make([]byte, 1)) // until the loop ends
}
