package values_test

import (
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// TestIngressClass renders the class of several installs in one cluster, beside classes that exist.
func TestIngressClass(t *testing.T) {
	k := testbed.SharedAPIServer(t)
	s := newShell(t, k.Kubeconfig)
	const existing = `{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: shared}, spec: {controller: chancery.dev/ingress-controller}}
---
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, spec: {controller: k8s.io/ingress-nginx}}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: own
  labels: {app.kubernetes.io/managed-by: Helm}
  annotations: {meta.helm.sh/release-name: chancery, meta.helm.sh/release-namespace: chancery}
spec: {controller: chancery.dev/ingress-controller}
`
	k.Apply(t, existing)
	defer k.Delete(t, existing)
	for values, want := range map[string]string{
		"ingressClass.default=true":                         "chancery default true",
		"listeners.ambassadorID=Team_B":                     "chancery-team-b Team_B ",
		"hub.args={--ambassador-id=c}":                      "chancery-c c ",
		"ingressClass.name=own":                             "own default ",
		"ingressClass.enabled=false":                        "",
		"ingressClass.name=shared":                          "",
		"ingressClass.name=shared,listeners.ambassadorID=b": "error",
		"ingressClass.name=nginx":                           "error",
	} {
		text, err := s.try("", s.helm, "template", "chancery", chart, "--namespace=chancery", "--dry-run=server",
			"--set=crds.enabled=false,hub.storage.className=-,"+values)
		got := ""
		if err != nil && strings.Contains(err.Error(), "set ingressClass.name") {
			got = "error"
		} else if err != nil {
			t.Fatal(err)
		}
		for _, o := range objects(text) {
			if a := o.GetAnnotations(); o.GetKind() == "IngressClass" {
				got = o.GetName() + " " + a["getambassador.io/ambassador-id"] + " " + a["ingressclass.kubernetes.io/is-default-class"]
			}
		}
		if got != want {
			t.Errorf("%s: %q, want %q", values, got, want)
		}
	}
}
