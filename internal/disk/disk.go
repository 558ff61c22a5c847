// Package disk has helpers for all packages that store files. It makes names durable, sets damaged
// files aside, and distinguishes a full disk from a broken one.
package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// ErrDamaged means that a file does not have the content that was written.
var ErrDamaged = errors.New("damaged")

// Full reports whether a write failed because the disk is full. bbolt reports some of these errors
// only as text.
func Full(err error) bool {
	if err == nil {
		return false
	}
	for _, errno := range [...]syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG} {
		if errors.Is(err, errno) || strings.Contains(err.Error(), errno.Error()) {
			return true
		}
	}
	return false
}

// Free returns how many bytes can still be written to the file system of a path.
func Free(path string) (uint64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(path, &s); err != nil {
		return 0, fmt.Errorf("free space of %s: %w", path, err)
	}
	return s.Bavail * uint64(s.Bsize), nil
}

// maxSetAside bounds the damaged files that are kept beside the one in use.
const maxSetAside = 3

// SetAside renames a damaged file to the first free name of path.damaged-1 … -3. If all are taken,
// it shifts them and removes the oldest. It returns the new name. It also renames a directory or
// anything else that is in the place of the file.
func SetAside(path string) (string, error) {
	name := func(i int) string { return fmt.Sprintf("%s.damaged-%d", path, i) }
	free := 1
	for ; free <= maxSetAside; free++ {
		if _, err := os.Lstat(name(free)); errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	if free > maxSetAside {
		if err := os.RemoveAll(name(1)); err != nil {
			return "", fmt.Errorf("set aside %s: %w", path, err)
		}
		for i := 2; i <= maxSetAside; i++ {
			if err := os.Rename(name(i), name(i-1)); err != nil {
				return "", fmt.Errorf("set aside %s: %w", path, err)
			}
		}
		free = maxSetAside
	}
	if err := os.Rename(path, name(free)); err != nil {
		return "", fmt.Errorf("set aside %s: %w", path, err)
	}
	return name(free), SyncDir(filepath.Dir(path))
}

// SyncDir makes the names in a directory durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// OpenFile is like os.OpenFile, but sets a directory in the place of the file aside.
func OpenFile(path string, flag int, mode os.FileMode) (*os.File, error) {
	f, err := os.OpenFile(path, flag, mode)
	if errors.Is(err, syscall.EISDIR) {
		if _, err = SetAside(path); err == nil {
			f, err = os.OpenFile(path, flag, mode)
		}
	}
	return f, err
}

// Rename renames a file. It sets a directory in the place of the new name aside.
func Rename(from, to string) error {
	err := os.Rename(from, to)
	if info, statErr := os.Stat(to); err != nil && statErr == nil && info.IsDir() {
		if _, err = SetAside(to); err == nil {
			err = os.Rename(from, to)
		}
	}
	return err
}

// Replace writes a file atomically and durably, with mode 0600: after a crash it has the old or the
// new content. It sets a directory in the place of the file aside. Only one goroutine at a time may
// write a file.
func Replace(path string, b []byte) error {
	return ReplaceWith(path, func(w io.Writer) error {
		_, err := w.Write(b)
		return err
	})
}

// ReplaceWith is like Replace, for content that write produces in pieces. Its writes are not buffered.
func ReplaceWith(path string, write func(io.Writer) error) error {
	fresh := path + ".new"
	f, err := os.OpenFile(fresh, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = write(f)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = Rename(fresh, path)
	}
	if err != nil {
		_ = os.Remove(fresh) // on a full disk it takes room
		return err
	}
	return SyncDir(filepath.Dir(path))
}
