package history

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/match"
)

// Copies returns the key of an object, and those of its copies in other clusters that may get some of its requests. A copy for
// other hostnames or other paths is not among them.
func Copies(objects *projector.State, k ledger.ObjectKey) []ledger.ObjectKey {
	keys, own := []ledger.ObjectKey{k}, objects.Served(k)
	if own == nil {
		return keys
	}
	nested := func(a, b string) bool { return strings.HasPrefix(a, b) || strings.HasPrefix(b, a) }
	for _, other := range objects.CopyKeys(k) {
		o := objects.Served(other)
		if o != nil && anyMeet(HostsOf(own.Raw), HostsOf(o.Raw), match.GlobsOverlap) && anyMeet(pathsOf(own.Raw), pathsOf(o.Raw), nested) {
			keys = append(keys, other)
		}
	}
	return keys
}

// anyMeet reports whether an entry of a meets one of b. An empty list stands for everything.
func anyMeet(a, b []string, meet func(x, y string) bool) bool {
	meetsB := func(x string) bool { return slices.ContainsFunc(b, func(y string) bool { return meet(x, y) }) }
	return len(a) == 0 || len(b) == 0 || slices.ContainsFunc(a, meetsB)
}

// pathsOf returns the paths that a version of an object names, each up to where a regular expression may begin.
func pathsOf(raw []byte) (paths []string) {
	var o struct {
		Spec struct {
			Prefix string
			Rules  []struct {
				Matches []struct{ Path struct{ Value string } }
				HTTP    struct{ Paths []struct{ Path string } }
			}
		}
	}
	_ = json.Unmarshal(raw, &o) // a field of another type stays empty, and so stands for all paths
	add := func(path string) {
		if i := strings.IndexAny(path, `^.*?+|([{\`); i >= 0 {
			path = path[:i]
		}
		paths = append(paths, cmp.Or(path, "/"))
	}
	if len(o.Spec.Rules) == 0 {
		add(o.Spec.Prefix)
	}
	for _, rule := range o.Spec.Rules {
		for _, m := range rule.Matches {
			add(m.Path.Value)
		}
		for _, p := range rule.HTTP.Paths {
			add(p.Path)
		}
		if len(rule.Matches)+len(rule.HTTP.Paths) == 0 {
			add("/")
		}
	}
	return paths
}
