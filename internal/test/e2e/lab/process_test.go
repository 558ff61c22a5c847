package lab_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// process is a program that runs in the lab outside all pods.
type process struct {
	name string
	args []string
	dir  string // for the log
	cmd  *exec.Cmd
	done chan struct{}
}

func (p *process) log() string { return filepath.Join(p.dir, p.name+".log") }

// start runs it, its output appended to its log.
func (p *process) start(tb testing.TB) {
	tb.Helper()
	out, err := os.OpenFile(p.log(), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	must(tb, err)
	p.cmd = exec.Command(p.args[0], p.args[1:]...)
	p.cmd.Stdout, p.cmd.Stderr = out, out
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must(tb, p.cmd.Start())
	p.done = make(chan struct{})
	go func() {
		_ = p.cmd.Wait() // how it ended is in its log
		_ = out.Close()
		close(p.done)
	}()
}

func (p *process) signal(tb testing.TB, sig syscall.Signal) {
	tb.Helper()
	var err error
	if sig == syscall.SIGSTOP {
		err = testbed.Freeze(tb.Context(), p.cmd.Process.Pid)
	} else {
		err = p.cmd.Process.Signal(sig)
	}
	if err != nil && !errors.Is(err, os.ErrProcessDone) {
		tb.Fatalf("%v to %s: %v", sig, p.name, err)
	}
}

// kill ends it as a crash does, and waits until it is gone.
func (p *process) kill(tb testing.TB) {
	tb.Helper()
	p.signal(tb, syscall.SIGKILL)
	<-p.done
}

// end ends it for good, when all tests are done.
func (p *process) end() {
	if p.cmd == nil {
		return
	}
	_ = p.cmd.Process.Signal(syscall.SIGTERM)
	_ = p.cmd.Process.Signal(syscall.SIGCONT)
	select {
	case <-p.done:
	case <-time.After(10 * time.Second):
		_ = p.cmd.Process.Kill()
		<-p.done
	}
}

// tail returns the end of its log.
func (p *process) tail(n int) string {
	b, err := os.ReadFile(p.log())
	if err != nil {
		return err.Error()
	}
	return string(b[max(0, len(b)-n):])
}

// command runs a program to its end and returns what it said on standard output.
func command(args ...string) (string, error) {
	cmd := exec.Command(args[0], args[1:]...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("%v: %w: %s", args, err, errs.String())
	}
	return out.String(), nil
}
