package hub_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/projector"
)

// traces receives what a hub exports.
type traces chan hub.Trace

func newTraces() traces { return make(traces, 5000) }

func (c traces) export(t hub.Trace) { c <- t }

// expect fails unless the next traces are these, in any order. Each is written "OBJECT OUTCOME: STEPS", with an
// exclamation mark after what failed.
func (c traces) expect(t *testing.T, want ...string) {
	t.Helper()
	missing := map[string]bool{}
	for _, w := range want {
		missing[w] = true
	}
	for len(missing) > 0 {
		select {
		case trace := <-c:
			got := summary(trace)
			if !missing[got] {
				t.Fatalf("got the trace %q, want %q", got, want)
			}
			delete(missing, got)
		case <-time.After(patience):
			t.Fatalf("missing traces: %v", missing)
		}
	}
}

func summary(t hub.Trace) string {
	mark := func(name string, s hub.Span) string {
		if s.Error != "" {
			return name + "!"
		}
		return name
	}
	attributes := map[string]string{}
	for _, a := range t.Root.Attributes {
		attributes[a.Key] = a.Value.String()
	}
	object := attributes["object"]
	words := []string{object[strings.LastIndexByte(object, '/')+1:], mark(attributes["outcome"], t.Root) + ":"}
	for _, s := range t.Steps {
		words = append(words, mark(s.Name, s))
	}
	return strings.Join(words, " ")
}

const allSteps = " served: observed recorded compiled validated served"

func TestATraceEndsWithTheRefusal(t *testing.T) {
	w, got := newWorld(t), newTraces()
	h, stop := w.startWith("a", func(c *hub.Config) { c.Validator, c.Trace = validator{hates: "/poison/"}, got.export })
	defer stop()
	w.sync(h)
	w.wait(h, "r1 to be good", good(1))
	got.expect(t, "http"+allSteps, "all"+allSteps, "web"+allSteps)

	w.mapping("web", "/web/") // the same version again is no change
	w.mapping("bad", "/poison/")
	got.expect(t, "bad rejected!: observed recorded compiled validated!")
	w.mapping("bad", "/cured/")
	got.expect(t, "bad"+allSteps)
}

func TestANewLeaderFinishesTheTraces(t *testing.T) {
	w, a, b, ofA, ofB := newWorld(t), newSaid(true), newSaid(false), newTraces(), newTraces()
	first, stopFirst := w.startWith("a", func(c *hub.Config) { c.Leadership, c.Trace = a, ofA.export })
	second, stopSecond := w.startWith("b", func(c *hub.Config) { c.Leadership, c.Trace, c.Snapshots = b, ofB.export, w.newSnapshots() })
	defer stopSecond()
	w.wait(second, "its start", func(hub.Inside) bool { return true })
	w.sync(first)
	w.wait(first, "r1 to be good", good(1))
	ofA.expect(t, "http"+allSteps, "all"+allSteps, "web"+allSteps)

	stopFirst()
	w.mapping("web", "/new/")
	w.wait(second, "the change", func(hub.Inside) bool { return true })
	b.set(func() { b.leading, b.leader = true, "b" })
	w.wait(second, "r2 to be good", good(2))
	ofB.expect(t, "web"+allSteps)
	if len(ofB) > 0 {
		t.Errorf("the new leader repeats a trace: %s", summary(<-ofB))
	}
}

// TestTracesOfWaitingChanges has a fleet without Envoys, in which nothing is ever served.
func TestTracesOfWaitingChanges(t *testing.T) {
	const maxTraced = 2048
	w, got := newWorld(t), newTraces()
	h, stop := w.startWith("a", func(c *hub.Config) { c.Trace, c.Announce = got.export, func(projector.SignedTarget) {} })
	defer stop()
	w.sync(h)
	w.wait(h, "a target", func(i hub.Inside) bool { return i.Fleet.Target.Revision == 1 })
	w.mapping("web", "/new/")
	got.expect(t, "web replaced: observed recorded compiled validated")

	for i := range maxTraced - 2 {
		w.mapping(fmt.Sprint("m", i), fmt.Sprintf("/m%d/", i))
	}
	got.expect(t, "http waiting: observed recorded compiled validated")
}
