package projector

import (
	"cmp"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
)

// FastLane reports whether a change may pass rollouts in waves and freezes, because another system
// waits for it or because the old version is no longer true. Nil means that the object is absent.
// served returns the version of an object that is served, or nil. These changes may pass:
//
//   - those of kinds that are Current, such as Services and Secrets;
//   - a route that only answers the challenges of a certificate authority;
//   - other weights in a served object that has weights;
//   - the creation and deletion of a rollout tool's canary: an object with a weight that otherwise differs
//     from its served original only in its backend.
func (t Kinds) FastLane(k ledger.ObjectKey, before, after *Object, served func(ledger.ObjectKey) *Object) bool {
	kind := t.Of(k)
	if kind.Current {
		return true
	}
	was, is := t.Facts(before), t.Facts(after)
	switch {
	case (before == nil || was.Challenge) && (after == nil || is.Challenge):
		return true
	case before != nil && !was.Weighted, after != nil && !is.Weighted:
		return false
	case before != nil && after != nil:
		return served(k) != nil && t.differOnlyIn(before, after, []string{AllLabels}, "")
	}
	k.Name = cmp.Or(was.CanaryOf, is.CanaryOf)
	return k.Name != "" && served(k) != nil && t.differOnlyIn(served(k), cmp.Or(before, after), nil, kind.Backend)
}

// differOnlyIn reports whether two versions differ at most in their weights, and in the field at a path. "" is no field.
func (t Kinds) differOnlyIn(a, b *Object, labels []string, path string) bool {
	m, errA := t.MeaningOf(a, labels)
	n, errB := t.MeaningOf(b, labels)
	if path == "" {
		// The changed fields would leave out the order of rules, which decides between those with the same match.
		return errA == nil && errB == nil && t.UnweightedDigest(a.Key, m) == t.UnweightedDigest(a.Key, n)
	}
	other := func(f Field) bool { return f.Path != path && !t.Of(a.Key).IsWeight(f.Path) }
	return errA == nil && errB == nil && !slices.ContainsFunc(ChangedFields(m, n, 2), other)
}
