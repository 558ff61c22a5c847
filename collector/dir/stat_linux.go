package dir

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// inodeOf returns the device of a file, and the time of its inode's last change in nanoseconds.
func inodeOf(sys *syscall.Stat_t) (dev uint64, ctime int64) { return sys.Dev, sys.Ctim.Nano() }

// virtual reports whether a file is one that the kernel makes up, such as those in /proc and /sys. Their size says
// nothing, and reading one may block for ever.
func virtual(fd uintptr) bool {
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(fd), &st); err != nil {
		return false
	}
	switch st.Type {
	case unix.PROC_SUPER_MAGIC, unix.SYSFS_MAGIC, unix.DEBUGFS_MAGIC, unix.TRACEFS_MAGIC, unix.SECURITYFS_MAGIC,
		unix.CGROUP_SUPER_MAGIC, unix.CGROUP2_SUPER_MAGIC, unix.BPF_FS_MAGIC, unix.DEVPTS_SUPER_MAGIC, unix.PSTOREFS_MAGIC,
		unix.EFIVARFS_MAGIC, unix.SELINUX_MAGIC, unix.NSFS_MAGIC, unix.PIPEFS_MAGIC, unix.SOCKFS_MAGIC:
		return true
	}
	return false
}
