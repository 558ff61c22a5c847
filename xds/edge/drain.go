package edge

import (
	"context"
	"log/slog"
	"time"
)

const (
	// endLimit is how long an edge waits for the process that runs its Envoy to stop it.
	endLimit = 5 * time.Second
	// endPeriod is how often the edge looks whether that has happened.
	endPeriod = 100 * time.Millisecond
)

// runEnvoy runs the edge's own Envoy, or follows the one that another process runs, until ctx ends and
// the Envoy has drained and stopped. If the edge fails, failed ends and ctx does not: the other process
// then keeps its Envoy.
func (s *Server) runEnvoy(ctx, failed context.Context) error {
	if s.admin != nil {
		_ = s.admin.Undrain(ctx) // an edge that was killed may have left it draining; often there is none yet
	}
	if s.envoy != nil {
		return s.envoy.Run(failed)
	}
	<-failed.Done()
	if s.admin == nil || ctx.Err() == nil {
		return nil
	}
	s.drain()
	close(s.drained)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endLimit)
	defer cancel()
	for err := error(nil); err == nil; _, err = s.admin.Get(ctx, "/server_info") {
		time.Sleep(endPeriod)
	}
	return nil
}

// drain drains the Envoy before it is stopped.
func (s *Server) drain() {
	s.stopping.Store(s.envoy != nil) // else Kubernetes knows, and may still need it for traffic to its node
	ctx, cancel := context.WithTimeout(context.Background(), s.cfg.DrainMax)
	defer cancel()
	if err := s.admin.Drain(ctx, s.cfg.DrainMin); err != nil {
		s.cfg.Log.Info("stopping the envoy before all of its connections have closed", slog.Any("reason", err))
	}
}

// Drained returns a channel that is closed when an Envoy that another process runs has drained and may
// be stopped. It drains when the context of Run ends.
func (s *Server) Drained() <-chan struct{} { return s.drained }
