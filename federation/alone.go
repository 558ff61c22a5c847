package federation

import (
	"fmt"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// AloneDecision is the name of the decision with an Alone body.
const AloneDecision = "alone"

// Alone records what an edge compiled and served by itself while it was cut off. Package
// federation/alone describes when that happens.
type Alone struct {
	Fleet ledger.FleetName `json:"fleet"`
	Edge  string           `json:"edge"`
	Since time.Time        `json:"since"` // when it was cut off
	From  uint64           `json:"from"`  // the revision that it served then
	// Snapshots is the number of snapshots that it served, and Served has the last ones.
	Snapshots int           `json:"snapshots"`
	Served    []ServedAlone `json:"served"`
	// Objects is the number of objects that changed, and Changed has the first ones by name.
	Objects int                `json:"objects"`
	Changed []ledger.ObjectKey `json:"changed"`
	// Kept has the versions that it served in place of rejected objects. They become last good
	// versions. The edge knows only their digests.
	Kept map[ledger.ObjectKey]Version `json:"kept,omitempty"`
}

// ServedAlone is a snapshot that an edge compiled, and the time at which it began to serve it.
type ServedAlone struct {
	At          time.Time             `json:"at"`
	Fingerprint projector.Fingerprint `json:"fingerprint"`
}

// MaxAloneListed is the maximum length of each list in an Alone.
const MaxAloneListed = 32

func (a Alone) describe() string {
	var names []string
	for _, k := range a.Changed {
		names = append(names, k.String())
	}
	if more := a.Objects - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	out := fmt.Sprintf("edge %s, cut off at r%d since %s UTC, served %s of its own", a.Edge, a.From, a.Since.UTC().Format(time.DateTime), Count(a.Snapshots, "snapshot"))
	if n := len(a.Served); n > 0 {
		out += fmt.Sprintf(", the last (%s) from %s UTC", a.Served[n-1].Fingerprint.Short(), a.Served[n-1].At.UTC().Format(time.DateTime))
	}
	if len(names) > 0 {
		out += "; changed: " + strings.Join(names, ", ")
	}
	return out
}
