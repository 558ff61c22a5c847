package command

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/fleet"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/diff"
	"github.com/chancery-dev/chancery/projector/analyse/effect"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// RollbackRequest requests that objects are served as they were at a restore point. That is a
// revision, a time or a position, of which at most one is set. If none is, it is the previous
// revision that was served and differs.
type RollbackRequest struct {
	Fleet    ledger.FleetName // as in Request
	To       uint64           // a revision
	At       time.Time
	Position ledger.Position
	// Pin serves the whole revision, byte for byte, and nothing newer. The restore point must be To
	// or unset.
	Pin bool
	// Objects lists the objects to roll back. Empty means all that changed since the restore point.
	Objects []ledger.ObjectKey
	// Only limits which objects are rolled back, and which the hold applies to later.
	Only  decision.Scope
	Until time.Time // when the hold ends by itself; zero means never
	// Force allows a rollback although the restore point refers to something that no longer exists.
	// Consent allows it although more becomes exposed, much is lost, or a version has failed a gate.
	Force, Consent bool
	// Emergency rolls it out to one ring, and then to all.
	Emergency bool
	// Expect is the digest of the plan that the operator saw. "" accepts any.
	Expect string
	// Declared is the Hold resource that makes the request, or nil for a command.
	Declared *decision.Declared
	// Within limits the rollback, and what the hold applies to later, to the objects that the actor
	// may hold. Nil means all. Naming an object outside it is refused with ErrForbidden. Prepare sets
	// this field.
	Within decision.Within
}

// Limits for the texts of a plan. Omitted lines are counted.
const (
	MaxPlannedFields = 32 // for one object
	MaxPlannedLines  = 64 // for each of Held, Missing, Exposes and Findings
)

// RollbackPlan is the predicted effect of a rollback. If Objects is empty there is nothing to do.
type RollbackPlan struct {
	Fleet ledger.FleetName `json:"fleet"`
	// Digest covers the restore point, the objects with their bad and good versions, what is missing
	// and what becomes exposed. Stamps do not affect it. For a pin it covers only the revision.
	Digest   string          `json:"digest" doc:"digest of the plan; pass it as expect to carry out exactly this plan"`
	From     uint64          `json:"from" doc:"revision that is served now"`
	Pin      bool            `json:"pin,omitempty" doc:"the whole revision is served"`
	To       uint64          `json:"to,omitempty" doc:"revision of the restore point, if it is one"`
	Position ledger.Position `json:"toPosition" doc:"position of the restore point"`
	ToAt     time.Time       `json:"toAt,omitzero"`
	Until    time.Time       `json:"until,omitzero"`
	Objects  []PlannedObject `json:"objects" doc:"objects that are served as they were at the restore point"`
	// Before is the snapshot that all edges get without the rollback, and After the one that they get with it. Both
	// are stored, except for a pin that needs to be compiled again.
	Before  projector.Fingerprint `json:"before"`
	After   projector.Fingerprint `json:"after"`
	Edges   int                   `json:"edges" doc:"number of edge servers in the fleet"`
	Envoys  int                   `json:"envoys" doc:"number of connected Envoys"`
	Missing []message.Text        `json:"missing,omitempty" doc:"things that the restore point refers to and that are gone; refused without force"`
	Exposes []Exposure            `json:"exposes,omitempty" doc:"what the rollback would newly expose; refused without consent"`
	Loses   message.Text          `json:"loses,omitempty" doc:"what the rollback would remove, if that is a lot; refused without consent"`
	Failed  []FailedVersion       `json:"failed,omitempty" doc:"versions that the rollback would serve and that have failed a gate; refused without consent"`
	// Held lists objects that changed since the restore point but stay as a hold serves them.
	// Either the hold already serves them as requested and they were named, or it considers their
	// version at the restore point bad.
	Held []HeldBack `json:"held,omitempty"`
	// Findings lists the findings of After that Before does not have. The API adds their remedies.
	Findings []PlannedFinding `json:"-"`
	More     int              `json:"more,omitempty" doc:"number of lines omitted from missing, exposes, held and problems"`
	Notes    []message.Text   `json:"notes,omitempty"`
}

// describe fills in the plan's fleet, times and counts of edges, and adds notes about existing pins and rollbacks.
func (p *RollbackPlan) describe(v install.View, r RollbackRequest, now time.Time) {
	p.Fleet, p.ToAt, p.Until, p.Envoys = v.Fleet.Name, r.At, r.Until, v.Answers.Envoys
	if point := v.Fleet.Revision(p.To); point != nil {
		p.ToAt = point.At
	}
	for _, e := range v.Edges {
		if e.Online(now) {
			p.Edges++
		}
	}
	if pin := v.Fleet.Pinned(); pin != nil && !p.Pin {
		p.Notes = append(p.Notes, message.Sprintf("the fleet is pinned to r%d by %s: none of this is served until that hold is released, and the effect includes that of its release", pin.Revision, pin.ID))
	}
	if r.To > 0 || r.Position > 0 || !r.At.IsZero() {
		return
	}
	for _, h := range slices.Backward(v.Fleet.Holds) {
		if h.Kind != decision.Freeze && h.Rollout == 0 && p.To < h.From {
			p.Notes = append(p.Notes, message.Sprintf("%s has already rolled back: this goes further back", h.ID))
			return
		}
	}
}

// PlannedObject is an object that would be rolled back.
type PlannedObject struct {
	Object          ledger.ObjectKey  `json:"object"`
	What            decision.What     `json:"what" enum:"changed,created,deleted" doc:"what has happened to it since the restore point"`
	Serving         ledger.Digest     `json:"serving,omitzero" doc:"the version that would be served, if any"`
	ServingPosition ledger.Position   `json:"servingPosition,omitempty" doc:"where that version was recorded"`
	Fields          []projector.Field `json:"fields,omitempty"` // at most MaxPlannedFields
	More            int               `json:"more,omitempty" doc:"number of fields that are not listed"`
	// Position, At and By describe the newest change of its meaning.
	Position    ledger.Position `json:"position,omitempty"`
	At          time.Time       `json:"at,omitzero"`
	By          string          `json:"by,omitempty"`
	BySource    string          `json:"bySource,omitempty"`
	GitRevision string          `json:"gitRevision,omitempty" doc:"the Git revision that the source names"`
}

// FailedVersion is a version at the restore point that has failed a gate.
type FailedVersion struct {
	Object ledger.ObjectKey `json:"object,omitzero" doc:"key of the object, unless the caller may not see it"`
	Gate   string           `json:"gate" doc:"the name of the gate that it failed"`
	Hold   string           `json:"hold" doc:"the hold that followed"`
	At     time.Time        `json:"at" doc:"when it failed"`
}

func (f FailedVersion) String() string { return f.Message().String() }

// Message says which gate the version has failed.
func (f FailedVersion) Message() message.Text {
	of := message.Text("a version")
	if f.Object != (ledger.ObjectKey{}) {
		of = message.Sprintf("this version of %s", f.Object)
	}
	return message.Sprintf("%s failed the gate %s at %s UTC, and was held by %s", of, f.Gate, f.At.UTC().Format(time.DateTime), f.Hold)
}

// HeldBack is an object that a rollback leaves to an existing hold.
type HeldBack struct {
	Object ledger.ObjectKey `json:"object"`
	Hold   string           `json:"hold"`
}

// PlannedFinding is a finding that a rollback would cause.
type PlannedFinding struct {
	Object ledger.ObjectKey
	projector.Finding
}

// narrow intersects r.Within with r.Only. It returns an error if they do not overlap, or if either would limit a pin.
func (r *RollbackRequest) narrow() error {
	switch {
	case r.Pin && len(r.Within) > 0:
		return errOutOfScope(r.Within, "a pin")
	case r.Only == (decision.Scope{}):
		return nil
	case r.Pin:
		return Refusef("a pin applies to the whole fleet, not to %s", r.Only)
	}
	within, overlaps := r.Within.Narrow(r.Only)
	if !overlaps {
		return errOutOfScope(r.Within, message.Sprintf("a rollback of %s", r.Only))
	}
	r.Within = within
	return nil
}

// preparedPlan is a plan together with the data that is recorded for it.
type preparedPlan struct {
	RollbackPlan
	point   *federation.RevisionState // nil for a time or a position
	objects []decision.HeldObject
	labels  []string
	loss    loss
	within  decision.Within // the scopes to which the hold may apply
	key     string          // digest of the parts that do not depend on a compile
}

// hold returns the hold that carries out the plan. addHold fills in its ID, Fleet, From and Authority.
func (p preparedPlan) hold(r RollbackRequest) decision.Hold {
	if r.Pin {
		return decision.Hold{Kind: decision.Pin, Revision: p.To, Fingerprint: p.After, Until: r.Until}
	}
	return decision.Hold{
		Kind: decision.ObjectHold, Revision: p.To, Fingerprint: p.After, Position: p.Position,
		Objects: p.objects, Labels: p.labels, Until: r.Until, Resumes: p.loss.Lost, Declared: r.Declared, Within: p.within, Emergency: r.Emergency,
	}
}

// checkAllowed returns an error if the plan may not be carried out as requested.
func (p preparedPlan) checkAllowed(r RollbackRequest) error {
	switch {
	case len(p.Objects) == 0 && len(p.Held) > 0:
		return Refusef("nothing to roll back: %s serves %s as it was before a bad change; choose another restore point, or release that hold first", p.Held[0].Hold, p.Held[0].Object)
	case len(p.Objects) == 0 && !p.Pin:
		return Refusef("nothing to roll back: no object has effectively changed since %s; see ‹chancery diff›", targetName(p.RollbackPlan))
	case r.Expect != "" && r.Expect != p.Digest:
		return Refusef("the plan has changed since it was shown (%s, not %s); review it again with --dry-run", shortDigest(p.Digest), shortDigest(r.Expect))
	case len(p.Missing) > 0 && !r.Force:
		return Refusef("the restore point refers to something that no longer exists: %s; name the objects to roll back, or use --force", summarize(p.Missing))
	case len(p.Failed) > 0 && !r.Consent:
		return Refusef("%s; choose another restore point, or pass --consent if that is intended", p.Failed[0].Message())
	case len(p.Exposes) > 0 && !r.Consent:
		lines := make([]message.Text, len(p.Exposes))
		for i, e := range p.Exposes {
			lines[i] = e.Message()
		}
		return Refusef("more is exposed: %s; pass --consent if that is intended", summarize(lines))
	case p.Loses != "" && !r.Consent:
		return Refusef("%s; pass --consent if that is intended, or also roll back what was removed", p.Loses)
	}
	return nil
}

// summarize joins the first three lines with semicolons, and appends the number of the others.
func summarize(lines []message.Text) message.Text {
	const shown = 3
	if len(lines) <= shown {
		return message.Join(lines, "; ")
	}
	return message.Sprintf("%s; and %d more", message.Join(lines[:shown], "; "), len(lines)-shown)
}

func shortDigest(digest string) string {
	hex := strings.TrimPrefix(digest, "sha256:")
	return hex[:min(12, len(hex))]
}

// planBasis has the inputs of a rollback's plan. They are copies, which the core does not change.
type planBasis struct {
	fleet     ledger.FleetName
	target    projector.Target
	follows   bool                      // see federation.FleetState.Follows
	point     *federation.RevisionState // nil for a time or a position
	condemned map[ledger.ObjectKey][]ledger.Digest
	failures  map[ledger.ObjectKey][]federation.Failure
	now       *projector.State
	held      map[ledger.ObjectKey]*projector.Object // versions currently served in place of the source
	scratch   *fleet.Scratch
	reports   install.Reports
	within    decision.Within // that of the request, with the copies in other clusters
	// heldBy maps each entry of held that an object hold serves to the id of that hold. on has all
	// objects that have a hold.
	heldBy map[ledger.ObjectKey]string
	on     map[ledger.ObjectKey]*projector.Object
}

func (p *Planner) plan(ctx context.Context, r RollbackRequest) (preparedPlan, error) {
	made, _ := p.fleets.LoadOrStore(r.Fleet, &planCache{turn: make(chan struct{}, 1)})
	plans := made.(*planCache)
	select {
	case plans.turn <- struct{}{}:
		defer func() { <-plans.turn }()
	case <-ctx.Done():
		return preparedPlan{}, fmt.Errorf("another plan is being made: %w", ctx.Err())
	}
	var b planBasis
	err := p.inspect(ctx, r.Fleet, func(v install.View) (err error) { b, err = basisOf(v, r); return err })
	if err != nil {
		return preparedPlan{}, err
	}
	out := preparedPlan{RollbackPlan: RollbackPlan{From: b.target.Revision, Pin: r.Pin, Objects: []PlannedObject{}}, point: b.point, within: b.within}
	if out.To, out.Position, err = p.planPosition(b, r); err != nil {
		return preparedPlan{}, err
	}
	then, err := p.moment(ctx, b, out.Position, plans)
	if err != nil {
		return preparedPlan{}, explainDropped(err)
	}
	if r.Only != (decision.Scope{}) && !hasObjects(b.now, r.Only) && !hasObjects(then.Basis.Objects, r.Only) {
		return preparedPlan{}, emptyScope(r.Only)
	}
	if err := p.compare(ctx, b, r, then, &out); err != nil {
		return preparedPlan{}, err
	}
	if err := out.hold(r).Validate(); errors.Is(err, decision.ErrHoldTooLarge) {
		return preparedPlan{}, Refusef("%w; %s", err, mostChanged(out.Objects)) // fail before waiting for a compile
	}
	if last := plans.last; r.Expect != "" && last != nil && last.key == out.key && last.Digest == r.Expect {
		// The plan that the operator saw is already compiled. Other changes since then do not affect
		// what is rolled back.
		out.RollbackPlan, out.loss = last.RollbackPlan, last.loss
		plans.point = nil
		if _, err := p.toServe(out.objects); err != nil {
			return preparedPlan{}, explainDropped(err)
		}
		return out, nil
	}
	if err := p.compilePlan(ctx, plans, b, then, &out); err != nil {
		return preparedPlan{}, explainDropped(err)
	}
	out.Digest = digestOf(struct {
		Key     string
		Missing []message.Text
		Exposes []Exposure
		Loses   bool
	}{out.key, out.Missing, out.Exposes, out.Loses != ""})
	if r.Pin { // it serves the same whatever changes meanwhile
		out.After = b.point.Fingerprint
		out.Digest = digestOf([]any{out.To, out.After})
	}
	out.truncate()
	plans.last = &out
	return out, nil
}

// mostChanged returns a hint that names the namespace with the most objects, and suggests limiting the rollback with -n.
func mostChanged(objects []PlannedObject) string {
	counts, most := map[string]int{}, ""
	for _, o := range objects {
		counts[o.Object.Namespace]++
		if counts[o.Object.Namespace] > counts[most] {
			most = o.Object.Namespace
		}
	}
	return fmt.Sprintf("%d are in namespace %s, and -n limits a rollback to one namespace", counts[most], most)
}

// explainDropped adds a remedy to the error if the payload of a version to be served was dropped.
func explainDropped(err error) error {
	if errors.Is(err, ledger.ErrDropped) {
		return Refusef("%w; choose a later restore point", err)
	}
	return err
}

func digestOf(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("a plan does not encode: %v", err)) // plain values
	}
	return ledger.DigestOf(b).String()
}

// basisOf copies the inputs of a rollback's plan from a view. It fails on a follower, or if the restore point is invalid.
func basisOf(v install.View, r RollbackRequest) (planBasis, error) {
	f := v.Fleet
	switch {
	case v.Following:
		return planBasis{}, install.ErrNotDeciding
	case f.TargetPosition == 0:
		return planBasis{}, Refusef("fleet %s serves nothing yet", f.Name)
	}
	point, err := planPoint(f, r)
	if err != nil {
		return planBasis{}, err
	}
	if point != nil {
		point = new(*point)
	}
	b := planBasis{
		fleet: f.Name, target: f.Target, follows: f.Follows(), point: point, condemned: maps.Clone(f.Condemned),
		now: v.Objects.Clone(), held: map[ledger.ObjectKey]*projector.Object{}, scratch: v.Core.Scratch(),
		reports: v.Compiler, within: v.State.WithCopies(r.Within, f.Name),
		failures: maps.Clone(f.Failures), heldBy: map[ledger.ObjectKey]string{}, on: v.HeldVersions.OnHold(),
	}
	for k, held := range v.HeldVersions.All() {
		b.held[k] = held.Object
		if held.Kind == decision.ObjectHold {
			b.heldBy[k] = held.By
		}
	}
	return b, nil
}

// served returns the version of an object that is currently in effect, or nil if there is none.
func (b planBasis) served(k ledger.ObjectKey) *projector.Object {
	if o, ok := b.held[k]; ok {
		return o
	}
	return b.now.Served(k)
}

// planPoint returns the revision to roll back to, by default the previous good one. It is nil for a time or a position.
func planPoint(f *federation.FleetState, r RollbackRequest) (*federation.RevisionState, error) {
	asked := 0
	for _, is := range []bool{r.To > 0, !r.At.IsZero(), r.Position > 0} {
		if is {
			asked++
		}
	}
	switch {
	case r.Pin && (asked > 1 || asked == 1 && r.To == 0 || len(r.Objects) > 0):
		return nil, Refusef("a pin applies to the whole fleet, and its restore point must be a revision")
	case asked > 1:
		return nil, Refusef("a rollback has one restore point: a revision, a time or a position")
	case r.To > 0:
		t := f.Revision(r.To)
		if t == nil {
			return nil, noRevision(f, r.To)
		}
		if !r.Pin {
			return t, nil
		}
		if !t.Served {
			return nil, Refusef("r%d of fleet %s was never served; choose one that was; see ‹chancery get revisions›", r.To, f.Name)
		}
		// Pinning the served revision is allowed, because it holds back later changes. Pinning it
		// twice is not.
		if pin := f.Pinned(); pin != nil && pin.Revision == t.Revision {
			return nil, Refusef("fleet %s is already pinned to r%d by %s", f.Name, pin.Revision, pin.ID)
		}
		return t, nil
	case asked == 1:
		return nil, nil
	}
	t := f.PreviousGood()
	if t == nil {
		return nil, Refusef("fleet %s has no earlier revision that was served, differs from r%d and was not rolled back; name a restore point with --to; see ‹chancery get revisions›", f.Name, f.Target.Revision)
	}
	return t, nil
}

// noRevision returns the error for a command that names a revision which a fleet does not have in memory.
func noRevision(f *federation.FleetState, n uint64) error {
	if n > f.Revisions.Len() {
		return Refusef("fleet %s has no revision r%d; see ‹chancery get revisions›", f.Name, n)
	}
	return Refusef("a command can name only labelled revisions and those from r%d on; to return to r%d, "+
		"roll back to the position of r%[2]d; see ‹chancery get revisions›", f.Revisions.First(), n)
}

// planPosition returns the restore point's revision, or 0 if it has none, and its position.
func (p *Planner) planPosition(b planBasis, r RollbackRequest) (uint64, ledger.Position, error) {
	if b.point != nil {
		return b.point.Revision, b.point.Position, nil
	}
	pos := r.Position
	if !r.At.IsZero() {
		var err error
		if pos, err = history.At(p.Ledger, r.At); err != nil {
			return 0, 0, err
		}
		pos = min(pos, b.now.Position())
	}
	switch {
	case pos == 0:
		return 0, 0, Refusef("nothing was recorded at or before %s", r.At.UTC().Format(time.RFC3339))
	case r.At.After(p.Now()):
		return 0, 0, Refusef("%s is in the future, so it cannot be a restore point; a time without a zone is UTC", r.At.UTC().Format(time.RFC3339))
	case pos > b.now.Position():
		return 0, 0, Refusef("position %d is not recorded yet; the newest is %d", pos, b.now.Position())
	}
	return 0, pos, nil
}

// restorePoint is the configuration that was in effect at a restore point.
type restorePoint struct {
	*history.Moment
	objects map[ledger.ObjectKey]*projector.Object
	labels  []string // labels used by selectors, then or now
}

// moment returns the objects that were served at a restore point. It caches the fold, because the plan that an
// operator confirms has the same restore point as the one that was shown.
func (p *Planner) moment(ctx context.Context, b planBasis, point ledger.Position, cache *planCache) (restorePoint, error) {
	at := history.Point{Position: point}
	if b.point != nil {
		at = history.Point{Position: b.point.Event, Revision: b.point.Revision}
	}
	then := cache.point
	if then == nil || then.Point != at {
		var err error
		if then, err = history.Versions(history.Within(ctx, p.Ledger), b.fleet, at, p.Base); err != nil {
			return restorePoint{}, fmt.Errorf("the restore point at position %d: %w", point, err)
		}
		cache.point = then
	}
	out := restorePoint{Moment: then, objects: map[ledger.ObjectKey]*projector.Object{}, labels: projector.SelectedLabels(then.Basis.Objects, b.now)}
	for o := range then.Basis.Objects.AllServed() {
		if !kinds.All.Holdable(o.Key) {
			continue
		}
		out.objects[o.Key] = o
		if good := then.Kept[o.Key]; good != nil && then.Fleet.Revisions.Has(then.Newest, o.Key, o.Position) {
			out.objects[o.Key] = good
		}
	}
	for k, held := range then.Held {
		if held == nil {
			delete(out.objects, k)
		} else {
			out.objects[k] = held
		}
	}
	return out, nil
}

// lastTurn returns the position, time and author of the newest change to an object's meaning.
func (p *Planner) lastTurn(ctx context.Context, b planBasis, k ledger.ObjectKey, labels []string) (history.Turn, error) {
	t, err := history.LastTurn(ctx, p.Ledger, k, b.now.Position(), b.now.Served(k), labels)
	if err != nil || t.Position > 0 {
		return t, err
	}
	// The object was missing from a list. Use the newest list, which is the latest possible time.
	for _, s := range b.now.Clusters() {
		if s.Cluster == k.Cluster && s.Synced > t.Before {
			e, err := ledger.EventAt(p.Ledger, s.Synced)
			return history.Turn{Before: t.Before, Position: s.Synced, At: e.Time}, err
		}
	}
	return t, nil
}

func sameMeaning(a, b *projector.Object, labels []string) (bool, error) {
	m, err := kinds.All.MeaningOf(a, labels)
	if err != nil {
		return false, err
	}
	n, err := kinds.All.MeaningOf(b, labels)
	return err == nil && m.Digest() == n.Digest(), err
}

// failureOf returns the recorded failure of a gate by a version of k, in any cluster. ok is false if there is none. A nil
// version stands for the deletion of the object.
func (b planBasis) failureOf(k ledger.ObjectKey, version *projector.Object) (_ FailedVersion, ok bool) {
	for _, of := range append(b.now.CopyKeys(k), k) {
		for _, f := range slices.Backward(b.failures[of]) {
			// The deletion of another copy does not affect this one.
			m, err := kinds.All.MeaningOf(version, f.Labels)
			if err == nil && m.Digest() == f.Meaning && (version != nil || of == k) {
				return FailedVersion{Object: k, Gate: f.Gate, Hold: f.Hold, At: f.At}, true
			}
		}
	}
	return FailedVersion{}, false
}

// supersededBy returns the copy with another content that took precedence over k at the restore point, or nil if none did.
func (b planBasis) supersededBy(k ledger.ObjectKey, then restorePoint) *projector.Object {
	own := then.objects[k]
	newest := own
	for _, other := range history.Copies(b.now, k) {
		o := then.objects[other]
		if o == nil || other == k || b.contentServedFor(other) != b.contentServedFor(k) {
			continue // it gets only requests that are more specific
		}
		if newest == nil || o.Precedence().Compare(newest.Precedence()) < 0 {
			newest = o
		}
	}
	if newest == own || own != nil && kinds.All.ContentOf(newest) == kinds.All.ContentOf(own) {
		return nil
	}
	return newest
}

// contentServedFor returns the content that gets the requests of an object which exists: its own, or that of a newer copy.
func (b planBasis) contentServedFor(k ledger.ObjectKey) ledger.Digest {
	report, _ := b.reports.Report(k)
	if by, ok := report.SupersededBy(); ok && b.now.Served(by) != nil {
		k = by
	}
	return kinds.All.ContentOf(b.now.Served(k))
}

// compare compares the objects with their versions at the restore point, and adds those to roll back to out.
func (p *Planner) compare(ctx context.Context, b planBasis, r RollbackRequest, then restorePoint, out *preparedPlan) error {
	keys := slices.Clone(r.Objects)
	for _, k := range keys {
		switch {
		case !r.Within.Has(k):
			return errOutOfScope(r.Within, message.Sprintf("a rollback of %s", k))
		case !kinds.All.Holdable(k) && kinds.All.Of(k).Split != nil:
			return Refusef("%s is always served as it is; name what refers to it, or the resources in it, whose names end in %s",
				k, projector.EmbeddedName("", k))
		case !kinds.All.Holdable(k):
			return Refusef("%s is not configuration and is always served as it is; name what refers to it", k)
		case then.objects[k] == nil && b.now.Served(k) == nil:
			return Refusef("there is no %s, either now or at %s; see ‹chancery get objects›", k, targetName(out.RollbackPlan))
		}
	}
	if len(keys) == 0 {
		keys = slices.Collect(maps.Keys(then.objects))
		for o := range b.now.AllServed() {
			if kinds.All.Holdable(o.Key) && then.objects[o.Key] == nil {
				keys = append(keys, o.Key)
			}
		}
		keys = slices.DeleteFunc(keys, func(k ledger.ObjectKey) bool { return !r.Within.Has(k) })
	}
	for _, k := range slices.Clone(keys) { // the copies would serve the change in its place
		keys = append(keys, history.Copies(b.now, k)...)
	}
	slices.SortFunc(keys, ledger.ObjectKey.Compare)
	out.labels = then.labels
	type identified struct {
		What      decision.What
		Object    ledger.ObjectKey
		Bad, Good ledger.Digest
		Failed    bool `json:",omitempty"`
	}
	var named []identified
	for _, k := range slices.Compact(keys) {
		if err := ctx.Err(); err != nil {
			return err
		}
		good, source := then.objects[k], b.now.Served(k)
		if r.Pin {
			source = b.served(k)
		}
		if good == source {
			continue
		}
		versions := []*projector.Object{source}
		if b.heldBy[k] != "" {
			versions = append(versions, b.held[k])
		}
		newer := b.supersededBy(k, then)
		back, same := false, false // same is of the last version, which is served
		for _, v := range versions {
			var err error
			if same, err = sameMeaning(good, v, then.labels); err != nil {
				return err
			}
			if newer != nil && v != nil && v.Precedence().Compare(newer.Precedence()) < 0 {
				same = false // the copy has returned to its content, and so displaces the one that was served
			}
			back = back || same // already rolled back, in the source or by another hold
		}
		hold := b.heldBy[k]
		if !back {
			var err error
			if hold, err = p.holdAgainst(ctx, b, r, k, good); err != nil {
				return err
			}
		}
		switch {
		case hold != "" && (!same || len(r.Objects) > 0):
			out.Held = append(out.Held, HeldBack{k, hold})
			continue
		case back:
			continue
		}
		entry, o, err := rollbackEntries(k, good, source, then.labels)
		if err != nil {
			return err
		}
		if newer != nil {
			// The bad change is measured against the served version. Otherwise each copy would judge a fix differently.
			served, _, err := decision.BadChange(k, newer, source, then.labels)
			if err != nil {
				return err
			}
			o.Fields = served.Fields
		}
		o.Earlier, o.Superseded = b.condemned[k], decision.VersionOf(then.Basis.Objects.Served(k)).Digest != o.Good.Digest
		var elsewhere []ledger.ObjectKey
		for _, s := range b.now.Clusters() {
			if there := k; s.Cluster != k.Cluster {
				there.Cluster = s.Cluster
				elsewhere = append(elsewhere, there)
			}
		}
		o.Elsewhere = decision.VersionsIn(elsewhere, func(k ledger.ObjectKey) *projector.Object { return then.objects[k] })
		out.Objects, out.objects = append(out.Objects, entry), append(out.objects, o)
		failure, failed := b.failureOf(k, good)
		if failed {
			out.Failed = append(out.Failed, failure)
		}
		named = append(named, identified{o.What, k, o.Bad, o.Good.Digest, failed})
	}
	decision.AlignCopies(out.objects)
	out.key = digestOf(struct {
		Pin      bool `json:",omitempty"`
		Position ledger.Position
		Objects  []identified
	}{out.Pin, out.Position, named})
	return p.addAuthors(ctx, b, out)
}

// addAuthors fills in who last changed each object of a plan, and when. It looks them up in ledger order, because records
// are packed together and one unpacked segment serves several lookups.
func (p *Planner) addAuthors(ctx context.Context, b planBasis, out *preparedPlan) error {
	order := make([]*PlannedObject, len(out.Objects))
	for i := range out.Objects {
		order[i] = &out.Objects[i]
	}
	recorded := func(o *PlannedObject) ledger.Position { return decision.VersionOf(b.now.Served(o.Object)).Position }
	slices.SortFunc(order, func(x, y *PlannedObject) int { return cmp.Compare(recorded(x), recorded(y)) })
	for _, o := range order {
		last, err := p.lastTurn(ctx, b, o.Object, out.labels)
		if err != nil {
			return err
		}
		o.Position, o.At, o.By, o.BySource = last.Position, last.At, last.By.Name, last.By.Source
		if source := b.now.Get(o.Object); source != nil {
			o.GitRevision = history.GitRevision(source.Raw)
		}
	}
	return nil
}

// holdAgainst returns the id of the hold that considers the version v of k bad, or "". A pin ignores holds.
func (p *Planner) holdAgainst(ctx context.Context, b planBasis, r RollbackRequest, k ledger.ObjectKey, v *projector.Object) (by string, err error) {
	if _, onHold := b.on[k]; r.Pin || !onHold {
		return "", nil
	}
	err = p.inspect(ctx, b.fleet, func(view install.View) (err error) { by, err = view.HeldVersions.Condemns(k, v); return err })
	return by, err
}

// rollbackEntries returns the plan's entry for an object that is rolled back, and the hold's entry for it.
func rollbackEntries(k ledger.ObjectKey, good, source *projector.Object, labels []string) (PlannedObject, decision.HeldObject, error) {
	o, changed, err := decision.BadChange(k, good, source, labels)
	p := PlannedObject{Object: k, What: o.What, Serving: o.Good.Digest, ServingPosition: o.Good.Position}
	p.Fields, p.More = changed[:min(len(changed), MaxPlannedFields)], max(0, len(changed)-MaxPlannedFields)
	return p, o, err
}

// compilePlan compiles the current and the planned configuration, and compares them.
func (p *Planner) compilePlan(ctx context.Context, plans *planCache, b planBasis, then restorePoint, out *preparedPlan) error {
	out.Before, out.After = b.target.Fingerprint, b.target.Fingerprint
	if out.Pin {
		out.Exposes = p.pinExposures(b)
	}
	if len(out.Objects) == 0 {
		return nil
	}
	good, err := p.toServe(out.objects)
	if err != nil {
		return err
	}
	before, after := plans.preview(b.scratch, good, p.Now)
	if err := ctx.Err(); err != nil {
		return err
	}
	out.After = after.Snapshot.Fingerprint()
	if !out.Pin {
		if err := errors.Join(p.Snapshots.Put(before.Snapshot), p.Snapshots.Put(after.Snapshot)); err != nil {
			return fmt.Errorf("the plan's snapshots cannot be stored: %w", err)
		}
		if b.follows { // changes that are on their way are no effect of the rollback
			out.Before = before.Snapshot.Fingerprint()
		}
	}
	for _, k := range after.Changed {
		was, _ := before.Report(k)
		is, _ := after.Report(k)
		if !out.Pin && movesLoadBalancer(was, is) {
			out.Exposes = append(out.Exposes, Exposure{Object: k, What: "its load balancer gets other addresses, labels or annotations"})
		}
		for _, f := range is.Findings {
			same := func(o projector.Finding) bool { return o.Code == f.Code && o.Path == f.Path && o.Message == f.Message }
			if f.Severity == projector.Info || slices.ContainsFunc(was.Findings, same) {
				continue
			}
			if _, goes := good[k]; goes && isMissingReference(f.Code) && !then.lackedService(f) {
				line := message.Sprintf("%s: %s %s", k, f.Path, f.Disclosed())
				out.Missing = append(out.Missing, message.Either(line, "something "+message.Elsewhere+" is missing", k))
				continue
			}
			out.Findings = append(out.Findings, PlannedFinding{k, f})
		}
	}
	if out.Pin {
		return nil
	}
	d := diff.Compare(before.Snapshot, after.Snapshot, diff.Options{})
	out.Exposes, out.loss = append(out.Exposes, exposures(d)...), lossOf(d, before.Routes)
	if b.point != nil {
		if then, err := p.Snapshots.Get(b.point.Fingerprint); err == nil { // old ones are not kept
			out.loss.Gap = effect.Gap(before.Snapshot, after.Snapshot, then)
		}
	}
	return p.inspect(ctx, b.fleet, func(v install.View) error {
		out.loss.Lost = v.Fleet.Waits(&federation.Compiled{Fingerprint: out.After, Synced: v.Fold.Synced(b.now)}) != nil
		if out.loss.large() {
			out.Loses = out.loss.describe()
		}
		return nil
	})
}

// toServe reads the version that a hold restores of each object; nil means absent. It reads in ledger order, for speed.
func (p *Planner) toServe(objects []decision.HeldObject) (map[ledger.ObjectKey]*projector.Object, error) {
	out := make(map[ledger.ObjectKey]*projector.Object, len(objects))
	for _, o := range slices.SortedFunc(slices.Values(objects), func(x, y decision.HeldObject) int { return cmp.Compare(x.Good.Position, y.Good.Position) }) {
		v, err := federation.ReadVersion(federation.LoaderOf(p.Ledger), o.Object, o.Good)
		if err != nil {
			return nil, err
		}
		out[o.Object] = v
	}
	return out, nil
}

// isMissingReference reports whether a finding is about something that no longer exists.
func isMissingReference(c projector.Code) bool {
	return slices.Contains([]projector.Code{
		projector.CodeNoService, projector.CodeNoSecret, projector.CodeBadSecret, projector.CodeSecretGone, projector.CodeNoPort,
	}, c)
}

// lackedService reports whether a finding is about a Service that did not exist at the restore point either. DNS may
// resolve its name.
func (r restorePoint) lackedService(f projector.Finding) bool {
	return f.Code == projector.CodeNoService && f.Refers != nil && r.Basis.Objects.Served(*f.Refers) == nil
}

// truncate cuts each list of the plan to MaxPlannedLines, and counts the omitted lines in More.
func (p *preparedPlan) truncate() {
	cut := func(n int) int {
		p.More += max(0, n-MaxPlannedLines)
		return min(n, MaxPlannedLines)
	}
	p.Failed = p.Failed[:cut(len(p.Failed))]
	p.Held = p.Held[:cut(len(p.Held))]
	p.Missing = p.Missing[:cut(len(p.Missing))]
	p.Exposes = p.Exposes[:cut(len(p.Exposes))]
	p.Findings = p.Findings[:cut(len(p.Findings))]
}
