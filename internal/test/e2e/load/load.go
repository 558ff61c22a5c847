// Package load sends requests to routes at a constant rate and records the result of each. Tests
// use it to find out whether anything failed while something was changed or broken.
//
// Each request is sent once, whatever happens to it. A request that is answered by another backend
// than its route expects counts as failed.
package load

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// Route is what a load asks for.
type Route struct {
	Name   string // in reports
	Host   string
	Path   string
	TLS    bool     // with Host as SNI
	Expect []string // backends that may answer; none: whichever answers
	Fresh  bool     // over a connection of its own for each request
	HTTP2  bool     // with prior knowledge, without TLS
}

// Outcome is one request of a load.
type Outcome struct {
	Route   string
	At      time.Time // when it was sent
	Took    time.Duration
	Status  int
	Backend string // who answered
	Pod     string // which of its pods, where it says so
	Path    string // as the backend saw it
	Err     error  // a failed request
	Fresh   bool   // it opened a connection
}

// Answer says how the request was answered.
func (o Outcome) Answer() string {
	return fmt.Sprintf("status %d by %q, %v", o.Status, o.Backend, o.Err)
}

// Load sends requests at a constant rate until it is stopped. Each connection
// has one request under way at a time.
type Load struct {
	tb     testing.TB
	cancel context.CancelFunc
	done   sync.WaitGroup
	halted sync.Once

	mu       sync.Mutex
	outcomes []Outcome // guarded by mu
	drains   int       // guarded by mu; answers that asked to close the connection
}

// patience bounds the wait for more requests.
const patience = 3 * time.Minute

// requestLimit bounds a request of a load: generous, for a slow machine.
const requestLimit = 15 * time.Second

// Target is who is asked.
type Target struct {
	// Address returns host:port for cleartext or TLS. It is asked for each connection.
	Address func(secure bool) string
	Trust   *Trust      // nil without TLS
	Dialer  *net.Dialer // nil: an ordinary one
}

// Start begins to send perSecond requests to each route, over conns connections
// each.
func Start(tb testing.TB, to Target, perSecond, conns int, routes ...Route) *Load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Load{tb: tb, cancel: cancel}
	for _, r := range routes {
		for i := range conns {
			l.done.Go(func() {
				interval := time.Duration(conns) * time.Second / time.Duration(perSecond)
				l.connection(ctx, to, r, interval, interval*time.Duration(i)/time.Duration(conns))
			})
		}
	}
	tb.Cleanup(l.Halt)
	return l
}

// Halt ends the load and judges nothing. Stop judges. The counts become attributes of the test, for make drill.
func (l *Load) Halt() {
	l.halted.Do(func() {
		l.cancel()
		l.done.Wait()
		l.tb.Attr("requests_sent", strconv.Itoa(l.Sent()))
		l.tb.Attr("requests_failed", strconv.Itoa(len(l.Failed())))
	})
}

// connection sends one request per interval, the first after the offset. When
// answers are slow the missed ticks are not made up for.
func (l *Load) connection(ctx context.Context, to Target, r Route, interval, offset time.Duration) {
	c := &client{to: to, route: r}
	defer c.close()
	first := time.NewTimer(offset)
	defer first.Stop()
	select {
	case <-first.C:
	case <-ctx.Done():
		return
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		o, drain := c.ask()
		l.mu.Lock()
		l.outcomes = append(l.outcomes, o)
		if drain {
			l.drains++
		}
		l.mu.Unlock()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// Sent returns how many requests were answered or failed so far.
func (l *Load) Sent() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.outcomes)
}

// More waits until n more requests have been answered or failed.
func (l *Load) More(n int) {
	l.tb.Helper()
	want := l.Sent() + n
	deadline := time.Now().Add(patience)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for l.Sent() < want {
		if time.Now().After(deadline) {
			l.tb.Fatalf("not within %s: %d more requests", patience, n)
		}
		<-tick.C
	}
}

// Failed returns the requests that failed so far.
func (l *Load) Failed() []Outcome {
	l.mu.Lock()
	defer l.mu.Unlock()
	var out []Outcome
	for _, o := range l.outcomes {
		if o.Err != nil {
			out = append(out, o)
		}
	}
	return out
}

// Drains returns how many answers asked the client to close its connection.
func (l *Load) Drains() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.drains
}

// Connections returns how many connections were opened.
func (l *Load) Connections() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for _, o := range l.outcomes {
		if o.Fresh {
			n++
		}
	}
	return n
}

// Since returns the outcomes of a route that were sent at or after t, in the
// order of their answers.
func (l *Load) Since(route string, t time.Time) []Outcome {
	l.mu.Lock()
	defer l.mu.Unlock()
	var out []Outcome
	for _, o := range l.outcomes {
		if o.Route == route && !o.At.Before(t) {
			out = append(out, o)
		}
	}
	return out
}

// From returns the outcomes from the n-th on.
func (l *Load) From(n int) []Outcome {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.outcomes[n:])
}

// Stop ends the load, reports what was sent, and fails the test if a request
// failed or was answered by another backend than its route expects.
func (l *Load) Stop() {
	l.tb.Helper()
	l.Halt()
	failed := l.Failed()
	for _, o := range failed[:min(len(failed), 20)] {
		l.tb.Errorf("%s: request at %s failed after %s: %v", o.Route, o.At.Format("15:04:05.000"), o.Took, o.Err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	byRoute := map[string]int{}
	fresh := 0
	var worst time.Duration
	for _, o := range l.outcomes {
		byRoute[o.Route]++
		if o.Fresh {
			fresh++
		}
		worst = max(worst, o.Took)
	}
	names := make([]string, 0, len(byRoute))
	for r, n := range byRoute {
		names = append(names, fmt.Sprintf("%s %d", r, n))
	}
	slices.Sort(names)
	l.tb.Logf("requests sent: %d (%s), failed: %d, connections: %d, slowest: %s",
		len(l.outcomes), strings.Join(names, ", "), len(failed), fresh, worst.Round(time.Millisecond))
	if len(l.outcomes) == 0 {
		l.tb.Error("the load sent nothing")
	}
}

// client is one connection that asks for one route.
type client struct {
	to    Target
	route Route
	conn  net.Conn
	read  *bufio.Reader
	http2 *http.ClientConn // nil with HTTP/1.1
}

func (c *client) close() {
	if c.conn != nil {
		_ = c.conn.Close() // nothing is under way
		c.conn, c.http2 = nil, nil
	}
}

// ask sends one request and reads its answer. It is not sent twice, whatever
// happens. drain says that the server wants the connection closed.
func (c *client) ask() (o Outcome, drain bool) {
	o = Outcome{Route: c.route.Name, At: time.Now()}
	defer func() {
		o.Took = time.Since(o.At)
		if o.Err != nil {
			c.close()
		}
	}()
	if c.http2 != nil && c.http2.Available() == 0 {
		c.close() // the server said so
		drain = true
	}
	if c.conn == nil {
		o.Fresh = true
		if o.Err = c.dial(); o.Err != nil {
			return o, false
		}
	}
	if o.Err = c.conn.SetDeadline(time.Now().Add(requestLimit)); o.Err != nil {
		return o, false
	}
	res, err := c.send()
	if err != nil {
		o.Err = err
		return o, false
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, 64<<10))
	_ = res.Body.Close() // read to its end
	o.Status = res.StatusCode
	o.answered(body)
	switch {
	case err != nil:
		o.Err = err
	case res.StatusCode != http.StatusOK:
		o.Err = fmt.Errorf("status %d: %.200q", res.StatusCode, body)
	case len(c.route.Expect) > 0 && !slices.Contains(c.route.Expect, o.Backend):
		o.Err = fmt.Errorf("answered by %q, want one of %q", o.Backend, c.route.Expect)
	}
	if res.Close || c.route.Fresh {
		c.close()
	}
	return o, drain || res.Close
}

// send sends a request and reads the answer up to its body.
func (c *client) send() (*http.Response, error) {
	if c.http2 != nil {
		return c.http2.RoundTrip(&http.Request{Method: http.MethodGet, Header: http.Header{}, Host: c.route.Host, URL: &url.URL{Scheme: "http", Host: c.route.Host, Path: c.route.Path}})
	}
	if _, err := fmt.Fprintf(c.conn, "GET %s HTTP/1.1\r\nHost: %s\r\n\r\n", c.route.Path, c.route.Host); err != nil {
		return nil, err
	}
	return http.ReadResponse(c.read, nil)
}

func (c *client) dial() error {
	dialer := net.Dialer{}
	if c.to.Dialer != nil {
		dialer = *c.to.Dialer
	}
	dialer.Timeout = requestLimit
	conn, err := dialer.Dial("tcp", c.to.Address(c.route.TLS))
	if err != nil {
		return err
	}
	if c.route.TLS {
		secured := tls.Client(conn, &tls.Config{ServerName: c.route.Host, RootCAs: c.to.Trust.Pool(), MinVersion: tls.VersionTLS12})
		if err := secured.SetDeadline(time.Now().Add(requestLimit)); err != nil {
			return errors.Join(err, conn.Close())
		}
		if err := secured.Handshake(); err != nil {
			return errors.Join(fmt.Errorf("handshake for %s: %w", c.route.Host, err), conn.Close())
		}
		conn = secured
	}
	c.conn, c.read = conn, bufio.NewReader(conn)
	if c.route.HTTP2 {
		t := &http.Transport{Protocols: &http.Protocols{}, DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
		t.Protocols.SetUnencryptedHTTP2(true) // conn encrypts, if anything does
		c.http2, err = t.NewClientConn(context.Background(), "http", conn.RemoteAddr().String())
	}
	return err
}

// Get asks for a route once, over a connection of its own.
func Get(to Target, r Route) Outcome {
	c := &client{to: to, route: r}
	defer c.close()
	o, _ := c.ask()
	return o
}

// answered reads who answered: the first two lines of an answer are the
// backend's name and the request line; or it is a JSON object with version, pod
// and path.
func (o *Outcome) answered(body []byte) {
	var said struct{ Version, Pod, Path string }
	if json.Unmarshal(body, &said) == nil {
		o.Backend, o.Pod, o.Path = cmp.Or(said.Version, said.Pod), said.Pod, said.Path
		return
	}
	lines := strings.SplitN(string(body), "\n", 3)
	if o.Backend = lines[0]; len(lines) > 1 {
		_, o.Path, _ = strings.Cut(lines[1], " ")
	}
}
