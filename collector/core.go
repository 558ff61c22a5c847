package collector

import (
	"cmp"
	"crypto"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// Limits for the output of one Step.
const (
	maxStepBytes   = 4 << 20
	maxStepRecords = 1000
	maxPageItems   = 500
	maxFindings    = 200
)

// Events that the hub has not acknowledged after republishFirst are published again, and then after twice
// as long each time, up to republishLast. This happens only on a message from the hub, which repeats them, so
// nothing is sent while no hub listens. After maxRepublish attempts without progress the events count as
// unacceptable, and all objects are reported again in a new epoch.
const (
	republishFirst = 2 * time.Second
	republishLast  = 5 * time.Second
	maxRepublish   = 20
)

// A collector whose epoch is taken over claims the next one. Two collectors that run at the same time
// would do so forever, so each waits longer every time, from reclaimFirst up to 1024 times that. The
// wait is reset after reclaimForget without a takeover.
const (
	reclaimFirst  = 100 * time.Millisecond
	reclaimForget = 10 * time.Minute
)

// Number is an event's place in the sequence that a collector publishes.
type Number struct {
	Epoch uint64 `json:"epoch"`
	N     uint64 `json:"n"`
}

// Compare compares numbers in the order of publishing.
func (p Number) Compare(o Number) int {
	return cmp.Or(cmp.Compare(p.Epoch, o.Epoch), cmp.Compare(p.N, o.N))
}

// InventoryItem describes the version of an object that was last reported to the ledger.
type InventoryItem struct {
	Digest ledger.Digest `json:"digest"`
	At     Number        `json:"at"` // the event that reported it
	// Unsure means that the event was not known to be committed when its epoch ended.
	Unsure bool   `json:"unsure,omitempty"`
	Where  string `json:"where,omitempty"` // place of the object in the cluster
}

// Item is a signed event that waits to be published and recorded.
type Item struct {
	At      Number
	Subject string
	Record  ledger.Record
}

// Batch is a change that must become durable at once, before any of it is published. Its fields are
// applied in order.
type Batch struct {
	// Reset discards all items and all of State except the epoch, because the ledger will not
	// accept these items any more. State is Partial from then on.
	Reset    bool
	Epoch    uint64 // the newly claimed epoch, or 0 for no change
	Append   []Item // items to publish, in this order, after all earlier ones
	Delete   []ledger.ObjectKey
	Put      map[ledger.ObjectKey]InventoryItem
	Whole    bool           // clears State.Partial
	Findings *InventoryItem // the cluster's findings as reported to the ledger
	Trim     *Number        // items up to and including this one are committed and can be deleted
}

// IsZero reports whether the batch is empty.
func (b Batch) IsZero() bool {
	return !b.Reset && b.Epoch == 0 && len(b.Append) == 0 && len(b.Put) == 0 && len(b.Delete) == 0 &&
		!b.Whole && b.Findings == nil && b.Trim == nil
}

// State is what a collector remembers across restarts.
type State struct {
	Epoch     uint64 // the last claimed epoch, or 0 if there is none
	Trimmed   Number // the last committed event, according to the hub
	Inventory map[ledger.ObjectKey]InventoryItem
	Findings  InventoryItem
	Oldest    Number // the oldest item that is kept, or zero if there is none
	// Partial means that the inventory was lost, so the ledger may have objects that it does not
	// list.
	Partial bool
}

// Apply applies a batch to the state. It does not change Oldest, because items are stored
// elsewhere.
func (s *State) Apply(b Batch) {
	if b.Reset {
		*s = State{Epoch: s.Epoch, Inventory: map[ledger.ObjectKey]InventoryItem{}, Partial: true}
	}
	if b.Epoch != 0 {
		s.Epoch = b.Epoch
	}
	for _, k := range b.Delete {
		delete(s.Inventory, k)
	}
	maps.Copy(s.Inventory, b.Put)
	if b.Whole {
		s.Partial = false
	}
	if b.Findings != nil {
		s.Findings = *b.Findings
	}
	if b.Trim != nil {
		s.Trimmed = *b.Trim
	}
}

// Unknown names a part of a cluster that cannot be read now. Its objects stay as they were last
// reported.
type Unknown struct {
	// Where is a file or directory, including everything below it. "" means the whole cluster.
	Where string
	// Namespace and Name restrict it to certain objects. An empty Name means all.
	Namespace, Name string
	// Secrets restricts it to Secrets and ConfigMaps. These refer to no other objects.
	Secrets bool
}

func (u Unknown) covers(k ledger.ObjectKey, where string) bool {
	if u.Where != "" && where != u.Where && !strings.HasPrefix(where, u.Where+"/") {
		return false
	}
	if u.Secrets && !onDemand(k) {
		return false
	}
	return u.Name == "" || u.Name == kinds.All.Carrier(k).Name && u.Namespace == k.Namespace
}

// Report lists what could not be read in a cluster. It replaces the previous report.
type Report struct {
	Findings []ledger.ClusterFinding
	Unknown  []Unknown
}

// Update describes changes in a cluster. It is applied as a whole.
type Update struct {
	// Full means that the cluster has been read completely. Put then has every object of the kinds
	// in Scope (all kinds if empty), except those that Report lists as unknown.
	Full  bool
	Scope []GroupKind
	Put   []*Object
	// Delete lists objects that were deleted according to positive evidence.
	Delete []ledger.ObjectKey
	// DeletedBy says who deleted the objects in Delete, if known.
	DeletedBy map[ledger.ObjectKey]ledger.Actor
	Report    *Report // nil if it has not changed
}

// Claim says which instance of a collector has an epoch in the ledger.
type Claim struct {
	Epoch    uint64
	Instance string
}

// ControlKind is the kind of a request from the hub.
type ControlKind string

// The kinds of control.
const (
	// Trim: all events of Instance's epoch up to and including N are committed, and no more events
	// of older epochs will be.
	Trim ControlKind = "trim"
	// Resend: the ledger needs the events of Instance's epoch again, from N on.
	Resend ControlKind = "resend"
	// Reclaim: the ledger expects a claim of Epoch next.
	Reclaim ControlKind = "claim"
)

// Control is a message from the hub. It may be repeated.
type Control struct {
	Kind     ControlKind
	Epoch    uint64
	Instance string // "" if irrelevant
	N        uint64
}

// recordedEpoch returns the last epoch that the ledger has, according to the message.
func (m Control) recordedEpoch() uint64 {
	wantsClaim := m.Kind == Reclaim || m.Kind == Resend && m.N == 0
	if wantsClaim && m.Epoch > 0 {
		return m.Epoch - 1
	}
	return m.Epoch
}

// Input describes what happened. Any number of fields may be set. They are processed in order.
type Input struct {
	// Control is a message from the hub. The first one names the ledger's epoch, and no event is created before it.
	Control *Control
	Update  *Update
	// Full means that the outbox currently accepts nothing more. No events are created.
	Full bool
}

// Effects lists what the caller must do, in the order of the fields.
type Effects struct {
	// Persist must be durable before its items are published. If writing it fails or has an unknown
	// outcome, the core no longer agrees with the outbox; see Core.Restart.
	Persist Batch
	// Republish, if not nil, requests that all items in the outbox from this number on are
	// published again.
	Republish *Number
	// More means that there is more to do. Call Step again with an empty Input when Persist is
	// done.
	More bool
	// Waiting means that changes wait for space in the outbox.
	Waiting bool
	// Wake, if not 0, requests a Step with an empty Input after this time, because a namespace is
	// over its share. Any earlier Step replaces the request.
	Wake time.Duration
	// Skipped is the number of versions that were replaced before they were reported.
	Skipped int
	// Superseded, if not nil, names the other collector of the cluster that had taken over. The
	// core now takes over again.
	Superseded *Claim
}

// Settings configure a Core.
type Settings struct {
	Cluster  ledger.ClusterName
	Instance string        // names this process in event ids; the core may add a suffix
	Key      crypto.Signer // an ed25519.PrivateKey, except in simulations
	Share    Share
}

// Core decides which events to record. It compares the objects in the cluster with the versions
// last reported to the ledger, so a change that could not be reported yet is reported later. Core
// is a step machine and not safe for concurrent use.
type Core struct {
	set Settings

	// The contents of the cluster.
	want     map[ledger.ObjectKey]*Object
	refs     map[ledger.ObjectKey]map[string]int // how many objects refer to a Secret, by the namespace that pays for them
	complete bool                                // the cluster was read completely at least once
	report   Report
	tooLarge map[ledger.ObjectKey]int
	gone     map[ledger.ObjectKey]ledger.Actor // who deleted each object in the inventory, until the delete is reported
	// uncounted has the carriers that were incomplete when they were first seen; see takeMendedCarriers.
	uncounted map[ledger.ObjectKey]struct{}

	// What waits to be reported.
	shares   shares
	skipped  map[ledger.ObjectKey]int64 // versions that were replaced since an object's last event
	deleting bool                       // a delete began to wait since massDelete last looked
	withheld map[string]struct{}        // the namespaces that lists leave out; see withhold

	// What was reported to the ledger.
	inventory map[ledger.ObjectKey]InventoryItem
	findings  InventoryItem
	trimmed   Number
	oldest    Number   // the oldest event in the outbox, or an earlier one; zero for none
	lost      bool     // State.Partial
	throttled []string // the namespaces over their share, as of the last check of findings

	// The epoch.
	heard     bool // the hub has said which epoch the ledger has
	epoch     uint64
	next      uint64 // N of the next event; 0 until the epoch is claimed in the outbox
	claimed   bool   // the hub has confirmed that the epoch is ours
	recheck   bool   // findings may have changed
	sync      *syncing
	highest   uint64 // the highest epoch that this core has claimed
	instance  string // Settings.Instance, with a suffix if an epoch is claimed for the second time
	lives     int    // how often an epoch was claimed again
	overtaken struct {
		at    time.Time // when another collector's epoch was last answered with a claim
		times int
	}
	retry retry

	out   Effects // effects of the current Step
	bytes int     // bytes appended by the current Step
	now   time.Time
}

// retry says when the unacknowledged events are published again.
type retry struct {
	due   time.Time
	times int // how often they were, since the last progress
}

// syncing is the state of a full list of the cluster's objects while it is being reported.
type syncing struct {
	scope []GroupKind // empty for all
	// first means that the list opens an epoch. It is then unknown what the ledger has, so objects are put
	// whatever their namespaces have recorded lately.
	first bool
	todo  []ledger.ObjectKey
	seen  map[ledger.ObjectKey]struct{}
	page  []ledger.SyncItem
}

// covers reports whether the list in progress says if an object exists.
func (c *Core) covers(k ledger.ObjectKey) bool {
	if _, withheld := c.withheld[k.Namespace]; withheld {
		return false
	}
	return len(c.sync.scope) == 0 || slices.Contains(c.sync.scope, storedKind(k))
}

// NewCore returns a core that continues from the state of an outbox. It takes ownership of the
// state.
func NewCore(set Settings, state State) *Core {
	c := &Core{
		set: set, instance: set.Instance,
		want: map[ledger.ObjectKey]*Object{}, refs: map[ledger.ObjectKey]map[string]int{}, tooLarge: map[ledger.ObjectKey]int{},
		uncounted: map[ledger.ObjectKey]struct{}{}, withheld: map[string]struct{}{},
		shares: shares{Share: set.Share, accounts: map[string]*account{}, totals: map[string]int64{}},
	}
	c.Restart(state)
	return c
}

// Restart replaces the core's view of the outbox with the actual state and begins a new epoch. Call
// it when the last write to the outbox failed or had an unknown outcome. The core keeps its
// knowledge of the cluster.
func (c *Core) Restart(state State) {
	if state.Inventory == nil {
		state.Inventory = map[ledger.ObjectKey]InventoryItem{}
	}
	c.inventory, c.findings, c.trimmed, c.oldest = state.Inventory, state.Findings, state.Trimmed, state.Oldest
	c.epoch, c.next, c.claimed, c.sync = state.Epoch, 0, false, nil
	c.lost = state.Partial
	c.shares.restart()
	c.skipped = map[ledger.ObjectKey]int64{}
	c.gone = map[ledger.ObjectKey]ledger.Actor{}
	c.recheck = true
	c.retry = retry{}
}

// Epoch returns the last claimed epoch, and whether the claim is known to have succeeded.
func (c *Core) Epoch() (epoch uint64, claimed bool) { return c.epoch, c.claimed }

// Idle reports whether all changes in the cluster have been reported.
func (c *Core) Idle() bool {
	return c.claimed && c.complete && c.sync == nil && c.shares.waiting() == 0 && !c.recheck
}

// Throttled returns the namespaces that are over their share, sorted.
func (c *Core) Throttled() []string { return c.shares.throttled() }

// Backlog returns the number of objects whose changes wait to be reported.
func (c *Core) Backlog() int { return c.shares.waiting() }

// Step processes an input and returns what to do. now becomes the time of new events.
func (c *Core) Step(in Input, now time.Time) Effects {
	c.out, c.bytes, c.now = Effects{}, 0, now
	if in.Control != nil {
		c.onControl(*in.Control)
	}
	if in.Update != nil {
		c.onUpdate(*in.Update)
	}
	c.shares.settle(now, c.trimmed)
	if !in.Full {
		c.flush()
	} else if c.heard && !c.Idle() {
		c.out.Waiting = true
	}
	if len(c.Throttled()) > 0 || c.shares.exhausted(&c.shares.findings) {
		c.out.Wake = wakeAfter
	}
	out := c.out
	c.out = Effects{}
	return out
}

// onFirstControl learns the ledger's epoch. If it is newer than that of the outbox, another collector has run
// meanwhile, or the outbox was lost.
func (c *Core) onFirstControl(m Control) {
	c.heard = true
	if last := m.recordedEpoch(); last > c.epoch {
		c.resetInventory()
		c.epoch = last
	}
}

// onClaimed handles the hub's word on who has the core's epoch. If this instance does, the first list can begin. If
// another does, the core starts over in the next epoch.
func (c *Core) onClaimed(claim Claim) {
	switch {
	case claim.Epoch != c.epoch || c.next == 0:
	case claim.Instance != c.instance:
		c.resetInventory()
		c.leaveEpoch(claim.Epoch)
	case !c.claimed:
		c.claimed = true
		if c.complete {
			c.beginSync(nil, true)
		}
	}
}

// resetInventory drops the inventory. The ledger may contain anything, so all objects are reported again.
func (c *Core) resetInventory() {
	c.inventory, c.findings = map[ledger.ObjectKey]InventoryItem{}, InventoryItem{}
	clear(c.gone)
	clear(c.skipped)
	c.trimmed, c.oldest, c.lost, c.recheck = Number{}, Number{}, true, true
	c.out.Persist = Batch{Reset: true}
}

// leaveEpoch abandons the current epoch and any list in progress. The next flush claims epoch last + 1.
func (c *Core) leaveEpoch(last uint64) {
	c.epoch, c.next, c.claimed, c.sync = last, 0, false, nil
	c.retry = retry{}
	c.shares.restart()
}

func (c *Core) onControl(m Control) {
	if !c.heard {
		c.onFirstControl(m)
		return // the whole outbox is about to be published, and the hub answers the claim
	}
	if m.Kind != Reclaim && m.Instance != "" && m.Epoch == c.epoch {
		c.onClaimed(Claim{Epoch: m.Epoch, Instance: m.Instance})
	}
	if m.Kind == Trim && m.Epoch > c.epoch {
		c.onOvertaken(Claim{Epoch: m.Epoch, Instance: m.Instance})
		return
	}
	switch m.Kind {
	case Trim:
		c.onTrim(Number{m.Epoch, m.N})
	case Resend:
		c.onBehind(m.recordedEpoch(), Number{m.Epoch, m.N})
	case Reclaim:
		if m.Epoch > 0 {
			c.onBehind(m.recordedEpoch(), Number{m.Epoch, 0})
		}
	}
}

// onTrim removes from the outbox the events up to at, which the hub has committed. If that is no progress, it has the
// remaining ones published again, since some may have been lost.
func (c *Core) onTrim(at Number) {
	made := at.Compare(Number{c.epoch, c.next}) < 0
	switch {
	case made && at.Compare(c.trimmed) > 0:
		c.trimmed, c.retry = at, retry{due: c.now.Add(republishFirst)}
		c.out.Persist.Trim = &at
		if at == (Number{c.epoch, c.next - 1}) {
			c.oldest = Number{}
		}
	case c.oldest != Number{}:
		c.republish(at.Epoch, Number{c.trimmed.Epoch, c.trimmed.N + 1})
	}
}

// republish asks for the events from number from on to be published again, if the time for that has come. After
// maxRepublish attempts it starts over in the epoch after last, the ledger's.
func (c *Core) republish(last uint64, from Number) {
	switch {
	case c.now.Before(c.retry.due):
	case c.retry.times == maxRepublish:
		c.resetInventory()
		c.leaveEpoch(last)
	default:
		c.retry.times++
		c.retry.due = c.now.Add(min(republishFirst<<c.retry.times, republishLast))
		c.out.Republish = &from
	}
}

// onOvertaken claims an epoch above that of another collector of the cluster, either now or when the
// hub repeats its message.
func (c *Core) onOvertaken(by Claim) {
	o := &c.overtaken
	if c.now.Sub(o.at) > reclaimForget {
		o.times = 0
	}
	if o.times > 0 && c.now.Sub(o.at) < reclaimFirst<<min(o.times-1, 10) {
		return
	}
	o.at = c.now
	o.times++
	c.out.Superseded = &by
	c.resetInventory()
	c.leaveEpoch(by.Epoch)
}

// onBehind handles a ledger whose last epoch for this cluster is last and that needs the event want
// next. If that event is still in the outbox, it is republished with all later ones. Otherwise the
// hub lost events that it had reported as committed, or another collector took over, and all objects
// are reported again in a new epoch.
func (c *Core) onBehind(last uint64, want Number) {
	upcoming := Number{c.epoch, c.next}
	if c.next == 0 {
		upcoming.Epoch++ // the claim
	}
	if want == upcoming {
		return // nothing is missing
	}
	made := want.Epoch < c.epoch || want.Epoch == c.epoch && want.N < c.next
	kept := c.oldest != (Number{}) && want.Compare(c.trimmed) > 0 &&
		(want.Compare(c.oldest) >= 0 || want == Number{c.trimmed.Epoch, c.trimmed.N + 1})
	if !made || !kept {
		c.resetInventory()
		c.leaveEpoch(last)
		return
	}
	if c.retry.times == 0 {
		c.retry.due = c.now // the hub has seen a gap, so there is nothing to wait for
	}
	c.republish(last, want)
}

// onUpdate applies a change of the cluster to the core's copy of it. If the change is a full list, it begins to report
// one.
func (c *Core) onUpdate(u Update) {
	if u.Full {
		c.dropMissing(u)
	}
	for _, o := range u.Put {
		c.put(o)
	}
	for _, k := range u.Delete {
		old := c.want[k]
		c.drop(k)
		by, known := u.DeletedBy[k]
		if !known {
			continue
		}
		c.deletedBy(k, by)
		if old != nil {
			for _, e := range old.Embedded {
				c.deletedBy(e.Key, by)
			}
		}
	}
	if u.Report != nil {
		c.setReport(*u.Report)
	}
	if u.Full {
		first := !c.complete
		if len(u.Scope) == 0 {
			c.complete = true
		}
		if c.claimed && c.complete && c.sync == nil {
			if first {
				c.beginSync(nil, true)
			} else {
				c.beginSyncWithin(u.Scope)
			}
		}
	}
}

// dropMissing drops the objects that are missing from a full list.
func (c *Core) dropMissing(u Update) {
	has := make(map[ledger.ObjectKey]struct{}, len(u.Put))
	for _, o := range u.Put {
		has[o.Key] = struct{}{}
	}
	for k := range c.want {
		if projector.Embedded(k) {
			continue // it goes with its carrier
		}
		if _, ok := has[k]; !ok && (len(u.Scope) == 0 || slices.Contains(u.Scope, GroupKind{k.Group, k.Kind})) {
			c.drop(k)
		}
	}
}

func (c *Core) put(o *Object) {
	delete(c.gone, o.Key)
	c.updateCarrier(o.Key, o)
}

func (c *Core) drop(k ledger.ObjectKey) { c.updateCarrier(k, nil) }

// update sets the version of an object in the cluster, or removes the object if o is nil.
func (c *Core) update(k ledger.ObjectKey, o *Object) {
	old := c.want[k]
	unreported := c.shares.has(ownerOf(k), k) && digestOf(old) != c.inventory[k].Digest
	if unreported && digestOf(old) != digestOf(o) {
		c.skipped[k]++
		c.out.Skipped++
	}
	c.shares.resize(k.Namespace, old, o)
	if o != nil {
		c.want[k] = o
		c.refer(o, +1)
	} else {
		delete(c.want, k)
	}
	if old != nil {
		c.refer(old, -1)
	}
	_, recorded := c.inventory[k]
	if o == nil && !recorded {
		delete(c.skipped, k)
	}
	switch {
	case onDemand(k) && !recorded:
		// It enters the ledger because of the references, even if it is read after them.
		for namespace := range c.refs[k] {
			c.mark(namespace, k)
		}
	case !c.unreferenced(k): // otherwise the change makes no difference
		c.mark(ownerOf(k), k)
	}
}

// unreferenced reports whether an object is left out of the ledger because nothing refers to it.
func (c *Core) unreferenced(k ledger.ObjectKey) bool {
	return onDemand(k) && len(c.refs[k]) == 0
}

// digestOf returns the digest of a version, or zero for nil.
func digestOf(o *Object) ledger.Digest {
	if o == nil {
		return ledger.Digest{}
	}
	return o.Digest
}

func (c *Core) deletedBy(k ledger.ObjectKey, by ledger.Actor) {
	if _, ok := c.inventory[k]; ok {
		c.gone[k] = by
	}
}

// refer counts the references of an object to Secrets. Its namespace pays for a Secret that enters
// or leaves the ledger because of this, so that it cannot spend the share of the Secret's namespace.
func (c *Core) refer(o *Object, by int) {
	for _, k := range o.SecretRefs {
		from := ownerOf(o.Key)
		if c.refs[k] == nil {
			c.refs[k] = map[string]int{}
		}
		c.refs[k][from] += by
		if c.refs[k][from] == 0 {
			delete(c.refs[k], from)
		}
		if len(c.refs[k]) == 0 {
			delete(c.refs, k)
		}
		c.mark(from, k)
	}
}

// mark queues an object to be reported at the expense of a namespace's share, or takes it out of the queue if the ledger
// is up to date.
func (c *Core) mark(namespace string, k ledger.ObjectKey) {
	if _, ok := c.tooLarge[k]; ok {
		delete(c.tooLarge, k)
		c.recheck = true
	}
	if !c.claimed || !c.complete {
		return
	}
	if !c.differs(k) {
		c.shares.remove(namespace, k)
		return
	}
	c.shares.add(namespace, k)
	c.deleting = c.deleting || c.isGone(k)
}

// setReport replaces the list of what cannot be read, and queues the objects whose deletion that postpones or releases.
func (c *Core) setReport(r Report) {
	before := c.report.Unknown
	c.report, c.recheck = r, true
	if slices.Equal(r.Unknown, before) {
		return
	}
	all := mayRefer(before) != mayRefer(r.Unknown)
	for k, t := range c.inventory {
		if all && c.unreferenced(k) {
			c.mark(ownerOf(k), k)
			continue
		}
		if c.want[k] == nil && covered(before, k, t.Where) != covered(r.Unknown, k, t.Where) {
			c.mark(ownerOf(k), k)
		}
	}
}

// mayRefer reports whether something that cannot be read may refer to a Secret.
func mayRefer(unknown []Unknown) bool {
	return slices.ContainsFunc(unknown, func(u Unknown) bool { return !u.Secrets })
}

// covered reports whether an object, which was last seen at where, is in a part of the cluster that cannot be read.
func covered(unknown []Unknown, k ledger.ObjectKey, where string) bool {
	return slices.ContainsFunc(unknown, func(u Unknown) bool { return u.covers(k, where) })
}

// present returns the version of an object that the ledger should have, or nil for none. keep is true
// if the object cannot be read now and stays as it was last reported.
func (c *Core) present(k ledger.ObjectKey) (o *Object, keep bool) {
	if c.unreferenced(k) {
		_, ok := c.inventory[k]
		return nil, ok && mayRefer(c.report.Unknown)
	}
	if o := c.want[k]; o != nil {
		return o, false
	}
	t, ok := c.inventory[k]
	return nil, ok && (covered(c.report.Unknown, k, t.Where) || c.inIncomplete(k))
}

// isGone reports whether the ledger should not have an object.
func (c *Core) isGone(k ledger.ObjectKey) bool {
	o, keep := c.present(k)
	return o == nil && !keep
}

// recorded reports whether this version is known to be the one that was last reported.
func (c *Core) recorded(o *Object) bool {
	t, ok := c.inventory[o.Key]
	return ok && t.Digest == o.Digest && !t.Unsure
}

// differs reports whether the inventory is out of date for an object.
func (c *Core) differs(k ledger.ObjectKey) bool {
	o, keep := c.present(k)
	t, ok := c.inventory[k]
	if o == nil {
		return ok && !keep
	}
	return !c.recorded(o) || t.Where != o.Where
}

// flush creates the events that bring the ledger up to date with the cluster, within the limits of
// one Step.
func (c *Core) flush() {
	if !c.heard {
		return
	}
	if c.next == 0 {
		c.claim()
	}
	if !c.claimed {
		return
	}
	c.flushFindings()
	if c.complete {
		if c.massDelete() {
			c.beginSyncWithin(nil)
		}
		c.flushWaiting()
		if c.sync == nil && (c.takeMendedCarriers() || c.releaseWithheld()) {
			c.beginSyncWithin(nil)
		}
		if c.sync != nil {
			c.flushSync()
		}
		c.flushFindings() // objects that were too large, and namespaces over their share
	}
}

// claim creates the event that claims the next epoch. Objects whose last event is not known to be committed are marked
// Unsure, so that they are sent again.
func (c *Core) claim() {
	for k, t := range c.inventory {
		if !t.Unsure && t.At.Compare(c.trimmed) > 0 {
			t.Unsure = true
			c.putInventory(k, t)
		}
	}
	if c.findings.At.Compare(c.trimmed) > 0 {
		c.findings, c.recheck = InventoryItem{Unsure: true}, true
		c.out.Persist.Findings = &InventoryItem{Unsure: true}
	}
	c.epoch++
	if c.epoch <= c.highest {
		// The ledger was set back. Its remaining events of this epoch must not be mistaken for the
		// new ones.
		c.lives++
		c.instance = fmt.Sprintf("%s.%d", c.set.Instance, c.lives)
	}
	c.highest = max(c.highest, c.epoch)
	c.out.Persist.Epoch = c.epoch
	c.append(ledger.SyncBegin, ledger.Event{}, ledger.SyncBeginData{})
}

// beginSync starts a full list of the kinds in scope, whose SyncBegin event exists already. first means that the list
// opens an epoch.
func (c *Core) beginSync(scope []GroupKind, first bool) {
	if first {
		clear(c.withheld)
	}
	c.sync = &syncing{scope: scope, first: first, seen: map[ledger.ObjectKey]struct{}{}}
	c.sync.todo = c.unlisted()
	for _, a := range c.shares.accounts {
		// Absence from the list implies the delete.
		maps.DeleteFunc(a.waiting, func(k ledger.ObjectKey, _ struct{}) bool { return c.covers(k) && c.isGone(k) })
	}
}

// beginSyncWithin creates a SyncBegin event within the current epoch, and starts a full list of the kinds in scope.
func (c *Core) beginSyncWithin(scope []GroupKind) {
	var data ledger.SyncBeginData
	for _, gk := range scope {
		data.Scope = append(data.Scope, gk.Group+"/"+gk.Kind)
	}
	c.append(ledger.SyncBegin, ledger.Event{}, data)
	c.beginSync(scope, c.sync != nil && c.sync.first)
}

// massDelete reports whether the pending changes remove too much of the cluster to be sent as single
// deletes. They are then reported as a full list, which the ledger's readers hold back until an
// operator approves it.
func (c *Core) massDelete() bool {
	if !c.deleting {
		return false
	}
	c.deleting = false
	gone, total := 0, 0
	for _, a := range c.shares.accounts {
		for k := range a.waiting {
			if !onDemand(k) && c.isGone(k) {
				gone++
			}
		}
	}
	if gone == 0 {
		return false
	}
	for k := range c.inventory {
		if !onDemand(k) {
			total++
		}
	}
	return gone == total || gone > 1 && gone*100 > total*massDeletePercent
}

// massDeletePercent is the share of a cluster's objects above which deletes are not sent one by one.
const massDeletePercent = 30

// hasRoom reports whether the current Step may create another event. If not, it asks for another Step.
func (c *Core) hasRoom() bool {
	if c.bytes < maxStepBytes && len(c.out.Persist.Append) < maxStepRecords {
		return true
	}
	c.out.More = true
	return false
}

// flushSync continues a full list. Changes that arrive meanwhile are reported within it.
func (c *Core) flushSync() {
	s := c.sync
	for {
		for ; len(s.todo) > 0; s.todo = s.todo[1:] {
			if !c.hasRoom() {
				return
			}
			c.list(s.todo[0])
		}
		c.flushPage()
		if c.lost && len(c.report.Unknown) > 0 {
			return // the ledger may have objects that are unreadable now; the list ends when all are readable
		}
		s.todo = c.unlisted() // objects that appeared meanwhile
		if len(s.todo) == 0 {
			c.endSync()
			return
		}
	}
}

// listLacks reports whether the list still has to name an object. A new object that waits for its share
// need not be named, unless the ledger may have an older version.
func (c *Core) listLacks(k ledger.ObjectKey) bool {
	if _, seen := c.sync.seen[k]; seen || !c.covers(k) {
		return false
	}
	_, reported := c.inventory[k]
	return !c.isGone(k) && (reported || c.sync.first)
}

// unlisted returns the objects that the list lacks, sorted.
func (c *Core) unlisted() []ledger.ObjectKey {
	var keys []ledger.ObjectKey
	for k := range c.want {
		if c.listLacks(k) {
			keys = append(keys, k)
		}
	}
	for k := range c.inventory {
		if c.want[k] == nil && c.listLacks(k) {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, ledger.ObjectKey.Compare)
	return keys
}

// list names an object in the list, by the digest that was last reported. The first list of an epoch puts the
// object instead if it has changed, unless its namespace is oversized. In epoch 1 the ledger has nothing to
// serve meanwhile, not even the platform's protections, so that list is complete.
func (c *Core) list(k ledger.ObjectKey) {
	if !c.listLacks(k) {
		return
	}
	if o, _ := c.present(k); o != nil && c.sync.first {
		switch {
		case c.recorded(o):
			c.moved(k, o)
		case c.epoch > 1 && c.shares.oversized(k.Namespace):
			c.withhold(k.Namespace)
			return
		default:
			c.send(k, false)
			return
		}
	}
	c.sync.seen[k] = struct{}{}
	c.sync.page = append(c.sync.page, ledger.SyncItem{Object: k, Digest: c.inventory[k].Digest})
	if len(c.sync.page) == maxPageItems {
		c.flushPage()
	}
}

func (c *Core) flushPage() {
	if c.sync != nil && len(c.sync.page) > 0 {
		c.append(ledger.SyncPage, ledger.Event{}, ledger.SyncPageData{Unchanged: c.sync.page})
		c.sync.page = nil
	}
}

// endSync creates the SyncEnd event of the list in progress, and removes from the inventory the objects that the list has
// left out.
func (c *Core) endSync() {
	var items []ledger.SyncItem
	for k, t := range c.inventory {
		if _, ok := c.sync.seen[k]; ok {
			items = append(items, ledger.SyncItem{Object: k, Digest: t.Digest})
		} else if c.covers(k) {
			c.removeFromInventory(k)
		}
	}
	slices.SortFunc(items, func(a, b ledger.SyncItem) int { return a.Object.Compare(b.Object) })
	c.append(ledger.SyncEnd, ledger.Event{}, ledger.SyncEndData{
		Count: len(items), Inventory: ledger.InventoryDigest(items), Except: slices.Sorted(maps.Keys(c.withheld)),
	})
	if len(c.sync.scope) == 0 && c.lost {
		c.lost, c.out.Persist.Whole = false, true
	}
	c.sync = nil
}

// send creates the event that puts an object, unless this version was already reported. more is for ledger.Event.More.
func (c *Core) send(k ledger.ObjectKey, more bool) {
	o := c.want[k]
	if c.recorded(o) {
		c.moved(k, o)
		return
	}
	c.flushPage()
	if c.sync != nil {
		c.sync.seen[k] = struct{}{}
	}
	e := ledger.Event{
		Type: ledger.ObjectPut, Object: k, ObjectDigest: o.Digest, PreviousDigest: c.inventory[k].Digest,
		UID: o.Facts.UID, Generation: o.Facts.Generation, ResourceVersion: o.Facts.ResourceVersion,
		Skipped: c.skipped[k], More: more, Actor: o.Actor, Data: o.Data,
	}
	at, err := c.appendEvent(e)
	if errors.Is(err, ledger.ErrTooLarge) {
		e.Type, e.Data = ledger.ObjectTooLarge, mustJSON(ledger.TooLargeData{Bytes: len(o.Data)})
		at, err = c.appendEvent(e)
		c.tooLarge[k] = len(o.Data)
		c.recheck = true
	}
	if err != nil {
		panic(fmt.Sprintf("event of %s: %v", k, err)) // names and attributes are bounded by Normaliser
	}
	c.putInventory(k, InventoryItem{Digest: o.Digest, At: at, Where: o.Where})
	delete(c.skipped, k)
}

// moved records that an object is now elsewhere in the cluster. This creates no event.
func (c *Core) moved(k ledger.ObjectKey, o *Object) {
	if t := c.inventory[k]; t.Where != o.Where {
		t.Where = o.Where
		c.putInventory(k, t)
	}
}

// listDeletes reports whether the list under way implies the deletion of an object, by leaving it out.
func (c *Core) listDeletes(k ledger.ObjectKey) bool {
	if c.sync == nil {
		return false
	}
	_, seen := c.sync.seen[k]
	return c.covers(k) && !seen
}

// sendDelete creates the event that deletes an object in the inventory, unless the list in progress implies that. more is
// for ledger.Event.More.
func (c *Core) sendDelete(k ledger.ObjectKey, more bool) {
	if c.listDeletes(k) {
		return
	}
	if s := c.sync; s != nil {
		c.flushPage()
		delete(s.seen, k)
	}
	e := ledger.Event{Object: k, PreviousDigest: c.inventory[k].Digest, Skipped: c.skipped[k], More: more, Actor: c.gone[k]}
	c.append(ledger.ObjectDelete, e, nil)
	c.removeFromInventory(k)
}

func (c *Core) putInventory(k ledger.ObjectKey, t InventoryItem) {
	c.inventory[k] = t
	if c.out.Persist.Put == nil {
		c.out.Persist.Put = map[ledger.ObjectKey]InventoryItem{}
	}
	c.out.Persist.Put[k] = t
}

// removeFromInventory removes an object from the inventory, in memory and in the outbox, and from the changes that wait.
func (c *Core) removeFromInventory(k ledger.ObjectKey) {
	delete(c.inventory, k)
	delete(c.gone, k)
	delete(c.skipped, k)
	c.shares.remove(ownerOf(k), k)
	delete(c.out.Persist.Put, k)
	c.out.Persist.Delete = append(c.out.Persist.Delete, k)
}

// flushFindings creates an event with the cluster's findings and throttled namespaces, if they have changed and their
// share allows it.
func (c *Core) flushFindings() {
	if throttled := c.Throttled(); !slices.Equal(throttled, c.throttled) {
		c.throttled, c.recheck = throttled, true
	}
	if !c.recheck || c.shares.exhausted(&c.shares.findings) {
		return
	}
	c.recheck = false
	findings := slices.Clone(c.report.Findings)
	for k, n := range c.tooLarge {
		where := k.String()
		if o := c.want[k]; o != nil && o.Where != "" {
			where = o.Where
		}
		findings = append(findings, ledger.ClusterFinding{
			Where:   where,
			Message: fmt.Sprintf("%s has %d bytes and does not fit an event of %d; split it", k, n, ledger.MaxEventBytes),
		})
	}
	data := ledger.FindingsData{Findings: boundFindings(findings), Throttled: c.throttled}
	encoded := mustJSON(data)
	digest := ledger.DigestOf(encoded)
	empty := len(data.Findings) == 0 && len(data.Throttled) == 0
	neverAny := c.findings == (InventoryItem{}) && !c.lost
	if digest == c.findings.Digest || empty && neverAny {
		return
	}
	c.shares.charge(&c.shares.findings, max(int64(len(encoded)), MinEventCost))
	at := c.append(ledger.ClusterFindings, ledger.Event{}, data)
	c.findings = InventoryItem{Digest: digest, At: at}
	c.out.Persist.Findings = new(c.findings)
}

func boundFindings(in []ledger.ClusterFinding) []ledger.ClusterFinding {
	out := make([]ledger.ClusterFinding, 0, len(in))
	for _, f := range in {
		out = append(out, ledger.ClusterFinding{Where: cut(f.Where, 300), Message: cut(f.Message, 1000)})
	}
	slices.SortFunc(out, func(a, b ledger.ClusterFinding) int {
		return cmp.Or(cmp.Compare(a.Where, b.Where), cmp.Compare(a.Message, b.Message))
	})
	out = slices.Compact(out)
	if n := len(out); n > maxFindings {
		out = append(out[:maxFindings:maxFindings], ledger.ClusterFinding{Message: fmt.Sprintf("%d more findings", n-maxFindings)})
	}
	return out
}

func cut(s string, n int) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n], "") + "…"
}

// append creates an event that is known to fit the size limit.
func (c *Core) append(t ledger.Type, e ledger.Event, data any) Number {
	e.Type = t
	if data != nil {
		e.Data = mustJSON(data)
	}
	at, err := c.appendEvent(e)
	if err != nil {
		panic(fmt.Sprintf("event %s of %s: %v", t, c.set.Cluster, err)) // pages and findings are bounded
	}
	return at
}

// appendEvent numbers, encodes and signs an event, and adds it to the batch for the outbox. The error may be
// ledger.ErrTooLarge.
func (c *Core) appendEvent(e ledger.Event) (Number, error) {
	e.ID = ledger.Origin{Cluster: c.set.Cluster, Epoch: c.epoch, Instance: c.instance, N: c.next}
	e.Source = "/clusters/" + string(c.set.Cluster) + "/collector"
	e.Subject = ledger.SyncSubject(c.set.Cluster)
	if e.Object != (ledger.ObjectKey{}) {
		e.Subject, e.Trace = e.Object.Subject(), traceparent(e.ID)
	}
	e.Time = c.now
	b, err := e.Encode()
	if err != nil {
		return Number{}, err
	}
	at := Number{c.epoch, c.next}
	if c.oldest == (Number{}) {
		c.oldest, c.retry = at, retry{due: c.now.Add(republishFirst)}
	}
	c.next++
	c.bytes += len(b)
	c.out.Persist.Append = append(c.out.Persist.Append, Item{At: at, Subject: e.Subject, Record: ledger.Sign(b, c.set.Key)})
	return at, nil
}

// traceparent returns the W3C trace context of a change. The IDs are derived from the event's, which is unique, so
// the core needs no randomness. The hub sends the spans.
func traceparent(id ledger.Origin) string {
	sum := sha256.Sum256([]byte(id.String()))
	return fmt.Sprintf("00-%x-%x-01", sum[:16], sum[16:24])
}

func mustJSON(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // our own types, of strings and numbers
	}
	return b
}
