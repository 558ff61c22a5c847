package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Wait says what to wait for: an object, the effect of a decision, or else everything in the scope.
type Wait struct {
	Fleet     string `query:"fleet" maxLength:"63"`
	Cluster   string `query:"cluster" maxLength:"63"`
	Namespace string `query:"namespace" maxLength:"253"`
	Object    string `query:"object" maxLength:"1000" doc:"[cluster:]kind[.group][/namespace]/name, or a name"`
	Decision  uint64 `query:"decision" doc:"position of a hold or a release; wait for the objects that it is about"`
	Promoted  bool   `query:"promoted" doc:"wait until the versions count as good, too"`
	Position  uint64 `query:"position" doc:"do not wait for later changes; pass that of the previous answer. The default is the newest"`
	TimeoutMS int64  `query:"timeoutMs" minimum:"0" maximum:"20000" doc:"how long the server may wait; it may answer earlier"`
}

// WaitFiles has the versions of objects to wait for.
type WaitFiles struct {
	Objects []PlanObject `json:"objects" maxItems:"10000"`
}

// Arrival says whether what was waited for is served.
type Arrival struct {
	// Delivery is final unless it is "waiting".
	Delivery projector.Delivery `json:"delivery" enum:"served,waiting,held,rejected,inactive"`
	Message  string             `json:"message,omitempty" doc:"what is not served, and why"`
	Next     *Action            `json:"next,omitempty" doc:"what gets it served, or says more"`
	Object   string             `json:"object,omitempty" doc:"key of the object that is rejected or inactive"`
	Findings []Finding          `json:"findings,omitempty" doc:"errors and warnings of the named objects, if they are served; at most 50"`
	More     int                `json:"more,omitempty" doc:"number of further objects that are not served"`
	Position uint64             `json:"position,omitempty" doc:"later changes are not waited for; absent until everything is recorded"`
	Revision uint64             `json:"revision,omitempty" doc:"revision of the last ring, if a single fleet is concerned"`
	Envoys   int                `json:"envoys" doc:"number of connected Envoys"`
	Served   int                `json:"served" doc:"number of Envoys that keep up with their targets"`
}

// String returns the message for the command line. It may have several lines.
func (a Arrival) String() string {
	text := a.Next.After(a.Message)
	if a.Object != "" && fromFinding(a.Delivery) {
		text += "\nfor details, see chancery describe " + a.Object
	}
	if a.More > 0 {
		text += fmt.Sprintf("\n%s not served either; see chancery get objects", Count(a.More, "more object"))
	}
	return text
}

// Limits of waits.
const (
	// MaxWaitFiles is the size in bytes up to which the body of a wait is accepted.
	MaxWaitFiles = 2 << 20
	// maxWaitFindings bounds Arrival.Findings.
	maxWaitFindings = 50
	// A wait looks again when the hub has changed, but not more often than minLook. It looks every
	// maxLook in any case, because edges and collectors fall silent without an event.
	minLook, maxLook = 10 * time.Millisecond, time.Second

	waitPath = "/v1/wait"
)

func (s *server) registerWait(api huma.API) {
	huma.Register(api, operation(rightView, "wait", http.MethodGet, waitPath, "Wait until versions are served, or cannot be"),
		func(ctx context.Context, p *Wait) (*body[Arrival], error) { return s.wait(ctx, *p, nil) })
	op := operation(rightView, "wait-files", http.MethodPost, waitPath, "Wait until objects are recorded as given, and served")
	op.MaxBodyBytes = MaxWaitFiles
	huma.Register(api, op, func(ctx context.Context, p *struct {
		Wait
		Body WaitFiles
	},
	) (*body[Arrival], error) {
		return s.wait(ctx, p.Wait, p.Body.Objects)
	})
}

// Wait returns when versions are served or cannot be, and after w.TimeoutMS at the latest. With files, it
// first waits until their objects are recorded like that.
func (c *Client) Wait(ctx context.Context, w Wait, files []PlanObject) (out Arrival, err error) {
	q := values("fleet", w.Fleet, "cluster", w.Cluster, "namespace", w.Namespace, "object", w.Object)
	q.Set("decision", strconv.FormatUint(w.Decision, 10))
	q.Set("position", strconv.FormatUint(w.Position, 10))
	q.Set("promoted", strconv.FormatBool(w.Promoted))
	q.Set("timeoutMs", strconv.FormatInt(w.TimeoutMS, 10))
	if len(files) == 0 {
		return out, c.Get(ctx, waitPath, q, &out)
	}
	return out, c.Post(ctx, waitPath+"?"+q.Encode(), WaitFiles{files}, &out)
}

func (s *server) wait(ctx context.Context, p Wait, files []PlanObject) (*body[Arrival], error) {
	w, err := s.newWaiter(ctx, p, files)
	if err != nil {
		return nil, err
	}
	deadline := time.Now().Add(time.Duration(p.TimeoutMS) * time.Millisecond)
	if leave, err := s.limits.waits.try(ctx); err == nil {
		defer leave()
	} else {
		deadline = time.Now()
	}
	for {
		changed, began := s.Hub.Changed(), time.Now()
		var fleets []hub.Locator
		if err := s.inspectAll(ctx, p.Fleet, func(in hub.Inside) { fleets = append(fleets, in.Locator()) }); err != nil {
			return nil, err
		}
		a, err := w.look(fleets)
		if err != nil || a.Delivery != projector.DeliveryWaiting || !time.Now().Before(deadline) {
			return &body[Arrival]{a}, err
		}
		// A costly look is repeated less often, so that waits take a small share of the processor.
		next := time.Now().Add(min(max(minLook, 4*time.Since(began)), maxLook))
		select {
		case <-changed:
			time.Sleep(time.Until(next))
		case <-time.After(min(maxLook, time.Until(deadline))):
		case <-ctx.Done():
			return &body[Arrival]{a}, nil
		}
	}
}

func (s *server) newWaiter(ctx context.Context, p Wait, files []PlanObject) (*waiter, error) {
	if _, stored := s.Hub.(*StoredHub); stored {
		return nil, huma.Error422UnprocessableEntity("there is nothing to wait for: no hub is running")
	}
	w := &waiter{Wait: p, ledger: s.Ledger, scope: objectMatch{cluster: p.Cluster, namespace: p.Namespace}}
	if p.Object != "" {
		m, err := parseMatch(p.Object)
		switch {
		case err != nil:
			return nil, statusError(err)
		case m.name == "":
			return nil, statusError(WhichOne(p.Object))
		}
		w.wanted = append(w.wanted, &wanted{name: p.Object, match: m})
	}
	for _, o := range files {
		file, err := wantedFile(o)
		if err != nil {
			return nil, huma.Error422UnprocessableEntity(fmt.Sprintf("%s %s: %v", o.Kind, o.Name, err))
		}
		w.wanted = append(w.wanted, file)
	}
	if p.Decision == 0 {
		return w, nil
	}
	if len(w.wanted) > 0 {
		return nil, huma.Error422UnprocessableEntity("wait for a decision or for objects, not for both")
	}
	w.Position = p.Decision
	if ledger.Position(p.Decision) > s.Ledger.Size() {
		w.unrecorded = true
		return w, nil
	}
	// The decision may be about copies in other clusters. The waiter learns no more of an object than the caller may see.
	err := s.Index.Look(ctx, func(x *history.Index) error {
		w.decided = slices.DeleteFunc(slices.Clone(x.About(ledger.Position(p.Decision), ledger.Event{})), func(k ledger.ObjectKey) bool {
			return sightOf(ctx).lacks(k) && !sightOf(ctx).overlaps(federation.Scope{Namespace: k.Namespace})
		})
		if scope, ok := x.Scope(ledger.Position(p.Decision)); ok {
			w.scope, w.decided = objectMatch{cluster: string(scope.Cluster), namespace: scope.Namespace}, nil
		}
		return nil
	})
	if err != nil {
		return nil, s.ledgerProblem(ctx, err)
	}
	return w, nil
}
