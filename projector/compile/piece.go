package compile

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/chancery-dev/chancery/projector/envoy"
	"github.com/chancery-dev/chancery/projector/ir"
	"github.com/chancery-dev/chancery/projector/routing"
)

// A virtual host of ten thousand routes is written by putting together what
// its groups were written as: one changed group costs one group's writing, and
// the route table one copy of all. What a group is written as is a function of the group and
// of a variant, kept until the group changes. Which groups are in the same list
// of a large host is kept until their paths change.

// variant is what of an attachment, and of the chain, shows in a group's routes,
// and whether they are in lists.
type variant struct {
	model, action                         string
	tls, trusted, unauthenticated, listed bool
	covered                               bool // see routing.Host.Covers
	auth                                  bool // the chain authenticates
	barred                                bool // see routed.barred
}

func variantOf(a routing.Attachment) variant {
	return variant{model: a.Model, action: a.Host.Action, tls: a.TLS, trusted: a.Trusted, unauthenticated: a.Unauthenticated}
}

// piece is what one group was written as, in one of the ways in which it is
// attached: there are few.
type piece struct {
	variant variant
	bytes   []byte // the field routes, with its tags
	n       int    // of the routes
	err     error
}

// piece writes a group's routes in one way.
func (c *compiler) piece(a routing.Attachment, v variant, g *group) (piece, error) {
	v.covered = a.Host.Covers(&g.Group)
	for _, p := range g.pieces {
		if p.variant == v {
			return p, p.err
		}
	}
	host := a.VirtualHost([]*routing.Group{c.whole(g)})
	if v.barred {
		withoutChallenges(host.Routes)
	}
	b, err := v.write(host.Routes)
	p := piece{v, b, len(host.Routes), err}
	g.pieces = append(g.pieces, p)
	return p, err
}

// write writes routes as they stand in a virtual host, or in a list. What answers by
// itself is not authenticated; that it is not is said only where others are, for
// it would be a third of all bytes of redirects and answers to probes.
func (v variant) write(routes []ir.Route) ([]byte, error) {
	for i := range routes {
		if r := &routes[i]; len(r.Action.Forward) == 0 && !v.auth {
			r.DisableAuth = false
		}
	}
	b, err := envoy.VirtualHost(ir.VirtualHost{Name: "piece", Domains: []string{"piece"}, Routes: routes})
	if err != nil {
		return nil, err
	}
	_, b, _ = split(b, envoy.RoutesField)
	if v.listed {
		return envoy.Listed(b), nil
	}
	return slices.Clip(slices.Clone(b)), nil
}

// layout returns how a host's routes are laid out in lists, the answers to
// probes as the first run; nil if they are in one.
func (c *compiler) layout(k partKey, a routing.Attachment, probes []routing.Probe, groups []*group) *envoy.Layout {
	n := len(probes)
	for _, g := range groups {
		n += g.routes
	}
	if n <= envoy.TreeRoutes {
		delete(c.layouts, k)
		return nil
	}
	prefixes, routes := make([]string, 1, len(groups)+1), make([]int, 1, len(groups)+1)
	prefixes[0], routes[0] = envoy.PathPrefix(a.Probing(probes)), len(probes)
	for _, g := range groups {
		prefixes, routes = append(prefixes, c.pathPrefix(g)), append(routes, g.routes)
	}
	l := c.layouts[k]
	if !l.Fits(prefixes, routes) {
		l = envoy.NewLayout(prefixes, routes)
		c.layouts[k] = l
	}
	return l
}

// probePiece is what the answers to probes were written as.
type probePiece struct {
	probes []routing.Probe
	bytes  []byte
}

// probing writes the answers to probes for an attachment. They are the same
// for all Hosts that are attached in one way.
func (c *compiler) probing(a routing.Attachment, v variant, probes []routing.Probe) ([]byte, error) {
	if p, ok := c.probes[v]; ok && slices.Equal(p.probes, probes) {
		return p.bytes, nil
	}
	b, err := v.write(a.Probing(probes))
	if err != nil {
		return nil, err
	}
	c.probes[v] = probePiece{probes, b}
	return b, nil
}

// split cuts a marshalled VirtualHost, whose fields are in order, into what
// stands before a field, the field and what stands after. They alias b.
func split(b []byte, field protowire.Number) (before, is, after []byte) {
	first, end := 0, 0
	for at := 0; at < len(b); {
		num, typ, n := protowire.ConsumeTag(b[at:])
		if n < 0 {
			panic(broken("a virtual host that was just written cannot be read"))
		}
		m := protowire.ConsumeFieldValue(num, typ, b[at+n:])
		if m < 0 {
			panic(broken("a virtual host that was just written cannot be read"))
		}
		if num <= field && at != end {
			panic(broken("the fields of a virtual host that was just written are not in order"))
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

// frame is a virtual host without routes: it is the same wherever a Host is
// attached.
type frame struct {
	name  string
	bytes []byte
}

func (c *compiler) frame(a routing.Attachment) (frame, error) {
	if f, ok := c.frames[a.Host]; ok {
		return f, nil
	}
	v := a.VirtualHost(nil)
	b, err := envoy.VirtualHost(v)
	f := frame{v.Name, b}
	if err == nil && !a.Host.Implied { // of those that are, some are merged, and kept nowhere
		c.frames[a.Host] = f
	}
	return f, err
}

// assemble writes a virtual host of groups, after the answers to probes, for a chain
// that authenticates or does not. Groups that cannot be written are left out and
// returned with why.
func (c *compiler) assemble(k partKey, a routing.Attachment, r routed, probes []routing.Probe, auth bool) (row vhostRow, bad map[*group]error, err error) {
	f, err := c.frame(a)
	row = vhostRow{name: f.name} // probes are no routes of the user's
	if err != nil {
		return row, nil, err
	}
	layout := c.layout(k, a, probes, r.groups)
	way := variantOf(a)
	way.listed, way.auth = layout != nil, auth
	first, err := c.probing(a, way, probes)
	if err != nil {
		delete(c.layouts, k)
		return row, nil, err
	}
	runs := make([][]byte, 1, len(r.groups)+3)
	runs[0] = first
	for _, g := range r.groups {
		a, way := a, way
		if as := r.as[g]; as != nil {
			a.Host, way.action = as, as.Action
		}
		way.barred = r.barred[g]
		p, err := c.piece(a, way, g)
		if err != nil {
			if bad == nil {
				bad = map[*group]error{}
			}
			bad[g] = err
			runs = append(runs, nil)
			continue
		}
		runs = append(runs, p.bytes)
		row.routes += p.n
		if g.named() {
			row.named += len(p.bytes)
		}
	}
	if layout == nil {
		before, _, after := split(f.bytes, envoy.RoutesField)
		row.pieces = append(slices.Insert(envoy.Pieces(runs), 0, before), after)
	} else {
		before, _, after := split(f.bytes, envoy.MatcherField)
		row.pieces = append(slices.Insert(layout.Matcher(runs), 0, before), after)
	}
	return row, bad, nil
}
