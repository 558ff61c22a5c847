package alone

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/fleet"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Edge is the edge that may be alone. The Server of package xds/edge implements and documents it.
type Edge interface {
	CutOff() time.Time
	Heard() <-chan struct{}
	Status() federation.EdgeStatus
	Target() projector.SignedTarget
	Snapshot() *projector.Snapshot
	Alone() bool
	Held() bool
	ServeAlone(instead ledger.Position, s *projector.Snapshot) error
	Rejoin(from ledger.Position)
}

// Hub is the API of the hub. console.Content implements and documents it.
type Hub interface {
	Excerpt(ctx context.Context, after ledger.Position, root ledger.Digest) (*Excerpt, error)
	RecordAlone(ctx context.Context, a federation.Alone) (ledger.Position, error)
	Rejoin(ctx context.Context, recorded ledger.Position) (ledger.Position, error)
}

// Validator validates snapshots, like that of package hub.
type Validator interface {
	Validate(ctx context.Context, s *projector.Snapshot) (*fleet.Refusal, error)
	Culprits(ctx context.Context, n int, build func(included []int) (*projector.Snapshot, error)) ([]int, error)
}

// Config configures a Runner. All fields except Validator are required.
type Config struct {
	After   time.Duration // how long the edge is cut off before it compiles
	Cluster ledger.ClusterName
	Build   string
	Dir     string // of the edge
	Edge    Edge
	Hub     Hub
	// Source has the objects of the cluster. It runs only while there is a branch.
	Source collector.Source
	// Validator starts a validator, which runs in g until ctx ends. If it is nil, the edge's Envoys
	// are the first to try a snapshot.
	Validator func(ctx context.Context, g *errgroup.Group) (Validator, error)
	Log       *slog.Logger
}

const (
	period       = time.Second            // of looking at the edge, and of asking the hub again
	branchPeriod = 100 * time.Millisecond // of a branch's steps
	branchRetry  = 10 * time.Second       // after a branch failed
	basePause    = time.Minute            // between two requests for a new base
	maxPages     = 1000                   // of one update of the excerpt
	// patience is how long a collector may take to replay its outbox after the link has returned.
	patience = 30 * time.Second
	// apiPatience is how long an edge that gets targets waits for the hub's API. It may hear the hub
	// only through other edges.
	apiPatience = 5 * time.Minute
)

// Runner keeps an edge's excerpt, and runs a branch when the edge is cut off.
type Runner struct {
	cfg     Config
	problem atomic.Pointer[string]

	// Owned by the goroutine of Run.
	excerpt   *Excerpt // without a base before the first has arrived
	based     time.Time
	savedBase ledger.Digest
	unsaved   bool
	branch    *branch // nil unless one runs
}

// New returns a Runner.
func New(cfg Config) *Runner {
	r := &Runner{cfg: cfg, excerpt: &Excerpt{}}
	r.problem.Store(new(""))
	return r
}

// Problem says what an operator should know, or returns "".
func (r *Runner) Problem() string { return *r.problem.Load() }

func (r *Runner) setProblem(ctx context.Context, what string, err error) {
	text := ""
	if err != nil && ctx.Err() == nil {
		text = what + ": " + err.Error()
	}
	if *r.problem.Swap(&text) != text && text != "" {
		r.cfg.Log.WarnContext(ctx, "the edge keeps serving what it has", slog.String("problem", text))
	}
}

// Run runs until ctx ends. Whatever fails, the edge keeps serving what it has.
func (r *Runner) Run(ctx context.Context) {
	if err := r.loadExcerpt(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.cfg.Log.WarnContext(ctx, "cannot read the excerpt of the ledger; fetching it again", slog.Any("err", err))
	}
	tick := time.NewTicker(period)
	defer tick.Stop()
	edge := r.cfg.Edge
	var failed time.Time
	for {
		heard := false
		select {
		case <-ctx.Done():
			return
		case <-edge.Heard():
			heard = true
		case <-tick.C:
		}
		since := edge.CutOff()
		due := edge.Alone() || !since.IsZero() && time.Since(since) >= r.cfg.After && edge.Target().Position > 0
		switch {
		case edge.Held() && !since.IsZero():
		case due && time.Since(failed) >= branchRetry:
			err := r.runBranch(ctx)
			if r.setProblem(ctx, "it cannot compile alone", err); err == nil || ctx.Err() != nil {
				continue
			}
			if failed = time.Now(); edge.CutOff().IsZero() {
				edge.Rejoin(0) // better than to follow nobody
			}
		case since.IsZero() && (heard || r.excerpt.To < edge.Target().Position):
			r.setProblem(ctx, "it is not prepared to be alone", r.fetch(ctx))
		}
	}
}

// fetch brings the excerpt up to date. A new base replaces the old one only with all that follows it.
func (r *Runner) fetch(ctx context.Context) error {
	x := r.excerpt
	if x.long() && time.Since(r.based) >= basePause {
		x, r.based = &Excerpt{}, time.Now()
	}
	for range maxPages {
		page, err := r.cfg.Hub.Excerpt(ctx, x.To, x.Root)
		switch {
		case err != nil:
			return err
		case page.Base != nil:
			x, r.unsaved = &Excerpt{Base: page.Base, From: page.From, Events: map[ledger.Position][]byte{}}, true
		case x.Base == nil || page.From != x.To:
			return fmt.Errorf("the hub's excerpt begins after position %d, want %d", page.From, x.To)
		}
		maps.Copy(x.Events, page.Events)
		x.To, x.Root, r.unsaved = page.To, page.Root, r.unsaved || len(page.Events) > 0
		if page.More {
			continue
		}
		if r.excerpt = x; r.unsaved {
			err = r.saveExcerpt()
			r.unsaved = err != nil
		}
		return err
	}
	return fmt.Errorf("the hub's excerpt has more than %d pages", maxPages)
}

// open continues the branch that the edge serves, or begins one.
func (r *Runner) open(ctx context.Context) (*branch, error) {
	edge, target := r.cfg.Edge, r.cfg.Edge.Target()
	if edge.Alone() {
		var saved savedBranch
		if err := r.read(branchFile, &saved); err != nil {
			return nil, err
		}
		if saved.Target != target.Position || saved.Versions == nil {
			return nil, errors.New(r.path(branchFile) + " does not belong to what is served")
		}
		return openBranch(ctx, &r.cfg, r.excerpt, saved)
	}
	if r.excerpt.Base == nil {
		return nil, errors.New("no hub has sent it the fleet's decisions")
	}
	return openBranch(ctx, &r.cfg, r.excerpt, savedBranch{progress: progress{
		Target: target.Position, Versions: map[ledger.ObjectKey][]ledger.Digest{},
		Report: federation.Alone{Edge: edge.Status().Edge, Since: edge.CutOff().UTC(), From: target.Target.Revision},
	}})
}

// runBranch runs a branch until the edge follows the hub again.
func (r *Runner) runBranch(ctx context.Context) (err error) {
	defer func() { r.branch = nil }()
	if r.branch, err = r.open(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	if r.cfg.Validator != nil {
		if r.branch.validator, err = r.cfg.Validator(ctx, g); err != nil {
			return err
		}
	}
	r.cfg.Log.WarnContext(ctx, "the edge is alone and compiles the changes of its cluster", slog.Time("cut_off_since", r.branch.Report.Since))
	updates := make(chan collector.Update)
	g.Go(func() error {
		return r.cfg.Source.Run(ctx, func(u collector.Update) {
			select {
			case updates <- u:
			case <-ctx.Done():
			}
		})
	})
	g.Go(func() error {
		defer cancel()
		return r.loop(ctx, updates)
	})
	return g.Wait()
}

// loop serves the branch while no hub answers. While one does, the branch only takes note of
// changes, so that the hub can catch up.
func (r *Runner) loop(ctx context.Context, updates <-chan collector.Update) error {
	tick := time.NewTicker(branchPeriod)
	defer tick.Stop()
	edge := r.cfg.Edge
	var back rejoining
	for {
		select {
		case <-ctx.Done():
			return nil
		case u := <-updates:
			if err := r.branch.update(u); err != nil {
				return err
			}
			continue
		case <-tick.C:
		}
		switch answers := edge.CutOff().IsZero(); {
		case !edge.Alone() && (answers || edge.Target().Position != r.branch.Target):
			r.cfg.Log.InfoContext(ctx, "the edge follows the hub again", slog.Int("snapshots_served_alone", r.branch.Report.Snapshots))
			return os.RemoveAll(r.path(branchFile))
		case answers && time.Since(back.tried) >= period:
			r.setProblem(ctx, "it still serves what it compiled alone", r.rejoin(ctx, &back))
			back.tried = time.Now()
		case !answers && r.branch.listed && !edge.Held():
			back = rejoining{}
			r.problem.Store(new(""))
			if err := r.serve(ctx); err != nil {
				return err
			}
		}
	}
}

// serve makes the next decisions and serves their target. They are on disk first.
func (r *Runner) serve(ctx context.Context) error {
	b := r.branch
	good := b.fleet().LastGood
	decided, err := b.decide(ctx)
	if err != nil {
		return err
	}
	fp := b.fleet().Target.Fingerprint
	changed := b.snapshots[fp] != nil && fp != r.cfg.Edge.Snapshot().Fingerprint()
	if changed {
		served := append(b.Report.Served, federation.ServedAlone{At: time.Now().UTC(), Fingerprint: fp})
		b.Report.Served = served[max(0, len(served)-federation.MaxAloneListed):]
		b.Report.Snapshots++
	}
	if decided || changed {
		err = r.saveBranch()
	}
	if now := b.fleet().LastGood; err == nil && now != good && now == b.fleet().Target.Revision {
		r.cfg.Log.InfoContext(ctx, "a snapshot that was compiled alone counts as good", slog.String("fingerprint", fp.Short()))
	}
	if err != nil || !changed {
		return err
	}
	return r.cfg.Edge.ServeAlone(b.Target, b.snapshots[fp])
}

// rejoining is how far an edge is on its way back to the hub's targets.
type rejoining struct {
	began, tried time.Time
	fetched      time.Time       // when the API answered last, or began
	hub          *fleet.Fold     // of the excerpt
	recorded     ledger.Position // of the branch's last report, or 0
}

// rejoin lets the edge follow the hub, or says why it cannot yet.
func (r *Runner) rejoin(ctx context.Context, back *rejoining) (err error) {
	if back.began.IsZero() {
		back.began, back.fetched = time.Now(), time.Now()
	}
	if err := r.fetch(ctx); err != nil {
		if time.Since(back.fetched) >= apiPatience {
			r.cfg.Edge.Rejoin(0)
		}
		return err
	}
	back.fetched = time.Now()
	if back.hub == nil || back.hub.Position() != r.excerpt.To {
		hub, err := r.excerpt.Fold()
		if err != nil {
			return err
		}
		back.hub = hub
	}
	late := time.Since(back.began) >= patience
	// An operator's new hold does not wait for a collector that may never come back.
	overruled := late && back.hub.Fleet().NextHold() != r.branch.fleet().NextHold()
	if back.recorded == 0 {
		if err := r.replayed(back.hub.Objects, late); err != nil && !overruled {
			return err
		}
		var pos ledger.Position
		for _, report := range r.branch.reports() {
			if pos, err = r.cfg.Hub.RecordAlone(ctx, report); err != nil {
				return err
			}
		}
		back.recorded = pos
	}
	target, err := r.cfg.Hub.Rejoin(ctx, back.recorded)
	if err == nil || overruled {
		r.cfg.Edge.Rejoin(target)
	}
	return err
}

// replayed returns an error until the hub has the changes that the branch compiled.
func (r *Runner) replayed(hub *projector.State, late bool) error {
	// A change that was taken back leaves no difference, but is still in the outbox. Clocks may
	// differ, so this wait has an end.
	for _, c := range hub.Clusters() {
		if c.Cluster == r.cfg.Cluster && !late && c.Last.Add(period).Before(r.branch.Changed) {
			return errors.New("the collector has not reported all changes yet")
		}
	}
	return r.branch.lacks(hub)
}
