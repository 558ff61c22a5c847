package server

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/access"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/diff"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/projector/analyse/plan"
	"github.com/chancery-dev/chancery/projector/message"
)

// comparison holds a diff between two snapshots while it is being built.
type comparison struct {
	httpapi.Diff
	found diff.Diff // set by compareSnapshots
}

func (s *server) registerDiff(api huma.API) {
	op := operation(httpapi.RightView, "diff", http.MethodGet, "/v1/diff", "How two revisions differ")
	huma.Register(api, op, func(ctx context.Context, p *struct {
		FleetParam
		From uint64 `query:"from" minimum:"1" required:"true" doc:"revision"`
		To   uint64 `query:"to" minimum:"1" required:"true" doc:"revision"`
	},
	) (*body[httpapi.Diff], error) {
		return s.compare(ctx, p.Fleet, p.From, p.To)
	})
}

func (s *server) compare(ctx context.Context, fleet string, from, to uint64) (*body[httpapi.Diff], error) {
	_, a, err := s.revision(ctx, fleet, from)
	if err != nil {
		return nil, err
	}
	_, b, err := s.revision(ctx, fleet, to)
	if err != nil {
		return nil, err
	}
	d := comparison{Diff: httpapi.Diff{
		Fleet: string(b.Fleet), From: from, FromFingerprint: a.Fingerprint.String(), To: to, ToFingerprint: b.Fingerprint.String(),
		Same: a.Fingerprint == b.Fingerprint, Objects: []httpapi.ObjectDiff{},
	}}
	changes, err := s.changesBetween(ctx, &d, a.Position, b.Position)
	if err != nil {
		return nil, s.ledgerProblem(ctx, err)
	}
	for _, c := range changes {
		if inOtherCluster(ctx, c.Object) {
			c.GitRevision = "" // it is from the manifest
		}
		d.Objects = append(d.Objects, c)
	}
	if err := s.holdsBetween(ctx, &d, a.Position, b.Position); err != nil {
		return nil, s.ledgerProblem(ctx, err)
	}
	parts, err := s.revisionParts(ctx, fleet, &d, *a, *b)
	if err != nil {
		return nil, err
	}
	d.Requests = d.found.Summarise(s.readerOf(ctx, d.Fleet, false))
	for _, o := range parts {
		x := d.object(o.Object)
		x.Parts, x.More = o.Parts, o.More
	}
	if from > to && len(changes) > 0 {
		d.Notes = append(d.Notes, "comparing a newer revision with an older one: objects are shown as they changed from the older to the newer")
	}
	slices.SortStableFunc(d.Objects, func(x, y httpapi.ObjectDiff) int { return strings.Compare(x.Object, y.Object) })
	return &body[httpapi.Diff]{d.Diff}, nil
}

// maxDiffEvents bounds how many events a comparison looks at.
const maxDiffEvents = 50_000

// changesBetween returns the newest change of each object between the ledger positions a and b, which may be in either
// order. It reads only the newest maxDiffEvents events, and notes in d if there were more.
func (s *server) changesBetween(ctx context.Context, d *comparison, a, b ledger.Position) ([]httpapi.ObjectDiff, error) {
	from, to := min(a, b)+1, max(a, b)
	if to >= from && to-from >= maxDiffEvents {
		d.Notes = append(d.Notes, message.Sprintf("only the newest %d events in between were examined", maxDiffEvents))
		from = to - maxDiffEvents + 1
	}
	newest := map[ledger.ObjectKey]httpapi.ObjectDiff{}
	for from <= to {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		end := min(from+historyChunk-1, to)
		entries, err := s.read(from, end)
		if err != nil {
			return nil, err
		}
		if err := s.withIndex(ctx, selector{}, func(x *history.Index) error {
			for _, entry := range entries {
				e, err := entry.Header()
				if err != nil {
					return fmt.Errorf("event %d: %w", entry.Position, err)
				}
				for _, e := range withDeletions(x, entry.Position, e) {
					what := "put"
					switch e.Type {
					case ledger.ObjectPut, ledger.ObjectTooLarge:
					case ledger.ObjectDelete:
						what = "deleted"
					default:
						continue
					}
					newest[e.Object] = httpapi.ObjectDiff{
						Object: e.Object.String(), What: what, Position: uint64(entry.Position), At: e.Time,
						By: e.Actor.Name, BySource: e.Actor.Source, GitRevision: history.GitRevision(e.Data),
						Skipped: newest[e.Object].Skipped + e.Skipped,
					}
				}
			}
			return nil
		}); err != nil {
			return nil, err
		}
		from = end + 1
	}
	return slices.SortedFunc(maps.Values(newest), func(a, b httpapi.ObjectDiff) int { return strings.Compare(a.Object, b.Object) }), nil
}

// object returns the entry of an object, and adds one if needed. The pointer is valid until another is added.
func (d *comparison) object(key string) *httpapi.ObjectDiff {
	i := slices.IndexFunc(d.Objects, func(x httpapi.ObjectDiff) bool { return x.Object == key })
	if i < 0 {
		i = len(d.Objects)
		d.Objects = append(d.Objects, httpapi.ObjectDiff{Object: key})
	}
	return &d.Objects[i]
}

// keys returns the keys of the objects that are listed so far.
func (d *comparison) keys() []ledger.ObjectKey {
	var keys []ledger.ObjectKey
	for _, o := range d.Objects {
		if k, err := ledger.ParseObjectKey(o.Object); err == nil {
			keys = append(keys, k)
		}
	}
	return keys
}

// holdsBetween adds to d the decisions about holds and deletions between two positions, which may be in either order.
func (s *server) holdsBetween(ctx context.Context, d *comparison, a, b ledger.Position) error {
	return s.Index.Look(ctx, func(x *history.Index) error {
		for _, pos := range x.Decisions(min(a, b)+1, max(a, b)) {
			e, err := ledger.EventAt(s.Ledger, pos)
			if err != nil {
				return err
			}
			if freeze, ok := x.Scope(pos); ok && !access.SightOf(ctx).Overlaps(freeze) {
				continue
			}
			view, about := access.SightOf(ctx).Event(x, pos, e), x.About(pos, e)
			if view.Type == projector.DeletionApprovalDecision && len(about) > 0 {
				view.Summary = "its deletion"
			}
			for _, k := range about {
				d.object(k.String()).Hold = &view
			}
			if len(about) == 0 {
				d.Holds = append(d.Holds, view)
			}
		}
		return nil
	})
}

// parts returns the differences between two stored snapshots, by object. If one is missing, it only adds a note to d.
func (s *server) parts(ctx context.Context, fleet string, d *comparison, from, to projector.Fingerprint) ([]explain.ObjectDifference, error) {
	if d.Same {
		d.Compared = true
		return nil, nil
	}
	var snapshots [2]*projector.Snapshot
	for i, fp := range []projector.Fingerprint{from, to} {
		var err error
		if snapshots[i], err = s.Snapshots.Get(fp); err != nil {
			d.Notes = append(d.Notes, message.Sprintf("the configurations cannot be compared: snapshot %s: %v", fp.Short(), err))
			return nil, nil
		}
	}
	return s.compareSnapshots(ctx, fleet, d, snapshots)
}

// revisionParts is like parts for two revisions, but recompiles a snapshot that is no longer stored.
func (s *server) revisionParts(ctx context.Context, fleet string, d *comparison, from, to federation.RevisionState) ([]explain.ObjectDifference, error) {
	if d.Same {
		d.Compared = true
		return nil, nil
	}
	var snapshots [2]*projector.Snapshot
	for i, r := range []federation.RevisionState{from, to} {
		var err error
		if snapshots[i], err = s.snapshot(ctx, r); err != nil {
			d.Notes = append(d.Notes, message.Sprintf("the configurations cannot be compared: %v", err))
			return nil, nil
		}
	}
	return s.compareSnapshots(ctx, fleet, d, snapshots, to, from)
}

// compareSnapshots returns the differences between two snapshots by the object that causes them, and stores the affected
// requests in d. It looks up a resource's source objects in the newest compile and, failing that, in the given revisions.
func (s *server) compareSnapshots(ctx context.Context, fleet string, d *comparison, snapshots [2]*projector.Snapshot, revisions ...federation.RevisionState) ([]explain.ObjectDifference, error) {
	var failed error
	var then []*moment // of the revisions, once they are needed
	edited := d.keys()
	requests, parts, err := plan.Compare(snapshots[0], snapshots[1], func(t projector.ResourceType, name string) (out []ledger.ObjectKey) {
		if failed == nil {
			out, failed = s.sourcesOf(ctx, fleet, t, name)
		}
		// A listener may differ because of an object that has been deleted, or that is now part of another.
		unexplained := t == projector.Listeners && !slices.ContainsFunc(out, func(k ledger.ObjectKey) bool { return slices.Contains(edited, k) })
		if len(out) > 0 && !unexplained || failed != nil {
			return out
		}
		for ; len(revisions) > 0; revisions = revisions[1:] {
			m, err := s.open(ctx, revisions[0].Fleet, history.Point{Position: revisions[0].Event, Revision: revisions[0].Revision})
			if err != nil {
				d.Notes = append(d.Notes, message.Sprintf("the inputs of r%d are not known: %v", revisions[0].Revision, err))
				continue
			}
			then = append(then, m)
		}
		for _, m := range then {
			failed = m.inspect("", func(in hub.Inside) { out = slices.Concat(out, in.Compiler.Sources(t, name)) })
			if failed != nil {
				break
			}
		}
		return out
	}, edited...)
	switch {
	case failed != nil:
		return nil, failed
	case err != nil:
		return nil, unreadableProblem(err)
	}
	d.Compared, d.found = true, requests
	return parts, nil
}
