package alone

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/fleet"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// instance is in the ids of a branch's events.
const instance = "alone"

// maxLater bounds the versions of an object that are remembered while the edge waits for the hub.
const maxLater = 256

// branch continues an excerpt with events and decisions that no ledger will have.
type branch struct {
	progress
	cfg       *Config
	core      *fleet.Core
	decisions *federation.State
	collector *collector.Core
	validator Validator // may be nil
	snapshots snapshots
	listed    bool // the cluster was read completely
}

// progress is what a branch has besides its core.
type progress struct {
	Target ledger.Position  `json:"target"` // of the hub's target that the edge served before
	Report federation.Alone `json:"report"` // without objects
	// Versions has, for each object that changed, the version that was compiled last and all later
	// ones. See versionOf.
	Versions map[ledger.ObjectKey][]ledger.Digest `json:"versions"`
	Changed  time.Time                            `json:"changed"` // when one changed last, after the first list
}

type snapshots map[projector.Fingerprint]*projector.Snapshot

// Get implements fleet.Snapshots.
func (s snapshots) Get(fp projector.Fingerprint) (*projector.Snapshot, error) {
	if s[fp] == nil {
		return nil, fmt.Errorf("snapshot %s was not compiled here", fp.Short())
	}
	return s[fp], nil
}

// openBranch continues a saved branch or, if saved has no core, begins one at the end of the excerpt.
func openBranch(ctx context.Context, cfg *Config, x *Excerpt, saved savedBranch) (b *branch, err error) {
	serving := cfg.Edge.Snapshot()
	b = &branch{progress: saved.progress, cfg: cfg, snapshots: snapshots{serving.Fingerprint(): serving}}
	base := saved.Core
	if base == nil {
		base = x.Base
	}
	if b.core, b.decisions, err = importCore(fleet.Config{Build: cfg.Build, Ledger: x, Snapshots: b.snapshots, Alone: true}, base); err != nil {
		return nil, err
	}
	if saved.Core == nil {
		if err := x.each(b.decisions.Apply); err != nil {
			return nil, err
		}
	}
	if t := cfg.Edge.Target(); b.decisions.Term < t.Term || b.fleet().Target.Generation < t.Target.Generation {
		return nil, fmt.Errorf("the decisions that led to r%d did not arrive", t.Target.Revision)
	}
	// Like a replica of the hub, it compiles the revisions to learn the last good versions.
	if err := b.step(ctx, fleet.Input{}); err != nil {
		return nil, err
	}
	if ok, err := b.core.Lead(); err != nil || !ok {
		return nil, errors.Join(errors.New("cannot follow the hub's revisions"), err)
	}
	// Where objects are is unknown. With Partial, none counts as deleted while anything is unreadable.
	state := collector.State{Inventory: map[ledger.ObjectKey]collector.InventoryItem{}, Partial: true}
	for o := range b.core.Objects.All() {
		if o.Key.Cluster == cfg.Cluster {
			state.Inventory[o.Key] = collector.InventoryItem{Digest: o.Digest}
		}
	}
	unverified := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	b.collector = collector.NewCore(collector.Settings{Cluster: cfg.Cluster, Instance: instance, Key: unverified}, state)
	return b, b.collect(collector.Input{Known: new(uint64)})
}

func (b *branch) fleet() *federation.FleetState { return b.decisions.Fleet(b.core.Name) }

// keyedDigest matches the digests of a Secret's values. Only the collector has their key.
var keyedDigest = regexp.MustCompile(`"hmac-sha256:[0-9a-f]{64}"`)

// versionOf identifies the version of an object, whoever read it. It is zero for nil.
func versionOf(o *projector.Object) ledger.Digest {
	switch {
	case o == nil:
		return ledger.Digest{}
	case o.Key.Group == "" && o.Key.Kind == "Secret":
		return ledger.DigestOf(keyedDigest.ReplaceAll(o.Raw, nil))
	}
	return o.Digest
}

// update folds changes of the cluster.
func (b *branch) update(u collector.Update) error {
	u.Put = slices.Clone(u.Put)
	for i, o := range u.Put {
		known := b.core.Objects.Get(o.Key)
		if known != nil && known.Digest != o.Digest && versionOf(known) == versionOf(&projector.Object{Key: o.Key, Digest: o.Digest, Raw: o.Data}) {
			same := *o
			same.Data, same.Digest = known.Raw, known.Digest
			u.Put[i] = &same
		}
	}
	err := b.collect(collector.Input{Update: &u})
	b.listed = b.listed || u.Full && len(u.Scope) == 0
	return err
}

// collect steps the collector's core and folds its events.
func (b *branch) collect(in collector.Input) error {
	for {
		out := b.collector.Step(in, time.Now())
		for _, item := range out.Persist.Append {
			if err := b.apply(item.Record.Event); err != nil {
				return err
			}
		}
		for k, item := range out.Persist.Put {
			if item.At != (collector.Number{}) { // otherwise only its place is new
				b.note(k)
			}
		}
		for _, k := range out.Persist.Delete {
			b.note(k)
		}
		if in = (collector.Input{}); out.ReadBack != 0 {
			in.Claimed = &collector.Claim{Epoch: out.ReadBack, Instance: instance}
		} else if !out.More {
			return nil
		}
	}
}

// note notes the new version of an object.
func (b *branch) note(k ledger.ObjectKey) {
	versions := append(b.Versions[k], versionOf(b.core.Objects.Get(k)))
	b.Versions[k] = versions[max(0, len(versions)-maxLater):]
	if b.listed {
		b.Changed = time.Now()
	}
}

func (b *branch) apply(raw []byte) error {
	e, err := ledger.DecodeEvent(raw)
	if err != nil {
		return err
	}
	pos := b.decisions.Position + 1
	if err := b.decisions.Apply(pos, e, raw); err != nil {
		return err
	}
	return b.core.Apply(ledger.Entry{Position: pos, Record: ledger.Record{Event: raw}}, e)
}

// decide compiles and validates what changed, and makes the decisions that are due. It reports
// whether there were any; more may be due then.
func (b *branch) decide(ctx context.Context) (bool, error) {
	for k, versions := range b.Versions {
		b.Versions[k] = versions[len(versions)-1:]
	}
	if err := b.step(ctx, fleet.Input{Statuses: []federation.EdgeStatus{b.status()}}); err != nil {
		return false, err
	}
	due := b.core.Due()
	author := federation.Author{Term: b.decisions.Term, Instance: instance, Previous: maps.Clone(b.decisions.Previous)}
	for _, d := range due {
		_, raw, err := author.Encode(d, b.decisions.Position, time.Now())
		if err == nil {
			err = b.apply(raw)
		}
		if err != nil {
			return false, err
		}
	}
	return len(due) > 0, nil
}

// status returns the edge's status with the branch's generation in place of the edge's.
func (b *branch) status() federation.EdgeStatus {
	s, target := b.cfg.Edge.Status(), b.fleet().Target
	for i, n := range s.Envoys {
		s.Envoys[i].Generation = 0
		if n.Generation == s.Generation && s.Fingerprint == target.Fingerprint {
			s.Envoys[i].Generation = target.Generation
		}
	}
	return s
}

// step steps the fleet's core until it asks for nothing more.
func (b *branch) step(ctx context.Context, in fleet.Input) error {
	for todo := []fleet.Input{in}; len(todo) > 0 && ctx.Err() == nil; todo = todo[1:] {
		out, err := b.core.Step(todo[0], time.Now())
		if err != nil {
			return err
		}
		for _, r := range out.Log {
			if b.core.Leads() && b.cfg.Log.Enabled(ctx, r.Level) {
				_ = b.cfg.Log.Handler().Handle(ctx, r) // as slog does
			}
		}
		if out.Compile != nil {
			compiled := out.Compile.Run()
			b.logRejected(ctx, compiled)
			todo = append(todo, fleet.Input{Compiled: compiled})
		}
		for _, s := range out.Save {
			todo = append(todo, fleet.Input{Saved: b.save(ctx, s)})
		}
		if out.Search != nil && b.validator != nil {
			todo = append(todo, fleet.Input{Searched: new(out.Search.Run(func(n int, build func([]int) (*projector.Snapshot, error)) ([]int, error) {
				return b.validator.Culprits(ctx, n, build)
			}))})
		}
		if out.Again != nil {
			b.cfg.Log.WarnContext(ctx, "this edge compiles a revision differently than the hub did", slog.Uint64("revision", out.Again.Revision), slog.String("build", out.Again.Build))
			todo = append(todo, fleet.Input{Again: &fleet.Again{Err: errors.ErrUnsupported}})
		}
	}
	return ctx.Err()
}

// logRejected logs why changed objects are not served. Nobody writes their status now.
func (b *branch) logRejected(ctx context.Context, c *fleet.Compiled) {
	for _, k := range c.Changed {
		r, _ := c.Report(k)
		i := slices.IndexFunc(r.Findings, func(f projector.Finding) bool { return f.Severity == projector.Error })
		if i >= 0 && b.Versions[k] != nil {
			b.cfg.Log.WarnContext(ctx, "an object is rejected", slog.String("object", k.String()), slog.String("code", string(r.Findings[i].Code)), slog.String("message", r.Findings[i].Message))
		}
	}
}

func (b *branch) save(ctx context.Context, s fleet.Save) *fleet.Saved {
	out := &fleet.Saved{Fingerprint: s.Snapshot.Fingerprint()}
	if s.Prune {
		keep := b.core.Needed()
		maps.DeleteFunc(b.snapshots, func(fp projector.Fingerprint, _ *projector.Snapshot) bool { return !keep[fp] })
	}
	b.snapshots[out.Fingerprint] = s.Snapshot
	if !s.Validate {
		return out
	}
	if out.Validation = (&federation.Validation{OK: true}); b.validator == nil {
		return out
	}
	var err error
	if out.Refusal, err = b.validator.Validate(ctx, s.Snapshot); err != nil {
		b.cfg.Log.WarnContext(ctx, "cannot reach the validator; the edge's Envoys are the first to try the snapshot", slog.Any("err", err))
	} else if out.Refusal != nil {
		out.Validation = &federation.Validation{Message: out.Refusal.Message}
	}
	return out
}

// lacks returns an error if the hub has an older version of an object than the branch compiled.
func (b *branch) lacks(hub *projector.State) error {
	for k, versions := range b.Versions {
		if !slices.Contains(versions, versionOf(hub.Get(k))) {
			return fmt.Errorf("the collector has not reported the change of %s yet", k)
		}
	}
	return nil
}

// reports returns what is to be recorded. There are several if many last good versions are served.
func (b *branch) reports() []federation.Alone {
	changed := slices.SortedFunc(maps.Keys(b.Versions), ledger.ObjectKey.Compare)
	var out []federation.Alone
	add := func() {
		r := b.Report
		r.Objects, r.Changed, r.Kept = len(changed), changed[:min(len(changed), federation.MaxAloneListed)], map[ledger.ObjectKey]federation.Version{}
		out = append(out, r)
	}
	add()
	// An object that breaks makes no revision, because the same is served. So these are the versions
	// that would be served in place of the source, whether a revision says so or not.
	for _, k := range changed {
		good, source := b.core.Accepted(k), b.core.Objects.Get(k)
		if good == nil || source == nil || good.Digest == source.Digest {
			continue
		}
		if len(out[len(out)-1].Kept) == federation.MaxAloneListed {
			add()
		}
		out[len(out)-1].Kept[k] = federation.Version{Digest: good.Digest}
	}
	return out
}
