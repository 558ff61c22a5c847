package projector

import (
	"bytes"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
)

// FastLane reports whether a change may pass rollouts in waves and freezes, because another system
// waits for it or because the old version is no longer true. Nil means that the object is absent.
// served returns the version of an object that is served, or nil. These changes may pass:
//
//   - those of Services, Secrets and other facts, except to configuration in annotations;
//   - a route that only answers the challenges of a certificate authority;
//   - another weight of a served Mapping that has one;
//   - the creation and deletion of a rollout tool's canary: a Mapping NAME-canary with a weight that
//     otherwise differs from the served Mapping NAME only in its service.
func FastLane(k ledger.ObjectKey, before, after *Object, served func(ledger.ObjectKey) *Object) bool {
	switch {
	case !Holdable(k):
		return bytes.Equal(annotatedConfig(before), annotatedConfig(after))
	case (before == nil || Challenge(before)) && (after == nil || Challenge(after)):
		return true
	case k.Kind != "Mapping" || before != nil && !weighted(before) || after != nil && !weighted(after):
		return false
	case before != nil && after != nil:
		return served(k) != nil && differOnlyIn(before, after, []string{AllLabels}, WeightPath)
	case after == nil:
		after = before
	}
	var canary bool
	k.Name, canary = strings.CutSuffix(k.Name, "-canary")
	return canary && served(k) != nil && differOnlyIn(served(k), after, nil, WeightPath, "spec.service")
}

// WeightPath is the field that progressive delivery changes in steps.
const WeightPath = "spec.weight"

func weighted(o *Object) bool { return fieldOf(o, `"weight"`, WeightPath) != nil }

// Configures reports whether an object has configuration in an annotation.
func Configures(o *Object) bool { return annotatedConfig(o) != nil }

func annotatedConfig(o *Object) []byte {
	const name = "getambassador.io/config"
	return fieldOf(o, name, "metadata.annotations["+name+"]")
}

// fieldOf returns a field, or nil. It decodes only objects that contain the hint.
func fieldOf(o *Object, hint, path string) []byte {
	if o == nil || !bytes.Contains(o.Raw, []byte(hint)) {
		return nil
	}
	m, _ := MeaningOf(o, nil) // an object that cannot be read has no fields
	return m.At(path)
}

func differOnlyIn(a, b *Object, labels []string, paths ...string) bool {
	m, errA := MeaningOf(a, labels)
	n, errB := MeaningOf(b, labels)
	return errA == nil && errB == nil &&
		!slices.ContainsFunc(ChangedFields(m, n, len(paths)), func(f Field) bool { return !slices.Contains(paths, f.Path) })
}
