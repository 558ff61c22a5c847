package fleet

import (
	"fmt"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Whereabouts says how far the version of an object that counts (the source's, or that of a hold) has come.
type Whereabouts struct {
	Served   bool              // every ring has it, and Envoys have proved that
	Good     bool              // it is promoted
	Revision uint64            // the first revision of the last ring that has it, if Served; else the one that serves Older
	Rings    []string          // the rings that have it, while it is not everywhere
	Rollout  uint64            // that carries it, or that it waits behind; or 0
	Older    *projector.Object // what the last ring has in its place; nil for nothing
	Why      string            // what it waits for, "" if Served
}

// basis is the state from which Progress finds versions.
type basis struct {
	state    *federation.State
	fleet    *federation.FleetState
	objects  *projector.State
	held     *federation.HeldVersions
	compiled projector.Fingerprint // of everything that is folded; zero while that is not compiled
}

// In returns the progress for copies of the state.
func (p Progress) In(s *federation.State, f *federation.FleetState, objects *projector.State, held *federation.HeldVersions) Progress {
	p.state, p.fleet, p.objects, p.held = s, f, objects, held
	return p
}

// everything returns how far the newest compile has come.
func (p Progress) everything() Whereabouts {
	f := p.fleet
	if f == nil {
		return Whereabouts{Why: "no hub is running"}
	}
	w, n := Whereabouts{}, f.NewestFull()
	switch r := f.Rollout(); {
	case r != nil:
		w.Rollout, w.Why = r.ID, fmt.Sprintf("rollout %d is in ring %s; see chancery rollout show", r.ID, r.Wave().Ring)
	case n != nil && n.Nacked != nil && f.Target.Revision == n.Revision:
		w.Why = fmt.Sprintf("an Envoy refused r%d: %s; see chancery get edges", n.Revision, n.Nacked.Message)
	case p.compiled.IsZero() || p.compiled != f.Target.Fingerprint:
		w.Why = "it is not rolled out yet; see chancery status"
	case f.Served < f.Target.Generation:
		w.Why = fmt.Sprintf("not every Envoy has proved that it serves r%d; see chancery get edges", f.Target.Revision)
	default:
		w.Served, w.Good, w.Revision = true, f.Promoted >= f.Target.Generation, f.Target.Revision
	}
	return w
}

// proved returns the newest revision that all rings were proved to serve, or nil.
func (p Progress) proved() *federation.RevisionState {
	n, _ := p.fleet.Target.Stable()
	for n > 0 && !p.fleet.Revision(n).Served {
		n--
	}
	return p.fleet.Revision(n)
}

// has reports whether a revision, which may be nil, has the version that counts.
func (p Progress) has(r *federation.RevisionState, k ledger.ObjectKey) bool {
	if r == nil {
		return false
	}
	instead, replaced := r.Held[k]
	if held, ok := p.held.Held(k); ok {
		return replaced && instead == federation.VersionOf(held.Object).Digest
	}
	o := p.objects.Served(k)
	_, kept := r.Kept[k]
	return o != nil && !replaced && !kept && r.Position >= o.Position
}

func (p Progress) firstServed(k ledger.ObjectKey, pos ledger.Position) *federation.RevisionState {
	for r := range p.fleet.Revisions.Since(pos) {
		if r.Served && r.Has(k, pos) {
			return r
		}
	}
	return nil
}

// Where returns how far the version of an object that counts has come.
func (p Progress) Where(k ledger.ObjectKey) Whereabouts {
	w := p.everything()
	if p.fleet == nil {
		return w
	}
	proved := p.proved()
	if p.has(proved, k) {
		w = Whereabouts{Served: true, Good: w.Good || p.has(p.fleet.Revision(p.fleet.LastGood), k), Revision: proved.Revision}
	}
	o := p.objects.Served(k)
	if _, held := p.held.Held(k); o == nil || held {
		return w
	}
	if first := p.firstServed(k, o.Position); w.Served && first != nil {
		w.Revision = first.Revision
	}
	if first := p.firstServed(k, o.FirstPosition); !w.Served && first != nil {
		w.Older, w.Revision = &projector.Object{Key: k, Position: o.FirstPosition}, first.Revision
	}
	return w
}

// Settings returns how far the newest settings have come.
func (p Progress) Settings() Whereabouts {
	w := p.everything()
	if w.Served || p.fleet == nil || p.state.Settings == nil {
		return w
	}
	if r := p.proved(); r != nil && r.Settings == p.state.SettingsOf(p.fleet).Digest() {
		return Whereabouts{Served: true, Good: r.Promoted, Revision: r.Revision}
	}
	return w
}

// Pending returns the keys whose versions are not served or not good. A key without a kind stands for the
// deletions of its cluster.
func (p Progress) Pending() (keys []ledger.ObjectKey) {
	if p.fleet == nil || p.everything().Good {
		return nil
	}
	for o := range p.objects.AllServed() {
		if !p.Where(o.Key).Good {
			keys = append(keys, o.Key)
		}
	}
	for _, c := range p.objects.Clusters() {
		keys = append(keys, ledger.ObjectKey{Cluster: c.Cluster})
	}
	return keys
}
