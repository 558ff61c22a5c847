package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/access"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/plan"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/message"
)

// The bounds on a request for a plan.
const (
	maxPlanBody    = 32 << 20 // in bytes
	maxPlanObjects = 100_000
	maxNameBytes   = 63
)

func (s *server) registerPlan(api huma.API) {
	op := operation(httpapi.RightView, "plan-files", http.MethodPost, httpapi.PlanPath, "The effect of applying objects")
	op.MaxBodyBytes = maxPlanBody
	// Validation would decode every object into maps, at up to 50 times its size, before the meter has seen it.
	// The command checks itself instead.
	op.SkipValidateBody = true
	huma.Register(api, op, func(ctx context.Context, p *struct{ Body httpapi.PlanFilesCommand }) (*body[httpapi.FilePlan], error) {
		return s.planFiles(ctx, p.Body)
	})
}

func (s *server) planFiles(ctx context.Context, p httpapi.PlanFilesCommand) (*body[httpapi.FilePlan], error) {
	if len(p.Objects) > maxPlanObjects || max(len(p.Fleet), len(p.Cluster)) > maxNameBytes {
		return nil, httpapi.Problemf(http.StatusUnprocessableEntity,
			"a plan has at most %d objects, and the name of a fleet or cluster at most %d bytes", maxPlanObjects, maxNameBytes)
	}
	leave, err := s.limits.plans.await(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	// The caller sees how the copies in other clusters would be served, but plans only for their own.
	served := ctx
	ctx = access.InOwnClusters(ctx)
	var base compile.Inputs
	out := httpapi.FilePlan{Against: "live"}
	var clusters []ledger.ClusterName
	var now *hub.Inside // if the plan is against the present
	fleet, err := s.fleetOf(ctx, p.Fleet, p.Cluster)
	if err != nil {
		return nil, err
	}
	err = s.inspect(access.Unlimited(ctx), fleet, func(in hub.Inside) {
		out.Fleet = string(in.Fleet.Name)
		for _, cluster := range in.Objects.Clusters() {
			if p.Cluster != "" || access.SightOf(ctx).Overlaps(decision.Scope{Cluster: cluster.Cluster}) {
				clusters = append(clusters, cluster.Cluster)
			}
		}
		p.Cluster = cmp.Or(p.Cluster, string(clusterOfShared(in, clusters, p.Objects)))
		if p.Against == 0 {
			now = &in
		}
	})
	if err != nil {
		return nil, err
	}
	if now != nil {
		base = planBase(now.Compiler)                  // it may wait for a compile, which does not hold up the hub
		base.Overlay.Held = now.HeldVersions.Objects() // the last compile may have been that of a ring, which lacks some changes
	}
	cluster, err := clusterOf(p.Cluster, clusters)
	if err != nil {
		return nil, err
	}
	if p.Against > 0 {
		_, against, err := s.revision(ctx, fleet, p.Against)
		if err != nil {
			return nil, err
		}
		m, err := s.open(ctx, against.Fleet, history.Point{Position: against.Event, Revision: against.Revision})
		if err != nil {
			return nil, err
		}
		if err := m.inspect("", func(in hub.Inside) { base = planBase(in.Compiler) }); err != nil {
			return nil, err
		}
		out.Against, out.Revision = fmt.Sprintf("r%d", against.Revision), against.Revision
	}
	out.Cluster = string(cluster)
	var keys []ledger.ObjectKey
	var raws [][]byte
	for _, o := range p.Objects {
		k := ledger.ObjectKey{Cluster: cluster, Group: o.Group, Kind: o.Kind, Namespace: o.Namespace, Name: o.Name}
		if access.SightOf(ctx).Hides(k) {
			return nil, httpapi.Problemf(http.StatusForbidden, "%s %s is outside the namespaces that you may view; see ‹chancery whoami›", k.Kind, k.Name)
		}
		keys, raws = append(keys, k), append(raws, o.Object)
	}
	change := plan.Change{Put: compile.Objects(keys, raws), Prune: p.Prune, Metered: access.SightOf(ctx).Limited}
	if now != nil {
		change.Unhold, out.Notes = applyHolds(*now, &base, change.Put)
	}
	out.Plan, err = plan.MakeForInstall(base, change)
	if errors.Is(err, plan.ErrTooLarge) {
		return nil, huma.Error422UnprocessableEntity(err.Error())
	}
	if err != nil {
		return nil, unreadableProblem(err)
	}
	for _, o := range p.Objects {
		access.SightOf(ctx).AddHosts(o.Object)
	}
	out.Requests = out.Diff.Summarise(s.readerOf(served, out.Fleet, true))
	// A reference needs no grant in every API, and must not reveal what another namespace has.
	probes := func(r plan.Remark) bool {
		return r.Refers != nil && r.Refers.Kind == "Service" && access.SightOf(ctx).Hides(*r.Refers)
	}
	effects := out.Objects
	out.Objects = []plan.Effect{}
	for _, o := range effects {
		o.Findings, o.Fixed = slices.DeleteFunc(o.Findings, probes), slices.DeleteFunc(o.Fixed, probes)
		if inOtherCluster(ctx, o.Key) {
			o = plan.Effect{Key: o.Key, Parts: o.Parts, More: o.More} // the rest is about its manifest
			if len(o.Parts) == 0 {
				continue
			}
		}
		out.Objects = append(out.Objects, o)
	}
	return &body[httpapi.FilePlan]{out}, nil
}

// applyHolds works out what rollbacks and gates' holds make of new versions. It returns the objects whose holds would end, and
// a note for each hold. A version that would be held because another cluster's copy is gets an entry in base.Overlay.Held.
func applyHolds(in hub.Inside, base *compile.Inputs, versions []*projector.Object) (ended []ledger.ObjectKey, notes []message.Text) {
	for _, o := range versions {
		for _, k := range append([]ledger.ObjectKey{o.Key}, in.Objects.CopyKeys(o.Key)...) {
			held, ok := in.HeldVersions.Held(k)
			if !ok || held.Kind != decision.ObjectHold {
				continue
			}
			// A file lacks the defaults of an API server, and so would never look like the bad version.
			version := o
			if source := in.Objects.Served(k); plan.IsApplied(o, source, base.Settings.AmbassadorID) {
				version = source
			}
			by, err := in.HeldVersions.Condemns(k, version)
			isBad := by != "" || err != nil
			_, alreadyHeld := base.Overlay.Held[o.Key]
			switch {
			case k == o.Key && isBad:
				notes = append(notes, message.Sprintf("%s still has the bad change, so it stays held; see ‹chancery hold show %s›", k, cmp.Or(by, held.By)))
			case k == o.Key:
				ended = append(ended, k)
				notes = append(notes, message.Sprintf("hold %s ends for %s once this version has passed the gates", held.By, k))
			case !isBad:
				notes = append(notes, message.Sprintf("hold %s stays until %s is corrected in cluster %s too", held.By, o.Key, k.Cluster))
			case !alreadyHeld:
				base.Overlay.Held[o.Key] = in.Objects.Served(o.Key)
				notes = append(notes, message.Sprintf("%s would be held, because this change is held in cluster %s; see ‹chancery hold show %s›", o.Key, k.Cluster, held.By))
			}
		}
	}
	return ended, notes
}

// planBase returns a compiler's inputs as the base for planning a change. It makes each accepted object its own last good
// version, so that this version stays in service if the plan's edit of it is rejected.
func planBase(compiler install.Reports) compile.Inputs {
	base := compiler.Inputs()
	good := map[ledger.ObjectKey]*projector.Object{}
	for _, o := range base.Objects {
		if report, _ := compiler.Report(o.Key); report.State == projector.Accepted && report.Digest == o.Digest {
			good[o.Key] = o
		}
	}
	maps.Copy(good, base.Overlay.LastGood)
	base.Overlay.LastGood = good
	return base
}

// clusterOf returns the named cluster, or the only known one if named is "". An unknown or ambiguous choice is an error.
func clusterOf(named string, known []ledger.ClusterName) (ledger.ClusterName, error) {
	if named == "" && len(known) == 1 {
		return known[0], nil
	}
	if named == "" && len(known) > 1 {
		return "", httpapi.Problemf(http.StatusUnprocessableEntity, "there are the clusters %s; name the objects' cluster with --cluster", namesOf(known))
	}
	for _, k := range known {
		if string(k) == named {
			return k, nil
		}
	}
	return "", httpapi.Problemf(http.StatusNotFound, "there is no cluster %q; known: %s", named, namesOf(known))
}

func namesOf(clusters []ledger.ClusterName) string {
	var names []string
	for _, c := range clusters {
		names = append(names, string(c))
	}
	return strings.Join(names, ", ")
}
