package policies

import (
	"slices"

	api "github.com/chancery-dev/chancery/api/chancery/policies"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/read/policy"
	"github.com/chancery-dev/chancery/projector/routing"
)

// targetKey is an object for which policies of one kind look. Its cluster is "" if that makes no difference, as in a shared
// namespace. Without a kind and a name it stands for the policies whose targets cannot be read, and with the kind anyKind for all.
type targetKey struct {
	policyKind            string
	cluster               ledger.ClusterName
	namespace, kind, name string
}

const anyKind = "*"

func targetKeys(into []targetKey, k ledger.ObjectKey, r *row) []targetKey {
	add := func(key targetKey) {
		if !slices.Contains(into, key) {
			into = append(into, key)
		}
	}
	own := targetKey{policyKind: k.Kind, cluster: k.Cluster, namespace: k.Namespace, kind: anyKind}
	if r.precedence != nil {
		own.cluster = ""
	}
	add(own)
	for _, t := range slices.Concat(r.served, r.closed) {
		if t.Kind == policy.ClassKind {
			add(targetKey{policyKind: k.Kind, cluster: k.Cluster, kind: t.Kind, name: t.Name})
			add(targetKey{policyKind: k.Kind, kind: t.Kind, name: t.Name})
		} else {
			own.kind, own.name = t.Kind, t.Name
			add(own)
		}
	}
	return into
}

// keyOf returns the key under which the policies of a kind for an object are found.
func (s *Stage) keyOf(policyKind string, k ledger.ObjectKey) targetKey {
	key := targetKey{policyKind, k.Cluster, k.Namespace, k.Kind, k.Name}
	if policyKind != api.ListenerKind && k.Namespace != "" && s.stages.Objects.Shared(k) {
		key.cluster = ""
	}
	return key
}

// maxPerTarget is how many policies of a kind count for one object or section. Each of its routes has them all.
const maxPerTarget = 16

// at returns the policies that name an object, with any section, the oldest first. Of the copies of a policy that name the same
// section, only the newest counts.
func (s *Stage) at(key targetKey) (all Set) {
	type attachment struct {
		policy ledger.ObjectKey // without a cluster, if it is shared
		target policy.Target
	}
	entries := s.tablesOf(key.policyKind).byTarget.Bucket(key)
	if len(entries) == 0 {
		return nil
	}
	places, perSection := map[attachment]int{}, map[string]int{}
	for _, e := range entries {
		for _, t := range slices.Concat(e.Value.served, e.Value.closed) {
			if t.Kind != key.kind || t.Name != key.name {
				continue
			}
			a, id := attach(e, t), attachment{e.Key, t}
			if a.precedence != nil {
				id.policy = projector.WithoutCluster(e.Key)
			}
			i, isCopy := places[id]
			switch {
			case !isCopy:
				perSection[t.Section]++
				a.surplus = perSection[t.Section] > maxPerTarget
				places[id], all = len(all), append(all, a)
			case a.supersedes(&all[i]):
				a.surplus = all[i].surplus
				all[i] = a
			}
		}
	}
	// A policy that is there closes the target by itself if it has to.
	isMet := func(a attached) bool {
		return a.required && slices.ContainsFunc(all, func(o attached) bool { return !o.required && o.policy.Name == a.policy.Name })
	}
	if slices.ContainsFunc(all, isMet) {
		return slices.DeleteFunc(slices.Clone(all), isMet)
	}
	return all
}

func attach(e *incr.Entry[ledger.ObjectKey, *row], t policy.Target) attached {
	a := attached{policy: e.Key, target: t, spec: e.Value.spec, precedence: e.Value.precedence, required: e.Value.required}
	if !slices.Contains(e.Value.closed, t) {
		a.content, a.cost = e.Value.content, e.Value.cost
	}
	return a
}

// supersedes reports whether one copy of a policy counts in place of another. One that is in force wins over one that closes.
func (a *attached) supersedes(o *attached) bool {
	if (a.content == nil) != (o.content == nil) {
		return a.content != nil
	}
	return a.precedence.Compare(*o.precedence) < 0
}

// anyIn reports whether the namespace of an object has a policy of a kind. Most have none, so most rules read only this.
func (s *Stage) anyIn(policyKind string, k ledger.ObjectKey) bool {
	k.Kind, k.Name = anyKind, ""
	return !s.tablesOf(policyKind).byTarget.Empty(s.keyOf(policyKind, k))
}

// on returns the policies of a kind for an object, with any section.
func (s *Stage) on(policyKind string, k ledger.ObjectKey) Set {
	if !s.anyIn(policyKind, k) {
		return nil
	}
	unreadable := ledger.ObjectKey{Cluster: k.Cluster, Namespace: k.Namespace}
	return slices.Concat(s.at(s.keyOf(policyKind, k)), s.at(s.keyOf(policyKind, unreadable)))
}

// Routes returns the RoutePolicies that name an object, with any section.
func (s *Stage) Routes(k ledger.ObjectKey) Set { return s.on(api.RouteKind, k) }

// AnyRoutes reports whether the namespace of an object has a RoutePolicy.
func (s *Stage) AnyRoutes(k ledger.ObjectKey) bool { return s.anyIn(api.RouteKind, k) }

// Ports returns the ListenerPolicies that name an object, with any section.
func (s *Stage) Ports(k ledger.ObjectKey) Set { return s.on(api.ListenerKind, k) }

// OfClass returns the RoutePolicies and the ListenerPolicies of a Gateway's class. A shared Gateway serves the routes of all
// clusters on the ports of each, so its routes get the policies of all.
func (s *Stage) OfClass(gateway ledger.ObjectKey, class string) (routes, ports Set) {
	key := targetKey{policyKind: api.ListenerKind, cluster: gateway.Cluster, kind: policy.ClassKind, name: class}
	ports = s.at(key)
	key.policyKind, key.cluster = api.RouteKind, s.keyOf(api.RouteKind, gateway).cluster
	return s.at(key), ports
}

// Named returns the key by which policies name a resource, which may be embedded in another object or be a part of one.
func Named(k routing.UnitKey) ledger.ObjectKey {
	return ledger.ObjectKey{Cluster: k.Object.Cluster, Kind: k.Kind, Namespace: k.Namespace, Name: k.Name}
}

func (s *Stage) backendSettings(backend ledger.ObjectKey, port string) routing.BackendSettings {
	return merged(s.on(api.BackendKind, backend).Section(port), func(c *policy.Content) *routing.BackendSettings { return &c.Backend })
}
