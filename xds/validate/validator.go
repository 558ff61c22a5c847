package validate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/projector/write/ir"
	"github.com/chancery-dev/chancery/xds"
	"github.com/chancery-dev/chancery/xds/cache"
	"github.com/chancery-dev/chancery/xds/process"
)

// Options configure a Validator.
type Options struct {
	// Binary is the path of the Envoy binary.
	Binary string
	// Admin is set instead of Binary if something else runs the Envoy: the socket of its admin
	// interface. The Envoy is the node "validator" and connects to ads.sock in Dir.
	Admin string
	// Dir is the validator's own directory. Its path may have at most 80 bytes, because it has to
	// fit into the name of a socket.
	Dir string
	// Limit is the maximum duration of a validation. Zero means DefaultLimit.
	Limit time.Duration
	// Log receives messages for the operator. Nil means slog.Default.
	Log *slog.Logger
}

// DefaultLimit is the default maximum duration of a validation. The first validation of a large
// snapshot by a new Envoy takes longest.
const DefaultLimit = 60 * time.Second

const maxDir = 80

// ErrLimit means that no Envoy connected in time.
var ErrLimit = errors.New("the validating envoy gave no answer in time")

// Result is the result of a validation.
type Result struct {
	// OK means that the Envoy accepted everything.
	OK bool
	// Type, Resources and Message say what it refused and why.
	Type      projector.ResourceType
	Resources []string
	Message   string
	// Crashed means that the Envoy died instead of refusing.
	Crashed bool
	// Took is the duration of the validation.
	Took time.Duration
}

// Validator runs a resident Envoy. Validate may be called from any goroutine while Run runs.
// Validations run one at a time.
type Validator struct {
	opts    Options
	dummy   ir.Secret // replaces all real certificates
	cache   *cache.Cache
	envoy   process.Envoy
	admin   *process.Admin
	results chan projector.EnvoyResult

	version atomic.Pointer[envoyVersion] // nil until an Envoy has answered

	mu         sync.Mutex // held for a whole validation; guards what follows
	generation uint64
	last       *projector.Snapshot // the snapshot that was offered last, as the caller gave it
	rewritten  *projector.Snapshot // last, as rewritten by envoy.ForValidation
	good       *projector.Snapshot // the last snapshot that the Envoy accepted; nil before the first
	goodWire   *projector.Snapshot // good, as rewritten
	absent     time.Time           // when a validation last waited in vain for an Envoy to run
	cold       bool                // a listener may be warming since before the validation under way
}

// New returns a validator. Run starts its Envoy.
func New(opts Options) (*Validator, error) {
	opts.Limit = cmp.Or(opts.Limit, DefaultLimit)
	opts.Log = cmp.Or(opts.Log, slog.Default())
	dir, err := filepath.Abs(opts.Dir)
	if err != nil {
		return nil, fmt.Errorf("validator: %w", err)
	}
	if len(dir) > maxDir {
		return nil, fmt.Errorf("validator: the path %s is too long for a socket in it; use one of at most %d bytes", dir, maxDir)
	}
	dummy, err := cache.Placeholder()
	if err != nil {
		return nil, fmt.Errorf("validator: %w", err)
	}
	opts.Dir = dir
	t := &Validator{
		opts: opts, dummy: dummy, results: make(chan projector.EnvoyResult, 64),
		last: projector.EmptySnapshot(), rewritten: projector.EmptySnapshot(), cold: true,
		admin: process.NewAdmin(filepath.Join(dir, "admin.sock")),
	}
	t.cache = cache.New(cache.Options{Edge: "validator", OnResult: t.queueResult, Log: slog.New(slog.DiscardHandler)})
	if opts.Admin != "" {
		t.admin, t.envoy = process.NewAdmin(opts.Admin), process.NewBeside(opts.Admin, opts.Log)
		return t, nil
	}
	bootstrap, err := envoy.BootstrapADS(envoy.ADSOptions{
		NodeID: "validator", NodeCluster: "validator", Socket: filepath.Join(dir, "ads.sock"),
		Admin: envoy.Admin{Socket: filepath.Join(dir, "admin.sock")}, InitialFetch: 15 * time.Second,
		FewStats: true,
	})
	if err != nil {
		return nil, fmt.Errorf("validator: %w", err)
	}
	t.envoy, err = process.New(process.Options{
		Binary: opts.Binary, Dir: dir, Bootstrap: bootstrap, Concurrency: 1, Log: opts.Log,
	})
	if err != nil {
		return nil, fmt.Errorf("validator: %w", err)
	}
	return t, nil
}

// queueResult queues an Envoy's result for the validation under way, without blocking. If the queue is full, it drops the
// oldest result.
func (t *Validator) queueResult(v projector.EnvoyResult) {
	for {
		select {
		case t.results <- v:
			return
		default:
		}
		select {
		case <-t.results:
		default:
		}
	}
}

// Run runs the Envoy until ctx ends, and then stops it.
func (t *Validator) Run(ctx context.Context) error {
	lis, err := xds.ListenUnix(filepath.Join(t.opts.Dir, "ads.sock"))
	if err != nil {
		return fmt.Errorf("validator: %w", err)
	}
	defer t.admin.Close()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		return xds.Serve(ctx, xds.Endpoint{Listener: lis, Registry: xds.Only(t.cache, "validator")})
	})
	group.Go(func() error { return t.envoy.Run(ctx) })
	return group.Wait()
}

// Version returns the version of the Envoy, such as "1.40.0", or "" if it never answered.
func (t *Validator) Version() string {
	pid, _, _, _ := t.envoy.State()
	known := cmp.Or(t.version.Load(), &envoyVersion{})
	if known.pid == pid {
		return known.version // asking takes longer than most validations
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	version, err := t.admin.Version(ctx)
	if err != nil {
		return known.version
	}
	t.version.Store(&envoyVersion{pid, version})
	return version
}

// envoyVersion is the version of one Envoy process.
type envoyVersion struct {
	pid     int
	version string
}

// Validate validates a snapshot. An error means that there is no result. That is not a pass.
func (t *Validator) Validate(ctx context.Context, s *projector.Snapshot) (Result, error) {
	asked := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := context.Cause(ctx); err != nil {
		return Result{}, err // the Envoy is not to blame, and is not restarted
	}
	if t.absent.After(asked) {
		return Result{}, ErrLimit // or each one in the queue would wait as long again
	}
	ctx, cancel := context.WithTimeoutCause(ctx, t.opts.Limit, ErrLimit)
	defer cancel()
	begin := time.Now()
	r, err := t.validate(ctx, s)
	r.Took = time.Since(begin)
	if err != nil {
		return r, fmt.Errorf("validation %s: %w", s.Fingerprint().Short(), err)
	}
	t.Version() // before the next validation keeps the Envoy busy
	return r, nil
}

// validate offers a snapshot to the Envoy, and waits until that accepts it, refuses it, crashes or runs out of time. The
// caller holds t.mu.
func (t *Validator) validate(ctx context.Context, s *projector.Snapshot) (Result, error) {
	updates := projector.Diff(t.last, s)
	rewritten, err := envoy.ForValidation(updates)
	if err != nil {
		return Result{Message: err.Error()}, nil //nolint:nilerr // a judgement: what cannot be read cannot be served
	}
	live, err := t.dummyLiveData(updates)
	if err != nil {
		return Result{Message: err.Error()}, nil //nolint:nilerr // as above
	}
	pid, changed, err := t.awaitEnvoy(ctx)
	if errors.Is(err, ErrLimit) {
		t.absent = time.Now()
	}
	if err != nil {
		return Result{}, err
	}
	t.last, t.rewritten = s, t.rewritten.With(rewritten)
	t.cold = t.cold || cache.MayWarmListeners(updates)
	t.offer(t.rewritten, live)
	for {
		select {
		case v := <-t.results:
			if v.Generation != t.generation {
				continue
			}
			if v.Kind == projector.Nacked {
				// The cache has put the Envoy back to what it took last.
				t.cold = true
				return Result{Type: v.Type, Resources: v.Resources, Message: v.Message}, nil
			}
			if err := t.awaitWarm(ctx); err != nil {
				return t.giveUp(err)
			}
			t.cold = false
			if refusals := t.cache.AllRefusals(); len(refusals) > 0 {
				t.revert()
				return refusedSettings(refusals), nil
			}
			t.forget(s)
			t.good, t.goodWire = s, t.rewritten
			return Result{OK: true}, nil
		case <-changed:
			var now int
			if now, _, _, changed = t.envoy.State(); now != pid {
				t.revert()
				return Result{Crashed: true, Message: "envoy crashed on it; its log is " + t.envoy.LogPath()}, nil
			}
		case <-ctx.Done():
			return t.giveUp(context.Cause(ctx))
		}
	}
}

// refusedSettings returns the result for a snapshot whose stand-in secrets or endpoints the Envoy refused. The stand-ins
// are valid, so the settings that use them are at fault: Envoy reads those of TLS only once it has their secrets.
func refusedSettings(refusals []cache.Refusal) Result {
	slices.SortFunc(refusals, func(a, b cache.Refusal) int { return strings.Compare(a.Name, b.Name) })
	r := Result{Type: refusals[0].Type, Message: refusals[0].Message}
	for _, refusal := range refusals {
		if refusal.Type == r.Type && !slices.Contains(r.Resources, refusal.Need) {
			r.Resources = append(r.Resources, refusal.Need)
		}
	}
	return r
}

// awaitEnvoy waits until an Envoy runs, and returns its PID and a channel that is closed when its state changes.
func (t *Validator) awaitEnvoy(ctx context.Context) (pid int, changed <-chan struct{}, err error) {
	for {
		pid, _, _, changed = t.envoy.State()
		if pid != 0 {
			return pid, changed, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, nil, context.Cause(ctx)
		}
	}
}

// offer serves a snapshot and live data to the validating Envoy as the next generation.
func (t *Validator) offer(s *projector.Snapshot, live []projector.Update) {
	t.generation++
	t.cache.Offer(projector.SignedTarget{Target: projector.Target{
		Fleet: "validator", Generation: t.generation, Fingerprint: s.Fingerprint(),
	}}, s, live...)
}

// dummyLiveData returns stand-in live data for the new and changed needs in updates: empty endpoints and dummy secrets.
func (t *Validator) dummyLiveData(updates []projector.Update) ([]projector.Update, error) {
	var live []projector.Update
	for _, u := range updates {
		if u.Resource == nil {
			continue // it may be needed once more, if this is refused; forget drops it
		}
		var (
			r   projector.Resource
			err error
		)
		switch u.Type {
		case projector.EndpointNeeds:
			r, err = envoy.Endpoints(ir.Endpoints{Name: u.Name})
		case projector.SecretNeeds:
			var ref ir.SecretRef
			if ref, err = envoy.ReadSecretNeed(*u.Resource); err != nil {
				return nil, err
			}
			r, err = envoy.DummySecret(ref, t.dummy)
		default:
			continue
		}
		if err != nil {
			return nil, err
		}
		live = append(live, projector.Update{Type: u.Type, Name: u.Name, Resource: &r})
	}
	return live, nil
}

// forget drops the stand-in live data that the last accepted snapshot needed and s does not.
func (t *Validator) forget(s *projector.Snapshot) {
	if t.good == nil {
		return
	}
	var gone []projector.Update
	for _, u := range projector.Diff(t.good, s) {
		if u.Resource == nil && (u.Type == projector.EndpointNeeds || u.Type == projector.SecretNeeds) {
			gone = append(gone, u)
		}
	}
	if len(gone) > 0 {
		t.cache.Answer(gone...)
	}
}

// awaitWarm waits until nothing is warming, and all secrets are answered.
func (t *Validator) awaitWarm(ctx context.Context) error {
	for {
		var n int
		var err error
		nodes := t.cache.Nodes()
		if t.cold || slices.ContainsFunc(nodes, func(n cache.Node) bool { return n.Warming }) {
			n, err = t.admin.Warming(ctx)
			nodes = t.cache.Nodes()
		}
		unsettled := slices.ContainsFunc(nodes, func(n cache.Node) bool { return !n.SecretsSettled })
		if err == nil && n == 0 && !unsettled {
			return nil
		}
		select {
		case <-time.After(2 * time.Millisecond):
		case <-ctx.Done():
			if err == nil {
				err = fmt.Errorf("%d upstreams and listeners are still warming", n)
			}
			return errors.Join(context.Cause(ctx), err)
		}
	}
}

// revert serves the last accepted snapshot to the validating Envoy again, or an empty one if there is none.
func (t *Validator) revert() {
	t.cold = true
	if t.good == nil {
		t.last, t.rewritten = projector.EmptySnapshot(), projector.EmptySnapshot()
	} else {
		t.last, t.rewritten = t.good, t.goodWire
	}
	t.offer(t.rewritten, nil)
}

// giveUp restarts the Envoy after a validation got no answer. If a connected Envoy ran into the time limit, it returns a
// refusal, because every other Envoy would hang too. Otherwise it returns an error.
func (t *Validator) giveUp(why error) (Result, error) {
	hangs := errors.Is(why, ErrLimit) && len(t.cache.Nodes()) > 0
	err := t.reset(why)
	if hangs {
		return Result{Message: fmt.Sprintf("envoy did not accept it within %s", t.opts.Limit)}, nil
	}
	return Result{}, err
}

// restartLimit bounds the wait for an Envoy in place of one that hangs.
const restartLimit = 10 * time.Second

// reset returns to the last accepted snapshot and restarts the Envoy. It returns why, joined with any error of the restart.
func (t *Validator) reset(why error) error {
	t.opts.Log.Error("restarting the validating envoy", slog.Any("error", why))
	t.revert()
	// The context of the validation is over.
	ctx, cancel := context.WithTimeout(context.Background(), restartLimit)
	defer cancel()
	return errors.Join(why, t.envoy.Restart(ctx))
}

// Culprits finds those of n changes that the Envoy refuses. build returns the snapshot with only
// the given changes, in ascending order. Without any changes the snapshot must be good. The result
// is that of Bisect.
func (t *Validator) Culprits(ctx context.Context, n int, build func(included []int) (*projector.Snapshot, error)) ([]int, error) {
	return Bisect(n, func(included []int) (bool, error) {
		s, err := build(included)
		if err != nil {
			return false, err
		}
		r, err := t.Validate(ctx, s)
		return !r.OK, err
	})
}
