package httpapi

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"github.com/danielgtaylor/huma/v2"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
)

// Proof proves that a ledger is a prefix of a longer one. Check it with tlog.CheckTree.
type Proof struct {
	Older  uint64   `json:"older"`
	Newer  uint64   `json:"newer"`
	Hashes [][]byte `json:"hashes" doc:"hashes of 32 bytes each, as in RFC 6962"`
}

// Tree returns the hashes in the form used by tlog.
func (p Proof) Tree() (tlog.TreeProof, error) {
	out := make(tlog.TreeProof, len(p.Hashes))
	for i, h := range p.Hashes {
		if len(h) != len(out[i]) {
			return nil, errors.New("a proof has hashes that are not 32 bytes long")
		}
		copy(out[i][:], h)
	}
	return out, nil
}

func (s *server) registerProof(api huma.API) {
	huma.Register(api, operation(rightView, "proof", http.MethodGet, "/v1/proof", "Prove that the ledger at one size is a prefix of the ledger at another"),
		func(ctx context.Context, p *struct {
			Older uint64 `query:"older" minimum:"1" required:"true"`
			Newer uint64 `query:"newer" minimum:"1" required:"true"`
		},
		) (*body[Proof], error) {
			hashes, err := s.Ledger.ConsistencyProof(ledger.Position(p.Newer), ledger.Position(p.Older))
			switch {
			case errors.Is(err, boltstore.ErrRange):
				return nil, huma.Error404NotFound(err.Error())
			case err != nil:
				return nil, s.ledgerProblem(ctx, err)
			}
			out := &body[Proof]{Proof{Older: p.Older, Newer: p.Newer, Hashes: [][]byte{}}}
			for _, h := range hashes {
				out.Body.Hashes = append(out.Body.Hashes, h[:])
			}
			return out, nil
		})
}

// Checkpoint returns the newest signed checkpoint of the ledger.
func (c *Client) Checkpoint(ctx context.Context) (signed []byte, err error) {
	return signed, c.Get(ctx, "/v1/checkpoint", nil, &signed)
}

// Proof returns the proof that the ledger of the older size is a prefix of that of the newer size.
func (c *Client) Proof(ctx context.Context, newer, older ledger.Position) (Proof, error) {
	var out Proof
	return out, c.Get(ctx, "/v1/proof", values("older", strconv.FormatUint(uint64(older), 10), "newer", strconv.FormatUint(uint64(newer), 10)), &out)
}
