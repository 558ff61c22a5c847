package chaos

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/replica"
)

// proc is a process of the hub: a ledger replica that follows the stream, and
// perhaps the decision-maker.
type proc struct {
	w    *world
	name string
	disk *store // outlives the process

	// What the process holds in memory; all of it is gone with it.
	life     int
	up       bool
	asleep   time.Duration // until then it does nothing
	session  string        // incarnation that it follows
	next     uint64        // stream sequence to read, 0 to look where
	readTo   uint64        // where the stream ended when the session began to read it
	lost     bool          // the session found the stream to be another than it read
	checked  time.Duration
	apart    time.Duration // since when another's ledger is to be taken over, 0: it is not
	peers    map[int]report
	reported report
	acked    ledger.Position // a quorum is known to have recorded as much
	gaps     map[ledger.ClusterName]gap
	hub      *hub

	diverged ledger.Position // first position at which an acknowledged record is another, for the checker
}

// report is what replicas tell each other.
type report struct {
	n       int
	size    ledger.Position
	root    ledger.Digest
	session string
	begun   bool   // its ledger has the session's incarnation
	read    uint64 // the last message of it that it consumed
	lost    bool
	at      time.Duration
	heard   time.Duration
}

// gap is what a cluster was last found to have to publish next.
type gap struct {
	epoch, n uint64
	at       time.Duration
}

func newProc(w *world, i int) *proc {
	return &proc{w: w, name: fmt.Sprintf("hub-%d", i), disk: newStore(w)}
}

func (w *world) majority() int { return len(w.procs)/2 + 1 }

func (p *proc) index() int { return slices.Index(p.w.procs, p) }

func (p *proc) begin() {
	p.start()
	if p.index() == 0 {
		p.lead()
	}
}

func (p *proc) start() {
	p.life++
	p.up = true
	p.session, p.next, p.readTo, p.lost, p.checked, p.apart = "", 0, 0, false, 0, 0
	p.peers, p.reported, p.acked, p.gaps = map[int]report{}, report{}, 0, map[ledger.ClusterName]gap{}
	p.hub = newHub(p)
	p.w.note("%s starts with %d records", p.name, p.disk.Size())
	p.tickSoon()
}

func (p *proc) stop() {
	p.up, p.hub = false, nil
	p.life++
}

func (p *proc) crash() {
	if !p.up {
		return
	}
	p.w.stats.Crashes++
	p.w.note("%s stops", p.name)
	p.stop()
	life := p.life
	p.w.after(p.w.between(10*time.Millisecond, 3*time.Second), "start "+p.name, func() {
		if p.life == life {
			p.start()
		}
	})
}

func (p *proc) then(d time.Duration, what string, do func()) {
	life := p.life
	p.w.after(d, what+" "+p.name, func() {
		if p.life == life {
			do()
		}
	})
}

// hear delivers something over the network to whatever process of the replica
// is there then.
func (p *proc) hear(what string, do func()) {
	p.w.send(what+" "+p.name, func() {
		if p.up {
			do()
		}
	})
}

func (p *proc) tickSoon() {
	d := p.w.between(5*time.Millisecond, 60*time.Millisecond)
	if p.w.calm {
		d *= 3 // most of a short run is spent waiting for gates
	}
	if p.asleep > p.w.now {
		d += p.asleep - p.w.now
	}
	p.then(d, "tick", func() {
		p.tick()
		if p.up {
			p.tickSoon()
		}
	})
}

// tick is one turn of everything that the process does.
func (p *proc) tick() {
	p.follow()
	if !p.up {
		return
	}
	p.join()
	p.tally()
	p.tell()
	p.hub.step()
}

// checkEvery is how often a follower compares the stream with what it read, and
// how often it asks for the same at most.
const checkEvery = 2 * time.Second

// begun reports whether the ledger has the session's incarnation.
func (p *proc) begun() bool { return p.disk.admission.Incarnation() == p.session }

// follow reads the stream into the ledger, as natsbus.Follower does.
func (p *proc) follow() {
	st := p.w.stream
	if p.session != st.incarnation {
		p.session, p.next, p.lost = st.incarnation, 0, false
	}
	if p.lost {
		return // until the stream is renewed
	}
	if p.next == 0 || p.w.now-p.checked >= checkEvery {
		if p.look(); p.lost {
			return
		}
	}
	p.next = max(p.next, st.first)
	n := min(1+p.w.rng.IntN(40), int(st.last()+1)-int(p.next))
	if n <= 0 {
		return
	}
	batch := make([]ledger.Incoming, n)
	for i := range batch {
		m := &st.messages[p.next-st.first+uint64(i)].prepared
		m.Prepare(p.disk.admission)
		batch[i] = *m
		batch[i].Incarnation, batch[i].StreamSeq = st.incarnation, p.next+uint64(i)
	}
	p.take(batch)
}

// look compares the stream with what was consumed, and says where to go on. What
// has not begun is read from its first message, and once more where it is shorter
// by now.
func (p *proc) look() {
	st, at := p.w.stream, p.disk.cursor
	p.checked = p.w.now
	here := at.Incarnation == st.incarnation
	if !here || !p.begun() {
		if p.next == 0 || here && st.last() < at.StreamSeq {
			p.next, p.readTo = st.first, st.last()
		}
		return
	}
	m, there := st.get(at.StreamSeq)
	if st.last() < at.StreamSeq || st.first > at.StreamSeq+1 || there && m.digest != at.Last {
		p.lost = true
		p.w.note("%s: stream %s is not what was consumed", p.name, st.incarnation)
		return
	}
	p.next = at.StreamSeq + 1
}

// every is how often a replica repeats its report, and for how long there must
// have been a reason to take over another's ledger.
const every = time.Second

// join takes over the ledger of another replica, as ledger/replica does, where
// the stream cannot give what is in it.
func (p *proc) join() {
	from := p.ahead()
	if from == nil {
		from = p.opened()
	}
	if from != nil {
		p.w.stats.Passed++
		p.takeOver(from)
	}
}

// ahead returns a replica that recorded more of no more messages: they are gone,
// for the stream was set back and filled again before anybody looked.
func (p *proc) ahead() *proc {
	d := p.disk
	if p.lost || !p.begun() {
		return nil
	}
	size := d.Size()
	for i, r := range p.heard() {
		o := p.w.procs[i]
		if r.session == p.session && r.begun && !r.lost && r.read <= d.cursor.StreamSeq && r.size > size && o.up && o.disk.Size() > size && o.disk.root(size) == d.root(size) {
			return o
		}
	}
	return nil
}

// opened returns a replica in which the stream's incarnation has begun, when this
// one has read the stream and it did not begin: what begins it can have come where
// it was set back, and be passed over by who had read further.
func (p *proc) opened() *proc {
	var from *proc
	var size ledger.Position // that it says
	at := p.disk.cursor
	if read := p.readTo == 0 || at.Incarnation == p.session && at.StreamSeq >= p.readTo; read && !p.begun() {
		for i, r := range p.heard() {
			if r.session == p.session && r.begun && !r.lost && (from == nil || r.size > size) {
				from, size = p.w.procs[i], r.size
			}
		}
	}
	switch {
	case from == nil:
		p.apart = 0
		return nil
	case p.apart == 0:
		p.apart = p.w.now
	}
	// One that became shorter than it says has nothing to give.
	if own := p.disk.Size(); p.w.now-p.apart < every || !from.up || from.disk.Size() < own && size >= own {
		return nil
	}
	p.apart = 0
	return from
}

// takeOver replaces the ledger by another replica's.
func (p *proc) takeOver(o *proc) {
	before := p.disk.Size()
	p.next = 0
	p.w.stats.SetAside++
	p.disk.adopt(o.disk)
	p.w.note("%s takes over the %d records of %s for its own %d", p.name, o.disk.Size(), o.name, before)
	p.w.truth.compare(p, 0)
	p.w.truth.quorum()
}

// take commits a batch and acts on what became of it.
func (p *proc) take(batch []ledger.Incoming) {
	d := p.disk
	before := d.Size()
	in, err := ledger.Take(d.admission, d.cursor, before, d, batch)
	if err != nil {
		p.w.violate(Broken, "%s: take: %v", p.name, err)
		return
	}
	if p.w.hit(FaultCrash) {
		p.crash() // right before the commit
		return
	}
	told := true
	if p.w.hit(FaultDisk) {
		told = false
		p.next = 0 // read back where the store is
		if p.w.rng.IntN(2) == 0 {
			return // not committed
		}
	}
	d.commit(p.w, in)
	p.w.truth.compare(p, before)
	if p.w.hit(FaultCrash) {
		p.crash() // right after the commit
		return
	}
	if told {
		p.next += uint64(len(in.Results))
		p.committed(in.Results)
	}
	if n := len(in.Results); n > 0 && in.Results[n-1].Halt {
		p.halted(in.Results[n-1])
	} else if n < len(batch) {
		p.next = 0
	}
}

// committed remembers what the collectors have to publish again.
func (p *proc) committed(results []ledger.Result) {
	for _, r := range results {
		if r.Outcome == ledger.Append && r.Event.Type == ledger.StreamBegun {
			for _, c := range p.disk.admission.Clusters() {
				at, _ := p.disk.admission.Progress(c)
				p.ask(c, max(at.Epoch, 1), at.NextN)
			}
			continue
		}
		id := r.Event.ID
		if id.Cluster == "" || id.Cluster == ledger.InstallScope || r.WantEpoch == 0 {
			continue
		}
		switch {
		case r.Outcome == ledger.Gap, r.Outcome == ledger.Refuse:
			p.ask(id.Cluster, r.WantEpoch, r.WantN)
		case r.Outcome == ledger.Skip && id.N == 0 && r.ByOther:
			p.ask(id.Cluster, r.WantEpoch+1, 0)
		}
	}
}

// ask has a collector publish again what this replica misses, where it decides
// and can tell. Else the one that does asks all of them once it can.
func (p *proc) ask(c ledger.ClusterName, epoch, n uint64) {
	if g, ok := p.gaps[c]; ok && g.epoch == epoch && g.n == n && p.w.now-g.at < checkEvery {
		return
	}
	p.gaps[c] = gap{epoch: epoch, n: n, at: p.w.now}
	switch {
	case !p.hub.leads:
	case p.tells():
		p.demand(c, epoch, n)
	default:
		p.hub.asked = false
	}
}

// tells reports whether this replica can tell what is not recorded: it has all
// that can be acknowledged.
func (p *proc) tells() bool {
	if p.lost || !p.begun() {
		return false
	}
	var members []string
	for _, o := range p.w.procs {
		members = append(members, o.name)
	}
	size := p.disk.Size()
	reports := replica.Reports{p.name: {Stream: p.session, Mark: replica.Mark{Size: size}}}
	for i, r := range p.heard() {
		reports[p.w.procs[i].name] = replica.Report{Stream: r.session, Mark: replica.Mark{Size: r.size}}
	}
	most, _, ok := replica.Base(members, reports, p.session)
	return ok && size >= most.Size
}

// demand tells a collector what it has to publish again. Nobody may hear it.
func (p *proc) demand(c ledger.ClusterName, epoch, n uint64) {
	at, _ := p.disk.admission.Progress(c)
	m := collector.Control{Kind: collector.Resend, Epoch: epoch, Instance: at.Instance, N: n}
	if n == 0 {
		m = collector.Control{Kind: collector.Reclaim, Epoch: epoch}
	}
	for _, s := range p.w.clusters {
		if s.cluster == c {
			s.hear(string(m.Kind), m)
		}
	}
}

// halted deals with a StreamBegun that the ledger cannot follow.
func (p *proc) halted(r ledger.Result) {
	d, err := ledger.DecodeStreamBegun(r.Event)
	if err != nil {
		p.w.violate(Broken, "%s: %v", p.name, err)
		return
	}
	p.next = 0
	before := p.disk.Size()
	if d.BaseSize < before {
		err := p.disk.setAside(p.w, d.BaseSize, d.BaseRoot)
		if err == nil {
			p.w.stats.SetAside++
			p.w.note("%s sets %d records aside after %d", p.name, before-d.BaseSize, d.BaseSize)
			p.w.truth.compare(p, d.BaseSize)
			p.w.truth.quorum()
			return
		}
		if !errors.Is(err, ledger.ErrOtherRoot) {
			p.w.violate(Broken, "%s: set aside: %v", p.name, err)
			return
		}
	}
	// The other must have the incarnation: what one has beyond the base before
	// that is given up, and two that have it would acknowledge it again.
	for _, o := range p.w.procs {
		if o != p && o.up && o.disk.admission.Incarnation() == d.Incarnation && o.disk.root(d.BaseSize) == d.BaseRoot {
			p.takeOver(o)
			return
		}
	}
}

// tell reports to the other replicas what this one has.
func (p *proc) tell() {
	d := p.disk
	r := report{
		n: p.reported.n, size: d.Size(), session: p.session, begun: p.begun(), lost: p.lost, at: p.reported.at,
	}
	if r.begun {
		r.read = d.cursor.StreamSeq
	}
	if r.size == p.reported.size {
		r.root = p.reported.root
	}
	if r == p.reported && p.w.now-p.reported.at < 500*time.Millisecond {
		return
	}
	r.n++
	r.root, r.at = d.root(r.size), p.w.now
	p.reported = r
	from := p.index()
	for i, o := range p.w.procs {
		if i != from {
			o.hear("report", func() {
				if r.n > o.peers[from].n || r.at > o.peers[from].at {
					r.heard = o.w.now
					o.peers[from] = r
				}
			})
		}
	}
}

// heard returns the reports of the replicas that were heard lately, by index.
func (p *proc) heard() iter.Seq2[int, report] {
	return func(yield func(int, report) bool) {
		for i := range p.w.procs {
			if r, ok := p.peers[i]; ok && p.w.now-r.heard < 5*every && !yield(i, r) {
				return
			}
		}
	}
}

// tally counts what a quorum has recorded.
func (p *proc) tally() {
	size := p.disk.Size()
	held := []ledger.Position{size}
	for i := range p.w.procs {
		r, ok := p.peers[i]
		if !ok || r.size > size {
			continue
		}
		if p.disk.root(r.size) == r.root {
			held = append(held, r.size)
			continue
		}
		if r.session == p.session && r.begun && p.disk.admission.Incarnation() == p.session && !p.lost {
			p.lost = true
			p.w.note("%s has another root than hub-%d at %d", p.name, i, r.size)
		}
	}
	slices.SortFunc(held, func(a, b ledger.Position) int { return int(b) - int(a) })
	if q := p.w.majority(); len(held) >= q && held[q-1] > p.acked {
		p.acked = held[q-1]
		p.w.truth.acknowledge(p, p.acked)
	}
}

// secondLeader makes another process lead, or the one that does sleep.
func (w *world) secondLeader() {
	p := w.procs[w.rng.IntN(len(w.procs))]
	switch {
	case !p.up:
	case p.hub.leads && w.rng.IntN(2) == 0:
		p.asleep = w.now + w.between(time.Second, 20*time.Second)
		w.note("%s sleeps until %s", p.name, p.asleep)
	default:
		p.lead()
	}
}

func (p *proc) unsettled() string {
	if !p.up || p.disk.Size() != p.w.truth.Size() || p.lost {
		return fmt.Sprintf("%s has %d records, %d are acknowledged", p.name, p.disk.Size(), p.w.truth.Size())
	}
	for _, f := range p.w.fleets {
		if c := p.hub.core.Fleet(f.name); c == nil || c.Followed() < f.state().Revisions.Len() {
			return p.name + " has not compiled every revision"
		}
	}
	return ""
}
