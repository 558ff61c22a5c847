package tour_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/internal/test/e2e/tour"
)

func text(lines ...string) []byte { return []byte(strings.Join(lines, "\n") + "\n") }

func TestSteps(t *testing.T) {
	got, err := tour.Steps(text(
		"# Title", "```sh", "before", "```",
		"## One", "```", "only read", "```",
		"<!-- tour: yours -->", "```sh", "export A=a.example", "export B=b.example", "```",
		"### Below", "```sh", "ask \\", "  this", "```", "It says:", "```text", "some … thing", "```",
		"<!-- tour: here servers -->", "<!-- tour: each N=1 | N=2 -->", "```sh", "start $N", "```",
		"## Two", "```sh", "after", "```",
	), "One")
	must(t, err)
	want := []tour.Step{
		{Line: 10, Commands: "export A=a.example\nexport B=b.example\n", Yours: []string{"A", "B"}},
		{Line: 15, Commands: "ask \\\n  this\n", Promise: []string{"some … thing"}},
		{Line: 23, Mark: "servers"},
		{Line: 25, Commands: "start $N\n", Each: []string{"N=1", "N=2"}},
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error("want -, got +:\n" + d)
	}
}

func TestStepsThatCannotBe(t *testing.T) {
	for name, test := range map[string]struct {
		document []byte
		want     string
	}{
		"no such section":   {text("# Two", "```sh", "a", "```"), "no block"},
		"no end":            {text("# One", "```sh", "a"), "has no end"},
		"unknown directive": {text("# One", "<!-- tour: skip -->", "```sh", "a", "```"), "want yours"},
		"half a directive":  {text("# One", "<!-- tour: yours", "```sh", "a", "```"), "no directive"},
		"nothing follows":   {text("# One", "```sh", "a", "```", "<!-- tour: yours -->"), "no block of the language sh follows"},
		"not yours":         {text("# One", "<!-- tour: yours -->", "```sh", "export A=1 && run", "```"), "export NAME=VALUE"},
		"promise of none":   {text("# One", "```text", "a", "```"), "no step"},
		"two promises":      {text("# One", "```sh", "a", "```", "```text", "a", "```", "```text", "b", "```"), "already"},
		"empty promise":     {text("# One", "```sh", "a", "```", "```text", "…", "```"), "whatever"},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := tour.Steps(test.document, "One"); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("it says %v, want %q", err, test.want)
			}
		})
	}
}

func TestKept(t *testing.T) {
	const shown = "CLUSTER   OBJECTS\neast   10\n\n1 of 1 Envoys serve r2 (9s old): in sync.\n"
	for promise, want := range map[string]bool{
		"east 10": true,
		"CLUSTER OBJECTS\n…\n1 of 1 Envoys serve r2 (… old): in sync.": true,
		"…\n… in sync.":            true,
		"east":                     false,
		"east 1":                   false,
		"east 10\nCLUSTER OBJECTS": false,
		"…r3…":                     false,
	} {
		if err := tour.Kept(shown, strings.Split(promise, "\n")); (err == nil) != want {
			t.Errorf("%q: %v, want kept: %v", promise, err, want)
		}
	}
}
