package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"k8s.io/klog/v2"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/status"
	"github.com/chancery-dev/chancery/console"
	"github.com/chancery-dev/chancery/internal/disk"
	"github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger/natsstream"
)

// process is what the parts that run in one process share.
type process struct {
	data       string // directory, absolute, held by this process
	build      string // version of the program
	instance   string // unique to this start
	log        *slog.Logger
	registry   *prometheus.Registry
	lock       *os.File
	keeper     *pki.Keeper                           // of a part that runs apart; nil in serve
	drained    <-chan struct{}                       // of an edge; nil for others
	envoyStats func(context.Context) ([]byte, error) // of an edge with an Envoy of its own; nil for others

	// Made once: several clusters share them.
	collected func() *collector.Metrics
	asked     func() *kube.Metrics
	written   func() *status.Metrics
}

// dial connects a part to NATS.
type dial func(part natsstream.Identity) (*natsstream.Conn, error)

// kube connects a part to the API server of a cluster.
func (p *process) kube(s clusterFlag, kubeconfig, part string) (*kube.Client, error) {
	klog.SetSlogLogger(p.log) // what client-go logs has no other way out
	c, err := kube.Connect(kube.Options{
		Kubeconfig: kubeconfig, Context: s.Where, InCluster: s.Kind == clusterInPod,
		Part: part, Cluster: string(s.Cluster), Metrics: p.asked(), Logger: p.log,
	})
	if err != nil {
		return nil, fmt.Errorf("cluster %s: %w", s.Cluster, err)
	}
	return c, nil
}

// contexts says which cluster's kubeconfig or context is wrong, before anything is made. It asks no API server.
func contexts(clusters []clusterFlag, kubeconfig string) error {
	for _, s := range clusters {
		if s.Kind != clusterKube {
			continue
		}
		if _, err := kube.Connect(kube.Options{Kubeconfig: kubeconfig, Context: s.Where, Cluster: string(s.Cluster)}); err != nil {
			return usageError(fmt.Sprintf("--cluster %s=%s: %v", s.Cluster, s, err))
		}
	}
	return nil
}

// publishLimit is how long a publish waits for its answer before it is tried
// again under the same id: one that is on its way when the stream loses its
// leader is never answered.
const publishLimit = 2 * time.Second

// clientName is what a part is called in the server's list of connections.
func clientName(part natsstream.Identity) string {
	switch {
	case part.Cluster != "":
		return "collector-" + string(part.Cluster)
	case part.Edge != "":
		return "edge-" + part.Edge
	}
	return "hub"
}

// dataFormat is the version of the data directory's layout. A directory of a
// newer version is refused.
const dataFormat = 1

// openProcess takes the data directory for this process.
func openProcess(data, build string, log *slog.Logger) (*process, error) {
	// Envoys run in folders of their own: what they are told is absolute.
	data, err := filepath.Abs(data)
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if len(data) > maxDataPath {
		return nil, fmt.Errorf("data directory %s: its path has %d bytes, and the sockets in it allow at most %d; use a shorter one", data, len(data), maxDataPath)
	}
	if err := os.MkdirAll(data, 0o700); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	limitMemory(log, memlimit.FromCgroup)
	p := &process{data: data, build: build, instance: newInstance(), log: log, registry: prometheus.NewRegistry()}
	p.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	p.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "chancery_data_free_bytes", Help: "Free space on the disk of the data directory; -1 if unknown.",
	}, func() float64 {
		free, err := disk.Free(data)
		if err != nil {
			return -1
		}
		return float64(free)
	}))
	p.collected = sync.OnceValue(func() *collector.Metrics { return collector.NewMetrics(p.registry) })
	p.asked = sync.OnceValue(func() *kube.Metrics { return kube.NewMetrics(p.registry) })
	p.written = sync.OnceValue(func() *status.Metrics { return status.NewMetrics(p.registry) })
	if p.lock, err = lockData(data); err != nil {
		return nil, err
	}
	if err := checkFormat(data); err != nil {
		return nil, errors.Join(err, p.close())
	}
	return p, nil
}

// limitMemory sets Go's soft memory limit to 90 % of the container's, unless GOMEMLIMIT is set. Without it,
// the heap grows to twice the live data, and the kernel kills a process that would have fitted.
func limitMemory(log *slog.Logger, container memlimit.Provider) {
	limit, err := memlimit.Set(memlimit.WithProvider(container))
	switch {
	case err != nil:
		log.Debug("cannot read the container's memory limit", slog.Any("err", err))
	case limit < math.MaxInt64:
		log.Info("garbage is collected sooner near the memory limit", slog.Int64("bytes", limit))
	}
}

// leastFree is how many bytes a disk must have free not to be called full.
const leastFree = 1 << 20

// diskFull says that the disk of the data directory is full, "" while there is room.
func (p *process) diskFull() string {
	free, err := disk.Free(p.data)
	if err != nil || free >= leastFree {
		return ""
	}
	return fmt.Sprintf("the disk of %s is full (%d KiB are free): nothing new is recorded or served until space is freed; the current configuration is still served", p.data, free>>10)
}

func (p *process) close() error { return p.lock.Close() }

func newInstance() string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// maxDataPath is the longest path of a data directory, in bytes: a Unix socket's
// path has at most 107.
const maxDataPath = 80

// errDataInUse says that another process has the data directory.
var errDataInUse = errors.New("data directory in use")

// lockData takes the data directory for this process; the lock ends with it.
func lockData(data string) (*os.File, error) {
	path := filepath.Join(data, "lock")
	f, err := disk.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		holder, _ := os.ReadFile(path) // a hint only
		_ = f.Close()
		return nil, fmt.Errorf("%w: %s is locked by another chancery (process %s); stop that one, or use another --data", errDataInUse, data, strings.TrimSpace(string(holder)))
	}
	if err := f.Truncate(0); err == nil {
		_, _ = f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0) // a hint only
	}
	return f, nil
}

// checkFormat refuses a data directory of a newer version and marks a new one.
func checkFormat(data string) error {
	path := filepath.Join(data, "format")
	b, err := os.ReadFile(path)
	have := 0
	if err == nil {
		have, err = strconv.Atoi(strings.TrimSpace(string(b)))
	}
	if err != nil { // new, or damaged: what is in the directory has versions of its own
		if err = disk.Replace(path, []byte(strconv.Itoa(dataFormat)+"\n")); err != nil {
			err = fmt.Errorf("data directory: %w", err)
		}
		return err
	}
	if have > dataFormat {
		return fmt.Errorf("data directory %s has format %d, this chancery knows %d: use the newer chancery that wrote it, or another --data", data, have, dataFormat)
	}
	return nil
}

const certLifetime = 90 * 24 * time.Hour

// localNames returns the names that a server on the address is reached by.
func localNames(address string) []string {
	names := []string{"localhost", "127.0.0.1", "::1"}
	if host, _, err := net.SplitHostPort(address); err == nil && host != "" {
		if ip := net.ParseIP(host); ip == nil || !ip.IsUnspecified() && !ip.IsLoopback() {
			names = append(names, host)
		}
	}
	if host, err := os.Hostname(); err == nil && host != "localhost" {
		names = append(names, host)
	}
	return names
}

// listen opens a TCP listener; what it is for is in the error.
func listen(what, flag, address string) (net.Listener, error) {
	l, err := net.Listen("tcp", address)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%s: %s is in use by another process; stop it or choose another address with %s", what, address, flag)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w; choose another address with %s", what, err, flag)
	}
	return l, nil
}

// serveHTTP serves until ctx ends, then lets requests finish for a while.
func serveHTTP(ctx context.Context, l net.Listener, h http.Handler) error {
	srv := &http.Server{
		Handler: h, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: console.IdleTimeout, MaxHeaderBytes: 64 << 10,
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(l) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	if err := srv.Shutdown(limited); err != nil {
		_ = srv.Close()
	}
	if err := <-done; !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// serveTLS is serveHTTP with mutual TLS: operators, edges and hubs may connect, and clusters that join.
func serveTLS(ctx context.Context, l net.Listener, k *pki.Keeper, h http.Handler) error {
	return serveHTTP(ctx, tls.NewListener(l, k.HubTLS(pki.Operator, pki.Holder, pki.Viewer, pki.Edge, pki.Hub)), h)
}
