package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/cenkalti/backoff/v5"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
)

// The bounds on one resource.
const (
	pageSize   = 500     // objects in one answer of a plain list
	maxObjects = 200_000 // that are followed; more are an error
)

// Query selects the objects to follow: all objects of a resource, or some.
type Query struct {
	Resource  schema.GroupVersionResource
	Kind      string // kind of the objects; an answer about another kind is invalid
	Namespace string // "" means all namespaces, or a resource without namespaces
	// Name restricts the query to one object. A role that lists it in resourceNames is then
	// sufficient.
	Name   string
	Labels string // a label selector; "" means all
	Fields string // a field selector; "" means all
	// Large means that objects may have megabytes. A watch keeps three buffers as large as its largest object, so the one
	// that has streamed the initial objects is replaced.
	Large bool
}

func (q Query) options() metav1.ListOptions {
	o := metav1.ListOptions{LabelSelector: q.Labels, FieldSelector: q.Fields}
	if q.Name != "" {
		name := fields.OneTermEqualSelector("metadata.name", q.Name).String()
		o.FieldSelector = name
		if q.Fields != "" {
			o.FieldSelector = name + "," + q.Fields
		}
	}
	return o
}

// ID identifies an object within a resource.
type ID struct {
	Namespace string // "" for a cluster-scoped object
	Name      string
}

func (id ID) compare(o ID) int {
	return cmp.Or(cmp.Compare(id.Namespace, o.Namespace), cmp.Compare(id.Name, o.Name))
}

// Change is a change reported by Follow. It is applied as a whole.
type Change[T any] struct {
	// Full means that Put is the complete list. It may have nothing new.
	Full bool
	Put  []T // sorted by ID if Full is set
	// Delete lists objects that were deleted according to the API server.
	Delete []ID
	// State is the state of the resource from here on.
	State State
}

// Follow keeps up with a resource until ctx ends. It calls emit for every change, one call at a
// time. It calls read once for each version of an object, before it is known whether the list with
// the object is complete. read owns the object, and only its result is kept.
//
// The first call with Full comes as soon as there is a complete list. If that takes long, a call
// with a State other than Synced says why. It comes within the limits of Timing, by default after
// at most 90 s, so that nobody waits for ever. While emit blocks nothing is read; if the server
// closes the connection because of that, Follow requests a complete list again.
func Follow[T any](ctx context.Context, c *Client, q Query, t Timing, read func(*unstructured.Unstructured) T, emit func(Change[T])) {
	t = t.withDefaults()
	f := &follower[T]{
		Query: q, Timing: t, read: read, emit: emit, m: c.m, client: c.dyn.Resource(q.Resource),
		resource: qualified(q.Resource.Group, q.Resource.Resource), heard: time.Now(), audit: t.Relist,
	}
	if q.Namespace != "" {
		f.client = c.dyn.Resource(q.Resource).Namespace(q.Namespace)
	}
	f.log = c.log.With(slog.String("resource", f.resource))
	f.pause = backoff.NewExponentialBackOff()
	f.pause.InitialInterval, f.pause.MaxInterval = t.BackoffMin, t.BackoffMax
	f.m.unsync(f.resource, 1)
	f.run(ctx)
	if f.state.Health != Synced {
		f.m.unsync(f.resource, -1)
	}
}

// follower is the state of one Follow. One goroutine has it.
type follower[T any] struct {
	Query
	Timing
	client   dynamic.ResourceInterface
	resource string
	read     func(*unstructured.Unstructured) T
	emit     func(Change[T])
	m        meter
	log      *slog.Logger
	pause    *backoff.ExponentialBackOff

	state    State     // told last
	failures int       // since the last complete list
	failed   time.Time // the first of them
	unclear  string    // a problem that was seen once, and replaces the one that was told when it is seen again

	rv       string // of the last list, event or bookmark
	heard    time.Time
	listed   time.Time // when the last complete list was begun
	back     time.Time // when a list first said that the state went back; zero for not
	noStream time.Time // no stream of the initial objects is asked for before
	audit    time.Duration
	silences int // in a row, after which a list brought nothing new
	count    int // of objects, as far as was told

	watch  watch.Interface // goes on from rv; nil for none
	cancel context.CancelFunc
	opened time.Time
	asked  time.Duration // how long the watch may last
}

// mute is how many silences without news show that the server sends no bookmarks.
const mute = 2

func (f *follower[T]) run(ctx context.Context) {
	defer f.close()
	for ctx.Err() == nil {
		err := f.begin(ctx)
		if f.Large {
			f.close()
		}
		if err == nil {
			err = f.keepUp(ctx)
		}
		f.close()
		if ctx.Err() != nil {
			return
		}
		f.note(err)
		wait := f.pause.NextBackOff()
		if errors.Is(err, errAgain) {
			wait = rand.N(f.BackoffMin)
		}
		sleep(ctx, wait)
	}
}

func sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-t.C:
	}
}

// note takes what ended a list or a watch, and tells of it if it lasts.
func (f *follower[T]) note(err error) {
	if errors.Is(err, errAgain) {
		return
	}
	if f.failures++; f.failures == 1 {
		f.failed = time.Now()
	}
	s := stateOf(err, f.Query)
	s.Since = f.heard
	f.m.broke(f.resource, whyOf(err, s))
	// A server that has just started refuses what it will allow: who was let in is given Grace.
	definite := s.Health != Stale && f.failures > 1 && f.state.Health != Synced || errors.Is(err, errSilent) && f.state.Health == Synced
	if !definite && time.Since(f.failed) < f.Grace && time.Since(f.heard) < f.Stall {
		return
	}
	same := f.state.Health == s.Health && f.state.Problem == s.Problem
	if same || f.state.Health == s.Health && f.unclear != s.Problem {
		f.unclear = s.Problem
		return
	}
	f.log.Debug("cannot watch a resource", slog.String("problem", s.Problem), slog.Any("error", err))
	f.send(Change[T]{State: s})
}

func whyOf(err error, s State) string {
	switch {
	case errors.Is(err, errSilent):
		return "silent"
	case errors.Is(err, errGarbage):
		return "garbage"
	case errors.Is(err, errBack):
		return "back"
	}
	return s.Health.String()
}

func (f *follower[T]) send(c Change[T]) {
	if was, is := f.state.Health == Synced, c.State.Health == Synced; was != is {
		by := 1.0
		if is {
			by = -1
		}
		f.m.unsync(f.resource, by)
	}
	f.state = c.State
	f.emit(c)
}

// begin makes a complete list and tells it. Where that came as a stream, its watch stays open.
func (f *follower[T]) begin(ctx context.Context) error {
	started := time.Now()
	before := f.rv
	l, how, err := list[T]{}, "stream", errNoStream
	if !started.Before(f.noStream) {
		l, err = f.stream(ctx)
	}
	if without := err; errors.Is(err, errNoStream) {
		f.close()
		how = "pages"
		l, err = f.pages(ctx)
		if err == nil && !started.Before(f.noStream) {
			f.log.InfoContext(ctx, "cannot stream the initial objects; listing them in pages", slog.Any("error", without))
			f.noStream = started.Add(f.NoStream)
		}
	}
	if err != nil {
		return err
	}
	f.heard = time.Now()
	if older(l.rv, before) {
		// An answer from a server that lags would make what is new seem gone. A server that was restored says the
		// same again.
		if f.back.IsZero() {
			f.back = started
		}
		if started.Sub(f.back) < f.Confirm {
			return fmt.Errorf("%w, from resource version %s to %s", errBack, before, l.rv)
		}
		f.log.WarnContext(ctx, "the API server's state went back, as after a restore", slog.String("from", before), slog.String("to", l.rv))
	}
	if len(l.items) != f.count || slices.ContainsFunc(l.versions, func(v string) bool { return older(before, v) }) {
		f.silences = 0 // the watch had not told it
	}
	f.count = len(l.items)
	f.rv, f.listed, f.failures, f.back, f.unclear = l.rv, started, 0, time.Time{}, ""
	f.pause.Reset()
	f.m.list(f.resource, how)
	c := Change[T]{Full: true, Put: make([]T, 0, len(l.items)), State: State{Health: Synced, Since: f.state.Since}}
	if f.state.Health != Synced {
		c.State.Since = f.heard
	}
	for _, id := range slices.SortedFunc(maps.Keys(l.items), ID.compare) {
		c.Put = append(c.Put, l.items[id])
	}
	f.send(c)
	return nil
}

// list is a complete list.
type list[T any] struct {
	items    map[ID]T
	versions []string // the resource versions of objects
	rv       string
}

func (l *list[T]) put(id ID, rv string, item T) error {
	if l.items == nil {
		l.items = map[ID]T{}
	}
	l.items[id] = item
	if len(l.items) > maxObjects {
		return fmt.Errorf("%w: more than %d objects", errGarbage, maxObjects)
	}
	l.versions = append(l.versions, rv)
	return nil
}

// pages makes a plain list.
func (f *follower[T]) pages(ctx context.Context) (list[T], error) {
	var l list[T]
	opts := f.options()
	opts.Limit = pageSize
	for {
		page, err := f.page(ctx, opts)
		if expired(err) && opts.Continue != "" {
			l, opts.Continue, opts.Limit = list[T]{}, "", 0 // the next page is too old; all at once, then
			continue
		}
		if err != nil {
			return l, err
		}
		if l.rv == "" {
			l.rv = page.GetResourceVersion()
		}
		for i := range page.Items {
			o := &page.Items[i]
			if err := f.check(o); err != nil {
				return l, err
			}
			id, rv := ID{o.GetNamespace(), o.GetName()}, o.GetResourceVersion()
			if err := l.put(id, rv, f.read(o)); err != nil {
				return l, err
			}
		}
		if opts.Continue = page.GetContinue(); opts.Continue == "" {
			return l, nil
		}
	}
}

func (f *follower[T]) page(ctx context.Context, opts metav1.ListOptions) (*unstructured.UnstructuredList, error) {
	rctx, cancel := context.WithTimeout(ctx, f.Request)
	defer cancel()
	page, err := f.client.List(rctx, opts)
	switch {
	case err != nil && ctx.Err() == nil && errors.Is(rctx.Err(), context.DeadlineExceeded):
		return nil, fmt.Errorf("%w: no list within %s", errSilent, f.Request)
	case err != nil:
		return nil, senseOf(err)
	case page.GetKind() != f.Kind+"List" || page.GetAPIVersion() != f.Resource.GroupVersion().String():
		return nil, fmt.Errorf("%w: it lists a %s of %s", errGarbage, page.GetKind(), page.GetAPIVersion())
	case page.GetResourceVersion() == "":
		return nil, fmt.Errorf("%w: a list without a resource version", errGarbage)
	}
	return page, nil
}

// stream makes a list of the initial events of a watch, and leaves the watch open.
func (f *follower[T]) stream(ctx context.Context) (list[T], error) {
	var l list[T]
	opts := f.options()
	all := true
	opts.SendInitialEvents, opts.ResourceVersionMatch = &all, metav1.ResourceVersionMatchNotOlderThan
	if err := f.open(ctx, opts); err != nil {
		if s := stateOf(err, f.Query); s.Health == Stale && !apierrors.IsTooManyRequests(err) && ctx.Err() == nil {
			err = fmt.Errorf("%w: %w", errNoStream, err)
		}
		return l, err
	}
	limit := time.NewTimer(f.StreamMax)
	defer limit.Stop()
	idle := time.NewTimer(f.Stream)
	defer idle.Stop()
	for {
		var e watch.Event
		var ok bool
		select {
		case <-ctx.Done():
			return l, ctx.Err()
		case <-idle.C:
			return l, fmt.Errorf("%w: nothing was received for %s", errNoStream, f.Stream)
		case <-limit.C:
			return l, fmt.Errorf("%w: it did not end within %s", errNoStream, f.StreamMax)
		case e, ok = <-f.watch.ResultChan():
		}
		if !ok {
			return l, fmt.Errorf("%w: it broke off", errNoStream)
		}
		idle.Reset(f.Stream)
		o, err := f.event(e)
		if err != nil {
			if errors.Is(err, errGarbage) {
				err = fmt.Errorf("%w: %w", errNoStream, err)
			}
			return l, err
		}
		id, rv := ID{o.GetNamespace(), o.GetName()}, o.GetResourceVersion()
		switch {
		case e.Type == watch.Deleted:
			delete(l.items, id)
		case e.Type != watch.Bookmark:
			if err := l.put(id, rv, f.read(o)); err != nil {
				return l, err
			}
		case o.GetAnnotations()[metav1.InitialEventsAnnotationKey] == "true":
			l.rv = rv
			return l, nil
		}
	}
}

// open opens a watch.
func (f *follower[T]) open(ctx context.Context, opts metav1.ListOptions) error {
	f.close()
	f.asked = f.Watch*3/4 + rand.N(f.Watch/2)
	seconds := int64(max(f.asked/time.Second, 1))
	opts.TimeoutSeconds, opts.AllowWatchBookmarks = &seconds, true
	wctx, cancel := context.WithCancel(ctx)
	f.cancel = cancel
	late := time.AfterFunc(f.Request, cancel)
	w, err := f.client.Watch(wctx, opts)
	if !late.Stop() && ctx.Err() == nil {
		if err == nil {
			w.Stop()
		}
		return fmt.Errorf("%w: no watch within %s", errSilent, f.Request)
	}
	if err != nil {
		return senseOf(err)
	}
	f.watch, f.opened = w, time.Now()
	return nil
}

func (f *follower[T]) close() {
	if f.watch != nil {
		f.watch.Stop()
		f.watch = nil
	}
	if f.cancel != nil {
		f.cancel()
		f.cancel = nil
	}
}

// keepUp watches until a complete list is needed.
func (f *follower[T]) keepUp(ctx context.Context) error {
	var due time.Time // when a list is, because watches break off; zero for not
	for {
		if f.watch == nil {
			opts := f.options()
			opts.ResourceVersion = f.rv
			if err := f.open(ctx, opts); err != nil {
				return again(err)
			}
		}
		if err := f.consume(ctx, due); err != nil {
			return again(err)
		}
		if time.Since(f.opened) >= f.asked-5*time.Second {
			due, f.audit = time.Time{}, f.Relist
			f.pause.Reset()
			f.close()
			continue
		}
		// It broke off: the server may be another by now. Going on from the last resource version is right as long
		// as it is the same; whether it is, a list tells.
		lasted := time.Since(f.opened)
		f.close()
		f.m.broke(f.resource, "early")
		if lasted >= f.Relist {
			f.audit = f.Relist
		}
		if due = f.listed.Add(f.audit); !time.Now().Before(due) {
			f.audit = min(2*f.audit, 20*f.Relist)
			return fmt.Errorf("%w: the watch broke off after %s", errAgain, lasted)
		}
		if lasted < f.BackoffMax {
			sleep(ctx, f.pause.NextBackOff())
		}
	}
}

// again marks what only makes a list due.
func again(err error) error {
	if expired(err) {
		return fmt.Errorf("%w: %w", errAgain, err)
	}
	return err
}

func expired(err error) bool {
	return err != nil && (apierrors.IsResourceExpired(err) || apierrors.IsGone(err))
}

// consume tells what a watch says, until it ends, which is no error, or a list is due.
func (f *follower[T]) consume(ctx context.Context, due time.Time) error {
	asked := false // whether there is news
	last := time.Now()
	if f.silences >= mute && due.IsZero() {
		due = f.listed.Add(20 * f.Relist)
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		next := last.Add(f.Stall)
		if !asked {
			next = last.Add(f.Silence)
		}
		if f.silences >= mute {
			next = last.Add(time.Hour)
		}
		if !due.IsZero() && due.Before(next) {
			next = due
		}
		timer.Reset(time.Until(next))
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timer.C:
			now := time.Now()
			switch {
			case !due.IsZero() && !now.Before(due):
				f.audit = min(2*f.audit, 20*f.Relist)
				return fmt.Errorf("%w: watches broke off", errAgain)
			case f.silences >= mute || now.Before(next):
			case asked:
				f.silences++
				return fmt.Errorf("%w: nothing was received from a watch for %s", errSilent, f.Stall)
			default:
				asked = true
				current, err := f.probe(ctx)
				if err != nil {
					return err
				}
				if current == f.rv {
					last, f.heard, asked = now, now, false
				}
			}
		case e, ok := <-f.watch.ResultChan():
			if !ok {
				return nil
			}
			if err := f.onEvent(e); err != nil {
				return err
			}
			last, asked = time.Now(), false
		}
	}
}

func (f *follower[T]) onEvent(e watch.Event) error {
	o, err := f.event(e)
	if err != nil {
		return err
	}
	rv := o.GetResourceVersion()
	if older(rv, f.rv) {
		return fmt.Errorf("%w, from resource version %s to %s", errBack, f.rv, rv)
	}
	f.rv, f.heard = rv, time.Now()
	c := Change[T]{State: f.state}
	switch e.Type {
	case watch.Bookmark:
		f.silences = 0
		return nil
	case watch.Deleted:
		f.count--
		c.Delete = []ID{{o.GetNamespace(), o.GetName()}}
	default:
		if e.Type == watch.Added {
			f.count++
		}
		c.Put = []T{f.read(o)}
	}
	f.send(c)
	return nil
}

// probe returns the resource version that the server is at. That it is asked makes the server's cache catch up, and
// so a bookmark due on every watch.
func (f *follower[T]) probe(ctx context.Context) (string, error) {
	opts := f.options()
	opts.Limit = 1
	l, err := f.page(ctx, opts)
	if err != nil {
		return "", err
	}
	return l.GetResourceVersion(), nil
}

// event returns the object of an event that makes sense.
func (f *follower[T]) event(e watch.Event) (*unstructured.Unstructured, error) {
	if e.Type == watch.Error {
		return nil, senseOf(apierrors.FromObject(e.Object))
	}
	o, ok := e.Object.(*unstructured.Unstructured)
	if !ok {
		return nil, fmt.Errorf("%w: an event of a %T", errGarbage, e.Object)
	}
	switch e.Type { //nolint:exhaustive // watch.Error is above
	case watch.Bookmark:
		if o.GetResourceVersion() == "" {
			return nil, fmt.Errorf("%w: a bookmark without a resource version", errGarbage)
		}
		return o, nil
	case watch.Added, watch.Modified, watch.Deleted:
		return o, f.check(o)
	}
	return nil, fmt.Errorf("%w: an event of type %.40q", errGarbage, e.Type)
}

// check refuses an object that cannot be an answer to the query.
func (f *follower[T]) check(o *unstructured.Unstructured) error {
	switch {
	case o.Object == nil || o.GetKind() != f.Kind || o.GetAPIVersion() != f.Resource.GroupVersion().String():
		return fmt.Errorf("%w: an object of kind %.60q in version %.60q, not a %s", errGarbage, o.GetKind(), o.GetAPIVersion(), f.Kind)
	case o.GetName() == "" || o.GetResourceVersion() == "":
		return fmt.Errorf("%w: a %s without a name or a resource version", errGarbage, f.Kind)
	case f.Name != "" && o.GetName() != f.Name || f.Namespace != "" && o.GetNamespace() != f.Namespace:
		return fmt.Errorf("%w: it is about %s/%s", errGarbage, o.GetNamespace(), o.GetName())
	}
	return nil
}

// senseOf marks errors that are about what an answer says, not about whether there is one.
func senseOf(err error) error {
	if err == nil {
		return nil
	}
	status := apierrors.APIStatus(nil)
	if errors.As(err, &status) {
		s := status.Status()
		if s.Details == nil {
			return err
		}
		for _, c := range s.Details.Causes {
			if c.Type == "ClientWatchDecoding" || c.Type == metav1.CauseTypeUnexpectedServerResponse && s.Code < 400 {
				return fmt.Errorf("%w: %s", errGarbage, oneLine(s.Message))
			}
		}
		return err
	}
	if unreachable(err) {
		return err
	}
	return fmt.Errorf("%w: %s", errGarbage, oneLine(err.Error()))
}

// older reports whether resource version a is older than b. Versions that are no numbers cannot be compared.
func older(a, b string) bool {
	x, errA := strconv.ParseUint(a, 10, 64)
	y, errB := strconv.ParseUint(b, 10, 64)
	return errA == nil && errB == nil && x < y
}
