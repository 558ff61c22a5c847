package effect

import (
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/ir"
)

// service says how much of an object a snapshot serves. The zero value is nothing.
type service int

const (
	// idle means that Envoy has its routes, and no request tries what they do: earlier routes take all their requests, or
	// they only redirect, as they do for a Host that insists on HTTPS.
	idle service = iota + 1
	active
)

// serviceOf returns how much of the route with an index is served in a list.
func serviceOf(list []*route, i int) service {
	shadows := func(earlier *route) bool { return earlier.requests.covers(list[i].requests) }
	if list[i].encoded.Redirects() || slices.ContainsFunc(list[:i], shadows) {
		return idle
	}
	return active
}

// Activated returns, in order, the objects that a change brings into service: they get their first route, or their routes
// cease to be idle. It considers those for which among returns true, and reads the whole snapshots only if one of them has
// gained a route.
func Activated(before, after *projector.Snapshot, among func(ledger.ObjectKey) bool) []ledger.ObjectKey {
	if before.Fingerprint() == after.Fingerprint() {
		return nil
	}
	c := compare(before, after)
	keys := map[ir.Source]ledger.ObjectKey{}
	for r := range c.gained {
		if source := r.source(); source != (ir.Source{}) && among(keyOf(source)) {
			keys[source] = keyOf(source)
		}
	}
	if len(keys) == 0 {
		return nil
	}
	gained := func(s ir.Source) bool { return keys[s] != ledger.ObjectKey{} }
	had, has := c.before.services(gained), c.after.services(gained)
	maps.DeleteFunc(keys, func(s ir.Source, _ ledger.ObjectKey) bool { return had[s] >= has[s] })
	return slices.SortedFunc(maps.Values(keys), ledger.ObjectKey.Compare)
}

// InService returns a function that reports whether an object has a route in a snapshot that is not idle.
func InService(snapshot *projector.Snapshot) func(ledger.ObjectKey) bool {
	var all map[ir.Source]service // read when it is first needed
	return func(k ledger.ObjectKey) bool {
		if all == nil {
			all = newReader(snapshot, decoder{}).services(func(ir.Source) bool { return true })
		}
		return all[ir.Source{Cluster: string(k.Cluster), Kind: k.Kind, Namespace: k.Namespace, Name: k.Name}] == active
	}
}

// CopiesInService returns the namesakes in other clusters that are in service in a snapshot, for each of some objects.
func CopiesInService(snapshot *projector.Snapshot, keys []ledger.ObjectKey) map[ledger.ObjectKey][]ledger.ObjectKey {
	named := map[ledger.ObjectKey][]ledger.ObjectKey{}
	for _, k := range keys {
		named[projector.WithoutCluster(k)] = append(named[projector.WithoutCluster(k)], k)
	}
	namesakes := func(s ir.Source) []ledger.ObjectKey { return named[projector.WithoutCluster(keyOf(s))] }
	copies := map[ledger.ObjectKey][]ledger.ObjectKey{}
	for s, is := range newReader(snapshot, decoder{}).services(func(s ir.Source) bool { return namesakes(s) != nil }) {
		for _, k := range namesakes(s) {
			if is == active && k != keyOf(s) {
				copies[k] = append(copies[k], keyOf(s))
			}
		}
	}
	return copies
}

// services returns how much is served of the selected objects.
func (s *reader) services(selects func(ir.Source) bool) map[ir.Source]service {
	out, sources := map[ir.Source]service{}, map[*route]ir.Source{}
	read := func(list []*route) {
		for i, r := range list {
			source, known := sources[r]
			if !known {
				source = r.source()
				sources[r] = source
			}
			if selects(source) && out[source] < active {
				out[source] = serviceOf(list, i)
			}
		}
	}
	for l := range s.All(projector.Listeners) {
		for chain := range s.listener(l.Name).chains {
			for shard := range shardsOf(chain, s) {
				for _, h := range s.table(chain, shard).hosts {
					for _, list := range h.lists() {
						read(s.decoder.list(list))
					}
				}
			}
		}
	}
	return out
}
