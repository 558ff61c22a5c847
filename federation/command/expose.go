package command

import (
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation/fleet"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/diff"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// exposures returns the requests that may lose their protection if objects are served in the given versions.
// A nil version removes its object. compiled is the compile of now.
// projector.Access has the rule.
func exposures(now *fleet.Scratch, compiled *fleet.Compiled, versions map[ledger.ObjectKey]*projector.Object, labels []string) []Exposure {
	var out []Exposure
	for _, k := range slices.SortedFunc(maps.Keys(versions), ledger.ObjectKey.Compare) {
		served, next := now.Served(k), versions[k]
		report, _ := compiled.Report(k)
		if served == nil && next == nil {
			continue
		}
		var exposed []string
		if !notOfPlatform(report) {
			exposed = kinds.All.Exposed(served, next, report.State == projector.Ignored, labels)
		}
		if len(exposed) == 0 && hasError(report, projector.CodeClosed) {
			exposed = []string{"requests that its protection refuses now may be served"}
		}
		for _, what := range exposed {
			out = append(out, Exposure{k, what})
		}
	}
	return out
}

// exposedRequests says whether a change opens requests, or may do so. The preview lists them, as far as its reader may
// see them.
func exposedRequests(before, after *projector.Snapshot) (out []Exposure) {
	groups := diff.Compare(before, after, diff.Options{}).Groups
	has := func(class diff.Class) bool {
		return slices.ContainsFunc(groups, func(g diff.Group) bool { return g.Class == class && !g.Minor })
	}
	if has(diff.Opened) {
		out = append(out, Exposure{What: "some requests are opened: they lose a protection"})
	}
	if has(diff.Undecided) {
		out = append(out, Exposure{What: "some requests are undecided: they may lose a protection"})
	}
	return out
}

// notOfPlatform reports whether an object has no effect in any version, because only the platform may have it.
func notOfPlatform(r projector.ObjectReport) bool {
	return r.State == projector.Rejected && r.Serving.IsZero() && hasError(r, projector.CodePlatform)
}

func hasError(r projector.ObjectReport, code projector.Code) bool {
	return slices.ContainsFunc(r.Findings, func(f projector.Finding) bool { return f.Code == code && f.Severity == projector.Error })
}

// pinnedExposures returns the exposures that a pin has in addition. A pin also restores objects that no other
// hold applies to, such as a ReferenceGrant that has been withdrawn since.
func pinnedExposures(now, then *projector.State) []Exposure {
	keys := append(now.Keys(), then.Keys()...)
	keys = slices.DeleteFunc(keys, kinds.All.Holdable)
	slices.SortFunc(keys, ledger.ObjectKey.Compare)
	var out []Exposure
	for _, k := range slices.Compact(keys) {
		served, next := now.Served(k), then.Served(k)
		if served == nil && next == nil {
			continue
		}
		for _, what := range kinds.All.Exposed(served, next, false, nil) {
			out = append(out, Exposure{k, what})
		}
	}
	return out
}
