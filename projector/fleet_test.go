package projector_test

import (
	"testing"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

func TestTheAmbassadorIDOfAFleet(t *testing.T) {
	s := projector.DefaultSettings()
	s.Fleets = []projector.Fleet{
		{Name: "private", Members: []projector.Member{{Cluster: "a--internal"}, {Cluster: "b--internal"}}},
		{Name: "mixed", Members: []projector.Member{{Cluster: "c--internal"}, {Cluster: "d"}}},
		{Name: "e--internal", AmbassadorID: "Other_ID"},
		{Name: "f--internal", Quota: 1},
	}
	for fleet, want := range map[ledger.FleetName]string{
		"east": "default", "east--in-house": "in-house", "private": "internal", "mixed": "default", "e--internal": "Other_ID", "f--internal": "internal",
	} {
		if got := s.For(fleet).AmbassadorID; got != want {
			t.Errorf("fleet %s serves the id %s, want %s", fleet, got, want)
		}
	}
}
