package projector

import (
	"slices"

	"github.com/chancery-dev/chancery/ledger"
)

// Shadow reports whether the objects of a cluster are only recorded, and not served.
func (p *State) Shadow(name ledger.ClusterName) bool {
	s := p.clusters[name]
	return s != nil && s.Shadow
}

// AllShadow reports whether there are clusters, and all of them are in shadow mode.
func (p *State) AllShadow() bool {
	for _, c := range p.clusters {
		if !c.Shadow {
			return false
		}
	}
	return len(p.clusters) > 0
}

// SetShadow sets whether the objects of a cluster are only recorded, and not served. It returns,
// sorted by key, the changes to what is served. It ends any pending deletion.
func (p *State) SetShadow(name ledger.ClusterName, shadow bool) []Change {
	if p.Shadow(name) == shadow {
		return nil
	}
	changes := p.ShadowChanges(name, shadow)
	p.cluster(name).Shadow = shadow
	c := p.deletions.of(name)
	for k := range c.gone {
		c.forget(k)
	}
	return changes
}

// ShadowChanges returns what SetShadow would return.
func (p *State) ShadowChanges(name ledger.ClusterName, shadow bool) []Change {
	s := p.clusters[name]
	if s == nil || s.Shadow == shadow {
		return nil
	}
	var out []Change
	for k := range s.keys {
		c := Change{Key: k, After: p.objects[k]}
		if shadow {
			c.Before, c.After = c.After, nil
		}
		out = append(out, c)
	}
	if d := p.deletions.clusters[name]; d != nil {
		for k, g := range d.gone {
			if g.Pending {
				out = append(out, Change{Key: k, Before: g.Object})
			}
		}
	}
	slices.SortFunc(out, func(a, b Change) int { return a.Key.Compare(b.Key) })
	return out
}
