package explain

import (
	"fmt"
	"slices"
	"strings"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/message"
)

// A team is shown the way of a request as far as it leads through the team's own routes. Of the shared parts on that
// way, it learns only that they exist.

// OfAnotherTeam reports whether the viewer may not see the route. It has no match and no action then.
func (r Route) OfAnotherTeam() bool { return r.Name == message.Elsewhere }

// hidesRoute reports whether a route is another team's.
func (x *explainer) hidesRoute(r *routev3.Route) bool {
	if x.Viewer == nil {
		return false
	}
	if o := originOf(r.Metadata); o != nil {
		return !x.Viewer.Sees(o.key)
	}
	// Routes of Chancery's own have no origin. The names of all others begin with a cluster and a namespace.
	fields := strings.SplitN(r.Name, "/", 3)
	return len(fields) == 3 && !x.Viewer.Sees(ledger.ObjectKey{Cluster: ledger.ClusterName(fields[0]), Namespace: fields[1]})
}

// mayTake sets the outcome to Unknown because a route may or may not match. If hidden, it omits the number and the doubt.
func (x *explainer) mayTake(number int, hidden bool, doubt string) {
	if hidden {
		x.unknown("another route may take the request")
	} else {
		x.unknown("route %d may take the request: %s", number, doubt)
	}
}

func (x *explainer) seesAny(origins []Origin) bool {
	return slices.ContainsFunc(origins, func(o Origin) bool { return x.Viewer.Sees(o.key) })
}

// redact removes from the explanation what the viewer may not see.
func (x *explainer) redact() {
	e := x.e
	lost := func(c Choice) bool { return !c.Won && !x.seesAny(c.From) }
	e.Listeners, e.Chains, e.Hosts = slices.DeleteFunc(e.Listeners, lost), slices.DeleteFunc(e.Chains, lost), slices.DeleteFunc(e.Hosts, lost)
	for i, f := range e.Filters {
		if len(f.From) > 0 && !x.seesAny(f.From) {
			e.Filters[i].What, e.Filters[i].Upstream = "its settings are "+message.Elsewhere, ""
		}
	}
	if e.Host == nil || e.Host.From == nil || !x.Viewer.Sees(e.Host.From.key) {
		x.redactSharedHost()
	}

	all := len(e.Destinations)
	e.Destinations = slices.DeleteFunc(e.Destinations, func(d Destination) bool {
		if d.Route == 0 { // of a TCP connection
			return !x.seesAny(d.From)
		}
		return e.Routes[d.Route-1].OfAnotherTeam()
	})
	if len(e.Destinations) == all && !slices.ContainsFunc(e.Routes, Route.OfAnotherTeam) {
		return
	}
	if secure := "https://" + e.Request.Authority + e.Request.Path; e.Outcome == Redirected && e.Location == secure {
		// That is usually the platform's route, and it reveals nothing but the request itself.
		e.Sentence = fmt.Sprintf("redirected (%d) to %s by a route %s", e.Status, secure, message.Elsewhere)
		e.Filters, e.Notes = nil, nil
		return
	}
	e.Sentence = "a route " + message.Elsewhere + " takes it; if it should be yours, ask your platform team for a HostClaim"
	if len(e.Destinations) > 0 {
		e.Sentence = "a route " + message.Elsewhere + " takes a share of such requests"
	}
	e.Outcome, e.Status, e.GRPCStatus = Unknown, 0, 0
	e.Location, e.Body, e.Filters, e.Notes = "", "", nil, nil
}

// redactSharedHost removes the names of a chain and a virtual host that are not the viewer's.
func (x *explainer) redactSharedHost() {
	e := x.e
	if e.Chain != nil {
		name := "cleartext"
		if e.Chain.TLS {
			name = "TLS"
		}
		e.Chain, e.Chains = &Chain{Name: name, TLS: e.Chain.TLS}, nil
	}
	if e.Host == nil {
		return
	}
	domain := x.Viewer.Hostname(e.Host.Domain)
	e.Host.Name, e.Host.Domain = domain, domain
	for i, c := range e.Hosts {
		e.Hosts[i].Why = "another virtual host fits better, and only one is searched"
		if c.Won {
			e.Hosts[i] = Choice{Name: domain, Match: domain, Won: true, Why: "it fits best"}
		}
	}
}
