package replica

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
)

// MaxMembers is the maximum number of replicas of an install.
const MaxMembers = 9

// MaxReportBytes is the maximum size of an encoded report.
const MaxReportBytes = 8 << 10

// Mark is the root of a ledger at a size.
type Mark struct {
	Size ledger.Position `json:"size"`
	Root ledger.Digest   `json:"root"`
}

// Report is what a replica reports about its ledger.
type Report struct {
	Replica  string `json:"replica"`
	Instance string `json:"instance"` // unique for each start of the process
	// Stream is the incarnation of the stream that the replica reads, or "" if there is none. The
	// replica appends nothing until the ledger has the beginning of an incarnation.
	Stream string `json:"stream,omitempty"`
	// Begun is the newest incarnation that began in its ledger.
	Begun string `json:"begun,omitempty"`
	// Consumed is the last message of that incarnation that the replica has consumed.
	Consumed uint64 `json:"consumed,omitempty"`
	// Lost means that the replica waits for the stream to be renewed, because what it consumed is
	// no longer there.
	Lost bool `json:"lost,omitempty"`
	// Joining means that the replica may have had more records before: its ledger is new or was
	// moved aside, and it has not caught up yet.
	Joining bool `json:"joining,omitempty"`
	// Primary is the primary that the replica has accepted, or is.
	Primary Primary `json:"primary,omitzero"`
	// Mark is the end of the replica's ledger. Marks has its roots at smaller sizes, at which other
	// replicas' ledgers end.
	Mark
	Marks []Mark `json:"marks,omitempty"`
}

// ErrReport means that some bytes are not a valid report.
var ErrReport = errors.New("malformed replica report")

// Encode returns the report as JSON.
func (r Report) Encode() ([]byte, error) {
	b, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode replica report: %w", err)
	}
	return b, nil
}

// DecodeReport decodes a report. It ignores unknown fields, which a newer replica may send.
func DecodeReport(b []byte) (Report, error) {
	var r Report
	if len(b) > MaxReportBytes {
		return r, fmt.Errorf("%w: %d bytes, at most %d", ErrReport, len(b), MaxReportBytes)
	}
	if err := json.Unmarshal(b, &r); err != nil {
		return Report{}, fmt.Errorf("%w: %w", ErrReport, err)
	}
	if r.Replica == "" || r.Instance == "" {
		return Report{}, fmt.Errorf("%w: replica or instance is missing", ErrReport)
	}
	if len(r.Marks) > MaxMembers {
		return Report{}, fmt.Errorf("%w: %d marks, at most %d", ErrReport, len(r.Marks), MaxMembers)
	}
	return r, nil
}

// At returns the replica's root at a size, and whether the report has it.
func (r Report) At(size ledger.Position) (ledger.Digest, bool) {
	if r.Size == size {
		return r.Root, true
	}
	for _, m := range r.Marks {
		if m.Size == size {
			return m.Root, true
		}
	}
	return ledger.Digest{}, false
}

// answers reports whether the report has its root at the size of the other ledger, or its own ledger is
// shorter.
func (r Report) answers(other Report) bool {
	_, ok := r.At(other.Size)
	return ok || r.Size < other.Size
}

// all returns every mark of the report.
func (r Report) all() []Mark { return append(slices.Clone(r.Marks), r.Mark) }
