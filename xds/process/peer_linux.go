package process

import "golang.org/x/sys/unix"

// peerPID returns the process at the other end of a Unix socket, or 0 if it is in another namespace.
func peerPID(fd int) (int, error) {
	cred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, err
	}
	return int(cred.Pid), nil
}
