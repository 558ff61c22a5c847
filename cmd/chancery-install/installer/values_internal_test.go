package installer

import (
	"strings"
	"testing"
)

func TestDiffsHideSecrets(t *testing.T) {
	for _, path := range []string{"token", "extraFleets.internal.token", "httpsProxy"} {
		diff := strings.Join(diffValues(value(path, "secret-1"), value(path, "secret-2")), "\n")
		if !strings.Contains(diff, path) || strings.Contains(diff, "secret-") {
			t.Errorf("a change of %s is shown as %q", path, diff)
		}
	}
}
