package history

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/fleet"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/kinds"
	"github.com/chancery-dev/chancery/projector/readers"
)

// Checkpoint has all folds as of a position. Later moments can be rebuilt from it without folding
// from the beginning.
type Checkpoint struct {
	Position ledger.Position
	Root     ledger.Digest // root of the ledger's first Position records
	// Good has, in order, the positions that the newest promoted revision of each fleet was compiled
	// from. A hub that starts from the ledger as of Position needs the folds of Good. Labelled has, in
	// order, the positions that labelled revisions were compiled from.
	Good, Labelled []ledger.Position

	decisions *federation.State // of all fleets; not to be modified
	fleets    map[ledger.FleetName]savedFold
}

// savedFold is the fold of a fleet, without its decisions.
type savedFold struct {
	objects, departures, heldVersions, claims []byte
	kept                                      []byte // last good versions that the newest revision serves
	proofs                                    map[string]Proof
}

// blocks returns the encoded parts.
func (f *savedFold) blocks() []*[]byte {
	return []*[]byte{&f.objects, &f.departures, &f.heldVersions, &f.claims, &f.kept}
}

// checkpointMagic opens a checkpoint; its number is the format's.
const checkpointMagic = "chancery checkpoint 1\n"

// maxCheckpointBytes bounds what a checkpoint is decompressed to.
const maxCheckpointBytes = 4 << 30

type checkpointHeader struct {
	Position ledger.Position   `json:"position"`
	Root     ledger.Digest     `json:"root"`
	Good     []ledger.Position `json:"good,omitempty"`
	Labels   []ledger.Position `json:"labelled,omitempty"`
	Fleets   []checkpointFleet `json:"fleets"` // in the order of their blocks
}

type checkpointFleet struct {
	Name   ledger.FleetName `json:"name"`
	Proofs map[string]Proof `json:"proofs"`
}

// MakeCheckpoint folds a ledger up to a position, from an earlier checkpoint if base has one. root
// is the root of the ledger's first pos records.
func MakeCheckpoint(l Ledger, pos ledger.Position, root ledger.Digest, base Base) (*Checkpoint, error) {
	decisions, err := Decisions(l, "", pos, base)
	if err != nil {
		return nil, fmt.Errorf("checkpoint at %d: %w", pos, err)
	}
	c := &Checkpoint{Position: pos, Root: root, decisions: decisions, fleets: map[ledger.FleetName]savedFold{}}
	if len(decisions.FleetNames()) > 1 {
		l = withIndexOf(l, &shared{Ledger: l, reads: map[ledger.Position][]ledger.Entry{}})
	}
	for _, name := range decisions.FleetNames() {
		if c.fleets[name], err = saveFold(l, name, pos, base); err != nil {
			return nil, fmt.Errorf("checkpoint at %d: %w", pos, err)
		}
		f := decisions.Fleet(name)
		if r := f.Revision(f.LastGood); r != nil {
			c.Good = append(c.Good, r.Position)
		}
		for _, n := range f.Labels {
			if r := f.Revision(n); r != nil {
				c.Labelled = append(c.Labelled, r.Position)
			}
		}
	}
	slices.Sort(c.Good)
	slices.Sort(c.Labelled)
	c.Good, c.Labelled = slices.Compact(c.Good), slices.Compact(c.Labelled)
	return c, nil
}

// saveFold folds a ledger for a fleet.
func saveFold(l Ledger, name ledger.FleetName, pos ledger.Position, base Base) (out savedFold, err error) {
	b, proofs, err := opening{ledger: l, fleet: name, base: base}.project(pos, base.at(pos), nil)
	if err != nil {
		return out, err
	}
	out.proofs = proofs.edges
	for i, save := range []func() ([]byte, error){b.Objects.Save, b.Departures.Save, b.HeldVersions.Save, b.Claims.Save, b.saveKept} {
		if *out.blocks()[i], err = save(); err != nil {
			return out, err
		}
	}
	return out, nil
}

// Encode encodes the checkpoint as described in docs/format/checkpoint.md, and signs it with the
// key for decisions.
func (c *Checkpoint) Encode(key ed25519.PrivateKey) ([]byte, error) {
	header := checkpointHeader{Position: c.Position, Root: c.Root, Good: c.Good, Labels: c.Labelled}
	decisions, err := c.decisions.Save()
	if err != nil {
		return nil, err
	}
	blocks := []*[]byte{nil, &decisions}
	for _, name := range slices.Sorted(maps.Keys(c.fleets)) {
		f := c.fleets[name]
		header.Fleets = append(header.Fleets, checkpointFleet{name, f.proofs})
		blocks = append(blocks, f.blocks()...)
	}
	first, err := json.Marshal(header)
	if err != nil {
		return nil, err
	}
	blocks[0] = &first
	var body []byte
	for _, b := range blocks {
		body = append(binary.AppendUvarint(body, uint64(len(*b))), *b...)
	}
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	out := enc.EncodeAll(body, []byte(checkpointMagic))
	if err := enc.Close(); err != nil {
		return nil, err
	}
	return append(out, ed25519.Sign(key, out)...), nil
}

// DecodeCheckpoint decodes a checkpoint if it was signed by hub. The caller must compare the root
// to check that it belongs to a ledger.
func DecodeCheckpoint(b []byte, hub ed25519.PublicKey) (*Checkpoint, error) {
	if len(b) < len(checkpointMagic)+ed25519.SignatureSize || !bytes.HasPrefix(b, []byte(checkpointMagic)) {
		return nil, errors.New("this build cannot read this version of the checkpoint")
	}
	body := b[:len(b)-ed25519.SignatureSize]
	if !ed25519.Verify(hub, body, b[len(body):]) {
		return nil, errors.New("the checkpoint is damaged, or was not written by this install's hub")
	}
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxCheckpointBytes))
	if err != nil {
		return nil, err
	}
	defer dec.Close()
	plain, err := dec.DecodeAll(body[len(checkpointMagic):], nil)
	if err != nil {
		return nil, fmt.Errorf("the checkpoint is damaged: %w", err)
	}
	var broken error
	next := func() []byte {
		n, w := binary.Uvarint(plain)
		if w <= 0 || n > uint64(len(plain)-w) {
			broken = errors.New("the checkpoint ends too early")
			return nil
		}
		b := plain[w : w+int(n)]
		plain = plain[w+int(n):]
		return b
	}
	var header checkpointHeader
	if err := json.Unmarshal(next(), &header); err != nil {
		return nil, fmt.Errorf("the checkpoint's header: %w", err)
	}
	c := &Checkpoint{Position: header.Position, Root: header.Root, Good: header.Good, Labelled: header.Labels, fleets: map[ledger.FleetName]savedFold{}}
	if c.decisions, err = federation.LoadState(next()); err != nil {
		return nil, fmt.Errorf("the checkpoint is damaged: %w", err)
	}
	for _, of := range header.Fleets {
		f := savedFold{proofs: of.Proofs}
		for _, b := range f.blocks() {
			*b = next()
		}
		c.fleets[of.Name] = f
	}
	return c, broken
}

// begin returns a rebuilder and the proofs at a checkpoint, nil for the
// beginning of the ledger.
func begin(l Ledger, name ledger.FleetName, c *Checkpoint) (*rebuilder, *proofs, error) {
	b, proofs := newRebuilder(l, name, nil), newProofs(name)
	if c == nil {
		return b, proofs, nil
	}
	var err error
	saved, ok := c.fleets[name]
	if !ok { // the fleet began later
		b.Fold = fleet.NewFoldAt(name, c.decisions, reader(l))
		return b, proofs, nil
	}
	b.Decisions = c.decisions.Only(name)
	if b.Objects, err = projector.LoadState(kinds.All, saved.objects); err != nil {
		return nil, nil, err
	}
	if b.Departures, err = compile.LoadDepartures(readers.All, saved.departures); err != nil {
		return nil, nil, err
	}
	if b.Claims, err = compile.LoadClaims(readers.All, saved.claims); err != nil {
		return nil, nil, err
	}
	if b.HeldVersions, err = federation.LoadHeldVersions(saved.heldVersions, reader(l), b.Fleet(), b.Objects); err != nil {
		return nil, nil, err
	}
	if b.Decisions.Position != c.Position || b.Objects.Position() != c.Position {
		return nil, nil, fmt.Errorf("the checkpoint at %d is inconsistent for fleet %s", c.Position, name)
	}
	for name, p := range saved.proofs {
		proofs.edges[name] = p
	}
	return b, proofs, nil
}

// stock gives the compiler the objects that are there.
func (b *rebuilder) stock() {
	changes := make([]projector.Change, 0, b.Objects.Len())
	for o := range b.Objects.AllServed() {
		changes = append(changes, projector.Change{Key: o.Key, After: o})
	}
	b.compiler.Apply(changes)
	b.compiler.SetOverlay(compile.OverlayChange{Claims: b.Claims.All()})
}

// offer takes a version that a revision names.
func (b *rebuilder) offer(o *projector.Object) {
	if o == nil {
		return
	}
	v := version{o.Key, o.Digest}
	if _, ok := b.wanted[v]; ok {
		b.versions[v] = o
	}
}

// saveKept encodes the last good versions that the newest revision serves, as far as the ledger has
// them.
func (b *rebuilder) saveKept() ([]byte, error) {
	var kept []*projector.Object
	if r := b.Fleet().Newest(); r != nil {
		for _, k := range slices.SortedFunc(maps.Keys(r.Kept), ledger.ObjectKey.Compare) {
			if o := b.versions[version{k, r.Kept[k]}]; o != nil {
				kept = append(kept, o)
			}
		}
	}
	return projector.SaveObjects(kept)
}

// offerKept takes the last good versions of a checkpoint that a revision names.
func (b *rebuilder) offerKept(from *Checkpoint) error {
	if from == nil || from.fleets[b.Name].kept == nil {
		return nil
	}
	kept, err := projector.LoadObjects(from.fleets[b.Name].kept)
	for _, o := range kept {
		b.offer(o)
	}
	return err
}

// offerDeparted takes the versions of deleted Secrets that a revision names.
func (b *rebuilder) offerDeparted() {
	for _, k := range b.Departures.Keys() {
		if g, ok := b.Departures.Get(k); ok {
			b.offer(g.Object)
		}
	}
}

// complete reports whether all versions that a revision names are at hand, once
// those have been looked up that were not seen on the way. With lost, what came
// before the checkpoint cannot be folded any more.
func (b *rebuilder) complete(to ledger.Position, lost bool) bool {
	all := true
	for v := range b.missing() {
		b.offer(b.Objects.Get(v.object))
		if b.versions[v] == nil && !b.lookUp(v, to, lost) {
			all = false
		}
	}
	return all
}

// missing yields the versions that a revision names and that are not at hand.
func (b *rebuilder) missing() iter.Seq[version] {
	return func(yield func(version) bool) {
		for v, kept := range b.wanted {
			if held, ok := b.HeldVersions.Held(v.object); !kept && ok && held.Object != nil && held.Object.Digest == v.digest {
				continue
			}
			if b.versions[v] == nil && !yield(v) {
				return
			}
		}
	}
}

// maxLookUp bounds how many events about an object are looked at for a version.
const maxLookUp = 1000

// lookUp finds a version of an object by the ledger's index: of one that has been
// there ever since, for since when it was there is known of no other. With lost it
// takes one of an object that was deleted since too, as if every deletion were an
// event of its own, as all but those by a sync are.
func (b *rebuilder) lookUp(v version, to ledger.Position, lost bool) bool {
	index, ok := b.ledger.(ObjectIndex)
	if !ok {
		return false
	}
	entries, err := index.Object(v.object, maxLookUp)
	if err != nil {
		return false
	}
	now := b.Objects.Get(v.object)
	var found *projector.Object
	var before ledger.Event
	first, began := ledger.Position(0), time.Time{}
	for _, entry := range entries {
		if entry.Position > to {
			break
		}
		e, err := entry.Header()
		again := found != nil && before.Type == e.Type && before.ObjectDigest == e.ObjectDigest && before.UID == e.UID &&
			(now == nil || entry.Position != now.FirstPosition) // a sync deletes without an event
		before = e
		switch {
		case err != nil:
			return false
		case again: // as in the fold, a version that is sent again keeps its first position
			continue
		case e.Type == ledger.ObjectDelete:
			first = 0
			continue
		case first == 0:
			first, began = entry.Position, e.Time
		}
		if e.Type != ledger.ObjectPut || e.ObjectDigest != v.digest || e.Data == nil {
			continue
		}
		if found, err = projector.ObjectOf(entry.Position, e); err != nil {
			return false
		}
		found.FirstPosition, found.FirstTime = first, began
	}
	switch {
	case found == nil:
		return false
	case now != nil && found.Position >= now.FirstPosition && found.UID == now.UID:
		found.FirstPosition, found.FirstTime = now.FirstPosition, now.FirstTime
	case !lost:
		return false
	}
	b.versions[v] = found
	return true
}
