package query

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/api/chancery/policies"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/fleet"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// Waiter finds the versions that one request waits for, and sums up what hub.Locator says of them.
type Waiter struct {
	httpapi.Wait
	ledger Ledger
	scope  httpapi.ObjectMatch
	wanted []*wantedObject
	began  time.Time

	decided    []ledger.ObjectKey // that Decision names; none means all in the scope
	unrecorded bool               // this replica does not have Decision yet
}

// NewWaiter returns a waiter, or an error that says what is wrong with p or files. For a decision, call ReadDecision next.
func NewWaiter(p httpapi.Wait, files []httpapi.PlanObject, l Ledger) (*Waiter, error) {
	w := &Waiter{Wait: p, ledger: l, began: time.Now(), scope: httpapi.ObjectMatch{Cluster: p.Cluster, Namespace: p.Namespace}}
	if p.Object != "" {
		m, err := httpapi.ParseMatch(p.Object)
		switch {
		case err != nil:
			return nil, err
		case m.Name == "":
			return nil, httpapi.WhichOne(p.Object)
		}
		w.wanted = append(w.wanted, &wantedObject{name: p.Object, match: m})
	}
	for _, o := range files {
		file, err := wantedFile(o)
		if err != nil {
			return nil, fmt.Errorf("%s %s: %w", o.Kind, o.Name, err)
		}
		w.wanted = append(w.wanted, file)
	}
	if p.Decision == 0 {
		return w, nil
	}
	if len(w.wanted) > 0 {
		return nil, errors.New("wait for a decision or for objects, not for both")
	}
	w.Position, w.unrecorded = p.Decision, true
	return w, nil
}

// ReadDecision looks up the objects of a decision that is recorded, and keeps those that are visible.
func (w *Waiter) ReadDecision(x *history.Index, visible func(ledger.ObjectKey) bool) {
	w.unrecorded = false
	if scope, ok := x.Scope(ledger.Position(w.Decision)); ok {
		w.scope = httpapi.ObjectMatch{Cluster: string(scope.Cluster), Namespace: scope.Namespace}
		return
	}
	for _, k := range x.About(ledger.Position(w.Decision), ledger.Event{}) {
		if visible(k) {
			w.decided = append(w.decided, k)
		}
	}
}

// Ledger is the part of the ledger that a Waiter needs.
type Ledger interface {
	Size() ledger.Position
	history.ObjectIndex
}

var arrived = httpapi.Arrival{Delivery: projector.DeliveryServed}

func stillWaiting(format string, args ...any) httpapi.Arrival {
	return httpapi.Arrival{Delivery: projector.DeliveryWaiting, Message: message.Sprintf(format, args...)}
}

// deliveryRanks orders deliveries. Of several objects that all have to be served, the one with the highest rank counts.
var deliveryRanks = map[projector.Delivery]int{
	projector.DeliveryWaiting: 1, projector.DeliveryHeld: 2, projector.DeliveryInactive: 3, projector.DeliveryRejected: 4,
}

// worse returns the answer whose delivery has the higher rank in deliveryRanks, or a if they are equal.
func worse(a, b httpapi.Arrival) httpapi.Arrival {
	if deliveryRanks[b.Delivery] > deliveryRanks[a.Delivery] {
		return b
	}
	return a
}

// Check returns the current answer.
func (w *Waiter) Check(fleets []hub.Locator) (a httpapi.Arrival, err error) {
	fleets = slices.DeleteFunc(fleets, func(l hub.Locator) bool {
		return w.Cluster != "" && l.State.FleetOf(ledger.ClusterName(w.Cluster)) != l.Fleet.Name
	})
	switch {
	case len(fleets) == 0:
		a = stillWaiting("there is no cluster %s; see ‹chancery get clusters›", w.Cluster)
	case w.unrecorded:
		a = stillWaiting("this replica of the hub does not have the decision yet")
	case len(w.wanted) > 0:
		a, fleets, err = w.objects(fleets)
	case w.Decision > 0:
		a = arrived
		for _, l := range fleets {
			a = worse(a, w.decision(l))
		}
	default:
		a = w.everything(fleets)
	}
	for _, l := range fleets {
		a.Envoys += l.Answers.Envoys
		served, starting := keepingUp(l.Inside)
		a.Served += served
		switch {
		case a.Delivery != projector.DeliveryServed:
		case served == 0 && starting == 0:
			a.Delivery, a.Message = projector.DeliveryWaiting, message.Sprintf("no Envoy of fleet %s is serving; see ‹chancery get edges›", l.Fleet.Name)
		case starting > 0:
			a.Delivery, a.Message = projector.DeliveryWaiting, "an Envoy has just connected, and has not proved what it serves"
		}
	}
	if len(fleets) == 1 {
		a.Revision = fleets[0].Fleet.Target.Revision
	}

	a.Position = w.Position
	return a, err
}

// keepingUp counts the Envoys that keep up with their targets, and those that have just connected. One that
// is applying a new target keeps up: with many teams, there may always be one.
func keepingUp(in hub.Inside) (served, starting int) {
	for _, e := range in.Edges {
		if !e.Working(in.Now) {
			continue
		}
		hasServed := e.Current.After(e.First)
		for _, n := range e.Envoys {
			switch {
			case n.Kind == projector.Nacked:
			case n.Kind == "" && e.Remote, n.Kind != projector.Served && !hasServed:
				starting++
			default:
				served++
			}
		}
	}
	return served, starting
}

// fixPosition sets w.Position, after which changes are not waited for, to the ledger's size if it is unset. It returns
// arrived once the fleet has read and compiled that position, and otherwise a waiting answer.
func (w *Waiter) fixPosition(l hub.Locator) httpapi.Arrival {
	if w.Position == 0 {
		w.Position = uint64(w.ledger.Size())
	}
	if uint64(l.Objects.Position()) < w.Position {
		return stillWaiting("the hub has not read the newest changes yet")
	}
	// An earlier compile may have rejected an object because it lacked another.
	compiled, _ := l.Compiler.(*fleet.Compiled)
	if !l.Following && l.Compiled.IsZero() && (compiled == nil || uint64(compiled.Position) < w.Position) {
		return stillWaiting("the hub has not compiled the newest changes yet")
	}
	return arrived
}

// version returns whether the version that an object had at w.Position is served, or else why it is not.
func (w *Waiter) version(l hub.Locator, k ledger.ObjectKey) httpapi.Arrival {
	s := l.Where(k)
	hold := ObjectHold(l.Inside, k)
	refusal := slices.IndexFunc(s.Findings, func(f projector.Finding) bool { return f.Refuses })
	switch {
	case s.Delivery == projector.DeliveryServed && refusal >= 0:
		text := message.Sprintf("%s is served, but fails requests: %s", k, s.Findings[refusal].Summary())
		return httpapi.Arrival{Delivery: projector.DeliveryRejected, Message: text, Object: k.String()}
	case s.Delivery == projector.DeliveryServed && !w.Promoted:
		return arrived
	case s.Delivery == projector.DeliveryServed && !l.Promoted(k):
		return w.unlessLater(l, k, stillWaiting("%s is not promoted yet", k))
	case s.Delivery == projector.DeliveryServed && hold != nil && hold.Trial:
		return stillWaiting("the hold %s is about to end", hold.ID)
	case s.Delivery == projector.DeliveryServed:
		return arrived
	case s.Delivery == projector.DeliveryWaiting:
		return w.unlessLater(l, k, stillWaiting("%s is not served yet: %s", k, s.Why))
	case s.Superseded():
		return w.rolledOut(l, k) // a pipeline that is behind another has nothing to mend
	case s.State == projector.Ignored:
		return httpapi.Arrival{Delivery: s.Delivery, Message: message.Sprintf("%s is ignored: %s", k, s.Why), Object: k.String()}
	case hold != nil && hold.BySource == decision.HubActor.Source && s.Delivery == projector.DeliveryHeld:
		return httpapi.Arrival{Delivery: s.Delivery, Message: message.Sprintf("%s: its change failed, and is held: %s", k, s.Why)}
	}
	a := httpapi.Arrival{Delivery: s.Delivery, Message: message.Sprintf("%s is %s: %s", k, s.Delivery, s.Why)}
	if s.Delivery == projector.DeliveryRejected || s.Delivery == projector.DeliveryInactive {
		a.Object = k.String()
	}
	return a
}

// unlessLater returns a, or arrived if the object waits only with a version that was recorded after the wait began.
func (w *Waiter) unlessLater(l hub.Locator, k ledger.ObjectKey, a httpapi.Arrival) httpapi.Arrival {
	if o := l.Objects.Get(k); o != nil && uint64(o.Position) <= w.Position {
		return a
	}
	newest, err := w.ledger.Newest([]ledger.ObjectKey{k}, l.Objects.Position(), 1)
	if err != nil || len(newest) == 0 || uint64(newest[0]) <= w.Position {
		return a
	}
	then, err := w.ledger.Newest([]ledger.ObjectKey{k}, ledger.Position(w.Position), 1)
	if err != nil {
		return a
	}
	older := l.Progress.Where(k).Older
	if len(then) == 0 || !w.Promoted && older != nil && older.Position >= then[0] {
		return arrived
	}
	return a
}

// decision returns whether the hold or release w.Decision has taken effect for all its objects, or else why it has not.
func (w *Waiter) decision(l hub.Locator) httpapi.Arrival {
	if pin := l.Fleet.Pinned(); pin != nil && uint64(l.State.Position) >= w.Decision {
		if uint64(pin.Position) != w.Decision {
			text := message.Sprintf("the fleet is pinned to r%d until an operator runs ‹chancery hold release %s›", pin.Revision, pin.ID)
			return httpapi.Arrival{Delivery: projector.DeliveryHeld, Message: text}
		}
		if l.Fleet.Target.Fingerprint != pin.Fingerprint || !l.Answers.Proven() {
			return stillWaiting("not every Envoy has proved that it serves r%d; see ‹chancery get edges›", pin.Revision)
		}
		return arrived
	}
	a, keys := w.fixPosition(l), w.decided
	if len(keys) == 0 {
		keys = l.Progress.Pending()
		for k := range l.HeldVersions.All() { // a gate may have held them meanwhile
			keys = append(keys, k)
		}
	}
	for _, k := range keys {
		if !w.scope.Matches(k) || l.State.FleetOf(k.Cluster) != l.Fleet.Name {
			continue
		}
		held, _ := l.HeldVersions.Held(k)
		if h := l.Fleet.Hold(held.By); h != nil && h.By == decision.HubActor && uint64(h.Position) > w.Decision {
			return w.version(l, k)
		}
		if a.Delivery == projector.DeliveryServed {
			a = w.rolledOut(l, k)
		}
	}
	return a
}

// rolledOut returns arrived if the wanted version of an object, possibly a hold's, is not on its way through the rings.
func (w *Waiter) rolledOut(l hub.Locator, k ledger.ObjectKey) httpapi.Arrival {
	where := l.Progress.Where(k)
	if report, _ := l.Report(k); where.Served || report.State == projector.Rejected || l.Fleet.Pinned() != nil {
		return arrived
	}
	return w.unlessLater(l, k, stillWaiting("%s is not served yet: %s", k, where.Wait.Message()))
}

// everything returns whether all objects in the scope are served. It reports failures only once no change is on its way.
func (w *Waiter) everything(fleets []hub.Locator) httpapi.Arrival {
	for _, l := range fleets {
		if a := w.fleetIdle(l); a.Delivery != projector.DeliveryServed {
			return a
		}
	}
	a, wrong := arrived, 0
	var unread []message.Text
	for _, l := range fleets {
		unread = append(unread, w.unrecordedChanges(l)...)
		for _, k := range l.Objects.Keys() {
			if !w.scope.Matches(k) || !blocksWait(l, k) {
				continue
			}
			one := w.version(l, k)
			if one.Delivery == projector.DeliveryWaiting {
				return one
			}
			if a = worse(a, one); one.Delivery != projector.DeliveryServed {
				wrong++
			}
		}
	}
	a.More = max(wrong-1, 0)
	if len(unread) > 0 {
		if a.Message != "" {
			unread = append(unread, a.Message)
		}
		a.Delivery, a.Message = projector.DeliveryRejected, message.Join(unread, "\n")
	}
	return a
}

// blocksWait reports whether an object that is not served fails a wait for everything. It does not if that is intended: the
// object is another gateway's, or a person holds it.
func blocksWait(l hub.Locator, k ledger.ObjectKey) bool {
	if hold := ObjectHold(l.Inside, k); hold != nil && !hold.Trial {
		return hold.BySource == decision.HubActor.Source
	}
	report, _ := l.Report(k)
	return report.State != projector.Ignored && !l.Objects.Shadow(k.Cluster)
}

// fleetIdle returns whether the fleet's clusters are read, and nothing in the scope is on its way through the rings.
func (w *Waiter) fleetIdle(l hub.Locator) httpapi.Arrival {
	clusters := Clusters(l.Inside)
	if len(clusters) == 0 {
		return stillWaiting("no cluster has reported anything")
	}
	for _, c := range clusters {
		switch {
		case w.Cluster != "" && w.Cluster != c.Cluster, c.State != "active":
		case c.Synced == 0 || c.Syncing:
			return stillWaiting("the objects of cluster %s are being read", c.Cluster)
		case !c.Silent.IsZero():
			return stillWaiting("no collector of cluster %s is heard, so it may have changes that are not recorded", c.Cluster)
		}
	}
	if a := w.fixPosition(l); a.Delivery != projector.DeliveryServed || l.Fleet.Pinned() != nil {
		return a
	}
	if settings := l.Progress.Settings(); !settings.Served && w.Namespace == "" {
		a := stillWaiting("the settings of fleet %s are not served: %s", l.Fleet.Name, settings.Wait.Message())
		if l.Progress.Stopped != nil {
			a.Delivery = projector.DeliveryHeld
		}
		return a
	}
	for _, k := range l.Progress.Pending() {
		if !w.scope.Matches(k) {
			continue
		}
		a := w.rolledOut(l, k)
		if a.Delivery == projector.DeliveryServed && w.Promoted && l.Objects.Get(k) == nil && !l.Promoted(k) {
			a = w.unlessLater(l, k, stillWaiting("the deletion of %s is not promoted yet", k))
		}
		if a.Delivery != projector.DeliveryServed {
			return a
		}
	}
	return arrived
}

// unrecordedChanges describes the problems that may keep changes in the scope from being recorded.
func (w *Waiter) unrecordedChanges(l hub.Locator) (out []message.Text) {
	for _, c := range l.Objects.Clusters() {
		if w.Cluster != "" && w.Cluster != string(c.Cluster) {
			continue
		}
		if len(c.Findings) > 0 {
			out = append(out, message.Sprintf("cluster %s cannot be read completely: %s: %s", c.Cluster, c.Findings[0].Where, c.Findings[0].Message))
		}
		for _, namespace := range c.Throttled {
			if w.Namespace == "" || w.Namespace == namespace {
				out = append(out, message.Sprintf("namespace %q of cluster %s is over its share, so its changes wait", namespace, c.Cluster))
			}
		}
	}
	return out
}

// wantedObject is an object that is waited for by name, or as a file has it.
type wantedObject struct {
	name  string
	match httpapi.ObjectMatch
	// key, without a cluster, and fields are those of the file. fields is nil without one.
	key    ledger.ObjectKey
	fields map[string]any
	same   map[ledger.Digest]bool // whether a recorded version is like the file
}

func wantedFile(o httpapi.PlanObject) (*wantedObject, error) {
	k := ledger.ObjectKey{Group: o.Group, Kind: o.Kind, Namespace: o.Namespace, Name: o.Name}
	_, name, _ := strings.Cut(k.String(), ":")
	file := &wantedObject{name: name, key: k, fields: map[string]any{}, same: map[ledger.Digest]bool{}}
	return file, json.Unmarshal(o.Object, &file.fields)
}

// located is an object with the locator of its fleet.
type located struct {
	hub.Locator
	key ledger.ObjectKey
}

// objects returns the answer for the wanted objects, and the fleets that have them. None is judged until all are
// recorded, because one may need another.
func (w *Waiter) objects(fleets []hub.Locator) (httpapi.Arrival, []hub.Locator, error) {
	recorded := make([][]located, len(w.wanted))
	for i, want := range w.wanted {
		found, err := w.find(fleets, want)
		if err != nil {
			return httpapi.Arrival{}, nil, err
		}
		recorded[i] = slices.DeleteFunc(slices.Clone(found), func(o located) bool { return !want.fits(o.Objects.Get(o.key)) })
		switch {
		case len(recorded[i]) > 0:
		case len(found) > 0:
			return stillWaiting("%s is not recorded as the file has it", found[0].key), fleets, nil
		case want.fields == nil:
			return stillWaiting("%v", httpapi.NoObject(want.name)), fleets, nil
		case !kinds.All.Of(want.key).OnDemand:
			return stillWaiting("%s is not recorded yet; was it applied?", want.name), fleets, nil
		}
	}
	a := arrived
	var concerned []hub.Locator
	for i, want := range w.wanted {
		if len(recorded[i]) == 0 {
			if by := w.referrer(fleets, want.key); by != nil {
				w.Position = 0
				return stillWaiting("%s, which %s refers to, is not recorded", want.name, by), fleets, nil
			}
			a = worse(a, w.keys(fleets, want.key))
			continue
		}
		one, l := w.anyOf(want, recorded[i])
		a = worse(a, one)
		if a.Delivery == projector.DeliveryServed {
			a.Findings = appendProblems(a.Findings, l)
		}
		if !slices.ContainsFunc(concerned, func(c hub.Locator) bool { return c.Fleet == l.Fleet }) {
			concerned = append(concerned, l.Locator)
		}
	}
	if len(concerned) == 0 {
		return a, fleets, nil
	}
	return a, concerned, nil
}

// keysDelay is how long edges get to read a Secret and to report what is wrong with it.
const keysDelay = 2 * time.Second

// keys returns whether edges refuse a Secret that may have the keys of a policy. Such a Secret is never recorded, so nothing
// shows which version they have read. k has no cluster.
func (w *Waiter) keys(fleets []hub.Locator, k ledger.ObjectKey) httpapi.Arrival {
	for _, l := range fleets {
		// Only where there is a policy can a Secret be refused. That also keeps out the namespaces that the caller may not see.
		hasPolicy := map[ledger.ClusterName]bool{}
		for o := range l.Objects.All() {
			wanted := w.Cluster == "" || w.Cluster == string(o.Key.Cluster)
			if wanted && o.Key.Kind == policies.RouteKind && o.Key.Namespace == k.Namespace {
				hasPolicy[o.Key.Cluster] = true
			}
		}
		if len(hasPolicy) > 0 && time.Since(w.began) < keysDelay {
			return stillWaiting("edges may not have read Secret %s/%s yet", k.Namespace, k.Name)
		}
		for _, e := range l.Edges {
			for _, f := range e.Findings {
				if projector.WithoutCluster(f.Object) == k && hasPolicy[f.Object.Cluster] && e.Online(l.Now) {
					text := message.Sprintf("%s is rejected: %s %s", f.Object, f.Code, f.Message)
					return httpapi.Arrival{Delivery: projector.DeliveryRejected, Message: text}
				}
			}
		}
	}
	return arrived
}

// appendProblems appends the errors and warnings of an object, up to maxWaitFindings in all.
func appendProblems(findings []httpapi.Finding, o located) []httpapi.Finding {
	report, _ := o.Report(o.key)
	for _, f := range report.Findings {
		if f.Severity != projector.Info && len(findings) < maxWaitFindings {
			findings = append(findings, Finding(f, &o.key))
		}
	}
	return findings
}

// anyOf returns the best answer among the clusters that have an object: another team may use the same name elsewhere.
func (w *Waiter) anyOf(want *wantedObject, objects []located) (best httpapi.Arrival, of located) {
	keys := make([]ledger.ObjectKey, len(objects))
	for i, o := range objects {
		keys[i] = o.key
	}
	if newest, ok := NewestCopy(objects[0].Inside, keys); ok {
		objects = []located{{objects[0].Locator, newest}}
	}
	for i, o := range objects {
		a := w.fixPosition(o.Locator)
		report, _ := o.Report(o.key)
		switch {
		case a.Delivery != projector.DeliveryServed:
		case want.fields != nil && report.State == projector.Ignored && !kinds.All.Of(o.key).Routing:
			a = w.rolledOut(o.Locator, o.key) // a file may have objects that the gateway ignores
		default:
			a = w.version(o.Locator, o.key)
		}
		if i == 0 || deliveryRanks[a.Delivery] < deliveryRanks[best.Delivery] {
			best, of = a, o
		}
	}
	return best, of
}

// find returns the existing objects with a wanted name, at most one for each cluster.
func (w *Waiter) find(fleets []hub.Locator, want *wantedObject) (found []located, err error) {
	for _, l := range fleets {
		var keys []ledger.ObjectKey
		if want.fields == nil {
			for o := range l.Objects.All() {
				if want.match.Matches(o.Key) {
					keys = append(keys, o.Key)
				}
			}
			for k := range l.HeldVersions.All() {
				if want.match.Matches(k) && l.Objects.Get(k) == nil { // its deletion is held
					keys = append(keys, k)
				}
			}
			slices.SortFunc(keys, ledger.ObjectKey.Compare)
		} else {
			for _, cluster := range l.State.ClustersOf(l.Fleet.Name) {
				k := want.key
				k.Cluster = cluster
				keys = append(keys, k)
			}
		}
		keys = slices.DeleteFunc(keys, func(k ledger.ObjectKey) bool {
			outside := w.Cluster != "" && w.Cluster != string(k.Cluster) || want.fields == nil && !w.scope.Matches(k)
			return outside || want.fields != nil && l.Objects.Get(k) == nil
		})
		keys = want.match.PreferExact(keys)
		for i, k := range keys {
			if i > 0 && keys[i-1].Cluster == k.Cluster {
				return nil, httpapi.AmbiguousKeys(want.name, keys)
			}
			found = append(found, located{l, k})
		}
	}
	return found, nil
}

// referrer returns the key of an object that refers to k in its own cluster, or nil. The cluster of k is ignored.
func (w *Waiter) referrer(fleets []hub.Locator, k ledger.ObjectKey) *ledger.ObjectKey {
	for _, l := range fleets {
		for o := range l.Objects.All() {
			k.Cluster = o.Key.Cluster
			if (w.Cluster == "" || w.Cluster == string(k.Cluster)) && slices.Contains(kinds.All.Refs(o), k) {
				return &o.Key
			}
		}
	}
	return nil
}

// fits reports whether a recorded object has every field that the file gives it, and no other but those that an
// API server added.
func (want *wantedObject) fits(o *projector.Object) bool {
	if want.fields == nil {
		return true
	}
	if same, known := want.same[o.Digest]; known {
		return same
	}
	var have map[string]any
	if json.Unmarshal(o.Raw, &have) != nil {
		return o.TooLarge > 0 // its finding says so
	}
	file, recorded := stripServerFields(want.fields), stripServerFields(have)
	want.same[o.Digest] = containsFields(have, want.fields) && (file != recorded || containsFields(want.fields, have))
	return want.same[o.Digest]
}

// stripServerFields removes the fields in which a file and a recorded object may differ, and reports whether an API server
// created the object.
func stripServerFields(o map[string]any) (created bool) {
	delete(o, "facts") // of a Secret: each install digests them with a key of its own
	meta, _ := o["metadata"].(map[string]any)
	delete(meta, "namespace") // it was found there
	_, created = meta["creationTimestamp"]
	return created
}

// containsFields reports whether the JSON value v equals part, except that maps in v may have further keys.
func containsFields(v, part any) bool {
	switch part := part.(type) {
	case map[string]any:
		m, ok := v.(map[string]any)
		for k := range part {
			ok = ok && containsFields(m[k], part[k])
		}
		return ok
	case []any:
		l, ok := v.([]any)
		ok = ok && len(l) == len(part)
		for i := range part {
			ok = ok && containsFields(l[i], part[i])
		}
		return ok
	}
	return v == part
}

// maxWaitFindings bounds Arrival.Findings.
const maxWaitFindings = 50
