package bound

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/chancery-dev/chancery/projector/envoy"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/ir"
)

// Run is a part of a virtual host: routes that are tried one after the other. It keeps its encoding, so a
// binder that keeps its Runs pays only for those that change. A virtual host with ten thousand routes is
// then written by copying bytes.
type Run struct {
	hostname string
	routes   func() []ir.Route
	size     int32

	count  int32  // of the routes, once they are encoded
	prefix string // of all their paths; known if listed is set
	// The encodings in a virtual host, and in a list of a large one. They are nil until they are needed.
	plain, listed []byte
	err           error
}

// NewRun returns a run of about size routes. routes is called whenever they are needed, and must always
// return the same. hostname is the one hostname that they are for, or "" if they are for several.
func NewRun(hostname string, size int, routes func() []ir.Route) *Run {
	return &Run{hostname: hostname, routes: routes, size: int32(size)}
}

// Err returns the reason why PutHost has left the run out, or nil.
func (r *Run) Err() error { return r.err }

// encode returns the field with the routes, including its tags, or nil if they cannot be written.
func (r *Run) encode(listed bool) []byte {
	encoded := &r.plain
	if listed {
		encoded = &r.listed
	}
	if *encoded != nil || r.err != nil {
		return *encoded
	}
	if r.listed != nil { // a shard has a part of a large host
		r.plain = envoy.Unlisted(r.listed)
		return r.plain
	}
	routes := r.routes()
	b, err := envoy.VirtualHost(ir.VirtualHost{Name: "run", Domains: []string{"run"}, Routes: routes})
	if err != nil {
		r.err = err
		return nil
	}
	_, b, _ = split(b, envoy.RoutesField)
	r.count = int32(len(routes))
	if listed {
		r.listed, r.prefix = envoy.Listed(b), envoy.PathPrefix(routes)
	} else {
		r.plain = slices.Clip(slices.Clone(b))
	}
	return *encoded
}

// split cuts a marshalled VirtualHost, whose fields are in order, into what
// stands before a field, the field and what stands after. They alias b.
func split(b []byte, field protowire.Number) (before, is, after []byte) {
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
