package decision

import (
	"strings"

	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/analyse/effect"
	"github.com/chancery-dev/chancery/projector/message"
)

// NameRollout is the name of the decision with a RolloutStep body.
const NameRollout = "rollout"

// SettingsTenant is the tenant of rollouts of new settings, or of what a new build compiles.
const SettingsTenant = "settings"

// Step is something that happens to a rollout.
type Step string

// The steps of the hub.
const (
	Begin    Step = "begin"
	Pass     Step = "pass"     // it enters another ring
	Complete Step = "complete" // the last ring gets its changes
	Halt     Step = "halt"     // it failed or was aborted, and leaves all rings
	Replace  Step = "replace"  // newer versions take the place of some or all of its changes
)

// The steps of operators.
const (
	Promote     Step = "promote"      // the ring is approved, or else waits only until it is served
	PromoteFull Step = "promote-full" // all rings wait only until they are served
	Pause       Step = "pause"
	Resume      Step = "resume"
	Abort       Step = "abort"
)

// RolloutStep records a step of a rollout.
type RolloutStep struct {
	Fleet ledger.FleetName `json:"fleet"`
	ID    uint64           `json:"id"` // from 1 in each fleet
	Step  Step             `json:"step"`
	// Content is set for Begin.
	Content *RolloutContent `json:"content,omitempty"`
	// Ring is the ring that it enters, for Begin and Pass, or that an operator promotes.
	Ring string `json:"ring,omitempty"`
	// Gates are those of the ring that it leaves.
	Gates rollout.Gates `json:"gates,omitempty"`
	// Again is set for a Pass into the ring that it is in, because its routes have come to take other requests.
	Again *Judging `json:"again,omitempty"`
	// Objects lists the changes that are replaced. Empty means all.
	Objects []ledger.ObjectKey `json:"objects,omitempty"`
}

// RolloutContent is what a rollout brings to the rings.
type RolloutContent struct {
	// Tenant is a tenant's name, that name with "/weights", SettingsTenant, or the id of the hold whose versions these are.
	Tenant  string                       `json:"tenant"`
	Kind    rollout.Kind                 `json:"kind"`
	Changes map[ledger.ObjectKey]Version `json:"changes"`
	Judging
	// Restarts is the number of rollouts in a row that it and its predecessors replaced in the first ring.
	Restarts int `json:"restarts,omitempty"`
}

// Judging says by which requests a rollout is judged.
type Judging struct {
	// Effect has their routes.
	Effect effect.Effect `json:"effect,omitzero"`
	// Shared means that some are other tenants'.
	Shared bool `json:"shared,omitempty"`
}

// FitInRollout returns how many of the keys, from the first, a rollout can name in one event.
func FitInRollout(keys []ledger.ObjectKey) int {
	const versionBytes = 220
	bytes := 0
	for i, k := range keys {
		bytes += keyBytes(k) + versionBytes
		if bytes > MaxHoldBytes-32<<10 {
			return i
		}
	}
	return len(keys)
}

// Describe returns the decision in a few words.
func (s RolloutStep) Describe() message.Text {
	what := message.Plain(string(s.Step))
	switch failed := s.Gates.First(rollout.Failed); {
	case s.Content != nil && s.Content.Tenant == SettingsTenant:
		what = message.Sprintf("change of the settings or the build begins in ring %s", s.Ring)
	case s.Content != nil:
		kind := strings.Replace(string(s.Content.Kind), string(rollout.Overruled), "released change", 1)
		what = message.Sprintf("%s of %s by %s begins in ring %s", kind, Count(len(s.Content.Changes), "object"), TenantName(s.Content.Tenant), s.Ring)
	case s.Again != nil:
		what = message.Sprintf("now affects other requests, so ring %s tries it again", s.Ring)
	case s.Step == Pass:
		what = message.Sprintf("goes on to ring %s", s.Ring)
	case s.Step == Complete:
		what = "goes on to all edges"
	case s.Step == Replace && len(s.Objects) > 0:
		what = "goes on without " + SomeOf(s.Objects)
	case s.Step == Replace:
		what = "replaced by a newer one"
	case failed != nil:
		what = message.Sprintf("halted by the gate %s: %s", failed.Name, failed.ForTeams().Detail)
	case s.Step == Halt:
		what = "leaves the rings"
	}
	return message.Sprintf("rollout %d: %s", s.ID, what)
}

// TenantName returns the name of a rollout's tenant for people. That of a shared namespace has no cluster.
func TenantName(tenant string) string { return strings.TrimPrefix(tenant, "*:") }
