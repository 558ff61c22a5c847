package standalone_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/app/standalone"
	"github.com/chancery-dev/chancery/projector"
)

func TestVerdict(t *testing.T) {
	ingress := func(name, class, annotations string) string {
		annotations = strings.ReplaceAll(annotations, "@", "nginx.ingress.kubernetes.io/")
		return strings.NewReplacer("NAME", name, "CLASS", class, "ANNOTATIONS", annotations).Replace(`
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: NAME, annotations: {ANNOTATIONS}}, spec: {ingressClassName: CLASS,
 rules: [{host: NAME.test, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}}`)
	}
	cluster := `
{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: nginx, namespace: edge}, spec: {template: {spec: {containers: [
 {args: [/nginx-ingress-controller, --election-id=x, --configmap, $(POD_NAMESPACE)/settings]}]}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {clusterIP: 10.0.0.1, ports: [{port: 80}]}}
---
{apiVersion: v1, kind: Secret, metadata: {name: md5}, stringData: {auth: "alice:$apr1$EdYa1fZT$vwHfurvCajuaBfwjocrpR0"}}` +
		ingress("listed", "nginx", "@allowlist-source-range: 10.0.0.0/8, @proxy-buffering: 'off', @server-alias: alias.test") +
		ingress("snippet", "nginx", "@configuration-snippet: 'deny all;'") +
		ingress("errors", "nginx", "@custom-http-errors: '404'") +
		ingress("hashed", "nginx", "@auth-type: basic, @auth-secret: md5") +
		ingress("missing", "nginx", "@auth-type: basic, @auth-secret: missing") +
		ingress("other", "traefik", "")
	for config, want := range map[string]string{
		"proxy-body-size: 8m":           "alias.test listed.test | errors.test hashed.test missing.test snippet.test",
		"use-proxy-protocol: 'true'":    "alias.test listed.test | errors.test hashed.test missing.test snippet.test",
		"use-forwarded-headers: 'true'": "alias.test listed.test | errors.test hashed.test missing.test snippet.test",
		"http-snippet: x":               " | alias.test errors.test hashed.test listed.test missing.test snippet.test",
	} {
		text := cluster + "\n---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: edge}, data: {" + config + "}}"
		in, err := standalone.ReadHandedOver([]string{"-"}, strings.NewReader(text), nil, "east")
		if err != nil {
			t.Fatal(err)
		}
		c, err := standalone.Compile(in, projector.DefaultSettings(), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		v := c.Verdict(in, c.Lint(in))
		got := strings.Join(v.Ready, " ") + " | " + strings.Join(slices.Sorted(maps.Keys(v.NotReady)), " ")
		if got != want || v.Classes["nginx"] != "--configmap=edge/settings" {
			t.Errorf("with %s: %q, want %q: %+v", config, got, want, v)
		}
	}
}
