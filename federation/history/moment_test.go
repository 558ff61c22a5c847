package history_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
)

func contextOf(t fataler) context.Context {
	if c, ok := t.(interface{ Context() context.Context }); ok {
		return c.Context()
	}
	return context.Background()
}

func TestParseRef(t *testing.T) {
	for in, want := range map[string]history.Ref{
		"r12": {Revision: 12}, "position:7": {Position: 7}, "2026-11-25T14:03:00Z": {Time: time.Date(2026, 11, 25, 14, 3, 0, 0, time.UTC)}, "before-sale": {Label: "before-sale"},
		"release": {Label: "release"},
	} {
		got, err := history.ParseRef(in)
		if err != nil || got != want || got.String() != in {
			t.Errorf("%s is %+v (%s), %v", in, got, got, err)
		}
	}
	for _, in := range []string{"", "r0", "position:0", "position:x", "14:03", "Upper", "r12345678901234567890123", "-x", strings.Repeat("a", 64)} {
		if got, err := history.ParseRef(in); err == nil {
			t.Errorf("%q is %+v", in, got)
		}
	}
}

// TestMoments: each moment has the objects, the decisions and the proofs that
// were recorded until then.
func TestMoments(t *testing.T) {
	w := newTestWorld(t)
	w.revise("web", "/one/")
	one, at := w.revisions(), w.at
	w.revise("web", "/two/")
	w.put("Mapping", "api", `{"hostname":"*","prefix":17}`, "mallory")
	w.settle()
	if _, err := w.hub.Do(t.Context(), command.Request{Actor: ledger.Actor{Name: "op"}, Rollback: &command.RollbackRequest{Pin: true, To: one}}); err != nil {
		t.Fatal(err)
	}
	var fleet federation.FleetState
	w.wait("the pin to be served", func(i hub.Inside) bool {
		fleet = *i.Fleet
		return i.Fleet.Target.Revision == one && i.Fleet.Served == i.Fleet.Target.Generation
	})
	open := func(s string) *history.Moment {
		t.Helper()
		ref, err := history.ParseRef(s)
		if err != nil {
			t.Fatal(err)
		}
		p, err := ref.Find(w, &fleet, nil)
		if err != nil {
			t.Fatal(err)
		}
		m, err := history.Open(w, federation.DefaultFleet, p, nil)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	prefix := func(m *history.Moment) string {
		o := m.Basis.Objects.Get(key("Mapping", "web"))
		for _, p := range []string{"/web/", "/one/", "/two/"} {
			if o != nil && strings.Contains(string(o.Raw), `"`+p+`"`) {
				return p
			}
		}
		return ""
	}
	for s, want := range map[string]string{"r1": "/web/", history.Ref{Revision: one}.String(): "/one/", history.Ref{Time: at}.String(): "/one/", history.Ref{Position: w.Size()}.String(): "/two/"} {
		m := open(s)
		if got := prefix(m); got != want {
			t.Errorf("as of %s the prefix is %s, want %s", s, got, want)
		}
		if m.Revision > 0 && (!m.Exact || m.Result.Snapshot.Fingerprint() != m.Newest.Fingerprint) {
			t.Errorf("%s is compiled to %s, want %s", s, m.Result.Snapshot.Fingerprint().Short(), m.Newest.Fingerprint.Short())
		}
	}
	last := open(history.Ref{Position: w.Size()}.String())
	if p := last.Fleet.Pinned(); p == nil || p.Revision != one {
		t.Errorf("the pin is %+v", p)
	}
	if r, ok := last.Compiler.Report(key("Mapping", "api")); !ok || r.State != "rejected" {
		t.Errorf("the report on api is %+v", r)
	}
	for _, s := range []string{"r999", "position:99999", "nobody", "2001-01-01T00:00:00Z"} {
		ref, err := history.ParseRef(s)
		if err != nil {
			t.Fatal(err)
		}
		var none *history.NoRevisionError
		if _, err := ref.Find(w, &fleet, nil); !errors.Is(err, history.ErrNoMoment) && !errors.As(err, &none) {
			t.Errorf("%s: %v", s, err)
		}
	}
}

// TestAMomentAfterABadEdit has the last good version, although no revision names it.
func TestAMomentAfterABadEdit(t *testing.T) {
	w := newTestWorld(t)
	good := w.mapping("web", "/one/")
	w.wait("the edit to be promoted", func(i hub.Inside) bool {
		r, o := i.Fleet.Revision(i.Fleet.LastGood), i.Objects.Get(key("Mapping", "web"))
		return r != nil && o.Digest == good && r.Position >= o.Position
	})
	w.put("Mapping", "web", `{"hostname":"*","prefix":17}`, "mallory")
	m, err := history.Open(w, federation.DefaultFleet, history.Point{Position: w.Size()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if r, _ := m.Compiler.Report(key("Mapping", "web")); r.Serving != good || m.Result.Snapshot.Fingerprint() != m.Newest.Fingerprint {
		t.Errorf("the moment is not what r%d served: %+v", m.Newest.Revision, r)
	}
}
