package natsbus

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/chancery-dev/chancery/ledger"
)

// StreamName is the name of the stream.
const StreamName = "CHANCERY"

// metaIncarnation is the key in the stream's metadata under which its
// incarnation stands.
const metaIncarnation = "chancery.dev/incarnation"

// StreamOptions are the settings of the stream.
type StreamOptions struct {
	// Replicas is the number of replicas: 1 on an embedded server, 3 on a cluster. 0 means 1.
	Replicas int
	// MaxAge and MaxBytes limit the stream. The oldest messages are deleted first. 0 means 72 hours
	// and 8 GiB.
	MaxAge   time.Duration
	MaxBytes int64
	// Duplicates is how long a message id is remembered. 0 means two minutes.
	Duplicates time.Duration
}

func (o StreamOptions) config() jetstream.StreamConfig {
	if o.Replicas <= 0 {
		o.Replicas = 1
	}
	if o.MaxAge <= 0 {
		o.MaxAge = 72 * time.Hour
	}
	if o.MaxBytes <= 0 {
		o.MaxBytes = 8 << 30
	}
	if o.Duplicates <= 0 {
		o.Duplicates = 2 * time.Minute
	}
	return jetstream.StreamConfig{
		Name:               StreamName,
		Description:        "Chancery: what happened, on its way to the ledger",
		Subjects:           ledger.StreamSubjects,
		Storage:            jetstream.FileStorage,
		Retention:          jetstream.LimitsPolicy,
		Discard:            jetstream.DiscardOld,
		Replicas:           o.Replicas,
		MaxAge:             o.MaxAge,
		MaxBytes:           o.MaxBytes,
		MaxMsgSize:         maxPayloadBytes,
		Duplicates:         min(o.Duplicates, o.MaxAge),
		AllowDirect:        true,
		AllowAtomicPublish: true,
		Metadata:           map[string]string{metaIncarnation: newIncarnation()},
	}
}

func newIncarnation() string {
	var b [8]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

// Opening says how to open an incarnation of the stream.
type Opening struct {
	// Size and Root are the base if Base is nil. That is correct only if no other replica follows
	// the stream.
	Size ledger.Position
	Root ledger.Digest
	// Base returns the base: a size beyond which there is no acknowledged record, and the root
	// there. It is called after the stream has the new incarnation, because a replica may append
	// records until it has seen that.
	Base func(ctx context.Context, incarnation string) (ledger.Position, ledger.Digest, error)
	// Renew gives the stream a new incarnation first. Set it for a stream that lost messages and
	// kept its incarnation.
	Renew bool
	// Sign returns the signed record of the decision.
	Sign func(ledger.StreamBegunData) (ledger.Record, error)
}

// Bootstrap opens the stream's incarnation. It publishes the StreamBegun event that every replica
// waits for before it consumes anything, and returns the incarnation. Only the decision-maker may
// call it. If it is published twice, the first one in the stream counts, so Bootstrap may be called
// again after ErrUnknown.
func Bootstrap(ctx context.Context, conn *Conn, pub *Publisher, o Opening) (incarnation string, err error) {
	js, err := jetstream.New(conn.Conn)
	if err != nil {
		return "", fmt.Errorf("open stream %s: %w", StreamName, err)
	}
	s, err := js.Stream(ctx, StreamName)
	if err != nil {
		return "", fmt.Errorf("open stream %s: %w", StreamName, err)
	}
	config := s.CachedInfo().Config
	if o.Renew {
		config.Metadata[metaIncarnation] = newIncarnation()
		if _, err := js.UpdateStream(ctx, config); err != nil {
			return "", fmt.Errorf("renew stream %s: %w", StreamName, err)
		}
	}
	incarnation = config.Metadata[metaIncarnation]
	if incarnation == "" {
		return "", fmt.Errorf("open stream %s: %w: it has no incarnation", StreamName, ErrStreamSettings)
	}
	if o.Base != nil {
		if o.Size, o.Root, err = o.Base(ctx, incarnation); err != nil {
			return "", fmt.Errorf("open stream %s: %w", StreamName, err)
		}
	}
	rec, err := o.Sign(ledger.StreamBegunData{Incarnation: incarnation, BaseSize: o.Size, BaseRoot: o.Root})
	if err != nil {
		return "", fmt.Errorf("open stream %s: %w", StreamName, err)
	}
	_, err = pub.Publish(ctx, Message{
		Record:  rec,
		Subject: ledger.DecisionSubject(ledger.InstallScope),
		MsgID:   fmt.Sprintf("stream-begin/%s/%d", incarnation, o.Size),
	})
	if err != nil {
		return "", fmt.Errorf("open stream %s: %w", StreamName, err)
	}
	return incarnation, nil
}
