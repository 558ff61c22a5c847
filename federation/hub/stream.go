package hub

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// StreamPublisher publishes decisions to NATS. It implements Publisher.
type StreamPublisher struct{ *natsbus.Publisher }

// PublishDecisions publishes decisions with new message IDs. Admission skips those that are already
// recorded. The IDs are random: a collector that used one first would make the stream drop the decision.
func (p StreamPublisher) PublishDecisions(ctx context.Context, ds []install.Signed) error {
	publish := p.PublishInOrder
	if slices.ContainsFunc(ds, func(d install.Signed) bool { return d.WithNext }) {
		publish = p.PublishTogether
	}
	for batch := range slices.Chunk(ds, natsbus.MaxBatch) {
		ms := make([]natsbus.Message, len(batch))
		for i, d := range batch {
			ms[i] = natsbus.Message{Record: d.Record, Subject: d.Subject, MsgID: rand.Text()}
		}
		if _, err := publish(ctx, ms); err != nil {
			return err
		}
	}
	return nil
}

// SignStream returns the signed record with which a new incarnation of the stream begins.
func SignStream(d ledger.StreamBegunData, store *boltstore.Store, instance string, key ed25519.PrivateKey) (ledger.Record, error) {
	author := federation.Author{Instance: instance, Term: store.Admission().Term().Epoch, Previous: map[string]ledger.Digest{}}
	_, b, err := author.Encode(federation.Decision{
		Scope: ledger.InstallScope, Name: "stream-begin", Body: d, Actor: ledger.Actor{Name: "chancery", Source: "hub"},
	}, store.Size(), time.Now())
	return ledger.Sign(b, key), err
}
