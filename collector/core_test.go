package collector_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/collectortest"
	"github.com/chancery-dev/chancery/ledger"
)

// driver runs a core without a shell: everything happens at once, and in order.
type driver struct {
	t     *testing.T
	core  *collector.Core
	share collector.Share
	box   *collectortest.Outbox
	hub   *collectortest.Hub
	now   time.Time
	sent  int
	full  bool
	last  collector.Effects
}

func drive(t *testing.T) *driver {
	t.Helper()
	hub, err := collectortest.NewHub(collectortest.Cluster, collectortest.Key().Public().(ed25519.PublicKey))
	if err != nil {
		t.Fatal(err)
	}
	d := &driver{t: t, box: collectortest.NewOutbox(nil, 1<<30), hub: hub, now: time.Unix(1_700_000_000, 0)}
	d.share = collector.DefaultShare()
	d.start()
	return d
}

var lives int

// start puts a new core in the place of the one that was.
func (d *driver) start() {
	d.t.Helper()
	state, err := d.box.Load()
	if err != nil {
		d.t.Fatal(err)
	}
	lives++
	d.core = collector.NewCore(collector.Settings{
		Cluster: collectortest.Cluster, Instance: fmt.Sprintf("core%d", lives), Key: collectortest.Key(), Share: d.share,
	}, state)
	d.hub.Unsubscribe()
	d.hub.Heartbeat()
	d.answers() // the first names the ledger's epoch, and the second confirms the claim
}

// step does all that the core wants done, but for the hub's answers: see answers.
func (d *driver) step(in collector.Input) {
	d.t.Helper()
	for {
		d.now = d.now.Add(time.Millisecond)
		in.Full = d.full
		out := d.core.Step(in, d.now)
		d.last = out
		if err := d.box.Apply(out.Persist); err != nil {
			d.t.Fatal(err)
		}
		d.publish(out.Persist.Append)
		if out.Republish != nil {
			items, err := d.box.Read(*out.Republish, 1<<20, 1<<30)
			if err != nil {
				d.t.Fatal(err)
			}
			d.publish(items)
		}
		in = collector.Input{}
		if !out.More {
			return
		}
	}
}

func (d *driver) publish(items []collector.Item) {
	for _, it := range items {
		d.sent++
		_ = d.hub.Publish(context.Background(), []collector.Item{it}) // a fault may lose it
	}
}

// answers gives the core what the hub has said.
func (d *driver) answers() {
	d.t.Helper()
	for {
		select {
		case m := <-d.hub.Control():
			d.step(collector.Input{Control: &m})
		default:
			return
		}
	}
}

func (d *driver) want(check func(*collectortest.Fold) error) {
	d.t.Helper()
	if err := check(d.hub.Fold()); err != nil {
		d.t.Fatal(err)
	}
}

// since returns the types of the events after the n-th, without their common parts.
func (d *driver) since(n int) []string {
	var out []string
	for _, e := range d.hub.Events()[n:] {
		kind := strings.TrimSuffix(strings.TrimPrefix(string(e.Type), "dev.chancery."), ".v1")
		if e.Object.Name != "" {
			kind += " " + e.Object.Name
		}
		out = append(out, kind)
	}
	return out
}

func full(n int) (*collector.Update, map[string]string) {
	u, want := &collector.Update{Full: true}, map[string]string{}
	for i := range n {
		name := fmt.Sprintf("m%d", i)
		u.Put = append(u.Put, object(name, "/"))
		want[name] = "/"
	}
	return u, want
}

func TestEpochs(t *testing.T) {
	d := drive(t)
	u, want := full(2)
	d.step(collector.Input{Update: u})
	d.want(collectortest.Mappings(want))
	if diff := cmp.Diff([]string{"sync.begin", "object.put m0", "object.put m1", "sync.end"}, d.since(0)); diff != "" {
		t.Errorf("first epoch (-want +got):\n%s", diff)
	}

	// What was not committed when the process ended is told again; what was, is listed.
	n := len(d.hub.Events())
	d.start()
	d.step(collector.Input{Update: u})
	if diff := cmp.Diff([]string{"sync.begin", "object.put m0", "object.put m1", "sync.end"}, d.since(n)); diff != "" {
		t.Errorf("second epoch, uncommitted (-want +got):\n%s", diff)
	}
	d.answers()
	n = len(d.hub.Events())
	d.start()
	d.step(collector.Input{Update: u})
	if diff := cmp.Diff([]string{"sync.begin", "sync.page", "sync.end"}, d.since(n)); diff != "" {
		t.Errorf("third epoch, committed (-want +got):\n%s", diff)
	}
	d.want(collectortest.All(collectortest.Mappings(want), collectortest.Syncs(3)))
}

// TestNothingBeforeTheClaim: while nobody knows whose the epoch is, no object is told.
func TestNothingBeforeTheClaim(t *testing.T) {
	core := collector.NewCore(collector.Settings{Cluster: "east", Instance: "a", Key: collectortest.Key()}, collector.State{})
	u, _ := full(3)
	at := time.Unix(1, 0)
	if out := core.Step(collector.Input{Update: u}, at); !out.Persist.IsZero() {
		t.Errorf("before the newest epoch is known: %+v", out.Persist)
	}
	out := core.Step(trim(4, "earlier", 7), at)
	if len(out.Persist.Append) != 1 || out.Persist.Epoch != 5 || !out.Persist.Reset {
		t.Errorf("the claim is %+v", out)
	}
	if out := core.Step(collector.Input{Update: u}, at); !out.Persist.IsZero() {
		t.Errorf("before the claim is confirmed: %+v", out.Persist)
	}
	out = core.Step(trim(5, "b", 0), at)
	if out.Persist.Epoch != 6 || len(out.Persist.Append) != 1 {
		t.Errorf("after the epoch was another's: %+v", out)
	}
	out = core.Step(trim(6, "a", 0), at)
	if len(out.Persist.Append) != 5 {
		t.Errorf("after the hub's word that epoch 6 is ours: %d events, want findings, 3 puts and an end", len(out.Persist.Append))
	}
}

func trim(epoch uint64, instance string, n uint64) collector.Input {
	return collector.Input{Control: &collector.Control{Kind: collector.Trim, Epoch: epoch, Instance: instance, N: n}}
}

// TestRepublish: an event that is lost is published again after 2 s, after 4 s more, and then every 5 s, but only
// while the hub is heard. In the end it is given up, and all objects are reported in a new epoch.
func TestRepublish(t *testing.T) {
	d := drive(t)
	u, want := full(2)
	d.step(collector.Input{Update: u})
	d.answers()
	d.hub.SetFault(func(int) collectortest.Fault { return collectortest.Lost })
	d.put(object("m0", "/lost"))
	want["m0"] = "/lost"
	heardAfter := func(pause time.Duration) (published bool) {
		sent := d.sent
		d.now = d.now.Add(pause)
		d.hub.Heartbeat()
		d.answers()
		return d.sent > sent
	}
	var seconds []int
	for second := 1; second <= 17; second++ {
		if heardAfter(time.Second) {
			seconds = append(seconds, second)
		}
	}
	if diff := cmp.Diff([]int{2, 6, 11, 16}, seconds); diff != "" {
		t.Errorf("published again after seconds (-want +got):\n%s", diff)
	}
	heardAfter(time.Hour)
	if epoch, _ := d.core.Epoch(); epoch != 1 {
		t.Errorf("epoch %d after the hub was away for an hour, want the event to be kept", epoch)
	}
	for range 20 {
		heardAfter(5 * time.Second)
	}
	d.hub.SetFault(nil)
	heardAfter(5 * time.Second)
	if epoch, claimed := d.core.Epoch(); epoch != 2 || !claimed {
		t.Errorf("epoch %d (claimed %v), want 2", epoch, claimed)
	}
	d.want(collectortest.Mappings(want))
}

func TestPagesAndSteps(t *testing.T) {
	d := drive(t)
	u, want := full(2500)
	d.step(collector.Input{Update: u})
	d.want(collectortest.All(collectortest.Mappings(want), collectortest.Syncs(1)))
	d.answers()
	n := len(d.hub.Events())
	d.start()
	d.step(collector.Input{Update: u})
	if diff := cmp.Diff([]string{"sync.begin", "sync.page", "sync.page", "sync.page", "sync.page", "sync.page", "sync.end"}, d.since(n)); diff != "" {
		t.Error(diff)
	}
	d.want(collectortest.All(collectortest.Mappings(want), collectortest.Syncs(2)))
}

func TestOutboxFull(t *testing.T) {
	d := drive(t)
	u, want := full(4)
	d.step(collector.Input{Update: u})
	d.answers()
	d.full = true
	n := len(d.hub.Events())
	for i := range 3 {
		d.step(collector.Input{Update: &collector.Update{Put: []*collector.Object{object("m1", fmt.Sprintf("/%d", i))}}})
	}
	d.step(collector.Input{Update: &collector.Update{Delete: []ledger.ObjectKey{object("m2", "").Key}}})
	if got := d.since(n); len(got) > 0 || !d.last.Waiting {
		t.Errorf("a full outbox took %v; waiting is %v", got, d.last.Waiting)
	}
	d.full = false
	d.step(collector.Input{})
	if diff := cmp.Diff([]string{"object.put m1", "object.delete m2"}, d.since(n)); diff != "" {
		t.Error(diff)
	}
	want["m1"] = "/2"
	delete(want, "m2")
	d.want(collectortest.Mappings(want))
}

func TestScopedList(t *testing.T) {
	d := drive(t)
	u, want := full(5)
	service, err := collectortest.Normaliser().Normalise(map[string]any{
		"apiVersion": "v1", "kind": "Service", "metadata": map[string]any{"name": "s"},
	}, "", "")
	if err != nil {
		t.Fatal(err)
	}
	u.Put = append(u.Put, service)
	d.step(collector.Input{Update: u})
	d.answers()
	n := len(d.hub.Events())
	d.step(collector.Input{Update: &collector.Update{
		Full: true, Scope: []collector.GroupKind{{Group: "getambassador.io", Kind: "Mapping"}},
		Put: append(u.Put[:4:4], object("new", "/n")),
	}})
	if diff := cmp.Diff([]string{"sync.begin", "object.put new", "sync.page", "sync.end"}, d.since(n)); diff != "" {
		t.Error(diff)
	}
	delete(want, "m4")
	want["new"] = "/n"
	d.want(collectortest.All(collectortest.Mappings(want), collectortest.Syncs(2)))
	if _, ok := d.hub.Fold().Objects[service.Key]; !ok {
		t.Error("a list of Mappings has removed a Service")
	}
}

// TestDeletedBy: a delete names who asked for it, whenever it is told; and nobody for what was put again since.
func TestDeletedBy(t *testing.T) {
	d := drive(t)
	u, _ := full(12)
	d.step(collector.Input{Update: u})
	d.answers()
	key := func(i int) ledger.ObjectKey { return u.Put[i].Key }
	deleted := func(i int, by string) {
		t.Helper()
		events := d.hub.Events()
		e := events[len(events)-1]
		want := ledger.Actor{Name: by, Source: "webhook"}
		if by == "" {
			want = ledger.Actor{}
		}
		if e.Type != ledger.ObjectDelete || e.Object != key(i) || e.Actor != want {
			t.Errorf("the last event is %s of %s by %v, want the delete of %s by %v", e.Type, e.Object, e.Actor, key(i), want)
		}
	}
	remove := func(i int, by string) *collector.Update {
		u := &collector.Update{Delete: []ledger.ObjectKey{key(i)}}
		if by != "" {
			u.DeletedBy = map[ledger.ObjectKey]ledger.Actor{key(i): {Name: by, Source: "webhook"}}
		}
		return u
	}
	d.step(collector.Input{Update: remove(0, "alice")})
	deleted(0, "alice")
	d.step(collector.Input{Update: remove(1, "")})
	deleted(1, "")

	// It waits for room in the outbox.
	d.full = true
	d.step(collector.Input{Update: remove(2, "bob")})
	d.full = false
	d.step(collector.Input{})
	deleted(2, "bob")

	// It was made anew before it was told, and somebody else has deleted it since.
	d.full = true
	d.step(collector.Input{Update: remove(3, "alice")})
	d.step(collector.Input{Update: &collector.Update{Put: []*collector.Object{u.Put[3]}}})
	d.full = false
	d.step(collector.Input{})
	n := len(d.hub.Events())
	d.step(collector.Input{Update: remove(3, "")})
	deleted(3, "")
	if got := len(d.hub.Events()); got != n+1 {
		t.Errorf("%d events, want one", got-n)
	}

	// What the ledger was never told of is nobody's.
	d.step(collector.Input{Update: &collector.Update{
		Delete: []ledger.ObjectKey{{Cluster: collectortest.Cluster, Kind: "Service", Namespace: "default", Name: "x"}}, DeletedBy: remove(4, "eve").DeletedBy,
	}})
	if got := len(d.hub.Events()); got != n+1 {
		t.Errorf("%d events, want none", got-n-1)
	}
	d.step(collector.Input{Update: remove(4, "")})
	deleted(4, "")
}

// TestAskedBy: a person is named, and a service account where no application says more.
func TestAskedBy(t *testing.T) {
	const account = "system:serviceaccount:argocd:argocd-application-controller"
	app, manager := ledger.Actor{Name: "argocd/shop", Source: "gitops"}, ledger.Actor{Name: "kubectl", Source: "managed-fields"}
	by := func(name string) ledger.Actor { return ledger.Actor{Name: name, Source: "webhook"} }
	for name, c := range map[string]struct {
		user  string
		found ledger.Actor
		want  ledger.Actor
	}{
		"a person":                                    {"alice", manager, by("alice")},
		"a person with an application's tool":         {"alice", app, by("alice")},
		"a person who deletes":                        {"alice", ledger.Actor{}, by("alice")},
		"the application's account":                   {account, app, app},
		"another account":                             {account, manager, by(account)},
		"an account that deletes":                     {account, ledger.Actor{}, by(account)},
		"an account in name only":                     {"my-system:serviceaccount:x:y", app, by("my-system:serviceaccount:x:y")},
		"nobody":                                      {"", manager, manager},
		"nothing but control characters":              {"\x00\n", manager, manager},
		"control characters, and bytes that are none": {"al\x1bi\xffce\r\n", manager, by("alice")},
		"a long name":                                 {strings.Repeat("é", 150), manager, by(strings.Repeat("é", 100))},
	} {
		if got := collector.AskedBy(c.user, c.found); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func hostOf(t *testing.T, secret string) *collector.Object {
	t.Helper()
	o, err := collectortest.Normaliser().Normalise(map[string]any{
		"apiVersion": "getambassador.io/v3alpha1", "kind": "Host", "metadata": map[string]any{"name": "h"},
		"spec": map[string]any{"hostname": "h.example", "tlsSecret": map[string]any{"name": secret}},
	}, "Host", "")
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func secretNamed(t *testing.T, name string) *collector.Object {
	t.Helper()
	raw := secret(map[string][]byte{"tls.crt": []byte("x")})
	raw["metadata"] = map[string]any{"name": name}
	o, err := collectortest.Normaliser().Normalise(raw, "Secret/default", "")
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// TestSecretsComeFirst: a Secret is told before what refers to it and goes after, also where only a kind is told as a
// list, and where what refers to it changes in the middle of one.
func TestSecretsComeFirst(t *testing.T) {
	hosts := []collector.GroupKind{{Group: "getambassador.io", Kind: "Host"}}
	begin := func(n int) (*driver, *collector.Update, int) {
		d := drive(t)
		u, _ := full(n)
		u.Put = append(u.Put, hostOf(t, "s1"), secretNamed(t, "s1"))
		d.step(collector.Input{Update: u})
		d.answers()
		return d, u, len(d.hub.Events())
	}
	d, _, n := begin(3)
	d.step(collector.Input{Update: &collector.Update{
		Put: []*collector.Object{hostOf(t, "s2"), secretNamed(t, "s2")}, Delete: []ledger.ObjectKey{secretNamed(t, "s1").Key},
	}})
	if diff := cmp.Diff([]string{"object.put s2", "object.put h", "object.delete s1"}, d.since(n)); diff != "" {
		t.Errorf("single changes (-want +got):\n%s", diff)
	}
	d, _, n = begin(3)
	d.step(collector.Input{Update: &collector.Update{
		Full: true, Scope: hosts, Put: []*collector.Object{hostOf(t, "s2"), secretNamed(t, "s2")}, Delete: []ledger.ObjectKey{secretNamed(t, "s1").Key},
	}})
	if diff := cmp.Diff([]string{"sync.begin", "object.put s2", "object.put h", "object.delete s1", "sync.end"}, d.since(n)); diff != "" {
		t.Errorf("list of a kind (-want +got):\n%s", diff)
	}

	// A first list that takes several steps; the change comes after the first.
	d, u, _ := begin(2500)
	for i, o := range u.Put[:2500] {
		u.Put[i] = object(o.Key.Name, "/changed")
	}
	n = len(d.hub.Events())
	d.start()
	out := d.core.Step(collector.Input{Update: u}, d.now)
	if !out.More {
		t.Fatal("the list is told in one step")
	}
	if err := d.box.Apply(out.Persist); err != nil {
		t.Fatal(err)
	}
	d.publish(out.Persist.Append)
	d.step(collector.Input{Update: &collector.Update{
		Put: []*collector.Object{hostOf(t, "s2"), secretNamed(t, "s2")}, Delete: []ledger.ObjectKey{secretNamed(t, "s1").Key},
	}})
	got := slices.DeleteFunc(d.since(n), func(s string) bool {
		return strings.HasPrefix(s, "object.put m") || strings.HasPrefix(s, "sync.page")
	})
	if diff := cmp.Diff([]string{"sync.begin", "object.put s2", "object.put h", "object.delete s1", "sync.end"}, got); diff != "" {
		t.Errorf("in the middle of a list (-want +got):\n%s", diff)
	}
	d.want(collectortest.Syncs(2))
}

// TestUnknownSecretsReferToNothing: a Secret that nothing refers to goes, though another Secret cannot be read.
func TestUnknownSecretsReferToNothing(t *testing.T) {
	d := drive(t)
	u, want := full(3)
	u.Put = append(u.Put, hostOf(t, "s1"), secretNamed(t, "s1"))
	d.step(collector.Input{Update: u})
	d.answers()
	n := len(d.hub.Events())
	unreadable := &collector.Report{Unknown: []collector.Unknown{{Where: "Secret/default", Namespace: "default", Name: "s2", Secrets: true}}}
	mapping := &collector.Report{Unknown: append(unreadable.Unknown[:1:1], collector.Unknown{Where: "Mapping"})}
	d.step(collector.Input{Update: &collector.Update{
		Put: []*collector.Object{hostOf(t, "s2")}, Delete: []ledger.ObjectKey{secretNamed(t, "s1").Key}, Report: mapping,
	}})
	if diff := cmp.Diff([]string{"object.put h"}, d.since(n)); diff != "" {
		t.Errorf("while a Mapping may refer to it (-want +got):\n%s", diff)
	}
	d.step(collector.Input{Update: &collector.Update{Report: unreadable}})
	if diff := cmp.Diff([]string{"object.put h", "object.delete s1"}, d.since(n)); diff != "" {
		t.Errorf("while only a Secret is unknown (-want +got):\n%s", diff)
	}
	d.want(collectortest.Mappings(want))
}

func TestTooLarge(t *testing.T) {
	d := drive(t)
	u, _ := full(1)
	big := collectortest.Mapping("big", "/")
	big["spec"].(map[string]any)["service"] = strings.Repeat("x", ledger.MaxEventBytes)
	o, err := collectortest.Normaliser().Normalise(big, "big.yaml", "")
	if err != nil {
		t.Fatal(err)
	}
	u.Put = append(u.Put, o)
	d.step(collector.Input{Update: u})
	d.want(collectortest.Findings(1, "big.yaml: east:Mapping.getambassador.io/default/big has"))
	if v := d.hub.Fold().Objects[o.Key]; v.Data != nil || v.Event.Type != ledger.ObjectTooLarge || v.Digest != o.Digest {
		t.Errorf("recorded as %s with %d bytes", v.Event.Type, len(v.Data))
	}
	d.step(collector.Input{Update: &collector.Update{Put: []*collector.Object{object("big", "/small")}}})
	d.want(collectortest.All(collectortest.Mappings(map[string]string{"m0": "/", "big": "/small"}), collectortest.Findings(0, "")))
}

func TestFindingsOnlyWhenTheyChange(t *testing.T) {
	d := drive(t)
	u, _ := full(1)
	report := func(n int) *collector.Report {
		r := &collector.Report{}
		for i := range n {
			r.Findings = append(r.Findings, ledger.ClusterFinding{Where: fmt.Sprintf("f%04d", i), Message: strings.Repeat("m", 2000)})
		}
		return r
	}
	u.Report = report(1)
	d.step(collector.Input{Update: u})
	n := len(d.hub.Events())
	d.step(collector.Input{Update: &collector.Update{Report: report(1)}})
	if got := d.since(n); len(got) > 0 {
		t.Errorf("the same findings made %v", got)
	}
	d.step(collector.Input{Update: &collector.Update{Report: report(5000)}})
	d.want(collectortest.Findings(201, "4800 more findings"))
	d.step(collector.Input{Update: &collector.Update{Report: report(0)}})
	d.want(collectortest.Findings(0, ""))
	d.answers()
	n = len(d.hub.Events())
	d.start()
	d.step(collector.Input{Update: u})
	if got := d.since(n); !slices.Contains(got, "cluster.findings") {
		t.Errorf("findings that are back made %v", got)
	}
}

func TestResend(t *testing.T) {
	d := drive(t)
	u, want := full(4)
	d.step(collector.Input{Update: u})
	d.answers()

	// Two events are lost on the way; the third shows it, and all three are published again.
	d.hub.SetFault(func(n int) collectortest.Fault {
		if n < 2 {
			return collectortest.Lost
		}
		return collectortest.None
	})
	for i := range 3 {
		name := fmt.Sprintf("m%d", i)
		want[name] = "/changed"
		d.step(collector.Input{Update: &collector.Update{Put: []*collector.Object{object(name, "/changed")}}})
	}
	d.answers()
	d.want(collectortest.Mappings(want))

	// The same is not published again for every time that the hub asks.
	sent := d.sent
	epoch, _ := d.core.Epoch()
	d.hub.SetMute(true)
	d.step(collector.Input{Update: &collector.Update{Put: []*collector.Object{object("m0", "/once")}}})
	ask := collector.Control{Kind: collector.Resend, Epoch: epoch, N: lastN(d)}
	for range 5 {
		d.step(collector.Input{Control: &ask})
	}
	if got := d.sent - sent; got != 2 {
		t.Errorf("published %d times, want twice", got)
	}
	want["m0"] = "/once"
	d.want(collectortest.Mappings(want))
}

func lastN(d *driver) uint64 {
	events := d.hub.Events()
	return events[len(events)-1].ID.N
}

// TestHubSetBack: a hub that lost what it called committed gets everything again.
func TestHubSetBack(t *testing.T) {
	d := drive(t)
	u, want := full(3)
	d.step(collector.Input{Update: u})
	d.answers()
	fresh, err := collectortest.NewHub(collectortest.Cluster, collectortest.Key().Public().(ed25519.PublicKey))
	if err != nil {
		t.Fatal(err)
	}
	d.hub = fresh
	d.step(collector.Input{Update: &collector.Update{Put: []*collector.Object{object("m0", "/new")}}})
	d.answers()
	want["m0"] = "/new"
	d.want(collectortest.All(collectortest.Mappings(want), collectortest.Syncs(1)))
}

func TestOvertaken(t *testing.T) {
	d := drive(t)
	u, _ := full(2)
	d.step(collector.Input{Update: u})
	d.answers()
	other := func(epoch uint64) {
		d.step(collector.Input{Control: &collector.Control{Kind: collector.Trim, Epoch: epoch, Instance: "other", N: 3}})
	}
	other(4)
	if epoch, _ := d.core.Epoch(); epoch != 5 {
		t.Errorf("epoch %d after another's epoch 4, want 5", epoch)
	}
	other(8)
	if epoch, _ := d.core.Epoch(); epoch != 5 {
		t.Errorf("epoch %d at once after another's epoch 8, want to wait", epoch)
	}
	d.now = d.now.Add(time.Second)
	other(8)
	if epoch, _ := d.core.Epoch(); epoch != 9 {
		t.Errorf("epoch %d a while after another's epoch 8, want 9", epoch)
	}
}

// TestDeterminism: the same inputs make the same bytes.
func TestDeterminism(t *testing.T) {
	var runs [2][]byte
	for i := range runs {
		core := collector.NewCore(collector.Settings{Cluster: "east", Instance: "a", Key: collectortest.Key()}, collector.State{})
		u, _ := full(50)
		at := time.Unix(1, 0)
		for _, in := range []collector.Input{
			{Control: &collector.Control{Kind: collector.Reclaim, Epoch: 1}},
			{Update: u},
			trim(1, "a", 0),
			{Update: &collector.Update{Put: u.Put[:3], Delete: []ledger.ObjectKey{u.Put[4].Key, u.Put[7].Key}}},
			{Update: &collector.Update{Full: true, Put: u.Put[:10]}},
		} {
			out := core.Step(in, at)
			for _, it := range out.Persist.Append {
				runs[i] = append(runs[i], it.Record.Leaf()...)
			}
			b, err := json.Marshal(out.Persist.Put)
			if err != nil {
				t.Fatal(err)
			}
			runs[i] = append(runs[i], b...)
		}
	}
	if !bytes.Equal(runs[0], runs[1]) || len(runs[0]) == 0 {
		t.Error("two runs differ")
	}
}
