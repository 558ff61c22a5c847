package natsbus

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/chancery-dev/chancery/ledger"
)

// Conn is a connection to NATS.
type Conn struct {
	*nats.Conn
	log      *slog.Logger
	embedded bool   // in this process
	edge     string // name of the edge whose connection it is, or ""

	// The client holds its lock while it tries to reconnect, which takes seconds if packets are dropped. The
	// methods that must not wait for that use these instead.
	away       atomic.Bool
	reconnects atomic.Uint64
	next       atomic.Pointer[chan struct{}] // see NextConnection
}

// IsConnected is like that of the client, but does not wait for an attempt to reconnect.
func (c *Conn) IsConnected() bool { return !c.away.Load() && c.Conn.IsConnected() }

// Publish is like that of the client, but does not wait for an attempt to reconnect.
func (c *Conn) Publish(subject string, data []byte) error {
	if c.away.Load() {
		return nats.ErrReconnectBufExceeded // as the client says while it is down
	}
	return c.Conn.Publish(subject, data)
}

// PublishMsg is like Publish, for a message with headers.
func (c *Conn) PublishMsg(m *nats.Msg) error {
	if c.away.Load() {
		return nats.ErrReconnectBufExceeded
	}
	return c.Conn.PublishMsg(m)
}

// Reconnects returns how often the connection has been re-established.
func (c *Conn) Reconnects() uint64 { return c.reconnects.Load() }

// NextConnection returns a channel that is closed when the connection is next established.
func (c *Conn) NextConnection() <-chan struct{} { return *c.next.Load() }

// established notes that a server has accepted the connection.
func (c *Conn) established() {
	c.away.Store(false)
	close(*c.next.Swap(new(make(chan struct{}))))
}

// maxURLs bounds the configured servers of a client. It learns the other servers of a cluster by itself.
const maxURLs = 32

// ConnectOptions are the options of a connection to NATS.
type ConnectOptions struct {
	// Name is shown in the server's list of connections.
	Name string
	// URLs are the servers of one cluster, each nats://host:port or tls://host:port. An element may
	// be several URLs, separated by commas. URLs is ignored if Server is set.
	URLs []string
	// Server is an embedded server to connect to within the process.
	Server *Server
	// TLS has the client's certificate. If it is set, the server must use TLS.
	TLS *tls.Config
	// Edge is the name of the edge whose connection it is, or "".
	Edge string
	// Wait makes Connect return a connection even if no server answers yet. It is established
	// later, and problems are logged.
	Wait bool
	// Extra has additional options for the client.
	Extra []nats.Option
	// Logger receives messages about the connection. Nil means slog.Default.
	Logger *slog.Logger
}

// Connect connects to NATS. The connection is re-established until it is closed. While it is down,
// publishes fail at once and are not queued. The error says for each URL what is wrong and what to
// check.
func Connect(o ConnectOptions) (*Conn, error) {
	c := &Conn{log: cmp.Or(o.Logger, slog.Default()), embedded: o.Server != nil, edge: o.Edge}
	c.next.Store(new(make(chan struct{})))
	opts := o.client(c)
	var err error
	var urls []string
	if o.Server != nil {
		opts = append(opts, nats.InProcessServer(o.Server.ns), nats.PingInterval(time.Hour)) // no network can fail
	} else if urls, err = splitURLs(o.URLs); err != nil {
		return nil, fmt.Errorf("connect to nats as %s: %w", o.Name, err)
	}
	opts = append(opts, proxyOptions(urls)...)
	c.Conn, err = nats.Connect(strings.Join(urls, ","), append(opts, nats.RetryOnFailedConnect(o.Wait))...)
	if err == nil {
		return c, nil
	}
	if len(urls) > 1 {
		err = diagnoseServers(urls, opts)
	} else if len(urls) == 1 {
		err = fmt.Errorf("%s: %w", redact(urls[0]), explain(err))
	}
	return nil, fmt.Errorf("connect to nats as %s: %w", o.Name, err)
}

// client returns the options of the NATS client.
func (o ConnectOptions) client(c *Conn) []nats.Option {
	name := slog.String("name", o.Name)
	opts := []nats.Option{
		nats.Name(o.Name),
		nats.PingInterval(time.Second),
		nats.MaxPingsOutstanding(3),
		nats.MaxReconnects(-1),
		nats.ReconnectWait(200 * time.Millisecond),
		nats.ReconnectJitter(100*time.Millisecond, 100*time.Millisecond),
		nats.ReconnectBufSize(-1),
		nats.Timeout(3 * time.Second), // a load balancer may lead to a server that hangs
		// A certificate that ended is renewed, a user that is missing is added.
		nats.IgnoreAuthErrorAbort(),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			c.log.Warn("nats connection error", name, slog.Any("err", err))
		}),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			if err == nil {
				return // it was closed
			}
			c.away.Store(true)
			c.log.Warn("nats disconnected", name, slog.Any("err", err))
		}),
		nats.ReconnectErrHandler(c.logReconnectErrors(o.Name)),
		nats.ConnectHandler(func(nc *nats.Conn) {
			c.established()
			c.log.Info("nats connected", name, slog.String("url", nc.ConnectedUrlRedacted()), slog.String("server", nc.ConnectedServerName()))
			c.checkServer(nc)
		}),
		nats.ReconnectHandler(func(nc *nats.Conn) {
			c.reconnects.Add(1)
			c.established()
			c.log.Info("nats reconnected", name, slog.String("url", nc.ConnectedUrlRedacted()), slog.String("server", nc.ConnectedServerName()))
			c.checkServer(nc)
		}),
	}
	if o.Edge != "" {
		opts = append(opts, nats.CustomReconnectDelay(EdgeReconnectDelay))
	}
	if o.TLS != nil {
		opts = append(opts, nats.Secure(o.TLS))
	}
	return append(opts, o.Extra...)
}

// maxHeaderBytes is what an event's message has besides the event.
const maxHeaderBytes = 4 << 10

// checkServer logs an error if the server's max_payload is too small for the largest event.
func (c *Conn) checkServer(nc *nats.Conn) {
	if most := nc.MaxPayload(); most < ledger.MaxEventBytes+maxHeaderBytes {
		c.log.Error("the nats server refuses large events; set max_payload: 1MB, the default",
			slog.String("server", nc.ConnectedServerName()), slog.Int64("max_payload", most))
	}
}

// EdgeReconnectDelay returns how long an edge waits after it has tried all servers a number of times.
// The wait is random and grows with the outage, so that a server that returns does not get the
// handshakes of all edges at once. It stays below 5 s, half of the time for which a restored hub listens
// to edges.
func EdgeReconnectDelay(attempts int) time.Duration {
	return 200*time.Millisecond + rand.N(time.Duration(min(attempts+1, 96))*50*time.Millisecond)
}

// splitURLs splits lists of URLs at their commas, and checks each URL and their number.
func splitURLs(in []string) ([]string, error) {
	var out []string
	for _, s := range strings.Split(strings.Join(in, ","), ",") {
		if s = strings.TrimSpace(s); s == "" {
			continue
		}
		u, err := url.Parse(s)
		if err != nil || u.Host == "" || u.Scheme != "nats" && u.Scheme != "tls" {
			return nil, fmt.Errorf("%q is not the URL of a nats-server; write tls://host:4222", redact(s))
		}
		out = append(out, s)
	}
	switch {
	case len(out) == 0:
		return nil, errors.New("no server is specified; give the URL of at least one, tls://host:4222")
	case len(out) > maxURLs:
		return nil, fmt.Errorf("%d servers are specified, more than %d; a few of the cluster are enough", len(out), maxURLs)
	}
	return out, nil
}

// redact hides the user and password in a URL.
func redact(s string) string {
	if i := strings.LastIndex(s, "@"); i >= 0 {
		return "…" + s[i:]
	}
	return s
}

// diagnoseServers tries each server, and returns an error that says for each why it cannot be used. The NATS client itself
// keeps only the last reason.
func diagnoseServers(urls []string, opts []nats.Option) error {
	reasons := make([]error, len(urls))
	var all sync.WaitGroup
	for i, u := range urls {
		all.Go(func() {
			nc, err := nats.Connect(u, append(slices.Clone(opts), nats.IgnoreDiscoveredServers())...)
			if err == nil {
				nc.Close()
				err = errors.New("it answers now; try again")
			}
			reasons[i] = fmt.Errorf("%s: %w", redact(u), explain(err))
		})
	}
	all.Wait()
	return errors.Join(reasons...)
}

// explain adds a hint on what to check to an error of the NATS client, if its cause is a known one.
func explain(err error) error {
	var (
		authority x509.UnknownAuthorityError
		host      x509.HostnameError
		invalid   x509.CertificateInvalidError
		dns       *net.DNSError
		remote    *net.OpError
	)
	hint := ""
	switch {
	case errors.As(err, &authority):
		hint = "its certificate is from a different authority; give the servers certificates of this install: chancery pki issue --role nats"
	case errors.As(err, &host):
		hint = "its certificate is for another name; issue it for the name in the URL, or as one of this install: chancery pki issue --role nats"
	case errors.As(err, &invalid):
		hint = "its certificate is not valid; check its dates and the clocks"
	case errors.As(err, &dns):
		hint = "the name does not resolve; check the URL"
	case errors.Is(err, nats.ErrAuthorization), errors.Is(err, nats.ErrAuthExpired), errors.Is(err, nats.ErrAuthRevoked):
		hint = "it does not know this part; add the URI of its certificate to the users of the server: chancery pki nats-users. chancery nats also refuses a cluster that has left or exceeded its budget"
	case errors.Is(err, nats.ErrSecureConnRequired):
		hint = "it requires TLS; provide credentials"
	case errors.Is(err, nats.ErrSecureConnWanted):
		hint = "it does not offer TLS; add a tls block to its configuration"
	case errors.Is(err, nats.ErrNoServers):
		hint = "nothing is listening there; check the port, and that the server is running"
	case errors.Is(err, nats.ErrTLS), errors.As(err, &remote) && remote.Op == "remote error":
		hint = "it does not accept this part's certificate; check ca_file in its configuration and the dates of the certificate"
	case errors.Is(err, nats.ErrTimeout), errors.Is(err, os.ErrDeadlineExceeded):
		hint = "it does not answer; check whether it hangs or a firewall is in the way"
	}
	if hint == "" {
		return err
	}
	return fmt.Errorf("%w: %s", err, hint)
}

// awayPeriod is how often an unreachable server is logged, unless the reason changes. maxAway limits
// the number of remembered reasons.
const (
	awayPeriod = 10 * time.Second
	maxAway    = 2 * maxURLs
)

// logReconnectErrors returns a handler that logs why an attempt to reconnect has failed, once in awayPeriod for each
// reason. The client calls it from one goroutine.
func (c *Conn) logReconnectErrors(name string) nats.ConnErrHandler {
	said := map[string]time.Time{} // by reason, which names the server as far as one is known
	return func(_ *nats.Conn, err error) {
		c.away.Store(true)
		text := explain(err).Error()
		var op *net.OpError
		key := text
		if errors.As(err, &op) && op.Source != nil {
			key = strings.ReplaceAll(key, op.Source.String(), "") // another port each time
		}
		if at, ok := said[key]; ok && time.Since(at) < awayPeriod {
			return
		}
		if len(said) >= maxAway {
			clear(said)
		}
		said[key] = time.Now()
		c.log.Warn("cannot reach nats; retrying", slog.String("name", name), slog.String("reason", text))
	}
}

// InProcess reports whether the server runs in this process. No budget applies then.
func (c *Conn) InProcess() bool { return c.embedded }
