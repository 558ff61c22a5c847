package server

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/federation/query"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/access"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

func (s *server) registerHolds(api huma.API) {
	plan := operation(httpapi.RightView, "planRollback", http.MethodPost, "/v1/rollback/plan", "What a rollback would do")
	huma.Register(api, plan, func(ctx context.Context, p *struct{ Body httpapi.RollbackCommand }) (*body[httpapi.RollbackPreview], error) {
		return s.planRollback(ctx, p.Body)
	})
	huma.Register(api, commandOperation(httpapi.RightHold, "rollback", "/v1/rollback", "Serve objects as they were at a restore point, until they are fixed"),
		func(ctx context.Context, p *struct{ Body httpapi.RollbackCommand }) (*body[command.Answer], error) {
			r, err := s.rollbackRequest(ctx, &p.Body)
			if err != nil {
				return nil, err
			}
			return s.do(ctx, p.Body.Fleet, command.Request{Reason: p.Body.Reason, Rollback: &r})
		})
	huma.Register(api, commandOperation(httpapi.RightHold, "freeze", "/v1/freezes", "Freeze a scope until its hold is released"),
		func(ctx context.Context, p *struct{ Body httpapi.FreezeCommand }) (*body[command.Answer], error) {
			scope := decision.Scope{Cluster: ledger.ClusterName(p.Body.Cluster), Namespace: p.Body.Namespace}
			return s.do(ctx, p.Body.Fleet, command.Request{Reason: p.Body.Reason, Freeze: &command.FreezeRequest{Scope: scope, Until: p.Body.Until}})
		})
	huma.Register(api, commandOperation(httpapi.RightHold, "extend", "/v1/holds/{id}/extend", "Change when a hold expires"),
		func(ctx context.Context, p *struct {
			ID   string `path:"id" maxLength:"63"`
			Body httpapi.ExtendCommand
		},
		) (*body[command.Answer], error) {
			return s.do(ctx, p.Body.Fleet, command.Request{Reason: p.Body.Reason, Extend: &command.ExtendRequest{ID: p.ID, Until: p.Body.Until}})
		})
	one := readOperation("hold", "/v1/holds/{id}", "One hold in force, with its objects")
	huma.Register(api, one, func(ctx context.Context, p *struct {
		FleetParam
		ID string `path:"id" maxLength:"63"`
	},
	) (*body[httpapi.Hold], error) {
		var out body[httpapi.Hold]
		var of []ledger.FleetName
		var found *federation.ActiveHold
		err := s.inspectAll(ctx, p.Fleet, func(in hub.Inside) {
			if h := in.Fleet.Hold(p.ID); h != nil {
				of, found = append(of, in.Fleet.Name), h
				out.Body = query.Hold(in, h)
				query.AddHeldObjects(in, h, &out.Body)
			}
		})
		switch {
		case err != nil:
		case len(of) > 1:
			err = severalFleets(of)
		case len(of) == 0:
			err = httpapi.Problemf(http.StatusNotFound, "there is no hold %q in force, and those that ended are in the history; see ‹chancery hold ls›", p.ID)
		case found.Authority == decision.OfGate:
			if err := s.addBadValues(found, out.Body.Objects); err != nil {
				return nil, s.ledgerProblem(ctx, err)
			}
		}
		for i, o := range out.Body.Objects {
			if inOtherCluster(ctx, o.Object) {
				out.Body.Objects[i].Fields, out.Body.Objects[i].Refused = nil, ""
			}
		}
		return &out, err
	})
}

// rollbackFleet sets c.Fleet, if it is empty, to the fleet that the rollback's objects or scope imply.
func (s *server) rollbackFleet(ctx context.Context, c *httpapi.RollbackCommand) error {
	r := command.RollbackRequest{Only: decision.Scope{Cluster: ledger.ClusterName(c.Cluster), Namespace: c.Namespace}}
	var err error
	if c.Fleet == "" && len(c.Objects) > 0 {
		r.Objects, err = s.matchObjects(ctx, "", r.Only.Has, c.Objects)
		if err != nil {
			return err
		}
	}
	if c.Fleet != "" {
		return nil
	}
	var unclear error
	err = s.inspectInstall(ctx, func(in hub.Inside) {
		var name ledger.FleetName
		name, unclear = command.FleetOf(in.Views, command.Request{Rollback: &r})
		c.Fleet = string(name)
	})
	if unclear != nil {
		return refusal(unclear)
	}
	return err
}

// rollbackRequest converts a command into the hub's request, and sets the command's fleet.
func (s *server) rollbackRequest(ctx context.Context, c *httpapi.RollbackCommand) (command.RollbackRequest, error) {
	if c.About != nil {
		if err := s.undoRequest(ctx, c); err != nil {
			return command.RollbackRequest{}, err
		}
	}
	if err := s.rollbackFleet(ctx, c); err != nil {
		return command.RollbackRequest{}, err
	}
	r := command.RollbackRequest{
		Fleet: ledger.FleetName(c.Fleet), To: c.To, At: c.At, Position: ledger.Position(c.Position), Until: c.Until, Force: c.Force, Consent: c.Consent, Emergency: c.Emergency, Expect: c.Expect, Pin: c.Pin,
		Only: decision.Scope{Cluster: ledger.ClusterName(c.Cluster), Namespace: c.Namespace},
	}
	labelled := uint64(0)
	err := s.inspect(ctx, c.Fleet, func(in hub.Inside) { labelled = in.Fleet.Labels[c.Label] })
	switch {
	case err != nil:
		return r, err
	case c.Label != "" && labelled == 0:
		return r, noLabel(c.Label)
	case c.Label != "" && c.To > 0:
		return r, httpapi.Problemf(http.StatusUnprocessableEntity, "the restore point is a revision or a label, not both")
	case c.Label != "":
		r.To = labelled
	}
	if len(c.Objects) == 0 {
		return r, nil
	}
	r.Objects, err = s.matchObjects(ctx, c.Fleet, r.Only.Has, c.Objects)
	if err != nil {
		return r, err
	}
	if r.To == 0 && r.At.IsZero() && r.Position == 0 {
		r.To, r.Position, err = s.beforeLastChange(ctx, c.Fleet, r.Objects)
	}
	return r, err
}

func noLabel(name string) error {
	return httpapi.Problemf(http.StatusNotFound, "no revision has the label %q; see ‹chancery get revisions›", name)
}

// matchObjects resolves typed names to the sorted keys of objects that fits accepts. A name may match in several clusters.
func (s *server) matchObjects(ctx context.Context, fleet string, fits func(ledger.ObjectKey) bool, words []string) ([]ledger.ObjectKey, error) {
	var out []ledger.ObjectKey
	for _, word := range words {
		found, err := s.resolve(ctx, fleet, word, fits)
		if err != nil {
			if ref, wrong := history.ParseRef(word); wrong == nil && ref.Label == "" {
				err = httpapi.Problemf(http.StatusUnprocessableEntity, "there is no object %q; to roll back to that moment, use --to %[1]s", word)
			}
			return nil, err
		}
		for _, k := range found {
			k.Cluster = found[0].Cluster
			if k != found[0] {
				return nil, statusError(httpapi.AmbiguousKeys(word, found))
			}
		}
		out = append(out, found...)
	}
	slices.SortFunc(out, ledger.ObjectKey.Compare)
	return slices.Compact(out), nil
}

// maxReverts bounds how many changes beforeLastChange skips because they only restored the served version.
const maxReverts = 16

// beforeLastChange returns the default restore point for objects: the newest revision that all edges served and in which
// each object differs in meaning from now. If there is none, it returns 0 and the position before their last change.
func (s *server) beforeLastChange(ctx context.Context, fleet string, objects []ledger.ObjectKey) (uint64, ledger.Position, error) {
	current, at := map[ledger.ObjectKey]*projector.Object{}, map[ledger.ObjectKey]ledger.Position{}
	var labels []string
	if err := s.inspect(access.Unlimited(ctx), fleet, func(in hub.Inside) { // anybody's selector gives a label an effect
		labels = projector.SelectedLabels(in.Objects)
		for _, k := range query.NewestCopies(in, objects) {
			current[k], at[k] = in.Objects.Get(k), in.Objects.Position()
		}
	}); err != nil {
		return 0, 0, err
	}
	var revision uint64
	before := map[ledger.ObjectKey]ledger.Position{}
	for round := range maxReverts {
		moved, dated := false, true
		for k, pos := range at {
			turn, err := history.LastTurn(ctx, s.Ledger, k, pos, current[k], labels)
			if ctx.Err() != nil {
				return 0, 0, refusal(ctx.Err())
			}
			if err != nil {
				return 0, 0, s.ledgerProblem(ctx, err)
			}
			if round == 0 || turn.Position > 0 {
				before[k], moved = turn.Before, true
				dated = dated && turn.Position > 0 // an object that was missing from a list has no event for its deletion
			}
		}
		if !moved {
			break
		}
		revision = 0
		if err := s.inspect(ctx, fleet, func(in hub.Inside) {
			if r := in.Fleet.Revisions.ServedBefore(before); r != nil && dated {
				revision = r.Revision
				for k := range at {
					at[k] = in.Fleet.Revisions.PositionOf(r, k)
				}
			}
		}); err != nil {
			return 0, 0, err
		}
		if revision == 0 {
			return 0, slices.Min(slices.Collect(maps.Values(before))), nil
		}
	}
	return revision, 0, nil
}

func (s *server) planRollback(ctx context.Context, c httpapi.RollbackCommand) (*body[httpapi.RollbackPreview], error) {
	own := access.InOwnClusters(ctx) // only the effect is shown for the whole fleet
	r, err := s.rollbackRequest(own, &c)
	if err != nil {
		return nil, err
	}
	// Those who may not hold see the plan for the objects that they may view.
	who := access.CallerIn(own)
	r.Within = who.Within(httpapi.RightView)
	if who.May(httpapi.RightHold) {
		r.Within = who.Within(httpapi.RightHold)
	}
	p, err := s.planInTurn(ctx, r)
	if err != nil {
		return nil, refusal(err)
	}
	out, err := s.preview(ctx, p)
	access.SightOf(own).HideManifests(&out)
	return &body[httpapi.RollbackPreview]{out}, err
}

// planInTurn waits for a slot under the limit on rollbacks, and then asks the hub for the plan of r.
func (s *server) planInTurn(ctx context.Context, r command.RollbackRequest) (command.RollbackPlan, error) {
	leave, err := s.limits.rollbacks.await(ctx)
	if err != nil {
		return command.RollbackPlan{}, err
	}
	defer leave()
	return s.Hub.Plan(ctx, r)
}

// preview adds to a plan its effect on the configuration of the Envoys.
func (s *server) preview(ctx context.Context, p command.RollbackPlan) (out httpapi.RollbackPreview, err error) {
	out = httpapi.RollbackPreview{RollbackPlan: p}
	for _, f := range p.Findings {
		out.Problems = append(out.Problems, query.Finding(f.Finding, &f.Object))
	}
	d := comparison{Diff: httpapi.Diff{Same: p.Before == p.After}}
	for _, o := range p.Objects {
		d.Objects = append(d.Objects, httpapi.ObjectDiff{Object: o.Object.String()})
	}
	if len(p.Objects) > 0 || p.Pin {
		out.Effect, err = s.parts(ctx, string(p.Fleet), &d, p.Before, p.After)
		if err != nil {
			return out, err
		}
	}
	out.Requests = d.found.Summarise(s.readerOf(ctx, string(p.Fleet), true))
	out.Compared, out.Notes = d.Compared, append(out.Notes, d.Notes...)
	return out, nil
}
