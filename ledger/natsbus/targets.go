package natsbus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/time/rate"

	"github.com/chancery-dev/chancery/ledger"
)

// edgeInboxes is what the subjects start with on which edges get answers.
const edgeInboxes = "_INBOX.edge."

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
//
// The question names the subject of the answer: an inbox, which only the edge with that identity can
// read. The hub may publish on every subject. On a subject that is not an edge's inbox, the answer could
// act as a lease, an event or a JetStream request in the hub's name. Such a question is not answered, and
// is logged at most once a minute.
func AnswerTargets(conn *Conn, target func(edge string, question []byte) []byte) (stop func() error, err error) {
	return answerEdges(conn, askTargetPrefix, questionRate, target)
}

// answerEdges is AnswerTargets for the questions on the subjects "<prefix><anything>.<edge>".
func answerEdges(conn *Conn, prefix string, perSecond int, answer func(edge string, question []byte) []byte) (stop func() error, err error) {
	var warned time.Time
	limits := map[string]*rate.Limiter{} // by the identity that may publish there
	sub, err := conn.Subscribe(prefix+"*.*", func(m *nats.Msg) {
		_, from, _ := strings.Cut(strings.TrimPrefix(m.Subject, prefix), ".")
		if limits[from] == nil {
			limits[from] = rate.NewLimiter(rate.Limit(perSecond), perSecond)
		}
		inbox, ok := strings.CutPrefix(m.Reply, edgeInboxes)
		edge, _, _ := strings.Cut(inbox, ".")
		edge, err := url.PathUnescape(edge) // as token has escaped it
		switch {
		case !limits[from].Allow():
		case !ok || err != nil:
			if now := time.Now(); now.Sub(warned) >= time.Minute {
				warned = now
				conn.log.Warn("ignoring a request whose reply subject is not an edge's inbox",
					slog.String("subject", m.Subject), slog.String("reply", m.Reply))
			}
		default:
			if b := answer(edge, m.Data); b != nil {
				_ = m.Respond(b) // the edge asks again
			}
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
