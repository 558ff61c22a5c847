package server

import (
	"cmp"
	"context"
	"crypto/x509"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/health"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/federation/query"
	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/access"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

func (s *server) blameRequest(ctx context.Context, c httpapi.RequestBlameCommand) (httpapi.RequestBlame, error) {
	var out httpapi.RequestBlame
	fleet, err := s.fleetOf(ctx, c.Fleet, c.Cluster)
	if err != nil {
		return out, err
	}
	var good history.Point
	if c.Good != "" {
		if _, good, err = s.parseMoment(access.Unlimited(ctx), fleet, c.Good); err != nil {
			return out, err
		}
		e, err := s.header(good.Position)
		if err != nil {
			return out, s.ledgerProblem(ctx, err)
		}
		c.Since = e.Time
	}
	v := access.SightOf(ctx)
	err = s.withRequest(ctx, fleet, c.AboutRequest, 0, func(h *history.RequestHistory, in hub.Inside) error {
		present := h.Present()
		first, last := present[0], present[1]
		out.Fleet, out.Since, out.Now = string(in.Fleet.Name), h.Since, v.ResultOf(last)
		out.URL = h.Request.Scheme + "://" + h.Request.Authority + h.Request.Path
		if canary := v.ResultOf(first); canary.String() != out.Now.String() {
			out.Canary = &canary
		}
		evidence := s.gatherEvidence(ctx, in, h, &out)
		ownsPresent := slices.ContainsFunc(slices.Concat(first.Owners, last.Owners), v.Sees) && !out.Now.Hidden && !v.ResultOf(first).Hidden
		if v.Limited && !ownsPresent {
			out.Troubles, out.Edges = nil, nil
		}
		out.Findings = findingsOfRoutes(in, slices.DeleteFunc(h.Owners(), access.SightOf(access.InOwnClusters(ctx)).Hides))

		var verdict history.Verdict
		var err error
		if c.Good != "" {
			verdict, err = h.SuspectSince(ctx, good)
		} else {
			verdict, err = h.Suspect(ctx, evidence)
		}
		switch {
		case err != nil:
		case verdict.Good > 0 && v.SeesStep(verdict.Step):
			out.Cause, err = s.causeOf(ctx, in, verdict)
		default:
			out.Cleared = h.Count(v.SeesStep)
		}
		if err == nil && (out.Cause == nil || last.Failing > 0) {
			out.Withheld, err = withheldOf(ctx, in, h)
		}
		return err
	})
	// If the configuration has failed the request for longer than is usually looked back, the cause is worth a second search.
	unexplained := err == nil && out.Cause == nil && out.Withheld == nil && out.Now.Failing > 0 && !out.Since.IsZero()
	if unexplained && c.Since.IsZero() {
		c.Since = time.Unix(0, 0)
		return s.blameRequest(ctx, c)
	}
	// Neither scheme has had a route. The one that is kept back may be for https alone.
	neverRouted := err == nil && out.Cause == nil && out.Cleared == 0 && out.Now.Outcome == explain.NotFound
	if neverRouted && c.EitherScheme && out.Withheld == nil {
		c.AboutRequest = httpapi.AboutRequest{Request: c.Request.WithTLS(), Since: s.Now()}
		if secure, err := s.blameRequest(ctx, c); err == nil && secure.Withheld != nil {
			return secure, nil
		}
	}
	return out, err
}

// withheldOf returns the caller's changes that would alter what a request gets and are not served, or nil.
func withheldOf(ctx context.Context, in hub.Inside, h *history.RequestHistory) (*httpapi.Withheld, error) {
	w, err := h.Withheld(ctx, access.SightOf(ctx).Sees)
	if err != nil || len(w.Holds) == 0 {
		return nil, err
	}
	out := &httpapi.Withheld{Would: access.SightOf(ctx).ResultOf(w.Would)}
	for k, hold := range w.Holds {
		out.Objects = append(out.Objects, k.String())
		if held, ok := in.HeldVersions.Held(k); ok {
			hold = cmp.Or(hold, held.By) // after a gate's hold, the edges serve a revision that is older than the hold
		}
		if hold != "" && !slices.Contains(out.Holds, hold) {
			out.Holds = append(out.Holds, hold)
		}
	}
	slices.Sort(out.Objects)
	slices.Sort(out.Holds)
	return out, nil
}

// failingToConnect counts the edges that report both a route failing with 5xx and failed connections to upstream. Envoy's
// counters never fall, so failed connections alone mean nothing.
func failingToConnect(upstream string, reports []health.Report) (edges int) {
	for _, r := range reports {
		fails := slices.ContainsFunc(slices.Collect(maps.Values(r.Routes)), func(o traffic.Onset) bool { return o.Failing() && o.ServerErrors() })
		if fails && slices.ContainsFunc(r.Upstreams[upstream].Endpoints, func(e health.Endpoint) bool { return e.ConnectFailures > 0 }) {
			edges++
		}
	}
	return edges
}

// gatherEvidence asks the edges about a request's backends and routes, and checks its certificates. It adds the troubles and
// the edges' reports to out, and returns the evidence for choosing a suspect. Edges that do not answer are left out.
func (s *server) gatherEvidence(ctx context.Context, in hub.Inside, h *history.RequestHistory, out *httpapi.RequestBlame) history.Evidence {
	e, present := history.Evidence{Now: in.Now}, h.Present()
	destinations := access.Distinct(slices.Concat(present[0].Destinations, present[1].Destinations), func(d explain.Destination) string { return d.Upstream })
	routes := access.Distinct(slices.Concat(present[0].Routes, present[1].Routes), func(name string) string { return name })
	q := health.Question{Edges: edgesToAsk(in), Routes: routes[:min(len(routes), health.MaxRoutes)]}
	for _, d := range destinations[:min(len(destinations), health.MaxUpstreams)] {
		q.Upstreams = append(q.Upstreams, d.Upstream)
	}
	var reports []health.Report
	if len(q.Edges) > 0 && len(q.Upstreams) > 0 {
		reports, _ = s.Hub.Health(ctx, in.Fleet.Name, q) // then there are none
	}
	slices.SortFunc(reports, func(a, b health.Report) int { return strings.Compare(a.Edge, b.Edge) })
	onsets := map[string]traffic.Onset{} // by edge; that of a failing route if there is one
	for _, r := range reports {
		for _, route := range q.Routes {
			if o, ok := r.Routes[route]; ok {
				if !onsets[r.Edge].Failing() {
					onsets[r.Edge] = o
				}
				e.Onsets = append(e.Onsets, o)
				out.Edges = append(out.Edges, httpapi.EdgeOnset{
					Edge: r.Edge, Good: o.Good, GoodAt: o.GoodAt, Bad: o.Bad, BadAt: o.BadAt, Slow: o.Slow, Since: countsOf(o.Since),
				})
			}
		}
	}
	for _, d := range destinations {
		empty, unusable := withoutEndpoints(d.Upstream, reports)
		e.NoEndpoints, e.Unhealthy = e.NoEndpoints || empty > 0, e.Unhealthy || unusable > 0
		if service, is := serviceOf(d); is && access.SightOf(ctx).Hides(service) {
			continue
		}
		out.Troubles = append(out.Troubles, endpointTroubles(d, reports)...)
		if n := failingToConnect(d.Upstream, reports); n > 0 {
			out.Troubles = append(out.Troubles, httpapi.Trouble{What: httpapi.ConnectFailures, Of: d.Backend(), Edges: n})
		}
	}
	var policies []ledger.ObjectKey
	for _, handling := range present {
		if explanation, err := handling.Explain(h.Request); err == nil { // the history has read the same resources
			policies = append(policies, policiesWithKeys(explanation)...)
		}
	}
	if troubles := s.keyTroubles(ctx, string(in.Fleet.Name), policies); len(troubles) > 0 {
		e.NoKeys, out.Troubles = true, append(out.Troubles, troubles...)
	}
	// An upgrade explains less than a backend without endpoints does.
	if build, edges := history.UpgradedEdges(in.Edges, onsets); edges > 0 && !e.NoEndpoints && !e.Unhealthy {
		e.Upgraded, out.Troubles = true, append(out.Troubles, httpapi.Trouble{What: httpapi.Upgraded, Of: build, Edges: edges})
	}
	if edges := underOrders(in); edges > 0 {
		out.Troubles = append(out.Troubles, httpapi.Trouble{What: httpapi.BreakGlass, Edges: edges})
	}
	if trouble, secret := certificateTrouble(in, present[0].Certificates, h.Request.SNI); trouble != nil {
		if access.SightOf(ctx).Sees(secret) { // any client is shown the certificate itself
			trouble.Of = secret.String()
		}
		e.Expired, out.Troubles = trouble.At, append(out.Troubles, *trouble)
	}
	return e
}

// underOrders counts the edges that follow a break-glass order which the hub has not taken over. Once it has, the order is
// a pin, and is blamed like any other.
func underOrders(in hub.Inside) (edges int) {
	for _, e := range in.Edges {
		if e.Online(in.Now) && len(e.Orders) > 0 {
			edges++
		}
	}
	return edges
}

// certificateTrouble reports that the certificate for host is expired or for other names, and returns its Secret. trouble is
// nil if one of the secrets has a good certificate, or none that is recorded.
func certificateTrouble(in hub.Inside, secrets []ledger.ObjectKey, host string) (trouble *httpapi.Trouble, secret ledger.ObjectKey) {
	for _, k := range secrets {
		var c *httpapi.Certificate
		if o := in.Objects.Served(k); o != nil {
			c = certificateIn(o)
		}
		switch {
		case c == nil:
			return nil, k
		case (&x509.Certificate{DNSNames: c.Names}).VerifyHostname(host) != nil:
			if trouble == nil {
				trouble, secret = &httpapi.Trouble{What: httpapi.WrongHost}, k
			}
		case c.NotAfter.Before(in.Now):
			trouble, secret = &httpapi.Trouble{What: httpapi.Expired, At: c.NotAfter}, k
		default:
			return nil, k
		}
	}
	return trouble, secret
}

// findingsOfRoutes returns the errors and warnings about the objects in owners, at most five in all.
func findingsOfRoutes(in hub.Inside, owners []ledger.ObjectKey) (out []httpapi.Finding) {
	const few = 5
	for _, k := range owners {
		report, _ := in.Report(k)
		for _, f := range report.Findings {
			if f.Severity != projector.Info && len(out) < few {
				out = append(out, query.Finding(f, &k))
			}
		}
	}
	return out
}

func (s *server) causeOf(ctx context.Context, in hub.Inside, verdict history.Verdict) (*httpapi.Cause, error) {
	v := access.SightOf(ctx)
	events, err := s.eventsOf(ctx, verdict.Step)
	cause := &httpapi.Cause{
		Basis: verdict.Basis, Changes: events, Revision: verdict.Revision, At: verdict.At, Effect: v.EffectOf(verdict.Step), Later: verdict.Later,
		Undo: undoOf(access.InOwnClusters(ctx), in, verdict),
	}
	cause.Undo.Opens = verdict.Opens
	if verdict.Without != nil {
		cause.Without = new(v.ResultOf(*verdict.Without))
	}
	return cause, err
}

// undoOf returns how the caller can undo the changes that a verdict blames, such as by a rollback or by asking their owner.
func undoOf(ctx context.Context, in hub.Inside, verdict history.Verdict) httpapi.Undo {
	v, who := access.SightOf(ctx), access.CallerIn(ctx)
	undo := httpapi.Undo{How: httpapi.UndoRollback, To: verdict.Good}
	var current []string // the objects to which no hold applies
	for _, c := range verdict.Changes {
		k := c.Object
		if copies := in.Objects.CopyKeys(k); v.Hides(k) && slices.ContainsFunc(copies, v.Sees) {
			k = copies[slices.IndexFunc(copies, v.Sees)] // a rollback of it takes the others along
		}
		hasObject := k != (ledger.ObjectKey{})
		// A caller who may not hold sees the rollback that somebody else could make.
		mayHold := !who.May(httpapi.RightHold) || who.MayIn(httpapi.RightHold, decision.Scope{Cluster: k.Cluster, Namespace: k.Namespace})
		switch {
		case hasObject && v.Hides(k):
			return httpapi.Undo{How: httpapi.UndoAsk}
		case c.Kind == history.Upgraded:
			return httpapi.Undo{How: httpapi.UndoDowngrade}
		case c.Kind == history.Held && in.Fleet.Hold(c.Hold) != nil:
			return httpapi.Undo{How: httpapi.UndoRelease, Hold: c.Hold}
		case k == decision.SettingsKey:
			return httpapi.Undo{How: httpapi.UndoEdit}
		case hasObject && !kinds.All.Holdable(k):
			current = append(current, k.String())
		case hasObject && !mayHold:
			undo.How = httpapi.UndoAsk
		}
		undo.Objects = append(undo.Objects, k.String())
	}
	switch {
	case len(current) > 0 && !verdict.Undecided:
		return httpapi.Undo{How: httpapi.UndoEdit, Objects: current, To: verdict.Good}
	case verdict.Without == nil:
		return httpapi.Undo{How: httpapi.UndoUnknown}
	}
	slices.Sort(undo.Objects)
	undo.Objects = slices.Compact(undo.Objects)
	return undo
}

// undoRequest rewrites c, a rollback that names an HTTP request, into a rollback of the objects blamed for its failure.
func (s *server) undoRequest(ctx context.Context, c *httpapi.RollbackCommand) error {
	if len(c.Objects) > 0 || c.Pin {
		return httpapi.Problemf(http.StatusUnprocessableEntity, "a rollback of a request takes neither objects nor pin")
	}
	ask := httpapi.RequestBlameCommand{Fleet: c.Fleet, Cluster: c.Cluster, AboutRequest: *c.About}
	if good := (history.Ref{Revision: c.To, Position: ledger.Position(c.Position), Time: c.At, Label: c.Label}); good != (history.Ref{}) {
		ask.Good = good.String()
	}
	blame, err := s.blameRequest(s.acrossFleets(access.InOwnClusters(ctx)), ask)
	if err != nil {
		return err
	}
	if refusal := blame.Refusal(); refusal != "" {
		return httpapi.Problemf(http.StatusConflict, "%s", refusal)
	}
	*c = blame.Rollback(*c)
	return nil
}
