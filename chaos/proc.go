package chaos

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/consensus"
)

// proc is a process of the hub: the real consensus.Core, in a model of the shell that ledger/group puts around it.
type proc struct {
	w       *world
	name    string
	disk    *store          // outlives the process
	mute    []time.Duration // until when it does not reach each hub
	offline time.Duration   // until when it neither hears collectors nor reaches them

	// What the process holds in memory; all of it is gone with it.
	life     int
	up       bool
	asleep   time.Duration // until then it does nothing
	ticked   time.Duration // the time up to which the core has had its ticks
	ticks    int
	core     *consensus.Core
	inbox    []consensus.Message // that came while it was asleep
	fetching bool
	fetched  *store // the last copy of the leader's ledger
	dying    bool   // it crashes at the end of the Flush that runs
	hub      *hub
}

// logBytes is so small that a hub that was away for some seconds needs a snapshot.
const logBytes = 24 << 10

func newProc(w *world, i int) *proc {
	return &proc{w: w, name: fmt.Sprintf("hub-%d", i), disk: newStore(w), mute: make([]time.Duration, w.plan.replicas)}
}

// others returns all other hubs.
func (p *proc) others() []*proc {
	return slices.DeleteFunc(slices.Clone(p.w.procs), func(o *proc) bool { return o == p })
}

func (p *proc) leads() bool { return p.up && p.core.Leading() }
func (p *proc) awake() bool { return p.up && p.w.now >= p.asleep }

func (p *proc) online() bool { return p.w.now >= p.offline }

func (p *proc) reaches(o *proc) bool { return p.w.now >= p.mute[slices.Index(p.w.procs, o)] }

// start starts the process with all its peers.
func (p *proc) start() { p.startWith(p.others()) }

func (p *proc) startWith(peers []*proc) {
	w := p.w
	cfg := consensus.Config{
		Name: p.name, Storage: faultyDisk{p.disk, p}, LogBytes: logBytes,
		NewID: 1 + w.rng.Uint64N(1<<32), NewGroup: fmt.Sprintf("group-%d", w.stats.Steps), Rand: w.rng.IntN,
	}
	for _, o := range peers {
		cfg.Peers = append(cfg.Peers, o.name)
	}
	core, err := consensus.New(cfg)
	if err != nil {
		w.violate(Broken, "%s: %v", p.name, err)
		return
	}
	p.life++
	p.up, p.core, p.ticked = true, core, w.now
	p.inbox, p.fetching, p.dying = nil, false, false
	p.hub = newHub(p)
	w.note("%s starts with %d records and %d peers", p.name, p.disk.Size(), len(peers))
	p.tickSoon()
}

func (p *proc) stop() {
	p.up, p.core, p.hub = false, nil, nil
	p.life++
}

func (p *proc) crash() {
	if !p.up {
		return
	}
	p.w.stats.Crashes++
	p.w.note("%s stops", p.name)
	p.stop()
	p.then(p.w.between(10*time.Millisecond, 3*time.Second), "start", p.start)
}

func (p *proc) then(d time.Duration, what string, do func()) {
	life := p.life
	p.w.after(d, what+" "+p.name, func() {
		if p.life == life {
			do()
		}
	})
}

// hear delivers something over the network to whatever process of the hub is there then.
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
		life := p.life
		if p.awake() {
			p.tick()
		}
		if p.life == life {
			p.tickSoon()
		}
	})
}

// tick is one turn of everything that the process does.
func (p *proc) tick() {
	// A ticker drops the ticks that a frozen process misses.
	p.ticked = max(p.ticked, p.w.now-3*consensus.TickPeriod)
	for ; p.ticked+consensus.TickPeriod <= p.w.now; p.ticked += consensus.TickPeriod {
		if p.ticks%consensus.HelloTicks == 0 {
			p.greet()
		}
		p.ticks++
		p.core.Tick()
	}
	p.hub.step()
	p.flush()
}

// greet asks the other hubs for their Hello.
func (p *proc) greet() {
	p.core.SetOffline(!p.online())
	for _, o := range p.others() {
		if o.awake() && p.reaches(o) && o.reaches(p) && !p.w.hit(FaultLoss) {
			p.core.Hear(o.core.Hello())
		}
	}
}

// flush passes the waiting messages to the core, commits, and does what the core asks for.
func (p *proc) flush() {
	for _, m := range p.inbox {
		p.core.Step(m)
	}
	p.inbox = nil
	led := p.core.Leading()
	out, err := p.core.Flush()
	switch {
	case errors.Is(err, consensus.ErrSetBack), errors.Is(err, ledger.ErrOtherRoot):
		p.w.violate(I1, "%s: %v", p.name, err)
	case err != nil && !errors.Is(err, errDisk):
		p.w.violate(Broken, "%s: %v", p.name, err)
	case out.Install != nil:
		p.install(*out.Install)
		return
	case !led && p.core.Leading():
		p.w.note("%s leads in term %d of Raft", p.name, p.disk.state().Term)
	}
	p.send(out.Messages)
	if out.Fetch != nil && !p.fetching {
		p.fetch(*out.Fetch)
	}
	if p.dying {
		p.crash()
	}
}

// send sends each hub its messages in one request.
func (p *proc) send(messages []consensus.Message) {
	for _, o := range p.w.procs {
		var request []consensus.Message
		for _, m := range messages {
			if m.To == o.name {
				request = append(request, m)
			}
		}
		if len(request) == 0 || !p.reaches(o) {
			continue
		}
		o.hear("raft", func() {
			o.inbox = append(o.inbox, request...)
			if o.awake() {
				o.flush()
			}
		})
	}
}

// fetch fetches a copy of another hub's ledger. The copy is as old as the transfer is long.
func (p *proc) fetch(request consensus.Message) {
	from := p.w.procs[slices.IndexFunc(p.w.procs, func(o *proc) bool { return o.name == request.From })]
	if !from.awake() || !p.reaches(from) || !from.reaches(p) {
		return
	}
	p.fetching, p.fetched = true, from.disk.backup()
	p.then(p.w.between(5*time.Millisecond, 300*time.Millisecond)+p.w.latency(), "fetched", func() {
		p.fetching = false
		if p.awake() {
			p.core.Restore(request, p.fetched.state())
			p.flush()
		}
	})
}

// install replaces the disk by the copy, and starts the process again.
func (p *proc) install(state consensus.State) {
	if p.w.strikes(FaultCrash, 0.1) {
		p.crash() // before the rename
		return
	}
	if p.disk.Size() > 0 {
		p.w.stats.Snapshots++
	}
	if p.fetched.Size() < p.disk.Size() {
		p.w.violate(I1, "%s replaces its %d records by %d", p.name, p.disk.Size(), p.fetched.Size())
	}
	p.disk = p.fetched
	p.disk.MemoryLog = consensus.NewMemoryLog(state)
	p.stop()
	p.start()
}

// faultyDisk is the consensus.Storage of a process.
type faultyDisk struct {
	*store
	p *proc
}

// Commit implements consensus.Storage. It may fail, or the process may die, before the write or after it.
func (d faultyDisk) Commit(write consensus.Write) error {
	w := d.p.w
	d.p.dying = w.hit(FaultCrash)
	fails := d.p.dying || w.hit(FaultDisk)
	if fails && w.rng.IntN(2) == 0 {
		if w.opt.Bug == BugEarly {
			d.p.dying = true
			return nil // so the messages are sent
		}
		return errDisk
	}
	was, size := d.state(), d.Size()
	if err := d.commit(w, write); err != nil {
		return err
	}
	w.truth.committed(d.p, was, size)
	if fails {
		return errDisk
	}
	return nil
}

func (p *proc) unsettled() string {
	if !p.up || p.disk.Size() != p.w.truth.Size() {
		return fmt.Sprintf("%s has %d records, %d are acknowledged", p.name, p.disk.Size(), p.w.truth.Size())
	}
	for _, f := range p.w.fleets {
		if c := p.hub.core.Fleet(f.name); c == nil || c.Followed() < f.state().Revisions.Len() {
			return p.name + " has not compiled every revision"
		}
	}
	return ""
}
