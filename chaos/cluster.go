package chaos

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/ledger"
)

// cluster is a directory with its collector: the real Normaliser and Core, and
// models of what collector.Run and a watcher do around them.
type cluster struct {
	w       *world
	cluster ledger.ClusterName
	fleet   *fleetModel
	norm    collector.Normaliser

	// The directory. Files outlive every process.
	slots      []slot // that it may have, in order
	files      map[slot]*file
	unreadable map[slot]bool
	exotic     map[slot]bool // the files that ever had that flaw

	disk *outbox

	// The process. All below is gone with it.
	life     int // rises with each start and stop
	up       bool
	instance string
	core     *collector.Core
	shown    map[slot]ledger.Digest // what the watcher has reported
	keys     map[slot]ledger.ObjectKey
	report   collector.Report
	broken   bool // the outbox is to be read back
	window   collector.Window
	listed   bool // the watcher has listed all kinds once
	waking   bool // a step is scheduled for changes that wait for their share
}

// file is an object in the directory.
type file struct {
	content map[string]any
	object  *collector.Object // nil until it is read
	before  map[string]any    // the previous content, or nil
}

// spec returns the object's spec, or nil if it has none.
func (f *file) spec() map[string]any {
	spec, _ := f.content["spec"].(map[string]any)
	return spec
}

func newCluster(f *fleetModel, name ledger.ClusterName) (*cluster, error) {
	w := f.w
	digestKey, err := collector.SecretDigestKey(key(string(name)), name)
	if err != nil {
		return nil, fmt.Errorf("chaos: %w", err)
	}
	s := &cluster{
		w: w, cluster: name, fleet: f, norm: collector.Normaliser{Cluster: name, DigestKey: digestKey},
		files: map[slot]*file{}, unreadable: map[slot]bool{}, exotic: map[slot]bool{}, disk: newOutbox(w), slots: slots,
	}
	if f.shares {
		s.slots = slices.Concat(slots, sharedSlots)
	}
	for _, slot := range slots {
		switch {
		case slot.namespace == platform, slot.name == "service":
			s.write(slot, true)
		case w.rng.IntN(3) > 0:
			s.write(slot, w.plan.warm)
		}
	}
	return s, nil
}

// start starts the process on what its disk holds.
func (s *cluster) start() {
	s.life++
	s.up, s.instance = true, fmt.Sprintf("%s.%d", s.cluster, s.life)
	settings := collector.Settings{Cluster: s.cluster, Instance: s.instance, Key: s.w.signer(string(s.cluster)), Share: share}
	s.core = collector.NewCore(settings, s.disk.load())
	s.shown, s.keys, s.report, s.broken = map[slot]ledger.Digest{}, map[slot]ledger.ObjectKey{}, collector.Report{}, false
	s.window = collector.Window{}
	s.waking, s.listed = false, false
	s.w.note("%s starts, epoch %d, %d items", s.instance, s.disk.state.Epoch, len(s.disk.items))
	s.look(true)
	s.rescan()
}

// crash stops the process where it is.
func (s *cluster) crash(why string) {
	if !s.up {
		return
	}
	s.w.stats.Crashes++
	s.w.note("%s stops: %s", s.instance, why)
	s.up = false
	s.life++
	s.core = nil
	life := s.life
	s.w.after(s.w.between(time.Millisecond, 3*time.Second), "start "+string(s.cluster), func() {
		if s.life == life {
			s.start()
		}
	})
}

// then schedules something that this process does if it is still there.
func (s *cluster) then(d time.Duration, what string, do func()) {
	life := s.life
	s.w.after(d, what+" "+string(s.cluster), func() {
		if s.life == life {
			do()
		}
	})
}

// hear delivers a word of the hub to whatever process of the cluster is there
// then.
func (s *cluster) hear(what string, c collector.Control) {
	listen := func() {
		if s.up && !s.broken {
			s.step(collector.Input{Control: &c})
		}
	}
	what += " " + string(s.cluster)
	if s.w.hit(FaultStale) {
		s.w.stats.Late++
		s.w.after(s.w.between(5*time.Second, 90*time.Second), what, listen)
		return
	}
	s.w.send(what, listen)
}

// look has the watcher read the directory, a moment later.
func (s *cluster) look(full bool) {
	if s.up {
		s.then(s.w.between(time.Millisecond, 40*time.Millisecond), "look", func() { s.tell(full) })
	}
}

// rescan reads everything now and then.
func (s *cluster) rescan() {
	s.then(s.w.between(5*time.Second, 40*time.Second), "rescan", func() {
		s.tell(true)
		s.rescan()
	})
}

func (s *cluster) path(of slot) string { return "config/" + of.String() + ".yaml" }

// read returns what the watcher finds: every object that can be read, and what
// cannot.
func (s *cluster) read() (objects map[slot]*collector.Object, report collector.Report) {
	objects = map[slot]*collector.Object{}
	for _, slot := range s.slots {
		file := s.files[slot]
		switch {
		case file == nil:
		case s.unreadable[slot]:
			report.Unknown = append(report.Unknown, collector.Unknown{Where: s.path(slot)})
			report.Findings = append(report.Findings, ledger.ClusterFinding{Where: s.path(slot), Message: "cannot be read"})
		default:
			if file.object == nil {
				var err error
				if file.object, err = s.norm.Normalise(s.w.manifest(slot, file), s.path(slot), ""); err != nil {
					panic(fmt.Sprintf("%s: %v", slot, err))
				}
			}
			objects[slot] = file.object
		}
	}
	return objects, report
}

// tell gives the core what changed, or everything.
func (s *cluster) tell(full bool) {
	objects, report := s.read()
	u := collector.Update{Full: full}
	if full && s.w.rng.IntN(3) == 0 && s.listed {
		u.Scope = []collector.GroupKind{s.w.routeKind()}
	}
	s.listed = s.listed || full
	for _, slot := range s.slots {
		o, shown := objects[slot], s.shown[slot]
		if o != nil && (full && (len(u.Scope) == 0 || slot.isMapping()) || o.Digest != shown) {
			u.Put = append(u.Put, o)
			s.shown[slot], s.keys[slot] = o.Digest, o.Key
		}
		if o == nil && !shown.IsZero() && s.files[slot] == nil {
			if !full {
				u.Delete = append(u.Delete, s.keys[slot])
			}
			if !full || len(u.Scope) == 0 || slot.isMapping() {
				delete(s.shown, slot)
			}
		}
	}
	if full || !slices.Equal(report.Unknown, s.report.Unknown) {
		s.report, u.Report = report, &report
	}
	s.step(collector.Input{Update: &u})
}

// maxItems is how many items the outbox takes.
const maxItems = 250

// share is so small that bursts of edits exceed it, and so do the edits while the hub is away.
var share = collector.Share{PerMinute: 120 * collector.MinEventCost, Burst: 4 * time.Second, InFlight: 40 * collector.MinEventCost}

// step runs the core and does what it asks for, as the loop of collector.Run.
func (s *cluster) step(in collector.Input) {
	for {
		in.Full = len(s.disk.items) >= maxItems || s.broken
		out := s.core.Step(in, s.w.wall())
		if out.Wake > 0 && !s.waking {
			s.waking = true
			s.then(out.Wake, "wake", func() {
				s.waking = false
				s.step(collector.Input{})
			})
		}
		if s.broken {
			return
		}
		if !out.Persist.IsZero() {
			if err := s.disk.apply(out.Persist); err != nil {
				s.broken = true
				s.w.note("%s: %v", s.instance, err)
				s.then(s.w.between(50*time.Millisecond, time.Second), "reload", s.reload)
				return
			}
			if s.w.hit(FaultCrash) {
				s.crash("right after a write")
				return
			}
		}
		s.window.Update(out)
		s.publish()
		if !out.More {
			return
		}
		in = collector.Input{}
	}
}

func (s *cluster) reload() {
	s.core.Restart(s.disk.load())
	s.window = collector.Window{}
	s.broken = false
	s.step(collector.Input{})
}

// publish sends what the window has room for. It may be lost.
func (s *cluster) publish() {
	items, _ := s.window.Fill(s.disk.read) // reading never fails
	if len(items) == 0 {
		return
	}
	events := make([]ledger.Incoming, len(items))
	for i, it := range items {
		events[i] = ledger.Incoming{Record: it.Record, Subject: it.Subject}
	}
	s.w.publish(s.cluster, events)
	if s.w.opt.Bug == BugTrim {
		s.disk.trim(items[len(items)-1].At) // the bug: published is not recorded
	}
}

// want returns what the ledger should hold of the cluster once everything was
// told.
func (s *cluster) want() map[ledger.ObjectKey]ledger.Digest {
	objects, _ := s.read()
	referred := map[ledger.ObjectKey]bool{}
	for _, o := range objects {
		for _, k := range o.SecretRefs {
			referred[k] = true
		}
	}
	out := map[ledger.ObjectKey]ledger.Digest{}
	for _, o := range objects {
		if o.Key.Kind != "Secret" || referred[o.Key] {
			out[o.Key] = o.Digest
		}
	}
	return out
}

// unsettled says in what the recorded objects differ from the directory.
func (s *cluster) unsettled() string {
	if !s.up || !s.core.Idle() {
		return fmt.Sprintf("the collector of %s is not idle", s.cluster)
	}
	have := map[ledger.ObjectKey]ledger.Digest{}
	for _, k := range s.fleet.objects.Keys() {
		if k.Cluster == s.cluster {
			have[k] = s.fleet.objects.Get(k).Digest
		}
	}
	want := s.want()
	if maps.Equal(have, want) {
		return ""
	}
	var diff []string
	for _, k := range slices.SortedFunc(maps.Keys(want), ledger.ObjectKey.Compare) {
		if have[k] != want[k] {
			diff = append(diff, fmt.Sprintf("%s is %s, want %s", k, have[k].Short(), want[k].Short()))
		}
	}
	for _, k := range slices.SortedFunc(maps.Keys(have), ledger.ObjectKey.Compare) {
		if _, ok := want[k]; !ok {
			diff = append(diff, fmt.Sprintf("%s is recorded and gone", k))
		}
	}
	return fmt.Sprintf("the ledger does not hold what %s does: %s", s.cluster, strings.Join(diff, "; "))
}
