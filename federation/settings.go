package federation

import (
	"encoding/json"
	"fmt"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// SettingsKey is the key of the settings in a selection. Its versions are the settings decisions.
var SettingsKey = ledger.ObjectKey{Cluster: "_hub", Group: "chancery.dev", Kind: "Settings", Name: "settings"}

// SettingsVersion returns the newest version of SettingsKey, or nil if no settings are recorded.
func (s *State) SettingsVersion() *projector.Object {
	if s.Settings == nil {
		return nil
	}
	return settingsVersion(s.SettingsAt, *s.Settings)
}

// settingsVersion returns an object whose content is the settings for compiling.
func settingsVersion(pos ledger.Position, s Settings) *projector.Object {
	raw, err := json.Marshal(s.Compile)
	if err != nil {
		panic(fmt.Sprintf("settings do not encode: %v", err)) // plain values only
	}
	return &projector.Object{Key: SettingsKey, Digest: ledger.DigestOf(raw), Raw: raw, Position: pos, FirstPosition: pos}
}

// readSettings returns the version of SettingsKey that an event recorded.
func readSettings(pos ledger.Position, e ledger.Event) (*projector.Object, error) {
	d, err := e.Decision()
	if err != nil {
		return nil, err
	}
	var s Settings
	if err := json.Unmarshal(d.Body, &s); err != nil {
		return nil, err
	}
	return settingsVersion(pos, s), nil
}

func (s *State) settings(r recorded, next Settings) {
	s.Settings, s.SettingsAt = &next, r.position
	for _, f := range s.Fleets {
		if f.Stopped != nil && f.Stopped.Settings != s.SettingsVersion().Digest {
			f.Stopped = nil
		}
	}
}

// StopDecision is the name of the decision with a Stopped body.
const StopDecision = "stop"

// Stopped records that the newest settings, as a build compiles them, failed. It is to the settings what a hold is to an
// object: the fleet keeps the settings that it has, and other changes go on. Newer settings or another build end it.
type Stopped struct {
	Fleet    ledger.FleetName `json:"fleet"`
	Settings ledger.Digest    `json:"settings"` // of the version of SettingsKey
	Build    string           `json:"build"`
	// Rollout is the rollout that failed. It is 0 if an Envoy refused the settings outside of one. They are then tried
	// again when Term is over, because the next hub may have another Envoy.
	Rollout uint64 `json:"rollout,omitempty"`
	Term    uint64 `json:"term"`
	Message string `json:"message"`
	// Overruled means that an operator has promoted the rollout since.
	Overruled bool `json:"overruled,omitempty"`
}

// StoppedIn returns the record that keeps the newest settings from a fleet that this build compiles, or nil.
func (s *State) StoppedIn(f *FleetState, build string) *Stopped {
	stopped := f.Stopped
	if stopped == nil || stopped.Overruled || stopped.Build != build {
		return nil
	}
	if stopped.Rollout == 0 && stopped.Term != s.Term {
		return nil
	}
	return stopped
}

func (s Stopped) describe() string {
	return "the settings " + s.Settings.Short() + " are stopped: " + s.Message
}
