package bound

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/chancery-dev/chancery/projector/envoy"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
)

// Run is a part of a virtual host: routes that are tried one after the other. It keeps its encoding, so a
// binder that keeps its Runs pays only for those that change. A virtual host with ten thousand routes is
// then written by copying bytes.
type Run struct {
	hostname string
	routes   func() []ir.Route
	size     int32

	count  int32  // the number of routes; set when they are encoded
	prefix string // the common prefix of their paths; set together with listed
	// plain is the encoding for an ordinary virtual host, and listed that for a route list in a large one.
	// Each is nil until it is needed.
	plain, listed []byte
	err           error
}

// NewRun returns a run of about size routes. routes is called whenever they are needed, and must always
// return the same routes. hostname is the only hostname that they match, or "" if they match several.
func NewRun(hostname string, size int, routes func() []ir.Route) *Run {
	return &Run{hostname: hostname, routes: routes, size: int32(size)}
}

// Err returns the reason why PutHost has left the run out or has closed it, or nil.
func (r *Run) Err() error { return r.err }

// encode returns the field with the routes, including its tags, or nil if they cannot be written.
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
	if i := slices.IndexFunc(routes, func(route ir.Route) bool { return route.Auth != nil }); i >= 0 && err != nil {
		routes = routing.CloseAll.Routes(&routes[i])
		b, err = write()
	}
	if err != nil {
		return nil
	}
	_, b, _ = split(b, envoy.RoutesField)
	r.count = int32(len(routes))
	if listed {
		r.listed = envoy.Listed(b)
		r.prefix = envoy.PathPrefix(routes)
	} else {
		r.plain = slices.Clip(slices.Clone(b))
	}
	return *encoded
}

// split cuts a marshalled VirtualHost into the bytes before a field, the field itself, and the bytes after
// it. The fields in b must be sorted by number. The results alias b.
func split(b []byte, field protowire.Number) (before, value, after []byte) {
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
