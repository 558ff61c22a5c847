package hub

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/fleet"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/kinds"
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
// that starts or has missed something requests a full set. For kinds with a status, the Reporter says whether
// objects are served; for others it reports only problems. Its memory is
// limited by the number of objects with reports.
//
// Set it in Config.Reporter of a hub. It sends only while that hub decides.
type Reporter struct {
	sender ReportsSender
	log    *slog.Logger
	wake   chan struct{}

	mu       sync.Mutex
	term     uint64                                 // guarded by mu; 0 while this hub does not decide
	clusters map[ledger.ClusterName]*clusterReports // guarded by mu; empty while term is 0
}

// clusterReports has the reports for one cluster.
type clusterReports struct {
	wanted map[ledger.ObjectKey]projector.ObjectStatus
	dirty  map[ledger.ObjectKey]projector.ObjectState // changed and not sent yet; the value is the state of a dropped object
	full   bool                                       // the next message has all reports, not only the changed ones
}

// The minimum interval between reports of changes, and the interval of beats when there are none.
const (
	reportsEvery = 100 * time.Millisecond
	beatEvery    = 5 * time.Second
)

// NewReporter returns a reporter without reports.
func NewReporter(sender ReportsSender, log *slog.Logger) *Reporter {
	return &Reporter{sender: sender, log: log, wake: make(chan struct{}, 1), clusters: map[ledger.ClusterName]*clusterReports{}}
}

// Asked processes a collector's request for a full set. It does not block.
func (r *Reporter) Asked(c ledger.ClusterName) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.clusters[c]; t != nil { // else nothing is known yet; a full set comes by itself
		t.full = true
		r.wakeUp()
	}
}

func (r *Reporter) wakeUp() { trySend(r.wake, struct{}{}) }

// Run sends reports until ctx ends.
func (r *Reporter) Run(ctx context.Context) {
	beat := time.NewTicker(beatEvery)
	defer beat.Stop()
	failing := false
	for {
		var err error
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
			err = r.flush()
			select {
			case <-ctx.Done():
				return
			case <-time.After(reportsEvery):
			}
		case <-beat.C:
			if err = r.flush(); err == nil { // this also sends the reports that an earlier error left unsent
				err = r.sendHeartbeats()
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

// flush sends the changed reports. It encodes them without the lock, so that the hub is not blocked.
func (r *Reporter) flush() error {
	type parcel struct {
		cluster  ledger.ClusterName
		full     bool
		statuses []projector.ObjectStatus
	}
	var parcels []parcel
	r.mu.Lock()
	term := r.term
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
	items := make([]json.RawMessage, 0, len(statuses))
	for _, s := range statuses {
		b, err := json.Marshal(s)
		if err != nil {
			return fmt.Errorf("report on %s: %w", s.Object, err)
		}
		if len(b) > maxItemBytes { // it would keep all other reports from being sent
			r.log.Warn("a report is too large to be sent", slog.String("object", s.Object.String()), slog.Int("bytes", len(b)))
			continue
		}
		items = append(items, b)
	}
	return r.sender.Send(term, c, full, items)
}

func (r *Reporter) sendHeartbeats() error {
	r.mu.Lock()
	term, clusters := r.term, slices.Collect(maps.Keys(r.clusters))
	r.mu.Unlock()
	for _, c := range clusters {
		if err := r.sender.Beat(term, c); err != nil {
			return err
		}
	}
	return nil
}

// resetForTerm discards all reports when this hub starts to lead in a term, or stops (term 0).
func (r *Reporter) resetForTerm(term uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.term, r.clusters = term, map[ledger.ClusterName]*clusterReports{}
}

// reportsFor returns the reports for a cluster, and creates an empty set if needed. The caller holds mu.
func (r *Reporter) reportsFor(c ledger.ClusterName) *clusterReports {
	t := r.clusters[c]
	if t == nil {
		t = &clusterReports{wanted: map[ledger.ObjectKey]projector.ObjectStatus{}, dirty: map[ledger.ObjectKey]projector.ObjectState{}, full: true}
		r.clusters[c] = t
		r.wakeUp()
	}
	return t
}

// reportedObjects returns the objects of some clusters that have a report. It also makes sure that each cluster gets a set of reports,
// even an empty one.
func (r *Reporter) reportedObjects(clusters []ledger.ClusterName) []ledger.ObjectKey {
	r.mu.Lock()
	defer r.mu.Unlock()
	var keys []ledger.ObjectKey
	for _, c := range clusters {
		keys = slices.AppendSeq(keys, maps.Keys(r.reportsFor(c).wanted))
	}
	return keys
}

// put queues the status of an object, unless it is unchanged.
func (r *Reporter) put(s projector.ObjectStatus) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.reportsFor(s.Object.Cluster)
	if was, ok := t.wanted[s.Object]; ok && sameStatus(was, s) {
		return
	}
	t.wanted[s.Object] = s
	t.dirty[s.Object] = s.State
	r.wakeUp()
}

// drop withdraws the report of an object. The collector gets only its state, which is "" if it was deleted.
func (r *Reporter) drop(k ledger.ObjectKey, state projector.ObjectState) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.reportsFor(k.Cluster)
	if _, ok := t.wanted[k]; !ok {
		return
	}
	delete(t.wanted, k)
	t.dirty[k] = state
	r.wakeUp()
}

func sameStatus(a, b projector.ObjectStatus) bool {
	return slices.EqualFunc(a.Findings, b.Findings, func(x, y projector.Finding) bool {
		same := x.Other == y.Other || x.Other != nil && y.Other != nil && *x.Other == *y.Other
		return same && x.Code == y.Code && x.Severity == y.Severity && x.Path == y.Path && x.Message == y.Message && x.Inactive == y.Inactive
	}) && a.State == b.State && a.Digest == b.Digest && a.Serving == b.Serving && a.APIVersion == b.APIVersion && a.UID == b.UID &&
		a.Generation == b.Generation && a.At.Equal(b.At) && a.More == b.More && a.Delivery == b.Delivery && a.Older == b.Older &&
		a.Revision == b.Revision && a.Fingerprint == b.Fingerprint && a.Since.Equal(b.Since) && a.Why == b.Why &&
		a.Proved == b.Proved && slices.Equal(a.Unproved, b.Unproved) && slices.EqualFunc(a.Outcomes, b.Outcomes, projector.Outcome.Equal) &&
		(a.Hold == nil) == (b.Hold == nil) && (a.Hold == nil || *a.Hold == *b.Hold) && a.ForeignStatus == b.ForeignStatus
}

// fleetReporter passes the changed statuses of one fleet's objects to the Reporter. The hub's goroutine owns it.
type fleetReporter struct {
	reporter *Reporter
	core     *fleet.Core
	fleet    *federation.FleetState
	holds    reportedHolds

	// The inputs of the last report, to detect changes.
	compiled *fleet.Compiled
	findings *edgeFindings
	holdsAt  ledger.Position

	// pending has the objects that wait or are held. Their status changes without a compile.
	pending  map[ledger.ObjectKey]pendingObject
	position ledger.Position // when pending was last looked at
	looked   time.Time
}

// pendingObject is an object that waits or is held.
type pendingObject struct {
	since    time.Time
	digest   ledger.Digest
	reported time.Time // when it was last reported to wait; zero if it was not
}

const (
	// waitPatience is how long a new object may be on its way before its cluster is told that it waits: most are
	// served long before. For an edit it is editPatience, because the status of the previous version is still there.
	waitPatience, editPatience = 5 * time.Second, time.Second
	// conditionPatience replaces waitPatience for an object with conditions, because tools send requests as soon as it is
	// Accepted. It allows for the default rollout, which waits up to 8 s for requests and may follow another.
	conditionPatience = 25 * time.Second
	// whyEvery is how often a waiting object's status is updated. Its reason may have counts that keep changing.
	whyEvery = 10 * time.Second
	// manyPending is the number of pending objects above which they are checked every reportsEvery, not after each event.
	manyPending = 100
)

// reportStatuses passes to the Reporter the statuses that changed since the last call.
func (h *Hub) reportStatuses(views []install.View, now time.Time) {
	if h.cfg.Reporter == nil {
		return
	}
	if term := h.core.Term(); term != h.reported {
		h.cfg.Reporter.resetForTerm(term)
		h.reported = term
		for _, f := range h.fleets {
			f.reporting = nil
		}
	}
	for _, v := range views {
		f := h.fleets[v.Fleet.Name]
		if h.reported == 0 || v.Following || f == nil || v.Core.Compiled() == nil {
			continue
		}
		if f.reporting == nil {
			f.reporting = &fleetReporter{reporter: h.cfg.Reporter, pending: map[ledger.ObjectKey]pendingObject{}}
		}
		r := f.reporting
		r.core, r.fleet = v.Core, v.Fleet
		if keys := r.due(v, h.findings, now); len(keys) > 0 {
			// It has no heartbeats: a collector that gets these reports is not silent.
			l := Inside{View: v, Views: views, Now: now, findings: h.findings}.Locator()
			for _, k := range keys {
				r.reportObject(l, k)
			}
		}
		r.reportHolds(&h.declined)
	}
}

// due returns the objects whose status may have changed since the last call. That is all of them when this hub
// begins to decide, and when a hold begins or ends.
func (r *fleetReporter) due(v install.View, findings *edgeFindings, now time.Time) (keys []ledger.ObjectKey) {
	if findings != r.findings {
		keys = slices.Concat(r.findings.objects(), findings.objects())
		keys = slices.DeleteFunc(keys, func(k ledger.ObjectKey) bool { return v.State.FleetOf(k.Cluster) != v.Fleet.Name })
	}
	compiled := v.Core.Compiled()
	switch {
	case r.compiled == nil, r.holdsAt != v.Fleet.HoldsPosition:
		keys = slices.Concat(r.reporter.reportedObjects(v.State.ClustersOf(v.Fleet.Name)), v.Objects.Keys())
	case r.compiled != compiled:
		keys = append(keys, compiled.Changed...)
	}
	moved, age := r.position != v.State.Position || r.compiled != compiled, now.Sub(r.looked)
	if age >= time.Second || moved && (len(r.pending) <= manyPending || age >= reportsEvery) {
		keys = slices.AppendSeq(keys, maps.Keys(r.pending))
		r.position, r.looked = v.State.Position, now
	}
	r.compiled, r.findings, r.holdsAt = compiled, findings, v.Fleet.HoldsPosition
	return keys
}

// reportObject reports the status of one object.
func (r *fleetReporter) reportObject(l Locator, k ledger.ObjectKey) {
	if fleet.IsHold(k) {
		return // see reportHolds
	}
	report, known := l.Report(k)
	switch o := l.Objects.Get(k); {
	case !known || o == nil:
		delete(r.pending, k)
		r.reporter.drop(k, "")
		return
	case report.Digest != o.Digest:
		return // it is reported once that version is compiled
	case !report.SaysSomething() && (report.State == projector.Ignored || k.Group == ""):
		// The object belongs to another gateway, or is one that routes only refer to, such as a Service.
		delete(r.pending, k)
		r.reporter.drop(k, report.State)
		return
	}
	s := l.Where(k)
	if r.tooEarly(s, l.Now) {
		return
	}
	hasStatus := kinds.All.Of(k).Status && !projector.Embedded(k) || len(report.Outcomes) > 0
	if s.Delivery == projector.DeliveryServed && !report.SaysSomething() && !hasStatus {
		r.reporter.drop(k, report.State) // it has no problem, and its kind has no status
		return
	}
	if stored := l.Objects.Get(kinds.All.Carrier(k)); stored != nil {
		s.APIVersion, s.UID = apiVersionOf(stored.Raw), stored.UID
	}
	raw := l.Objects.Get(k).Raw
	r.reporter.put(boundOutcomes(redactStatus(s, raw).Bound(), len(raw)))
}

// tooEarly updates pending, and reports whether the "waiting" status of an object should be delayed: it has only just begun
// to wait, or was reported recently.
func (r *fleetReporter) tooEarly(s projector.ObjectStatus, now time.Time) bool {
	partsWait := len(s.Outcomes) > 0 && hasOwnOutcomes(s) && (!s.Proved || len(s.Unproved) > 0)
	if s.Delivery != projector.DeliveryWaiting && !partsWait {
		delete(r.pending, s.Object)
		_, newerCopy := s.SupersededBy() // it takes over when its rollout ends
		if s.Delivery == projector.DeliveryHeld || newerCopy && s.Delivery == projector.DeliveryServed {
			r.pending[s.Object] = pendingObject{}
		}
		return false
	}
	p := r.pending[s.Object]
	if p.since.IsZero() {
		p.since = now
	}
	patience := waitPatience
	switch {
	case s.Older:
		patience = editPatience
	case len(s.Outcomes) > 0:
		patience = conditionPatience
	}
	early := now.Sub(p.since) < patience || p.digest == s.Digest && now.Sub(p.reported) < whyEvery
	// The collector has work to do for an object that needs a Service, and it is not served before that is done.
	early = early && !slices.ContainsFunc(s.Outcomes, func(o projector.Outcome) bool { return o.Service != nil })
	if !early {
		p.digest, p.reported = s.Digest, now
	}
	r.pending[s.Object] = p
	return early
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
