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

// An edge of a pool becomes ready when the hub admits it, which it delays only during an upgrade. Without a
// hub, the edge compares its release with a peer's.

// releaseMessage asks a peer for its release. It is empty. Only peers that are admitted answer.
const releaseMessage = "release"

// admissionPatience is how long an edge with another release than its peers waits for a hub. The hub is often
// upgraded at the same time.
const admissionPatience = time.Minute

// admission is the state of an edge's admission.
type admission struct {
	release  string // "" until the Envoy has been asked
	admitted bool
	told     federation.Admission // by a hub, last
	wave     int                  // as in federation.TargetAnswer
	starts   int64                // of the Envoy, when it was asked
}

// paced reports whether the edge waits for admission.
func (s *Server) paced() bool { return s.pool != nil && s.admin != nil }

func (s *Server) admissionNow() admission {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.admission
}

// learnRelease asks the edge's own Envoy for its version after each start.
func (s *Server) learnRelease(ctx context.Context) {
	was, starts := s.admissionNow(), s.starts.Load()
	if !s.paced() || was.release != "" && was.starts == starts {
		return
	}
	version, err := s.admin.Version(ctx)
	if err != nil {
		return // it has not started yet
	}
	release := fmt.Sprintf("Envoy %s with chancery %s", version, s.cfg.Build)
	before, _ := os.ReadFile(s.path("admitted")) // without it, the edge is admitted again
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.admission.starts = starts; release != was.release {
		s.admission.release, s.admission.admitted, s.admission.told = release, string(before) == release, federation.Admit
		notify(s.changed)
		notify(s.targets.ask)
	}
}

// admit takes the answer to a question that named a release. It is nil if no hub answered.
func (s *Server) admit(ctx context.Context, release string, answer *federation.TargetAnswer) {
	was := s.admissionNow()
	if release == "" || release != was.release {
		return
	}
	is := was
	switch is.wave = 0; {
	case answer != nil:
		is.wave, is.told = answer.UpgradeWave, answer.Admission
		is.admitted = is.told == federation.Admit || is.told == federation.Await && was.admitted
	case !was.admitted:
		is.admitted = s.admitsItself(ctx, was)
	}
	s.mu.Lock()
	if s.admission.release == release {
		s.admission.admitted, s.admission.told, s.admission.wave = is.admitted, is.told, is.wave
	}
	s.mu.Unlock()
	if is.wave != was.wave {
		notify(s.resample)
	}
	if is.admitted == was.admitted {
		return
	}
	notify(s.changed)
	if !is.admitted {
		s.cfg.Log.WarnContext(ctx, "the upgrade was stopped; this edge is no longer ready", slog.String("release", release))
		release = ""
	}
	_ = disk.Replace(s.path("admitted"), []byte(release)) // it only saves a restarted edge the wait
}

// admitsItself reports whether an edge becomes ready although no hub answers. One that was withdrawn does so only
// if no peer is ready.
func (s *Server) admitsItself(ctx context.Context, a admission) bool {
	cutOffFor := func(d time.Duration) bool { return !s.CutOff().IsZero() && time.Since(s.CutOff()) >= d }
	theirs, err := s.pool.Relay(ctx, releaseMessage, nil)
	switch {
	case a.told != federation.Withdraw && cutOffFor(admissionPatience):
		return true
	case a.told == federation.Admit:
		return err != nil || string(theirs) == a.release
	}
	return err != nil && cutOffFor(federation.EdgeSilence)
}

// admitted returns an error while the edge waits for admission.
func (s *Server) admitted() error {
	if s.paced() && !s.admissionNow().admitted {
		return errors.New("this edge is not admitted yet; if it is part of an upgrade, chancery status says what that waits for")
	}
	return nil
}
