package fleet_test

import (
	"testing"

	"github.com/chancery-dev/chancery/federation/fleet"
)

func TestEveryReasonHasAMessageOfItsOwn(t *testing.T) {
	seen := map[string]fleet.Reason{fleet.Wait{}.String(): 0}
	for reason := fleet.Compiling; reason <= fleet.Failed; reason++ {
		message := fleet.Wait{Reason: reason}.String()
		if other, twice := seen[message]; twice {
			t.Errorf("reasons %d and %d both say %q", other, reason, message)
		}
		seen[message] = reason
	}
}
