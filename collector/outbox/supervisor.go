package outbox

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/chancery-dev/chancery/internal/disk"
	"github.com/chancery-dev/chancery/ledger"
)

// The pause before a failed collector is restarted. It doubles from the first value up to the last,
// and is reset once the collector has run for longer than the last.
const (
	firstPause = 100 * time.Millisecond
	lastPause  = time.Minute
)

// Supervisor keeps a collector running on an outbox. A fault of one cluster, such as a damaged
// outbox, therefore does not end the collectors of others.
type Supervisor struct {
	path    string
	cluster ledger.ClusterName
	log     *slog.Logger
	box     atomic.Pointer[Box]
	fault   atomic.Pointer[error] // why the collector does not run, or nil
}

// Supervise opens the outbox of a cluster.
func Supervise(path string, cluster ledger.ClusterName, log *slog.Logger) (*Supervisor, error) {
	s := &Supervisor{path: path, cluster: cluster, log: log.With(slog.String("cluster", string(cluster)))}
	if err := s.open(); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *Supervisor) open() error {
	box, err := Open(s.path, s.cluster, Options{})
	if err != nil {
		return err
	}
	s.box.Store(box)
	if aside := box.SetAside(); aside != "" {
		s.log.Warn("the outbox of a collector was damaged and set aside; sending all objects again", slog.String("moved_to", aside))
	}
	return nil
}

// Close closes the outbox. Run must have returned.
func (s *Supervisor) Close() error { return s.box.Load().Close() }

// Check returns how full the outbox is. The error says why nothing is collected.
func (s *Supervisor) Check() (detail string, err error) {
	used, limit := s.box.Load().Size()
	detail = fmt.Sprintf("%d of %d bytes are waiting", used, limit)
	switch fault := s.fault.Load(); {
	case fault != nil:
		return detail, *fault
	case used >= limit:
		return detail, errors.New("the outbox is full: the hub has not committed events for a long time")
	}
	return detail, nil
}

// Run calls collect, and again whenever it returns, until ctx ends. After damage, the next call gets
// a new outbox.
func (s *Supervisor) Run(ctx context.Context, collect func(context.Context, *Box) error) {
	wait := backoff.NewExponentialBackOff()
	wait.InitialInterval, wait.MaxInterval = firstPause, lastPause
	damaged := false // the outbox, and no other is open yet
	for {
		began := time.Now()
		s.fault.Store(nil)
		err := collect(ctx, s.box.Load())
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			err = errors.New("it ended")
		}
		s.fault.Store(&err)
		if time.Since(began) > lastPause {
			wait.Reset()
		}
		pause := wait.NextBackOff()
		s.log.ErrorContext(ctx, "cannot collect a cluster; retrying, and the objects that it reported earlier are still served", slog.Duration("in", pause), slog.Any("err", err))
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		if damaged = damaged || errors.Is(err, ErrDamaged); damaged {
			if s.box.Load().Close() != nil { // it may still hold the file's lock
				_, _ = disk.SetAside(s.path) // else it is found damaged when it is opened
			}
			err := s.open()
			if damaged = err != nil; damaged {
				s.log.ErrorContext(ctx, "the outbox cannot be opened", slog.Any("err", err))
			}
		}
	}
}
