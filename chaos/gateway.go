package chaos

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/ledger"
)

// Teams always write Emissary's resources. In a run with Gateway API, each file is translated when it is read: the Listener
// becomes a GatewayClass, a Host a Gateway, and a Mapping an HTTPRoute. So both APIs get the same edits, mistakes and checks.

const gatewayGroup = "gateway.networking.k8s.io"

// versionHeader is the response header in which an HTTPRoute has its serial and its flaw. Unlike a timeout, it stays in the
// route when the Service is missing.
const versionHeader = "x-version"

// routeKind returns the kind of the teams' routes.
func (w *world) routeKind() collector.GroupKind {
	if w.plan.gateway {
		return collector.GroupKind{Group: gatewayGroup, Kind: "HTTPRoute"}
	}
	return collector.GroupKind{Group: "getambassador.io", Kind: "Mapping"}
}

// manifest returns the object that a file stands for in the API of the run.
func (w *world) manifest(of slot, f *file) map[string]any {
	if !w.plan.gateway {
		return f.content
	}
	out := map[string]any{"apiVersion": gatewayGroup + "/v1", "metadata": f.content["metadata"]}
	switch {
	case of.name == "listener":
		out["kind"], out["spec"], out["metadata"] = "GatewayClass", classSpec(f.spec()), map[string]any{"name": "listener"}
	case of.name == "host":
		out["kind"], out["spec"] = "Gateway", gatewaySpec(f.spec())
	case of.isMapping():
		out["kind"], out["spec"] = "HTTPRoute", httpRouteSpec(of, f.spec())
	default:
		return f.content
	}
	return out
}

// classSpec translates a Listener. Its mistake gives the class to another controller.
func classSpec(listener map[string]any) map[string]any {
	if listener["securityModel"] != "XFP" {
		return map[string]any{"controllerName": "example.com/other"}
	}
	return map[string]any{"controllerName": "chancery.dev/gateway-controller"}
}

// gatewaySpec translates a Host. Its edits add and remove listeners, and move one to another port.
func gatewaySpec(host map[string]any) map[string]any {
	// Gateways that are not copies of each other need ports of their own.
	offset := slices.IndexFunc(allClusters, func(c ledger.ClusterName) bool { return hostname(c) == host["hostname"] })
	var listeners []any
	add := func(protocol string, port int) map[string]any {
		l := map[string]any{
			"name": strings.ToLower(protocol), "protocol": protocol, "port": port + offset, "hostname": host["hostname"],
			"allowedRoutes": map[string]any{"namespaces": map[string]any{"from": "All"}},
		}
		listeners = append(listeners, l)
		return l
	}
	action, securePort := host["requestPolicy"].(map[string]any)["insecure"].(map[string]any)["action"], 8443
	switch action {
	case "Route":
		add("HTTP", 8080)
	case "Redirect":
		securePort = 9443
	}
	if secret := host["tlsSecret"]; secret != nil {
		add("HTTPS", securePort)["tls"] = map[string]any{"certificateRefs": []any{secret}}
	}
	return map[string]any{"gatewayClassName": "listener", "listeners": listeners}
}

// httpRouteSpec translates a Mapping. One that the compiler rejects becomes a route that keeps its last good version too.
func httpRouteSpec(of slot, mapping map[string]any) map[string]any {
	parent := map[string]any{"name": "host", "namespace": platform}
	if of.namespace == shared {
		parent["namespace"] = shared
	}
	path, ok := mapping["prefix"].(string)
	if !ok {
		path = "no-slash"
	}
	version := map[string]any{"name": versionHeader, "value": fmt.Sprint(mapping["timeout_ms"], " ", mapping["rewrite"])}
	spec := map[string]any{"parentRefs": []any{parent}, "rules": []any{map[string]any{
		"matches":     []any{map[string]any{"path": map[string]any{"type": "PathPrefix", "value": path}}},
		"filters":     []any{map[string]any{"type": "ResponseHeaderModifier", "responseHeaderModifier": map[string]any{"set": []any{version}}}},
		"backendRefs": []any{map[string]any{"name": mapping["service"], "port": 80}},
	}}}
	if _, ok := mapping["timeout_ms"].(int); !ok {
		spec["hostnames"] = "not a list"
	} else if mapping["hostname"] != "*" {
		spec["hostnames"] = []any{mapping["hostname"]}
	}
	return spec
}

// describedByHTTPRoute returns the route of an HTTPRoute, without its key. It is zero if the compiler rejects the object.
func describedByHTTPRoute(raw []byte) (r route) {
	var o struct {
		Spec struct {
			Hostnames []string
			Rules     []struct {
				Matches []struct{ Path struct{ Value string } }
				Filters []struct {
					ResponseHeaderModifier struct{ Set []struct{ Value string } }
				}
			}
		}
	}
	if json.Unmarshal(raw, &o) != nil {
		return route{}
	}
	rule := o.Spec.Rules[0]
	if path := rule.Matches[0].Path.Value; strings.HasPrefix(path, "/") {
		return routeWithVersion(path, rule.Filters[0].ResponseHeaderModifier.Set[0].Value)
	}
	return route{}
}

// servedByHTTPRoute returns the route, without its key, that Envoy has for an HTTPRoute. ok is false for any other.
func servedByHTTPRoute(r *routev3.Route) (_ route, ok bool) {
	for _, h := range r.GetResponseHeadersToAdd() {
		if h.GetHeader().GetKey() == versionHeader {
			return routeWithVersion(r.GetMatch().GetPathSeparatedPrefix()+"/", h.GetHeader().GetValue()), true
		}
	}
	return route{}, false
}

func routeWithVersion(path, version string) route {
	r := route{path: path}
	if _, err := fmt.Sscan(version, &r.serial, &r.flaw); err != nil {
		panic(fmt.Sprintf("version %q: %v", version, err))
	}
	return r
}
