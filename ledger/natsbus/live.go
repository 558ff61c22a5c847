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

// LiveShards is the number of messages into which the endpoints of a cluster are divided. A hub keeps the
// newest of each, so this bounds what a cluster can make it store.
const LiveShards = 32

// RepublishSubject is the subject on which a hub asks all edges to publish their shards again.
const RepublishSubject = "chancery.republish"

const (
	livePrefix    = "chancery.live."
	askLivePrefix = "chancery.ask.live."
	liveLimit     = 2 * time.Second // for one request
	// liveRate is as questionRate. An edge that starts asks for all shards of all other clusters.
	liveRate = 32 * LiveShards
)

// LiveSubject returns the subject of a shard of a cluster's endpoints.
func LiveSubject(f ledger.FleetName, c ledger.ClusterName, shard int) string {
	return livePrefix + string(f) + "." + shardName(c, shard)
}

// shardsOf matches all shards of a cluster.
func shardsOf(f ledger.FleetName, c ledger.ClusterName) string {
	return livePrefix + string(f) + "." + string(c) + ".*"
}

func shardName(c ledger.ClusterName, shard int) string { return string(c) + "." + strconv.Itoa(shard) }

func askLiveSubject(f ledger.FleetName, edge string) string {
	return askLivePrefix + string(f) + "." + token(edge)
}

// AskLive asks hubs for the newest message of a shard. Those that have none do not answer.
func (c *Conn) AskLive(ctx context.Context, f ledger.FleetName, cluster ledger.ClusterName, shard int) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, liveLimit)
	defer cancel()
	m, err := c.RequestWithContext(ctx, askLiveSubject(f, c.edge), []byte(shardName(cluster, shard)))
	if err != nil {
		return nil, err
	}
	return m.Data, nil
}

// KeepLive keeps the newest message of each shard in memory and answers AskLive, until ctx ends. It asks the
// edges to publish their shards at first, and whenever it may have missed some.
func KeepLive(ctx context.Context, conn *Conn) error {
	kept := &liveShards{newest: map[string]liveShard{}}
	sub, err := conn.Subscribe(shardsOf("*", "*"), kept.put)
	if err != nil {
		return fmt.Errorf("subscribe to endpoints: %w", err)
	}
	defer func() { _ = sub.Unsubscribe() }() // it also ends with the connection
	stop, err := answerEdges(conn, askLivePrefix, liveRate, kept.get)
	if err != nil {
		return err
	}
	for {
		reconnected := conn.NextConnection()
		_ = conn.Publish(RepublishSubject, nil) // it fails only without a connection
		select {
		case <-ctx.Done():
			return stop()
		case <-reconnected:
		}
	}
}

type liveShards struct {
	mu     sync.Mutex
	newest map[string]liveShard // by shardName; guarded by mu
}

type liveShard struct {
	fleet ledger.FleetName
	data  []byte
}

func (l *liveShards) put(m *nats.Msg) {
	tokens := strings.Split(strings.TrimPrefix(m.Subject, livePrefix), ".")
	n, err := strconv.Atoi(tokens[2])
	if err != nil || n < 0 || n >= LiveShards {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.newest[shardName(ledger.ClusterName(tokens[1]), n)] = liveShard{ledger.FleetName(tokens[0]), m.Data}
}

// get returns the newest message of the named shard, or nil unless it belongs to the fleet. NATS lets an edge ask only on
// the subject of its own fleet.
func (l *liveShards) get(fleet ledger.FleetName, _ string, name []byte) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	if shard := l.newest[string(name)]; shard.fleet == fleet {
		return shard.data
	}
	return nil
}
