package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// TestColdStart starts beside a file that cannot be read, endpoints that nobody knows
// and a certificate that nobody has. An Envoy waits 15 s for each of these that it is
// not told about; the others must not wait with it, on no kind of start.
func TestColdStart(t *testing.T) {
	t.Parallel()
	const soon = 15 * time.Second // how long an Envoy waits for what it asked for
	s := newSystem(t, "east")
	s.Write("east", "all.yaml", Documents(
		Listeners(), Host("any", "'*'", ""), Service("good", s.Backend("good")),
		"apiVersion: getambassador.io/v3alpha1\nkind: KubernetesEndpointResolver\nmetadata: {name: endpoint, namespace: default}\n",
		Mapping("good", "'*'", "/good/", "good:8080"),
		Mapping("nowhere", "'*'", "/nowhere/", "nowhere:80", "resolver: endpoint"),
		Host("bare", "bare.example.com", "no-such-secret"),
	))
	s.Write("east", "broken.yaml", "apiVersion: getambassador.io/v2\nkind: Mapping\nmetadata: {name: x}\nspec: {prefix: /a, prefix: /b, service: good}\n")
	good := Route{Name: "good", Host: "any.example.com", Path: "/good/", Expect: []string{"good"}}

	killEnvoy := func() { must(t, syscall.Kill(s.EnvoyPID(), syscall.SIGKILL)) }
	for _, start := range []struct {
		name string
		do   func()
	}{
		{"first", s.Start},
		{"the Envoy again", killEnvoy},
		{"the control plane again", func() { s.Kill(); s.Start() }},
		{"both again", func() { s.Kill(); killEnvoy(); s.Start() }},
		{"both again, without what the edge kept", func() {
			s.Kill()
			killEnvoy()
			must(t, os.RemoveAll(filepath.Join(s.Data, "edge")))
			s.Start()
		}},
	} {
		begin := time.Now()
		start.do()
		s.Served(good)
		took := time.Since(begin)
		t.Logf("%s: served after %s", start.name, took.Round(time.Millisecond))
		if took > soon {
			t.Errorf("%s: the others were served after %s", start.name, took)
		}
		s.Eventually("endpoints that nobody knows are answered with 503", func() error {
			if o := s.Get(Route{Name: "nowhere", Host: "any.example.com", Path: "/nowhere/"}); o.Status != 503 {
				return fmt.Errorf("got %s", o.Answer())
			}
			return nil
		})
	}
}
