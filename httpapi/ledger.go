package httpapi

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/ledger"
)

// Ledger describes the ledger of the replica that answers.
type Ledger struct {
	Size       uint64  `json:"size" doc:"number of events"`
	Checkpoint uint64  `json:"checkpoint,omitempty" doc:"size of the newest signed checkpoint"`
	Verified   *Upkeep `json:"verified,omitempty" doc:"the last verification by this replica since it started"`
	Backup     *Upkeep `json:"backup,omitempty" doc:"the last backup that was downloaded from this replica since it started"`
}

// Upkeep is a verification or a backup that has ended.
type Upkeep struct {
	At       time.Time `json:"at"`
	Position uint64    `json:"position" doc:"position up to which it covers the ledger"`
	OK       bool      `json:"ok"`
	By       string    `json:"by,omitempty" doc:"who asked for it; absent for the verification at the hub's start"`
	Message  string    `json:"message,omitempty" doc:"what went wrong"`
}

// upkeep has the last verification and backup that were asked for. Each is nil until there is one.
type upkeep struct{ verified, backup atomic.Pointer[Upkeep] }

func (s *server) registerLedger(api huma.API) {
	huma.Register(api, operation(rightView, "ledger", http.MethodGet, "/v1/ledger", "The size of the ledger, and its last verification and backup"),
		func(ctx context.Context, _ *struct{}) (*body[Ledger], error) {
			out := Ledger{Size: uint64(s.Ledger.Size()), Verified: s.upkeep.verified.Load(), Backup: s.upkeep.backup.Load()}
			if out.Verified == nil && s.VerifiedAtStart != nil {
				out.Verified = s.VerifiedAtStart()
			}
			notes, err := s.Ledger.Checkpoints(1)
			if err != nil {
				return nil, s.ledgerProblem(ctx, err)
			}
			if len(notes) > 0 {
				out.Checkpoint = uint64(ledger.CheckpointSize(notes[0]))
			}
			return &body[Ledger]{out}, nil
		})
}

// Ledger returns the size of the ledger, and its last verification and backup.
func (c *Client) Ledger(ctx context.Context) (Ledger, error) {
	var out Ledger
	err := c.Get(ctx, "/v1/ledger", nil, &out)
	return out, err
}
