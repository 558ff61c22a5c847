// Command chancery is every part of Chancery and the command line to operate it. The commands are in
// package internal/cli.
package main

import (
	"os"

	"golang.org/x/sys/unix"

	"github.com/chancery-dev/chancery/internal/cli"
)

func main() {
	if os.Getenv("KUBERNETES_SERVICE_HOST") != "" {
		// The containers of a hub's pod see each other's processes. This keeps its Envoy from reading
		// keys through /proc.
		_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) // it fails only for other values
	}
	os.Exit(cli.Run(os.Args[1:]))
}
