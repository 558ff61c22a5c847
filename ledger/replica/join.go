package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/chancery-dev/chancery/internal/disk"
)

// joiningPath returns the path of the marker file that exists while a ledger's replica is joining. See
// Report.Joining.
func joiningPath(ledgerPath string) string { return ledgerPath + ".joining" }

// MarkNew must be called before a ledger is opened, or restored from a backup. If there is no ledger at the
// path, it marks the replica as joining, because it may have lost records. The other replicas then do not
// count on it until it has caught up with them.
func MarkNew(ledgerPath string) error {
	switch _, err := os.Stat(ledgerPath); {
	case errors.Is(err, fs.ErrNotExist):
		return markJoining(ledgerPath)
	case err != nil:
		return fmt.Errorf("ledger: %w", err)
	}
	return nil
}

// markJoining creates the marker file, durably.
func markJoining(ledgerPath string) error {
	if err := os.MkdirAll(filepath.Dir(ledgerPath), 0o700); err != nil {
		return fmt.Errorf("mark a joining replica: %w", err)
	}
	f, err := os.OpenFile(joiningPath(ledgerPath), os.O_WRONLY|os.O_CREATE, 0o600)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close(), disk.SyncDir(filepath.Dir(ledgerPath)))
	}
	if err != nil {
		return fmt.Errorf("mark a joining replica: %w", err)
	}
	return nil
}

// isJoining reports whether the marker file exists.
func isJoining(ledgerPath string) (bool, error) {
	switch _, err := os.Stat(joiningPath(ledgerPath)); {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("mark of a joining replica: %w", err)
	}
	return true, nil
}

// markJoined removes the marker file.
func markJoined(ledgerPath string) error {
	if err := os.Remove(joiningPath(ledgerPath)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("mark of a joining replica: %w", err)
	}
	return disk.SyncDir(filepath.Dir(ledgerPath))
}
