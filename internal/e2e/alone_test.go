package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/console"
	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/pki"
	"github.com/chancery-dev/chancery/ledger"
)

// island is a story whose collector and edge reach the hub through relays.
type island struct {
	*far
	collector *relay
}

// newIsland starts all parts but the edge.
func newIsland(t *testing.T) *island {
	t.Helper()
	p := newPair(t)
	s := &island{far: &far{story: &story{pair: p, noise: Route{Name: "noise", Host: "steady.example.com", Path: "/noise/", Expect: []string{"steady"}}}}}
	nats, api, cluster := s.IP(3)+":4222", s.IP(3)+":7443", "east=dir:"+s.ClusterPath("east", "")
	s.relays, s.collector = []*relay{newRelay(t, nats), newRelay(t, api)}, newRelay(t, nats)
	s.command("pki", "init")
	var issued struct{ Collector string }
	for _, role := range []string{"nats", "hub", "edge", "collector"} {
		must(t, json.Unmarshal([]byte(s.command("pki", "issue", "--role", role, "--name", "east", "--out", filepath.Join(s.dir, role), "-o", "json")), &issued))
	}
	authority, err := pki.Open(filepath.Join(s.Data, "pki"))
	must(t, err)
	operator, err := authority.Issue(pki.Operator, "tester", nil, time.Hour)
	must(t, err)
	must(t, pki.WriteClientConfig(filepath.Join(s.Data, "client.yaml"), pki.ClientConfig{Server: "https://" + api, Credentials: operator}))

	part := func(f *far, name string, args ...string) *far {
		f.log = filepath.Join(s.dir, name+".log")
		f.args = append([]string{name, "--data", filepath.Join(s.Data, name[:1]), "--credentials", filepath.Join(s.dir, name), "--probes", "", "--metrics", ""}, args...)
		t.Cleanup(func() {
			if f.cmd != nil {
				f.end(syscall.SIGTERM)
			}
			if b, err := os.ReadFile(f.log); t.Failed() && err == nil {
				t.Logf("the end of the log of %s:\n%s", name, tail(string(b), 6<<10))
			}
		})
		return f
	}
	part(&far{story: s.story}, "nats", "--listen", nats).run()
	part(&far{story: s.story}, "hub", "--nats", "tls://"+nats, "--api", api, "--stream-replicas", "1", "--soak", "200ms", "--bind", s.IP(1),
		"--allow-upstream", "127.0.0.0/8", "--collector", issued.Collector, "--envoy", s.Envoy).run()
	part(&far{story: s.story}, "collector", "--nats", "tls://"+s.collector.address(), "--cluster", cluster).run()
	part(s.far, "edge", "--nats", "tls://"+s.relays[0].address(), "--hub", "https://"+s.relays[1].address(), "--cluster", cluster,
		"--envoy", s.Envoy, "--concurrency", "1", "--xds", "", "--alone-after", "1s")
	return s
}

// prepared waits until the edge has the decisions up to the target on disk.
func (s *island) prepared() {
	s.TB.Helper()
	s.proved()
	want := s.MustStatus().Target.Position
	s.Eventually("the edge has an excerpt", func() error {
		var x struct{ To uint64 }
		b, err := os.ReadFile(filepath.Join(s.Data, "e", "edge", "excerpt.json"))
		if err = errors.Join(err, json.Unmarshal(b, &x)); err == nil && x.To <= want {
			err = fmt.Errorf("it ends at %d, the target is at %d", x.To, want)
		}
		return err
	})
}

// logged waits until the edge's log has a text after the last occurrence of another.
func (s *island) logged(text, after string) {
	s.TB.Helper()
	s.Eventually("the edge logs "+text, func() error {
		b, err := os.ReadFile(s.log)
		if log := string(b); err == nil && strings.LastIndex(log, text) <= strings.LastIndex(log, after) {
			err = errors.New(tail(log, 500))
		}
		return err
	})
}

func (s *island) says(text string, args ...string) {
	s.TB.Helper()
	s.Eventually(args[0]+" says "+text, func() error {
		if out, talk, _ := s.Run(args...); !strings.Contains(out, text) {
			return errors.New(out + talk)
		}
		return nil
	})
}

// team writes a Mapping of a namespace and returns its route.
func (s *island) team(namespace, name, path, service string, more ...string) Route {
	text := Mapping(name, "teams.example.com", path, service+".default:8080", more...)
	s.Write("east", namespace+"-"+name+".yaml", strings.Replace(text, "namespace: default", "namespace: "+namespace, 1))
	return Route{Name: namespace + "/" + name, Host: "teams.example.com", Path: path, Expect: []string{service}}
}

// TestAlone: a cluster is cut off, changed, and back. The decisions of before hold meanwhile, and
// nothing that was served is taken back.
func TestAlone(t *testing.T) {
	t.Parallel()
	const (
		began   = "the edge is alone"
		serving = "serving what was compiled alone"
		invalid = "timeout_ms: soon"
	)
	s := newIsland(t)
	s.edit()
	cert, key, _ := s.roots.Issue(t, "teams.example.com", time.Hour)
	s.Write("east", "teams.yaml", Documents(TLSSecret("teams", cert, key), Host("teams", "teams.example.com", "teams")))
	kept, frozen := s.team("shop", "kept", "/kept/", "v1"), s.team("bank", "frozen", "/frozen/", "v1")
	s.run()
	for _, r := range []Route{s.steady, s.changed, kept, frozen} {
		s.Served(r)
	}
	s.edited()
	s.prepared()

	// These decisions come after the base of the excerpt, and refer to versions from before it.
	owned := s.team("shop", "owned", "/owned/", "v1")
	s.Served(owned)
	s.proved()
	s.changeTo("v2")
	s.Served(expecting(s.changed, "v2"))
	s.rollback("mapping/changed")
	s.Served(s.changed)
	s.command("freeze", "-n", "bank", "--reason", "the audit")
	s.team("shop", "kept", "/kept/", "v2", invalid)
	s.says("1 object rejected", "status")
	s.edit()
	s.edited()
	s.prepared()
	steady, count := s.StartLoad(50, 1, s.steady, s.changed, kept, frozen, owned), s.StartLoad(50, 1, s.noise)

	s.cutOff(true)
	s.collector.set(true)
	s.team("bank", "frozen", "/frozen/", "v2")
	s.team("rogue", "thief", "/owned/", "v2", "precedence: 100")
	shipped := s.team("shop", "shipped", "/shipped/", "v2")
	s.Served(shipped)
	s.logged("counts as good", serving)
	ships := s.StartLoad(50, 1, shipped)
	start := time.Now()
	s.edit()
	s.edited()
	t.Logf("alone, a change was served after %s", time.Since(start).Round(time.Millisecond))

	// An object that the compiler rejects, one that only Envoy does, and a deletion that needs approval.
	s.team("shop", "shipped", "/shipped/", "v1", invalid)
	s.logged("shop/shipped", began)
	s.team("rogue", "dialect", `/x\p{ogham}`, "v2", "prefix_regex: true")
	s.logged("an Envoy refuses an object", began)
	base, err := os.ReadFile(s.ClusterPath("east", "base.yaml"))
	must(t, err)
	s.Write("east", "base.yaml", string(base)[len(Listeners()):])
	s.edit()
	s.edited()

	s.end(syscall.SIGKILL)
	s.run()
	s.edit()
	s.edited()
	s.says("cluster east is cut off since", "status")

	// The edge is back before its collector, and the hub has a target without the changes.
	s.cutOff(false)
	s.logged("the collector has not reported", serving)
	s.says("still serves what it compiled alone", "get", "edges", "-o", "json")
	count.More(20)
	start = time.Now()
	s.collector.set(false)
	s.logged("the edge follows the hub again", serving)
	t.Logf("it followed the hub %s after the link returned", time.Since(start).Round(time.Millisecond))
	s.edit()
	s.edited()
	s.proved()
	ships.More(20)
	neverBack(t, count, s.noise)
	for _, l := range []interface{ Stop() }{steady, count, ships} {
		l.Stop()
	}
	s.told("alone", "edge east, cut off at r", "shop/shipped")
	if st := s.MustStatus(); len(st.Holds) != 2 || len(st.PendingDeletions) != 1 || !st.Clusters[0].CutOff.IsZero() {
		t.Errorf("status: %s %+v", st.Sentence, st.Clusters)
	}
	if b, err := os.ReadFile(s.log); err != nil || strings.Contains(string(b), "compiles a revision differently") {
		t.Errorf("the edge did not compile what the hub did: %v", err)
	}
	if out := s.command("history", "--type", "alone", "-o", "json"); strings.Contains(out, "Secret") {
		t.Errorf("a Secret counts as changed:\n%s", out)
	}
	s.command("replay")

	keeper, err := pki.Watch(filepath.Join(s.dir, "edge"), time.Now)
	must(t, err)
	hub, err := console.NewContent([]string{"https://" + s.relays[1].address()}, keeper.ClientTLS(pki.Hub))
	must(t, err)
	foreign := ledger.ObjectKey{Cluster: "west", Kind: "Service", Namespace: "shop", Name: "web"}
	for _, a := range []federation.Alone{{Edge: "west"}, {Edge: "east", Kept: map[ledger.ObjectKey]federation.Version{foreign: {}}}} {
		if _, err := hub.RecordAlone(t.Context(), a); !errors.Is(err, console.ErrRefused) {
			t.Errorf("the edge of east records %+v: %v", a, err)
		}
	}
}
