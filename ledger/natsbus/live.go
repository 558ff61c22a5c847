package natsbus

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/chancery-dev/chancery/ledger"
)

// LiveShards is the number of subjects on which the edges of a cluster may publish. A hub keeps one
// message of each, so this bounds what a cluster can make it store.
const LiveShards = 32

// RepublishSubject is the subject on which a hub asks all edges to publish their shards again.
const RepublishSubject = "chancery.republish"

const (
	livePrefix    = "chancery.live."
	askLivePrefix = "chancery.ask.live."
	liveLimit     = 2 * time.Second // for one request
)

// LiveSubject returns the subject of a shard of a cluster's endpoints.
func LiveSubject(c ledger.ClusterName, shard int) string {
	return livePrefix + string(c) + "." + strconv.Itoa(shard)
}

// livePermissions returns the subjects for endpoints on which an edge may publish.
func livePermissions(edge string) []string {
	out := []string{askLivePrefix + "*." + token(edge)}
	if name, _, _ := strings.Cut(edge, "."); ledger.ClusterName(name).Validate() == nil {
		for shard := range LiveShards {
			out = append(out, LiveSubject(ledger.ClusterName(name), shard))
		}
	}
	return out
}

// AskLive asks hubs for the newest message of a shard. Those that have none do not answer.
func (c *Conn) AskLive(ctx context.Context, cluster ledger.ClusterName, shard int) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, liveLimit)
	defer cancel()
	m, err := c.RequestWithContext(ctx, askLivePrefix+string(cluster)+"."+token(c.edge), []byte(LiveSubject(cluster, shard)))
	if err != nil {
		return nil, err
	}
	return m.Data, nil
}

// KeepLive keeps the newest message of each shard in memory and answers AskLive, until ctx ends. It asks the
// edges to publish their shards at first, and whenever it may have missed some.
func KeepLive(ctx context.Context, conn *Conn) error {
	var shards sync.Map // []byte by subject
	sub, err := conn.Subscribe(livePrefix+"*.*", func(m *nats.Msg) { shards.Store(m.Subject, m.Data) })
	if err != nil {
		return fmt.Errorf("subscribe to endpoints: %w", err)
	}
	defer func() { _ = sub.Unsubscribe() }() // it also ends with the connection
	stop, err := answerEdges(conn, askLivePrefix, liveRate, func(_ string, question []byte) []byte {
		newest, _ := shards.Load(string(question))
		b, _ := newest.([]byte)
		return b
	})
	if err != nil {
		return err
	}
	tick := time.NewTicker(time.Second / 4)
	defer tick.Stop()
	var asked uint64 // the connection on which the edges were last asked, from 1
	for {
		if current := conn.Reconnects() + 1; current != asked && conn.Publish(RepublishSubject, nil) == nil {
			asked = current
		}
		select {
		case <-ctx.Done():
			return stop()
		case <-tick.C:
		}
	}
}

// liveRate is as questionRate. An edge that starts asks for all shards of all other clusters.
const liveRate = 32 * LiveShards
