package dir

import "syscall"

// inodeOf returns the device of a file, and the time of its inode's last change in nanoseconds.
func inodeOf(sys *syscall.Stat_t) (dev uint64, ctime int64) {
	return uint64(sys.Dev), sys.Ctimespec.Nano()
}

// virtual reports whether the kernel makes a file up. macOS has neither /proc nor /sys.
func virtual(uintptr) bool { return false }
