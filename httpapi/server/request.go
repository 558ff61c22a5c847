package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/access"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/projector/message"
)

func (s *server) registerRequests(api huma.API) {
	op := operation(httpapi.RightView, "request-history", http.MethodPost, httpapi.RequestHistoryPath, "The changes that altered what a request gets, newest first")
	huma.Register(api, op, func(ctx context.Context, p *struct{ Body httpapi.RequestHistoryCommand }) (*body[httpapi.List[httpapi.Event]], error) {
		list, err := s.requestHistory(ctx, p.Body)
		return &body[httpapi.List[httpapi.Event]]{list}, err
	})
	op = operation(httpapi.RightView, "request-blame", http.MethodPost, httpapi.RequestBlamePath, "The change that most probably made a request fail")
	huma.Register(api, op, func(ctx context.Context, p *struct{ Body httpapi.RequestBlameCommand }) (*body[httpapi.RequestBlame], error) {
		blame, err := s.blameRequest(ctx, p.Body)
		return &body[httpapi.RequestBlame]{blame}, err
	})
}

// withRequest calls use with the routing history of an HTTP request up to the position to (0 means now), and with the
// fleet's state, not narrowed to the caller. It compiles, so it first waits for a slot under the limit on plans.
func (s *server) withRequest(
	ctx context.Context, fleet string, about httpapi.AboutRequest, to ledger.Position, use func(*history.RequestHistory, hub.Inside) error,
) error {
	if err := about.Request.Validate(); err != nil {
		return httpapi.Problemf(http.StatusUnprocessableEntity, "%s", err)
	}
	var in hub.Inside
	if err := s.inspect(access.Unlimited(ctx), fleet, func(whole hub.Inside) { in = whole }); err != nil {
		return err
	}
	leave, err := s.limits.plans.await(ctx)
	if err != nil {
		return err
	}
	defer leave()

	q := history.RequestQuery{
		Requests: []explain.Request{about.Request}, Fleet: in.Fleet, To: in.State.Position, Base: s.Base, Stored: s.Snapshots.Get,
		Since: cmp.Or(about.Since, s.Now().Add(-time.Hour)),
	}
	if v := access.SightOf(ctx); v.Limited {
		q.Sees = v.Sees
	}
	if about.EitherScheme {
		q.Requests = []explain.Request{about.Request.WithTLS(), about.Request}
	}
	if to > 0 && to < q.To {
		then, err := history.Decisions(history.Within(ctx, s.Ledger), in.Fleet.Name, to, s.Base)
		if err != nil {
			return s.ledgerProblem(ctx, err)
		}
		q.Fleet, q.To = then.Fleet(in.Fleet.Name), to
	}
	h, err := history.OpenRequest(ctx, s.Ledger, q)
	if err == nil {
		err = use(h, in)
	}
	var problem huma.StatusError
	switch {
	case err == nil, errors.As(err, &problem):
		return err
	case ctx.Err() != nil:
		return httpapi.Problemf(http.StatusGatewayTimeout, "the history of the request could not be rebuilt in time; look less far back, with --since")
	case errors.Is(err, history.ErrNoMoment):
		return httpapi.Problemf(http.StatusNotFound, "%s", err)
	}
	return s.ledgerProblem(ctx, err)
}

func (s *server) requestHistory(ctx context.Context, c httpapi.RequestHistoryCommand) (httpapi.List[httpapi.Event], error) {
	out := httpapi.List[httpapi.Event]{Items: []httpapi.Event{}, Position: uint64(s.Ledger.Size()), Now: s.Now()}
	fleet, err := s.fleetOf(ctx, c.Fleet, c.Cluster)
	if err != nil {
		return out, err
	}
	to, _, err := historyParams{PageParam: PageParam{Continue: c.Continue}}.start(s.Ledger.Size())
	if err != nil {
		return out, err
	}
	if !c.Until.IsZero() {
		until, err := history.At(s.Ledger, c.Until)
		if err != nil {
			return out, s.ledgerProblem(ctx, err)
		}
		to = min(to, max(until, 1))
	}
	var steps []history.Step
	err = s.withRequest(ctx, fleet, c.AboutRequest, to, func(h *history.RequestHistory, _ hub.Inside) error {
		wanted := func(step history.Step) bool { return access.SightOf(ctx).SeesStep(step) && !step.At.Before(c.Since) }
		var rest ledger.Position
		if steps, rest, err = h.Steps(ctx, wanted, cmp.Or(c.Limit, newestPage)); err != nil || rest == 0 {
			return err
		}
		last, err := s.header(rest)
		if err == nil && !last.Time.Before(c.Since) {
			out.More, out.Continue, out.Back = true, continueAt(min(rest, to-1), 0), last.Time
		}
		return err
	})
	if err != nil {
		return out, err
	}
	// A change is a step in the first ring, and again in the last. The oldest has what the change did by itself.
	listed := map[string]bool{}
	for _, step := range slices.Backward(steps) {
		events, err := s.eventsOf(ctx, step)
		if err != nil {
			return out, s.ledgerProblem(ctx, err)
		}
		for _, e := range events {
			if id := strconv.FormatUint(e.Position, 10) + e.Object; !listed[id] {
				listed[id], e.Effect = true, new(access.SightOf(ctx).EffectOf(step))
				out.Items = append(out.Items, e)
			}
		}
	}
	slices.SortStableFunc(out.Items, func(a, b httpapi.Event) int { return cmp.Compare(b.Position, a.Position) })
	if err := s.outcomes(ctx, out.Items); err != nil {
		return out, err
	}
	return out, nil
}

// The types of the events that stand for a change without being recorded.
const (
	hiddenChange  = "change"
	upgradeChange = "upgrade"
)

// eventsOf returns the events behind one step in a request's history, with their changed fields. The changes that the caller
// may not see become a single placeholder event, which says only when they were served.
func (s *server) eventsOf(ctx context.Context, step history.Step) (events []httpapi.Event, err error) {
	sight, hidden := access.SightOf(ctx), false
	for _, c := range step.Changes {
		switch {
		case c.Object != (ledger.ObjectKey{}) && sight.Hides(c.Object):
			hidden = true
		case c.Kind == history.Upgraded:
			summary := fmt.Sprintf("of the hub, from %s to %s", c.Builds[0], c.Builds[1])
			events = append(events, httpapi.Event{Position: uint64(c.Position), Time: step.At, Cluster: ledger.InstallScope, Type: upgradeChange, Summary: message.Plain(summary)})
		default:
			recorded, err := s.recordedChange(ctx, sight, c)
			if err != nil {
				return nil, err
			}
			events = append(events, recorded...)
		}
	}
	events = access.Distinct(events, func(e httpapi.Event) string { return fmt.Sprint(e.Position, e.Object) })
	if hidden {
		events = append(events, httpapi.Event{Position: uint64(step.Position), Time: step.At, Type: hiddenChange, Summary: "of an object " + message.Elsewhere})
	}
	err = s.addFields(events)
	for i, e := range events {
		if inOtherCluster(ctx, e.Object) {
			events[i].Fields, events[i].MoreFields, events[i].GitRevision = nil, 0, ""
		}
	}
	return events, err
}

// recordedChange returns the ledger event of a change and, if a hold had kept the change back, that of the hold's release.
func (s *server) recordedChange(ctx context.Context, v access.Sight, c history.Change) ([]httpapi.Event, error) {
	e, err := s.header(c.Position)
	if err != nil {
		return nil, err
	}
	var events []httpapi.Event
	err = s.Index.Look(ctx, func(x *history.Index) error {
		if c.Kind == history.Edited && c.After == nil {
			c.Position, e, err = s.deletionOf(x, c.Object, c.Position)
			if err != nil {
				return err
			}
		}
		events = append(events, v.Event(x, c.Position, e))
		if c.Released == 0 {
			return nil
		}
		release, err := s.header(c.Released)
		events = append(events, v.Event(x, c.Released, release))
		return err
	})
	return events, err
}

// deletionOf returns an object's last deletion up to a position as a delete event, even if a full list only omitted it.
func (s *server) deletionOf(x *history.Index, k ledger.ObjectKey, to ledger.Position) (ledger.Position, ledger.Event, error) {
	found, err := s.Ledger.Newest([]ledger.ObjectKey{k}, to, 1)
	if err != nil {
		return 0, ledger.Event{}, err
	}
	pos := slices.Max(append(found, x.Dropped(k, to)))
	e, err := s.header(cmp.Or(pos, to))
	e.Type, e.Object, e.Data = ledger.ObjectDelete, k, nil
	return cmp.Or(pos, to), e, err
}

// header returns the ledger's event at pos, without its payload if that was dropped.
func (s *server) header(pos ledger.Position) (ledger.Event, error) {
	entry, err := ledger.EntryAt(s.Ledger, pos)
	if err != nil {
		return ledger.Event{}, err
	}
	return entry.Header()
}
