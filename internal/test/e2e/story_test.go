package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
)

// committed returns the Mapping changed as a GitOps controller applies it: with
// the commit that it is of, and to a service.
func committed(commit, service string, more ...string) string {
	text := Mapping("changed", "changed.example.com", "/x/", service+":8080", more...)
	return strings.Replace(text, "metadata: {name: changed, namespace: default}",
		"metadata: {name: changed, namespace: default, labels: {app: shop}, annotations: {example.com/commit: '"+commit+"'}}", 1)
}

// story is a pair whose changed Mapping comes from a source that never rests,
// beside routes that others change all the time.
type story struct {
	*pair
	noise  Route   // its backend sees how often it was changed
	edits  int     // of noise
	asides []Route // what the rollback must not touch
}

func startStory(t *testing.T) *story {
	t.Helper()
	p := newPair(t)
	s := &story{
		pair:  p,
		noise: Route{Name: "noise", Host: "steady.example.com", Path: "/noise/", Expect: []string{"steady"}},
	}
	s.Write("east", "changed.yaml", committed("c1", "v1"))
	s.edit()
	s.begin()
	s.Served(s.noise)
	s.good("changed", "noise")
	s.asides = []Route{s.steady, s.noise}
	return s
}

// edit changes an object that has nothing to do with the rest.
func (s *story) edit() {
	s.edits++
	s.Write("east", "noise.yaml", s.edition())
}

// edition is noise as the last edit has it.
func (s *story) edition() string {
	return Mapping("noise", "steady.example.com", "/noise/", "steady:8080", fmt.Sprintf("rewrite: /count/%d/", s.edits))
}

// edited waits until the last edit is served.
func (s *story) edited() {
	s.TB.Helper()
	s.Eventually("the last edit is served", func() error {
		o := s.Get(s.noise)
		if n := counted(o); n != s.edits {
			return fmt.Errorf("edit %d of %d, %s", n, s.edits, o.Answer())
		}
		return nil
	})
}

// recordedWith waits until the ledger has the Mapping changed with the text.
func (s *story) recordedWith(text string) {
	s.TB.Helper()
	s.Eventually("recorded with "+text, func() error { return s.recordedAs("changed", text) })
}

// rollback rolls back and returns the hold.
func (s *story) rollback(args ...string) httpapi.Hold {
	s.TB.Helper()
	began := time.Now()
	s.command(append([]string{"rollback", "--yes", "--reason", "5xx spike"}, args...)...)
	s.TB.Logf("chancery rollback %s took %s", strings.Join(args, " "), time.Since(began).Round(time.Millisecond))
	st := s.MustStatus()
	if len(st.Holds) != 1 || st.Holds[0].Kind != "object" {
		s.TB.Fatalf("after a rollback the holds are %+v", st.Holds)
	}
	return st.Holds[0]
}

// released waits until nothing is held any more.
func (s *story) released() {
	s.TB.Helper()
	s.Eventually("nothing is held", func() error {
		st, err := s.Status()
		if err == nil && len(st.Holds) > 0 {
			err = fmt.Errorf("held: %+v", st.Holds)
		}
		return err
	})
}

// told fails the test unless events of a type say all of the texts, in some
// event each.
func (s *story) told(kind string, texts ...string) {
	s.TB.Helper()
	c, err := s.Client()
	must(s.TB, err)
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	l, err := c.History(ctx, url.Values{"type": {kind}, "limit": {"1000"}})
	must(s.TB, err)
	var said []string
	for _, e := range l.Items {
		said = append(said, fmt.Sprintf("%s by %s (%s): %s", e.Summary, e.By, e.BySource, e.Reason))
	}
	for _, text := range texts {
		if !strings.Contains(strings.Join(said, "\n"), text) {
			s.TB.Errorf("history of %s does not say %q:\n%s", kind, text, strings.Join(said, "\n"))
		}
	}
}

// TestRollbackStory: a bad change comes from a source that applies it again and
// again; the rollback stays in effect until the source is fixed.
func TestRollbackStory(t *testing.T) {
	t.Parallel()
	s := startStory(t)
	load := s.StartLoad(100, 2, s.asides...)

	s.Write("east", "changed.yaml", committed("c2", "v2"))
	s.Served(expecting(s.changed, "v2"))
	before := s.MustStatus()

	// The plan says what it will do, and does nothing.
	plan := s.command("rollback", "--dry-run")
	for _, text := range []string{"spec.service", "v2:8080", "v1:8080", "Mapping.getambassador.io/default/changed", "1 edge with 1 Envoy"} {
		if !strings.Contains(plan, text) {
			t.Errorf("the plan does not say %q:\n%s", text, plan)
		}
	}
	if st := s.MustStatus(); len(st.Holds) != 0 || st.Target.Generation != before.Target.Generation {
		t.Fatalf("after a dry run: holds %+v, generation %d", st.Holds, st.Target.Generation)
	}

	began := time.Now()
	hold := s.rollback()
	s.Served(s.changed)
	t.Logf("the rollback was in effect after %s", time.Since(began).Round(time.Millisecond))
	st := s.InSync()
	if st.Target.Revision <= before.Target.Revision {
		t.Errorf("r%d is served after r%d: a rollback is a new revision", st.Target.Revision, before.Target.Revision)
	}
	if !strings.Contains(st.Sentence, "in sync, 1 hold") {
		t.Errorf("status says %q", st.Sentence)
	}
	o, err := s.Object("east", "Mapping", "changed")
	must(t, err)
	if o.State != "held" || o.Serving == "" {
		t.Errorf("the object is %s, serving %q", o.State, o.Serving)
	}
	if text := s.command("get", "mapping", "changed"); !strings.Contains(text, hold.ID) {
		t.Errorf("get does not name %s:\n%s", hold.ID, text)
	}

	// It stays: against new commits of the same, unrelated fields of it, 100 edits
	// of others, and a serve that was killed.
	held := s.StartLoad(100, 2, s.changed)
	for i := range Count(10, 40) {
		s.Write("east", "changed.yaml", committed(fmt.Sprintf("d%d", i), "v2"))
		for range 10 {
			s.edit()
			load.More(2)
		}
		s.recordedWith(fmt.Sprintf("d%d", i))
	}
	s.edited()
	s.Write("east", "changed.yaml", committed("e1", "v2", "timeout_ms: 7000"))
	s.recordedWith("7000")
	s.edit()
	s.edited()
	s.Kill()
	s.Start()
	s.Ready()
	s.edit()
	s.edited()
	held.More(100)
	held.Stop()
	if st := s.MustStatus(); len(st.Holds) != 1 || st.Holds[0].ID != hold.ID || st.Holds[0].Held != 1 {
		t.Errorf("in the end the holds are %+v", st.Holds)
	}
	if text := s.command("hold", "show", hold.ID); !strings.Contains(text, "5xx spike") || !strings.Contains(text, "spec.service") {
		t.Errorf("hold show:\n%s", text)
	}

	// The fix ends it.
	s.Write("east", "changed.yaml", committed("f1", "steady"))
	s.Served(expecting(s.changed, "steady"))
	s.released()
	if st := s.InSync(); strings.Contains(st.Sentence, "hold") {
		t.Errorf("status says %q", st.Sentence)
	}
	load.Stop()

	s.told("hold", hold.ID, "5xx spike", "(operator)")
	s.told("release", hold.ID, "edited")
	story := s.command("history", "mapping/changed", "--limit", "1000")
	if n := strings.Count(story, " put "); n < 10 {
		t.Errorf("history has %d versions of the Mapping:\n%s", n, story)
	}
	s.command("verify")
}

// TestRollbackToTheSource: going back in the source ends the hold as well.
func TestRollbackToTheSource(t *testing.T) {
	t.Parallel()
	s := startStory(t)
	target := s.MustStatus().Target.Revision
	s.Write("east", "changed.yaml", committed("c2", "v2"))
	s.Served(expecting(s.changed, "v2"))
	for range 5 {
		s.edit()
	}
	s.edited()
	s.rollback("--to", fmt.Sprintf("r%d", target), "mapping/changed")
	s.Served(s.changed)
	s.edited() // others' later changes survive
	s.Write("east", "changed.yaml", committed("c3", "v1"))
	s.released()
	s.Served(s.changed)
	s.told("release", "source")

	// By hand: what is released is what the source has.
	s.Write("east", "changed.yaml", committed("c4", "v2"))
	s.Served(expecting(s.changed, "v2"))
	hold := s.rollback()
	s.Served(s.changed)
	s.command("hold", "release", hold.ID, "--reason", "let it be")
	s.Served(expecting(s.changed, "v2"))
	s.told("release", hold.ID, "let it be")
	if _, talk, code := s.Run("rollback", "--yes", "--reason", "again", "host/none"); code != 5 && code != 1 {
		t.Errorf("a rollback of what is not there ended with %d: %s", code, talk)
	}
}

// TestADeletedHost: a team deletes its Host by accident.
func TestADeletedHost(t *testing.T) {
	t.Parallel()
	s := startStory(t)
	s.Write("east", "own.yaml", Host("own", "own.example.com", ""))
	s.Write("east", "own-mapping.yaml", Mapping("own", "own.example.com", "/", "v1:8080"))
	own := Route{Name: "own", Host: "own.example.com", Path: "/", Expect: []string{"v1"}}
	s.Served(own)
	s.good("own")
	load := s.StartLoad(100, 2, s.asides...)
	s.Remove("east", "own.yaml")
	s.Gone(own)
	s.edit()
	s.edited()

	// A Host that is there again is asked about.
	out, talk, code := s.Run("rollback", "--yes", "--reason", "it was an accident", "host/own")
	if code != 5 || !strings.Contains(talk, "--consent") {
		t.Errorf("a rollback that exposes a host without consent ended with %d:\n%s%s", code, out, talk)
	}
	s.command("rollback", "--yes", "--consent", "--reason", "it was an accident", "host/own")
	s.Served(own)
	s.edit()
	s.edited()
	s.Served(own)

	s.Write("east", "own.yaml", Host("own", "own.example.com", ""))
	s.released()
	back := s.StartLoad(100, 2, own)
	back.More(50)
	back.Stop()
	load.Stop()
	s.told("hold", "it was an accident")
}

// TestRollbackDuringARollout: while new revisions come all the time, a rollback
// takes effect and stays.
func TestRollbackDuringARollout(t *testing.T) {
	t.Parallel()
	s := startStory(t)
	load := s.StartLoad(100, 2, s.asides...)
	for range Count(2, 20) {
		s.Write("east", "changed.yaml", committed("bad", "v2"))
		s.Eventually("the bad change is on its way", func() error {
			st, err := s.Status()
			switch {
			case err != nil:
				return err
			case st.Newest == 0 || st.Target == nil:
				return errors.New("no revision")
			}
			return s.recordedAs("changed", "v2:8080")
		})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			tick := time.NewTicker(10 * time.Millisecond)
			defer tick.Stop()
			for {
				select {
				case <-ctx.Done():
					return
				case <-tick.C:
					s.edits++
					if err := replace(s.ClusterPath("east", "noise.yaml"), s.edition()); err != nil {
						t.Error(err)
						return
					}
				}
			}
		}()
		began := time.Now()
		s.rollback("mapping/changed")
		s.Served(s.changed)
		t.Logf("in effect after %s", time.Since(began).Round(time.Millisecond))
		held := s.StartLoad(100, 2, s.changed)
		held.More(100)
		held.Stop()
		cancel()
		<-done
		s.edited()
		s.Write("east", "changed.yaml", committed("good", "v1"))
		s.recordedWith("v1:8080")
		s.released()
		s.Served(s.changed)
		s.edit()
		s.edited()
		s.good("noise")
	}
	load.Stop()
}

// TestFreeze: nothing new is served of a namespace, and then all of it.
func TestFreeze(t *testing.T) {
	t.Parallel()
	s := startStory(t)
	load := s.StartLoad(100, 2, s.asides...)
	s.command("freeze", "-n", "default", "--reason", "the sale")
	frozen := s.StartLoad(100, 2, s.changed)
	s.Write("east", "changed.yaml", committed("c2", "v2"))
	s.recordedWith("c2")
	before := counted(s.Get(s.noise))
	for range 3 {
		s.edit()
	}
	s.Eventually("the queue is 2 objects long", func() error {
		st, err := s.Status()
		if err != nil {
			return err
		}
		if len(st.Holds) != 1 || st.Holds[0].Kind != "freeze" || st.Holds[0].Held != 2 {
			return fmt.Errorf("holds %+v", st.Holds)
		}
		return nil
	})
	s.Kill()
	s.Start()
	s.Ready()
	frozen.More(100)
	frozen.Stop()
	if n := counted(s.Get(s.noise)); n != before {
		t.Errorf("edit %d is served, %d was when it froze", n, before)
	}
	if text := s.command("hold", "ls"); !strings.Contains(text, "namespace default") || !strings.Contains(text, "the sale") {
		t.Errorf("hold ls:\n%s", text)
	}
	s.command("unfreeze", "--reason", "over")
	s.Served(expecting(s.changed, "v2"))
	s.edited()
	load.Stop()
	s.told("hold", "freeze", "the sale")
	if _, talk, code := s.Run("unfreeze", "--reason", "over"); code != 5 {
		t.Errorf("an unfreeze with nothing frozen ended with %d: %s", code, talk)
	}
}
