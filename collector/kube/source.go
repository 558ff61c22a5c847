package kube

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/chancery-dev/chancery/api/chancery/v1alpha1"
	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/internal/fair"
	apiserver "github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/ledger"
)

// secretsWait is how long the first full list waits for Secrets once all other kinds have been read.
const secretsWait = 30 * time.Second

// maxDrain bounds how many waiting changes of followers are applied before an Update is emitted.
const maxDrain = 1000

// Options configure a Source.
type Options struct {
	Client     *apiserver.Client
	Normaliser collector.Normaliser
	Secrets    SecretAccess // "" means SecretsByName
	// ExtraFleet is the ambassador id of the further fleet that this source feeds, or "" for the cluster's first.
	ExtraFleet string
	// MaxWatches bounds the watches of Secrets and ConfigMaps that are referred to. 0 means 200 for SecretsByName, and
	// otherwise 2,000.
	MaxWatches int
	Timing     apiserver.Timing
	// DeferMax is how long an object waits at most for Secrets that it refers to and that have not
	// been read yet. 0 means 2 s.
	DeferMax time.Duration
	Auditor  Auditor      // nil means unknown
	Observer Observer     // nil means none
	Logger   *slog.Logger // nil means no logs
}

// Observer sees objects as the API server has them, also if only their status changes. Its methods are called from
// several goroutines, and must not block.
type Observer interface {
	// Observe takes a version of an object, in its canonical form and as it was read. It must not keep or modify u.
	Observe(o *collector.Object, u *unstructured.Unstructured)
	// Forget notes that the object with this UID was deleted. Its successor may have been observed already.
	Forget(k ledger.ObjectKey, uid string)
}

// Source makes a Kubernetes cluster the source of a collector.
type Source struct{ Options }

// NewSource returns a source for a cluster. The error names an invalid option.
func NewSource(o Options) (*Source, error) {
	o.Secrets, o.DeferMax = cmp.Or(o.Secrets, SecretsByName), cmp.Or(o.DeferMax, deferMax)
	if o.Secrets == SecretsByName {
		o.MaxWatches = cmp.Or(o.MaxWatches, maxNamed)
	}
	o.MaxWatches = cmp.Or(o.MaxWatches, maxNamespaces)
	switch {
	case o.Client == nil:
		return nil, fmt.Errorf("cluster of %s: Client is required", o.Normaliser.Cluster)
	case o.Secrets != SecretsByName && o.Secrets != SecretsByNamespace && o.Secrets != SecretsAll:
		return nil, fmt.Errorf("cluster of %s: unknown mode %q for watching Secrets; use %s, %s or %s",
			o.Normaliser.Cluster, o.Secrets, SecretsByName, SecretsByNamespace, SecretsAll)
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.Logger = o.Logger.With(slog.String("cluster", string(o.Normaliser.Cluster)))
	return &Source{o}, nil
}

// Run implements collector.Source. It watches the cluster until ctx ends. If the API server is
// unavailable, that is a finding, not an error. The first Update with Full comes when every kind
// has been read or has turned out to be unreadable, at most 2 min after the first kind was read.
func (s *Source) Run(ctx context.Context, emit func(collector.Update)) error {
	ctx, cancel := context.WithCancel(ctx)
	r := &run{
		Options: s.Options, ctx: ctx, emit: emit, in: make(chan func()),
		kinds: map[collector.GroupKind]*kind{}, secrets: map[watch]*stream{}, defined: map[string]definition{},
		refs: map[reference]int{}, deferred: map[ledger.ObjectKey]*deferred{}, deferTimer: time.NewTimer(time.Hour),
		pending: newPending(), names: newNames(), wake: time.NewTimer(time.Hour),
	}
	defer r.wake.Stop()
	defer r.deferTimer.Stop()
	defer r.followers.Wait()
	defer cancel()
	for _, gk := range collector.Kinds() {
		k := &kind{gk: gk, where: gk.String()}
		q, ok := builtin[gk]
		switch {
		case gk == secretKind && s.Secrets == SecretsAll:
			k.stream = r.start(k, secretQuery("", ""), nil)
		case gk == secretKind, gk == collector.ConfigMapKind:
		case ok:
			k.stream = r.start(k, q, nil)
		default:
			k.custom = true
		}
		r.kinds[gk] = k
	}
	follow(r, ctx, definitions, readDefinition, r.onDefinitions)
	r.loop()
	return nil
}

// run holds the state of one call of Source.Run. Only the goroutine of loop changes it.
type run struct {
	Options
	ctx       context.Context //nolint:containedctx // Run's own, for its followers
	emit      func(collector.Update)
	in        chan func() // the followers' changes, for loop to apply
	followers sync.WaitGroup

	kinds    map[collector.GroupKind]*kind
	secrets  map[watch]*stream     // of Secrets and ConfigMaps that are referred to
	defined  map[string]definition // by the definition's name
	defState apiserver.State
	defKnown bool // defined is complete, or was

	refs     map[reference]int  // how many objects of a namespace refer to a Secret
	refsOld  bool               // refs has changed since followSecrets last ran
	excess   []ledger.ObjectKey // Secrets that are not followed, because there are too many
	waitOver <-chan time.Time   // when the first list waits for Secrets no longer
	overdue  bool

	deferred   map[ledger.ObjectKey]*deferred // objects whose newest version waits for Secrets
	deferTimer *time.Timer                    // when to look at them again

	pending  pending
	names    names
	wake     *time.Timer // when deletes are due, and versions that wait for a name
	reported bool        // the first full list has been emitted
	report   collector.Report
}

// watch identifies a watch of Secrets or ConfigMaps: all of a namespace or, with SecretsByName, a single one.
type watch struct {
	kind collector.GroupKind
	apiserver.ID
}

// kind is one kind that is collected.
type kind struct {
	gk     collector.GroupKind
	where  string
	custom bool    // a CustomResourceDefinition defines it
	stream *stream // nil for Secrets that are not followed together, and where the kind does not exist
}

// stream holds the objects that one follower has read, and the state of its watch.
type stream struct {
	kind       *kind
	referenced bool // it is one of run.secrets
	query      apiserver.Query
	where      string
	cancel     context.CancelFunc
	begun      time.Time
	ended      bool // its remaining changes are ignored
	state      apiserver.State
	known      bool // a full list has arrived
	// objects has the last valid version of each object. unread says why the current version of some is invalid.
	objects map[apiserver.ID]*collector.Object
	unread  map[apiserver.ID]string
}

// found is the result of normalising one object that a follower has read.
type found struct {
	id     apiserver.ID
	object *collector.Object // nil if it cannot be normalised
	why    string
}

// follow runs a follower whose changes loop applies.
func follow[T any](r *run, ctx context.Context, q apiserver.Query, read func(*unstructured.Unstructured) T, apply func(apiserver.Change[T])) { //nolint:revive // a method cannot have a type parameter
	r.followers.Go(func() {
		apiserver.Follow(ctx, r.Client, q, r.Timing, read, func(c apiserver.Change[T]) {
			select {
			case r.in <- func() { apply(c) }:
			case <-ctx.Done():
			}
		})
	})
}

// start starts a follower for a query, and returns its stream. If before is not nil, the new stream takes over its objects
// and ends it.
func (r *run) start(k *kind, q apiserver.Query, before *stream) *stream {
	ctx, cancel := context.WithCancel(r.ctx)
	s := &stream{kind: k, query: q, where: k.where, cancel: cancel, begun: time.Now(), objects: map[apiserver.ID]*collector.Object{}, unread: map[apiserver.ID]string{}}
	if before != nil {
		s.objects, s.unread, s.known = before.objects, before.unread, before.known
		before.end()
	}
	onDemand := k.gk == secretKind || k.gk == collector.ConfigMapKind
	s.referenced = onDemand && q.Namespace != ""
	if s.referenced {
		s.where = within(k.gk.Kind, q.Namespace)
	}
	byNamespace := s.referenced || k.gk == secretKind
	read := func(o *unstructured.Unstructured) found {
		f := found{id: apiserver.ID{Namespace: o.GetNamespace(), Name: o.GetName()}}
		at := k.where
		if byNamespace {
			at = within(k.gk.Kind, f.id.Namespace)
		}
		var err error
		if f.object, err = r.Normaliser.Normalise(o.Object, at, ""); err != nil {
			f.why = err.Error()
		}
		if f.object != nil && r.Observer != nil {
			r.Observer.Observe(f.object, o)
		}
		return f
	}
	// A Hold, a Fleet or a HostClaim is for one fleet. A policy is for whichever serves its targets.
	if k.gk.Group == v1alpha1.GroupVersion.Group && slices.Contains([]string{v1alpha1.HoldKind, v1alpha1.FleetKind, v1alpha1.HostClaimKind}, k.gk.Kind) {
		q.Labels = v1alpha1.SelectorFor(r.ExtraFleet)
	}
	follow(r, ctx, q, read, func(c apiserver.Change[found]) { r.onObjects(s, c) })
	return s
}

func (s *stream) end() {
	s.ended = true
	s.cancel()
}

// within returns the Where of the Secrets or the ConfigMaps in a namespace, such as "Secret/shop".
func within(kind, namespace string) string { return kind + "/" + namespace }

func (r *run) loop() {
	for {
		select {
		case <-r.ctx.Done():
			return
		case f := <-r.in:
			f()
			r.drain()
		case <-r.wake.C:
		case <-r.deferTimer.C:
		case <-r.waitOver:
			r.overdue = true
		}
		r.followSecrets()
		r.releaseDeferred()
		r.followSecrets() // the versions that were just replaced need their Secrets no longer
		r.flush()
	}
}

func (r *run) drain() {
	for range maxDrain {
		select {
		case f := <-r.in:
			f()
		default:
			return
		}
	}
}

// onDefinitions applies a change of the CustomResourceDefinitions: it starts or stops watching each kind that appears,
// disappears or changes its stored version.
func (r *run) onDefinitions(c apiserver.Change[definition]) {
	r.defState = c.State
	if c.Full {
		clear(r.defined)
		r.defKnown = true
	}
	for _, d := range c.Put {
		r.defined[d.id] = d
	}
	for _, id := range c.Delete {
		delete(r.defined, id.Name)
	}
	if !r.defKnown {
		return
	}
	now := map[collector.GroupKind]definition{}
	for _, d := range r.defined {
		if d.established {
			now[d.kind] = d
		}
	}
	for gk, k := range r.kinds {
		if !k.custom {
			continue
		}
		d, exists := now[gk]
		switch {
		case exists && (k.stream == nil || k.stream.query != d.query):
			r.Logger.Info("following a kind", slog.String("kind", k.where), slog.String("version", d.query.Resource.Version))
			k.stream = r.start(k, d.query, k.stream)
		case !exists && k.stream != nil:
			r.Logger.Info("a kind was removed with its definition", slog.String("kind", k.where))
			k.stream.end()
			for id := range k.stream.objects {
				r.remove(k.stream, id)
			}
			r.pending.scope[gk] = true
			k.stream = nil
		}
	}
}

// onObjects applies a follower's change to its stream, and queues the puts and deletes for the next Update.
func (r *run) onObjects(s *stream, c apiserver.Change[found]) {
	if s.ended {
		return
	}
	s.state = c.State
	there := map[apiserver.ID]bool{}
	for _, f := range c.Put {
		if c.Full {
			there[f.id] = true
		}
		r.put(s, f)
	}
	for _, id := range c.Delete {
		r.remove(s, id)
	}
	if !c.Full {
		return
	}
	gone := false
	for id := range s.objects {
		if !there[id] {
			gone = true
			r.remove(s, id)
		}
	}
	for id := range s.unread {
		if !there[id] {
			delete(s.unread, id)
		}
	}
	// Only a first list, or one that lacks objects, is reported as a full list. Otherwise each restart of the API server
	// would put a list of everything into the ledger.
	if (!s.known || gone) && !s.referenced {
		r.pending.scope[s.kind.gk] = true
	}
	s.known = true
}

func (r *run) put(s *stream, f found) {
	if f.object == nil {
		s.unread[f.id] = f.why
		return
	}
	delete(s.unread, f.id)
	old := s.objects[f.id]
	if old != nil && old.Digest == f.object.Digest && old.Facts == f.object.Facts {
		return
	}
	s.objects[f.id] = f.object
	r.changedBy(f.object, old)
	key, reported := f.object.Key, old
	r.refer(f.object, +1)
	if h := r.deferred[key]; h != nil {
		r.refer(h.object, -1)
		reported = h.reported
	} else if was := r.pending.deletes[key].reported; was != nil {
		reported = was // it was created again before its deletion was reported
		r.refer(was, +1)
	}
	if r.deferForSecrets(f.object, reported) {
		delete(r.pending.deletes, key)
		return
	}
	delete(r.deferred, key)
	if reported != nil {
		r.refer(reported, -1)
	}
	r.pending.putOne(f.object)
}

func (r *run) remove(s *stream, id apiserver.ID) {
	delete(s.unread, id)
	old := s.objects[id]
	if old == nil {
		// No version of it was valid, but the ledger may have one from an earlier run.
		gk := s.kind.gk
		r.pending.deleteOne(ledger.ObjectKey{Cluster: r.Normaliser.Cluster, Group: gk.Group, Kind: gk.Kind, Namespace: id.Namespace, Name: id.Name}, gone{})
		return
	}
	delete(s.objects, id)
	if r.Observer != nil {
		r.Observer.Forget(old.Key, old.Facts.UID)
	}
	delete(r.names.missing, old.Key)
	r.refer(old, -1)
	reported := old
	if h := r.deferred[old.Key]; h != nil {
		if reported = h.reported; reported != nil {
			r.refer(reported, -1)
		}
		delete(r.deferred, old.Key)
	}
	r.pending.deleteOne(old.Key, gone{reported: reported, uid: old.Facts.UID})
}

// reference is a Secret or a ConfigMap with a namespace whose objects refer to it.
type reference struct {
	from   string
	secret ledger.ObjectKey
}

func (r *run) refer(o *collector.Object, by int) {
	for _, k := range o.SecretRefs {
		if r.inOwnStream(k) {
			continue
		}
		ref := reference{from: o.Key.Namespace, secret: k}
		r.refs[ref] += by
		if r.refs[ref] == 0 {
			delete(r.refs, ref)
		}
		r.refsOld = true
	}
}

// followSecrets starts and stops watches so that the Secrets and ConfigMaps that objects refer to are followed, up to
// MaxWatches.
func (r *run) followSecrets() {
	if !r.refsOld {
		return
	}
	r.refsOld, r.excess = false, nil
	want := map[watch]bool{}
	for _, k := range r.referenced() {
		id := r.secretStream(k)
		if !want[id] && len(want) >= r.MaxWatches {
			r.excess = append(r.excess, k)
			continue
		}
		want[id] = true
		if r.secrets[id] == nil {
			r.secrets[id] = r.start(r.kinds[id.kind], id.query(), nil)
		}
	}
	for id, s := range r.secrets {
		if !want[id] {
			s.end()
			for o := range s.objects {
				r.remove(s, o) // the ledger keeps a Secret that is in excess, because it is reported as unknown
			}
			delete(r.secrets, id)
		}
	}
}

// referenced returns each Secret that is referred to once, in the order in which they get a watch.
// The namespaces that refer to them take turns, so that none can use up the watches of another.
// Within a namespace, the Secrets that have a watch come first.
func (r *run) referenced() []ledger.ObjectKey {
	var watched, others []reference
	for ref := range r.refs {
		if r.secrets[r.secretStream(ref.secret)] != nil {
			watched = append(watched, ref)
		} else {
			others = append(others, ref)
		}
	}
	var turns fair.Queue[ledger.ObjectKey]
	for _, refs := range [][]reference{watched, others} {
		slices.SortFunc(refs, func(a, b reference) int { return cmp.Or(cmp.Compare(a.from, b.from), a.secret.Compare(b.secret)) })
		for _, ref := range refs {
			turns.Push(ref.from, ref.secret)
		}
	}
	var keys []ledger.ObjectKey
	seen := map[ledger.ObjectKey]bool{}
	for turns.Len() > 0 {
		if k := turns.Pop(); !seen[k] {
			seen[k] = true
			keys = append(keys, k)
		}
	}
	return keys
}

func (r *run) secretStream(k ledger.ObjectKey) watch {
	w := watch{collector.GroupKind{Kind: k.Kind}, apiserver.ID{Namespace: k.Namespace}}
	if r.Secrets == SecretsByName {
		w.Name = k.Name
	}
	return w
}

// inOwnStream reports whether an object that is referred to is followed anyway, by the stream of its kind.
func (r *run) inOwnStream(k ledger.ObjectKey) bool {
	gk := collector.GroupKind{Kind: k.Kind}
	return gk == secretKind && r.Secrets == SecretsAll
}

func (w watch) query() apiserver.Query {
	if w.kind == secretKind {
		return secretQuery(w.Namespace, w.Name)
	}
	return configMapQuery(w.Namespace, w.Name)
}
