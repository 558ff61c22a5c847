package collector_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/collectortest"
	"github.com/chancery-dev/chancery/ledger"
)

// memorySource is a cluster in memory, whose objects can become unreadable. Every object is in a file of its own.
type memorySource struct {
	mu      sync.Mutex
	objects map[string]string // name → prefix
	broken  map[string]bool
	change  chan struct{}
}

func newMemorySource() *memorySource {
	return &memorySource{objects: map[string]string{}, broken: map[string]bool{}, change: make(chan struct{}, 1)}
}

func (s *memorySource) edit(f func()) {
	s.mu.Lock()
	f()
	s.mu.Unlock()
	select {
	case s.change <- struct{}{}:
	default:
	}
}

// run is the cluster of one collector, which does not remember what an earlier one has read.
type run struct{ *memorySource }

func (r run) Run(ctx context.Context, emit func(collector.Update)) error {
	told := map[string]string{}
	first := true
	for {
		u := collector.Update{Full: first, Report: &collector.Report{}}
		first = false
		r.mu.Lock()
		for name, prefix := range r.objects {
			if r.broken[name] {
				u.Report.Unknown = append(u.Report.Unknown, collector.Unknown{Where: name})
				u.Report.Findings = append(u.Report.Findings, ledger.ClusterFinding{Where: name, Message: "is broken"})
			} else if old, ok := told[name]; !ok || old != prefix {
				told[name] = prefix
				u.Put = append(u.Put, object(name, prefix))
			}
		}
		for name := range told {
			if _, ok := r.objects[name]; !ok {
				delete(told, name)
				u.Delete = append(u.Delete, object(name, "").Key)
			}
		}
		r.mu.Unlock()
		emit(u)
		select {
		case <-ctx.Done():
			return nil
		case <-r.change:
		}
	}
}

func object(name, prefix string) *collector.Object {
	o, err := collectortest.Normaliser().Normalise(collectortest.Mapping(name, prefix), name, "")
	if err != nil {
		panic(err)
	}
	return o
}

// TestLedgerEqualsCluster: after any sequence of edits, crashes, failing writes and failing publishes the fold of what
// the ledger took equals what the cluster holds, and the inventory of the collector equals both.
func TestLedgerEqualsCluster(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		cluster := newMemorySource()
		rig := collectortest.NewRig(quietTB{t, rt}, func() collector.Source { return run{cluster} })
		defer rig.Stop()
		rig.Start()
		for range rapid.IntRange(1, 25).Draw(rt, "steps") {
			name := rapid.SampledFrom([]string{"a", "b", "c", "d", "e", "f", "g"}).Draw(rt, "name")
			switch rapid.SampledFrom([]string{
				"put", "put", "put", "put", "delete", "break", "mend", "crash", "lose outbox", "down", "up",
				"writes fail", "publishes fail", "mute", "claim", "resend", "stranger",
			}).Draw(rt, "step") {
			case "put":
				prefix := fmt.Sprintf("/%d", rapid.IntRange(0, 5).Draw(rt, "prefix"))
				cluster.edit(func() { cluster.objects[name] = prefix; delete(cluster.broken, name) })
			case "delete":
				cluster.edit(func() { delete(cluster.objects, name); delete(cluster.broken, name) })
			case "break":
				cluster.edit(func() {
					if _, ok := cluster.objects[name]; ok {
						cluster.broken[name] = true
					}
				})
			case "mend":
				cluster.edit(func() { delete(cluster.broken, name) })
			case "crash":
				rig.Restart()
			case "lose outbox":
				rig.Stop()
				rig.Outbox.Lose()
				rig.Start()
			case "down":
				rig.Hub.SetDown(true)
			case "up":
				rig.Hub.SetDown(false)
			case "writes fail":
				faults := rapid.SliceOfN(rapid.SampledFrom([]collectortest.WriteFault{
					collectortest.WriteWorks, collectortest.WriteFails, collectortest.FailsAfterWrite,
				}), 1, 4).Draw(rt, "write faults")
				rig.Outbox.SetFault(func(n int) collectortest.WriteFault {
					if n < len(faults) {
						return faults[n]
					}
					return collectortest.WriteWorks
				})
			case "publishes fail":
				faults := rapid.SliceOfN(rapid.SampledFrom([]collectortest.Fault{
					collectortest.None, collectortest.Refused, collectortest.Doubled, collectortest.Torn, collectortest.Lost,
				}), 1, 4).Draw(rt, "publish faults")
				rig.Hub.SetFault(func(n int) collectortest.Fault {
					if n < len(faults) {
						return faults[n]
					}
					return collectortest.None
				})
			case "mute":
				rig.Hub.SetMute(true)
			case "stranger": // another collector claims the next epoch and goes away
				e := ledger.Event{
					ID:   ledger.Origin{Cluster: collectortest.Cluster, Epoch: rig.Hub.Epoch() + 1, Instance: "stranger"},
					Type: ledger.SyncBegin, Source: "/stranger", Subject: ledger.SyncSubject(collectortest.Cluster), Data: []byte("{}"),
				}
				b, err := e.Encode()
				if err != nil {
					rt.Fatal(err)
				}
				_ = rig.Hub.Publish(context.Background(), []collector.Item{{ // a fault may lose it
					Subject: e.Subject, Record: ledger.Sign(b, collectortest.Key()),
				}})
			case "claim":
				rig.Hub.Ask(collector.Control{Kind: collector.Reclaim, Epoch: rapid.Uint64Range(0, 6).Draw(rt, "epoch")})
			case "resend":
				rig.Hub.Ask(collector.Control{
					Kind: collector.Resend, Epoch: rapid.Uint64Range(0, 6).Draw(rt, "epoch"), N: rapid.Uint64Range(0, 9).Draw(rt, "n"),
				})
			}
		}
		rig.Outbox.SetFault(nil)
		rig.Hub.SetFault(nil)
		rig.Hub.SetDown(false)
		rig.Hub.SetMute(false)
		cluster.edit(func() { clear(cluster.broken); cluster.objects["last"] = "/last" })
		cluster.mu.Lock()
		want := maps.Clone(cluster.objects)
		cluster.mu.Unlock()
		// What was lost on the way is missed when something else is published; what waits for approval waits for a word.
		n := 0
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		defer cancel()
		for {
			step, stop := context.WithTimeout(ctx, 2*time.Second)
			err := rig.Hub.Wait(step, collectortest.All(collectortest.Mappings(want), collectortest.Findings(0, ""), func(f *collectortest.Fold) error {
				if f.Problem != "" || f.Syncs == 0 {
					return errors.New("no believed list: " + f.Problem)
				}
				return nil
			}))
			stop()
			if err == nil {
				return
			}
			if ctx.Err() != nil {
				rt.Fatal(err)
			}
			rig.Hub.ApproveDeletions()
			n++
			prefix := fmt.Sprintf("/last%d", n)
			want["last"] = prefix
			cluster.edit(func() { cluster.objects["last"] = prefix })
		}
	})
}

// quietTB has a rig's failures fail the property, and its clean-up run with the test.
type quietTB struct {
	*testing.T
	rt *rapid.T
}

func (q quietTB) Fatal(args ...any)            { q.rt.Fatal(args...) }
func (q quietTB) Errorf(f string, args ...any) { q.rt.Errorf(f, args...) }
func (q quietTB) Helper()                      {}
