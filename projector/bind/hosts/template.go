package hosts

import (
	"cmp"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile/objects"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/internal/report"
	"github.com/chancery-dev/chancery/projector/routing"
)

// tenantHostname is the key of routing.HostSettings.
type tenantHostname struct {
	cluster          ledger.ClusterName
	tenant, hostname string
}

// shareHostSettings adds the rules that merge the HostSettings of each tenant's templates. They come before expand.
func (us *units) shareHostSettings() {
	type setBy struct {
		tenantHostname
		unit routing.UnitKey
	}
	us.hostSetters = incr.NewTable[routing.UnitKey](us.g, "host setters", sameUnit)
	own := incr.NewTable[setBy](us.g, "own host settings", incr.DeepEqual[routing.HostSettings])
	us.hostSettings = incr.NewTable[tenantHostname](us.g, "host settings", incr.DeepEqual[routing.HostSettings])
	oldestFirst := incr.IndexBy(own,
		func(k setBy, _ routing.HostSettings) tenantHostname { return k.tenantHostname },
		func(a, b *incr.Entry[setBy, routing.HostSettings]) int {
			// An object without a time of creation is the youngest.
			return cmp.Or(cmp.Compare(cmp.Or(a.Value.Created, "z"), cmp.Or(b.Value.Created, "z")), a.Key.unit.Compare(b.Key.unit))
		})
	incr.Each(us.hostSetters, "own host settings", func(k routing.UnitKey, u routing.Unit) {
		w := us.world(k.Object.Cluster)
		settings := u.Resource.(routing.HostSetter).HostSettings(w, u)
		for _, hostname := range slices.Sorted(maps.Keys(settings)) {
			own.Put(setBy{w.tenantHostname(k.Object.Namespace, hostname), k}, settings[hostname])
		}
	}).Recover(us.reports.Panicked)
	incr.EachBucket(oldestFirst, "host settings", func(k tenantHostname) {
		var merged routing.HostSettings
		for _, e := range oldestFirst.Bucket(k) {
			merged = merged.With(e.Value)
		}
		us.hostSettings.Put(k, merged)
	})
}

// expand files an object's units by role, replacing each template, such as an Ingress, with its Hosts and rules.
func (us *units) expand(k ledger.ObjectKey, units []routing.Unit) {
	var guards []routing.UnitKey
	for _, u := range units {
		if u.Role != routing.RoleTemplate {
			us.putUnit(u)
		}
		if u.Role == routing.RoleGuard {
			guards = append(guards, u.Key)
		}
	}
	for _, u := range units {
		if u.Role != routing.RoleTemplate {
			continue
		}
		if us.tenants.Oversteps(u) {
			us.close(u)
			continue
		}
		part, found, ok := u.Resource.Read(us.world(k.Cluster), u)
		us.reports.Add(u.Key, found...)
		if why, is := part.(routing.Ignored); is && ok {
			if u.Key.Own() {
				us.reports.Set(k, report.Ignored(string(why)))
			}
			continue
		}
		if class, _ := us.world(k.Cluster).Class(u.Class); class.ForeignStatus {
			us.reports.Set(k, report.State{State: projector.Accepted, ForeignStatus: true})
		}
		parts, _ := part.([]routing.Unit)
		switch {
		case ok:
		case slices.ContainsFunc(guards, isPart):
			us.reports.Reject(u.Key) // an older version could lack the protection
		default:
			parts = us.fallBack(u, parts)
		}
		for _, made := range parts {
			us.putUnit(made)
		}
	}
}

func isPart(k routing.UnitKey) bool { return k.Field != "" }

// fallBack reports a template with errors as rejected, and returns the units of its last good version. Without one, it
// closes the template's guards and returns parts, the units that could be read.
func (us *units) fallBack(u routing.Unit, parts []routing.Unit) []routing.Unit {
	read := func(_ objects.View, u routing.Unit) ([]routing.Unit, []projector.Finding, bool) {
		return part[[]routing.Unit](us.world(u.Key.Object.Cluster), u, nil)
	}
	decode := func(o *projector.Object) []routing.Unit { return us.objects.Decode(o).Units }
	old, good, ok := objects.ReadLastGood(us.objects, u, read, decode)
	if !ok {
		us.reports.Reject(u.Key)
		us.close(u)
		return parts
	}
	us.reports.Set(u.Key.Object, report.State{State: projector.Rejected, Serving: good.Digest})
	us.reports.Add(u.Key, objects.ServedInstead(good))
	return old
}

// unitsOf returns all resources in a version of an object.
func (us *units) unitsOf(o *projector.Object) (units []routing.Unit) {
	for _, u := range us.objects.Decode(o).Units {
		if u.Role == routing.RoleTemplate {
			parts, _, _ := part[[]routing.Unit](us.world(o.Key.Cluster), u, nil)
			units = append(units, parts...)
		} else {
			units = append(units, u)
		}
	}
	return units
}
