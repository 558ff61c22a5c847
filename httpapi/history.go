package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Limits for one search of the ledger.
const (
	historyChunk   = 500
	maxHistoryScan = 200_000 // events looked at for one answer
	heartbeat      = 15 * time.Second
)

// EventsParam has the parameters for selecting events that history and export share. Empty fields
// select everything. It is exported so that the OpenAPI document includes it.
type EventsParam struct {
	Object    string    `query:"object" maxLength:"1000" doc:"[cluster:]kind[.group][/namespace]/name, or a name; includes decisions about holds on the object"`
	Actor     string    `query:"actor" maxLength:"253" doc:"only actors whose name contains this text"`
	Cluster   string    `query:"cluster" maxLength:"63"`
	Namespace string    `query:"namespace" maxLength:"253" doc:"only objects in this namespace, and holds on them"`
	Type      string    `query:"type" maxLength:"63" doc:"put, delete, sync-begin, …, or a decision's name"`
	Changes   bool      `query:"changes" doc:"only object changes and operators' decisions"`
	Since     time.Time `query:"since" doc:"RFC 3339"`
	Until     time.Time `query:"until" doc:"RFC 3339"`
}

// historyParams select events to be told of.
type historyParams struct {
	EventsParam
	PageParam
	Before uint64 `query:"before" doc:"only events before this position"`
	Scan   int    `query:"scan" minimum:"1" maximum:"200000" doc:"after examining about this many events, return what was found, with back and continue; defaults to 200000"`
	Fields bool   `query:"fields" doc:"add the changed fields to each put"`
	Watch  bool   `query:"watch" doc:"stream server-sent events, oldest first"`
}

// selector is EventsParam ready for use.
type selector struct {
	EventsParam
	object objectMatch
	search search // applies to history only
	scan   int    // likewise; 0 means maxHistoryScan
	sight  sight
}

func (p EventsParam) selector(ctx context.Context) (selector, error) {
	s := selector{EventsParam: p, sight: sightOf(ctx)}
	err := CheckEventType(p.Type)
	if err == nil && p.Object != "" {
		s.object, err = parseMatch(p.Object)
	}
	if err != nil {
		return s, statusError(err)
	}
	return s, nil
}

// ofObjects reports whether only events about some objects are asked for, or may be seen.
func (s selector) ofObjects() bool {
	return s.Object+s.Namespace != "" || s.sight.limited
}

// indexed reports whether what is asked for is found by the index: the newest events
// are found without.
func (s selector) indexed() bool {
	return s.ofObjects() || s.Cluster != "" || !s.Since.IsZero() || !s.Until.IsZero()
}

// hasObject reports whether an object is asked for.
func (s selector) hasObject(k ledger.ObjectKey) bool {
	within := objectMatch{cluster: s.Cluster, namespace: s.Namespace}
	return s.sight.has(k) && within.match(k) && s.object.match(k)
}

// frozen says which freezes are asked for: those of the namespace, where that is all that is asked for. A caller with
// a limited view gets those that affect them.
func (s selector) frozen(f federation.Scope) bool {
	otherCluster := s.Cluster != "" && f.Cluster != "" && string(f.Cluster) != s.Cluster
	if s.Object != "" || otherCluster || !s.sight.overlaps(f) {
		return false
	}
	if s.Namespace == "" {
		return s.sight.limited
	}
	return f.Namespace == s.Namespace
}

// match reports whether an event is asked for. x is nil for what is not indexed.
func (s selector) match(x *history.Index, pos ledger.Position, e ledger.Event) bool {
	switch {
	case s.Type != "" && s.Type != typeWord(e.Type),
		s.Changes && slices.Contains(machinery, typeWord(e.Type)),
		!s.Since.IsZero() && e.Time.Before(s.Since), !s.Until.IsZero() && e.Time.After(s.Until),
		s.Actor != "" && !strings.Contains(strings.ToLower(e.Actor.Name), strings.ToLower(s.Actor)):
		return false
	case len(s.search.words) > 0 && !s.search.finds(s.sight.event(x, pos, e)):
		return false
	case !s.ofObjects() && (s.Cluster == "" || s.Cluster == string(e.ID.Cluster)):
		return true
	}
	freeze, ok := x.Scope(pos)
	return ok && s.frozen(freeze) || slices.ContainsFunc(x.About(pos, e), s.hasObject)
}

func (s *server) registerHistory(api huma.API) {
	op := operation(rightView, "history", http.MethodGet, "/v1/history", "What was recorded, newest first")
	schema := api.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[List[Event]](), true, "Events")
	event := api.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[Event](), true, "Event")
	op.Responses = map[string]*huma.Response{"200": {
		Description: "Events; with watch a stream in which the data of each message is one Event",
		Content:     map[string]*huma.MediaType{"application/json": {Schema: schema}, "text/event-stream": {Schema: eventSchema(event)}},
	}}
	huma.Register(api, op, func(ctx context.Context, p *historyParams) (*huma.StreamResponse, error) {
		sel, err := p.selector(ctx)
		if err != nil {
			return nil, err
		}
		sel.search, sel.scan = p.search(), p.Scan
		pos := s.Ledger.Size()
		from, skip, err := p.start(pos)
		if err != nil {
			return nil, err
		}
		list, err := s.backward(ctx, sel, from, skip, cmp.Or(p.Limit, newestPage))
		list.Position = uint64(pos)
		if err == nil && p.Fields {
			err = s.addFields(list.Items)
		}
		if err != nil {
			return nil, s.ledgerProblem(ctx, err)
		}
		if len(list.Items) == 0 && sel.object.name != "" && !p.Watch {
			if _, err := s.resolve(ctx, "", p.Object, objectMatch{}.match); err != nil {
				return nil, err
			}
		}
		if p.Watch {
			return s.stream(func(ctx context.Context, send sender) error { return s.follow(ctx, sel, pos, list.Items, send) }), nil
		}
		if err := s.outcomes(ctx, list.Items); err != nil {
			return nil, err
		}
		list.Items, err = s.mergeCopies(ctx, sel, list.Items)
		if err != nil {
			return nil, s.ledgerProblem(ctx, err)
		}
		answer, err := s.redactorFor(ctx).answer(list)
		if err != nil {
			return nil, err
		}
		return &huma.StreamResponse{Body: func(c huma.Context) {
			c.SetHeader("Content-Type", "application/json")
			_ = json.NewEncoder(c.BodyWriter()).Encode(answer) // the client is gone
		}}, nil
	})
}

// start returns the position at which the page begins, and how many of the events there were on earlier pages.
func (p historyParams) start(newest ledger.Position) (from ledger.Position, skip int, err error) {
	if p.Watch && (p.Continue != "" || p.Before > 0) {
		return 0, 0, huma.Error422UnprocessableEntity("watch begins with the newest events: it takes neither continue nor before")
	}
	if p.Continue == "" && p.Before > 0 {
		return min(newest, ledger.Position(p.Before-1)), 0, nil
	}
	if p.Continue == "" {
		return newest, 0, nil
	}
	c, err := p.cursor()
	pos, wrong := strconv.ParseUint(string(c.Place), 10, 64)
	if err != nil || wrong != nil {
		return 0, 0, errContinue
	}
	return min(newest, ledger.Position(pos)), c.Skip, nil
}

// continueAt returns the token for a page of history that begins at a position, after some of the events there.
func continueAt(pos ledger.Position, skip int) string {
	return cursor{Place: strconv.AppendUint(nil, uint64(pos), 10), Skip: skip}.token()
}

func (s *server) ledgerProblem(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, ledger.ErrDropped):
		return huma.Error409Conflict(err.Error())
	case errors.Is(err, history.ErrIndexing):
		return huma.Error503ServiceUnavailable(err.Error() + "; try again in a few seconds")
	}
	s.Logger.ErrorContext(ctx, "the ledger cannot be read for the API", slog.Any("err", err))
	return huma.Error500InternalServerError(fmt.Sprintf("%v; run chancery verify", err))
}

// indexPatience is how long the newest events wait for an index that is still being made.
const indexPatience = time.Second

// look lends the index. It is nil if it is still being made and the newest events are asked for, which
// are found without.
func (s *server) look(ctx context.Context, sel selector, use func(*history.Index) error) error {
	if sel.indexed() {
		return s.Index.Look(ctx, use)
	}
	soon, cancel := context.WithTimeout(ctx, indexPatience)
	defer cancel()
	if err := s.Index.Look(soon, use); !errors.Is(err, history.ErrIndexing) || ctx.Err() != nil {
		return err
	}
	return use(nil)
}

// withDeletions returns an event and the deletions that follow from it: those of objects that a full list no
// longer had. x may be nil.
func withDeletions(x *history.Index, pos ledger.Position, e ledger.Event) []ledger.Event {
	out := []ledger.Event{e}
	if x == nil || e.Type != ledger.SyncEnd {
		return out
	}
	for _, k := range x.Gone(pos) {
		deleted := e
		deleted.Type, deleted.Object, deleted.Data = ledger.ObjectDelete, k, nil
		out = append(out, deleted)
	}
	return out
}

// backward returns the newest events up to a position that match, newest first. It leaves out skip of those at the position.
func (s *server) backward(ctx context.Context, sel selector, pos ledger.Position, skip, limit int) (List[Event], error) {
	out := List[Event]{Items: []Event{}, Position: uint64(pos), Now: s.Now()}
	look := lookback{server: s, selector: sel, batch: min(limit+1, historyChunk)}
	if sel.ofObjects() {
		if err := s.Index.Look(ctx, func(x *history.Index) error {
			look.keys, look.others = x.Select(sel.hasObject, sel.frozen)
			return nil
		}); err != nil {
			return out, err
		}
	}
	for to, read := pos, 0; to > 0; {
		entries, next, err := look.back(ctx, to)
		if err != nil {
			return out, err
		}
		err = s.look(ctx, sel, func(x *history.Index) error {
			for _, entry := range slices.Backward(entries) {
				e, err := entry.Header()
				if err != nil {
					return fmt.Errorf("event %d: %w", entry.Position, err)
				}
				out.Back = e.Time
				passed := 0 // matching events at this position
				for _, e := range slices.Backward(withDeletions(x, entry.Position, e)) {
					if !sel.match(x, entry.Position, e) {
						continue
					}
					if len(out.Items) == limit {
						out.More, out.Continue = true, continueAt(entry.Position, passed)
						return nil
					}
					passed++
					if entry.Position != pos || passed > skip {
						out.Items = append(out.Items, sel.sight.event(x, entry.Position, e))
					}
				}
			}
			return nil
		})
		if err != nil || out.More {
			out.Back = time.Time{}
			return out, err
		}
		to = next
		if read += len(entries); read >= cmp.Or(sel.scan, maxHistoryScan) && to > 0 {
			out.More, out.Continue = true, continueAt(to, 0)
			return out, nil
		}
	}
	out.Back = time.Time{}
	return out, nil
}

// lookback reads events backwards, without those that cannot match.
type lookback struct {
	*server
	selector
	batch  int
	keys   []ledger.ObjectKey // of which events are asked for; others are more events about them
	others []ledger.Position
}

// back returns some entries up to a position in order, and the position before the
// first that was looked at.
func (l lookback) back(ctx context.Context, to ledger.Position) (out []ledger.Entry, next ledger.Position, err error) {
	if !l.ofObjects() {
		from, last := ledger.Position(1), to
		if err := l.look(ctx, l.selector, func(x *history.Index) error {
			if x != nil {
				from, last = x.Before(to, l.Cluster, l.Since, l.Until)
			}
			return ctx.Err()
		}); err != nil || last == 0 {
			return nil, 0, err
		}
		if last >= from+historyChunk {
			from = last - historyChunk + 1
		}
		out, err = l.read(from, last)
		return out, from - 1, err
	}
	if err := ctx.Err(); err != nil {
		return nil, 0, err
	}
	at, err := l.Ledger.Newest(l.keys, to, l.batch)
	if err != nil {
		return nil, 0, err
	}
	if len(at) == l.batch {
		next = at[len(at)-1] - 1
	}
	for _, pos := range l.others {
		if pos > next && pos <= to {
			at = append(at, pos)
		}
	}
	slices.Sort(at)
	for _, pos := range slices.Compact(at) {
		entries, err := l.read(pos, pos)
		if err != nil {
			return nil, 0, err
		}
		out = append(out, entries...)
	}
	return out, next, nil
}

// read returns the entries from..to; one read may end early when they are large.
func (s *server) read(from, to ledger.Position) ([]ledger.Entry, error) {
	var out []ledger.Entry
	for from <= to {
		entries, err := s.Ledger.Read(from, int(to-from+1))
		if err != nil {
			return nil, err
		}
		if len(entries) == 0 {
			return nil, fmt.Errorf("event %d cannot be read", from)
		}
		out = append(out, entries...)
		from += ledger.Position(len(entries))
	}
	return out, nil
}

// follow sends what is there, oldest first, and then what comes.
func (s *server) follow(ctx context.Context, sel selector, pos ledger.Position, first []Event, send sender) error {
	for _, e := range slices.Backward(first) {
		if err := send("event", strconv.FormatUint(e.Position, 10), e); err != nil {
			return err
		}
	}
	beat := time.NewTicker(heartbeat)
	defer beat.Stop()
	for {
		updated := s.Ledger.Updated()
		for size := s.Ledger.Size(); pos < size; {
			entries, err := s.Ledger.Read(pos+1, historyChunk)
			if err != nil {
				return err
			}
			if len(entries) == 0 {
				break
			}
			var found []Event
			if err := s.look(ctx, sel, func(x *history.Index) error {
				for _, entry := range entries {
					e, err := entry.Header()
					if err != nil {
						return fmt.Errorf("event %d: %w", entry.Position, err)
					}
					pos = entry.Position
					for _, e := range withDeletions(x, pos, e) {
						if sel.match(x, pos, e) {
							found = append(found, sel.sight.event(x, pos, e))
						}
					}
				}
				return nil
			}); err != nil {
				return err
			}
			for _, e := range found {
				if err := send("event", strconv.FormatUint(e.Position, 10), e); err != nil {
					return err
				}
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-updated:
		case <-beat.C:
			if err := send("", "", nil); err != nil {
				return err
			}
		}
	}
}

// EventTypes lists the names of event types in the API. The name of a type that this build does not
// know has a dot in it.
var EventTypes = append([]string{"put", "delete", "too-large", "sync-begin", "sync-page", "sync-end", "findings"}, federation.DecisionNames()...)

// machinery are the types of events that follow from others, or from the start of a part.
var machinery = []string{
	"sync-begin", "sync-page", "sync-end", "stream-begin", "term", federation.RevisionDecision, federation.ValidationDecision,
	projector.TargetDecision, federation.ResultDecision, federation.EdgeLogDecision, federation.OverridesDecision,
}

// outcomes adds to events, newest first, what became of them, which is not known of a ledger that
// nobody serves.
func (s *server) outcomes(ctx context.Context, events []Event) error {
	if _, stored := s.Hub.(*StoredHub); stored {
		return nil
	}
	changes, newer := make([]change, len(events)), map[string]uint64{}
	if err := s.look(ctx, selector{}, func(x *history.Index) error {
		for i, e := range events {
			c := change{Event: e, served: e.Position, next: newer[e.Object]}
			if e.Object != "" {
				newer[e.Object] = e.Position
				if err := c.key.UnmarshalText([]byte(e.Object)); err != nil {
					return err
				}
				c.cluster = c.key.Cluster
			}
			if e.Object != "" && c.next == 0 { // it may be on an earlier page, or not have been selected
				var err error
				c.next, err = s.nextVersion(c.key, e.Position)
				if err != nil {
					return err
				}
			}
			if x != nil && e.Object == "" {
				if about := x.About(ledger.Position(e.Position), ledger.Event{}); len(about) > 0 {
					c.key, c.cluster = about[0], about[0].Cluster // the objects of a decision go out together
				}
			}
			if x != nil && e.Type == "delete" {
				if at := uint64(x.Approved(c.key, ledger.Position(e.Position))); at > 0 && (c.next == 0 || at < c.next) {
					c.served = at
				}
			}
			changes[i] = c
		}
		return nil
	}); err != nil {
		return s.ledgerProblem(ctx, err)
	}
	return s.inspectAll(ctx, "", func(in hub.Inside) {
		l := in.Locator()
		for i, c := range changes {
			if c.fleet(in.State) != in.Fleet.Name {
				continue
			}
			switch {
			case c.Hold != "":
				events[i].Outcome = c.holdOutcome(in)
			case c.Object != "" && c.Type != "delete":
				events[i].Outcome = c.versionOutcome(l)
			default:
				events[i].Outcome = c.outcome(in).text
			}
		}
	})
}

// change is an event whose outcome is asked for.
type change struct {
	Event
	key     ledger.ObjectKey
	cluster ledger.ClusterName // of the objects that it is about; "" if it is about a fleet
	// served is the position from which on a revision has the change: that of the event, or of the
	// approval of a deletion.
	served uint64
	next   uint64 // position of the next change of the object, 0 if none is known
}

// fleet returns the fleet that the change is about.
func (c change) fleet(s *federation.State) ledger.FleetName {
	if c.cluster == "" && c.Scope != ledger.InstallScope {
		return ledger.FleetName(c.Scope)
	}
	return s.FleetOf(c.cluster)
}

// versionOutcome returns what became of a version at its time. Only while that is open does it say where the version is now.
func (c change) versionOutcome(l hub.Locator) string {
	pos := ledger.Position(c.Position)
	noted, unrecorded := l.Progress.Outcomes[pos]
	if !unrecorded {
		noted = l.Fleet.Revisions.OutcomeOf(pos, hub.MaxSearched)
	}
	if noted.State != "" {
		return noted.State
	}
	past := c.outcome(l.Inside)
	if r := l.Fleet.Revision(noted.Revision); r != nil && r.Served {
		past = servedIn(l.Inside, r)
	}
	if o := l.Objects.Get(c.key); o == nil || o.Position != pos {
		return past.text
	}
	now := newestOutcome(l, c.key)
	switch {
	case !l.InRevisions(c.key):
	case past.halted > 0 && now == string(projector.DeliveryHeld):
		return revisionName(l.Inside, past.halted) + " halted" // even if its ring has not left that revision yet
	case past.served > 0 && (now != string(projector.DeliveryWaiting) || !c.mayStillWait(l, past.served)):
		return past.text
	}
	return now
}

// mayStillWait reports whether a version may never have got requests, although a revision with it was served. It may need a
// change that no later revision has brought yet, or its own cluster may have been cut off before it came.
func (c change) mayStillWait(l hub.Locator, revision uint64) bool {
	if cutOff := l.CutOff(c.cluster); !cutOff.IsZero() {
		return cutOff.Before(c.Time)
	}
	// A rollout that brings it into service takes it out of the last ring, which then has a later revision.
	unchanged := revision == l.Fleet.LastServed || l.Progress.Where(c.key).Rollout != 0
	return unchanged && l.Silent(c.cluster).IsZero()
}

// outcome is how far revisions have taken a change.
type outcome struct {
	text   string
	served uint64 // the first revision with it that the last ring served, or 0
	halted uint64 // the revision in which its last rollout failed, or 0
}

// servedIn returns the outcome of a change in a revision that the last ring has served.
func servedIn(in hub.Inside, r *federation.RevisionState) outcome {
	state := " served"
	if r.Promoted {
		state = " promoted"
	}
	return outcome{text: revisionName(in, r.Revision) + state, served: r.Revision}
}

// newestOutcome returns where the newest version of an object is.
func newestOutcome(l hub.Locator, k ledger.ObjectKey) string {
	switch s := l.Where(k); {
	case s.State == projector.Ignored:
		return string(s.State)
	case s.Superseded():
		return "superseded"
	case s.Delivery != projector.DeliveryServed:
		return string(s.Delivery)
	case l.Promoted(k):
		return revisionName(l.Inside, s.Revision) + " promoted"
	default:
		return revisionName(l.Inside, s.Revision) + " served"
	}
}

// holdOutcome says whether a hold is in force. A freeze and the hold of a gate keep what is served, so no revision is theirs.
func (c change) holdOutcome(in hub.Inside) string {
	h := in.Fleet.Hold(c.Hold)
	if h == nil {
		return "ended"
	}
	if h.Kind == federation.Freeze || h.Authority == federation.OfGate {
		return "in force"
	}
	served := in.Fleet.Target.Revision == h.Revision // a pin makes no revision
	if h.Kind != federation.Pin {
		o := c.outcome(in)
		served = o.text == "" || o.served > 0
	}
	if !served {
		return "in force, not served yet"
	}
	return "in force"
}

// nextVersion returns the position of the first event about an object after a position. It is 0 if there is none, or if that is
// not among the newest maxVersions.
func (s *server) nextVersion(k ledger.ObjectKey, after uint64) (uint64, error) {
	at, err := s.Ledger.Newest([]ledger.ObjectKey{k}, s.Ledger.Size(), maxVersions)
	if i := slices.Index(at, ledger.Position(after)); i > 0 {
		return uint64(at[i-1]), err
	}
	return 0, err
}

// revisionName names a revision, with its fleet if there are several.
func revisionName(in hub.Inside, n uint64) string {
	if len(in.Views) > 1 {
		return fmt.Sprintf("r%d of %s", n, in.Fleet.Name)
	}
	return fmt.Sprintf("r%d", n)
}

// outcome returns what became of a deletion, a decision or an earlier version: the first revision with the change
// that all rings served, or else how far it came. It returns "" for an event that changes nothing that is served, or
// nothing yet. The hub ends a hold because of what is served, so that is no change either.
func (c change) outcome(in hub.Inside) (out outcome) {
	changes := []string{"put", "delete", federation.HoldDecision, federation.ReleaseDecision, projector.DeletionApprovalDecision}
	if !slices.Contains(changes, c.Type) || c.Type == federation.ReleaseDecision && c.BySource == federation.HubActor.Source {
		return out
	}
	if _, pending := in.Objects.Deletions().Get(c.key); pending && c.Type == "delete" && c.next == 0 {
		return outcome{text: "served until approved"}
	}
	if !in.Fleet.Revisions.Covers(ledger.Position(c.served)) {
		return out // too long ago
	}
	looked := 0
	for r := range in.Fleet.Revisions.Since(ledger.Position(c.served)) {
		o := in.Fleet.Revisions.OverrideOf(r.Revision, c.key)
		replaced := c.next > 0 && uint64(r.Position) >= c.next
		if looked++; looked > hub.MaxSearched || replaced && o.Reason != federation.Waiting {
			return cmp.Or(out, outcome{text: "replaced"})
		}
		// A ring may have this version in place of a newer one.
		lacks := o.Reason == federation.Waiting && (c.Type != "put" || uint64(o.Version.Position) != c.Position)
		held := c.Object != "" && (o.Reason == federation.Held || o.Reason == federation.Frozen)
		switch fate := in.Fleet.Fate(r); {
		case lacks, c.Object == "" && !r.Served && r.Ring != "": // what becomes of a ring's revision is up to other changes
		case c.Type == "delete" && (held || o.Kept.Position > 0):
			out = outcome{text: revisionName(in, r.Revision) + " still serves it"}
		case c.Object != "" && o.Kept.Position > 0:
			out = outcome{text: string(projector.DeliveryRejected)}
		case held:
			out = cmp.Or(out, outcome{text: string(projector.DeliveryHeld)})
		case r.Served:
			return servedIn(in, r)
		case fate == "halted", fate == "refused", fate == "targeted":
			out = outcome{text: revisionName(in, r.Revision) + " " + fate}
			if r.Halted {
				out.halted = r.Revision
			}
		}
	}
	if looked > 0 {
		return cmp.Or(out, outcome{text: string(projector.DeliveryWaiting)})
	}
	return out
}

// CheckEventType returns an error if an event type is invalid. "" is valid and means all types.
func CheckEventType(t string) error {
	if t == "" || strings.Contains(t, ".") || slices.Contains(EventTypes, t) {
		return nil
	}
	switch t {
	case "freeze", "rollback", "pin":
		return fmt.Errorf("a %s is recorded as a hold; use --type hold", t)
	case "unfreeze":
		return errors.New("the end of a freeze is recorded as a release; use --type release")
	}
	return fmt.Errorf("there are no events of type %q; there are %s", t, strings.Join(EventTypes, ", "))
}

// typeWord is the short name of an event's type.
func typeWord(t ledger.Type) string {
	if name := t.Decision(); slices.Contains(EventTypes, name) {
		return name
	}
	switch t {
	case ledger.ObjectPut:
		return "put"
	case ledger.ObjectDelete:
		return "delete"
	case ledger.ObjectTooLarge:
		return "too-large"
	case ledger.SyncBegin:
		return "sync-begin"
	case ledger.SyncPage:
		return "sync-page"
	case ledger.SyncEnd:
		return "sync-end"
	case ledger.ClusterFindings:
		return "findings"
	default:
		return string(t)
	}
}

func eventOf(pos ledger.Position, e ledger.Event) Event {
	v := Event{
		Position: uint64(pos), Time: e.Time, Cluster: string(e.ID.Cluster), Type: typeWord(e.Type), By: e.Actor.Name, BySource: e.Actor.Source, ID: e.ID.String(),
	}
	if e.Object != (ledger.ObjectKey{}) {
		v.Object, v.Digest, v.GitRevision = e.Object.String(), e.ObjectDigest.String(), history.GitRevision(e.Data)
		v.Trace = traceID(e.Trace)
	}
	if e.Type.IsDecision() {
		v.Scope = e.Subject[strings.LastIndexByte(e.Subject, '.')+1:]
		d, err := ledger.DecodeDecision(e.Data)
		if err != nil {
			v.Summary = "unreadable: " + err.Error()
			return v
		}
		v.Reason = d.Reason
		var hold struct{ ID string }
		if v.Type == federation.HoldDecision && json.Unmarshal(d.Body, &hold) == nil {
			v.Hold = hold.ID
		}
		switch v.Summary, err = federation.Describe(e.Type.Decision(), d.Body); {
		case err != nil:
			v.Summary = "unreadable: " + err.Error()
		case v.Summary == "":
			v.Summary = ofNewer
		}
		return v
	}
	v.Summary, v.Skipped = clusterSummary(e), e.Skipped
	if e.Skipped > 0 {
		v.Summary = strings.TrimPrefix(v.Summary+"; "+Skipped(e.Skipped), "; ")
	}
	return v
}

// traceID returns the ID of the trace in a W3C traceparent, or "" if it has none.
func traceID(traceparent string) string {
	const digits = 32
	fields := strings.Split(traceparent, "-")
	if len(fields) < 4 || len(fields[1]) != digits || strings.Trim(fields[1], "0123456789abcdef") != "" {
		return ""
	}
	return fields[1]
}

// Skipped says that n versions before an event were not recorded.
func Skipped(n int64) string { return Count(int(n), "earlier version") + " skipped" }

// clusterSummary says in a few words what a collector told.
func clusterSummary(e ledger.Event) string {
	switch e.Type {
	case ledger.ObjectPut:
		what := "changed"
		if e.PreviousDigest.IsZero() {
			what = "new"
		}
		if e.Data == nil {
			what += "; its content is no longer kept"
		}
		return what
	case ledger.SyncBegin:
		return fmt.Sprintf("epoch %d begins", e.ID.Epoch)
	case ledger.SyncEnd:
		var d ledger.SyncEndData
		if json.Unmarshal(e.Data, &d) == nil {
			return Count(d.Count, "object")
		}
	case ledger.SyncPage:
		var d ledger.SyncPageData
		if json.Unmarshal(e.Data, &d) == nil {
			return Count(len(d.Unchanged), "object") + " unchanged"
		}
	case ledger.ClusterFindings:
		var d ledger.FindingsData
		if json.Unmarshal(e.Data, &d) == nil {
			return findingsSummary(d)
		}
	case ledger.ObjectTooLarge:
		var d ledger.TooLargeData
		if json.Unmarshal(e.Data, &d) == nil {
			return fmt.Sprintf("%d bytes, too large to record", d.Bytes)
		}
	default:
		if !e.Type.IsKnown() {
			return ofNewer
		}
	}
	return ""
}

func findingsSummary(d ledger.FindingsData) string {
	summary := "all can be read"
	if len(d.Findings) > 0 {
		summary = fmt.Sprintf("%s; %s: %s", Count(len(d.Findings), "finding"), d.Findings[0].Where, d.Findings[0].Message)
	}
	if n := len(d.Throttled); n > 0 {
		summary = fmt.Sprintf("%s over the share, such as %q; %s", Count(n, "namespace"), d.Throttled[0], summary)
	}
	return summary
}

// ofNewer is said of an event of a type that this build does not know.
const ofNewer = "made by a newer chancery, ignored by this one"
