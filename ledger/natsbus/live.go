package natsbus

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/chancery-dev/chancery/ledger"
)

// LiveStreamName is the name of the stream with the newest endpoints of clusters that share a fleet.
const LiveStreamName = "CHANCERY_LIVE"

// LiveShards is the number of subjects on which the edges of a cluster may publish. The stream keeps
// one message of each, so this bounds what a cluster can store.
const LiveShards = 32

const (
	livePrefix    = "chancery.live."
	askLivePrefix = "chancery.ask.live."
	liveAge       = 7 * 24 * time.Hour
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

// EnsureLive creates the stream for endpoints, or sets its number of replicas. The stream acknowledges
// nothing, because the server would send that to any subject that an edge names.
func EnsureLive(ctx context.Context, conn *Conn, replicas int) error {
	js, err := jetstream.New(conn.Conn)
	if err != nil {
		return err
	}
	want := jetstream.StreamConfig{
		Name: LiveStreamName, Description: "Chancery: the newest endpoints of clusters", Subjects: []string{livePrefix + "*.*"},
		Replicas: max(replicas, 1), MaxMsgsPerSubject: 1, MaxMsgSize: maxPayloadBytes, MaxAge: liveAge, Duplicates: time.Second, NoAck: true,
	}
	if s, err := js.Stream(ctx, LiveStreamName); err == nil && s.CachedInfo().Config.Replicas == want.Replicas {
		return nil
	}
	if _, err := js.CreateOrUpdateStream(ctx, want); err != nil {
		return fmt.Errorf("stream %s: %w", LiveStreamName, explainJetStream(err, want))
	}
	return nil
}

// AskLive asks hubs for the newest message of a shard. It is empty if there is none.
func (c *Conn) AskLive(ctx context.Context, cluster ledger.ClusterName, shard int) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, liveLimit)
	defer cancel()
	m, err := c.RequestWithContext(ctx, askLivePrefix+string(cluster)+"."+token(c.edge), fmt.Append(nil, cluster, " ", shard))
	if err != nil {
		return nil, err
	}
	return m.Data, nil
}

// AnswerLive answers AskLive from the stream, which edges may not read, until stop is called.
func AnswerLive(ctx context.Context, conn *Conn) (stop func() error, err error) {
	js, err := jetstream.New(conn.Conn)
	if err != nil {
		return nil, err
	}
	var stream jetstream.Stream
	last := func(subject string) (m *jetstream.RawStreamMsg, err error) {
		ctx, cancel := context.WithTimeout(ctx, liveLimit)
		defer cancel()
		if stream == nil {
			if stream, err = js.Stream(ctx, LiveStreamName); err != nil {
				return nil, err
			}
		}
		return stream.GetLastMsgForSubject(ctx, subject)
	}
	return answerEdges(conn, askLivePrefix, liveRate, func(_ string, question []byte) []byte {
		var cluster ledger.ClusterName
		var shard int
		if _, err := fmt.Sscan(string(question), &cluster, &shard); err != nil || cluster.Validate() != nil {
			return nil
		}
		switch m, err := last(LiveSubject(cluster, shard)); {
		case errors.Is(err, jetstream.ErrMsgNotFound):
			return []byte{}
		case err != nil:
			return nil // the edge asks again
		default:
			return m.Data
		}
	})
}

// liveRate is as questionRate. An edge that starts asks for all shards of all other clusters.
const liveRate = 32 * LiveShards
