package federation_test

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// world is a decision-maker with what its shell has learned.
type world struct {
	state  *federation.State
	author *federation.Author
	log    []recorded // the ledger
	in     federation.Inputs
}

type recorded struct {
	event ledger.Event
	raw   []byte
}

var epoch = time.Date(2026, 11, 25, 12, 0, 0, 0, time.UTC)

func newWorld() *world {
	w := &world{state: federation.NewState(), in: federation.Inputs{Build: "test", Now: epoch, Validations: map[projector.Fingerprint]federation.Validation{}}}
	w.author = &federation.Author{Term: 1, Instance: "a", Previous: map[string]ledger.Digest{}}
	w.record(federation.Decision{Scope: ledger.InstallScope, Name: "term", Body: ledger.TermBegunData{Term: 1, Instance: "a"}})
	return w
}

// record appends a decision to the ledger and folds it.
func (w *world) record(d federation.Decision) string {
	e, raw, err := w.author.Encode(d, w.state.Position, w.in.Now)
	if err != nil {
		return err.Error()
	}
	w.log = append(w.log, recorded{e, raw})
	if err := w.state.Apply(w.state.Position+1, e, raw); err != nil {
		return err.Error()
	}
	w.author.Previous = map[string]ledger.Digest{}
	for k, v := range w.state.Previous {
		w.author.Previous[k] = v
	}
	body, _ := json.Marshal(d.Body) // plain values
	return describe(d.Name, body)
}

func describe(name string, body []byte) string {
	switch name {
	case federation.RevisionDecision:
		var c federation.RevisionData
		_ = json.Unmarshal(body, &c)
		apart := ""
		if c.KeptApart {
			apart = ", kept apart"
		}
		return fmt.Sprintf("revision r%d %s from position %d%s", c.Revision, c.Fingerprint.Short()[:4], c.Position, apart)
	case federation.KeptDecision:
		var k federation.Kept
		_ = json.Unmarshal(body, &k)
		return fmt.Sprintf("kept: %d set", len(k.Set))
	case federation.ValidationDecision:
		var t federation.Validation
		_ = json.Unmarshal(body, &t)
		return fmt.Sprintf("validation r%d ok=%v refused=%d", t.Revision, t.OK, len(t.Refused))
	case projector.TargetDecision:
		var h projector.Target
		_ = json.Unmarshal(body, &h)
		return fmt.Sprintf("target g%d r%d (%s)", h.Generation, h.Revision, h.Why)
	case federation.ResultDecision:
		var v federation.RingResult
		_ = json.Unmarshal(body, &v)
		return fmt.Sprintf("result g%d r%d %s %s", v.Generation, v.Revision, v.Result, v.Message)
	}
	return name
}

// step asks Next until it has nothing more to record.
func (w *world) step() string {
	var out []string
	for range 10 {
		f := w.state.Fleet(federation.DefaultFleet)
		w.in.Answers.Soak = w.state.NextSoak(f, w.in.Answers, w.in.Now)
		ds := federation.Next(w.state, f, w.in)
		if len(ds) == 0 {
			break
		}
		for _, d := range ds {
			out = append(out, strings.TrimSpace(w.record(d)))
		}
	}
	if len(out) == 0 {
		return "nothing"
	}
	return strings.Join(out, "\n")
}

func fingerprint(name string) projector.Fingerprint {
	return projector.Fingerprint(ledger.DigestOf([]byte(name)))
}

func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/fleet", func(t *testing.T, path string) {
		w := newWorld()
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			f := w.state.Fleet(federation.DefaultFleet)
			var name string
			if len(d.CmdArgs) > 0 {
				name = d.CmdArgs[0].Key
			}
			switch d.Cmd {
			case "compiled": // a compile gave this snapshot
				routes := 100
				d.MaybeScanArgs(t, "routes", &routes)
				w.in.Compiled = &federation.Compiled{Position: w.state.Position, Fingerprint: fingerprint(name), Routes: routes, Listeners: 2}
				kept := 0
				d.MaybeScanArgs(t, "kept", &kept)
				w.in.Compiled.Kept = map[ledger.ObjectKey]ledger.Digest{}
				for i := range kept {
					k := ledger.ObjectKey{Cluster: "east", Group: "getambassador.io", Kind: "Mapping", Namespace: "some-namespace", Name: fmt.Sprintf("some-mapping-%05d", i)}
					w.in.Compiled.Kept[k] = ledger.DigestOf([]byte(k.Name))
				}
				if d.HasArg("synced") {
					w.in.Compiled.Synced = w.state.Position
				}
				if lost := f.Waits(w.in.Compiled); lost != nil {
					return fmt.Sprintf("pending for g%d r%d\n%s", lost.Generation, lost.Revision, w.step())
				}
			case "validated": // the resident Envoy answered
				validation := federation.Validation{OK: !d.HasArg("bad"), Validator: "envoy"}
				w.in.Validations[fingerprint(name)] = validation
			case "served": // all Envoys proved the target
				w.in.Answers = federation.Answers{Generation: f.Target.Generation, Envoys: 2, Served: 2, Soak: w.in.Answers.Soak}
			case "nacked": // an Envoy refused the target
				w.in.Answers = federation.Answers{Generation: f.Target.Generation, Envoys: 2, Soak: w.in.Answers.Soak, Nack: &projector.EnvoyResult{Node: "n1", Fingerprint: f.Target.Fingerprint, Message: name}}
			case "wait":
				dur, err := time.ParseDuration(name)
				if err != nil {
					t.Fatal(err)
				}
				w.in.Now = w.in.Now.Add(dur)
			case "pin":
				r := f.PreviousGood()
				if r == nil {
					return "no earlier revision"
				}
				w.record(federation.Decision{Scope: string(f.Name), Name: federation.HoldDecision, Body: federation.Hold{
					ID: f.NextHold(), Kind: federation.Pin, Fleet: f.Name, Revision: r.Revision, Fingerprint: r.Fingerprint, From: f.Target.Revision,
				}})
			case "object": // some object goes back
				k := ledger.ObjectKey{Cluster: "east", Group: "getambassador.io", Kind: "Mapping", Namespace: "default", Name: "web"}
				w.record(federation.Decision{Scope: string(f.Name), Name: federation.HoldDecision, Body: federation.Hold{
					ID: f.NextHold(), Kind: federation.ObjectHold, Fleet: f.Name, Position: 1, Objects: []federation.HeldObject{{Object: k, What: federation.WhatDeleted}},
				}})
			case "release":
				w.record(federation.Decision{Scope: string(f.Name), Name: federation.ReleaseDecision, Body: federation.Release{Fleet: f.Name, ID: name}})
			case "consent":
				w.record(federation.Decision{Scope: string(f.Name), Name: federation.ConsentDecision, Body: federation.Consent{Fleet: f.Name, Fingerprint: fingerprint(name)}})
			case "lost": // an edge serves this by a target that the ledger does not have
				l := federation.Lost{Fleet: f.Name, Edge: "edge", Term: 1, Revision: 7, Fingerprint: fingerprint(name)}
				var after int
				d.ScanArgs(t, "generation", &l.Generation)
				d.ScanArgs(t, "after", &after)
				l.After = ledger.Position(after)
				if f.Missing(projector.SignedTarget{Term: l.Term, Target: projector.Target{Generation: l.Generation}}) {
					w.record(federation.Decision{Scope: string(f.Name), Name: federation.LostDecision, Body: l})
				}
			case "stale-target": // a decision of an older term comes late
				before := w.state.Ignored
				old := &federation.Author{Term: w.state.Term - 1, Instance: "old", NextN: 9, Previous: w.author.Previous}
				keep := w.author
				w.author = old
				w.record(federation.Decision{Scope: string(f.Name), Name: projector.TargetDecision, Body: projector.Target{Fleet: f.Name, Ring: federation.DefaultRing, Generation: 99}})
				w.author = keep
				return fmt.Sprintf("ignored %d, target g%d", w.state.Ignored-before, w.state.Fleet(f.Name).Target.Generation)
			case "saved": // how often a checkpoint names an object
				b, err := w.state.Save()
				if err != nil {
					t.Fatal(err)
				}
				return fmt.Sprintf("%d times", strings.Count(string(b), "/some-mapping-00000"))
			case "status":
				return fmt.Sprintf("target g%d r%d, newest r%d, last good r%d, holds %d", f.Target.Generation, f.Target.Revision, f.Revisions.Len(), f.LastGood, len(f.Holds))
			default:
				t.Fatalf("unknown command %s", d.Cmd)
			}
			return w.step()
		})
		replay(t, w)
	})
}

// replay folds the log again: the same decisions give the same state.
func replay(t *testing.T, w *world) {
	t.Helper()
	again := federation.NewState()
	for i, r := range w.log {
		e, err := ledger.DecodeEvent(r.raw)
		if err != nil {
			t.Fatal(err)
		}
		if err := again.Apply(ledger.Position(i+1), e, r.raw); err != nil {
			t.Fatal(err)
		}
	}
	want, err := json.Marshal(w.state)
	if err != nil {
		t.Fatal(err)
	}
	got, err := json.Marshal(again)
	if err != nil {
		t.Fatal(err)
	}
	if string(want) != string(got) {
		t.Errorf("replayed state differs:\n%s\n%s", want, got)
	}
	saved, err := w.state.Save()
	if err != nil {
		t.Fatal(err)
	}
	if again, err = federation.LoadState(saved); err != nil {
		t.Fatal(err)
	}
	if got, err = json.Marshal(again); err != nil || string(want) != string(got) {
		t.Errorf("loaded state differs: %v\n%s\n%s", err, want, got)
	}
}

func TestTargetsAreOpenedOnlyWithTheHubsKey(t *testing.T) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	other, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	a := &federation.Author{Term: 3, Instance: "a", NextN: 1, Previous: map[string]ledger.Digest{}}
	want := projector.Target{Fleet: "default", Ring: "default", Generation: 7, Revision: 2, Fingerprint: fingerprint("x"), Why: "rollout"}
	_, raw, err := a.Encode(federation.Decision{Scope: "default", Name: projector.TargetDecision, Body: want}, 1, epoch)
	if err != nil {
		t.Fatal(err)
	}
	r := ledger.Sign(raw, private)
	got, err := projector.OpenTarget(r, 9, public)
	if err != nil || got.Target != want || got.Term != 3 || got.Position != 9 {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := projector.OpenTarget(r, 9, other); err == nil {
		t.Error("a target that another key signed was opened")
	}
}

func TestTallyCountsOnlineEnvoysOfTheTarget(t *testing.T) {
	target := projector.Target{Fleet: "default", Generation: 5, Fingerprint: fingerprint("x")}
	edge := func(name string, at time.Time, envoys ...federation.EnvoyStatus) federation.SeenEdge {
		return federation.SeenEdge{EdgeStatus: federation.EdgeStatus{Edge: name, Fleet: "default", Envoys: envoys}, At: at}
	}
	edges := map[string]federation.SeenEdge{
		"a": edge("a", epoch, federation.EnvoyStatus{Node: "1", Kind: projector.Served, Generation: 5}, federation.EnvoyStatus{Node: "2", Kind: projector.Served, Generation: 4}),
		"b": edge("b", epoch.Add(-time.Hour), federation.EnvoyStatus{Node: "3", Kind: projector.Nacked, Generation: 5}),
	}
	a := federation.Tally(target, edges, epoch)
	if a.Envoys != 2 || a.Served != 1 || a.Nack != nil || len(a.Edges) != 0 {
		t.Errorf("got %+v", a)
	}
	for i := range federation.MaxProvers + 5 {
		name := fmt.Sprintf("s%03d", i)
		edges[name] = edge(name, epoch, federation.EnvoyStatus{Node: name, Kind: projector.Served, Generation: 5})
	}
	edges["none"] = edge("none", epoch)
	if a := federation.Tally(target, edges, epoch); len(a.Edges) != federation.MaxProvers || a.Edges[0] != "s000" || !slices.IsSorted(a.Edges) {
		t.Errorf("proved by %v", a.Edges)
	}
	edges["b"] = edge("b", epoch, federation.EnvoyStatus{Node: "3", Kind: projector.Nacked, Generation: 5, Message: "no"})
	if a := federation.Tally(target, edges, epoch); a.Nack != nil || a.Behind != 2 {
		t.Errorf("one edge refused it: %+v", a)
	}
	if a := federation.Tally(target, map[string]federation.SeenEdge{"b": edges["b"]}, epoch); a.Nack == nil || a.Nack.Message != "no" || a.Nack.Edge != "b" {
		t.Errorf("every edge refused it: %+v", a.Nack)
	}
}
