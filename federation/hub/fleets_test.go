package hub_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/projector"
)

// another is a cluster besides east.
type another struct {
	*world
	name ledger.ClusterName
	next uint64 // number of its next event
}

func (a *another) added() ledger.ClusterAddedData {
	return ledger.ClusterAddedData{Cluster: a.name, Key: ledgertest.Public(string(a.name)), Source: "dir:" + string(a.name)}
}

// event tells something as the cluster's collector.
func (a *another) event(e ledger.Event) {
	a.t.Helper()
	e.ID, e.Source, e.Time = ledger.Origin{Cluster: a.name, Epoch: 1, Instance: "b", N: a.next}, "/collector/"+string(a.name), time.Now().UTC()
	a.next++
	b, err := e.Encode()
	if err != nil {
		a.t.Fatal(err)
	}
	if err := a.append(ledger.Incoming{Record: ledger.Sign(b, ledgertest.Key(string(a.name))), Subject: e.Subject}); err != nil {
		a.t.Fatal(err)
	}
}

func (a *another) put(kind, name, spec string) ledger.SyncItem {
	a.t.Helper()
	k := key(kind, name)
	k.Cluster = a.name
	data := []byte(`{"apiVersion":"getambassador.io/v3alpha1","kind":"` + kind + `","metadata":{"name":"` + name + `","namespace":"default"},"spec":` + spec + `}`)
	a.event(ledger.Event{Type: ledger.ObjectPut, Subject: k.Subject(), Object: k, ObjectDigest: ledger.DigestOf(data), Data: data})
	return ledger.SyncItem{Object: k, Digest: ledger.DigestOf(data)}
}

func (a *another) mapping(name, prefix string) ledger.SyncItem {
	a.t.Helper()
	return a.put("Mapping", name, `{"hostname":"*","prefix":"`+prefix+`","service":"10.0.0.1:9000"}`)
}

// list tells a full list of what put tells.
func (a *another) list(put func() []ledger.SyncItem) {
	a.t.Helper()
	a.event(ledger.Event{Type: ledger.SyncBegin, Subject: ledger.SyncSubject(a.name), Data: json.RawMessage(`{}`)})
	items := put()
	slices.SortFunc(items, func(a, b ledger.SyncItem) int { return a.Object.Compare(b.Object) })
	data, err := json.Marshal(ledger.SyncEndData{Count: len(items), Inventory: ledger.InventoryDigest(items)})
	if err != nil {
		a.t.Fatal(err)
	}
	a.event(ledger.Event{Type: ledger.SyncEnd, Subject: ledger.SyncSubject(a.name), Data: data})
}

// TestTroubleStaysInItsFleet gives each fleet a trouble of its own, except for calm, whose changes are
// served. A replica that follows, one that begins from a checkpoint, and a replay compile the same for all.
func TestTroubleStaysInItsFleet(t *testing.T) {
	w := newWorld(t)
	clusters := map[ledger.FleetName]*another{}
	for _, name := range []ledger.ClusterName{"calm", "flood", "frozen", "refused", "silent"} {
		clusters[ledger.FleetName(name)] = &another{world: w, name: name}
	}
	edges := map[ledger.FleetName]federation.EdgeStatus{}
	configure := func(c *hub.Config) {
		c.Fleet, c.Clusters, c.Validator = "", nil, validator{hates: "/poison/"}
		for _, a := range clusters {
			c.Clusters = append(c.Clusters, a.added())
		}
		c.Announce = func(s projector.SignedTarget) {
			w.mu.Lock()
			defer w.mu.Unlock()
			if f := s.Target.Fleet; f != "silent" || s.Target.Revision == 1 {
				edges[f] = federation.EdgeStatus{
					Edge: string(f), Fleet: f, Generation: s.Target.Generation, Revision: s.Target.Revision, Fingerprint: s.Target.Fingerprint,
					Envoys: []federation.EnvoyStatus{{Node: "envoy", Kind: projector.Served, Generation: s.Target.Generation}},
				}
			}
		}
	}
	wait := func(h *hub.Hub, f ledger.FleetName, what string, done func(hub.Inside) bool) {
		t.Helper()
		w.wait(h, what+" in fleet "+string(f), func(i hub.Inside) bool {
			w.mu.Lock()
			for _, s := range edges {
				h.Status(s)
			}
			w.mu.Unlock()
			i, ok := i.Of(f)
			return ok && done(i)
		})
	}
	first, stopFirst := w.startWith("a", func(c *hub.Config) { configure(c); c.Leadership = newSaid(true) })
	snapshotsB := w.newSnapshots()
	second, stopSecond := w.startWith("b", func(c *hub.Config) { configure(c); c.Leadership, c.Snapshots = newSaid(false), snapshotsB })
	defer stopSecond()
	w.wait(first, "the clusters", func(i hub.Inside) bool { return len(i.State.Clusters) == len(clusters) })
	for _, a := range clusters {
		a.list(func() []ledger.SyncItem {
			return []ledger.SyncItem{
				a.put("Listener", "http", `{"port":8080,"protocol":"HTTP","securityModel":"XFP","hostBinding":{"namespace":{"from":"ALL"}}}`),
				a.put("Host", "all", `{"hostname":"*","requestPolicy":{"insecure":{"action":"Route"}}}`),
				a.mapping("web", "/web/"),
			}
		})
	}
	for f := range clusters {
		wait(first, f, "r1 to be good", good(1))
	}
	w.do(first, command.Request{Fleet: "frozen", Freeze: &command.FreezeRequest{}})
	checkpoint, err := history.MakeCheckpoint(w.store, w.store.Size(), ledger.Digest{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	clusters["refused"].mapping("bad", "/poison/")
	for n := range 3 {
		for i := range 50 {
			clusters["flood"].mapping(fmt.Sprintf("m%d", i), fmt.Sprintf("/flood-%d-%d/", n, i))
		}
		for _, a := range clusters {
			a.mapping("new", fmt.Sprintf("/new-%d/", n))
		}
		wait(first, "calm", "a change", w.serves(fmt.Sprintf("/new-%d/", n)))
	}
	wait(first, "flood", "the newest", w.serves("/flood-2-49/"))
	wait(first, "refused", "the others' changes", func(i hub.Inside) bool { return w.serves("/new-2/")(i) && !w.serves("/poison/")(i) })
	wait(first, "frozen", "a held change", func(i hub.Inside) bool {
		n, _ := i.HeldVersions.Count("h1")
		return n == 1 && w.serves("/web/")(i) && !w.serves("/new-")(i)
	})
	wait(first, "silent", "an answer", func(i hub.Inside) bool { return w.serves("/new-")(i) && i.Fleet.LastGood == 1 })
	for f := range clusters {
		wait(second, f, "the same snapshot", func(i hub.Inside) bool {
			_, err := snapshotsB.Get(i.Fleet.Target.Fingerprint)
			return err == nil && i.Following && i.Differs == nil
		})
	}

	stopFirst()
	third, stopThird := w.startWith("c", func(c *hub.Config) {
		configure(c)
		c.Leadership, c.Base = newSaid(true), func(to ledger.Position) *history.Checkpoint {
			if to < checkpoint.Position {
				return nil
			}
			return checkpoint
		}
	})
	defer func() { stopThird() }()
	for _, a := range clusters {
		a.mapping("last", "/last/")
	}
	for _, f := range []ledger.FleetName{"calm", "flood", "refused"} {
		wait(third, f, "a change after the restart", w.serves("/last/"))
	}
	stopThird()
	stopThird = func() {}
	for f := range clusters {
		if out, err := history.Replay(w.store, history.Query{Fleet: f, Build: "test"}); err != nil || out.Different > 0 || out.Same == 0 {
			t.Errorf("the replay of fleet %s: %+v, %v", f, out, err)
		}
	}
}

// pruned is a snapshot store that says when it was pruned.
type pruned struct {
	hub.Snapshots
	done atomic.Bool
}

func (p *pruned) Prune(keep func(projector.Fingerprint) bool) (int, error) {
	defer p.done.Store(true)
	return p.Snapshots.Prune(keep)
}

// TestPruningKeepsOtherFleetsSnapshots: all fleets share a store, and new edges of a calm one need its target.
func TestPruningKeepsOtherFleetsSnapshots(t *testing.T) {
	w := newWorld(t)
	busy, calm, store := &another{world: w, name: "busy"}, &another{world: w, name: "calm"}, &pruned{Snapshots: w.snapshots}
	h, stop := w.startWith("a", func(c *hub.Config) {
		c.Fleet, c.Clusters, c.Snapshots, c.Announce = "", []ledger.ClusterAddedData{busy.added(), calm.added()}, store, func(projector.SignedTarget) {}
	})
	defer stop()
	w.wait(h, "the clusters", func(i hub.Inside) bool { return len(i.State.Clusters) == 2 })
	var target projector.Fingerprint
	for _, a := range []*another{busy, calm} {
		a.list(func() []ledger.SyncItem {
			return []ledger.SyncItem{
				a.put("Listener", "http", `{"port":8080,"protocol":"HTTP","securityModel":"XFP","hostBinding":{"namespace":{"from":"ALL"}}}`),
				a.mapping("web", "/"+string(a.name)+"/"),
			}
		})
	}
	w.wait(h, "a target", func(i hub.Inside) bool {
		target = i.State.Fleet("calm").Target.Fingerprint
		return !target.IsZero()
	})
	for n := 0; !store.done.Load(); n++ {
		if n == 1000 {
			t.Fatal("the store is never pruned")
		}
		busy.mapping("web", fmt.Sprintf("/%d/", n))
		w.wait(h, "a change", w.serves(fmt.Sprintf("/%d/", n)))
	}
	if _, err := store.Get(target); err != nil {
		t.Errorf("the target of the calm fleet: %v", err)
	}
}
