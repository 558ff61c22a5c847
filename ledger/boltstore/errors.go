package boltstore

import (
	"errors"
	"fmt"

	"github.com/chancery-dev/chancery/ledger"
)

// Errors that callers distinguish.
var (
	// ErrInUse: another process has the file open.
	ErrInUse = errors.New("ledger file is in use")
	// ErrCorrupt: the file is damaged and cannot be used. Fetch the ledger from the other hubs, or restore
	// a backup.
	ErrCorrupt = errors.New("ledger file is damaged")
	// ErrNewerFormat: a newer chancery wrote the file.
	ErrNewerFormat = errors.New("ledger file has a newer format")
	// ErrOtherInstall: the file is the ledger of another install.
	ErrOtherInstall = errors.New("ledger file of another install")
	// ErrNoSpace: the disk is full. Nothing was appended. The store stays usable, and the same
	// append succeeds once there is space.
	ErrNoSpace = errors.New("no space for the ledger")
	// ErrFailed: a write failed, and what is on disk is unknown. The store accepts no more writes
	// until it is opened again.
	ErrFailed = errors.New("ledger file cannot be written")
	// ErrRange: the requested position is not in the ledger.
	ErrRange = errors.New("not in the ledger")
	// ErrBehind: the checkpoint belongs to a longer ledger than this one.
	ErrBehind = errors.New("ledger is behind the checkpoint")
)

// DamageError says where a ledger file is damaged. errors.Is(err, ErrCorrupt) is true for it.
type DamageError struct {
	Path     string
	Position ledger.Position // first bad position, or 0 if the damage is elsewhere
	What     string
}

// Error says what is damaged and what to do.
func (e *DamageError) Error() string {
	where := ""
	if e.Position > 0 {
		where = fmt.Sprintf(" at %d", e.Position)
	}
	return fmt.Sprintf("ledger file %s is damaged%s: %s; stop chancery and move the file away (mv %s %s.damaged). "+
		"If this is the only hub, restore its newest backup (chancery restore): without one, the history and the holds are lost. "+
		"Then start again: a hub with peers fetches the ledger from the leader",
		e.Path, where, e.What, e.Path, e.Path)
}

// Is reports whether target is ErrCorrupt.
func (e *DamageError) Is(target error) bool { return target == ErrCorrupt }

func damaged(path string, pos ledger.Position, format string, args ...any) error {
	return &DamageError{Path: path, Position: pos, What: fmt.Sprintf(format, args...)}
}
