package pki

import (
	"fmt"
	"slices"
	"strings"
)

// Namespaces lists the namespaces of a holder or viewer as CLUSTER/NAMESPACE, sorted and separated by commas,
// so that equal lists are equal strings. Either part may be "*", for every cluster or every
// namespace of a cluster.
type Namespaces string

// maxNamespaces bounds the entries.
const maxNamespaces = 64

// Namespace is one entry of Namespaces. An empty field means no restriction.
type Namespace struct {
	Cluster, Name string
}

// ParseNamespaces parses a list in any order.
func ParseNamespaces(s string) (Namespaces, error) {
	entries := strings.Split(s, ",")
	slices.Sort(entries)
	entries = slices.Compact(entries)
	if len(entries) > maxNamespaces {
		return "", fmt.Errorf("%d namespaces, more than %d; give CLUSTER/* for all of a cluster", len(entries), maxNamespaces)
	}
	for _, e := range entries {
		cluster, namespace, ok := strings.Cut(e, "/")
		named := func(s string) bool { return s == "*" || namePattern.MatchString(s) }
		if !ok || !named(cluster) || !named(namespace) || e == "*/*" {
			return "", fmt.Errorf("namespace %q: want CLUSTER/NAMESPACE, of which one may be *", e)
		}
	}
	return Namespaces(strings.Join(entries, ",")), nil
}

// All returns the entries.
func (n Namespaces) All() []Namespace {
	if n == "" {
		return nil
	}
	var out []Namespace
	for e := range strings.SplitSeq(string(n), ",") {
		cluster, namespace, _ := strings.Cut(e, "/")
		out = append(out, Namespace{strings.TrimPrefix(cluster, "*"), strings.TrimPrefix(namespace, "*")})
	}
	return out
}

// String returns the list for display.
func (n Namespaces) String() string { return strings.ReplaceAll(string(n), ",", ", ") }
