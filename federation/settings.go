package federation

import (
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// RefusedSettings records that an Envoy refused the result of new settings, and that no change of an
// object explains it. The fleet is compiled with the previous settings, so that changes are still
// served. The new ones are tried again in the next term.
type RefusedSettings struct {
	Term    uint64 `json:"term"`
	Message string `json:"message"` // Envoy's
}

func (s *State) settings(_ recorded, next Settings) {
	for _, f := range s.Fleets {
		if f.Quarantine.Settings = nil; f.FormerSettings == nil && f.TargetPosition > 0 && s.Settings != nil {
			f.FormerSettings = &s.Settings.Compile
		}
	}
	s.Settings = &next
}

func (s *State) result(_ recorded, v RingResult) {
	f := s.Fleet(v.Fleet)
	f.result(v)
	if r := f.Revision(v.Revision); f.FormerSettings != nil && f.Quarantine.Settings == nil && r != nil && r.Promoted && r.Settings == s.SettingsOf(f).Digest() {
		f.FormerSettings = nil
	}
}

// SettingsOf returns the settings with which a fleet is compiled, or nil if none are recorded.
func (s *State) SettingsOf(f *FleetState) *Settings {
	if f.Quarantine.Settings != nil && f.FormerSettings != nil {
		return s.Settings.of(f.Name).with(f.FormerSettings.For(f.Name))
	}
	return s.Settings.of(f.Name)
}

// of returns the settings with those of a fleet. s may be nil.
func (s *Settings) of(name ledger.FleetName) *Settings {
	if s == nil || !s.Compile.Fleet(name).Overrides() {
		return s
	}
	own := *s
	own.Compile = s.Compile.For(name)
	return &own
}

// SettingsOnTrial reports whether a fleet is compiled with new settings, and could go back to others.
func (s *State) SettingsOnTrial(f *FleetState) bool {
	return f.Quarantine.Settings == nil && f.FormerSettings != nil && s.Settings.with(*f.FormerSettings).Digest() != s.Settings.Digest()
}

// with returns the settings with former ones for compiling. Those stay by which claims are folded, and
// those that describe the running install.
func (s Settings) with(former projector.Settings) *Settings {
	former.AmbassadorID, former.Tenants = s.Compile.AmbassadorID, s.Compile.Tenants
	former.Directories, former.OwnPorts = s.Compile.Directories, s.Compile.OwnPorts
	s.Compile = former
	return &s
}
