package collector_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/collectortest"
	"github.com/chancery-dev/chancery/ledger"
)

// tinyShare allows four small events at once, and then one in a minute.
var tinyShare = collector.Share{PerMinute: collector.MinEventCost, Burst: 4*time.Minute - time.Second, InFlight: 1 << 20}

// in returns a copy of an object in another namespace.
func in(namespace string, o *collector.Object) *collector.Object {
	moved := *o
	moved.Key.Namespace = namespace
	return &moved
}

// driveWith returns a driver whose first list, of 20 Mappings in the namespace default, is committed.
func driveWith(t *testing.T, share collector.Share) *driver {
	t.Helper()
	d := drive(t)
	d.share = share
	d.start()
	u, _ := full(20)
	d.step(collector.Input{Update: u})
	d.answers()
	return d
}

func (d *driver) put(objects ...*collector.Object) {
	d.t.Helper()
	d.step(collector.Input{Update: &collector.Update{Put: objects}})
}

func (d *driver) delete(objects ...*collector.Object) {
	d.t.Helper()
	u := &collector.Update{}
	for _, o := range objects {
		u.Delete = append(u.Delete, o.Key)
	}
	d.step(collector.Input{Update: u})
}

// exhaust uses up the tiny share of a namespace.
func (d *driver) exhaust(namespace string) {
	d.t.Helper()
	for i := range 4 {
		d.put(in(namespace, object("filler", fmt.Sprint("/", d.sent, "/", i))))
	}
}

// catchUp lets time pass for as long as the core asks to be woken.
func (d *driver) catchUp() {
	d.t.Helper()
	for d.answers(); d.last.Wake > 0; d.answers() {
		d.now = d.now.Add(time.Minute)
		d.step(collector.Input{})
	}
	if !d.core.Idle() {
		d.t.Fatal("changes wait, and the core does not ask to be woken")
	}
}

// has reports whether the ledger has this version of an object.
func (d *driver) has(o *collector.Object) bool {
	return d.hub.Fold().Objects[o.Key].Digest == o.Digest
}

// reportedThrottled returns the namespaces in the newest findings.
func (d *driver) reportedThrottled() []string {
	d.t.Helper()
	var data ledger.FindingsData
	for _, e := range d.hub.Events() {
		if e.Type == ledger.ClusterFindings {
			data = ledger.FindingsData{}
			if err := json.Unmarshal(e.Data, &data); err != nil {
				d.t.Fatal(err)
			}
		}
	}
	return data.Throttled
}

func TestAFloodIsRecordedWithinItsShare(t *testing.T) {
	d := driveWith(t, collector.DefaultShare())
	padded := object("big", "/"+strings.Repeat("x", 240<<10))
	newest := map[ledger.ObjectKey]*collector.Object{}
	const versions = 15 * 180 // three minutes
	for i := range versions {
		o := in("team", padded)
		o.Key.Name, o.Digest = fmt.Sprint("big", i%40), ledger.DigestOf(fmt.Append(nil, i))
		newest[o.Key] = o
		d.now = d.now.Add(time.Second / 15)
		d.put(o)
		d.answers()
	}
	other := in("shop", object("cart", "/"))
	if d.put(other); !d.has(other) {
		t.Error("the change of another namespace waits")
	}
	if diff := cmp.Diff([]string{"team"}, d.reportedThrottled()); diff != "" {
		t.Errorf("throttled namespaces (-want +got):\n%s", diff)
	}
	d.catchUp()

	size, accounted := 0, 0
	for _, e := range d.hub.Events() {
		if e.Object.Namespace == "team" {
			size += len(e.Data)
			accounted += 1 + int(e.Skipped)
		}
	}
	if limit := (32 + 4 + 10) << 20; size > limit { // the burst, the minutes, and the last versions
		t.Errorf("%d bytes were recorded, want at most %d", size, limit)
	}
	if accounted != versions {
		t.Errorf("%d versions are recorded or counted as skipped, want %d", accounted, versions)
	}
	for k, o := range newest {
		if !d.has(o) {
			t.Errorf("the last version of %s is not recorded", k)
		}
	}
	if got := d.reportedThrottled(); len(got) > 0 {
		t.Errorf("%v is still reported as throttled", got)
	}
}

func TestABulkApplyWaitsOnlyForTheHub(t *testing.T) {
	d := driveWith(t, collector.DefaultShare())
	small := object("m", "/")
	var bulk []*collector.Object
	for i := range 5000 {
		o := in("team", small)
		o.Key.Name = fmt.Sprint("m", i)
		bulk = append(bulk, o)
	}
	before := d.sent
	d.put(bulk...)
	if ahead := d.sent - before; ahead != 2048 {
		t.Errorf("%d events are in the outbox while the hub commits none, want 2048", ahead)
	}
	other := in("shop", small)
	if d.put(other); !d.has(other) {
		t.Error("the change of another namespace waits")
	}
	if d.answers(); !d.core.Idle() || len(d.core.Throttled()) > 0 {
		t.Errorf("%d changes wait although everything is committed", d.core.Backlog())
	}
}

func TestTheFirstListIgnoresShares(t *testing.T) {
	d := driveWith(t, tinyShare)
	if n := len(d.hub.Fold().Objects); n != 20 {
		t.Errorf("%d objects are recorded, want 20", n)
	}
	o := object("m0", "/changed")
	if d.put(o); !d.has(o) {
		t.Error("the first list was charged to the share")
	}
}

func TestNamesThatComeAndGoTakeNoMemory(t *testing.T) {
	d := driveWith(t, tinyShare)
	d.exhaust("team")
	for i := range 100 {
		o := in("team", hostOf(t, fmt.Sprint("s", i)))
		o.Key.Name = fmt.Sprint("h", i)
		d.put(o)
		d.delete(o)
	}
	if n := d.core.Backlog(); n != 0 {
		t.Errorf("%d objects wait, and none exists", n)
	}
}

func TestEveryChangeGetsItsTurn(t *testing.T) {
	d := driveWith(t, tinyShare)
	d.exhaust("default")
	last, deleted := object("z", "/"), object("m1", "/")
	d.put(last)
	d.delete(deleted)
	for i := range 6 {
		d.now = d.now.Add(time.Minute)
		d.put(object("a", fmt.Sprint("/", i)), object("b", fmt.Sprint("/", i)))
	}
	if !d.has(last) || d.has(deleted) {
		t.Errorf("objects that keep changing starve the others of their namespace: %v", d.since(22))
	}
}

func TestAListIsNoWayAroundAShare(t *testing.T) {
	d := driveWith(t, tinyShare)
	d.exhaust("default")
	syncs := d.hub.Fold().Syncs
	u, want := full(18)
	changed, added := object("m0", "/changed"), object("added", "/")
	u.Put = append(u.Put[1:], changed, added)
	d.step(collector.Input{Update: u})
	d.want(collectortest.All(collectortest.Mappings(want), collectortest.Syncs(syncs+1)))
	d.catchUp()
	want["m0"], want["added"] = "/changed", "/"
	d.want(collectortest.Mappings(want))
}

func TestReferencesDoNotSpendAnothersShare(t *testing.T) {
	d := driveWith(t, tinyShare)
	secret := secretNamed(t, "s") // in default, like the references
	for range 10 {
		// As a source that watches Secrets by name reports it.
		d.put(secret, in("team", hostOf(t, "s")))
		d.put(in("team", hostOf(t, "none")))
		d.delete(secret)
	}
	for range 10 {
		// Its watch may be slower than the reference.
		d.put(in("team", hostOf(t, "s")))
		d.put(secret)
		d.put(in("team", hostOf(t, "none")))
		d.delete(secret)
	}
	for i := range 4 {
		o := object("m0", fmt.Sprint("/", i))
		if d.put(o); !d.has(o) {
			t.Fatalf("change %d of the Secret's namespace waits", i)
		}
	}
}

func TestASecretIsRecordedBeforeAThrottledHost(t *testing.T) {
	d := driveWith(t, tinyShare)
	d.exhaust("default")
	n := len(d.hub.Events())
	d.put(hostOf(t, "none"))
	d.put(secretNamed(t, "s"), hostOf(t, "s")) // the Host's round has begun without the Secret
	d.catchUp()
	got := slices.DeleteFunc(d.since(n), func(s string) bool { return s == "cluster.findings" })
	if diff := cmp.Diff([]string{"object.put s", "object.put h"}, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestFindingsHaveAShare(t *testing.T) {
	d := driveWith(t, tinyShare)
	n := len(d.hub.Events())
	for i := range 50 {
		report := &collector.Report{Findings: []ledger.ClusterFinding{{Where: "team.yaml", Message: fmt.Sprint("mistake ", i)}}}
		d.step(collector.Input{Update: &collector.Update{Report: report}})
	}
	if got := len(d.since(n)); got > 4 {
		t.Errorf("%d events, want at most 4", got)
	}
	d.catchUp()
	d.want(collectortest.Findings(1, "mistake 49"))
}

// TestSharesLoseNothing: whatever had to wait, every list agrees with the ledger, and in the end the
// ledger has the cluster's objects.
func TestSharesLoseNothing(t *testing.T) {
	pool := []*collector.Object{hostOf(t, "s1"), hostOf(t, "s2"), secretNamed(t, "s1"), secretNamed(t, "s2")}
	for i := range 12 {
		o := object(fmt.Sprint("m", i%4), fmt.Sprint("/", i))
		pool = append(pool, o, in("team", o))
	}
	pool = append(pool, in("team", pool[0]), in("team", pool[1]))
	rapid.Check(t, func(rt *rapid.T) {
		share := tinyShare
		share.InFlight = 3 * collector.MinEventCost
		d := driveWith(t, share)
		cluster := map[ledger.ObjectKey]*collector.Object{}
		list := func() {
			d.step(collector.Input{Update: &collector.Update{Full: true, Put: slices.Collect(maps.Values(cluster))}})
		}
		list()
		for range rapid.IntRange(1, 60).Draw(rt, "steps") {
			o := pool[rapid.IntRange(0, len(pool)-1).Draw(rt, "object")]
			switch rapid.SampledFrom([]string{"put", "put", "put", "put", "delete", "delete", "list", "commit", "wait", "restart"}).Draw(rt, "step") {
			case "put":
				cluster[o.Key] = o
				d.put(o)
			case "delete":
				delete(cluster, o.Key)
				d.delete(o)
			case "list":
				delete(cluster, o.Key)
				list()
			case "commit":
				d.answers()
			case "wait":
				d.now = d.now.Add(time.Minute)
			case "restart":
				d.start()
				list()
			}
			if problem := d.hub.Fold().Problem; problem != "" {
				rt.Fatal(problem)
			}
			d.hub.ApproveDeletions()
		}
		d.step(collector.Input{})
		d.catchUp()
		d.hub.ApproveDeletions()

		want, got := map[ledger.ObjectKey]ledger.Digest{}, map[ledger.ObjectKey]ledger.Digest{}
		for k, o := range cluster {
			if k.Kind != "Secret" {
				want[k] = o.Digest
			}
			for _, ref := range o.SecretRefs {
				if secret := cluster[ref]; secret != nil {
					want[ref] = secret.Digest
				}
			}
		}
		for k, v := range d.hub.Fold().Objects {
			got[k] = v.Digest
		}
		if diff := cmp.Diff(want, got); diff != "" {
			rt.Fatalf("the ledger (-want +got):\n%s", diff)
		}
	})
}

// smallTotal allows 20 small objects in a namespace.
var smallTotal = collector.Share{Total: 20 * collector.MinEventCost}

// many returns n objects in a namespace.
func many(namespace, prefix string, n int) []*collector.Object {
	objects := make([]*collector.Object, n)
	for i := range objects {
		objects[i] = in(namespace, object(fmt.Sprint(prefix, i), "/"))
	}
	return objects
}

// count returns how many objects of a namespace the ledger has.
func (d *driver) count(namespace string) int {
	d.t.Helper()
	fold := d.hub.Fold()
	if fold.Problem != "" || len(fold.PendingDeletions) > 0 {
		d.t.Fatalf("the list has the problem %q, and %d deletions are pending", fold.Problem, len(fold.PendingDeletions))
	}
	n := 0
	for k := range fold.Objects {
		if k.Namespace == namespace {
			n++
		}
	}
	return n
}

func TestAnOversizedNamespaceWaits(t *testing.T) {
	d := driveWith(t, smallTotal)
	old, large := many("team", "old", 5), in("team", object("large", "/"+strings.Repeat("x", 20<<10)))
	d.put(old...)
	d.put(large)
	replacement, other := in("team", object("new", "/")), in("shop", object("cart", "/"))
	d.put(replacement, other)
	d.delete(old[0])
	if d.has(large) || d.has(replacement) || !d.has(old[0]) || !d.has(other) {
		t.Errorf("recorded %q, want only the change of shop after the first five", d.since(0))
	}
	if diff := cmp.Diff([]string{"team"}, d.reportedThrottled()); diff != "" {
		t.Errorf("throttled namespaces (-want +got):\n%s", diff)
	}

	d.delete(large)
	d.catchUp()
	if !d.has(replacement) || d.has(old[0]) || len(d.reportedThrottled()) > 0 {
		t.Errorf("recorded %q, and %q are throttled", d.since(0), d.reportedThrottled())
	}
}

// A new collector neither records an oversized namespace nor deletes what the ledger has of it.
func TestAnOversizedNamespaceAfterARestart(t *testing.T) {
	for _, lost := range []bool{false, true} {
		t.Run(fmt.Sprint("outbox lost: ", lost), func(t *testing.T) {
			d := driveWith(t, smallTotal)
			old, surplus := many("team", "old", 5), many("team", "surplus", 30)
			d.put(old...)
			d.answers()
			if lost {
				d.box = collectortest.NewOutbox(nil, 1<<30)
			}
			d.start()
			list, _ := full(19) // one of default's was deleted meanwhile, and one of team's
			list.Put = slices.Concat(list.Put, old[1:], surplus)
			d.step(collector.Input{Update: list})
			d.step(collector.Input{Update: list}) // as after a broken watch
			if team, others := d.count("team"), d.count("default"); team != 5 || others != 19 {
				t.Errorf("the ledger has %d objects of team and %d of default, want 5 and 19", team, others)
			}
			if diff := cmp.Diff([]string{"team"}, d.reportedThrottled()); diff != "" {
				t.Errorf("throttled namespaces (-want +got):\n%s", diff)
			}

			d.delete(surplus[2:]...)
			d.catchUp()
			if n := d.count("team"); n != 6 || d.has(old[0]) {
				t.Errorf("the ledger has %d objects of team, want four old ones and two new ones", n)
			}
		})
	}
}

func TestTheListOfTheFirstEpochIsComplete(t *testing.T) {
	d := drive(t)
	list := &collector.Update{Full: true}
	large := object("large", "/"+strings.Repeat("x", 900<<10))
	for i := range 40 {
		o := *large
		o.Key.Name = fmt.Sprint("large", i)
		list.Put = append(list.Put, &o)
	}
	d.step(collector.Input{Update: list})
	if n := d.count("default"); n != 40 {
		t.Errorf("the ledger has %d objects, want 40", n)
	}
}

// The ledger counts every put during a list, also one of a kind that the list is not about.
func TestAPutDuringAListOfAnotherKind(t *testing.T) {
	d := driveWith(t, collector.Share{})
	d.full = true
	d.put(in("shop", object("cart", "/")))
	d.full = false
	d.step(collector.Input{Update: &collector.Update{Full: true, Scope: []collector.GroupKind{{Kind: "Service"}}}})
	if n := d.count("shop"); n != 1 {
		t.Errorf("the ledger has %d objects of shop, want 1", n)
	}
}

func TestChangesMadeTogetherAnnounceMore(t *testing.T) {
	d := driveWith(t, collector.DefaultShare())
	cart, pay := in("shop", object("cart", "/cart/")), in("shop", object("pay", "/pay/"))
	d.put(cart, pay)
	before := len(d.hub.Events())
	d.step(collector.Input{Update: &collector.Update{
		Put:    []*collector.Object{in("shop", object("basket", "/cart/")), in("blog", object("news", "/news/")), pay},
		Delete: []ledger.ObjectKey{cart.Key},
	}})
	var got []string
	for _, e := range d.hub.Events()[before:] {
		got = append(got, fmt.Sprint(e.Object.Name, " ", e.More))
	}
	if diff := cmp.Diff([]string{"news false", "basket true", "cart false"}, got); diff != "" {
		t.Errorf("events, and whether they announce more (-want +got):\n%s", diff)
	}
}
