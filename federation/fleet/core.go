package fleet

import (
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/breakglass"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/readers"
)

// Snapshots provides read access to the stored snapshots.
type Snapshots interface {
	Get(f projector.Fingerprint) (*projector.Snapshot, error)
}

// Config configures a Core.
type Config struct {
	Name      ledger.FleetName
	Build     string // version of the compiler, which is recorded with revisions
	Ledger    ledger.Reader
	Snapshots Snapshots
	Settings  projector.Settings // used until settings are recorded
	// LogEvery is the minimum time between two records of an edge's log.
	LogEvery time.Duration
}

// Input describes what happened. Results answer the Effects with the corresponding names.
type Input struct {
	Compiled *Compiled
	Saved    *Saved
	Searched *Searched
	Compared *projector.Fingerprint
	Again    *Again
	Queried  *Queried
	Statuses []federation.EdgeStatus // from edges, in the order in which they came
	// Read means that everything recorded was read, and Quiet that this has been so for a while.
	Read, Quiet bool
}

// Effects lists what the caller must do. Nothing has to be finished before the next Step.
type Effects struct {
	Compile *Compile
	Save    []Save
	// StopValidation cancels the running validation. It must still be answered.
	StopValidation bool
	Search         *Search
	Compare        *Compare
	Query          *Query
	// Again requests that a revision is compiled again from its record, as package history does.
	Again *federation.RevisionState
	// Fetch requests a snapshot from another replica. Zero means none.
	Fetch projector.Fingerprint

	// Equal and Different count the revisions of the deciding replica that this replica compiled,
	// by whether the results agree.
	Equal, Different int
	// Propagated is the time from the change in the target until every Envoy served it. It is 0 if
	// nothing was proved in this step.
	Propagated time.Duration
	Log        []slog.Record
}

// Core keeps a fleet's configuration compiled as the ledger grows, and determines the due
// decisions: revisions, validations, targets, results, and the ends of holds. It is a step machine
// and not safe for concurrent use.
//
// The core compiles its Fold. A leading core folds every event at once. A following core folds
// events only up to the position at which the newest revision was compiled, compiles too, and must
// get the same result.
type Core struct {
	*Fold
	cfg   Config
	state *federation.State // all decisions that are recorded
	leads bool

	orders breakglass.State // that edges have reported

	// What the compiler is to be told, and what it made.
	compiler         *Compiler
	told             []func(compile.Compiler)      // what it is to be told when the compile under way has ended
	touched          map[ledger.ObjectKey]struct{} // whose report may change
	dirty            bool                          // something changed since the newest compile began
	ruled            ledger.Position               // a compile of before is outdated
	compiling        *Compile                      // nil for none
	compiled         *Compiled                     // the newest, nil for none
	observed         time.Time                     // of the first change since the newest compile began
	syncSince        time.Time                     // when the first compile began to wait for a list
	good             lastGood
	overridden       []ledger.ObjectKey                     // whose last good version is an object hold's
	refused          map[ledger.ObjectKey]projector.Refusal // as the compiler was told
	declaredPosition ledger.Position
	settingsAt       ledger.Position // when the settings changed last

	versions versions
	waves    waves
	batches  batches
	stage    stage
	crashes  crashes
	upgrades upgrades

	trial
	trials
	loss
	edges
	following

	out Effects // of the Step that runs
	now time.Time
}

// Start is a moment of the past from which a core can continue.
type Start struct {
	*Fold
	Compiler *Compiler
	Snapshot *projector.Snapshot
	// Kept has the last good versions that were served. Held has the versions that holds served;
	// nil means that a hold served none.
	Kept, Held map[ledger.ObjectKey]*projector.Object
	// Quarantined has the objects in quarantine.
	Quarantined map[ledger.ObjectKey]bool
}

// Begin returns the moment at which a fleet begins, because its first cluster was added. The arguments are
// those of NewFoldAt.
func Begin(name ledger.FleetName, decisions *federation.State, load federation.Loader) *Start {
	settings := projector.DefaultSettings()
	if s := decisions.Settings; s != nil {
		settings = s.Compile.For(name)
	}
	return &Start{Fold: NewFoldAt(name, decisions, load), Compiler: NewCompiler(compile.New(readers.All, settings))}
}

// New returns a core for a fleet without any records.
func New(cfg Config) *Core {
	return &Core{
		cfg:      cfg,
		upgrades: upgrades{waves: map[string]*upgradeWave{}},
		trial:    trial{validations: map[projector.Fingerprint]federation.Validation{}},
		edges:    edges{seen: map[string]federation.SeenEdge{}, logs: map[string]federation.EdgeLog{}, observedOf: map[uint64]time.Time{}},
	}
}

// Restart goes back to a moment: the last good revision or, without one, any moment. Nil means the
// beginning. The caller must then Apply the events up to the position of decisions. Knowledge about
// edges and validations is kept. The core follows until Lead succeeds.
func (c *Core) Restart(decisions *federation.State, from *Start) {
	c.out, c.state, c.leads = Effects{}, decisions, false
	c.compiling, c.compiled, c.told, c.ruled = nil, nil, nil, 0
	c.touched, c.good, c.refused, c.overridden = map[ledger.ObjectKey]struct{}{}, newLastGood(), map[ledger.ObjectKey]projector.Refusal{}, nil
	c.crashes = crashes{}
	c.stage, c.batches, c.settingsAt = stage{}, newBatches(), 0
	c.validating, c.dropped = projector.Fingerprint{}, projector.Fingerprint{}
	c.searching, c.trials, c.loss = false, trials{}, loss{}
	c.extra, c.sent, c.following = nil, nil, following{stored: map[projector.Fingerprint]bool{}}
	settings, f := c.settings(), c.decided()
	var held map[ledger.ObjectKey]*projector.Object
	if from == nil {
		c.Fold = NewFold(c.cfg.Name, loader(c.cfg.Ledger))
		c.compiler = NewCompiler(compile.New(readers.All, settings))
	} else {
		c.Fold, c.compiler, held, c.quarantined = from.Fold, from.Compiler, from.Held, from.Quarantined
		if f.LastGood > 0 {
			c.good.objects = from.served()
		}
		c.tell(func(to compile.Compiler) { to.SetSettings(settings) })
	}
	c.declaredPosition, c.lastRefused = c.Position(), c.Fleet().Refusal
	c.setLastGood(slices.Collect(maps.Keys(c.good.objects)))
	c.setRefused(f)
	c.holdAnew(held)
	c.resetVersions()
	if r := f.Revision(f.LastGood); r != nil {
		for k := range r.Deferred {
			c.touch(k, time.Time{})
		}
	}
	c.dirty = true
	c.followed = f.Revisions.Len()
}

// served returns the versions that were served.
func (s *Start) served() map[ledger.ObjectKey]*projector.Object {
	out := map[ledger.ObjectKey]*projector.Object{}
	for o := range s.Objects.AllServed() {
		if r, ok := s.Compiler.Report(o.Key); ok && r.State == projector.Accepted {
			out[o.Key] = o
		}
	}
	for k, o := range s.Held {
		if r, ok := s.Compiler.Report(k); ok && r.State == projector.Held && o != nil {
			out[k] = o
		}
	}
	maps.Copy(out, s.Kept)
	return out
}

// advance takes the events up to and including position.
func (c *Core) advance(pos ledger.Position) error {
	return ledger.Each(c.cfg.Ledger, c.Position()+1, pos, c.Apply)
}

// decided returns all decisions about the fleet that are recorded.
func (c *Core) decided() *federation.FleetState { return c.state.Fleet(c.cfg.Name) }

// Step processes an input and returns what to do. An error means that the ledger cannot be read.
func (c *Core) Step(in Input, now time.Time) (Effects, error) {
	c.now = now
	c.takeOrders(in.Statuses)
	c.takeStatuses(in.Statuses)
	if in.Compiled != nil {
		c.takeCompiled(in.Compiled)
	}
	switch s := in.Saved; {
	case s == nil:
	case s.Validation != nil && c.stage.awaits(s.Fingerprint):
		c.takeOffered(*s)
	case s.Validation != nil:
		c.takeValidation(*s)
	default:
		c.takeSaved(*s)
	}
	if in.Searched != nil {
		c.takeSearched(*in.Searched)
	}
	if in.Compared != nil {
		c.takeCompared(*in.Compared)
	}
	if in.Again != nil {
		c.takeAgain(*in.Again)
	}
	c.tally()
	c.judge(in.Queried)
	c.judgeUpgrades()
	var err error
	if c.leads {
		c.markStable()
		c.expire()
		c.stageNext()
		c.compileNewest()
		c.validate()
		c.search()
		c.compareListed()
	} else {
		err = c.follow(in)
	}
	out := c.out
	c.out = Effects{}
	return out, err
}

// Lead makes a following core lead. It returns false until the core has processed everything that
// is recorded.
func (c *Core) Lead() (bool, error) {
	if c.compiling != nil || c.again != nil || c.followed < c.decided().Revisions.Len() {
		return false, nil
	}
	if err := c.advance(c.state.Position); err != nil {
		return false, err
	}
	c.leads, c.dirty = true, true
	return true, nil
}

// Leads reports whether the core leads.
func (c *Core) Leads() bool { return c.leads }

// Follow makes the core follow, because another replica decides.
func (c *Core) Follow() {
	if c.leads {
		c.leads, c.extra, c.stage, c.crashes = false, nil, stage{}, crashes{}
	}
}

// firstSyncLimit is how long the very first compile waits for the first complete list of each cluster.
const firstSyncLimit = 5 * time.Second

// compileNewest compiles what changed.
func (c *Core) compileNewest() {
	if c.compiling == nil && c.dirty && !c.busy() && !c.firstSync() && !c.nothingYet() {
		c.compile()
	}
}

// maxBusy is how long an accepted compile may take to become the target before a newer one replaces it.
const maxBusy = 2 * time.Second

// busy reports whether the newest compile is being validated, or is about to become the target.
// Changes that arrive meanwhile are compiled together afterwards. If they replaced it, changes that
// arrive all the time would keep every one from being served.
func (c *Core) busy() bool {
	f := c.decided()
	switch {
	case c.stage.offer != nil:
		return true
	case c.compiled == nil, c.outdated(), f.Waits(c.Newest()) != nil:
		return false
	case f.Unanswered() != nil, c.unrecorded():
		return true // until the quarantine is recorded
	case f.Pinned() != nil:
		return false
	case !c.validating.IsZero():
		return true
	}
	v, known := c.validations[c.compiled.Fingerprint]
	staged := c.waves.staged && c.stage.done[forReached].compiled == c.compiled
	return (v.OK || !known) && !staged && c.compiled.Fingerprint != f.Target.Fingerprint && c.now.Sub(c.accepted) < maxBusy
}

// unrecorded reports whether the validator refused the newest compile, and that is not recorded yet.
func (c *Core) unrecorded() bool {
	n := c.decided().NewestFull()
	v, known := c.validations[c.compiled.Fingerprint]
	return known && !v.OK && (n == nil || n.Fingerprint != c.compiled.Fingerprint || n.Validation == nil)
}

// nothingYet reports whether there is nothing to serve and never was: an empty
// snapshot is not made.
func (c *Core) nothingYet() bool {
	if c.decided().Newest() != nil {
		return false
	}
	if c.Objects.AllShadow() {
		return true
	}
	for range c.Objects.AllServed() {
		return false
	}
	return true
}

// firstSync reports whether the very first compile should wait because a cluster has not completed its
// first list. Once something is served, no cluster waits for another.
func (c *Core) firstSync() bool {
	if c.decided().Newest() != nil {
		return false
	}
	if c.Objects.AllShadow() || c.Synced(c.Objects) > 0 {
		c.syncSince = time.Time{}
		return false
	}
	if c.syncSince.IsZero() {
		c.syncSince = c.now
	}
	return c.now.Sub(c.syncSince) < firstSyncLimit
}

// Due returns the decisions to record now, in order. Call it again when they are recorded.
func (c *Core) Due() []federation.Decision {
	if len(c.extra) > 0 {
		ds := c.extra
		c.extra = nil
		return ds
	}
	f := c.decided()
	if ds := federation.RecordOrder(c.state, f, c.orders); len(ds) > 0 {
		return ds
	}
	if ds := c.dueRevert(f); len(ds) > 0 {
		return ds
	}
	if c.waves.staged && c.answers.Nack == nil {
		if ds := c.dueWave(f); len(ds) > 0 {
			return f.EndOrders(ds)
		}
	}
	if ds := c.dueOffer(f); len(ds) > 0 {
		return f.EndOrders(ds)
	}
	in := federation.Inputs{
		Build: c.cfg.Build, Compiled: c.Newest(), Outdated: c.outdated(), Validations: c.validations, Answers: c.answers, Staged: c.waves.staged, Now: c.now,
		Ended: c.HeldVersions.Ended(f, c.now, c.proved), Reached: c.HeldVersions.Reached(f), Lapsing: f.Lapsing(c.now),
		Quarantine: c.quarantine(), Untried: c.Untried(),
	}
	ds := f.EndOrders(federation.Next(c.state, f, in))
	if len(ds) == 0 {
		return append(c.dueUpgrades(), c.dueLogs(f)...)
	}
	if slices.ContainsFunc(ds, func(d federation.Decision) bool { return d.Name == federation.RevisionDecision }) {
		c.sent = c.compiled
	}
	return ds
}

// Newest returns the newest compile, or nil if there is none.
func (c *Core) Newest() *federation.Compiled {
	if c.compiled == nil {
		return nil
	}
	newest := c.compiled.Compiled
	return &newest
}

// Compiled returns the newest compile, or nil if there is none.
func (c *Core) Compiled() *Compiled { return c.compiled }

// UpToDate reports whether everything that was folded is compiled.
func (c *Core) UpToDate() bool { return c.compiled != nil && c.compiling == nil && !c.dirty }

// Edges returns the newest status of each edge, by name.
func (c *Core) Edges() map[string]federation.SeenEdge { return c.seen }

// Answers returns the answers of the Envoys to the target.
func (c *Core) Answers() federation.Answers { return c.answers }

// Differs returns the newest revision of another replica that this one compiled to something else,
// or nil if there is none.
func (c *Core) Differs() *Difference { return c.differs }

// DeclaredPosition returns the position of the newest event that changed a Hold resource or one that
// becomes a setting, or the position from which the core continued.
func (c *Core) DeclaredPosition() ledger.Position { return c.declaredPosition }

// recorded takes a revision that was recorded, of this core or of another.
func (c *Core) recorded(r *federation.RevisionState) {
	if s := c.sent; s != nil && !r.Partial && s.Position == r.Position && s.Fingerprint == r.Fingerprint {
		c.revision(r.Revision, s)
	}
	c.followed = r.Revision
}

// revision notes that a compile became a revision.
func (c *Core) revision(revision uint64, from *Compiled) {
	c.good.revision(revision, from)
	if !from.observed.IsZero() {
		c.observedOf[revision], from.observed = from.observed, time.Time{}
	}
	for r := range c.observedOf {
		if r+maxWaiting < revision {
			delete(c.observedOf, r)
		}
	}
}

// proved returns the revision with which the source of an object was promoted
// that was on trial.
func (c *Core) proved(k ledger.ObjectKey) (uint64, bool) {
	if !c.UpToDate() {
		return 0, false
	}
	if r, ok := c.compiled.Report(k); ok && (r.State == projector.Rejected || r.State == projector.Held) {
		return 0, false
	}
	f := c.decided()
	target := f.Revision(f.Target.Revision)
	if target != nil && f.Promoted >= f.Target.Generation && target.Fingerprint == c.compiled.Fingerprint {
		return target.Revision, true // what is compiled now is what was proved
	}
	last := c.HeldVersions.Since(k)
	if o := c.Objects.Get(k); o != nil {
		last = o.Position
	}
	r := f.Revision(f.LastGood)
	if r == nil || last == 0 || r.Position < last || r.Position < f.LastObjectHold() || !r.HeldDigest.IsZero() {
		return 0, false
	}
	_, held := r.Held[k]
	_, kept := r.Kept[k]
	_, deferred := r.Deferred[k]
	return r.Revision, !held && !kept && !deferred
}

func (c *Core) log(level slog.Level, message string, attrs ...slog.Attr) {
	r := slog.NewRecord(c.now, level, message, 0)
	r.AddAttrs(append(attrs, slog.String("fleet", string(c.cfg.Name)))...)
	c.out.Log = append(c.out.Log, r)
}

func loader(l ledger.Reader) federation.Loader {
	return func(pos ledger.Position) (ledger.Event, error) { return ledger.EventAt(l, pos) }
}
