package server

import (
	"context"
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/federation/query"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/access"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

type gatewaysParams struct {
	Fleet string `query:"fleet" maxLength:"63" doc:"name of the fleet; defaults to all"`
	httpapi.ScopeParam
	PageParam
}

func (s *server) registerGateways(api huma.API) {
	summary := "The Gateways and ListenerSets of the caller's namespaces, and those that admit their routes"
	huma.Register(api, operation(httpapi.RightView, "gateways", http.MethodGet, "/v1/gateways", summary), s.gateways)
}

// gateways reads the whole state, because a team attaches to the Gateways of others. A listener that admits a namespace's
// routes is meant to be known there.
func (s *server) gateways(ctx context.Context, p *gatewaysParams) (*body[httpapi.List[httpapi.Gateway]], error) {
	who := access.CallerIn(ctx)
	all, err := listAll(access.Unlimited(ctx), s, p.Fleet, func(in hub.Inside) (items []httpapi.Gateway) {
		for o := range in.Objects.All() {
			k := o.Key
			listeners, parent, isGateway := kinds.ListenersOf(o)
			if !isGateway || p.Cluster != "" && p.Cluster != string(k.Cluster) {
				continue
			}
			report, _ := in.Report(k)
			own := p.Has(decision.Scope{Cluster: k.Cluster, Namespace: k.Namespace}) && access.SightOf(ctx).Sees(k)
			namespaces := routeNamespaces(who, k.Cluster, p.Namespace)
			g := httpapi.Gateway{
				Cluster: string(k.Cluster), Kind: k.Kind, Namespace: k.Namespace, Name: k.Name, State: string(report.State),
				Listeners: []httpapi.GatewayListener{},
			}
			if parent == k || report.State == projector.Accepted { // anybody can name a Gateway as a parent
				g.Addresses = in.AddressesOf(parent)
			}
			for _, l := range listeners {
				admits := func(namespace string) bool { return l.Namespaces.Has(namespace, namespaceLabels(in, k.Cluster)) }
				if own || report.State != projector.Ignored && slices.ContainsFunc(namespaces, admits) {
					listener := httpapi.GatewayListener{Name: l.Name, Protocol: string(l.Protocol), Port: l.Port.Number, Hostname: l.Hostname}
					g.Listeners = append(g.Listeners, listener)
				}
			}
			if own || len(g.Listeners) > 0 {
				items = append(items, g)
			}
		}
		return items
	})
	if err != nil {
		return nil, err
	}
	return paged(p.PageParam, all)
}

// routeNamespaces returns the namespaces of a cluster that the caller has by name, or the chosen one if they may see it.
func routeNamespaces(who httpapi.Caller, cluster ledger.ClusterName, chosen string) []string {
	candidates := []string{chosen}
	if chosen == "" {
		for _, scope := range who.Grants[httpapi.RightView] {
			candidates = append(candidates, scope.Namespace)
		}
	}
	return slices.DeleteFunc(candidates, func(namespace string) bool {
		return namespace == "" || !who.MayIn(httpapi.RightView, decision.Scope{Cluster: cluster, Namespace: namespace})
	})
}

// namespaceLabels returns a function that looks up the labels of a cluster's Namespaces.
func namespaceLabels(in hub.Inside, cluster ledger.ClusterName) func(string) (map[string]string, bool) {
	return func(name string) (map[string]string, bool) {
		raw := query.Canonical(in, ledger.ObjectKey{Cluster: cluster, Kind: "Namespace", Name: name})
		var o httpapi.Object
		o.Summarise(raw)
		return o.Labels, raw != nil
	}
}
