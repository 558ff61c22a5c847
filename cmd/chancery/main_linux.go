package main

import (
	"os"

	"golang.org/x/sys/unix"
)

// protectMemory keeps a hub's Envoy from reading keys through /proc: the containers of its pod see each other's processes.
func protectMemory() {
	if os.Getenv("KUBERNETES_SERVICE_HOST") != "" {
		_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) // it fails only for other values
	}
}
