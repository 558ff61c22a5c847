package chaos

import (
	"slices"
	"time"

	"github.com/chancery-dev/chancery/ledger/consensus"
)

// The faults of the group of hubs.

func (w *world) anyProc() *proc { return w.procs[w.rng.IntN(len(w.procs))] }

// freeze makes a hub do nothing for a while. A leader wakes up believing that it still leads.
func (w *world) freeze() {
	if p := w.anyProc(); p.awake() {
		p.asleep = w.now + w.between(500*time.Millisecond, 10*time.Second)
		w.note("%s sleeps until %s", p.name, p.asleep)
	}
}

// partition cuts a hub off from NATS for a while, or from other hubs. Each direction of each link is affected by chance.
func (w *world) partition() {
	w.stats.Partitions++
	at, until := w.rng.IntN(len(w.procs)), w.now+w.between(500*time.Millisecond, 8*time.Second)
	if w.rng.IntN(4) == 0 {
		w.procs[at].offline = until
	}
	for i, o := range w.procs {
		if w.rng.IntN(3) > 0 {
			w.procs[at].mute[i] = until
		}
		if w.rng.IntN(3) > 0 {
			o.mute[at] = until
		}
	}
	w.note("links of %s are cut until %s", w.procs[at].name, until)
}

// isWhole reports whether every hub has a vote, and all of them know it.
func (w *world) isWhole() bool {
	members := w.procs[0].disk.state().Members
	for _, p := range w.procs {
		s := p.disk.state()
		if !slices.Equal(s.Members, members) || !slices.Contains(members, consensus.Member{ID: s.ID, Name: p.name, Voter: true}) {
			return false
		}
	}
	return w.resizing == nil
}

// loseDisk gives a hub an empty disk, if the others are a majority. Losing more calls for a restore.
func (w *world) loseDisk() {
	if len(w.procs) < 3 || !w.isWhole() {
		return
	}
	p := w.anyProc()
	id := p.disk.state().ID
	w.stats.Wipes++
	w.note("%s loses its disk", p.name)
	p.crash()
	p.disk = newStore(w)
	w.truth.lostIDs = append(w.truth.lostIDs, id)
	if w.opt.Bug == BugSameID {
		p.disk.MemoryLog = consensus.NewMemoryLog(consensus.State{ID: id})
	}
}

// resize hands the ledger over to one hub, as chancery hub handover does, and runs that alone for a while.
func (w *world) resize() {
	p := w.anyProc()
	if len(w.procs) == 1 || w.resizing != nil || !p.up {
		return
	}
	w.note("%s is to take over", p.name)
	w.resizing = p
	p.core.Handover(true)
	p.awaitHandover(p.life, w.now+10*time.Second)
}

func (p *proc) awaitHandover(life int, until time.Duration) {
	w := p.w
	w.after(200*time.Millisecond, "handover "+p.name, func() {
		switch {
		case p.life != life:
			w.resizing = nil
		case p.core.Status().HandedOver:
			p.runAlone()
		case w.now > until:
			p.core.Handover(false)
			w.resizing = nil
		default:
			p.awaitHandover(life, until)
		}
	})
}

// runAlone stops the other hubs, and later starts them again with their old disks.
func (p *proc) runAlone() {
	w := p.w
	w.stats.Resizes++
	for _, o := range w.procs {
		o.stop()
	}
	p.startWith(nil)
	w.after(w.between(time.Second, 10*time.Second), "grow", func() {
		if w.resizing != p || w.now < w.hubsBack {
			return // the end of the outage starts them
		}
		w.resizing = nil
		for _, o := range w.procs {
			o.stop()
			o.start()
		}
	})
}
