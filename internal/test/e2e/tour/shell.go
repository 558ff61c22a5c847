package tour

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// ErrUnkept is the error of a promise that did not hold in time.
var ErrUnkept = errors.New("the promise does not hold")

// A Shell is a bash in which steps are run. What one step sets, later ones see. It is for one goroutine.
type Shell struct {
	// Patience bounds each run of a step, and the time until a promise holds.
	Patience time.Duration
	// Once wants a promise to hold at the first run, as somebody sees it who pastes everything in one go.
	Once bool
	// Own has the reader's own values of variables, and Marks what is done at each mark.
	Own   map[string]string
	Marks map[string]func()

	scratch string // a folder for blocks and their outputs
	blocks  int
	cmd     *exec.Cmd
	in      io.WriteCloser
	done    chan string // a line for each block that ended; closed when bash ended
}

// Start starts a shell in a folder, with an environment as os/exec takes it. Scratch is a folder for its own files. End
// must be called.
func Start(dir, scratch string, env []string) (*Shell, error) {
	s := &Shell{Patience: time.Minute, Own: map[string]string{}, Marks: map[string]func(){}, scratch: scratch, done: make(chan string, 1)}
	s.cmd = exec.Command("bash", "--noprofile", "--norc", "-euo", "pipefail")
	s.cmd.Dir, s.cmd.Env = dir, env
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	ends, told, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	s.cmd.ExtraFiles = []*os.File{told} // 3
	if s.in, err = s.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	err = errors.Join(s.cmd.Start(), told.Close())
	if err != nil {
		return nil, errors.Join(err, ends.Close())
	}
	go func() {
		defer close(s.done)
		for lines := bufio.NewScanner(ends); lines.Scan(); {
			s.done <- lines.Text()
		}
		_ = ends.Close()
	}()
	return s, nil
}

// Do runs a step, as often as it says. The error has what was shown.
func (s *Shell) Do(ctx context.Context, step Step) error {
	if step.Mark != "" {
		do := s.Marks[step.Mark]
		if do == nil {
			return fmt.Errorf("nothing is known of the mark %q", step.Mark)
		}
		do()
		return nil
	}
	if step.Yours != nil {
		step.Commands = ""
	}
	for _, name := range step.Yours {
		value, ok := s.Own[name]
		if !ok {
			return fmt.Errorf("the reader has no value for %s", name)
		}
		step.Commands += "export " + name + "='" + value + "'\n"
	}
	each := step.Each
	if each == nil {
		each = []string{""}
	}
	for _, variables := range each {
		commands := step.Commands
		if variables != "" {
			commands = "export " + variables + "\n" + commands
		}
		if err := s.do(ctx, commands, step.Promise); err != nil {
			return err
		}
	}
	return nil
}

func (s *Shell) do(ctx context.Context, commands string, promise []string) error {
	if promise == nil {
		shown, err := s.run(commands)
		if err != nil {
			return fmt.Errorf("%w; it showed:\n%s", err, shown)
		}
		return nil
	}
	deadline := time.NewTimer(s.Patience)
	defer deadline.Stop()
	for {
		code := filepath.Join(s.scratch, "code")
		// Not by ||, behind which set -e is without effect.
		shown, err := s.run("set +e\n(\nset -e\n" + commands + ")\necho $? >" + strconv.Quote(code) + "\nset -e\n")
		if err != nil {
			return fmt.Errorf("%w; it showed:\n%s", err, shown)
		}
		exit, err := os.ReadFile(code)
		if err != nil {
			return err
		}
		switch n := strings.TrimSpace(string(exit)); n {
		case "64", "126", "127": // wrong usage, no program, no such command: it stays so
			return fmt.Errorf("exit code %s; it showed:\n%s", n, shown)
		case "0":
			err = Kept(shown, promise)
		default:
			err = fmt.Errorf("exit code %s", n)
		}
		if err == nil {
			return nil
		}
		err = fmt.Errorf("%w: %w; it showed:\n%s", ErrUnkept, err, shown)
		if s.Once {
			return err
		}
		s.blocks-- // of what is asked again the last answer is enough
		select {
		case <-time.After(300 * time.Millisecond):
		case <-deadline.C:
			return fmt.Errorf("not within %s: %w", s.Patience, err)
		case <-ctx.Done():
			return err
		}
	}
}

// run runs a block in the shell itself and returns what it showed.
func (s *Shell) run(commands string) (shown string, err error) {
	s.blocks++
	file := filepath.Join(s.scratch, fmt.Sprintf("%d.sh", s.blocks))
	if err := os.WriteFile(file, []byte(commands), 0o600); err != nil {
		return "", err
	}
	output := file + ".out"
	// What runs on in the background must hold neither the pipe by which the end is told nor the commands to come.
	if _, err := fmt.Fprintf(s.in, ". %q >%q 2>&1 </dev/null 3>&-; echo ended >&3\n", file, output); err != nil {
		return "", fmt.Errorf("the shell is gone: %w", err)
	}
	select {
	case _, ok := <-s.done:
		if !ok {
			err = errors.New("a command failed")
		}
	case <-time.After(s.Patience):
		err = fmt.Errorf("no end within %s", s.Patience)
	}
	b, readErr := os.ReadFile(output)
	return string(b), errors.Join(err, readErr)
}

// Output returns all that was shown, with what ran in the background.
func (s *Shell) Output() string {
	var all strings.Builder
	for i := range s.blocks {
		for _, suffix := range []string{"", ".out"} {
			b, err := os.ReadFile(filepath.Join(s.scratch, fmt.Sprintf("%d.sh%s", i+1, suffix)))
			if err == nil {
				all.Write(b)
			}
		}
	}
	return all.String()
}

// End ends the shell and what it runs in the background, but for what has made a process group of its own.
func (s *Shell) End() error {
	// The group is the shell's: nobody else can have its number before Wait returned.
	err := syscall.Kill(-s.cmd.Process.Pid, syscall.SIGTERM)
	_ = s.in.Close() // bash ends by the signal, too
	ended := make(chan struct{})
	go func() {
		_ = s.cmd.Wait() // how it ended was told already
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(10 * time.Second):
		err = errors.Join(err, syscall.Kill(-s.cmd.Process.Pid, syscall.SIGKILL))
		<-ended
	}
	return err
}
