package replica

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
)

// RecordsPath is the path of Handler in a hub's API. Only other replicas of the hub may use it.
const RecordsPath = "/v1/ledger/records"

// headerCheckpoint carries the signed checkpoint of the last record that is sent, in standard base64.
const headerCheckpoint = "Chancery-Checkpoint"

// maxCheckpointBytes bounds a signed checkpoint.
const maxCheckpointBytes = 4 << 10

// Source is the ledger that Handler serves. boltstore.Store implements it.
type Source interface {
	Transfer(from, to ledger.Position) (boltstore.Transfer, error)
	WriteTransfer(ctx context.Context, w io.Writer, t boltstore.Transfer) error
	Root(size ledger.Position) (ledger.Digest, error)
}

// maxTransfers is how many refills one replica serves at a time.
const maxTransfers = 4

// Handler serves the records of a ledger to replicas that lack them, with a checkpoint signed by
// key:
//
//	GET …?from=POSITION&root=HEX[&to=POSITION]
//
// root is the root of the requesting ledger at from-1. The status is 409 if this ledger has another
// root there, or is shorter. The caller of Handler must restrict access to hubs.
func Handler(source Source, key ed25519.PrivateKey, log *slog.Logger) http.Handler {
	slots := make(chan struct{}, maxTransfers)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			w.Header().Set("Allow", http.MethodGet)
			http.Error(w, "only GET", http.StatusMethodNotAllowed)
			return
		}
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		default:
			http.Error(w, "too many replicas are fetching records; try again", http.StatusServiceUnavailable)
			return
		}
		from, to, root, err := parseQuery(r.URL.Query())
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		have, err := source.Root(from - 1)
		switch {
		case errors.Is(err, boltstore.ErrRange):
			http.Error(w, err.Error(), http.StatusConflict)
			return
		case err != nil:
			log.ErrorContext(r.Context(), "cannot read the ledger for a replica that requests records", slog.Any("err", err))
			http.Error(w, "the ledger cannot be read", http.StatusInternalServerError)
			return
		case have != root:
			w.Header().Set(headerDiverged, "true")
			http.Error(w, fmt.Sprintf("root at %d is %s here, %s there", from-1, have.Short(), root.Short()), http.StatusConflict)
			return
		}
		if err := send(w, r, source, key, from, to); err != nil && r.Context().Err() == nil {
			log.WarnContext(r.Context(), "a replica did not receive all records that it requested; it will retry", slog.Any("err", err))
		}
	})
}

// headerDiverged is set on a response if the two ledgers diverge before the requested records.
const headerDiverged = "Chancery-Diverged"

func parseQuery(q url.Values) (from, to ledger.Position, root ledger.Digest, err error) {
	number := func(name string) ledger.Position {
		s := q.Get(name)
		if s == "" {
			return 0
		}
		n, parseErr := strconv.ParseUint(s, 10, 62)
		if parseErr != nil && err == nil {
			err = fmt.Errorf("%s: not a position", name)
		}
		return ledger.Position(n)
	}
	from, to = number("from"), number("to")
	if err == nil && from == 0 {
		err = errors.New("from: want a position from 1 on")
	}
	if err == nil {
		root, err = ledger.ParseDigest(q.Get("root"))
	}
	return from, to, root, err
}

// send writes the checkpoint and the records.
func send(w http.ResponseWriter, r *http.Request, source Source, key ed25519.PrivateKey, from, to ledger.Position) error {
	t, err := source.Transfer(from, to)
	var root ledger.Digest
	if err == nil {
		root, err = source.Root(t.Size)
	}
	var note []byte
	if err == nil {
		note, err = ledger.SignCheckpoint(ledger.Checkpoint{Origin: ledger.CheckpointOrigin(t.Install), Size: t.Size, Root: root}, key)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return err
	}
	w.Header().Set(headerCheckpoint, base64.StdEncoding.EncodeToString(note))
	w.Header().Set("Content-Type", "application/octet-stream")
	return source.WriteTransfer(r.Context(), deadlined{w, http.NewResponseController(w)}, t)
}

// transferStall is how long a transfer may make no progress. It keeps a replica that hangs from occupying one
// of the maxTransfers slots.
const transferStall = 30 * time.Second

type deadlined struct {
	w  io.Writer
	rc *http.ResponseController
}

func (d deadlined) Write(b []byte) (int, error) {
	_ = d.rc.SetWriteDeadline(time.Now().Add(transferStall)) // without support for deadlines, the client's timeout applies
	return d.w.Write(b)
}

// Sink is the ledger that is refilled. boltstore.Store implements it.
type Sink interface {
	Size() ledger.Position
	Root(size ledger.Position) (ledger.Digest, error)
	Install() string
	// Import appends an export that ends at the checkpoint, or nothing.
	Import(ctx context.Context, r io.Reader, cp ledger.Checkpoint) error
}

// ErrDiverged means that a peer has another root at the size of the requesting ledger.
var ErrDiverged = errors.New("the peer has a different ledger")

// Refill fetches the records that a ledger lacks from its peers, up to size upTo, or everything if
// upTo is 0. peers are the base URLs of hubs. Refill tries them in order until one has sent
// everything, and takes over that peer's position in the stream.
//
// Records are accepted only as a whole, with a checkpoint signed by hub, and after each was
// admitted. Refill can therefore be killed at any moment and called again. Nothing else may append
// to the ledger meanwhile. Refill needs memory for one batch.
//
// The error wraps ErrDiverged if a peer has another root at the end of the ledger and no other peer
// could refill it.
func Refill(ctx context.Context, client *http.Client, peers []string, sink Sink, hub ed25519.PublicKey, upTo ledger.Position) error {
	if len(peers) == 0 {
		return errors.New("refill the ledger: no peer to ask")
	}
	var all error
	for _, peer := range peers {
		err := refillFrom(ctx, client, peer, sink, hub, upTo)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		all = errors.Join(all, fmt.Errorf("refill the ledger from %s: %w", peer, err))
	}
	return all
}

func refillFrom(ctx context.Context, client *http.Client, peer string, sink Sink, hub ed25519.PublicKey, upTo ledger.Position) error {
	size := sink.Size()
	root, err := sink.Root(size)
	if err != nil {
		return err
	}
	q := url.Values{"from": {strconv.FormatUint(uint64(size)+1, 10)}, "root": {root.String()}}
	if upTo > 0 {
		q.Set("to", strconv.FormatUint(uint64(upTo), 10))
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(peer, "/")+RecordsPath+"?"+q.Encode(), nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }() // only errors of reading matter
	if resp.StatusCode != http.StatusOK {
		why, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
		if resp.Header.Get(headerDiverged) != "" {
			return fmt.Errorf("%w: %s", ErrDiverged, strings.TrimSpace(string(why)))
		}
		return fmt.Errorf("%s: %s", resp.Status, strings.TrimSpace(string(why)))
	}
	note, err := base64.StdEncoding.DecodeString(resp.Header.Get(headerCheckpoint))
	if err != nil || len(note) > maxCheckpointBytes {
		return errors.New("the answer has no checkpoint")
	}
	cp, err := ledger.OpenCheckpoint(note, ledger.CheckpointOrigin(sink.Install()), hub)
	if err != nil {
		return err
	}
	// Give up on a peer that stops sending.
	body := stalling{r: resp.Body, timer: time.AfterFunc(transferStall, cancel)}
	defer body.timer.Stop()
	return sink.Import(ctx, body, cp)
}

// stalling restarts a timer with every read.
type stalling struct {
	r     io.Reader
	timer *time.Timer
}

func (s stalling) Read(b []byte) (int, error) {
	n, err := s.r.Read(b)
	s.timer.Reset(transferStall)
	return n, err
}
