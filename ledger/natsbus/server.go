package natsbus

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/chancery-dev/chancery/internal/disk"
	"github.com/chancery-dev/chancery/ledger"
)

// maxPayloadBytes bounds a message with its headers; an event of
// ledger.MaxEventBytes fits.
const maxPayloadBytes = 1 << 20

// scrubNoted is how long reading the store may take before an operator is told
// what the start waited for.
const scrubNoted = 2 * time.Second

// ServerOptions are the options of the embedded NATS server.
type ServerOptions struct {
	// StoreDir is the directory of the JetStream store. It is created if missing.
	StoreDir string
	// Listen is the host:port for other processes, such as "127.0.0.1:4222". If it is empty, only
	// this process can connect.
	Listen string
	// TLS is required with Listen. It must request and verify client certificates.
	TLS *tls.Config
	// Authorize returns the identity of a client with a verified certificate. It is required with
	// Listen. Connections within the process may do everything.
	Authorize func(*x509.Certificate) (Identity, error)
	// Cluster is set for a server of a cluster, which also needs Listen.
	Cluster *ClusterOptions
	// MaxStoreBytes limits the store. 0 means 16 GiB.
	MaxStoreBytes int64
	// StartTimeout limits the start, including the recovery of the store. 0 means five minutes. A
	// store that is not recovered by then counts as damaged.
	StartTimeout time.Duration
	// Logger receives the server's messages. Nil means slog.Default.
	Logger *slog.Logger
}

// Server is a NATS server in this process, with JetStream. It acknowledges a publish only when the
// message is on disk. With NATS' default, a sync every two minutes, a power cut would lose
// acknowledged messages.
type Server struct {
	ns *server.Server
	// Damaged is the path to which a damaged store was moved, or "" if the store was intact.
	Damaged string

	guard    *guard
	storeDir string
	servers  int         // in its cluster
	caughtUp atomic.Bool // with its cluster

	config server.JetStreamConfig // of the goroutine of heal
	stop   chan struct{}          // closed by Shutdown
	ending sync.Once
	healer sync.WaitGroup
}

// run returns the server with what keeps its store writable.
func run(ns *server.Server, g *guard, o ServerOptions, moved string, broken <-chan struct{}, log *slog.Logger) *Server {
	s := &Server{ns: ns, guard: g, Damaged: moved, storeDir: o.StoreDir, stop: make(chan struct{})}
	s.healer.Go(func() { s.heal(o.StoreDir, broken, s.stop, log) })
	if o.Listen != "" {
		s.healer.Go(func() { g.run(ns, s.stop, log) })
	}
	if o.Cluster != nil {
		s.servers = len(o.Cluster.Routes)
		s.healer.Go(func() { s.forget(log) })
	}
	return s
}

// StartServer starts the server. If the store is damaged, or the server cannot start on it,
// StartServer moves it to a sibling directory named .damaged-N and starts with an empty one. That
// is safe because the ledger is the record, and the stream is filled again.
func StartServer(o ServerOptions) (*Server, error) {
	log := o.Logger
	if log == nil {
		log = slog.Default()
	}
	if err := errors.Join(os.MkdirAll(o.StoreDir, 0o700), convertStore(o.StoreDir, o.Cluster != nil)); err != nil {
		return nil, fmt.Errorf("nats store: %w", err)
	}
	g := &guard{accounts: map[ledger.ClusterName]*account{}}
	opts, err := o.natsOptions(g)
	if err != nil {
		return nil, err
	}
	broken := make(chan struct{}, 1)
	var ns *server.Server
	begin := time.Now()
	err = scrub(o.StoreDir)
	if took := time.Since(begin); took > scrubNoted {
		log.Info("nats store checked before starting the server", slog.String("store", o.StoreDir), slog.Duration("took", took))
	}
	if err == nil {
		if ns, err = start(opts, o.StartTimeout, broken, log); err == nil {
			return run(ns, g, o, "", broken, log), nil
		}
		if errors.Is(err, errListen) {
			return nil, err
		}
	} else if !errors.Is(err, errDamaged) {
		return nil, err
	}
	moved, moveErr := setAside(filepath.Join(o.StoreDir, "jetstream"))
	if moveErr != nil {
		return nil, errors.Join(err, moveErr)
	}
	if moved == "" {
		return nil, err // there is no store to blame
	}
	log.Error("nats store set aside", slog.String("store", o.StoreDir), slog.String("moved_to", moved), slog.Any("err", err))
	if opts, err = o.natsOptions(g); err != nil { // an empty store has another name in a cluster
		return nil, err
	}
	if ns, err = start(opts, o.StartTimeout, broken, log); err != nil {
		return nil, err
	}
	return run(ns, g, o, moved, broken, log), nil
}

// Addr returns the address for other processes, or nil if there is none.
func (s *Server) Addr() net.Addr { return s.ns.Addr() }

// Health says why the server cannot serve streams, or returns nil. A server of a cluster must catch
// up once. After that it stays healthy during elections, which would otherwise take all servers out
// of a load balancer together. It is also healthy while the cluster waits for a server before it
// forms, because a rolling update may start that server only then.
func (s *Server) Health() error {
	if s.forming() {
		return nil
	}
	if h := s.ns.Healthz(&server.HealthzOptions{JSEnabledOnly: s.caughtUp.Load()}); h.StatusCode != http.StatusOK {
		return errors.New(h.Error)
	}
	s.caughtUp.Store(s.ns.JetStreamIsClustered())
	return nil
}

// Shutdown stops the server and waits until its store is closed.
func (s *Server) Shutdown() {
	s.ending.Do(func() { close(s.stop) })
	s.healer.Wait()
	s.ns.Shutdown()
	s.ns.WaitForShutdown()
}

func (o ServerOptions) natsOptions(g *guard) (*server.Options, error) {
	maxStore := o.MaxStoreBytes
	if maxStore <= 0 {
		maxStore = 16 << 30
	}
	opts := &server.Options{
		ServerName:             "chancery",
		DontListen:             o.Listen == "",
		JetStream:              true,
		StoreDir:               o.StoreDir,
		SyncAlways:             true,
		JetStreamMaxStore:      maxStore,
		JetStreamMaxMemory:     64 << 20,
		NoJetStreamStrict:      false, // see strictJSON
		MaxPayload:             maxPayloadBytes,
		MaxPending:             64 << 20,
		NoSigs:                 true,
		NoLog:                  true,
		DisableJetStreamBanner: true,
		PingInterval:           10 * time.Second,
		MaxPingsOut:            3,
	}
	if o.Listen == "" {
		return opts, nil
	}
	host, port, err := net.SplitHostPort(o.Listen)
	if err != nil {
		return nil, fmt.Errorf("nats listen address %q: %w", o.Listen, err)
	}
	if opts.Port, err = strconv.Atoi(port); err != nil {
		return nil, fmt.Errorf("nats listen address %q: port: %w", o.Listen, err)
	}
	if opts.Port == 0 {
		opts.Port = server.RANDOM_PORT
	}
	if o.TLS == nil || o.TLS.ClientAuth != tls.RequireAndVerifyClientCert || o.Authorize == nil {
		return nil, fmt.Errorf("nats listen address %q: other processes may connect only with verified client certificates", o.Listen)
	}
	opts.Host = host
	opts.TLS, opts.TLSVerify, opts.TLSConfig = true, true, o.TLS
	opts.TLSTimeout = 10
	opts.CustomClientAuthentication = &authenticator{authorize: o.Authorize, guard: g}
	if o.Cluster != nil {
		err = o.Cluster.apply(opts, o.StoreDir)
	}
	return opts, err
}

// authenticator decides over clients by their certificate.
type authenticator struct {
	authorize func(*x509.Certificate) (Identity, error)
	guard     *guard
	server    atomic.Pointer[server.Server] // nil before it starts
}

// Check implements server.Authentication. It admits a client and sets its permissions.
func (a *authenticator) Check(c server.ClientAuthentication) bool {
	state := c.GetTLSConnectionState()
	if state == nil {
		// Only a connection within the process has none: the listener requires one.
		_, network := c.RemoteAddress().(*net.TCPAddr)
		if !network && c.GetOpts().Username == systemUser {
			c.RegisterUser(&server.User{Username: systemUser, Account: a.server.Load().SystemAccount()})
		}
		return !network
	}
	if len(state.VerifiedChains) == 0 {
		return false
	}
	who, err := a.authorize(state.VerifiedChains[0][0])
	if err != nil || who.validate() != nil || who.Cluster != "" && !a.guard.admit(who.Cluster, c.GetID()) {
		return false
	}
	if who.Hub {
		return true
	}
	p := who.Permissions()
	// A client with a renewed certificate connects again.
	c.RegisterUser(&server.User{Username: who.inbox(), ConnectionDeadline: state.VerifiedChains[0][0].NotAfter, Permissions: &server.Permissions{
		Publish:   &server.SubjectPermission{Allow: p.Publish},
		Subscribe: &server.SubjectPermission{Allow: p.Subscribe},
	}})
	return true
}

// errListen says that the start did not come as far as the store.
var errListen = errors.New("nats server cannot listen")

// start returns a server whose JetStream works. Recovery reads damaged files in
// this process: a panic and one that does not come to its end are damage.
func start(opts *server.Options, timeout time.Duration, broken chan<- struct{}, log *slog.Logger) (*server.Server, error) {
	if timeout <= 0 {
		timeout = 5 * time.Minute
	}
	if !opts.DontListen && opts.Port > 0 {
		// The server calls a port in use fatal, which leaves nothing to report.
		l, err := net.Listen("tcp", net.JoinHostPort(opts.Host, strconv.Itoa(opts.Port)))
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errListen, err)
		}
		if err := l.Close(); err != nil {
			return nil, fmt.Errorf("%w: %w", errListen, err)
		}
	}
	ns, err := server.NewServer(opts.Clone())
	if err != nil {
		return nil, fmt.Errorf("nats server: %w", err)
	}
	if a, ok := opts.CustomClientAuthentication.(*authenticator); ok {
		a.server.Store(ns)
	}
	logs := &logger{log: log, broken: broken}
	ns.SetLogger(logs, false, false)
	recovered := make(chan error, 1)
	go func() { recovered <- recoverStore(ns, opts.StoreDir, logs) }()
	select {
	case err = <-recovered:
	case <-time.After(timeout):
		// What goes round in damaged files cannot be ended, only left alone.
		go func() {
			err := <-recovered
			log.Warn("recovery of the damaged nats store ended late", slog.Any("err", err))
			ns.Shutdown()
		}()
		return nil, fmt.Errorf("nats server: its store %s is not recovered after %s: %s", opts.StoreDir, timeout, logs.last())
	}
	if err == nil && !ns.ReadyForConnections(timeout) {
		err = fmt.Errorf("nats server: not ready after %s: %s", timeout, logs.last())
	}
	if err != nil {
		ns.Shutdown()
		return nil, err
	}
	return ns, nil
}

// recoverStore starts a server, which reads its store before it returns. A panic counts as damage.
func recoverStore(ns *server.Server, dir string, logs *logger) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("nats server: panic on its store %s: %v", dir, p)
		}
	}()
	ns.Start()
	if logs.isFatal() || !ns.JetStreamEnabled() {
		return fmt.Errorf("nats server: no JetStream on its store %s: %s", dir, logs.last())
	}
	return nil
}

// setAside moves a directory to a sibling that says that it is damaged, and
// returns where, or "" when there is no such directory.
func setAside(dir string) (string, error) {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return disk.SetAside(dir)
}
