package cache

import (
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/envoy"
)

// movable reports whether a resource of the lane is a scope that requests use. The other scopes only
// make an Envoy load a table, and never change.
func (l *lane) movable(name string) bool {
	return l.typ == projector.Scopes && !envoy.IsLoader(name)
}

// resourcesOf returns the resources that a name in a request stands for. An Envoy asks for scopes by collection. One that
// the set lacks stands for none yet, so that a client cannot make the server remember hundreds of names for each that it invents.
func (l *lane) resourcesOf(name string, set *projector.Snapshot) []string {
	if l.typ != projector.Scopes || name != envoy.CollectionOf(name) {
		return []string{name}
	}
	if set == nil || !hasChainOf(set, name) {
		return nil
	}
	return envoy.ScopesIn(name)
}

// hasChainOf reports whether a snapshot has the filter chain that a scope or a collection belongs to.
func hasChainOf(set *projector.Snapshot, scope string) bool {
	_, exists := set.Get(projector.Scopes, envoy.Shard{Table: envoy.ScopeOwner(scope)}.Scope())
	return exists
}

// resumeScopes begins the lane of scopes for a client that has configuration from an earlier stream. An Envoy does not report
// which members of a collection it has, so it is taken to have all of them, in unknown versions.
//
// That is wrong if the chain is new to the Envoy: the earlier stream broke just after the listener came, or this is its first
// chain with scopes. The chain then answers 404 for one round trip, from when its tables are loaded until the scopes move.
func (l *lane) resumeScopes(to *projector.Snapshot) {
	for collection := range l.sub.SubscribedResources() {
		for _, name := range l.resourcesOf(collection, to) {
			switch _, ok := to.Get(l.typ, name); {
			case !ok:
				l.linger(name)
			case l.movable(name):
				l.move(name)
			default:
				l.owe(name)
			}
		}
	}
}

// move notes that the client has a scope in another version, which is to be sent once its route table is loaded.
func (l *lane) move(name string) { addName(&l.moving, name) }

// sendScopes sends the scopes that are new to the client, and holds back those that it has in another
// version. If moves is set, it sends these too.
func (s *Stream) sendScopes(l *lane, to *Generation, moves bool) {
	d := s.cache.deltas.between(l.at, to.wire, l.typ)
	for _, c := range d.changed {
		switch _, owed := l.owed[c.name]; {
		case !l.subscribes(c.name): // it is owed when the client subscribes
		case l.movable(c.name) && l.has(c.name) && !owed:
			l.move(c.name)
		default:
			l.owe(c.name)
		}
		delete(l.lingering, c.name)
	}
	for _, name := range d.removed {
		delete(l.moving, name)
		// The connections of a removed chain would get 404 without its scopes. Envoy drops those itself when the last one ends.
		if hasChainOf(to.wire, name) {
			l.linger(name)
		}
	}
	for name := range l.moving {
		if moves {
			l.owe(name)
		} else {
			delete(l.owed, name)
		}
	}
	if moves {
		l.moving = nil
	}
	var wire []byte
	var names []string
	for _, name := range slices.Sorted(maps.Keys(l.owed)) {
		if r, ok := to.wire.Get(l.typ, name); ok && l.subscribes(name) {
			wire = encode(wire, l.typ, r)
			names = append(names, name)
			delete(l.lingering, name)
		}
	}
	l.owed, l.at = nil, to.wire
	s.push(l, to, wire, names, nil)
}

// has reports whether the client was sent some version of a resource, and not its removal.
func (l *lane) has(name string) bool {
	if _, ok := l.lingering[name]; ok {
		return true
	}
	if l.at == nil {
		return false
	}
	_, ok := l.at.Get(l.typ, name)
	return ok
}
