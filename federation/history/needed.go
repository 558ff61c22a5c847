package history

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
)

// Needed says which parts of a ledger must be kept when old payloads are dropped.
type Needed struct {
	// Before is the position below which payloads may be dropped. It is the requested position, or
	// a lower one from which a hub starts.
	Before ledger.Position
	// Payloads lists, in order, the positions below Before whose payloads stay: versions served by
	// active holds, last good versions, and everything that labelled revisions were compiled from.
	Payloads []ledger.Position
	// Checkpoints lists, in order, the positions at which state checkpoints must be made before
	// payloads are dropped: the last one below Before, from which everything later is rebuilt, and
	// those that labelled revisions were compiled from.
	Checkpoints []ledger.Position
}

// NeededOf returns what must be kept of a ledger when the payloads below a position are dropped, so
// that a hub can start from it, holds continue to serve their versions, and labelled revisions can
// be shown and compiled again. It skips a labelled revision that already lacks payloads and has no
// checkpoint. It reads as much as opening each labelled revision.
func NeededOf(l Ledger, before ledger.Position, base Base) (Needed, error) {
	state, err := Decisions(l, "", l.Size(), base)
	if err != nil {
		return Needed{}, err
	}
	out := Needed{Before: min(before, l.Size()+1)}
	for _, f := range state.Fleets {
		if r := f.Revision(f.LastGood); r != nil {
			out.Before = min(out.Before, r.Position+1)
		}
	}
	if out.Before <= 1 {
		return Needed{Before: out.Before}, nil
	}
	n := needs{ledger: l, out: map[ledger.Position]struct{}{}, at: map[ledger.Position]struct{}{out.Before - 1: {}}, versions: map[version]struct{}{}}
	for _, f := range state.Fleets {
		if err := n.fleet(f, out.Before, base); err != nil {
			return Needed{}, err
		}
	}
	if err := n.find(); err != nil {
		return Needed{}, err
	}
	for _, pos := range slices.Sorted(maps.Keys(n.out)) {
		if pos < out.Before {
			out.Payloads = append(out.Payloads, pos)
		}
	}
	out.Checkpoints = slices.Sorted(maps.Keys(n.at))
	return out, nil
}

// Startable returns an error that says what to do if a hub cannot start from a ledger, because
// payloads were dropped and the checkpoints of base do not replace them. It folds as much as a
// start does.
func Startable(l Ledger, base Base) error {
	state, err := Decisions(l, "", l.Size(), base)
	if err != nil {
		return Lacking(err)
	}
	for _, name := range state.FleetNames() {
		f := state.Fleet(name)
		if r := f.Revision(f.LastGood); r != nil {
			if _, err := Fold(l, name, Point{Position: r.Event, Revision: r.Revision}, base); err != nil {
				return Lacking(err)
			}
		}
		if _, err := Fold(l, name, Point{Position: l.Size()}, base); err != nil {
			return Lacking(err)
		}
	}
	return nil
}

// Lacking adds what to do to an error about missing payloads that a start needs. It returns other
// errors unchanged.
func Lacking(err error) error {
	if errors.Is(err, ledger.ErrDropped) {
		return fmt.Errorf("this ledger lacks payloads that the hub needs to start, and there is no later state checkpoint: copy its checkpoints directory into the data directory, or restore a backup that has them: %w", err)
	}
	return err
}

// needs collects positions.
type needs struct {
	ledger   Ledger
	out, at  map[ledger.Position]struct{} // of payloads, of checkpoints
	versions map[version]struct{}         // whose positions are not known yet
}

func (n *needs) payload(v federation.Version) {
	if v.Position > 0 {
		n.out[v.Position] = struct{}{}
	}
}

// fleet notes what the holds, newer revisions and labels of a fleet need.
func (n *needs) fleet(f *federation.FleetState, before ledger.Position, base Base) error {
	for _, hold := range f.Holds {
		for _, o := range hold.Objects {
			n.payload(o.Good)
			for _, v := range o.Elsewhere {
				n.payload(v)
			}
		}
	}
	for r := range f.Revisions.All() {
		if r.Event >= before {
			n.named(&r.RevisionData)
		}
	}
	for _, number := range slices.Sorted(maps.Values(f.Labels)) {
		if err := n.revision(f.Name, f.Revision(number), base); err != nil {
			return err
		}
	}
	return nil
}

// named notes the versions that a revision names.
func (n *needs) named(c *federation.RevisionData) {
	for _, named := range []map[ledger.ObjectKey]ledger.Digest{c.Kept, c.Held} {
		for k, d := range named {
			if !d.IsZero() {
				n.versions[version{k, d}] = struct{}{}
			}
		}
	}
}

// revision notes all that a labelled revision was made of.
func (n *needs) revision(fleet ledger.FleetName, r *federation.RevisionState, base Base) error {
	if r == nil {
		return nil
	}
	m, err := Fold(n.ledger, fleet, Point{Position: r.Event, Revision: r.Revision}, base)
	if errors.Is(err, ledger.ErrDropped) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("labelled r%d: %w", r.Revision, err)
	}
	n.at[r.Position] = struct{}{}
	for o := range m.Basis.Objects.AllServed() {
		n.payload(federation.VersionOf(o))
	}
	for _, k := range m.Basis.Departures.Keys() {
		g, _ := m.Basis.Departures.Get(k)
		n.payload(federation.VersionOf(g.Object))
	}
	n.named(&r.RevisionData)
	return nil
}

// find looks for versions by their objects, and where there is no index, or there
// are too many versions of an object, in the whole ledger. All positions of a version
// count.
func (n *needs) find() error {
	found := map[version]bool{}
	if index, ok := n.ledger.(ObjectIndex); ok {
		for v := range n.versions {
			entries, err := index.Object(v.object, maxLookUp)
			if err != nil {
				return err
			}
			if err := n.match(entries, found); err != nil {
				return err
			}
		}
	}
	for from := ledger.Position(1); len(found) < len(n.versions) && from <= n.ledger.Size(); {
		entries, err := n.ledger.Read(from, maxLookUp)
		if err != nil {
			return err
		}
		if len(entries) == 0 {
			return fmt.Errorf("record %d of the ledger cannot be read; run chancery verify", from)
		}
		if err := n.match(entries, found); err != nil {
			return err
		}
		from += ledger.Position(len(entries))
	}
	return nil
}

// match notes the events that put a version which is needed.
func (n *needs) match(entries []ledger.Entry, found map[version]bool) error {
	for _, entry := range entries {
		e, err := entry.Header()
		if err != nil {
			return fmt.Errorf("event %d: %w", entry.Position, err)
		}
		v := version{e.Object, e.ObjectDigest}
		if _, ok := n.versions[v]; ok && e.Data != nil {
			n.out[entry.Position], found[v] = struct{}{}, true
		}
	}
	return nil
}
