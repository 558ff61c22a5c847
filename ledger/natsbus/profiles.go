package natsbus

import "github.com/chancery-dev/chancery/ledger"

// Profiles tells the collector of the home cluster which ClusterProfiles there should be. The hub
// repeats it.
type Profiles struct {
	Namespace string    `json:"namespace"`
	Clusters  []Profile `json:"clusters"`
}

// Profile describes the state of a cluster.
type Profile struct {
	Cluster ledger.ClusterName `json:"cluster"`
	Fleet   ledger.FleetName   `json:"fleet"`
	State   string             `json:"state"` // as in chancery clusters ls
	Joined  bool               `json:"joined"`
	Serving bool               `json:"serving"` // one of its edges is online and up to date
}

// ProfilesSubject returns the subject for Profiles.
func ProfilesSubject(home ledger.ClusterName) string { return ToSubject(home, "profiles") }
