package httpapi

import (
	"context"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/federation"
)

// A route that several clusters have in a shared namespace is served once, under the name of one of them. Its team must
// find it from any of these clusters. So who may view such a namespace in one cluster sees what the whole fleet serves for it.
// Like any right to view, that covers the past. The other clusters' manifests and events stay hidden.

// servedPaths are the operations that show what is served.
var servedPaths = []string{"/v1/routes", "/v1/explain", "/v1/traffic", "/v1/traffic/series"}

// acrossFleets returns the caller with the right to view their shared namespaces in all clusters that share them.
func (s *server) acrossFleets(ctx context.Context, c Caller) Caller {
	if c.MayEverywhere(rightView) {
		return c
	}
	ctx, cancel := context.WithTimeout(ctx, inspectLimit)
	defer cancel()
	in, err := s.Hub.View(ctx)
	if err != nil || in.State.Settings == nil {
		return c // the operation reports what is wrong
	}
	scopes := slices.Clone(c.Grants[rightView])
	for _, copies := range sharedNamespaces(in.State) {
		if slices.ContainsFunc(copies, func(s federation.Scope) bool { return c.MayIn(rightView, s) }) {
			scopes = append(scopes, copies...)
		}
	}
	c.Grants = maps.Clone(c.Grants)
	c.Grants[rightView] = scopes
	return c
}

// sharedNamespaces returns the scopes that make up each shared namespace, by "FLEET/NAMESPACE".
func sharedNamespaces(state *federation.State) map[string][]federation.Scope {
	settings, out := state.Settings.Compile, map[string][]federation.Scope{}
	for cluster := range state.Clusters {
		namespaces := settings.SharedNamespaces
		if f := settings.FleetOf(cluster); f != nil {
			namespaces = slices.Concat(namespaces, f.SharedNamespaces)
		}
		for _, namespace := range namespaces {
			key := string(state.FleetOf(cluster)) + "/" + namespace
			out[key] = append(out[key], federation.Scope{Cluster: cluster, Namespace: namespace})
		}
	}
	return out
}
