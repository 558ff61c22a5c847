package xds

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/chancery-dev/chancery/xds/cache"
)

// DefaultSilence is how long an Envoy may take to answer by default.
const DefaultSilence = 10 * time.Second

const (
	// watchPeriod is how often an Envoy is asked whether it still answers.
	watchPeriod = time.Second
	// maxOpen bounds the questions to one Envoy that wait for an answer.
	maxOpen = 8
)

// watch tracks the unanswered probes by which an edge detects that a proven Envoy hangs. Each second another filter chain is
// probed, so that all threads and certificates have their turn. A probe stays open until it gets the right answer. It sends
// no HTTP request, so no access log and no statistic of requests shows it.
type watch struct {
	limit time.Duration // for an answer

	mu   sync.Mutex
	open map[string]map[*openQuestion]struct{} // by node; guarded by mu, as is what it holds
}

// openQuestion is a question that the Envoy has not answered yet.
type openQuestion struct {
	since time.Time
	err   error // of the last try that ended
}

// overdueNodes returns, by node, a message for each Envoy that has left a probe unanswered for w.limit or longer.
func (w *watch) overdueNodes(now time.Time) map[string]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := map[string]string{}
	for node, open := range w.open {
		longest := openQuestion{since: now}
		for s := range open {
			if s.since.Before(longest.since) {
				longest = *s
			}
		}
		if now.Sub(longest.since) < w.limit {
			continue
		}
		out[node] = "has not answered since " + longest.since.UTC().Format(time.TimeOnly) + " UTC"
		if longest.err != nil {
			out[node] += ": " + longest.err.Error()
		}
	}
	return out
}

// begin records and returns a new unanswered probe of a node. It returns nil if the node has maxOpen of them already.
func (w *watch) begin(node string) *openQuestion {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.open[node]) >= maxOpen {
		return nil
	}
	if w.open == nil {
		w.open = map[string]map[*openQuestion]struct{}{}
	}
	if w.open[node] == nil {
		w.open[node] = map[*openQuestion]struct{}{}
	}
	s := &openQuestion{since: time.Now()}
	w.open[node][s] = struct{}{}
	return s
}

// end removes an unanswered probe of a node, because it was answered or has become obsolete.
func (w *watch) end(node string, s *openQuestion) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.open[node], s)
	if len(w.open[node]) == 0 {
		delete(w.open, node)
	}
}

// fail records the error of a probe's last attempt, for the message of overdueNodes.
func (w *watch) fail(s *openQuestion, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.err = err
}

// watch probes each proven Envoy every watchPeriod until ctx ends. It logs silent Envoys and rechecks failed chains.
func (e *Edge) watch(ctx context.Context) error {
	if e.opts.Prober == nil {
		return nil
	}
	t := time.NewTicker(watchPeriod)
	defer t.Stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	said := map[string]string{}
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		silent := e.watched.overdueNodes(time.Now())
		for node, why := range silent {
			if said[node] == "" {
				e.opts.Log.ErrorContext(ctx, "an envoy stopped answering", slog.String("node", node), slog.String("why", why))
			}
		}
		for node := range said {
			if silent[node] == "" {
				e.opts.Log.InfoContext(ctx, "an envoy answers again, or has exited", slog.String("node", node))
			}
		}
		said = silent
		e.silent.Set(float64(len(silent)))
		g, _ := e.cache.Current()
		if g == nil {
			continue
		}
		for _, node := range e.cache.Nodes() {
			host, ok := e.opts.Prober.reach(node.ID)
			if !ok || !e.serves(node.ID, g.Target.Target.Generation) {
				continue
			}
			wg.Go(func() { e.opts.Prober.recheck(ctx, node.ID, host, g) })
			q, ok := livenessProbe(g, n, e.opts.Prober.failed(node.ID))
			if !ok {
				continue
			}
			if s := e.watched.begin(node.ID); s != nil {
				wg.Go(func() {
					defer e.watched.end(node.ID, s)
					e.awaitAnswer(ctx, node.ID, g, q, host, s)
				})
			}
		}
	}
}

// DialListener connects to an Envoy on this host, at the listener with a port or that of a Gateway with it. Gateways may have
// the same port; it then picks one at random.
func (e *Edge) DialListener(ctx context.Context, port string) (net.Conn, error) {
	byListener := map[string]cache.Front{}
	if g, _ := e.cache.Current(); g != nil {
		for _, f := range g.Fronts() {
			if !f.UDP && (fmt.Sprint(f.Port) == port || fmt.Sprint(f.PublicPort) == port) {
				byListener[f.Listener] = f
			}
		}
	}
	if len(byListener) == 0 {
		return nil, fmt.Errorf("no listener has port %s", port)
	}
	fronts := slices.Collect(maps.Values(byListener))
	return dial(ctx, fronts[rand.IntN(len(fronts))], "")
}

// serves reports whether the node was proven to serve the generation.
func (e *Edge) serves(node string, generation uint64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.proven[node] == generation
}

// awaitAnswer repeats a question until the answer is right or the question is obsolete. Attempts have no timeout: that is how a
// hanging Envoy is detected, while one that has exited closes the connection.
func (e *Edge) awaitAnswer(ctx context.Context, node string, g *cache.Generation, q question, host string, s *openQuestion) {
	for now := g; ; {
		q.certificates = certificatesOf(now, q.Front, e.opts.Prober.refusals(node))
		settled := e.opts.Prober.secretsSettled(node)
		err := q.ask(ctx, host)
		// How a TCP chain ends a connection depends on its upstream.
		answered := err == nil || q.tcp() && !errors.Is(err, errNoListener)
		if answered || !sleep(ctx, watchPeriod) {
			return
		}
		asked := chainVersion(now, q.Front)
		now, _ = e.cache.Current()
		_, failed := e.opts.Prober.failed(node)[q.chain()]
		// The wrong certificate counts as an answer while the right one is still being delivered.
		renewing := errors.Is(err, errHandshake) && (!settled || chainVersion(now, q.Front) != asked)
		if failed || renewing {
			return
		}
		if now.Target.Target.Generation != g.Target.Target.Generation || !e.connected(node) {
			return
		}
		e.watched.fail(s, err)
	}
}

// livenessProbe returns the liveness probe for tick n, rotating through the filter chains that can be probed and have not
// failed. It picks a TCP chain only if there is no other, because each connection to one reaches a user's backend.
func livenessProbe(g *cache.Generation, n int, failed map[part]failure) (question, bool) {
	fronts := g.Fronts()
	for _, tcp := range []bool{false, true} {
		for i := range fronts {
			q := question{Front: fronts[(n+i)%len(fronts)]}
			if _, ok := failed[q.chain()]; ok || q.tcp() != tcp || !reachable(q.Front) {
				continue
			}
			if hasCertificate(g, q.Front) || !q.TLS && !tcp {
				return q, true
			}
		}
	}
	return question{}, false
}

// askSettings checks that an HTTP server is alive without sending a request. It sends the HTTP/2 preface, which the server
// answers with its settings (RFC 9113, 3.4).
func askSettings(conn net.Conn) error {
	if _, err := io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"); err != nil {
		return err
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		return fmt.Errorf("no HTTP server answers: %w", err)
	}
	return nil
}
