package natsbus

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/time/rate"

	"github.com/chancery-dev/chancery/ledger"
)

// questionRate is how many questions per second of all edges with one identity are answered. An edge asks
// again when it gets no answer.
const questionRate = 200

// AskTarget asks hubs for the newest target. It returns nil if none answers in time, or if ctx ends.
func (c *Conn) AskTarget(ctx context.Context, f ledger.FleetName, question []byte, limit time.Duration) []byte {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	m, err := c.RequestWithContext(ctx, AskTargetSubject(f, c.edge), question)
	if err != nil {
		return nil
	}
	return m.Data
}

// AnswerTargets answers edges that request their newest target, until stop is called. It calls target with
// the edge's identity and each question, from one goroutine, and sends what that returns. If target returns
// nil, nothing is sent, and the edge asks again.
func AnswerTargets(conn *Conn, target func(edge string, question []byte) []byte) (stop func() error, err error) {
	return answerEdges(conn, askTargetPrefix, questionRate, func(_ ledger.FleetName, edge string, question []byte) []byte {
		return target(edge, question)
	})
}

// isInbox reports whether an answer may be sent to a reply subject. Any other would be a message in the hub's
// name. A member cannot name one, because the server replaces its reply subjects by ones that begin with _R_.
// The check remains for an external server that has all users in one account.
func isInbox(reply string) bool {
	return strings.HasPrefix(reply, "_R_.") || strings.HasPrefix(reply, nats.InboxPrefix)
}

// answerFunc answers the question of an edge, or returns nil.
type answerFunc func(fleet ledger.FleetName, edge string, question []byte) []byte

// answerEdges is AnswerTargets for the questions on the subjects "<prefix><fleet>.<edge>".
func answerEdges(conn *Conn, prefix string, perSecond int, answer answerFunc) (stop func() error, err error) {
	limits := map[string]*rate.Limiter{} // by the identity that may publish there
	sub, err := conn.Subscribe(prefix+"*.*", func(m *nats.Msg) {
		fleet, from, _ := strings.Cut(strings.TrimPrefix(m.Subject, prefix), ".")
		if limits[from] == nil {
			limits[from] = rate.NewLimiter(rate.Limit(perSecond), perSecond)
		}
		edge, err := url.PathUnescape(from) // as token has escaped it
		if err != nil || !limits[from].Allow() || !isInbox(m.Reply) {
			return
		}
		if b := answer(ledger.FleetName(fleet), edge, m.Data); b != nil {
			_ = m.Respond(b) // the edge asks again
		}
	})
	if err != nil {
		return nil, fmt.Errorf("subscribe to requests from edges: %w", err)
	}
	return func() error {
		if err := sub.Unsubscribe(); err != nil && !errors.Is(err, nats.ErrConnectionClosed) {
			return err
		}
		return nil
	}, nil
}
