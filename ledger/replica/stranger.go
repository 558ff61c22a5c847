package replica

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"time"
)

// The phases, in units of Config.Every, that a single replica on a shared NATS goes through before it
// leads. It first listens for unknown replicas, and then announces itself, so that two replicas that
// start together detect each other.
const (
	silentFor = 1.5
	listenFor = 2.5
)

// strangerLimit is how long, in units of Config.Every, a replica may hear strangers before it stops because
// it is misconfigured.
const strangerLimit = 10

// maxStrangers bounds the number of strangers that are remembered.
const maxStrangers = 100

// stranger is a process that sends reports but is not a member, or that uses this replica's name.
type stranger struct {
	Report
	at time.Time // when its newest report arrived
}

// strangers tracks the strangers that have reported recently.
type strangers struct {
	heard  map[string]stranger // by instance
	since  time.Time           // since when there has been a stranger without interruption
	logged time.Time           // when a stranger was last logged
	silent time.Time           // since when NATS has been connected and no stranger has reported
}

// whyUnexpected explains why a stranger should not be running, and what to do.
func (x *exchange) whyUnexpected(s stranger) string {
	switch members := x.cfg.Members; {
	case s.Replica == x.cfg.Name:
		return fmt.Sprintf("another process runs as replica %s; give each its own name and credentials, and stop one of the two", s.Replica)
	case len(members) == 1:
		return fmt.Sprintf("replica %s uses this NATS, and this hub was started as if it were alone; start every hub with --peer NAME=URL for each other one, or give it another NATS", s.Replica)
	default:
		return fmt.Sprintf("replica %s uses this NATS and is not among the replicas %q; start every hub with the same list of --peer, or stop it", s.Replica, members)
	}
}

// noteStranger remembers the report of a stranger.
func (x *exchange) noteStranger(rep Report) {
	if len(x.cfg.Members) == 1 && rep.Replica != x.cfg.Name && rep.Primary.Name == x.cfg.Name {
		delete(x.strangers.heard, rep.Instance) // it is about to be added or removed, and does not lead
		return
	}
	if _, known := x.strangers.heard[rep.Instance]; known || len(x.strangers.heard) < maxStrangers {
		x.strangers.heard[rep.Instance] = stranger{Report: rep, at: time.Now()}
	}
}

// checkStrangers keeps this replica from leading while there are strangers. It returns an error if the
// replica must stop.
func (x *exchange) checkStrangers(now time.Time) error {
	s := &x.strangers
	lately := max(5*x.cfg.Every, time.Second)
	var found *stranger
	for instance, one := range s.heard {
		if now.Sub(one.at) >= lately {
			delete(s.heard, instance)
		} else if found == nil || x.before(one, *found) {
			found = &one
		}
	}
	if found == nil {
		s.since = time.Time{}
		x.countSilence(now)
		if x.strangerProblem() != "" {
			x.log.Info("no unknown replica is reporting any more")
			x.change(func() { x.leadBlocked = "" })
		}
		return nil
	}
	if s.since.IsZero() {
		s.since = now
	}
	s.silent = time.Time{}
	why := x.whyUnexpected(*found)
	if x.strangerProblem() != why {
		x.change(func() { x.leadBlocked = why })
	}
	misconfigured := found.Replica == x.cfg.Name || len(x.cfg.Members) == 1
	if misconfigured && now.Sub(s.since) >= strangerLimit*x.cfg.Every {
		return fmt.Errorf("replica %s is stopping: %s", x.cfg.Name, why)
	}
	if now.Sub(s.logged) >= strangerLimit*x.cfg.Every {
		s.logged = now
		x.log.Error("this replica does not lead while an unknown replica is reporting",
			slog.String("replica", found.Replica), slog.String("instance", found.Instance), slog.String("reason", why))
	}
	return nil
}

// before sorts strangers, so that messages always name the same one. Those with another name than this
// replica come first, because a process with this replica's name may be one of their members.
func (x *exchange) before(a, b stranger) bool {
	if twin := a.Replica == x.cfg.Name; twin != (b.Replica == x.cfg.Name) {
		return !twin
	}
	return cmp.Or(cmp.Compare(a.Replica, b.Replica), cmp.Compare(a.Instance, b.Instance)) < 0
}

// countSilence measures how long no stranger has reported. After listenFor, this replica may lead.
func (x *exchange) countSilence(now time.Time) {
	s := &x.strangers
	switch {
	case x.hasListened():
	case !x.cfg.Conn.IsConnected():
		s.silent = time.Time{}
	case s.silent.IsZero():
		s.silent = now
	case now.Sub(s.silent) >= periods(listenFor, x.cfg.Every):
		x.change(func() { x.listened = true })
	}
}

// announces reports whether this replica announces itself to the others.
func (x *exchange) announces(now time.Time) bool {
	switch {
	case len(x.cfg.Members) > 1:
		return true
	case !x.cfg.Shared:
		return false
	case x.hasListened():
		return true
	}
	silent := x.strangers.silent
	return !silent.IsZero() && now.Sub(silent) >= periods(silentFor, x.cfg.Every)
}

// periods returns n times a period.
func periods(n float64, every time.Duration) time.Duration {
	return time.Duration(n * float64(every))
}

func (r *Replica) strangerProblem() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leadBlocked
}

func (r *Replica) hasListened() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.listened
}

// Leading reports whether this replica should decide and maintain the stream. It must be the primary
// that a majority has accepted or, without a primary, hold the lease, if there is one. There must be
// no unknown replica.
func (r *Replica) Leading() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch n := len(r.cfg.Members); {
	case r.leadBlocked != "" || !r.listened:
		return false
	case r.primary.Name != "":
		return r.primary.Name == r.cfg.Name && n-len(r.without(r.agrees)) >= Majority(n)
	}
	return r.cfg.Lease == nil || r.cfg.Lease.Leading()
}

// Leader returns the replica that should decide, or the zero value if none is known.
func (r *Replica) Leader() Holder {
	if r.Leading() {
		return Holder{Replica: r.cfg.Name, Instance: r.cfg.Instance}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch p := r.primary.Name; {
	case p == r.cfg.Name:
	case p != "":
		return Holder{Replica: r.reports[p].Replica, Instance: r.reports[p].Instance}
	case r.cfg.Lease != nil:
		return r.cfg.Lease.Leader()
	}
	return Holder{}
}

// isMember reports whether a report comes from a member, and not from a stranger.
func (x *exchange) isMember(rep Report) bool {
	return slices.Contains(x.cfg.Members, rep.Replica) && (rep.Replica != x.cfg.Name || rep.Instance == x.cfg.Instance)
}
