package ingress

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Group decides between the rules of Ingresses with the same host, path and path type, of which there
// is at least one. A closed rule gets the requests, and otherwise the oldest. The others get a finding.
func Group(rules []*routing.Rule) (*routing.Group, routing.Findings) {
	first := slices.MinFunc(rules, func(a, b *routing.Rule) int { return cmp.Or(b.Rank.Compare(a.Rank), compareAge(a, b)) })
	k := first.Key
	g := &routing.Group{
		Cluster: k.Object.Cluster, ID: first.GroupID, Rank: first.Rank, First: k, FirstPosition: first.FirstPosition,
		Host: first.Host, Labels: first.Labels, ACME: first.ACME, Inline: true, Cleartext: first.Cleartext,
		Members: []routing.UnitKey{k}, Routes: first.Routes, Services: first.Services, Handling: first.Handling, Stated: first.Stated,
	}
	if !first.Answers() {
		g.Backends = []routing.Backend{first.Backend}
	}
	if len(g.Routes) == 0 {
		route := first.Forwarding()
		route.Name, route.Metadata = routeNameOf(k, first.GroupID), k.Source()
		g.Routes = []ir.Route{route}
	}

	found := routing.Findings{}
	for _, r := range rules {
		if r == first || r.Implied {
			continue
		}
		why := "is older, and gets the requests"
		if first.Rank.Compare(r.Rank) > 0 {
			why = "asks for a protection that is not supported, so the requests are answered 503"
		}
		severity, message := projector.Warning, fmt.Sprintf("%s has the same host and path and %s: remove one of the two", k, why)
		if first.Rank.Precedence == fallbackPrecedence {
			// Many Ingresses have a default backend for their own hostnames.
			severity, message = projector.Info, fmt.Sprintf("for the hostname %s, %s has a default backend too and %s", first.Host, k, why)
		}
		found.Add(r.Key, severity, projector.CodeSamePath, r.Key.Field, message, &k)
	}
	return g, found
}

// routeNameOf returns the name of a rule's routes. Each rule has its own, because answers are counted by name. id is a hash of
// the match.
func routeNameOf(k routing.UnitKey, id string) string {
	const idBytes = len("ingress-") + 8
	return ir.Name(string(k.Object.Cluster), k.Namespace, k.Name, id[:idBytes])
}

// compareAge orders rules from the oldest to the youngest. The order in which objects were first recorded
// only breaks ties, because a cluster's first list comes in the order of names. An object whose deletion is
// pending comes last.
func compareAge(a, b *routing.Rule) int {
	last := func(is bool) int {
		if is {
			return 1
		}
		return 0
	}
	_, aDeleted := projector.Deleted(a.FirstPosition)
	_, bDeleted := projector.Deleted(b.FirstPosition)
	return cmp.Or(
		last(aDeleted)-last(bDeleted), last(a.Created == "")-last(b.Created == ""), cmp.Compare(a.Created, b.Created),
		cmp.Compare(a.FirstPosition, b.FirstPosition), a.Key.Compare(b.Key),
	)
}
