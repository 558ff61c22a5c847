package hub

import (
	"context"
	"crypto/ed25519"
	"log/slog"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
)

const (
	// checkpointPeriod is how often a growing ledger gets a checkpoint.
	checkpointPeriod = 10 * time.Second
	// decisionPause is the time between a decision and its checkpoint. The decisions of a rollout
	// follow each other closely and share one.
	decisionPause = 200 * time.Millisecond
)

// Checkpoints signs checkpoints of a ledger and stores them in it.
type Checkpoints struct {
	Ledger *boltstore.Store
	Key    ed25519.PrivateKey
	// Signed is called after each checkpoint. It must not block.
	Signed func()
	Logger *slog.Logger
}

// Run signs checkpoints while the ledger grows: soon after each decision, and periodically. When ctx
// ends it signs a last one, from which the ledger is checked when it is opened again.
func (c *Checkpoints) Run(ctx context.Context) error {
	tick := time.NewTicker(checkpointPeriod)
	defer tick.Stop()
	var signed ledger.Position
	if notes, err := c.Ledger.Checkpoints(1); err == nil && len(notes) > 0 {
		signed = ledger.CheckpointSize(notes[0])
	}
	sign := func() {
		size := c.Ledger.Size()
		if size <= signed {
			return
		}
		if err := c.sign(size); err != nil {
			c.Logger.ErrorContext(ctx, "cannot sign a checkpoint", slog.Uint64("size", uint64(size)), slog.Any("err", err))
			return
		}
		signed = size
		c.Signed()
	}
	known := c.Ledger.Admission().Term() // changes with each decision
	var wanted ledger.Position           // the size that needs a checkpoint, or 0
	var soon <-chan time.Time
	sign()
	for {
		updated := c.Ledger.Updated()
		if now := c.Ledger.Admission().Term(); now != known {
			known, wanted = now, c.Ledger.Size()
		}
		if soon == nil && wanted > signed {
			soon = time.After(decisionPause)
			wanted = 0
		}
		select {
		case <-ctx.Done():
			if size := c.Ledger.Size(); size > signed {
				return c.sign(size)
			}
			return nil
		case <-soon:
			soon = nil
			sign()
		case <-tick.C:
			sign()
		case <-updated:
		}
	}
}

func (c *Checkpoints) sign(size ledger.Position) error {
	root, err := c.Ledger.Root(size)
	if err != nil {
		return err
	}
	note, err := ledger.SignCheckpoint(ledger.Checkpoint{
		Origin: ledger.CheckpointOrigin(c.Ledger.Install()), Size: size, Root: root,
	}, c.Key)
	if err != nil {
		return err
	}
	return c.Ledger.SaveCheckpoint(note)
}
