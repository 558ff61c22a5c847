package repo_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/internal/test/repo"
)

// docs keeps the pages of this test from being mentions themselves.
const docs = "docs" + "/"

// TestPlantedInPages shows the checks of pages finding what they are there for. In sources, ' stands for a backtick.
func TestPlantedInPages(t *testing.T) {
	others := map[string]string{
		docs + "README.md": "[b](b.md)",
		docs + "b.md":      "# The 'hub', again\n# Twice\n# Twice\n'''sh\n# comment\n'''\n[all](reference)",
		docs + "reference/commands.md": "## Global flags\n| '-o, --output string' | x |\n## Settings\n| '--tenancy rules' | x |\n" +
			"### chancery lint\nIt takes the [settings](#settings).\n### chancery hold\n#### chancery hold ls\n| '--all' | x |",
	}
	for _, c := range []struct{ check, path, source, want string }{
		{"links", docs + "a.md", "[x](b.md#the-hub-again) [x](b.md#twice-1) [x](reference/) [x](https://a.example/c.md)", ""},
		{"links", docs + "a.md", "'[x](c.md)'\n'''\n[x](c.md)\n'''", ""},
		{"links", docs + "a.md", "\n[x](c.md)", "a.md:2: " + docs + "c.md does not exist"},
		{"links", docs + "a.md", "[x]: c.md", "does not exist"},
		{"links", docs + "a.md", `<img src="c.png">`, "does not exist"},
		{"links", docs + "a.md", "[x](b.md#comment)", "has no heading #comment"},
		{"links", docs + "a.md", "[x](#twice)", "has no heading #twice"},
		{"links", "x.go", "// See " + docs + "c.md.", "does not exist"},
		{"links", "values.yaml", "# " + docs + "b.md#thrice", "has no heading #thrice"},
		{"links", "x.go", "// See " + docs + "b.md and https://a.example/" + docs + "c.md.", ""},

		{"reachable", docs + "reference/a.md", "", ""},
		{"reachable", docs + "a.md", "[x](b.md)", "no link leads here"},

		{"commands", "a.md", "'chancery -o json hold ls --all' 'chancery lint f --tenancy=open | grep -q x' 'helm install chancery charts'", ""},
		{"commands", "a.md", "'''text\nchancery is ready\n'''", ""},
		{"commands", "a.md", "Run 'chancery hold\nrm'.", "chancery hold has no command rm"},
		{"commands", "a.md", "'''sh\nbin/chancery hold ls \\\n  --tenancy open\n'''", "chancery hold ls has no flag --tenancy"},
		{"commands", "a.md", "    x=$(kubectl chancery lnit)", "chancery has no command lnit"},
	} {
		files := []repo.File{{Path: c.path, Source: []byte(strings.ReplaceAll(c.source, "'", "`"))}}
		for path, source := range others {
			files = append(files, repo.File{Path: path, Source: []byte(strings.ReplaceAll(source, "'", "`"))})
		}
		got := checks[c.check](files)
		if (len(got) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s in %q: found %q, want %q", c.check, c.source, got, c.want)
		}
	}
}
