package hub

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/fleet"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/multicluster"
)

// Locator answers "where is this version?" for the objects of one fleet. It is the only source of that
// answer: wait, get, history, the status of an object and its ObjectReport all show what Where returns.
// It is valid as long as its Inside.
type Locator struct {
	Inside
	cutOff map[ledger.ClusterName]cutOff
}

// cutOff describes the last contact with a cluster whose edges are all offline.
type cutOff struct {
	since    time.Time
	revision uint64 // the newest that one of them had
}

// Locator returns the locator of the fleet. It looks at every edge, so use one for many objects.
func (i Inside) Locator() Locator {
	i.Progress = progressOf(i.View)
	l := Locator{Inside: i, cutOff: map[ledger.ClusterName]cutOff{}}
	online := map[ledger.ClusterName]bool{}
	for name, e := range i.Edges {
		cluster := projector.ClusterOfEdge(name)
		online[cluster] = online[cluster] || e.Online(i.Now)
		last := l.cutOff[cluster]
		if e.At.After(last.since) {
			last.since = e.At
		}
		last.revision = max(last.revision, e.Revision)
		l.cutOff[cluster] = last
	}
	maps.DeleteFunc(l.cutOff, func(cluster ledger.ClusterName, _ cutOff) bool { return online[cluster] })
	return l
}

// progressOf returns the rollout progress of a view, whether that is the live state or a copy.
func progressOf(v install.View) fleet.Progress {
	if v.Core != nil {
		return v.Core.Progress()
	}
	return v.Progress
}

// CutOff returns when an edge of a cluster was last heard, if all of them are offline. Otherwise it
// returns zero.
func (l Locator) CutOff(cluster ledger.ClusterName) time.Time { return l.cutOff[cluster].since }

// Where returns the status of an object's newest version, or of its deletion. The first reason that applies
// counts, so the answer names what somebody has to mend before what passes by itself.
func (l Locator) Where(k ledger.ObjectKey) projector.ObjectStatus {
	o, w := l.Objects.Get(k), l.whereabouts(k)
	held, isHeld := l.HeldVersions.Held(k)
	if w.Served && o != nil && !isHeld {
		w.Revision = l.firstServed(o, w.Revision)
	}
	s := projector.ObjectStatus{ObjectReport: projector.ObjectReport{Object: k}, Older: !w.Served && w.Older != nil}
	compiled := true
	if o != nil {
		report, known := l.Report(k)
		compiled = known && report.Digest == o.Digest
		if compiled {
			s.ObjectReport = report
		}
		s.Digest, s.UID, s.Generation, s.At = o.Digest, o.UID, o.Generation, o.Time
	}
	l.servedBy(&s, w.Revision)
	inactive := slices.IndexFunc(s.Findings, func(f projector.Finding) bool {
		// Until the newer copy has passed the rings, this one keeps its requests.
		return f.Inactive && (f.Code != projector.CodeSuperseded || l.Stored || l.Progress.Where(*f.Other).Served)
	})

	s.Delivery = projector.DeliveryWaiting
	switch {
	case l.Objects.Shadow(k.Cluster):
		s.Delivery, s.Why = projector.DeliveryInactive, message.Sprintf("cluster %s is not served; see ‹chancery get clusters›", k.Cluster)
	case isHeld:
		l.describeHold(&s, o, held.Object, held.By, held.Refused)
	case o == nil && l.Objects.Served(k) != nil:
		s.Delivery, s.Older, s.Why = projector.DeliveryHeld, true, message.Sprintf("it was deleted, and is served until an operator runs ‹chancery approve %s›", k)
	case !compiled, s.State == projector.Held: // the hold has just ended
		s.Why = "it is not compiled yet"
	case s.State == projector.Rejected:
		s.Delivery, s.Older, s.Why = projector.DeliveryRejected, !s.Serving.IsZero(), s.Worst().Summary()
	case s.State == projector.Ignored:
		s.Delivery, s.Why = projector.DeliveryInactive, message.Plain(s.ObjectReport.Why)
	case l.pinnedOut(o, w):
		l.describePin(&s, o)
	case inactive >= 0:
		s.Delivery, s.Why = projector.DeliveryInactive, s.Findings[inactive].Summary()
	case l.Stored:
		s.Delivery = "" // the progress of the rings is not known
	case !w.Served && (l.settingsStopped(k) || w.Wait.Reason == fleet.BehindBadChange || w.Wait.Reason == fleet.Foreseen):
		s.Delivery, s.Why = projector.DeliveryHeld, w.Wait.Message()
	case !w.Served && l.Lost != nil:
		s.Why = fleet.Wait{Reason: fleet.LedgerLoss}.Message()
	case !w.Served:
		s.Why = w.Wait.Message()
	case o != nil && l.needsAnotherObject(o):
		s.Why = needsAnotherChange
	default:
		if s.Why = l.cutOffReason(k.Cluster, w.Revision); s.Why == "" {
			s.Delivery = projector.DeliveryServed
		}
	}
	if len(s.Outcomes) > 0 && !l.Stored && hasOwnOutcomes(s) {
		l.prove(&s, w)
	}
	if s.Delivery != projector.DeliveryServed && !s.Older {
		s.Revision, s.Fingerprint = 0, projector.Fingerprint{}
	}
	return s
}

// hasOwnOutcomes reports whether the outcomes in a status describe what is served or on its way: the object is not held or
// ignored, and no earlier version is served in its place.
func hasOwnOutcomes(s projector.ObjectStatus) bool {
	return s.Delivery != projector.DeliveryHeld && s.State != projector.Ignored && s.Serving.IsZero()
}

// prove sets s.Proved and s.Unproved, which say whether Envoys serve the object's outcomes. It compares each outcome with
// that in the served revision, because a Gateway's listeners fail separately, and outcomes change with other objects.
func (l Locator) prove(s *projector.ObjectStatus, w fleet.Whereabouts) {
	why := w.Wait.Message()
	if w.Served {
		why = l.cutOffReason(s.Object.Cluster, w.Revision)
	}
	s.Proved = w.Served && why == ""
	if served, ok := l.Progress.ServedReport(s.Object); ok && s.Proved {
		for _, o := range s.Outcomes {
			same := func(was projector.Outcome) bool { return was.Compare(o) == 0 && sameConditions(was, o) }
			if slices.ContainsFunc(served.Outcomes, same) {
				continue
			}
			why = needsAnotherChange
			if o.Listener == "" {
				s.Proved = false
			} else {
				s.Unproved = append(s.Unproved, o.Listener)
			}
		}
	}
	compiled, _ := l.Compiler.Report(s.Object)
	switch {
	case why == "" || s.Delivery == projector.DeliveryWaiting:
	case s.Delivery == projector.DeliveryServed:
		s.Delivery, s.Why = projector.DeliveryWaiting, why
	case s.Delivery == projector.DeliveryRejected && compiled.State == projector.Accepted:
		// Edges judge what they have, and the rest may mend it: a Secret is readable once its namespace is shared, for example.
		s.Delivery, s.Why = projector.DeliveryWaiting, why+"; so far: "+s.Why
	default:
		s.Why += "; the rest waits: " + why
	}
}

// sameConditions compares the conditions of two outcomes, apart from their messages.
func sameConditions(a, b projector.Outcome) bool {
	return slices.EqualFunc(a.Conditions, b.Conditions, func(x, y projector.Condition) bool {
		return x.Type == y.Type && x.True == y.True && x.Reason == y.Reason
	})
}

const needsAnotherChange = "it needs a change of another object, which has not reached all rings; see ‹chancery get rollouts›"

// InRevisions reports whether revisions show how far an object has come. They do not if its cluster is in shadow mode, or if it
// takes effect as settings.
func (l Locator) InRevisions(k ledger.ObjectKey) bool {
	return !l.Objects.Shadow(k.Cluster) && !multicluster.Declares(k)
}

// Promoted reports whether the version of an object that counts has been served for long enough to be good.
func (l Locator) Promoted(k ledger.ObjectKey) bool { return l.whereabouts(k).Good }

// whereabouts returns how far a version has come through the rings. A Fleet or a HostClaim takes effect as
// settings, possibly in other fleets, so it has come only as far as those.
func (l Locator) whereabouts(k ledger.ObjectKey) fleet.Whereabouts {
	if l.Stored {
		return fleet.Whereabouts{}
	}
	w, o := l.Progress.Where(k), l.Objects.Get(k)
	if !w.Served || o == nil || !multicluster.Declares(k) || l.State.Settings == nil {
		return w
	}
	if !multicluster.InForce(l.State.Settings.Compile, o) {
		return fleet.Whereabouts{Wait: fleet.Wait{Reason: fleet.Compiling}}
	}
	for other := range l.Each() {
		if !multicluster.Concerns(k, other.Fleet.Name) || other.Fleet.TargetPosition == 0 {
			continue
		}
		settings := progressOf(other.View).Settings()
		if !settings.Served {
			settings.Wait.SettingsOf = other.Fleet.Name
			return settings
		}
		w.Good = w.Good && settings.Good
	}
	return w
}

func isInactive(f projector.Finding) bool { return f.Inactive }

// needsAnotherObject reports whether the last ring has a version, but cannot serve it yet: a Mapping whose Host is still in the
// canary, for example.
func (l Locator) needsAnotherObject(o *projector.Object) bool {
	report, ok := l.Progress.ServedReport(o.Key)
	return ok && report.Digest == o.Digest && (report.State == projector.Rejected || slices.ContainsFunc(report.Findings, isInactive))
}

// settingsStopped reports whether an object declares settings that a gate or an Envoy has stopped.
func (l Locator) settingsStopped(k ledger.ObjectKey) bool {
	for other := range l.Each() {
		if multicluster.Declares(k) && multicluster.Concerns(k, other.Fleet.Name) && progressOf(other.View).Stopped != nil {
			return true
		}
	}
	return false
}

// firstServed returns the first revision with a version that the last ring served. newest is one that has it. The result
// is 0 for a version that is older than the revisions in memory.
func (l Locator) firstServed(o *projector.Object, newest uint64) uint64 {
	if !l.Fleet.Revisions.Covers(o.Position) {
		return 0
	}
	looked := 0
	for r := range l.Fleet.Revisions.Since(o.Position) {
		looked++
		if r.Revision >= newest || looked > MaxSearched {
			break
		}
		if r.Served && l.Fleet.Revisions.OverrideOf(r.Revision, o.Key) == (decision.Override{}) {
			return r.Revision
		}
	}
	return newest
}

// MaxSearched is how many revisions after a change are searched for the first that served it.
const MaxSearched = 1000

// cutOffReason returns why a version that edges have served since a revision does not count as served in its own cluster:
// the edges there are offline and lack it, or the collector is silent. Otherwise it returns "".
func (l Locator) cutOffReason(cluster ledger.ClusterName, revision uint64) message.Text {
	if federation.StateOfCluster(l.State.Clusters[cluster]) != "active" {
		return "" // the cluster is not expected to be online
	}
	if last, is := l.cutOff[cluster]; is && last.revision < revision {
		return message.Sprintf("cluster %s is cut off since %s, and its edges did not have this version then", cluster, formatTime(last.since))
	}
	if since := l.Silent(cluster); !since.IsZero() {
		return message.Sprintf("no collector of cluster %s has been heard since %s, so it may have a newer version", cluster, formatTime(since))
	}
	return ""
}

func (l Locator) servedBy(s *projector.ObjectStatus, revision uint64) {
	if r := l.Fleet.Revision(revision); r != nil {
		s.Revision, s.Fingerprint, s.Since = r.Revision, r.Fingerprint, r.At
	}
}

// pinnedOut reports whether a pin keeps a version from being served. o is nil for a deletion.
func (l Locator) pinnedOut(o *projector.Object, w fleet.Whereabouts) bool {
	pin := l.Fleet.Pinned()
	if pin == nil {
		return false
	}
	r := l.Fleet.Revision(pin.Revision)
	newer := o != nil && r != nil && o.Position > r.Position
	return newer || !w.Served && !l.Stored
}

func (l Locator) describePin(s *projector.ObjectStatus, o *projector.Object) {
	pin := l.Fleet.Pinned()
	r := l.Fleet.Revision(pin.Revision)
	s.Delivery, s.Older = projector.DeliveryHeld, o == nil || r != nil && o.FirstPosition <= r.Position
	l.servedBy(s, pin.Revision)
	s.HeldBy = pin.ID
	s.Why = message.Sprintf("fleet %s is pinned to r%d by %s; to end that, %s", l.Fleet.Name, pin.Revision, describeHolder(pin), howItEnds(pin))
}

// describeHold marks s as held, and explains in s.Why who holds the object and how to end that. source and instead may be
// nil. refused is an Envoy's message about the version that fixes the object, or "".
func (l Locator) describeHold(s *projector.ObjectStatus, source, instead *projector.Object, id, refused string) {
	s.Delivery, s.State, s.Older = projector.DeliveryHeld, projector.Held, instead != nil
	hold := l.Fleet.Hold(id)
	if hold == nil { // a replica that follows has not folded the release yet
		s.Delivery, s.Why = projector.DeliveryWaiting, "its hold has just ended"
		return
	}
	what := "has kept it from being served"
	if instead != nil {
		s.Serving = instead.Digest
		what = "has served its version of " + formatTime(instead.Time)
		if instead.Generation > 0 && source != nil && source.Generation > 0 {
			what = fmt.Sprintf("has served generation %d in place of %d", instead.Generation, source.Generation)
		}
	}
	var named decision.HeldObject
	byKey := func(a decision.HeldObject, k ledger.ObjectKey) int { return a.Object.Compare(k) }
	if i, ok := slices.BinarySearchFunc(hold.Objects, s.Object, byKey); ok {
		named = hold.Objects[i]
	}
	remedy := ""
	switch {
	case refused != "":
		remedy = "correct what an Envoy refused in the new version (" + refused + "), or "
	case hold.Kind == decision.Freeze:
		what = "freezes " + hold.Scope.String() + ", and " + what
	case named.What == decision.WhatDeleted:
		remedy = "create it again, or "
	case len(named.Fields) == 0:
		remedy = "correct it, or "
	case named.What == decision.WhatCreated:
		remedy = "delete it, change every value that it was created with, or "
	default:
		remedy = fmt.Sprintf("change %s, or ", fieldNames(named.Fields))
	}
	s.Since, s.HeldBy = hold.At, hold.ID
	s.Why = message.Sprintf("%s %s since %s; to end that, %s%s", describeHolder(hold), what, formatTime(hold.At), remedy, howItEnds(hold))
}

// describeHolder returns the id, author and reason of a hold. Every team reads the status of its objects, so the reason of a hold on
// several namespaces is left out.
func describeHolder(hold *federation.ActiveHold) message.Text {
	out := message.Sprintf("hold %s", hold.ID)
	if hold.By.Name != "" {
		out += message.Sprintf(" of %s", hold.By.Name)
	}
	if hold.Reason != "" && !isShared(hold) {
		out += message.Sprintf(" (%s)", hold.Reason)
	}
	return out
}

// isShared reports whether a hold is or was on the objects of several namespaces.
func isShared(hold *federation.ActiveHold) bool {
	namespaces := map[string]bool{}
	for _, o := range hold.Objects {
		namespaces[o.Object.Namespace] = true
	}
	for k := range hold.Released {
		namespaces[k.Namespace] = true
	}
	return hold.Kind == decision.ObjectHold && len(namespaces) > 1
}

func howItEnds(hold *federation.ActiveHold) message.Text {
	out := message.Sprintf("run ‹chancery hold release %s›", hold.ID)
	if hold.Authority == decision.OfOperator || hold.HarmsOthers || isShared(hold) {
		out = "have an operator " + out
	}
	if !hold.Until.IsZero() {
		out += message.Sprintf("; it expires at %s", formatTime(hold.Until))
	}
	return out
}

func fieldNames(fields []decision.HeldField) string {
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

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
