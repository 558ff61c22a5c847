package fleet

import (
	"log/slog"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// keepServedAlone makes last good versions of those that an edge served while it was alone. If an
// object was changed and then broken in that time, no revision has its good version.
func (c *Core) keepServedAlone(entry ledger.Entry, e ledger.Event) error {
	if c.Decisions.Previous[string(c.Name)] != ledger.DigestOf(entry.Record.Event) {
		return nil // the fold ignored it
	}
	d, err := e.Decision()
	if err != nil {
		return err
	}
	a, err := ledger.Unmarshal[federation.Alone](e.Memo, d.Body)
	if err != nil {
		return err
	}
	var keys []ledger.ObjectKey
	for k, v := range a.Kept {
		source, good := c.Objects.Get(k), c.good.objects[k]
		if source == nil || v.Position < source.FirstPosition || good != nil && v.Position <= good.Position {
			continue
		}
		o, err := federation.ReadVersion(loader(c.cfg.Ledger), k, v)
		if err != nil {
			c.log(slog.LevelWarn, "a version that an edge served alone cannot be read", slog.Any("err", err))
			continue
		}
		o.FirstPosition, o.FirstTime = source.FirstPosition, source.FirstTime
		c.good.objects[k] = o
		for _, s := range c.good.waiting {
			if older := s.objects[k]; older == nil || older.Position < o.Position {
				delete(s.objects, k)
			}
		}
		c.touch(k, time.Time{})
		keys = append(keys, k)
	}
	c.setLastGood(keys)
	c.rule()
	return nil
}

// Targets reports whether the target has all that will be served of the events up to a decision.
func (c *Core) Targets(decision ledger.Position) bool {
	f := c.decided()
	r := f.Revision(f.Target.Revision)
	if pin := f.Pinned(); pin != nil {
		pinned := f.Revision(pin.Revision)
		return pinned == nil || pinned.Fingerprint == f.Target.Fingerprint
	}
	if r == nil || f.Rollout() != nil || len(r.Deferred) > 0 || c.outdated() || c.Untried() > 0 {
		return false
	}
	return r.Position >= max(decision, c.ruled) || c.compiled.Fingerprint == r.Fingerprint && c.compiled.Position >= decision
}

// Accepted returns the newest version of an object that a revision accepted, or nil.
func (c *Core) Accepted(k ledger.ObjectKey) *projector.Object { return c.good.accepted(k) }
