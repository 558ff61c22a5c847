package chart_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/e2e/tour"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// guide is a page of the documentation, with a shell in which the gateway's cluster is the current one.
type guide struct {
	*gateway
	*tour.Shell
	page string
}

// open returns a guide. own has the values that the page leaves to its reader.
func (s *gateway) open(page string, own map[string]string) guide {
	s.Helper()
	path := []string{filepath.Dir(s.helm), filepath.Dir(testbed.Kubectl(s)), filepath.Dir(testbed.Chancery(s)), "/usr/bin", "/bin"}
	shell, err := tour.Start(s.dir, s.TempDir(), []string{
		"HOME=" + s.dir, "KUBECONFIG=" + s.Kubeconfig + ":" + testbed.OpenLab(s).Kubeconfig, "PATH=" + strings.Join(path, ":"),
	})
	if err != nil {
		s.Fatal(err)
	}
	shell.Patience, shell.Own = 2*Patience, own
	s.Cleanup(func() {
		if err := shell.End(); err != nil {
			s.Error(err)
		}
	})
	return guide{s, shell, page}
}

// follow runs the commands of a section.
func (g guide) follow(section string) {
	g.Helper()
	text, err := os.ReadFile(filepath.Join(testbed.ModuleRoot(g.gateway), g.page))
	if err != nil {
		g.Fatal(err)
	}
	steps, err := tour.Steps(text, section)
	if err != nil || len(steps) == 0 {
		g.Fatalf("%s, %q: %d steps, %v", g.page, section, len(steps), err)
	}
	begin := time.Now()
	for _, step := range steps {
		if err := g.Do(g.Context(), step); err != nil {
			g.Fatalf("%s:%d: %s%v", g.page, step.Line, step.Commands, err)
		}
	}
	g.Logf("%s, %q: %s", g.page, section, time.Since(begin).Round(time.Second))
}

// get checks the status with which each edge answers a request for web.example.com.
func (s *gateway) get(path string, want int) error {
	return s.eachEdge(func(p testbed.Pod) error { return s.getFrom(p, path, want) })
}

func (s *gateway) getFrom(p testbed.Pod, path string, want int) error {
	r, err := http.NewRequest(http.MethodGet, "http://"+p.IP+":8080"+path, nil)
	if err != nil {
		return err
	}
	r.Host, r.Close = "web.example.com", true
	resp, err := s.Client().Transport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != want {
		return fmt.Errorf("%s answers with status %d", p.Name, resp.StatusCode)
	}
	return nil
}

func (s *gateway) eachEdge(check func(testbed.Pod) error) error {
	for _, p := range s.WaitPods(s, "chancery", "app.kubernetes.io/component=edge", 2) {
		if err := check(p); err != nil {
			return err
		}
	}
	return nil
}

// change adds a route and waits until it is served.
func (s *gateway) change(when string) {
	s.Helper()
	s.changes++
	begin := time.Now()
	s.Apply(s, fmt.Sprintf(`apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: change-%d, namespace: default}
spec: {hostname: "*", prefix: /change-%[1]d/, service: example.com, host_redirect: true, redirect_response_code: 307}
`, s.changes))
	until(s, "a change is served: "+when, func() error { return s.get(fmt.Sprintf("/change-%d/", s.changes), http.StatusTemporaryRedirect) })
	s.Logf("%s: a change is served after %s", when, time.Since(begin).Round(100*time.Millisecond))
}

// startLoad publishes the application with TLS, and sends requests of each kind to it.
func (s *gateway) startLoad() *load.Load {
	s.Helper()
	trust := load.NewTrust(s)
	s.publish(trust)
	return s.send(trust, 20)
}

// renew gives the application a new certificate, and returns its serial number.
func (s *gateway) renew(trust *load.Trust) int64 {
	s.Helper()
	cert, key, serial := trust.Issue(s, "web.example.com", 12*time.Hour)
	s.Apply(s, fmt.Sprintf(`apiVersion: v1
kind: Secret
metadata: {name: web, namespace: default}
type: kubernetes.io/tls
stringData: {tls.crt: %q, tls.key: %q}
`, cert, key))
	return serial
}

func (s *gateway) publish(trust *load.Trust) {
	s.Helper()
	s.renew(trust)
	s.Apply(s, web, `apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: web, namespace: default}
spec: {hostname: web.example.com, tlsSecret: {name: web}, requestPolicy: {insecure: {action: Route}}}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: web, namespace: default}
spec: {hostname: "*", prefix: /, service: web}
`)
	secure := tls.Dialer{NetDialer: s.Dialer(), Config: &tls.Config{RootCAs: trust.Pool(), ServerName: "web.example.com"}}
	until(s, "the application is served", func() error {
		return errors.Join(s.get("/", http.StatusOK), s.eachEdge(func(p testbed.Pod) error {
			conn, err := secure.Dial("tcp", p.IP+":8443")
			if err != nil {
				return err
			}
			return conn.Close()
		}))
	})
	s.change("the gateway is installed")
}

// send sends requests of each kind through the load balancer.
func (s *gateway) send(trust *load.Trust, perSecond int) *load.Load {
	routes := []load.Route{{Name: "new connections", TLS: true, Fresh: true}, {Name: "kept connections", TLS: true}, {Name: "HTTP/2", HTTP2: true}}
	for i := range routes {
		routes[i].Host, routes[i].Path, routes[i].Expect = "web.example.com", "/", []string{"web"}
	}
	address := s.LoadBalancerIP(s, "chancery", "chancery-edge")
	ports := map[bool]string{false: ":80", true: ":443"}
	return load.Start(s, load.Target{Address: func(secure bool) string { return address + ports[secure] }, Trust: trust, Dialer: s.Dialer()}, perSecond, 2, routes...)
}
