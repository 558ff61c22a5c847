package hub_test

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger/natsbus"
	"github.com/chancery-dev/chancery/projector"
)

// TestAFloodOfStatuses has one edge send some 10,000 statuses a second, under new names, and as many
// questions. The statuses of another are heard meanwhile, and it gets its answers.
func TestAFloodOfStatuses(t *testing.T) {
	w := newWorld(t)
	h, stop := w.start("a", nil)
	defer stop()
	w.sync(h)
	w.wait(h, "r1", good(1))
	_, connect := connectEdges(t, w, h)
	encode := func(v any) []byte {
		b, err := json.Marshal(v)
		if err != nil {
			t.Error(err)
		}
		return b
	}
	ctx, cancel := context.WithCancel(t.Context())
	var flood sync.WaitGroup
	defer flood.Wait()
	defer cancel()
	hostile := connect(natsbus.ConnectOptions{Name: "hostile", Edge: "hostile"})
	flood.Go(func() {
		question := encode(federation.Witness{Target: projector.SignedTarget{Position: 1}})
		for n := 0; ctx.Err() == nil; n++ {
			if n%100 == 0 {
				time.Sleep(10 * time.Millisecond)
			}
			_ = hostile.Publish(natsbus.EdgeSubject(federation.DefaultFleet, "hostile"), encode(federation.EdgeStatus{Edge: fmt.Sprintf("hostile/%d", n), Fleet: federation.DefaultFleet}))
			_ = hostile.PublishRequest(natsbus.AskTargetSubject(federation.DefaultFleet, "hostile"), "_INBOX.edge.hostile.x", question)
		}
	})
	w.wait(h, "the flood", func(i hub.Inside) bool { return len(i.Edges) > 100 })

	honest := connect(natsbus.ConnectOptions{Name: "honest", Edge: "honest"})
	for revision := range uint64(5) {
		status := federation.EdgeStatus{Edge: "honest", Fleet: federation.DefaultFleet, Revision: revision + 1}
		begin := time.Now()
		for heard := false; !heard; {
			if err := honest.Publish(natsbus.EdgeSubject(federation.DefaultFleet, "honest"), encode(status)); err != nil {
				t.Fatal(err)
			}
			if err := h.Inspect(ctx, func(i hub.Inside) { heard = i.Edges["honest"].Revision == status.Revision }); err != nil {
				t.Fatal(err)
			}
			if time.Since(begin) > federation.EdgeSilence {
				t.Fatal("an edge is not heard beside another that sends too much")
			}
			time.Sleep(100 * time.Millisecond)
		}
		if honest.AskTarget(ctx, federation.DefaultFleet, encode(federation.Witness{}), federation.EdgeSilence) == nil {
			t.Fatal("an edge gets no answer beside another that asks too much")
		}
		t.Logf("heard and answered after %s", time.Since(begin).Round(time.Millisecond))
	}
}

// TestAnEdgeWaitsForItsFleet: the edges of a further fleet may start before the hub is restarted with that fleet.
func TestAnEdgeWaitsForItsFleet(t *testing.T) {
	w := newWorld(t)
	h, stop := w.start("a", nil)
	defer stop()
	w.sync(h)
	w.wait(h, "r1", good(1))
	_, connect := connectEdges(t, w, h)
	answered := func(edge string) bool {
		conn := connect(natsbus.ConnectOptions{Name: edge, Edge: edge})
		return conn.AskTarget(t.Context(), federation.DefaultFleet, []byte("{}"), time.Second) != nil
	}
	for deadline := time.Now().Add(time.Minute); !answered("other"); {
		if time.Now().After(deadline) {
			t.Fatal("an edge without a cluster gets no target of the only fleet")
		}
	}
	if answered("east--internal") {
		t.Error("an edge of a further fleet got the target of the first")
	}
}
