package installer

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Values are values of the chart.
type Values = map[string]any

// merge returns the union of the layers. Later ones take precedence.
func merge(layers ...Values) Values {
	out := Values{}
	for _, l := range layers {
		out = loader.MergeMaps(out, l)
	}
	return out
}

// value returns values that have only the one at a dotted path.
func value(path string, v any) Values {
	key, rest, nested := strings.Cut(path, ".")
	if nested {
		v = value(rest, v)
	}
	return Values{key: v}
}

// lookup returns what is at a dotted path, or the zero value if there is no T.
func lookup[T any](in map[string]any, path string) T {
	v, _, _ := unstructured.NestedFieldNoCopy(in, strings.Split(path, ".")...) // an error means absent
	t, _ := v.(T)
	return t
}

// pick returns the values at some dotted paths.
func pick(from Values, paths ...string) Values {
	out := Values{}
	for _, path := range paths {
		if v := lookup[any](from, path); v != nil {
			out = merge(out, value(path, v))
		}
	}
	return out
}

// valuesOf returns all values of the i-th cluster, which is called name. base has those that apply
// unless others are given. hubURL is "" if it is not known.
func (c Config) valuesOf(i int, name, hubURL string, base Values) Values {
	own := Values{"mode": "member", "cluster": name}
	if i == 0 {
		own["mode"] = "hub"
		if c.Fleet != "" {
			base = merge(base, c.fleetValues(base))
		}
		if len(c.Clusters) > 1 {
			base = merge(value("hub.service.type", "LoadBalancer"), base)
		}
	}
	if url := cmp.Or(c.HubURL, lookup[string](base, "hub.url"), hubURL); url != "" {
		base = merge(base, value("hub.url", url))
	}
	return merge(base, c.given(c.Clusters[i]), own)
}

// fleetValues returns values that add the clusters to those that the fleet has in base.
func (c Config) fleetValues(base Values) Values {
	path := "hub.fleets." + c.Fleet
	members := slices.Clone(lookup[[]any](base, path))
	for _, one := range c.Clusters {
		if name := cmp.Or(one.Name, one.Context); !slices.Contains(members, any(name)) {
			members = append(members, name)
		}
	}
	return value(path, members)
}

// diffValues returns a line for each value that differs. It hides those that may be secret.
func diffValues(from, to Values) []string {
	before, after := map[string]string{}, map[string]string{}
	flatten(before, "", from)
	flatten(after, "", to)
	paths := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	slices.Sort(paths)
	var out []string
	for _, path := range slices.Compact(paths) {
		switch was, is := before[path], after[path]; {
		case was == is:
		case path == "token" || strings.HasSuffix(path, ".token") || path == "httpsProxy":
			out = append(out, "~ "+path+" (not shown)")
		case was == "":
			out = append(out, fmt.Sprintf("+ %s: %s", path, is))
		case is == "":
			out = append(out, fmt.Sprintf("- %s: %s", path, was))
		default:
			out = append(out, fmt.Sprintf("~ %s: %s → %s", path, was, is))
		}
	}
	return out
}

func flatten(into map[string]string, prefix string, values Values) {
	for key, v := range values {
		if nested, ok := v.(Values); ok {
			flatten(into, prefix+key+".", nested)
			continue
		}
		b, _ := json.Marshal(v) // values are decoded JSON
		into[prefix+key] = string(b)
	}
}
