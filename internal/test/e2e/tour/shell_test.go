package tour_test

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/e2e/tour"
)

func shell(t *testing.T) *tour.Shell {
	s, err := tour.Start(t.TempDir(), t.TempDir(), os.Environ())
	must(t, err)
	t.Cleanup(func() { must(t, s.End()) })
	return s
}

func TestShellKeepsWhatStepsSet(t *testing.T) {
	s := shell(t)
	for _, step := range []tour.Step{
		{Commands: "export A=1\nwhile :; do :; done &\n"},
		{Commands: "echo $A $N >>made\n", Each: []string{"N=one", "N=$A$A"}},
		{Commands: "cat made\n", Promise: []string{"1 one", "1 11"}},
		{Commands: "kill %1; wait || true\n"},
	} {
		must(t, s.Do(t.Context(), step))
	}
}

func TestShellWaitsForPromises(t *testing.T) {
	s := shell(t)
	must(t, s.Do(t.Context(), tour.Step{Commands: "(sleep 1; echo here >late) &\n"}))
	must(t, s.Do(t.Context(), tour.Step{Commands: "cat late\n", Promise: []string{"here"}}))
}

// What does not do as its document says is found out.
func TestShellFails(t *testing.T) {
	for name, test := range map[string]struct {
		step   tour.Step
		want   string
		unkept bool // it is asked again until the patience ends
	}{
		"a command":                  {tour.Step{Commands: "echo this; false; true\n"}, "this", false},
		"no such command":            {tour.Step{Commands: "chancery-of-yore\n"}, "not found", false},
		"part of a pipe":             {tour.Step{Commands: "false | cat\n"}, "failed", false},
		"a variable that is not set": {tour.Step{Commands: "echo $UNSET_IN_THE_TOUR\n"}, "unbound", false},
		"it does not end":            {tour.Step{Commands: "while :; do :; done\n"}, "no end", false},
		"shown with an exit code":    {tour.Step{Commands: "echo yes; false; true\n", Promise: []string{"yes"}}, "exit code 1", true},
		"wrong usage":                {tour.Step{Commands: "exit 64\n", Promise: []string{"yes"}}, "exit code 64", false},
		"something else is shown":    {tour.Step{Commands: "echo no\n", Promise: []string{"yes"}}, `"yes" is not shown`, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := shell(t)
			if test.unkept || test.want == "no end" { // nothing else is waited for
				s.Patience = 5 * time.Second
			}
			err := s.Do(t.Context(), test.step)
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("it says %v, want %q", err, test.want)
			}
			if unkept := errors.Is(err, tour.ErrUnkept); unkept != test.unkept {
				t.Errorf("%v is ErrUnkept: %v, want %v", err, unkept, test.unkept)
			}
		})
	}
}
