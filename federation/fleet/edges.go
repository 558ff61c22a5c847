package fleet

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
)

// edges is what edges say of themselves.
type edges struct {
	seen       map[string]federation.SeenEdge
	names      []string // the keys of seen in order, or nil
	logs       map[string]federation.EdgeLog
	answers    federation.Answers   // about the target, as of the newest Step
	heard      time.Time            // when the first edge was
	observedOf map[uint64]time.Time // by revision: when its first change was observed
}

// forgetEdge is how long a silent edge is shown as offline.
const forgetEdge = 24 * time.Hour

// What is remembered of all edges with one identity. Whoever has its certificate can invent any number
// of instances.
const (
	maxInstances     = 1000
	maxIdentityBytes = 16 << 20
	maxIdentityLogs  = 64 // that are recorded in the time between two records of one edge
)

func (c *Core) takeStatuses(all []federation.EdgeStatus) {
	for _, s := range all {
		c.takeStatus(s)
	}
	if len(all) > 0 {
		c.forget()
	}
}

// edgeNames returns the names of the edges, in order.
func (c *Core) edgeNames() []string {
	if c.names == nil {
		c.names = slices.Sorted(maps.Keys(c.seen))
	}
	return c.names
}

func (c *Core) dropEdge(name string) {
	delete(c.seen, name)
	delete(c.logs, name)
	c.names = nil
}

func (c *Core) takeStatus(s federation.EdgeStatus) {
	if c.heard.IsZero() {
		c.heard = c.now
	}
	if s.Log != nil && s.Fleet == c.cfg.Name {
		c.logs[s.Edge] = s.Log.Bounded(s.Fleet)
	}
	s.Ahead, s.Log = nil, nil
	e := federation.SeenEdge{EdgeStatus: s, At: c.now, First: c.now, Current: c.now, Released: c.now}
	if was, known := c.seen[s.Edge]; known {
		e.First, e.Crashes = was.First, c.crashes.count(was.Crashes, s.Restarts-was.Restarts, c.now)
		if !s.Serves(c.decided().Target) {
			e.Current = was.Current
		}
		if s.Release == was.Release {
			e.Released = was.Released
		}
	} else {
		c.names = nil
	}
	c.seen[s.Edge] = e
}

// forget forgets the edges that have been silent for long, and trims the identities of which there is too much.
func (c *Core) forget() {
	instances, bytes := map[string]int{}, map[string]int{} // by identity
	for name, e := range c.seen {
		if identity := federation.IdentityOf(name); c.now.Sub(e.At) > forgetEdge {
			c.dropEdge(name)
		} else {
			instances[identity]++
			bytes[identity] += e.Bytes()
		}
	}
	for identity, n := range instances {
		if n > maxInstances || bytes[identity] > maxIdentityBytes {
			c.trim(identity, n, bytes[identity])
		}
	}
}

// trim forgets the edges of an identity that were heard longest ago.
func (c *Core) trim(identity string, instances, bytes int) {
	theirs := slices.DeleteFunc(slices.Collect(maps.Keys(c.seen)), func(name string) bool { return federation.IdentityOf(name) != identity })
	slices.SortFunc(theirs, func(a, b string) int { return c.seen[a].At.Compare(c.seen[b].At) })
	// Some more than needed, because the next ones may come soon.
	for _, name := range theirs {
		if instances <= maxInstances*3/4 && bytes <= maxIdentityBytes*3/4 {
			return
		}
		instances--
		bytes -= c.seen[name].Bytes()
		c.dropEdge(name)
	}
}

// tally sums up what the edges say of the target.
func (c *Core) tally() {
	was, f := c.answers, c.decided()
	a := federation.Tally(f.Target, c.seen, c.now)
	if a.Nack != nil && len(c.state.ClustersOf(c.cfg.Name)) > 1 && c.now.Sub(c.heard) < federation.EdgeSilence {
		a.Nack = nil // others may not have been heard yet
	}
	if a.Soak = was.Soak; a.Proven() && (was.Generation != a.Generation || !was.Proven()) {
		if at, ok := c.observedOf[f.Target.Revision]; ok && c.leads && f.Target.Wave.Rollout == 0 {
			c.out.Propagated = c.now.Sub(at)
		}
	}
	a.Soak = c.state.NextSoak(f, a, c.now)
	c.answers = a
}

// SoakEnds returns the time at which the soak of the target ends, or zero if it does not.
func (c *Core) SoakEnds() time.Time {
	if !c.leads {
		return time.Time{}
	}
	return c.decided().SoakDue(c.state, c.answers)
}

// maxDueLogs bounds the edges whose logs are recorded at once.
const maxDueLogs = 16

// dueLogs returns what is to be recorded of edges' logs, when nothing else is.
func (c *Core) dueLogs(f *federation.FleetState) []federation.Decision {
	every := cmp.Or(c.cfg.LogEvery, federation.EdgeLogEvery)
	recorded := map[string]int{} // by identity
	for name, r := range f.Logs {
		if c.now.Sub(r.At) < every {
			recorded[federation.IdentityOf(name)]++
		}
	}
	var due []*federation.EdgeLog
	for name, l := range c.logs {
		if recorded[federation.IdentityOf(name)] >= maxIdentityLogs {
			continue
		}
		if l := f.Unrecorded(name, l, c.now, every); l != nil {
			due = append(due, l)
		}
	}
	// Those first whose turn was longest ago.
	slices.SortFunc(due, func(a, b *federation.EdgeLog) int {
		return cmp.Or(f.Logs[a.Edge].At.Compare(f.Logs[b.Edge].At), cmp.Compare(a.Edge, b.Edge))
	})
	var out []federation.Decision
	for _, l := range due {
		identity := federation.IdentityOf(l.Edge)
		if recorded[identity] == maxIdentityLogs {
			continue
		}
		recorded[identity]++
		out = append(out, federation.Decision{Scope: string(f.Name), Name: federation.EdgeLogDecision, Body: *l, Actor: federation.HubActor})
		if len(out) == maxDueLogs {
			break
		}
	}
	return out
}
