package install_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/federation/fleet"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/read/gateway"
)

const twoSharedClusters = "fleet edges=2 with=west {clusters: [{name: east}, {name: west}], sharedNamespaces: [shop], " +
	"rollout: {soak: 5s, rings: [{name: canary, share: 25}]}}"

// script carries out commands of a scenario.
func (s *scenario) script(commands ...string) {
	for _, text := range commands {
		s.do(parseLine(s.t, text))
	}
}

// versions returns the versions that answer the first path in the canary, and in the last ring.
func (s *scenario) versions() (canary, last []string) {
	return s.served(s.paths[0], s.columns[0]), s.served(s.paths[0], s.columns[len(s.columns)-1])
}

func applyCart(cluster, version string) string {
	command := "apply " + cluster + ":shop/cart " + version
	if strings.HasPrefix(version, "bad") {
		command += " fault=errors"
	}
	return command
}

// TestAChangeOfBothCopiesTakesOneRollout, whichever is first, and wherever the rollout is when the other follows.
func TestAChangeOfBothCopiesTakesOneRollout(t *testing.T) {
	s := &scenario{t: t}
	s.script(twoSharedClusters, "given shop/cart west:shop/cart")
	good := "v1"
	for i, pause := range []string{"0s", "2s", "7s", "40s"} {
		for j, order := range [][2]string{{"east", "west"}, {"west", "east"}} {
			next := fmt.Sprintf("v%d%d", i, j)
			for _, c := range []struct {
				version, served string
				rollouts, holds int
			}{{next, next, 1, 0}, {"bad" + next, next, 1, 1}, {next, next, 0, 0}, {good, good, 1, 0}} {
				begun := s.fleet().Begun
				s.script(applyCart(order[0], c.version))
				if pause != "0s" {
					s.script("wait " + pause)
				}
				s.script(applyCart(order[1], c.version), "wait 40s")
				canary, last := s.versions()
				if got := int(s.fleet().Begun - begun); got != c.rollouts || len(s.fleet().Holds) != c.holds || !slices.Equal(canary, last) || last[0] != c.served {
					t.Fatalf("%s in %v after %s: %d rollouts and %d holds, and %v and %v answer", c.version, order, pause, got, len(s.fleet().Holds), canary, last)
				}
			}
		}
	}
	if table := s.table(""); strings.Contains(table[strings.LastIndex(table, "  v"):], "bad") {
		t.Errorf("a bad version has reached the last ring:\n%s", table)
	}
}

// TestAnEditOfACopyWaitsForItsBackend: a shared Service may be in any cluster, but it must be in one.
func TestAnEditOfACopyWaitsForItsBackend(t *testing.T) {
	s := &scenario{t: t}
	s.script(twoSharedClusters, "given shop/cart west:shop/cart")
	put := func(cluster ledger.ClusterName, apiVersion, kind, name, spec string) ledger.ObjectKey {
		k := ledger.ObjectKey{Cluster: cluster, Kind: kind, Namespace: "shop", Name: name}
		if group, _, ok := strings.Cut(apiVersion, "/"); ok {
			k.Group = group
		}
		if kind == "GatewayClass" {
			k.Namespace = ""
		}
		data := fmt.Appendf(nil, `{"apiVersion":%q,"kind":%q,"metadata":{"name":%q,"namespace":%q},"spec":%s}`, apiVersion, kind, name, k.Namespace, spec)
		s.eventOf(cluster, ledger.Event{Type: ledger.ObjectPut, Subject: k.Subject(), Object: k, ObjectDigest: ledger.DigestOf(data), Data: data})
		s.script("wait 20s")
		return k
	}
	const gatewayAPI, service = "gateway.networking.k8s.io/v1", `{"clusterIP":"10.0.0.1","ports":[{"port":80}]}`
	route := func(backend string) ledger.ObjectKey {
		spec := fmt.Sprintf(`{"parentRefs":[{"name":"edge"}],"rules":[{"backendRefs":[{"name":%q,"port":80}]}]}`, backend)
		return put("east", gatewayAPI, "HTTPRoute", "web", spec)
	}
	expect := func(k ledger.ObjectKey, missing string) {
		t.Helper()
		if w := s.progress().Where(k).Wait; (w.Reason == fleet.Missing) != (missing != "") || w.On != missing {
			t.Errorf("%s: %q, want a wait for %q", k, w, missing)
		}
	}
	put("east", gatewayAPI, "GatewayClass", "edge", fmt.Sprintf(`{"controllerName":%q}`, gateway.Controller))
	put("east", gatewayAPI, "Gateway", "edge", `{"gatewayClassName":"edge","listeners":[{"name":"http","port":9000,"protocol":"HTTP"}]}`)
	put("east", "v1", "Service", "web", service)
	expect(route("web"), "")

	s.script("apply shop/cart v2 {service: wbe}")
	k := route("next")
	expect(k, "Service shop/next")
	expect(parseLine(t, "why").parseKey("shop/cart"), "Service shop/wbe")
	put("west", "v1", "Service", "next", service)
	expect(k, "")
}

// TestCopiesConverge applies the commits of a repository to two clusters, each at its own pace and skipping some. Cleaning up
// replays the ledger.
func TestCopiesConverge(t *testing.T) {
	seed := testbed.Seed(t)
	for run := range uint64(12) {
		t.Run(fmt.Sprint(run), func(t *testing.T) {
			rng, s := rand.New(rand.NewPCG(seed, run)), &scenario{t: t}
			s.script(twoSharedClusters, "given shop/cart west:shop/cart")
			commits := []string{"v1"}
			for range 8 {
				commits = append(commits, []string{"v1", "v2", "v3", "bad1", "bad2"}[rng.IntN(5)])
			}
			commits = append(commits, []string{"v1", "v2", "v4"}[rng.IntN(3)])
			at := map[string]int{"east": 0, "west": 0}
			for min(at["east"], at["west"]) < len(commits)-1 {
				cluster := []string{"east", "west"}[rng.IntN(2)]
				at[cluster] = min(at[cluster]+1+rng.IntN(4)/3, len(commits)-1)
				s.script(applyCart(cluster, commits[at[cluster]]))
				pause := []int{0, 1, 3, 7, 60}[rng.IntN(5)]
				t.Logf("%s, wait %ds", applyCart(cluster, commits[at[cluster]]), pause)
				for range pause {
					s.script("wait 1s")
					if _, last := s.versions(); strings.Contains(fmt.Sprint(last), "bad") {
						t.Fatalf("the last ring serves %v at %v of %v", last, at, commits)
					}
				}
				if pause < 60 {
					continue
				}
				// No rollout is under way, so a version that is served is that of a cluster, or of a hold.
				allowed := fmt.Sprintf("version--%s. version--%s.", commits[at["east"]], commits[at["west"]])
				for _, held := range s.core.Views()[0].HeldVersions.All() {
					if held.Object != nil { // else the copy is left out
						allowed += string(held.Object.Raw)
					}
				}
				if canary, last := s.versions(); !slices.Equal(canary, last) || !strings.Contains(allowed, "version--"+last[0]+".") {
					t.Fatalf("%v and %v are served at %v of %v\n%s", canary, last, at, commits, s.notices())
				}
			}
			s.script("wait 2m")
			if canary, last := s.versions(); !slices.Equal(canary, last) || last[0] != commits[len(commits)-1] || len(s.fleet().Holds) > 0 {
				t.Errorf("after %v, %v and %v are served\n%s", commits, canary, last, s.notices())
			}
		})
	}
}

func TestASelectorSharesNamespacesThatMatchEverywhere(t *testing.T) {
	r := newRings(t, 1, "{clusters: [{name: east}, {name: west}], sharedNamespaceSelector: {matchLabels: {shared: 'true'}}}", "west")
	for _, step := range []struct {
		cluster ledger.ClusterName
		label   string
		want    bool
	}{{"east", "false", false}, {"west", "true", false}, {"east", "true", true}, {"west", "false", false}} {
		k := ledger.ObjectKey{Cluster: step.cluster, Kind: "Namespace", Name: "shop"}
		data, err := json.Marshal(map[string]any{
			"apiVersion": "v1", "kind": "Namespace", "metadata": map[string]any{"name": "shop", "labels": map[string]string{"shared": step.label}},
		})
		r.must(err)
		r.eventOf(k.Cluster, ledger.Event{Type: ledger.ObjectPut, Subject: k.Subject(), Object: k, ObjectDigest: ledger.DigestOf(data), Data: data})
		r.step(install.Input{})
		r.run(2)
		if got := r.core.Views()[0].Objects.SharesNamespace("east", "shop"); got != step.want {
			t.Errorf("after %+v, shared is %t", step, got)
		}
	}
}

// TestAReplicaLearnsThatACopyHasCaughtUp: it knows only the revisions, and answers wait too.
func TestAReplicaLearnsThatACopyHasCaughtUp(t *testing.T) {
	s := &scenario{t: t}
	s.script(twoSharedClusters)
	s.cfg.Shared = true
	s.script("failover", "given shop/cart west:shop/cart", "apply shop/cart v2", "wait 30s")
	before := s.fleet().Target
	s.script("apply west:shop/cart v2", "wait 30s")
	after := s.fleet().Target
	if after.Revision != before.Revision+1 || after.Fingerprint != before.Fingerprint || len(s.fleet().OverridesOf(after.Revision)) > 0 {
		t.Errorf("the target was %+v, and is %+v", before, after)
	}
}
