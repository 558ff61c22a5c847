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

// strangerLimit is for how long, in Config.Every, strangers are heard until a
// replica that cannot be right ends.
const strangerLimit = 10

// maxStrangers bounds those that are remembered.
const maxStrangers = 100

// stranger is a process that reports and should not be there.
type stranger struct {
	Report
	at time.Time // of the newest report
}

// strangers are those that were heard lately, with what follows from it.
type strangers struct {
	heard  map[string]stranger // by instance
	since  time.Time           // from when on there was always one
	said   time.Time           // when it was logged
	silent time.Time           // from when on nobody was heard, while connected
}

// whyUnexpected says why a stranger should not be there, and what to do.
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

// note remembers a report of a stranger.
func (x *exchange) note(rep Report) {
	if len(x.cfg.Members) == 1 && rep.Replica != x.cfg.Name && rep.Primary.Name == x.cfg.Name {
		delete(x.strangers.heard, rep.Instance) // it is about to be added or removed, and does not lead
		return
	}
	if _, known := x.strangers.heard[rep.Instance]; known || len(x.strangers.heard) < maxStrangers {
		x.strangers.heard[rep.Instance] = stranger{Report: rep, at: time.Now()}
	}
}

// alone looks whether this replica may lead, as far as strangers go. The error
// says that it must not go on.
func (x *exchange) alone(now time.Time) error {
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
		x.quiet(now)
		if x.stray() != "" {
			x.log.Info("no unknown replica is reporting any more")
			x.change(func() { x.strange = "" })
		}
		return nil
	}
	if s.since.IsZero() {
		s.since = now
	}
	s.silent = time.Time{}
	why := x.whyUnexpected(*found)
	if x.stray() != why {
		x.change(func() { x.strange = why })
	}
	if now.Sub(s.since) >= strangerLimit*x.cfg.Every && (found.Replica == x.cfg.Name || len(x.cfg.Members) == 1) {
		return fmt.Errorf("replica %s is stopping: %s", x.cfg.Name, why)
	}
	if now.Sub(s.said) >= strangerLimit*x.cfg.Every {
		s.said = now
		x.log.Error("this replica does not lead while an unknown replica is reporting",
			slog.String("replica", found.Replica), slog.String("instance", found.Instance), slog.String("reason", why))
	}
	return nil
}

// before orders strangers, so that always the same is named: those of another
// name first, for who has this one's may be among the others.
func (x *exchange) before(a, b stranger) bool {
	if twin := a.Replica == x.cfg.Name; twin != (b.Replica == x.cfg.Name) {
		return !twin
	}
	return cmp.Or(cmp.Compare(a.Replica, b.Replica), cmp.Compare(a.Instance, b.Instance)) < 0
}

// quiet counts the time that nobody was heard, until this replica may lead.
func (x *exchange) quiet(now time.Time) {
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

func (r *Replica) stray() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.strange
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
	case r.strange != "" || !r.listened:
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

// isMember reports whether a report is one of the members'.
func (x *exchange) isMember(rep Report) bool {
	return slices.Contains(x.cfg.Members, rep.Replica) && (rep.Replica != x.cfg.Name || rep.Instance == x.cfg.Instance)
}
