package federation

import (
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/projector"
)

// Divided is the number of route tables over which the cleartext hosts of a listener are divided, as
// recorded in revisions.
type Divided struct {
	Shards int
	// Former has the previous numbers, each with the time of the revision that ended it. Older
	// connections keep using them until the Envoy closes them. They are served until the first
	// revision after keepFormer.
	Former map[int]time.Time `json:",omitempty"`
}

// keepFormer is longer than an Envoy keeps connections to a listener that was replaced: 10 minutes
// by default.
const keepFormer = 15 * time.Minute

// divide takes the shards of a revision.
func (f *FleetState) divide(at time.Time, shards map[string]int) {
	divided := make(map[string]Divided, len(shards))
	for table, n := range shards {
		before, known := f.Divided[table]
		d := Divided{Shards: n, Former: maps.Clone(before.Former)}
		if known && before.Shards != n {
			if d.Former == nil {
				d.Former = map[int]time.Time{}
			}
			d.Former[before.Shards] = at
		}
		maps.DeleteFunc(d.Former, func(former int, end time.Time) bool { return former == n || at.Sub(end) >= keepFormer })
		divided[table] = d
	}
	f.Divided = divided
}

// Divisions returns what the next compile has to know about the division of cleartext hosts.
func (f *FleetState) Divisions() map[string]projector.Division {
	out := make(map[string]projector.Division, len(f.Divided))
	for table, d := range f.Divided {
		out[table] = projector.Division{Shards: d.Shards, Former: slices.Sorted(maps.Keys(d.Former))}
	}
	return out
}
