package gossip_test

import (
	"bytes"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/chancery-dev/chancery/xds/gossip"
)

// BenchmarkGossip measures how long it takes until all edges have a target and its snapshot that
// only one of them heard of, against bare memberlist with the same message, and the share of bytes
// that come from peers when all hear of a target at once.
func BenchmarkGossip(b *testing.B) {
	// With the default, members that join in one process starve each other, and take each other for dead.
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	for _, n := range []int{10, 50, 200} { // two cores do not keep 350 members of one process alive
		b.Run(fmt.Sprint("edges=", n), func(b *testing.B) {
			w := newWorld(b)
			w.refresh = 0
			for i := 2; i <= n; i++ { // as the chart's Service lists them
				w.seeds = append(w.seeds, w.address(i))
			}
			edges, bare := w.pool(n), w.barePool(n)
			var ours, theirs time.Duration
			var fetched, fromHub atomic.Int64
			quiet := func() {
				for _, m := range edges {
					w.until("all broadcasts are sent", func() bool { return m.Queued() == 0 })
				}
				for _, m := range bare {
					w.until("all broadcasts are sent", func() bool { return m.NumQueued() == 0 })
				}
			}
			for b.Loop() {
				var all sync.WaitGroup
				target, begin := w.target("east"), time.Now()
				w.take(edges[0], target)
				for _, m := range edges[1:] {
					all.Go(func() {
						for m.Heard().Position != target.Position {
							<-m.Changed()
						}
						w.take(m, target)
					})
				}
				all.Wait()
				ours += time.Since(begin)
				quiet()

				theirs += w.spread(bare)
				quiet()

				target = w.target("east")
				w.sent.Store(0)
				for _, m := range edges {
					all.Go(func() { fetched.Add(int64(w.take(m, target))) })
				}
				all.Wait()
				fromHub.Add(w.sent.Load())
				quiet()
				b.ReportMetric(float64(len(gossip.Accepted("east/1", target))), "message-bytes")
			}
			sent := 0.0
			for _, m := range edges {
				sent += m.counter("sent_bytes")
			}
			b.ReportMetric(sent/float64(2*b.N*n), "sent-bytes/edge")
			b.ReportMetric(float64(ours)/float64(b.N), "ns/op")
			b.ReportMetric(float64(ours)/float64(theirs), "x-memberlist")
			b.ReportMetric(100-100*float64(fromHub.Load())/float64(fetched.Load()), "%-from-peers")
		})
	}
}

// bare is a member that passes each message on at once.
type bare struct {
	memberlist.TransmitLimitedQueue
	seen sync.Map
}

func (*bare) NodeMeta(int) []byte           { return nil }
func (*bare) LocalState(bool) []byte        { return nil }
func (*bare) MergeRemoteState([]byte, bool) {}

func (m *bare) NotifyMsg(b []byte) {
	if _, known := m.seen.LoadOrStore(string(b), true); !known {
		m.QueueBroadcast(rumor(bytes.Clone(b)))
	}
}

// spread returns how long it takes until all members have a message. Now and then, one is missed for good. Such
// an attempt does not count.
func (w *world) spread(members []*bare) time.Duration {
	for {
		message, begin := gossip.Accepted("east/1", w.target("east")), time.Now()
		lacks := func(m *bare) bool { _, ok := m.seen.Load(string(message)); return !ok }
		members[0].NotifyMsg(message)
		w.until("the message has spread", func() bool {
			return !slices.ContainsFunc(members, lacks) || !slices.ContainsFunc(members, func(m *bare) bool { return m.NumQueued() > 0 })
		})
		if !slices.ContainsFunc(members, lacks) {
			return time.Since(begin)
		}
	}
}

type rumor []byte

func (r rumor) Message() []byte                     { return r }
func (rumor) Invalidates(memberlist.Broadcast) bool { return true }
func (rumor) Finished()                             {}

func (w *world) barePool(n int) (members []*bare) {
	var lists []*memberlist.Memberlist
	for i := range n {
		c, m := memberlist.DefaultLANConfig(), &bare{}
		m.NumNodes, m.RetransmitMult = func() int { return n }, c.RetransmitMult
		c.Name, c.BindAddr, c.BindPort = fmt.Sprint(i), w.network.IP(i+1), 8946
		c.SecretKey, c.Delegate, c.LogOutput, c.EnableCompression = oldKey, m, io.Discard, false
		list, err := memberlist.Create(c)
		w.must(err)
		w.Cleanup(func() { w.must(list.Shutdown()) })
		members, lists = append(members, m), append(lists, list)
	}
	for range 2 { // the second time, the first member knows all
		for _, list := range lists {
			w.until("a member joins", func() bool { _, err := list.Join([]string{w.network.IP(1) + ":8946"}); return err == nil })
		}
	}
	return members
}
