package main

import (
	"encoding/json"
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/cmd/chancery-install/installer"
)

var update = flag.Bool("update", false, "write testdata/reference.json anew")

// TestReference keeps the file from which internal/test/reference takes this program's help and checks.
// That package belongs to the main module, which does not build Helm.
func TestReference(t *testing.T) {
	help := map[string][]string{}
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		if cmd.Runnable() {
			help[cmd.CommandPath()] = strings.Split(cmd.Long+"\n\n"+cmd.UsageString(), "\n")
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(rootCommand())
	got, err := json.MarshalIndent(map[string]any{"help": help, "checks": installer.Checks}, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	const path = "testdata/reference.json"
	if *update {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), string(got)); diff != "" {
		t.Errorf("%s is out of date; run make golden (-want +got):\n%s", path, diff)
	}
}
