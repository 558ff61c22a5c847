package edge

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/internal/disk"
)

// An edge of a pool becomes ready when the hub permits it, which it delays only during an upgrade. Without a
// hub, the edge compares its release with a peer's.

// releaseMessage asks a peer for its release. It is empty. Only peers that are permitted answer.
const releaseMessage = "release"

// permitPatience is how long an edge with another release than its peers waits for a hub. The hub is often
// upgraded at the same time.
const permitPatience = time.Minute

// permit says whether an edge may be ready, and with which release.
type permit struct {
	release   string // "" until the Envoy has been asked
	permitted bool
	told      federation.Permit // by a hub, last
	wave      int               // as in federation.TargetAnswer
	starts    int64             // of the Envoy, when it was asked
}

// paced reports whether the edge waits for a permit.
func (s *Server) paced() bool { return s.pool != nil && s.admin != nil }

func (s *Server) permitNow() permit {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.permit
}

// learnRelease asks the edge's own Envoy for its version after each start.
func (s *Server) learnRelease(ctx context.Context) {
	was, starts := s.permitNow(), s.starts.Load()
	if !s.paced() || was.release != "" && was.starts == starts {
		return
	}
	version, err := s.admin.Version(ctx)
	if err != nil {
		return // it has not started yet
	}
	release := fmt.Sprintf("Envoy %s with chancery %s", version, s.cfg.Build)
	before, _ := os.ReadFile(s.path("permitted")) // without it, the edge is permitted again
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.permit.starts = starts; release != was.release {
		s.permit.release, s.permit.permitted, s.permit.told = release, string(before) == release, federation.Proceed
		notify(s.changed)
		notify(s.targets.ask)
	}
}

// takePermit takes the answer to a question that named a release. It is nil if no hub answered.
func (s *Server) takePermit(ctx context.Context, release string, answer *federation.TargetAnswer) {
	was := s.permitNow()
	if release == "" || release != was.release {
		return
	}
	is := was
	switch is.wave = 0; {
	case answer != nil:
		is.wave, is.told = answer.UpgradeWave, answer.Permit
		is.permitted = is.told == federation.Proceed || is.told == federation.Await && was.permitted
	case !was.permitted:
		is.permitted = s.permitsItself(ctx, was)
	}
	s.mu.Lock()
	if s.permit.release == release {
		s.permit.permitted, s.permit.told, s.permit.wave = is.permitted, is.told, is.wave
	}
	s.mu.Unlock()
	if is.wave != was.wave {
		notify(s.resample)
	}
	if is.permitted == was.permitted {
		return
	}
	notify(s.changed)
	if !is.permitted {
		s.cfg.Log.WarnContext(ctx, "the upgrade was stopped; this edge is no longer ready", slog.String("release", release))
		release = ""
	}
	_ = disk.Replace(s.path("permitted"), []byte(release)) // it only saves a restarted edge the wait
}

// permitsItself reports whether an edge becomes ready although no hub answers. One that was withdrawn does so only
// if no peer is ready.
func (s *Server) permitsItself(ctx context.Context, a permit) bool {
	cutOffFor := func(d time.Duration) bool { return !s.CutOff().IsZero() && time.Since(s.CutOff()) >= d }
	theirs, err := s.pool.Relay(ctx, releaseMessage, nil)
	switch {
	case a.told != federation.Withdraw && cutOffFor(permitPatience):
		return true
	case a.told == federation.Proceed:
		return err != nil || string(theirs) == a.release
	}
	return err != nil && cutOffFor(federation.EdgeSilence)
}

// permitted returns an error while the edge waits for a permit.
func (s *Server) permitted() error {
	if s.paced() && !s.permitNow().permitted {
		return errors.New("this edge has no permit to become ready yet; if it is part of an upgrade, chancery status says what that waits for")
	}
	return nil
}
