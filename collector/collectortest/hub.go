// Package collectortest provides helpers for tests of collectors: Hub, an in-memory
// ledger with the real admission, and TestSource, the test suite for every kind of cluster.
package collectortest

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/ledger"
)

// Fault is a fault that a Hub injects into a publish.
type Fault int

// The faults of a publish.
const (
	None Fault = iota
	// Refused: nothing arrives, and the caller gets an error.
	Refused
	// Doubled: everything arrives twice.
	Doubled
	// Torn: only the second half arrives.
	Torn
	// Lost: nothing arrives.
	Lost
)

// Hub is an in-memory ledger. It implements collector.Publisher, and sends messages on Control like the
// real hub. It is safe for concurrent use.
type Hub struct {
	cluster ledger.ClusterName
	control chan collector.Control

	mu        sync.Mutex
	changed   chan struct{} // guarded by mu; closed and replaced on every change
	admission *ledger.Admission
	fold      *Fold
	events    []ledger.Event  // appended, in order
	down      bool            // nothing can be published
	mute      bool            // the hub says nothing
	fault     func(int) Fault // of the n-th publish; nil for none
	publishes int
	onPublish func(time.Time, []collector.Item)
}

// NewHub returns a hub that knows the cluster and the key of its collector.
func NewHub(cluster ledger.ClusterName, key ed25519.PublicKey) (*Hub, error) {
	hubKey := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	h := &Hub{
		cluster: cluster, control: make(chan collector.Control, 16), changed: make(chan struct{}),
		admission: ledger.NewAdmission(hubKey.Public().(ed25519.PublicKey)), fold: NewFold(),
	}
	empty, err := ledger.Root(0, nil)
	if err != nil {
		return nil, err
	}
	for n, d := range []struct {
		kind ledger.Type
		body any
	}{
		{ledger.StreamBegun, ledger.StreamBegunData{Incarnation: "test", BaseRoot: empty}},
		{ledger.TermBegun, ledger.TermBegunData{Term: 1, Instance: "hub"}},
		{ledger.ClusterAdded, ledger.ClusterAddedData{Cluster: cluster, Key: key, Source: "test"}},
	} {
		body, err := json.Marshal(d.body)
		if err != nil {
			return nil, err
		}
		data, err := json.Marshal(ledger.Decision{Term: 1, Body: body})
		if err != nil {
			return nil, err
		}
		e := ledger.Event{
			ID:   ledger.Origin{Cluster: ledger.InstallScope, Epoch: 1, Instance: "hub", N: uint64(max(n-1, 0))},
			Type: d.kind, Source: "/hub", Subject: ledger.DecisionSubject(ledger.InstallScope), Time: time.Unix(0, 0), Data: data,
		}
		b, err := e.Encode()
		if err != nil {
			return nil, err
		}
		in := ledger.Incoming{Record: ledger.Sign(b, hubKey), Subject: e.Subject}
		out := h.admission.AdmitIncoming(&in, 0, func() ledger.Digest { return empty })
		if out.Outcome != ledger.Append {
			return nil, fmt.Errorf("%s: %s: %s", d.kind, out.Outcome, out.Reason)
		}
	}
	return h, nil
}

// Control returns the hub's messages to the collector.
func (h *Hub) Control() <-chan collector.Control { return h.control }

// SetDown makes every publish fail, or succeed again.
func (h *Hub) SetDown(down bool) { h.set(func() { h.down = down }) }

// SetMute stops or resumes the hub's messages.
func (h *Hub) SetMute(mute bool) { h.set(func() { h.mute = mute }) }

// SetFault sets the function that chooses the fault of the n-th publish from now on, counted from
// 0.
func (h *Hub) SetFault(f func(n int) Fault) { h.set(func() { h.fault, h.publishes = f, 0 }) }

// OnPublish sets a function that is called at the beginning of every publish.
func (h *Hub) OnPublish(f func(time.Time, []collector.Item)) { h.set(func() { h.onPublish = f }) }

func (h *Hub) set(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

var errDown = errors.New("nats is down")

// Publish passes the items to the ledger.
func (h *Hub) Publish(_ context.Context, messages []collector.Item) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.onPublish != nil {
		h.onPublish(time.Now(), messages)
	}
	if h.down {
		return errDown
	}
	fault := None
	if h.fault != nil {
		fault = h.fault(h.publishes)
		h.publishes++
	}
	switch fault {
	case Refused:
		return fmt.Errorf("fault: %w", errDown)
	case Lost:
		return nil
	case Torn:
		messages = messages[len(messages)/2:]
	case Doubled:
		messages = slices.Concat(messages, messages)
	case None:
	}
	for _, m := range messages {
		h.take(m)
	}
	h.say()
	close(h.changed)
	h.changed = make(chan struct{})
	return nil
}

// take has the ledger admit one message.
func (h *Hub) take(m collector.Item) {
	out := h.admission.AdmitIncoming(&ledger.Incoming{Record: m.Record, Subject: m.Subject}, 0, nil)
	e := out.Event
	switch out.Outcome {
	case ledger.Append:
		h.events = append(h.events, e)
		h.fold.Apply(e)
	case ledger.Gap:
		p, _ := h.admission.Progress(h.cluster)
		h.send(collector.Control{Kind: collector.Resend, Epoch: p.Epoch, Instance: p.Instance, N: p.NextN})
	case ledger.Skip, ledger.Refuse:
		p, _ := h.admission.Progress(h.cluster)
		if e.ID.N == 0 && e.Type == ledger.SyncBegin && (e.ID.Epoch != p.Epoch || e.ID.Instance != p.Instance) && e.ID.Instance != "" {
			h.send(collector.Control{Kind: collector.Reclaim, Epoch: p.Epoch + 1})
		}
	}
}

// Heartbeat makes the hub say how far the ledger is, as it does for a collector that starts.
func (h *Hub) Heartbeat() { h.set(h.say) }

// say tells how far the ledger is.
func (h *Hub) say() {
	p, _ := h.admission.Progress(h.cluster)
	if p.Epoch == 0 {
		h.send(collector.Control{Kind: collector.Reclaim, Epoch: 1})
		return
	}
	h.send(collector.Control{Kind: collector.Trim, Epoch: p.Epoch, Instance: p.Instance, N: p.NextN - 1})
}

func (h *Hub) send(m collector.Control) {
	if h.mute {
		return
	}
	for {
		select {
		case h.control <- m:
			return
		default:
		}
		select {
		case <-h.control: // the oldest is lost; what matters of it is said again
		default:
		}
	}
}

// Ask sends a message to the collector.
func (h *Hub) Ask(m collector.Control) { h.set(func() { h.send(m) }) }

// Unsubscribe drops the messages that nobody has received, as NATS does when a collector ends.
func (h *Hub) Unsubscribe() {
	h.set(func() {
		for len(h.control) > 0 {
			<-h.control
		}
	})
}

// Epoch returns the last epoch in the ledger.
func (h *Hub) Epoch() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	p, _ := h.admission.Progress(h.cluster)
	return p.Epoch
}

// Events returns the events in the ledger.
func (h *Hub) Events() []ledger.Event {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.events)
}

// Wait waits until wanted accepts the fold of the ledger. While it waits, the hub repeats its
// messages. If ctx ends first, the error describes the current fold.
func (h *Hub) Wait(ctx context.Context, wanted func(*Fold) error) error {
	for {
		h.mu.Lock()
		err := wanted(h.fold)
		changed := h.changed
		h.mu.Unlock()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		case <-changed:
		case <-time.After(50 * time.Millisecond):
			h.Heartbeat()
		}
	}
}

// Fold returns a copy of the fold of the ledger.
func (h *Hub) Fold() *Fold {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.fold.Clone()
}

// ApproveDeletions approves all pending deletions.
func (h *Hub) ApproveDeletions() { h.set(h.fold.ApproveDeletions) }
