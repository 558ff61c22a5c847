package federation

import (
	"fmt"
	"regexp"

	"github.com/chancery-dev/chancery/ledger"
)

// LabelDecision is the name of the decision with a Label body.
const LabelDecision = "label"

// Label gives a revision a name. The snapshot of a labelled revision stays on disk forever.
type Label struct {
	Fleet    ledger.FleetName `json:"fleet"`
	Name     string           `json:"name"`
	Revision uint64           `json:"revision"` // 0 removes the label
}

// MaxLabels is the maximum number of labels in a fleet.
const MaxLabels = 1000

var labelPattern, revisionPattern = regexp.MustCompile(`^[a-z][-a-z0-9._]*$`), regexp.MustCompile(`^r[0-9]+$`)

// ValidateLabel returns an error if a label is invalid.
func ValidateLabel(name string) error {
	const maxBytes = 63
	switch {
	case name == "" || len(name) > maxBytes:
		return fmt.Errorf("label %q: want 1 to %d characters", name, maxBytes)
	case !labelPattern.MatchString(name):
		return fmt.Errorf("label %q: want lower-case letters, digits, dots, dashes and underscores, starting with a letter", name)
	case revisionPattern.MatchString(name):
		return fmt.Errorf("label %q looks like a revision; choose another name", name)
	}
	return nil
}

func (l Label) describe() string {
	if l.Revision == 0 {
		return "label " + l.Name + " removed"
	}
	return fmt.Sprintf("r%d labelled %s", l.Revision, l.Name)
}

// label folds a label. One that names nothing is passed over.
func (f *FleetState) label(l Label) {
	switch {
	case ValidateLabel(l.Name) != nil:
	case l.Revision == 0:
		delete(f.Labels, l.Name)
	case f.Revision(l.Revision) == nil, len(f.Labels) >= MaxLabels && f.Labels[l.Name] == 0:
	default:
		if f.Labels == nil {
			f.Labels = map[string]uint64{}
		}
		f.Labels[l.Name] = l.Revision
	}
}
