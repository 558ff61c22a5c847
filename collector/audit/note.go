package audit

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
)

// Limits of a note.
const (
	MaxNoteBytes    = 4 << 10 // size of an encoded note
	maxUserBytes    = 256     // what is longer is cut
	maxUIDBytes     = 128
	maxVersionBytes = 320
	maxSenderBytes  = 128
)

// Note records which user asked for one change of an object.
type Note struct {
	User string `json:"user"`
	UID  string `json:"uid"`
	// Generation, APIVersion and Digest describe the version that was asked for. Digest is that of
	// its canonical form. Generation is 0 for kinds without generations. For a delete it is that of
	// the deleted object.
	Generation int64         `json:"generation,omitempty"`
	APIVersion string        `json:"apiVersion,omitempty"`
	Digest     ledger.Digest `json:"digest"` // zero for a delete
	Delete     bool          `json:"delete,omitempty"`
}

// ErrNote means that some bytes are not a valid note.
var ErrNote = errors.New("malformed note")

func (n Note) validate() error {
	switch {
	case n.User == "":
		return fmt.Errorf("%w: no user", ErrNote)
	case n.UID == "":
		return fmt.Errorf("%w: no uid", ErrNote)
	case len(n.User) > maxUserBytes || len(n.UID) > maxUIDBytes || len(n.APIVersion) > maxVersionBytes:
		return fmt.Errorf("%w: a field is too long", ErrNote)
	case n.Generation < 0:
		return fmt.Errorf("%w: generation %d", ErrNote, n.Generation)
	case n.Delete != n.Digest.IsZero():
		return fmt.Errorf("%w: a put must have a digest, and a delete must not", ErrNote)
	}
	return nil
}

// cutUser cuts a name to what a note can hold.
func cutUser(s string) string {
	if len(s) > maxUserBytes {
		s = s[:maxUserBytes]
	}
	return strings.ToValidUTF8(s, "")
}

// sent is a note on its way to other collectors of the cluster.
type sent struct {
	From string `json:"from"` // the process that noted it
	Note Note   `json:"note"`
}

func (s sent) encode() ([]byte, error) {
	b, err := json.Marshal(s)
	if err != nil {
		return nil, fmt.Errorf("encode note: %w", err)
	}
	if len(b) > MaxNoteBytes {
		return nil, fmt.Errorf("%w: %d bytes, at most %d", ErrNote, len(b), MaxNoteBytes)
	}
	return b, nil
}

// decodeSent reads what encode wrote. Unknown fields are ignored, so that a newer collector can say more.
func decodeSent(b []byte) (sent, error) {
	var s sent
	if len(b) > MaxNoteBytes {
		return s, fmt.Errorf("%w: %d bytes, at most %d", ErrNote, len(b), MaxNoteBytes)
	}
	if err := json.Unmarshal(b, &s); err != nil {
		return sent{}, fmt.Errorf("%w: %w", ErrNote, err)
	}
	if s.From == "" || len(s.From) > maxSenderBytes {
		return sent{}, fmt.Errorf("%w: no sender", ErrNote)
	}
	return s, s.Note.validate()
}
