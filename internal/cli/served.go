package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/show"
)

// settleAfter is how long a decision may take to lead to a new target, where none
// may be needed: what is to be served now may be what is served already, or was
// refused.
const settleAfter = 3 * time.Second

// servedPoll is how often a command asks whether what it did is served.
const servedPoll = 20 * time.Millisecond

// awaitServed waits until every connected Envoy that is not behind was proved to serve a target that
// is wanted, or one that is there after settleAfter. The decision is recorded
// whatever becomes of the wait.
func awaitServed(ctx context.Context, cmd *cobra.Command, c *httpapi.Client, g globals, wanted func(httpapi.Status) bool) error {
	started := time.Now()
	var own *httpapi.Rollout // the one that is waited for
	for {
		s, err := c.Status(ctx, g.fleet)
		switch {
		case err == nil && s.Envoys == 0:
			fmt.Fprintln(cmd.ErrOrStderr(), "no Envoy is connected: nothing to wait for")
			return nil
		case err == nil && s.Rollout != nil && (own == nil || own.Kind == "change" || s.Rollout.Kind != "change"):
			if r := s.Rollout; own == nil || own.ID != r.ID || own.Ring() != r.Ring() {
				fmt.Fprintf(cmd.ErrOrStderr(), "rollout %d (%s) is in ring %s\n", r.ID, show.Clean(r.Kind), show.Clean(r.Ring()))
			}
			if own = s.Rollout; own.Kind == "override" && own.NeedsApproval() {
				return &exitError{code: exitTimeout, err: fmt.Errorf("recorded, but ring %s needs approval: chancery rollout promote %d%s", show.Clean(own.Ring()), own.ID, g.show.Flags)}
			}
		case err == nil && own != nil && s.Target.Why == "halt":
			return &exitError{code: exitRefused, err: fmt.Errorf("recorded, but its rollout was halted; see chancery rollout show %d", own.ID)}
		case err == nil && s.Target != nil && s.Served+s.Behind == s.Envoys && (wanted(s) || time.Since(started) > settleAfter && (s.Target.Why != "halt" || s.State != httpapi.Applying)):
			if why := waits(s); why != "" && !wanted(s) {
				return &exitError{code: exitTimeout, err: fmt.Errorf("recorded, but not served yet: %s", why)}
			}
			sayServed(cmd, s, started)
			return nil
		case err != nil && ctx.Err() == nil:
			return err
		}
		select {
		case <-time.After(servedPoll):
		case <-ctx.Done():
			return &exitError{code: exitTimeout, err: fmt.Errorf("recorded, but not every Envoy proved that it serves the change within %s; see chancery status", g.timeout)}
		}
	}
}

func sayServed(cmd *cobra.Command, s httpapi.Status, started time.Time) {
	revision := "" // several fleets have none in common
	if s.Rollout != nil {
		revision = fmt.Sprintf(" r%d,", s.Rollout.Stable)
	} else if s.Target != nil {
		revision = fmt.Sprintf(" r%d,", s.Target.Revision)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "served by %d of %d Envoys,%s after %s\n", s.Served, s.Envoys, revision, time.Since(started).Round(time.Millisecond))
}

// waits says what keeps a fleet from serving anything newer, "" for nothing.
func waits(s httpapi.Status) string {
	for _, h := range slices.Backward(s.Holds) {
		if h.Kind == "pin" {
			return fmt.Sprintf("the fleet is pinned to r%d; to end the pin, run chancery hold release %s", h.Revision, show.Clean(h.ID))
		}
	}
	for _, w := range s.PendingDeletions {
		if w.Cluster == "" {
			return show.Clean(w.Message)
		}
	}
	return ""
}
