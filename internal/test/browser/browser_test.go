package browser_test

import (
	"bufio"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

var screenshots = flag.String("screenshots", "", "save a picture of every page in this directory, in place of playing the stories")

func TestConsole(t *testing.T) {
	tools := filepath.Join(testbed.ModuleRoot(t), ".cache", "browser")
	if _, err := os.Stat(filepath.Join(tools, "chromium")); err != nil {
		t.Fatal("no browser: run make browser, which needs root unless Chromium, Node.js and npm are installed")
	}
	tmp, err := os.MkdirTemp("", "ch") //nolint:usetesting // t.TempDir is too long for the path of a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(tmp) })
	demo := exec.Command(testbed.Chancery(t), "demo", "--console", "--envoy", testbed.Envoy(t))
	demo.Env = append(os.Environ(), "TMPDIR="+tmp)
	printed := startUntil(t, demo, "/env\n")
	args := []string{"console.mjs", "screenshots", ticket.FindString(printed), *screenshots}
	if *screenshots == "" {
		env := regexp.MustCompile(`\. \S+/env`).FindString(printed)
		viewer := exec.Command("sh", "-c", env+` &&
			server=$(sed -n 's/^server: //p' "$CHANCERY_CLIENT") &&
			chancery pki issue --data authority --role viewer --name guest --out pki/guest --server "$server" &&
			printf '#!/bin/sh\necho "opened $*" >/proc/$PPID/fd/1\n' >bin/xdg-open && chmod +x bin/xdg-open &&
			exec chancery open --client pki/guest/client.yaml`)
		printed := startUntil(t, viewer, "opened ")
		_, opened, _ := strings.Cut(printed, "opened ")
		if strings.Contains(opened, "ticket") || strings.Contains(opened, "localhost") {
			t.Errorf("other users can read the address in the browser's arguments: %s", opened)
		}
		args[1], args[3] = "stories", "file://"+strings.TrimSpace(opened)
	} else {
		time.Sleep(4 * time.Minute) // for the plots to have something to show
	}
	node := exec.CommandContext(t.Context(), "node", args...)
	node.Env = append(os.Environ(), "CHANCERY_BROWSER="+tools)
	node.Stdout, node.Stderr = t.Output(), t.Output()
	if err := node.Run(); err != nil {
		t.Error(err)
	}
}

// ticket matches the address that chancery open prints.
var ticket = regexp.MustCompile(`http://\S+ticket=\w+`)

// startUntil starts a command that runs until the test ends, and returns its output up to the line that has text.
func startUntil(t *testing.T, cmd *exec.Cmd, text string) string {
	t.Helper()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGINT}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt) // it may have ended
		_, _ = io.Copy(io.Discard, out)      // until it has
		_ = cmd.Wait()                       // other tests are about how it ends
	})
	var printed strings.Builder
	for lines := bufio.NewScanner(out); lines.Scan(); {
		printed.WriteString(lines.Text() + "\n")
		if strings.Contains(printed.String(), text) {
			return printed.String()
		}
	}
	t.Fatalf("%s ended:\n%s", cmd, &printed)
	return ""
}
