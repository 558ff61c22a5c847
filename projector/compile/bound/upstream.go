package bound

import (
	"reflect"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/envoy"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
)

// Use says that routes or a policy lead to a backend.
type Use struct {
	Backend *routing.Backend
	By      []routing.UnitKey // all of one cluster
	// Origin makes the Backend again when it is needed after this update. If it is nil, the Backend is kept.
	Origin Origin
	// Policy means that all requests of the cluster depend on the backend.
	Policy bool
	// Connections is set if the backend gets the connections of a TCP route.
	Connections *Connections
}

// Origin knows the backends of resources. Keeping all backends would take a tenth of a compiler's memory.
type Origin interface {
	// Backend returns the backend of one of the resources that has an upstream with the given name.
	Backend(upstream string, by []routing.UnitKey) *routing.Backend
}

// upstreams has the tables from which upstreams are written.
type upstreams struct {
	uses           *incr.Table[useKey, useRow]
	usesOf         *incr.Index[string, useKey, useRow]
	endpointUses   *incr.Table[useKey, ir.EndpointSet]
	endpointsNamed *incr.Index[string, useKey, ir.EndpointSet]
	digester       incr.Digester

	// These last until the end of an update.
	transient []*Use                      // whose Backend is dropped then
	written   map[string]*writtenUpstream // by name
}

// useRow is a Use, whose Backend may have been dropped.
type useRow struct {
	*Use
	digest ledger.Digest // of the Backend
}

func (u useRow) equal(o useRow) bool {
	return u.digest == o.digest && slices.Equal(u.By, o.By) && incr.DeepEqual(u.Connections, o.Connections)
}

func (u *upstreams) init(g *incr.Graph) {
	u.uses = incr.NewTable[useKey](g, "upstream uses", useRow.equal)
	u.usesOf = indexUses(u.uses)
	u.endpointUses = incr.NewTable[useKey](g, "endpoint uses", incr.DeepEqual[ir.EndpointSet])
	u.endpointsNamed = indexUses(u.endpointUses)
	u.written = map[string]*writtenUpstream{}
}

// release drops what is needed only during an update.
func (u *upstreams) release() {
	for _, use := range u.transient {
		use.Backend = nil
	}
	u.transient, u.written = nil, map[string]*writtenUpstream{}
}

// UseBackend has the upstream of a backend written. user is a name that no other node uses. Backends with the
// same name of their upstream must be equal. Further uses of one upstream by the same user are ignored.
func (c *Config) UseBackend(user string, use Use) {
	k := useKey{use.Backend.Upstream.Name, user}
	if c.uses.Written(k) {
		return
	}
	digest, _ := c.digester.Digest(use.Backend)
	c.uses.Put(k, useRow{&use, digest})
	if use.Origin != nil {
		c.transient = append(c.transient, &use)
	}
}

// writeUpstream writes an upstream, and notes the endpoints and secrets that it needs.
func (c *Config) writeUpstream(name string) {
	first := c.usesOf.Bucket(name)[0].Value
	if first.Backend == nil {
		first.Backend = first.Origin.Backend(name, first.By)
		c.transient = append(c.transient, first.Use)
	}
	n, cluster := first.Backend, first.By[0].Object.Cluster
	u, forbidden := c.Addressed(cluster, n)
	if forbidden != nil {
		forbidden.Other = &ledger.ObjectKey{Cluster: cluster, Kind: "Service", Namespace: n.Service.Namespace, Name: n.Service.Name}
		c.tellUsers(name, *forbidden)
	}
	u, endpoints := c.federate(cluster, n, u)
	u, endpoints = c.budgeted(cluster, n.Tenant, u, endpoints)
	r, err := c.encodeUpstream(u)
	if err != nil {
		for _, by := range first.By {
			c.reports.Reject(by, Unwritable(err))
		}
		return
	}
	c.putResource(projector.Upstreams, r)
	if endpoints != nil {
		c.endpointUses.Put(useKey{endpoints.Name, name}, *endpoints)
	}
	for _, s := range n.Secrets {
		c.secretUses.Put(useKey{s.Name, name}, secretUse{ref: &s})
	}
}

// Addressed returns the upstream of a backend with the address of its Service. If upstreams may not have that
// address, it has none, and the finding says why.
func (c *Config) Addressed(cluster ledger.ClusterName, n *routing.Backend) (ir.Upstream, *projector.Finding) {
	if n.Service == (routing.NamespacedName{}) {
		return n.Upstream, nil
	}
	return n.At(c.objects.Address(cluster, n.Service))
}

// writtenUpstream is what an upstream was written as in the update under way.
type writtenUpstream struct {
	upstream ir.Upstream
	resource projector.Resource
	err      error
}

// encodeUpstream encodes an upstream, once in each update.
func (c *Config) encodeUpstream(u ir.Upstream) (projector.Resource, error) {
	if w := c.written[u.Name]; w != nil && reflect.DeepEqual(&w.upstream, &u) {
		return w.resource, w.err
	}
	w := &writtenUpstream{upstream: u}
	w.resource, w.err = envoy.Upstream(u)
	c.written[u.Name] = w
	return w.resource, w.err
}

func (c *Config) writeEndpoints(name string) {
	r, err := envoy.EndpointNeed(c.endpointsNamed.Bucket(name)[0].Value)
	if err != nil {
		panic(incr.Bug(err.Error()))
	}
	c.putResource(projector.EndpointNeeds, r)
}

// usedByPolicy reports whether all requests of a cluster depend on an upstream.
func (c *Config) usedByPolicy(upstream string) bool {
	return slices.ContainsFunc(c.usesOf.Bucket(upstream), func(e *incr.Entry[useKey, useRow]) bool { return e.Value.Policy })
}

// tellUsers reports a finding on all resources that use an upstream.
func (c *Config) tellUsers(upstream string, f projector.Finding) {
	for _, use := range c.usesOf.Bucket(upstream) {
		for _, by := range use.Value.By {
			c.reports.Add(by, f)
		}
	}
}

func (c *Config) warnUsers(upstream string, code projector.Code, message string) {
	c.tellUsers(upstream, projector.Finding{Code: code, Severity: projector.Warning, Message: message})
}
