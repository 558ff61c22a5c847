package bound

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/chancery-dev/chancery/projector/bind/tenancy"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Run is a part of a virtual host: routes that are tried one after the other. It keeps its encoding, so a
// binder that keeps its Runs pays only for those that change. A virtual host with ten thousand routes is
// then written by copying bytes.
type Run struct {
	owner    *tenancy.Route // nil unless a binder has made it by NewRun
	hostname string
	routes   func() []ir.Route
	size     int32
	isDomain bool // see the function

	count  int32  // the number of routes; set when they are encoded
	prefix string // the common prefix of their paths; set together with listed
	// plain is the encoding for an ordinary virtual host, and listed that for a route list in a large one.
	// Each is nil until it is needed.
	plain, listed []byte
	err           error

	// own and fallback are the same routes for a narrower virtual host. Each is nil until it is needed.
	own, fallback *Run
	narrowed      runsByRegion
	isCopy        bool // it follows from other runs, so its routes are not counted
	// catchAll and cost are the results of matchesAll and copyCost, once known.
	catchAll, catchAllKnown bool
	cost                    int32
}

// NewRun returns a run of about size routes. routes is called whenever they are needed, and must always return the
// same routes. They match only hostname, which may have a wildcard and a port. It is "" if there is none such.
// owner says whose they are, and must not be modified afterwards.
func NewRun(owner *tenancy.Route, hostname string, size int, routes func() []ir.Route) *Run {
	run := newRun(hostname, size, routes)
	run.owner = owner
	return run
}

// NewBuiltin returns a run for VirtualHost.Builtin.
func NewBuiltin(routes []ir.Route) *Run {
	return newRun("", len(routes), func() []ir.Route { return routes })
}

func newRun(hostname string, size int, routes func() []ir.Route) *Run {
	if i := strings.LastIndexByte(hostname, ':'); i >= 0 && !strings.HasSuffix(hostname, "]") {
		hostname = hostname[:i]
	}
	hostname = strings.TrimRight(strings.ToLower(hostname), ".")
	return &Run{hostname: hostname, routes: routes, size: int32(size), isDomain: isDomain(hostname)}
}

// Err returns the reason why PutHost has left the run out or has closed it, or nil.
func (r *Run) Err() error {
	if r.err == nil && r.own != nil {
		return r.own.err
	}
	return r.err
}

// exact reports whether the run matches only one hostname.
func (r *Run) exact() bool { return r.hostname != "" && !match.IsGlob(r.hostname) }

// forOwnHost returns a cached copy of the run for its hostname's own virtual host, which need not compare the Host header.
func (r *Run) forOwnHost() *Run {
	if r.own == nil {
		r.own = newRun("", int(r.size), r.withoutHostname)
	}
	return r.own
}

// asFallback returns a cached copy of the run, marked Fallback, for the virtual host of another hostname that it overlaps.
func (r *Run) asFallback() *Run {
	if r.fallback != nil {
		return r.fallback
	}
	r.fallback = newRun("", int(r.size), func() []ir.Route {
		routes := slices.Clone(r.routes())
		for i := range routes {
			routes[i].Fallback = true
		}
		return routes
	})
	r.fallback.isCopy = true
	return r.fallback
}

// withoutHostname returns the run's routes without their conditions on its hostname. Conditions that include a port stay.
func (r *Run) withoutHostname() []ir.Route {
	routes := slices.Clone(r.routes())
	for i := range routes {
		if m := &routes[i].Match; strings.EqualFold(m.Host, r.hostname) {
			m.Host = ""
		}
	}
	return routes
}

// matchesAll reports whether the run takes every request for its hostname.
func (r *Run) matchesAll() bool {
	if !r.catchAllKnown {
		r.catchAllKnown = true
		r.catchAll = slices.ContainsFunc(r.withoutHostname(), func(route ir.Route) bool {
			m := route.Match
			everyPath := (m.PathKind == ir.PathPrefix || m.PathKind == ir.PathElement) && (m.Path == "" || m.Path == "/")
			conditional := m.Host != "" || len(m.Headers)+len(m.Query) > 0 || m.GRPC || m.Fraction != nil
			return everyPath && !conditional
		})
	}
	return r.catchAll
}

// copyCost returns what one copy of the run costs an Envoy, in plain routes. It is at least 1.
func (r *Run) copyCost() int {
	if r.cost == 0 {
		copied := r.asFallback()
		r.cost = int32(max(1, tenancy.CostOf(copied.routes(), len(copied.encode(false)))))
	}
	return int(r.cost)
}

// encode returns the run's routes as cached protobuf fields: for a virtual host's plain list or, if listed is set, for one
// of the lists by path prefix of a large host. On an error it sets r.err and returns nil, or, if a route is protected,
// routes that refuse its requests.
func (r *Run) encode(listed bool) []byte {
	encoded := &r.plain
	if listed {
		encoded = &r.listed
	}
	if *encoded != nil {
		return *encoded
	}
	if r.listed != nil { // the run is in a large host, and now in a shard's smaller part of it
		r.plain = envoy.Unlisted(r.listed)
		return r.plain
	}
	routes := r.routes()
	write := func() ([]byte, error) {
		return envoy.VirtualHost(ir.VirtualHost{Name: "run", Domains: []string{"run"}, Routes: routes})
	}
	b, err := write()
	r.err = err
	// Without a route that authorises requests, a later one would take them as they are.
	protected := func(route ir.Route) bool { return route.Auth != nil || len(route.Protections) > 0 }
	if i := slices.IndexFunc(routes, protected); i >= 0 && err != nil {
		routes = routing.CloseAll.Routes(&routes[i])
		b, err = write()
	}
	if err != nil {
		return nil
	}
	_, b, _ = cutField(b, envoy.RoutesField)
	r.count = int32(len(routes))
	if listed {
		r.listed = envoy.Listed(b)
		r.prefix = envoy.PathPrefix(routes)
	} else {
		r.plain = slices.Clip(slices.Clone(b))
	}
	return *encoded
}

// cutField cuts a marshalled VirtualHost into the bytes before a field, the field itself, and the bytes after
// it. The fields in b must be sorted by number. The results alias b.
func cutField(b []byte, field protowire.Number) (before, value, after []byte) {
	first, end := 0, 0
	for at := 0; at < len(b); {
		num, typ, n := protowire.ConsumeTag(b[at:])
		if n < 0 {
			panic(incr.Bug("a virtual host that was just written cannot be read"))
		}
		m := protowire.ConsumeFieldValue(num, typ, b[at+n:])
		if m < 0 {
			panic(incr.Bug("a virtual host that was just written cannot be read"))
		}
		if num <= field && at != end {
			panic(incr.Bug("the fields of a virtual host that was just written are not in order"))
		}
		at += n + m
		if num < field {
			first = at
		}
		if num <= field {
			end = at
		}
	}
	return b[:first:first], b[first:end:end], b[end:]
}
