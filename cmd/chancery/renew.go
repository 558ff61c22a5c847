package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/federation/pki"
	"github.com/chancery-dev/chancery/ledger/natsstream"
)

// renewal answers a part that sent its certificate.
type renewal struct {
	Cert  []byte `json:"cert,omitempty"`  // PEM
	Error string `json:"error,omitempty"` // why there is none
}

const (
	renewPeriod  = time.Minute
	renewTimeout = 10 * time.Second
)

// renew replaces the certificate of this part in time, unless somebody else writes its credentials, as in a
// Secret.
func (j *joined) renew(ctx context.Context) error {
	if writable := unix.Access(j.credentials, unix.W_OK) == nil; !writable {
		return nil
	}
	ask := func(cert []byte) ([]byte, error) {
		ctx, cancel := context.WithTimeout(ctx, renewTimeout)
		defer cancel()
		m, err := j.conn.RequestWithContext(ctx, natsstream.RenewSubject, cert)
		switch {
		case errors.Is(err, nats.ErrNoResponders):
			return nil, errors.New("no hub renews certificates; start one with --authority, or issue credentials again: chancery pki issue")
		case err != nil:
			return nil, fmt.Errorf("no hub answers on %s: %w", natsstream.RenewSubject, err)
		}
		var answer renewal
		if err := json.Unmarshal(m.Data, &answer); err != nil || answer.Error != "" {
			return nil, errors.Join(err, errors.New(answer.Error))
		}
		return answer.Cert, nil
	}
	for {
		if err := j.keeper.Renew(j.credentials, ask); err != nil && ctx.Err() == nil {
			j.log.WarnContext(ctx, "cannot renew the certificate; retrying", slog.Time("valid_until", j.keeper.NotAfter()), slog.Any("err", err))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(min(renewPeriod, max(time.Second, time.Until(j.keeper.NotAfter())/10))):
		}
	}
}

// overdue says that the certificate of this part should have been renewed, or "".
func (p *process) overdue() string {
	if p.keeper == nil || !p.keeper.Overdue() {
		return ""
	}
	return fmt.Sprintf("the certificate of %s %s expires %s and was not renewed; see its log",
		p.keeper.Identity().Role, p.keeper.Identity().Name, p.keeper.NotAfter().UTC().Format(time.DateTime+" UTC"))
}

// renewals answers parts that ask for a new certificate, with the authority in a data directory.
func (h *hubPart) renewals(authority *pki.Authority, expire []string) func(context.Context, *errgroup.Group) error {
	answer := func(ctx context.Context, cert []byte) (out renewal) {
		gone := slices.Clone(expire)
		err := h.Inspect(ctx, func(i hub.Inside) {
			for name, c := range i.State.Clusters {
				if c.Left {
					gone = append(gone, "collector/"+string(name), "edge/"+string(name))
				}
			}
		})
		if err == nil {
			out.Cert, err = authority.Renew(cert, gone)
		}
		if err != nil {
			h.log.WarnContext(ctx, "cannot renew the certificate of a part", slog.Any("err", err))
			out.Error = err.Error()
		}
		return out
	}
	return func(ctx context.Context, g *errgroup.Group) error {
		sub, err := h.conn.QueueSubscribe(natsstream.RenewSubject, "hub", func(m *nats.Msg) {
			if !strings.HasPrefix(m.Reply, nats.InboxPrefix) { // the answer would have the hub's permissions
				return
			}
			b, err := json.Marshal(answer(ctx, m.Data))
			if err == nil {
				err = m.Respond(b)
			}
			if err != nil {
				h.log.WarnContext(ctx, "cannot reply to a renewal request; the part will retry", slog.Any("err", err))
			}
		})
		if err != nil {
			return fmt.Errorf("subscribe to %s: %w", natsstream.RenewSubject, err)
		}
		g.Go(func() error {
			<-ctx.Done()
			_ = sub.Unsubscribe() // the connection ends with the process
			return nil
		})
		return nil
	}
}
