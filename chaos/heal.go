package chaos

import (
	"fmt"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/projector"
)

// The bounds of each wait after the faults have ended.
const (
	healSteps = 400_000
	healTime  = 6 * time.Minute // messages are late by up to two, and a collector lists everything again after one
)

// heal ends all faults, and checks I12 and then I6.
func (w *world) heal() {
	if w.violation != nil {
		return
	}
	w.calm = true
	w.note("the faults end")
	for _, s := range w.clusters {
		s.mend()
	}
	if r := w.fleets[0].repository; r != nil {
		r.mend()
	}
	waited := w.neglect()
	if why := w.await(w.unsettled); why != "" {
		w.noteWhere()
		w.violate(I6, "not converged %s after the faults ended: %s", healTime, why)
	}
	if waited != "" {
		w.violate(I12, "%s", waited)
	}
	if w.violation == nil && !w.ended() {
		w.truth.final()
		w.note("converged")
	}
}

// await runs until unsettled returns "". If that takes too long, it returns the last answer.
func (w *world) await(unsettled func() string) string {
	until, limit := w.now+healTime, w.stats.Steps+healSteps
	for w.violation == nil && !w.ended() {
		for i := 0; i < 64 && w.violation == nil; i++ {
			w.step()
		}
		if why := unsettled(); why == "" || w.now > until || w.stats.Steps > limit {
			return why
		}
	}
	return ""
}

// neglect lets all teams of a cluster change at once, while operators neither approve nor resume the rollouts of one,
// and the noisy team goes on making mistakes. The changes of all other teams of the fleet must be served. If they are
// not, it says which is missing.
func (w *world) neglect() string {
	f := w.fleets[w.rng.IntN(len(w.fleets))]
	if f.rings == 0 {
		return ""
	}
	// A new Host can take over requests from a route for all hostnames, and then needs the routes of every team.
	w.await(f.unanchored)
	s := f.members[0]
	w.neglected = projector.Place{Cluster: s.cluster, Namespace: teams[0]}
	w.note("operators neglect %s", w.neglected)
	for _, team := range teams {
		s.write(slot{team, "mapping-0"}, true)
	}
	s.look(false)
	s.makeNoise()
	why := w.await(func() string { return f.unserved(w.independent) })
	if slices.ContainsFunc(f.state().UnderWay(), w.neglects) {
		w.stats.Overtaken++
	}
	if why != "" {
		w.noteWhere()
		why = fmt.Sprintf("%s, for as long as a rollout of %s waited", why, w.neglected)
	}
	w.neglected = projector.Place{}
	return why
}

// unanchored names a cluster whose Listener and Host do not work in the last ring, or returns "".
func (f *fleetModel) unanchored() string {
	for _, s := range f.members {
		if !f.w.routesIn(f.state().Target.Fingerprint).anchored(s.cluster) {
			return string(s.cluster)
		}
	}
	return ""
}

// makeNoise lets the noisy team change for as long as a team is neglected.
func (s *cluster) makeNoise() {
	s.w.after(s.w.between(time.Second, 6*time.Second), "noise "+string(s.cluster), func() {
		if s.w.neglected.Cluster != "" {
			s.write(slot{noisy, "mapping-1"}, false)
			s.look(false)
			s.makeNoise()
		}
	})
}

// independent reports whether the changes of a team must be served while another is neglected.
func (w *world) independent(s *cluster, team string) bool {
	return s.cluster != w.neglected.Cluster || team != noisy && team != w.neglected.Namespace
}

// unserved names a Mapping of the selected teams that has no mistake, and that an Envoy does not serve as it is in the
// directory. It returns "" if there is none.
func (f *fleetModel) unserved(selects func(s *cluster, team string) bool) string {
	for _, s := range f.members {
		if !s.up {
			return fmt.Sprintf("the collector of %s is stopped", s.cluster)
		}
		for _, team := range f.teams() {
			if !selects(s, team) {
				continue
			}
			for _, name := range []string{"mapping-0", "mapping-1"} {
				if why := s.unserved(slot{team, name}); why != "" {
					return why
				}
			}
		}
	}
	return ""
}

func (s *cluster) unserved(of slot) string {
	k, want := asOne(s.w.routeKey(s.cluster, of)), route{}
	if file := s.files[of]; file != nil {
		spec := file.spec()
		serial, _ := spec["timeout_ms"].(int)
		path, _ := spec["prefix"].(string)
		if serial == 0 || path == "" || spec["rewrite"] != string(flawless) {
			return ""
		}
		want = route{key: k, serial: serial, path: path, flaw: flawless}
	}
	for _, e := range s.fleet.edges {
		got, _ := s.w.routesIn(e.envoy.serves).of(k)
		behind := e.proved == projector.Nacked && s.w.neglected.Cluster != "" // the neglected team may be the one to mend that
		if got != want && !behind {
			return fmt.Sprintf("the Envoy of %s serves version %d of %s, and the directory has %d", e.name, got.serial, k, want.serial)
		}
	}
	return ""
}

// noteWhere writes to the trace where everything is that can wait for something else.
func (w *world) noteWhere() {
	for _, p := range w.procs {
		w.note("%s (up %v, leads %v): %d records, %+v", p.name, p.up, p.leads(), p.disk.Size(), p.disk.state())
	}
	for _, s := range w.clusters {
		if s.core != nil {
			epoch, claimed := s.core.Epoch()
			trimmed := s.disk.state.Trimmed
			w.note("%s: epoch %d (its own %v), %d items, recorded to %d/%d",
				s.instance, epoch, claimed, len(s.disk.items), trimmed.Epoch, trimmed.N)
		}
	}
	if leader := w.leader(); leader != nil {
		for _, f := range w.fleets {
			leader.noteProgress(f)
		}
	}
}

// unsettled says what has not converged, or returns "" if everything has.
func (w *world) unsettled() string {
	if !w.isWhole() {
		return "not every hub has a vote"
	}
	for _, p := range w.procs {
		if why := p.unsettled(); why != "" {
			return why
		}
	}
	for _, s := range w.clusters {
		if why := s.unsettled(); why != "" {
			return why
		}
	}
	for _, f := range w.fleets {
		if why := f.unsettled(); why != "" {
			return fmt.Sprintf("fleet %s: %s", f.name, why)
		}
	}
	return ""
}

func (f *fleetModel) unsettled() string {
	leader := f.w.leader()
	if leader == nil || !leader.decides() {
		return "nobody leads"
	}
	state := f.state()
	v, _ := leader.core.View(f.name)
	switch {
	case leader.core.State().Position != f.w.truth.Size() || v.Unsent > 0 || v.Core == nil || !v.Core.UpToDate():
		return leader.instance + " has not folded everything"
	case len(state.UnderWay()) > 0:
		r := state.UnderWay()[0]
		return fmt.Sprintf("rollout %d of %s is %s in ring %s", r.ID, r.Tenant, r.State, r.Wave().Ring)
	case len(f.releasable()) > 0:
		return "a hold is in force"
	}
	for _, e := range f.edges {
		if why := e.unsettled(); why != "" {
			return why
		}
	}
	return f.unserved(func(*cluster, string) bool { return true })
}
