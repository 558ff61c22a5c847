package hub

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/fleet"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// ReportsSender sends reports to the collector of a cluster.
type ReportsSender interface {
	// Send sends reports on objects: all of them, or those that changed. After an error the
	// collector may have received nothing.
	Send(term uint64, cluster ledger.ClusterName, full bool, items []json.RawMessage) error
	// Beat says that there is nothing new.
	Beat(term uint64, cluster ledger.ClusterName) error
}

// Reporter reports to collectors what became of their objects. It sends only changes. A collector
// that starts or has missed something requests a full set. For Mappings, the Reporter says whether
// they are served, as Emissary does; for other objects it reports only problems. Its memory is
// limited by the number of objects with reports.
//
// Set it in Config.Reporter of a hub. It sends only while that hub decides.
type Reporter struct {
	sender ReportsSender
	log    *slog.Logger
	wake   chan struct{}

	mu       sync.Mutex
	term     uint64 // guarded by mu; 0 while this hub does not decide
	clusters map[ledger.ClusterName]*outgoing
}

// outgoing has the reports for one cluster.
type outgoing struct {
	wanted map[ledger.ObjectKey]projector.ObjectStatus
	dirty  map[ledger.ObjectKey]projector.ObjectState // not sent yet; the state of what is dropped
	full   bool                                       // all is to be sent
}

// The minimum interval between reports of changes, and the interval of beats when there are none.
const (
	reportsEvery = 100 * time.Millisecond
	beatEvery    = 5 * time.Second
)

// NewReporter returns a reporter without reports.
func NewReporter(sender ReportsSender, log *slog.Logger) *Reporter {
	return &Reporter{sender: sender, log: log, wake: make(chan struct{}, 1), clusters: map[ledger.ClusterName]*outgoing{}}
}

// Asked processes a collector's request for a full set. It does not block.
func (r *Reporter) Asked(c ledger.ClusterName) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.clusters[c]; t != nil { // else nothing is known yet; a full set comes by itself
		t.full = true
		r.nudge()
	}
}

func (r *Reporter) nudge() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Run sends reports until ctx ends.
func (r *Reporter) Run(ctx context.Context) {
	beat := time.NewTicker(beatEvery)
	defer beat.Stop()
	pause := time.NewTimer(reportsEvery)
	defer pause.Stop()
	failing := false
	for {
		var err error
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
			err = r.flush()
			pause.Reset(reportsEvery)
			select {
			case <-ctx.Done():
				return
			case <-pause.C:
			}
		case <-beat.C:
			if err = r.flush(); err == nil { // what an error left is sent now
				err = r.beat()
			}
		}
		if (err != nil) != failing {
			if failing = err != nil; failing {
				r.log.WarnContext(ctx, "cannot send reports; retrying", slog.Any("err", err))
			} else {
				r.log.InfoContext(ctx, "sending reports works again")
			}
		}
	}
}

// flush sends what is due. It encodes without the lock: the hub does not wait.
func (r *Reporter) flush() error {
	type parcel struct {
		cluster  ledger.ClusterName
		full     bool
		statuses []projector.ObjectStatus
	}
	var parcels []parcel
	r.mu.Lock()
	term := r.term
	if term != 0 {
		for c, t := range r.clusters {
			p := parcel{cluster: c, full: t.full}
			if t.full {
				p.statuses = slices.Collect(maps.Values(t.wanted))
			} else {
				for k, state := range t.dirty {
					s, ok := t.wanted[k]
					if !ok {
						s = projector.ObjectStatus{ObjectReport: projector.ObjectReport{Object: k, State: state}, Gone: true}
					}
					p.statuses = append(p.statuses, s)
				}
			}
			if p.full || len(p.statuses) > 0 {
				parcels = append(parcels, p)
			}
			t.full, t.dirty = false, map[ledger.ObjectKey]projector.ObjectState{}
		}
	}
	r.mu.Unlock()
	var failed error
	for _, p := range parcels {
		if err := r.send(term, p.cluster, p.full, p.statuses); err != nil {
			failed = err
			r.mu.Lock()
			if t := r.clusters[p.cluster]; t != nil {
				t.full = true
			}
			r.mu.Unlock()
		}
	}
	return failed
}

func (r *Reporter) send(term uint64, c ledger.ClusterName, full bool, statuses []projector.ObjectStatus) error {
	slices.SortFunc(statuses, func(a, b projector.ObjectStatus) int { return a.Object.Compare(b.Object) })
	items := make([]json.RawMessage, len(statuses))
	for i, s := range statuses {
		b, err := json.Marshal(s)
		if err != nil {
			return fmt.Errorf("report on %s: %w", s.Object, err)
		}
		items[i] = b
	}
	return r.sender.Send(term, c, full, items)
}

func (r *Reporter) beat() error {
	r.mu.Lock()
	term, clusters := r.term, slices.Collect(maps.Keys(r.clusters))
	r.mu.Unlock()
	if term == 0 {
		return nil
	}
	for _, c := range clusters {
		if err := r.sender.Beat(term, c); err != nil {
			return err
		}
	}
	return nil
}

// begin forgets everything: this hub decides in a term, or with 0 no longer.
func (r *Reporter) begin(term uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.term, r.clusters = term, map[ledger.ClusterName]*outgoing{}
}

// knows returns what is to be said to a cluster. The caller holds mu.
func (r *Reporter) knows(c ledger.ClusterName) *outgoing {
	t := r.clusters[c]
	if t == nil {
		t = &outgoing{wanted: map[ledger.ObjectKey]projector.ObjectStatus{}, dirty: map[ledger.ObjectKey]projector.ObjectState{}, full: true}
		r.clusters[c] = t
		r.nudge()
	}
	return t
}

// about makes sure that clusters are told, if only that there is nothing to say,
// and returns what something is said of.
func (r *Reporter) about(clusters []ledger.ClusterName) []ledger.ObjectKey {
	r.mu.Lock()
	defer r.mu.Unlock()
	var keys []ledger.ObjectKey
	for _, c := range clusters {
		keys = slices.AppendSeq(keys, maps.Keys(r.knows(c).wanted))
	}
	return keys
}

// put says something of an object, unless it is what is said already.
func (r *Reporter) put(s projector.ObjectStatus) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.knows(s.Object.Cluster)
	if was, ok := t.wanted[s.Object]; ok && sameStatus(was, s) {
		return
	}
	t.wanted[s.Object] = s
	t.dirty[s.Object] = s.State
	r.nudge()
}

// drop says nothing of an object any more but its state, "" for one that is
// gone.
func (r *Reporter) drop(k ledger.ObjectKey, state projector.ObjectState) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.knows(k.Cluster)
	if _, ok := t.wanted[k]; !ok {
		return
	}
	delete(t.wanted, k)
	t.dirty[k] = state
	r.nudge()
}

func sameStatus(a, b projector.ObjectStatus) bool {
	return slices.EqualFunc(a.Findings, b.Findings, func(x, y projector.Finding) bool {
		same := x.Other == y.Other || x.Other != nil && y.Other != nil && *x.Other == *y.Other
		return same && x.Code == y.Code && x.Severity == y.Severity && x.Path == y.Path && x.Message == y.Message
	}) && a.State == b.State && a.Digest == b.Digest && a.Serving == b.Serving && a.APIVersion == b.APIVersion && a.UID == b.UID &&
		a.Generation == b.Generation && a.At.Equal(b.At) && a.More == b.More && a.Delivery == b.Delivery && a.Older == b.Older &&
		a.Revision == b.Revision && a.Fingerprint == b.Fingerprint && a.Since.Equal(b.Since) && a.Why == b.Why &&
		(a.Hold == nil) == (b.Hold == nil) && (a.Hold == nil || *a.Hold == *b.Hold)
}

// reporting is how far the hub's goroutine, which owns it, has told the
// reporter about a fleet.
type reporting struct {
	reporter *Reporter
	core     *fleet.Core
	fleet    *federation.FleetState
	compiled *fleet.Compiled                // that was told of
	pending  map[ledger.ObjectKey]time.Time // not served yet, and since when
	due      time.Time                      // when the first of pending is told to be waiting; zero for none
	progress progress                       // that was told of
	holds    reportedHolds
	findings *edgeFindings // that were reported
}

// progress is what the delivery of all objects depends on.
type progress struct {
	generation, served, nacked uint64
	pins                       string
	lost                       bool // the newest compile waits for approval
}

// waitPatience is how long a valid object may be on its way before its cluster
// is told that it waits: most are served long before, and need no word of it.
const waitPatience = 5 * time.Second

// report tells the reporter what there is to say since the last call.
func (h *Hub) report(views []install.View, now time.Time) {
	if h.cfg.Reporter == nil {
		return
	}
	if term := h.core.Term(); term != h.reported {
		h.cfg.Reporter.begin(term)
		h.reported = term
		for _, f := range h.fleets {
			f.reporting = nil
		}
	}
	for _, v := range views {
		f := h.fleets[v.Fleet.Name]
		if h.reported == 0 || v.Following || f == nil || h.core.Fleet(v.Fleet.Name).Compiled() == nil {
			continue
		}
		if f.reporting == nil {
			f.reporting = &reporting{reporter: h.cfg.Reporter, pending: map[ledger.ObjectKey]time.Time{}}
		}
		f.reporting.core, f.reporting.fleet = h.core.Fleet(v.Fleet.Name), v.Fleet
		f.reporting.report(v, h.findings, now)
		f.reporting.reportHolds(&h.declined)
	}
}

// report tells the reporter what there is to say of a fleet. Its cost is that of what
// changed; all objects are looked at when this hub begins to decide and when a hold
// begins or ends.
func (r *reporting) report(v install.View, findings *edgeFindings, now time.Time) {
	var found []ledger.ObjectKey // whose findings from edges may have changed
	if findings != r.findings {
		found = slices.Concat(r.findings.objects(), findings.objects())
		r.findings = findings
	}
	was, before, compiled, is := r.compiled, r.progress, r.core.Compiled(), progressOf(v)
	r.compiled, r.progress = compiled, is
	for _, k := range found {
		if v.State.FleetOf(k.Cluster) == v.Fleet.Name && r.core.Objects.Get(k) != nil {
			r.reportObject(k, now)
		}
	}
	switch {
	case was == nil, before.pins != is.pins:
		for _, k := range r.reporter.about(v.State.ClustersOf(v.Fleet.Name)) {
			r.reportObject(k, now)
		}
		for o := range r.core.Objects.All() {
			r.reportObject(o.Key, now)
		}
	case was != compiled:
		for _, k := range compiled.Changed {
			r.reportObject(k, now)
		}
		fallthrough
	case before != is, !r.due.IsZero() && !now.Before(r.due):
		for k := range r.pending {
			r.reportObject(k, now)
		}
	case len(found) == 0:
		return
	}
	r.due = time.Time{}
	for _, since := range r.pending {
		if at := since.Add(waitPatience); at.After(now) && (r.due.IsZero() || at.Before(r.due)) {
			r.due = at
		}
	}
}

func progressOf(v install.View) progress {
	f := v.Fleet
	is := progress{generation: f.Target.Generation, served: f.Served, lost: v.Lost != nil}
	for _, hold := range f.Holds {
		is.pins += fmt.Sprintf("%s %d ", hold.ID, hold.Until.Unix())
	}
	if n := f.NewestFull(); n != nil && n.Nacked != nil {
		is.nacked = n.Revision
	}
	return is
}

// reportObject reports the status of one object.
func (r *reporting) reportObject(k ledger.ObjectKey, now time.Time) {
	rep, known := r.compiled.Report(k)
	rep = r.findings.addTo(rep)
	o := r.core.Objects.Get(k)
	switch {
	case fleet.IsHold(k):
		return // see reportHolds
	case !known || o == nil:
		delete(r.pending, k)
		r.reporter.drop(k, "")
		return
	case rep.Digest != o.Digest:
		return // it is told of once that version is compiled
	case !rep.SaysSomething() && (rep.State == projector.Ignored || k.Group == ""):
		// It is another's, or surroundings of what is configured, such as a Service.
		delete(r.pending, k)
		r.reporter.drop(k, rep.State)
		return
	}
	s := projector.ObjectStatus{ObjectReport: rep, UID: o.UID, Generation: o.Generation, At: o.Time}
	if stored := r.core.Objects.Get(kinds.All.Carrier(k)); stored != nil {
		s.APIVersion, s.UID = apiVersionOf(stored.Raw), stored.UID
	}
	if rep.State != projector.Rejected || !rep.Serving.IsZero() {
		r.deliver(o, &s)
	}
	if s.Delivery != projector.Waiting {
		delete(r.pending, k)
	} else {
		since, waits := r.pending[k]
		if !waits {
			since = now
			r.pending[k] = now
		}
		if rep.State == projector.Accepted && now.Sub(since) < waitPatience {
			return // it is on its way
		}
	}
	hasStatus := kinds.All.Of(k).Status && !projector.Embedded(k)
	if s.Delivery == projector.Delivered && !rep.SaysSomething() && !hasStatus {
		r.reporter.drop(k, rep.State) // it is well, and has no field to say so
		return
	}
	r.reporter.put(s.Bound())
}

// deliver fills in how far an object's version has come.
func (r *reporting) deliver(o *projector.Object, s *projector.ObjectStatus) {
	f := r.fleet
	by := func(r *federation.RevisionState) {
		s.Revision, s.Fingerprint, s.Since = r.Revision, r.Fingerprint, r.At
	}
	if pin := f.Pinned(); pin != nil {
		if r := f.Revision(pin.Revision); r != nil && o.Position > r.Position {
			s.Delivery, s.Older = projector.Pinned, o.FirstPosition <= r.Position
			by(r)
			s.Why = fmt.Sprintf("fleet %s is pinned to r%d by %s", f.Name, r.Revision, holder(pin))
			s.Why += fmt.Sprintf("; chancery hold release %s ends it", pin.ID) + orAt(pin)
			return
		}
	}
	if s.State == projector.Held {
		r.deliverHeld(o, s)
		return
	}
	target := f.Revision(f.Target.Revision)
	switch first := firstServed(f, o.Key, o.Position); {
	case first != nil:
		s.Delivery = projector.Delivered
		by(first)
		return
	case target != nil && target.Served && r.compiled.Position >= o.Position && r.compiled.Fingerprint == target.Fingerprint:
		// It makes no difference to what is served.
		s.Delivery = projector.Delivered
		by(target)
		return
	}
	s.Delivery = projector.Waiting
	if r := firstServed(f, o.Key, o.FirstPosition); r != nil {
		s.Older = true
		by(r)
	}
	n := f.NewestFull()
	switch {
	case r.progress.lost:
		s.Why = "the snapshot that contains it is waiting for approval, because the ledger lost decisions; see chancery status"
	case n != nil && n.Nacked != nil && n.Position >= o.Position:
		s.Why = fmt.Sprintf("an Envoy refused r%d: %s; see chancery get edges", n.Revision, n.Nacked.Message)
	case f.Rollout() != nil:
		s.Why = fmt.Sprintf("rollout %d is in ring %s; see chancery rollout show", f.Rollout().ID, f.Rollout().Wave().Ring)
	case n != nil && n.Targeted && n.Position >= o.Position:
		s.Why = fmt.Sprintf("not every Envoy has proved that it serves r%d; see chancery get edges", n.Revision)
	default:
		s.Why = "it is not rolled out yet; see chancery status"
	}
}

// deliverHeld says who holds an object and how that ends.
func (r *reporting) deliverHeld(o *projector.Object, s *projector.ObjectStatus) {
	f := r.fleet
	held, _ := r.core.HeldVersions.Held(o.Key)
	hold := f.Hold(held.By)
	if hold == nil {
		return // it is another compile's; what follows says more
	}
	s.Delivery, s.Older, s.Since = projector.Waiting, held.Object != nil, hold.At
	by := firstServed(f, o.Key, hold.Position)
	if target := f.Revision(f.Target.Revision); by == nil && target != nil && target.Served && r.compiled.Fingerprint == target.Fingerprint {
		by = target // the hold makes no difference to what was served
	}
	if by != nil {
		s.Delivery, s.Revision, s.Fingerprint = projector.Delivered, by.Revision, by.Fingerprint
	}
	what := "serves nothing of it"
	if held.Object != nil {
		what = fmt.Sprintf("serves its version of event %d", held.Object.Position)
		if held.Object.Generation > 0 && o.Generation > 0 {
			what = fmt.Sprintf("serves its generation %d (event %d) in place of generation %d", held.Object.Generation, held.Object.Position, o.Generation)
		}
	}
	s.Why = fmt.Sprintf("%s %s since %s", holder(hold), what, hold.At.UTC().Format(time.RFC3339))
	switch i, ok := slices.BinarySearchFunc(hold.Objects, o.Key, func(a federation.HeldObject, k ledger.ObjectKey) int { return a.Object.Compare(k) }); {
	case held.Refused != "":
		s.Why += ", because an Envoy refused the version that fixes it: " + held.Refused + "; another version, or"
	case held.Kind == federation.Freeze:
		s.Why += ", as nothing changes in " + hold.Scope.String() + ";"
	case ok && hold.Objects[i].What == federation.WhatCreated:
		s.Why += "; deleting it, or changing every value that it was created with, or"
	case ok && len(hold.Objects[i].Fields) > 0:
		s.Why += fmt.Sprintf("; changing %s, or", fieldNames(hold.Objects[i].Fields))
	default:
		s.Why += ";"
	}
	s.Why += fmt.Sprintf(" chancery hold release %s ends it", hold.ID) + orAt(hold)
}

// holder names a hold, who made it and why.
func holder(hold *federation.ActiveHold) string {
	out := hold.ID
	if hold.By.Name != "" {
		out += " of " + hold.By.Name
	}
	if hold.Reason != "" {
		out += fmt.Sprintf(" (%s)", hold.Reason)
	}
	return out
}

func orAt(hold *federation.ActiveHold) string {
	if hold.Until.IsZero() {
		return ""
	}
	return ", or it ends at " + hold.Until.UTC().Format(time.RFC3339)
}

func fieldNames(fields []federation.HeldField) string {
	const shown = 3
	names := make([]string, 0, shown)
	for _, f := range fields[:min(shown, len(fields))] {
		names = append(names, f.Path)
	}
	if more := len(fields) - shown; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), more)
	}
	return strings.Join(names, " and ")
}

// firstServed returns the first revision with an event that was proved to be
// served, nil when there is none.
func firstServed(f *federation.FleetState, k ledger.ObjectKey, pos ledger.Position) *federation.RevisionState {
	for r := range f.Revisions.Since(pos) {
		if r.Served && r.Has(k, pos) {
			return r
		}
	}
	return nil
}

// apiVersionOf reads the apiVersion of a canonical object: its first key.
func apiVersionOf(raw []byte) string {
	d := json.NewDecoder(bytes.NewReader(raw))
	for i := range 3 {
		t, err := d.Token()
		if err != nil || i == 1 && t != "apiVersion" {
			return ""
		}
		if v, ok := t.(string); ok && i == 2 {
			return v
		}
	}
	return ""
}
