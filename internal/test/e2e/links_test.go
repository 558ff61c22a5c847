package e2e_test

import (
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// TestAFlappingLink cuts an edge off again and again, in the middle of changes.
func TestAFlappingLink(t *testing.T) {
	t.Parallel()
	drill(t, "link between edge and hub flaps during changes")
	f, random := startFar(t), rand.New(rand.NewPCG(testbed.Seed(t), 0))
	load := f.StartLoad(100, 1, f.noise)
	for i := range Count(20, 1000) {
		f.edit()
		load.More(random.IntN(8))
		f.cutOff(i%2 == 0)
		load.More(random.IntN(10 + 50*(i%2)))
	}
	f.cutOff(true)
	f.edit()
	healed := time.Now()
	f.cutOff(false)
	f.edited()
	recovered(t, healed)
	f.proved()
	neverBack(t, load, f.noise)
	load.Stop()
}

// TestAnEdgeLosesItsCertificate: it keeps serving and gets nothing new, although it was connected.
func TestAnEdgeLosesItsCertificate(t *testing.T) {
	t.Parallel()
	s := newParts(t, "east")
	nats, api, cluster := s.IP(3)+":4222", s.IP(3)+":7443", "east=dir:"+s.ClusterPath("east", "")
	for role, name := range map[string]string{"nats": "main", "hub": "hub", "edge": "east"} {
		s.issue(role, name)
	}
	s.start("nats", "main", "--listen", nats)
	flags := []string{"--nats", "tls://" + nats, "--api", api, "--soak=200ms", "--bind", s.IP(1), "--allow-upstream=127.0.0.0/8", "--collector", s.issue("collector", "east")}
	hub := s.start("hub", "hub", flags...)
	restartHub := func(more ...string) {
		must(t, errors.Join(hub.Process.Signal(syscall.SIGTERM), hub.Wait()))
		hub = s.start("hub", "hub", append(more, flags...)...)
	}
	s.start("collector", "east", "--nats", "tls://"+nats, "--cluster", cluster)
	link := []string{"--nats", "tls://" + nats, "--hub", "https://" + api, "--xds="}
	s.issue("edge", "east.brief", "--lifetime", "10s")
	s.start("edge", "east.brief", link...)
	s.start("edge", "east", append(link, "--cluster", cluster, "--envoy", s.Envoy, "--concurrency=1", "--stop-envoy")...)
	route := Route{Name: "web", Host: "web.example.com", Path: "/", Expect: []string{"first"}}
	change := func(backend string) {
		s.Write("east", "all.yaml", Documents(Listeners(), Host("web", route.Host, ""), Mapping("web", route.Host, "/", s.Backend(backend)+":8080")))
	}
	log := func(part string) string {
		b, err := os.ReadFile(s.at(part + ".log"))
		must(t, err)
		return string(b)
	}
	says := func(part, text string) {
		s.Eventually(part+" says "+text, func() error {
			if !strings.Contains(log(part), text) {
				return errors.New("it does not")
			}
			return nil
		})
	}
	change("first")
	s.Served(route)
	load := s.StartLoad(20, 1, route)
	says("edge-east.brief", "expired certificate")
	targets := strings.Count(log("edge-east.brief"), "serving a new target")

	restartHub("--revoke", "edge/east")
	change("second")
	says("hub-hub", "is revoked")
	load.More(10)
	load.Stop()
	restartHub()
	s.Served(expecting(route, "second"))
	if strings.Count(log("edge-east.brief"), "serving a new target") != targets {
		t.Error("an edge with an expired certificate got a target")
	}
}
