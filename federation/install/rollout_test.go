package install_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/internal/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// With six edges, each of these rings has one.
const (
	twoRings = `{rollout: {soak: 10s, rings: [{name: canary, share: 1}, {name: early, share: 2}]}}`
	approved = `{rollout: {soak: 3s, rings: [{name: canary, share: 1, approval: true}]}}`
)

func TestWaves(t *testing.T) {
	r := newRings(t, 6, twoRings)
	r.route("shop/cart", "/one/")
	r.expect(5, "/one/", 1)
	r.route("blog/posts", "/waits/")
	r.expect(1, "/waits/", 0)
	r.route("blog/posts", "/two/")
	r.edges = append(r.edges, &edge{name: "east/new"})
	r.expect(1, "/one/", 1)
	r.expect(0, "/good/", 7)
	r.edges = r.edges[:6]
	r.expect(8, "/one/", 2)
	r.restart()
	r.expect(5, "/one/", 2)
	r.expect(10, "/one/", 6)
	r.expect(0, "/two/", 1)
	r.expect(30, "/two/", 6)
	if f := r.fleet(); len(f.Rollouts) != 2 || f.Promoted != f.Target.Generation {
		t.Errorf("generation %d of %d is promoted\n%s", f.Promoted, f.Target.Generation, r)
	}
}

func TestDefaultRings(t *testing.T) {
	one := newRings(t, 1, "")
	one.route("shop/cart", "/new/")
	one.expect(1, "/new/", 1)

	r := newRings(t, 3, "")
	r.route("shop/cart", "/new/")
	r.expect(1, "/new/", 1)
	r.expect(4, "/new/", 3)
	r.route("shop/cart", errs)
	r.restart() // it has heard no edge yet
	if r.expect(10, "/new/", 3); r.harmed != 1 {
		t.Errorf("%d edges were harmed", r.harmed)
	}

	r = newRings(t, 1, `{clusters: [{name: west}, {name: east}, {name: north}], sharedNamespaces: [shop]}`, "west", "north")
	r.route("shop/cart", "/shared/")
	r.route("blog/posts", "/own/")
	r.expect(3, "/own/", 3)
	if r.expect(0, "/shared/", 1); !r.has(r.edges[1], "/shared/") {
		t.Error("west is not the first")
	}
	r.expect(6, "/shared/", 2)
	r.expect(6, "/shared/", 3)
}

func TestABadChangeIsFoundAndHeld(t *testing.T) {
	for _, bad := range []string{errs, crashes, hangs, nacks, ""} {
		t.Run(bad, func(t *testing.T) {
			r := newRings(t, 6, twoRings)
			r.route("shop/cart", "/cart/")
			r.expect(30, "/cart/", 6)
			r.needs = "/cart/"
			r.route("shop/cart", bad)
			others := []string{"shop/list", "shop/pay", "blog/posts", "wiki/pages"}
			for _, name := range others {
				r.route(name, "/"+name)
			}
			r.expect(400, "/cart/", 6)
			for _, name := range others {
				r.expect(0, "/"+name, 6)
			}
			if held := r.held(); r.harmed != 1 || !slices.Equal(held, []string{"shop/cart"}) {
				t.Fatalf("%d edges were harmed, and %q is held\n%s", r.harmed, held, r)
			}
			r.route("shop/cart", "/cart/mended")
			if r.expect(30, "/cart/mended", 6); len(r.held()) > 0 {
				t.Error("the hold has not ended")
			}
		})
	}
}

func TestCrashesAfterARollout(t *testing.T) {
	for edges, spec := range map[int]string{1: "", 3: "", 6: twoRings} {
		r := newRings(t, edges, spec)
		r.route("shop/cart", "/cart/")
		r.route("wiki/pages", "/pages/")
		r.run(300)
		r.route("shop/cart", later)
		r.expect(40, later, edges)
		for seconds := 0; len(r.held()) == 0; seconds++ {
			if r.run(1); seconds > 180 {
				t.Fatalf("%d edges: nothing is held\n%s", edges, r)
			}
		}
		if r.expect(2, "/cart/", edges); !slices.Equal(r.held(), []string{"shop/cart"}) {
			t.Errorf("%d edges: %q is held", edges, r.held())
		}
		r.route("blog/posts", "/posts/") // while the crashes are recent
		r.route("shop/cart", "/cart/fixed")
		r.expect(120, "/posts/", edges)
		if r.expect(0, "/cart/fixed", edges); len(r.held()) > 0 {
			t.Errorf("%d edges: %q is still held", edges, r.held())
		}
	}
}

func TestACrashLoopIsUndoneAgain(t *testing.T) {
	r := newRings(t, 3, "")
	r.route("shop/cart", "/cart/")
	r.run(300)
	for _, again := range []string{"", "/again"} {
		r.route("shop/cart", later+again)
		r.expect(20, later+again, 3)
		r.expect(70, "/cart/", 3)
		r.run(20)
	}
}

func TestCrashesWithOtherCauses(t *testing.T) {
	for name, c := range map[string]struct {
		crashing      int // of three edges in each of two clusters
		before, delay int // seconds of crashes before the change, and without any after it
	}{
		"a minority of the edges":  {crashing: 1},
		"all edges of one cluster": {crashing: 3},
		"they began before":        {crashing: 6, before: 600},
		"the change is old":        {crashing: 6, delay: 300},
	} {
		r := newRings(t, 3, "", "west")
		crash := func(seconds int) {
			for range seconds / 30 {
				for _, e := range r.edges[:c.crashing] {
					e.restart()
				}
				r.run(30)
			}
		}
		r.run(900)
		crash(c.before)
		r.route("shop/cart", "/cart/")
		r.run(5 + c.delay)
		if crash(300); len(r.held()) > 0 {
			t.Errorf("%s: %q is held", name, r.held())
		}
	}
}

func TestAFleetHasSettingsOfItsOwn(t *testing.T) {
	const ours = `,"ambassador_id":["internal"]`
	r := newRings(t, 1, `{ambassadorID: internal, namespaces: [shop]}`)
	listener := key("Listener", "internal")
	data := []byte(`{"apiVersion":"getambassador.io/v3alpha1","kind":"Listener","metadata":{"name":"internal","namespace":"default"},` +
		`"spec":{"port":8081,"protocol":"HTTP","securityModel":"XFP","hostBinding":{"namespace":{"from":"ALL"}}` + ours + `}}`)
	r.event(ledger.Event{Type: ledger.ObjectPut, Subject: listener.Subject(), Object: listener, ObjectDigest: ledger.DigestOf(data), Data: data})
	r.route("shop/cart", "/cart/", ours)
	r.route("default/platform", "/platform/", ours)
	r.route("shop/public", "/public/")
	k := r.route("blog/posts", "/posts/", ours)
	r.run(3)
	for route, want := range map[string]int{"/cart/": 1, "/platform/": 1, "/public/": 0, "/posts/": 0} {
		r.expect(0, route, want)
	}
	if report, _ := r.core.Views()[0].Compiler.Report(k); report.State != projector.Ignored {
		t.Errorf("%s is %s", k, report.State)
	}
	r.cfg.Settings.Compile.Fleets[0].Namespaces = nil
	r.restart()
	r.expect(3, "/posts/", 1)
}

func TestAReleaseOverridesAGate(t *testing.T) {
	r := newRings(t, 6, twoRings)
	r.route("shop/cart", errs+"/meant")
	r.expect(10, errs, 0)
	r.route("blog/posts", errs+"/stowaway")
	r.step(ask(1, federation.ReleaseDecision, federation.Release{Fleet: "default", ID: "h1"}))
	r.expect(25, errs+"/meant", 6)
	if n := r.serving("/stowaway"); n > 1 {
		t.Errorf("another change came along to %d edges", n)
	}
}

func TestOtherCausesDoNotHalt(t *testing.T) {
	for name, cause := range map[string]func(*rings){
		"an outage": func(r *rings) {
			for _, e := range r.edges {
				e.busy = true
			}
		},
		"one crash":           func(r *rings) { r.canary().restart() },
		"the canary vanishes": func(r *rings) { r.canary().away = 40 },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRings(t, 6, twoRings)
			r.route("shop/cart", "/new/")
			r.run(2)
			cause(r)
			r.expect(60, "/new/", 6)
		})
	}
	r := newRings(t, 6, twoRings)
	r.canary().busy = true // it always has more errors
	r.run(600)
	r.route("shop/cart", "/new/")
	r.expect(30, "/new/", 6)
}

func (r *rings) canary() *edge {
	return slices.MinFunc(r.edges, func(a, b *edge) int { return int(projector.Rank(a.name)) - int(projector.Rank(b.name)) })
}

func TestNoData(t *testing.T) {
	for policy, want := range map[string]int{"onNoData: wait": 1, "proceedAfter: 1m": 6} {
		r := newRings(t, 6, `{rollout: {soak: 3s, rings: [{name: canary, share: 1}], `+policy+`}}`)
		r.rate = 0
		r.route("shop/cart", "/new/")
		r.expect(50, "/new/", 1)
		r.expect(50, "/new/", want)
		r.rate = 100
		r.expect(3, "/new/", 6)
	}
}

func TestOperatorsSteer(t *testing.T) {
	r := newRings(t, 6, approved)
	r.route("shop/cart", "/first/")
	r.expect(60, "/first/", 1)
	r.route("shop/cart", "/second/")
	r.expect(5, "/second/", 1)
	r.steer(federation.Promote)
	r.expect(2, "/second/", 6)
	r.route("shop/cart", "/third/")
	r.expect(60, "/third/", 1)
	r.steer(federation.Abort)
	r.restart()
	r.expect(20, "/second/", 6)

	r = newRings(t, 6, twoRings)
	r.route("shop/cart", "/new/")
	r.run(1)
	r.steer(federation.Pause)
	r.expect(60, "/new/", 1)
	r.route("shop/cart", "/mended/")
	r.expect(5, "/mended/", 0)
	r.steer(federation.Resume)
	r.expect(1, "/new/", 0)
	r.steer(federation.PromoteFull)
	r.expect(3, "/mended/", 6)
}

func TestNothingSlipsPastTheGates(t *testing.T) {
	t.Run("the change kills the canary", func(t *testing.T) {
		r := newRings(t, 2, "")
		r.route("shop/cart", hangs)
		r.run(1)
		r.canary().away = 300
		r.expect(200, hangs, 1)
	})
	t.Run("the hub hears nobody", func(t *testing.T) {
		r := newRings(t, 3, "")
		r.route("shop/cart", hangs)
		r.run(1)
		for _, e := range r.edges {
			e.away = 20
		}
		if r.expect(200, hangs, 0); r.harmed > 1 {
			t.Error(r)
		}
	})
	t.Run("a team rolls back to what was never approved", func(t *testing.T) {
		r := newRings(t, 6, approved)
		k := r.route("shop/cart", "/unapproved/")
		r.run(2)
		first := r.core.Views()[0].Objects.Get(k)
		r.route("shop/cart", "/harmless/")
		r.run(2)
		r.steer(federation.Promote)
		r.expect(1, "/harmless/", 1) // it soaks
		r.expect(10, "/harmless/", 6)
		o, _, err := federation.BadChange(k, first, r.core.Views()[0].Objects.Get(k), nil)
		r.must(err)
		r.step(ask(1, federation.HoldDecision, federation.Hold{
			ID: "h1", Kind: federation.ObjectHold, Fleet: "default", Objects: []federation.HeldObject{o}, Position: first.Position, Within: federation.Within{{Namespace: "shop"}},
		}))
		r.expect(30, "/unapproved/", 1)
	})
	t.Run("a ring is removed", func(t *testing.T) {
		r := newRings(t, 6, `{rollout: {soak: 1s, rings: [{name: a, share: 1}, {name: b, share: 2, approval: true}, {name: c, share: 3}]}}`)
		r.route("shop/cart", "/new/")
		r.expect(20, "/new/", 2)
		policy := r.cfg.Settings.Compile.Fleets[0].Rollout
		policy.Rings = policy.Rings[1:]
		r.restart()
		r.expect(20, "/new/", 2)
	})
}

func TestTheFastLane(t *testing.T) {
	r := newRings(t, 6, approved)
	r.route("shop/cart", "/cart/")
	r.run(2)
	r.steer(federation.Promote)
	r.run(5)
	r.route("blog/posts", "/unapproved/")
	r.run(5)
	r.route("wiki/pages", "/waits/")
	r.run(1)
	r.step(ask(1, federation.HoldDecision, federation.Hold{ID: "h1", Kind: federation.Freeze, Fleet: "default"}))
	r.cfg.Build, r.cfg.Settings.Compile.Quota = "next", 4000 // neither makes a difference
	r.restart()
	r.run(2)
	for i, change := range []func(){
		func() { r.route("shop/solver", "/.well-known/acme-challenge/x") },
		func() { r.route("shop/cart-canary", "/cart/", `,"weight":10`) },
		func() { r.route("shop/cart-canary", "/cart/", `,"weight":50`) },
		func() { r.route("shop/cart-canary", "") },
	} {
		before := r.fleet().Target
		change()
		r.expect(2, "/unapproved/", 1)
		r.expect(0, "/waits/", 0)
		if now := r.fleet().Target; now.Fingerprint == before.Fingerprint || now.Wave.Fingerprint == before.Wave.Fingerprint || now.Wave.Rollout != before.Wave.Rollout {
			t.Fatalf("change %d: %+v follows %+v", i, now, before)
		}
	}
	r.steer(federation.Pause)
	r.route("shop/solver", "/.well-known/acme-challenge/paused")
	r.expect(2, "/acme-challenge/paused", 6)
	r.steer(federation.Resume)
	r.step(ask(2, federation.ReleaseDecision, federation.Release{Fleet: "default", ID: "h1"}))
	r.route("shop/cart-canary", "/impostor/", `,"weight":100`)
	r.expect(5, "/impostor/", 0)
	r.steer(federation.Promote)
	r.expect(5, "/unapproved/", 6)
	r.expect(0, "/impostor/", 1)
}

func TestARollbackGoesFirstAndAlone(t *testing.T) {
	for emergency, want := range map[bool]int{false: 1, true: 6} {
		r := newRings(t, 6, twoRings)
		k := r.route("shop/cart", "/regretted/")
		r.expect(30, "/regretted/", 6)
		for i := range 520 {
			r.route(fmt.Sprint("blog/", i), fmt.Sprint("/paused/", i))
		}
		r.run(2)
		r.steer(federation.Pause)
		o, _, err := federation.BadChange(k, nil, r.core.Views()[0].Objects.Get(k), nil)
		r.must(err)
		r.needs = "/regretted/" // the operator knows
		r.step(ask(1, federation.HoldDecision, federation.Hold{ID: "h1", Kind: federation.ObjectHold, Fleet: "default", Objects: []federation.HeldObject{o}, Emergency: emergency}))
		r.expect(1, "/regretted/", 5)
		r.expect(1, "/regretted/", 6-want)
		r.expect(100, "/regretted/", 0)
		r.expect(0, "/paused/", 1)
	}
}

func TestAVersionThatNoGateSawIsNotTheLastGoodOne(t *testing.T) {
	r := newRings(t, 6, twoRings)
	r.route("shop/cart", "/cart/")
	r.run(30)
	r.route("blog/posts", "/posts/")
	for _, more := range []string{"", `,"timeout_ms":"invalid"`} {
		r.run(2)
		r.route("shop/cart", errs, more)
		r.route("shop/new", errs+"/new", more)
	}
	r.route("wiki/pages", "/pages/")
	if r.expect(100, "/cart/", 6); r.harmed > 0 {
		t.Errorf("%d edges were harmed\n%s", r.harmed, r)
	}
}

func TestNewSettingsAreTriedAlone(t *testing.T) {
	r := newRings(t, 6, twoRings)
	r.route("shop/cart", "/cart/")
	r.cfg.Settings.Compile.BindAddress = "127.0.0.1"
	r.restart()
	r.expect(3, "/cart/", 0)
	r.canary().busy = true
	r.run(3)
	r.canary().busy = false
	if r.expect(60, "/cart/", 0); r.fleet().Blocking() == nil || len(r.held()) > 0 || !r.core.Fleet(federation.DefaultFleet).SettingsWait() {
		t.Fatal(r)
	}
	r.steer(federation.PromoteFull)
	if r.expect(60, "/cart/", 6); r.core.Fleet(federation.DefaultFleet).SettingsWait() {
		t.Error("the settings still wait")
	}
}

func TestATeamWithBadChangesHoldsUpNobody(t *testing.T) {
	r := newRings(t, 6, twoRings)
	for second := range 80 {
		if r.route(fmt.Sprint("rogue/", second%20), fmt.Sprint(errs, second)); second == 40 {
			r.route("shop/cart", "/cart/")
		}
		r.run(1)
	}
	if r.expect(0, "/cart/", 6); r.harmed != 1 {
		t.Errorf("%d edges were harmed", r.harmed)
	}
}

// TestRolloutsUnderFaults has teams make good and harmful changes, while edges are cut off and the hub
// restarts. No more edges than a ring has are ever harmed, and in the end exactly the good changes are served.
func TestRolloutsUnderFaults(t *testing.T) {
	sizes := []struct{ edges, rings, seeds, steps int }{{200, 4, 5, 30}}
	if os.Getenv("CHANCERY_SOAK") != "" {
		sizes = []struct{ edges, rings, seeds, steps int }{{200, 4, 1000, 30}, {10_000, 100, 20, 10}}
	}
	first := testbed.Seed(t)
	for _, size := range sizes {
		var all []string
		for i := 1; i < size.rings; i++ {
			all = append(all, fmt.Sprintf("{name: r%d, share: %d}", i, max(i, i*i*100/size.rings/size.rings)))
		}
		for seed := first; seed < first+uint64(size.seeds); seed++ {
			t.Run(fmt.Sprintf("%d/%d", size.edges, seed), func(t *testing.T) {
				r := newRings(t, size.edges, `{rollout: {soak: 1s, onNoData: wait, rings: [`+strings.Join(all, ",")+`]}}`)
				r.rng = rand.New(rand.NewPCG(seed, 0))
				r.underFaults(size.steps)
			})
		}
	}
}

func (r *rings) underFaults(steps int) {
	parts := r.core.Fleet(federation.DefaultFleet).Progress().Parts
	source, good := map[string]string{}, []string{"/fine", "/fine", "/fine", "/.well-known/acme-challenge/"}
	kinds := append([]string{errs, crashes, nacks}, good...)
	for n := range steps {
		switch r.rng.IntN(10) {
		case 0:
			r.restart()
		case 1:
			for _, i := range r.rng.Perm(len(r.edges))[:len(r.edges)/2] {
				r.edges[i].away = 1 + r.rng.IntN(30)
			}
		default:
			name := fmt.Sprintf("team%d/m%d", r.rng.IntN(3), r.rng.IntN(2))
			source[name] = fmt.Sprintf("%s%d/", kinds[r.rng.IntN(len(kinds))], n)
			r.route(name, source[name])
			r.step(install.Input{})
		}
		r.run(r.rng.IntN(4))
	}
	for quiet, limit := 0, 5000; quiet < 35; quiet, limit = quiet+1, limit-1 {
		if r.run(1); r.fleet().Rollout() != nil {
			quiet = 0
		}
		if limit == 0 {
			r.t.Fatalf("rollouts do not end\n%s", r)
		}
	}
	for name, prefix := range source {
		isGood := slices.ContainsFunc(good, func(kind string) bool { return strings.HasPrefix(prefix, kind) })
		if n, held := r.serving(prefix), slices.Contains(r.held(), name); isGood && n != len(r.edges) || !isGood && n > 0 || held == isGood {
			r.t.Fatalf("%d edges serve %s of %s; it is held: %t\n%s", n, prefix, name, held, r)
		}
	}
	if r.harmed > len(parts[0].Edges) {
		r.t.Errorf("%d edges were harmed, and the first ring has %d\n%s", r.harmed, len(parts[0].Edges), r)
	}
}

func TestSettingsThatTakeEverythingAway(t *testing.T) {
	r := newRings(t, 6, approved)
	r.route("shop/cart", "/cart/")
	r.run(2)
	r.steer(federation.Promote)
	r.expect(10, "/cart/", 6)
	r.rate = 0 // nobody reaches a closed port
	r.cfg.Settings.Compile.Fleets[0].AmbassadorID = "typo"
	r.restart()
	if r.expect(60, "/cart/", 6); !strings.Contains(r.String(), "size failed 0 listeners and 0 routes") {
		t.Fatal(r)
	}
	r.steer(federation.PromoteFull)
	r.expect(10, "/cart/", 0)
}

func TestSettingsThatAreTakenBackGoNoFurther(t *testing.T) {
	r := newRings(t, 6, approved)
	r.cfg.Settings.Compile.BindAddress = "127.0.0.1"
	r.restart()
	r.run(10)
	regretted := r.fleet().Rollout().ID
	r.route("shop/cart", "/cart/")
	r.cfg.Settings.Compile.BindAddress, r.cfg.Settings.Compile.Fleets[0].Rollout = "", nil
	r.restart()
	if r.expect(20, "/cart/", 6); r.fleet().Rollouts[regretted-1].State != federation.Replaced {
		t.Error(r)
	}
}

func TestWhatIsRejectedOpensNoFastLane(t *testing.T) {
	for name, versions := range map[string][2][2]string{
		"a canary": {{"shop/cart", `,"service":"web:99999"`}, {"shop/cart-canary", `,"weight":100`}},
		"a weight": {{"shop/cart", `,"weight":"x"`}, {"shop/cart", `,"weight":100`}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRings(t, 6, approved)
			for i, v := range versions {
				r.route(v[0], "/cart/", v[1])
				r.expect(10, "/cart/", i)
			}
		})
	}
}

func TestATeamsRollbacksHoldUpNobody(t *testing.T) {
	r := newRings(t, 6, twoRings)
	var keys []ledger.ObjectKey
	for i := range 12 {
		keys = append(keys, r.route(fmt.Sprint("rogue/", i), fmt.Sprintf("/rogue/%d/", i)))
	}
	r.expect(60, "/rogue/11/", 6)
	r.route("shop/cart", "/cart/")
	r.run(2)
	for i, k := range keys {
		o, _, err := federation.BadChange(k, nil, r.core.Views()[0].Objects.Get(k), nil)
		r.must(err)
		r.step(ask(1, federation.HoldDecision, federation.Hold{
			ID: r.fleet().NextHold(), Kind: federation.ObjectHold, Fleet: "default", Objects: []federation.HeldObject{o}, Within: federation.Within{{Namespace: "rogue"}},
		}))
		if r.run(8); i == 0 {
			r.expect(0, "/rogue/0/", 5) // the first one goes first
		}
	}
	r.expect(0, "/cart/", 6)
	r.expect(60, "/rogue/", 0)
}

func TestARolloutThatIsRecordedLateKnowsItsChanges(t *testing.T) {
	r := newRings(t, 6, twoRings)
	k := r.route("shop/cart", "/regretted/")
	r.run(30)
	r.route("blog/posts", "/posts/")
	r.run(2)
	o, _, err := federation.BadChange(k, nil, r.core.Views()[0].Objects.Get(k), nil)
	r.must(err)
	r.loseFrom = `"step":"begin"`
	r.route("shop/solver", "/.well-known/acme-challenge/x") // the fast lane compiles meanwhile
	r.step(ask(1, federation.HoldDecision, federation.Hold{ID: "h1", Kind: federation.ObjectHold, Fleet: "default", Objects: []federation.HeldObject{o}}))
	if r.run(1); !r.lose {
		t.Fatal("no rollout began")
	}
	r.lose, r.loseFrom = false, ""
	if r.expect(90, "/posts/", 6); r.fleet().LastRollout().Changed != 1 {
		t.Error(r)
	}
}

func TestACopyOfTheViewStaysAsItWas(t *testing.T) {
	r := newRings(t, 6, twoRings)
	for second := range 40 {
		switch second {
		case 0, 20:
			r.route("shop/cart", fmt.Sprint("/cart/", second))
		case 10:
			r.route("shop/cart", errs)
		case 22:
			r.steer(federation.Pause)
		case 24:
			r.steer(federation.Abort)
		}
		r.run(1)
		view := r.core.Copies()[0]
		if view.State.Position != r.core.State().Position || view.Objects.Position() != view.State.Position {
			t.Fatalf("the copy is of position %d, the core at %d", view.State.Position, r.core.State().Position)
		}
		view.Compiler = nil // it is shared, and has a lock
		testbed.Immutable(t, view)
	}
}

func TestARouteThatChangesAllTheTimeIsRolledOut(t *testing.T) {
	r := newRings(t, 6, twoRings)
	for second := range 60 {
		r.route("shop/cart", fmt.Sprint("/cart/", second))
		r.run(1)
	}
	r.expect(0, "/cart/", 6)
	if !slices.ContainsFunc(r.fleet().Rollouts, func(o federation.Rollout) bool { return o.State == federation.Replaced }) {
		t.Errorf("no newer version has replaced an older one\n%s", r)
	}
}

func TestTheFastLaneAfterAHalt(t *testing.T) {
	r := newRings(t, 6, twoRings)
	r.route("shop/cart", errs)
	for r.fleet().LastRollout() == nil || r.fleet().LastRollout().State != federation.Halted {
		if r.run(1); r.now.Sub(r.fleet().TargetAt) > time.Minute {
			t.Fatal(r)
		}
	}
	r.route("shop/solver", "/.well-known/acme-challenge/x")
	r.expect(2, "/acme-challenge/x", 6)
	r.expect(0, errs, 0)
}
