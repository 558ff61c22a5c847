package e2e_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// annotated returns a Service with documents in its annotation getambassador.io/config.
func annotated(name, ip string, documents ...string) string {
	annotation := fmt.Sprintf("metadata: {annotations: {getambassador.io/config: %q}, ", join(documents...))
	return strings.Replace(Service(name, ip), "metadata: {", annotation, 1)
}

// annotatedMapping returns a document with a Mapping for /NAME/, and with two spaces before its kind.
func annotatedMapping(name, service string) string {
	return fmt.Sprintf("apiVersion: getambassador.io/v3alpha1\nkind:  Mapping\nname: %s\nhostname: changed.example.com\n"+
		"prefix: /%[1]s/\nservice: %s:8080\ntimeout_ms: 60000\n", name, service)
}

func routeTo(name, backend string) Route {
	return Route{Name: name, Host: "changed.example.com", Path: "/" + name + "/", Expect: []string{backend}}
}

// awaitFile writes a file, and returns the exit code and the output of chancery wait for it.
func (s *System) awaitFile(file, text string) (code int, output string) {
	s.TB.Helper()
	s.Write("east", file, text)
	out, talk, code := s.Run("wait", "-f", s.ClusterPath("east", file))
	return code, out + talk
}

func (s *System) serveFile(file, text string) {
	s.TB.Helper()
	if code, output := s.awaitFile(file, text); code != 0 {
		s.TB.Fatalf("wait for %s ended with %d: %s", file, code, output)
	}
}

// TestMassDeletionOfAnnotatedServices deletes 20 Services one by one. How their Mappings are spelled is of no account.
func TestMassDeletionOfAnnotatedServices(t *testing.T) {
	t.Parallel()
	const n = 20
	p := newPair(t)
	ip := p.Backend("shop")
	name := func(i int) string { return fmt.Sprintf("shop%d", i) }
	for i := range n {
		p.Write("east", name(i)+".yaml", annotated(name(i), ip, annotatedMapping(name(i), name(i))))
	}
	p.begin()
	for i := range n {
		p.Served(routeTo(name(i), "shop"))
	}
	for i := range n {
		p.Remove("east", name(i)+".yaml")
		p.Eventually("the deletion is recorded", func() error {
			if o, err := p.Object("east", "Service", name(i)); err == nil && o.State != "deleted" {
				return errors.New(o.State)
			}
			return nil
		})
	}
	p.serveFile("changed.yaml", Mapping("changed", "changed.example.com", "/x/", "v2:8080"))
	if st := p.MustStatus(); len(st.PendingDeletions) == 0 {
		t.Fatal("no deletion is pending")
	}
	for i := range n {
		p.Served(routeTo(name(i), "shop"))
	}
}

// TestAnnotatedResourcesAreObjects: freezes, rollbacks, history and wait treat them like any other.
func TestAnnotatedResourcesAreObjects(t *testing.T) {
	t.Parallel()
	s := &story{pair: newPair(t)}
	shop := func(documents ...string) string { return annotated("shop", s.IP(99), documents...) }
	s.Write("east", "shop.yaml", shop(annotatedMapping("cart", "v1")))
	s.begin()
	s.Served(routeTo("cart", "v1"))

	s.command("freeze", "--reason", "sale")
	frozen := shop(annotatedMapping("cart", "v2"), annotatedMapping("offer", "v2"))
	if code, output := s.awaitFile("shop.yaml", frozen); code != 5 || !strings.Contains(output, "cart@service.shop") {
		t.Errorf("wait under a freeze ended with %d: %s", code, output)
	}
	s.command("wait")
	if o := s.Get(routeTo("cart", "v1")); o.Err != nil {
		t.Errorf("a change has passed the freeze: %v", o.Err)
	}
	s.Gone(routeTo("offer", "v2"))
	s.command("hold", "release", "h1", "--reason", "over")
	s.Served(routeTo("cart", "v2"))
	s.Served(routeTo("offer", "v2"))

	s.rollback("mapping/cart")
	s.Served(routeTo("cart", "v1"))
	s.Served(routeTo("offer", "v2")) // the other resource of the annotation is not rolled back
	if out, talk, _ := s.Run("history", "mapping/cart"); !strings.Contains(out, "cart@service.shop") {
		t.Errorf("its history is:\n%s%s", out, talk)
	}
	s.serveFile("shop.yaml", shop(annotatedMapping("cart", "steady"), annotatedMapping("offer", "v2")))
	s.Served(routeTo("cart", "steady"))

	// A document that cannot be parsed keeps what was served, and the other one changes.
	s.Write("east", "shop.yaml", shop("not: [valid\n", annotatedMapping("offer", "v1")))
	s.Finding("Service/default/shop", "CHY0013", "document 1")
	s.Served(routeTo("offer", "v1"))
	s.Served(routeTo("cart", "steady"))
	s.Write("east", "shop.yaml", shop(annotatedMapping("offer", "v1")))
	s.Gone(routeTo("cart", "steady"))
}

// TestARollbackDoesNotReopenAnIngress without consent, whichever way it is asked for.
func TestARollbackDoesNotReopenAnIngress(t *testing.T) {
	t.Parallel()
	s := &story{pair: newPair(t)}
	ingress := func(annotation string) string {
		return `apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: app, namespace: default, annotations: {kubernetes.io/ingress.class: ambassador` + annotation + `}}
spec:
  rules:
  - host: changed.example.com
    http: {paths: [{path: /app/, pathType: Prefix, backend: {service: {name: v1, port: {number: 8080}}}}]}
`
	}
	app := routeTo("app", "v1")
	closed := func() error {
		if o := s.Get(app); o.Status != http.StatusServiceUnavailable {
			return errors.New(o.Answer())
		}
		return nil
	}
	s.Write("east", "app.yaml", ingress(""))
	s.begin()
	s.Served(app)
	open := fmt.Sprintf("r%d", s.InSync().Target.Revision)
	s.Write("east", "app.yaml", ingress(`, nginx.ingress.kubernetes.io/auth-url: "http://login.example.com/check"`))
	s.Eventually("the Ingress is closed", closed)

	for _, way := range [][]string{{"ingress/default/app"}, {"--to", open}, {"--to", open, "--pin"}} {
		out, talk, code := s.Run(append([]string{"rollback", "--yes", "--reason", "test"}, way...)...)
		if code != 5 || !strings.Contains(talk, "--consent") || !strings.Contains(talk, "requests are opened") {
			t.Fatalf("rollback %q ended with %d:\n%s%s", way, code, out, talk)
		}
	}
	must(t, closed())
	s.rollback("--consent", "ingress/default/app")
	s.Served(app)
}
