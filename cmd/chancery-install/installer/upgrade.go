package installer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Replay describes the check before an upgrade of the hub.
type Replay struct {
	// Compiler is the path of the new version's chancery.
	Compiler string
	// Revisions is how many of each fleet's newest revisions are compiled; at least 1.
	Revisions uint64
	// AcceptChanges reports revisions that compile differently as a warning, not a failure.
	AcceptChanges bool
}

// Upgrade upgrades the hub and then the members, one at a time. It stops at the first cluster that
// does not serve again, so that a bad version reaches only one.
func Upgrade(ctx context.Context, o Options, replay Replay) Report {
	r := begin(ctx, upgrade, o)
	r.preflight(ctx)
	if r.hubChosen() && r.report.Count(Fail) == 0 {
		r.hub.check(checkReplay, func() error { return replay.check(ctx, r.hub) })
	}
	if !r.proceed(ctx) {
		return r.report
	}
	stopped := ""
	for _, c := range r.chosen {
		switch {
		case c.owner != "": // nothing is written, so its change can be shown in any case
			c.work(ctx, c.compare)
		case stopped != "":
			c.report.Message = stopped + " has to be upgraded first"
		default:
			c.work(ctx, c.upgrade)
		}
		if result := c.report.Result; stopped == "" && (result == Failed || result == TimedOut || result == ChangeInGit && c.isHub()) {
			stopped = c.name
		}
	}
	return r.report
}

func (c *cluster) upgrade(ctx context.Context) error {
	return c.locked(ctx, func(ctx context.Context) error {
		if err := c.apply(ctx); err != nil {
			return err
		}
		return c.settle(ctx)
	})
}

// check compiles each fleet's newest revisions with the new compiler, from a copy of the ledger.
func (p Replay) check(ctx context.Context, hub *cluster) (err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, hub.run.Timeout, ErrTimeout)
	defer cancel()
	var s status
	if err := hub.wait(ctx, "the hub", func() (err error) { // an interrupted upgrade may be restarting it
		s, err = hub.run.status(ctx)
		return err
	}); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "chancery-upgrade-")
	if err != nil {
		return err
	}
	defer func() {
		if e := os.RemoveAll(dir); e != nil {
			hub.say("cannot remove the copy of the ledger: %v", e)
		}
	}()
	hub.say("copying the ledger to %s", dir)
	if err := p.copyLedger(ctx, hub, dir); err != nil {
		return err
	}
	if len(s.Fleets) == 0 {
		s.Fleets = []fleet{{Fleet: s.Fleet, Revision: s.Target.Revision}}
	}
	var changes []error
	for _, f := range s.Fleets {
		changed, err := p.fleet(ctx, hub, dir, f)
		if err != nil {
			return fmt.Errorf("fleet %s: %w", f.Fleet, err)
		}
		if len(changed) > 0 {
			changes = append(changes, fmt.Errorf("fleet %s: the new version changes %s", f.Fleet, strings.Join(changed, ", ")))
		}
	}
	if p.AcceptChanges {
		return warn(errors.Join(changes...))
	}
	return errors.Join(changes...)
}

// copyLedger makes a data directory from a backup. It gets the hub's public key only.
func (p Replay) copyLedger(ctx context.Context, hub *cluster, dir string) error {
	secret, err := hub.CoreV1().Secrets(hub.namespace).Get(ctx, collectorName, metav1.GetOptions{})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "decision.pub"), secret.Data["decision.pub"], 0o600); err != nil {
		return err
	}
	backup, err := os.Create(filepath.Join(dir, "backup"))
	if err != nil {
		return err
	}
	if err := errors.Join(hub.exec(ctx, backup, "backup", "-", "--unsealed"), backup.Close()); err != nil {
		return err
	}
	return p.exec(ctx, io.Discard, "restore", backup.Name(), "--data="+dir)
}

// fleet returns the revisions that the new compiler compiles differently from the running one.
func (p Replay) fleet(ctx context.Context, hub *cluster, dir string, f fleet) ([]string, error) {
	if f.Revision == 0 {
		return nil, nil
	}
	span := fmt.Sprintf("r%d..r%d", f.Revision-min(p.Revisions, f.Revision)+1, f.Revision)
	hub.say("replaying %s of the fleet %s", span, f.Fleet)
	args := []string{"replay", span, "--fleet=" + f.Fleet, "--output=json"}
	next, err := differences(ctx, p.exec, append(args, "--offline", "--data="+dir))
	if err != nil || len(next) == 0 {
		return nil, err
	}
	// They may have been recorded before an earlier upgrade.
	running, err := differences(ctx, hub.exec, args)
	if err != nil {
		return nil, err
	}
	var changed []string
	for _, n := range slices.Sorted(maps.Keys(next)) {
		switch {
		case next[n] == running[n]:
		case next[n].Problem != "":
			return nil, fmt.Errorf("the new version cannot compile r%d: %s", n, next[n].Problem)
		default:
			changed = append(changed, fmt.Sprintf("r%d", n))
		}
	}
	return changed, nil
}

// rebuilt is a revision that does not compile to what is recorded.
type rebuilt struct {
	Revision         uint64
	Rebuilt, Problem string
}

// differences runs "chancery replay", and returns the revisions that differ by their numbers.
func differences(ctx context.Context, chancery func(context.Context, io.Writer, ...string) error, args []string) (map[uint64]rebuilt, error) {
	var stdout bytes.Buffer
	failure := chancery(ctx, &stdout, args...) // differences are a failure too
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	var answer struct {
		Same      int
		Revisions []rebuilt
	}
	err := json.Unmarshal(stdout.Bytes(), &answer)
	switch {
	case len(answer.Revisions) == 0 && failure != nil:
		return nil, failure
	case err != nil || answer.Same+len(answer.Revisions) == 0:
		return nil, fmt.Errorf("%.100q is not the output of chancery replay", stdout.String())
	}
	out := map[uint64]rebuilt{}
	for _, r := range answer.Revisions {
		out[r.Revision] = r
	}
	return out, nil
}

// exec runs the new compiler.
func (p Replay) exec(ctx context.Context, stdout io.Writer, args ...string) error {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, p.Compiler, args...)
	cmd.Stdout, cmd.Stderr = stdout, &stderr
	// It would take these variables as flags.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "CHANCERY_") })
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s %s: %w\n%s", p.Compiler, args[0], err, ending(stderr.String()))
	}
	return nil
}
