package consensus_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/consensus"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
)

// story has the records that tests propose, in order. Each is appended if the one before it was.
var story = func() []ledger.Incoming {
	east := ledgertest.NewCollector("east")
	records := append(ledgertest.Opening(ledgertest.NewHub(), "one", "east"), east.Begin())
	for i := range 400 {
		records = append(records, east.Put("web", fmt.Sprint(i)))
	}
	return records
}()

// disk is a consensus.Storage in memory. A copy is independent of the original.
type disk struct {
	consensus.MemoryLog
	size      ledger.Position
	hashes    []tlog.Hash
	admission *ledger.Admission
	commits   int
	full      bool
}

func newDisk() *disk {
	anySignature := func(ledger.Record, ed25519.PublicKey) bool { return true }
	return &disk{admission: ledger.NewSimulatedAdmission(ledgertest.Public("hub"), anySignature)}
}

var errFull = errors.New("the disk is full")

func (d *disk) Size() ledger.Position                            { return d.size }
func (d *disk) Root(size ledger.Position) (ledger.Digest, error) { return ledger.Root(size, d) }

func (d *disk) ReadHashes(indexes []int64) (out []tlog.Hash, _ error) {
	for _, i := range indexes {
		out = append(out, d.hashes[i])
	}
	return out, nil
}

func (d *disk) Commit(w consensus.Write) error {
	if d.full {
		return errFull
	}
	for _, b := range w.Batches {
		in, err := b.Take(d.admission, d.size, d)
		if err != nil {
			return err
		}
		d.size, d.hashes, d.admission = in.Size, slices.Concat(d.hashes, in.Hashes), in.Admission
	}
	d.Save(w)
	d.commits++
	return nil
}

// fill appends records outside of any group, as a restore does.
func (d *disk) fill(t *testing.T, records ...ledger.Incoming) {
	t.Helper()
	root, _ := d.Root(d.size)
	state, _ := d.State()
	if err := d.Commit(consensus.Write{State: state, Batches: []consensus.Batch{{Size: d.size, Root: root, Records: records}}}); err != nil {
		t.Fatal(err)
	}
}

type hub struct {
	name  string
	peers []string
	disk  *disk
	core  *consensus.Core // nil while it is stopped
	err   error           // that stopped it
}

// network runs hubs in steps of one tick.
type network struct {
	t        *testing.T
	rng      *rand.Rand
	hubs     []*hub
	cut      map[[2]string]bool // from, to
	loss     float64            // the share of messages that is lost, and also that which is late
	late     []consensus.Message
	acked    ledger.Position // the longest ledger that a proposer was told of
	installs int
}

func newNetwork(t *testing.T, seed uint64, names ...string) *network {
	n := &network{t: t, rng: rand.New(rand.NewPCG(seed, 0)), cut: map[[2]string]bool{}}
	for _, name := range names {
		peers := slices.DeleteFunc(slices.Clone(names), func(s string) bool { return s == name })
		n.hubs = append(n.hubs, &hub{name: name, peers: peers, disk: newDisk()})
	}
	return n
}

// threeHubs returns a group in which all have a vote and the first records.
func threeHubs(t *testing.T) (n *network, a, b, c *hub) {
	n = newNetwork(t, 1, "a", "b", "c")
	n.start(n.hubs...)
	n.record(10)
	return n, n.hubs[0], n.hubs[1], n.hubs[2]
}

func (n *network) hub(name string) *hub {
	return n.hubs[slices.IndexFunc(n.hubs, func(h *hub) bool { return h.name == name })]
}

func (n *network) start(hubs ...*hub) {
	for _, h := range hubs {
		h.core, h.err = consensus.New(consensus.Config{
			Name: h.name, Peers: h.peers, Storage: h.disk, LogBytes: 8 << 10,
			NewID: 1 + n.rng.Uint64N(1<<32), NewGroup: fmt.Sprint(n.rng.Uint32()), Rand: n.rng.IntN,
		})
		if h.err != nil {
			h.core = nil
		}
	}
}

func (n *network) reaches(from, to *hub) bool {
	return from.core != nil && to.core != nil && !n.cut[[2]string{from.name, to.name}]
}

// tick gives every hub a tick and the Hellos of the others, and delivers messages until none is left.
func (n *network) tick() {
	queue := n.late
	n.late = nil
	for _, h := range n.hubs {
		for _, other := range n.hubs {
			if n.reaches(h, other) && n.reaches(other, h) {
				h.core.Hear(other.core.Hello())
			}
		}
		if h.core != nil {
			h.core.Tick()
			queue = append(queue, n.flush(h)...)
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		m, to := queue[0], n.hub(queue[0].To)
		switch chance := n.rng.Float64(); {
		case to.core == nil || n.cut[[2]string{m.From, m.To}] || chance < n.loss:
		case chance < 2*n.loss:
			n.late = append(n.late, m)
		default:
			to.core.Step(m)
			queue = append(queue, n.flush(to)...)
		}
	}
}

func (n *network) flush(h *hub) []consensus.Message {
	out, err := h.core.Flush()
	if err != nil && !errors.Is(err, errFull) {
		h.core, h.err = nil, err
	}
	if out.Fetch == nil || h.disk.full || !n.reaches(h, n.hub(out.Fetch.From)) {
		return out.Messages
	}
	copied := *n.hub(out.Fetch.From).disk
	state, _ := copied.State()
	h.core.Restore(*out.Fetch, state)
	after, _ := h.core.Flush()
	if after.Install != nil {
		copied.MemoryLog, copied.full = consensus.NewMemoryLog(*after.Install), false
		h.disk = &copied
		n.installs++
		n.start(h)
	}
	return append(out.Messages, after.Messages...)
}

func (n *network) ticks(count int) {
	for range count {
		n.tick()
	}
}

func (n *network) until(what string, done func() bool) {
	n.t.Helper()
	for range 1000 {
		if done() {
			return
		}
		n.tick()
	}
	for _, h := range n.hubs {
		state, _ := h.disk.State()
		n.t.Logf("%s: %d records, %+v, %v", h.name, h.disk.size, state, h.err)
	}
	n.t.Fatalf("waited in vain for %s", what)
}

// leader returns a hub that believes that it leads, or nil.
func (n *network) leader() *hub {
	for _, h := range n.hubs {
		if h.core != nil && h.core.Leading() {
			return h
		}
	}
	return nil
}

// propose lets each hub that believes that it leads propose the next record of the story.
func (n *network) propose() {
	for _, h := range n.hubs {
		if size := h.disk.size; h.core != nil && int(size) < len(story) {
			_ = h.core.Propose(story[size:size+1], func(err error) { // it fails unless h leads
				if err == nil {
					n.acked = max(n.acked, size+1)
				}
			})
		}
	}
}

// record records the story up to a size, and waits until all hubs that run and can write have it, and a vote.
func (n *network) record(size ledger.Position) {
	n.t.Helper()
	n.until(fmt.Sprint(size, " records"), func() bool {
		if n.acked < size {
			n.propose()
			return false
		}
		return !slices.ContainsFunc(n.hubs, func(h *hub) bool {
			return h.core != nil && !h.disk.full && (h.disk.size < size || !h.votes())
		})
	})
}

func (h *hub) votes() bool {
	state, _ := h.disk.State()
	return slices.Contains(state.Members, consensus.Member{ID: state.ID, Name: h.name, Voter: true})
}

// wantStory checks that a hub's ledger is the beginning of the story.
func wantStory(t *testing.T, h *hub) {
	t.Helper()
	want := ledger.NewMemory(ledgertest.Public("hub"))
	if _, err := want.Append(context.Background(), story[:h.disk.size]); err != nil {
		t.Fatal(err)
	}
	wantRoot, _ := want.Root(h.disk.size)
	if root, _ := h.disk.Root(h.disk.size); root != wantRoot {
		t.Errorf("the %d records of %s are not those that were proposed", h.disk.size, h.name)
	}
}
