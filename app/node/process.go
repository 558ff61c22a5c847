package node

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/app/datadir"
	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/status"
	"github.com/chancery-dev/chancery/internal/disk"
	"github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/internal/pki"
)

// Config is what every process needs, whichever parts it runs.
type Config struct {
	// Data is the data directory. It is created if it does not exist. A NATS server has none.
	Data string
	// Build is the version of the program.
	Build string
	// Probes and Metrics are the addresses of /livez and /readyz, and of /metrics. "" disables one.
	Probes, Metrics string
	// Profiles is the address of Go's profiles, under /debug/pprof/, or "" for none. It has no authentication.
	Profiles string
	Log      *slog.Logger
}

// ConfigError is an error in a configuration that is found only after the credentials were read.
type ConfigError string

// Error returns the message.
func (e ConfigError) Error() string { return string(e) }

// process is what the parts that run in one process share.
type process struct {
	data       string // directory, absolute, held by this process
	build      string // version of the program
	instance   string // unique to this start
	probes     string // address, "" for none
	metrics    string // likewise
	profiles   string // likewise
	log        *slog.Logger
	registry   *prometheus.Registry
	lock       *os.File
	keeper     *pki.Keeper                           // of a part that runs apart; nil in serve
	drained    <-chan struct{}                       // of an edge; nil for others
	envoyStats func(context.Context) ([]byte, error) // of an edge with an Envoy of its own; nil for others
	// stopTrimming ends trimMemory.
	stopTrimming func()

	// Made once: several clusters share them.
	collected func() *collector.Metrics
	asked     func() *kube.Metrics
	written   func() *status.Metrics
}

// openProcess sets up the process, and takes its data directory if it has one.
func openProcess(cfg Config) (*process, error) {
	saveMemory(cfg)
	p := &process{
		build: cfg.Build, instance: newInstance(), probes: cfg.Probes, metrics: cfg.Metrics, profiles: cfg.Profiles,
		log: cfg.Log, registry: prometheus.NewRegistry(), stopTrimming: trimMemory(),
	}
	p.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	p.collected = sync.OnceValue(func() *collector.Metrics { return collector.NewMetrics(p.registry) })
	p.asked = sync.OnceValue(func() *kube.Metrics { return kube.NewMetrics(p.registry) })
	p.written = sync.OnceValue(func() *status.Metrics { return status.NewMetrics(p.registry) })
	if cfg.Data == "" {
		return p, nil
	}
	if err := p.takeData(cfg.Data); err != nil {
		return nil, errors.Join(err, p.close())
	}
	return p, nil
}

// takeData creates and locks the data directory.
func (p *process) takeData(dir string) (err error) {
	// Envoys run in folders of their own: what they are told is absolute.
	p.data, err = filepath.Abs(dir)
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	if len(p.data) > maxDataPath {
		return fmt.Errorf("data directory %s: its path has %d bytes, and the sockets in it allow at most %d; use a shorter one", p.data, len(p.data), maxDataPath)
	}
	if err := os.MkdirAll(p.data, 0o700); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	p.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "chancery_data_free_bytes", Help: "Free space on the disk of the data directory; -1 if unknown.",
	}, func() float64 {
		free, err := disk.Free(p.data)
		if err != nil {
			return -1
		}
		return float64(free)
	}))
	p.lock, err = datadir.Lock(p.data)
	if err != nil {
		return err
	}
	return datadir.WriteFormat(p.data)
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

func (p *process) close() error {
	p.stopTrimming()
	if p.lock == nil {
		return nil
	}
	return p.lock.Close()
}

func newInstance() string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// maxDataPath is the longest path of a data directory, in bytes: a Unix socket's
// path has at most 107.
const maxDataPath = 80

// untilSignal returns a context that also ends with SIGINT or SIGTERM. Until stop is called, further signals do not
// interrupt the shutdown.
func untilSignal(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	return signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
}

// stopped ends what was started and returns why.
func stopped(g *errgroup.Group, err error) error {
	g.Go(func() error { return err })
	return g.Wait()
}

// ended returns nil for an error that only says that ctx ended.
func ended(ctx context.Context, err error) error {
	if ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)) {
		return nil
	}
	return err
}
