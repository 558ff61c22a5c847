package federation

import (
	"fmt"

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

// maxLabel is the maximum length of a label in bytes, and MaxLabels the maximum number of labels in
// a fleet.
const (
	maxLabel  = 63
	MaxLabels = 1000
)

// ValidateLabel returns an error if a label is invalid. A label begins with a lower-case letter,
// continues with lower-case letters, digits, dots, dashes and underscores, has at most 63
// characters, and does not look like a revision.
func ValidateLabel(name string) error {
	revision := len(name) > 1 && name[0] == 'r'
	for i := range len(name) {
		c := name[i]
		letter, digit := c >= 'a' && c <= 'z', c >= '0' && c <= '9'
		if !letter && (i == 0 || !digit && c != '.' && c != '-' && c != '_') {
			return fmt.Errorf("label %q: want lower-case letters, digits, dots, dashes and underscores, starting with a letter", name)
		}
		revision = revision && (i == 0 || digit)
	}
	switch {
	case name == "" || len(name) > maxLabel:
		return fmt.Errorf("label %q: want 1 to %d characters", name, maxLabel)
	case revision:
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
