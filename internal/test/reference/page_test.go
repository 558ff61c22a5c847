package reference_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

var update = flag.Bool("update", false, "write the pages in docs/reference anew")

func TestMain(m *testing.M) { testbed.Main(m) }

// root leads from this package to the root of the repository.
const root = "../../.."

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// read returns a file, named from the root of the repository.
func read(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(root, path))
	must(t, err)
	return b
}

// readLines returns the rest of each line of a file, by its first word.
func readLines(t *testing.T, path string) map[string]string {
	t.Helper()
	lines := map[string]string{}
	for line := range strings.Lines(string(read(t, path))) {
		word, rest, _ := strings.Cut(line, " ")
		lines[word] = strings.TrimSpace(rest)
	}
	return lines
}

// installerReference is what a test of chancery-install records about that program.
type installerReference struct {
	Help   map[string][]string // lines, by command
	Checks []struct{ Code, Category, Title, Hint string }
}

func readInstaller(t *testing.T) (r installerReference) {
	t.Helper()
	must(t, json.Unmarshal(read(t, "cmd/chancery-install/testdata/reference.json"), &r))
	return r
}

// A page is Markdown that is being written.
type page struct{ strings.Builder }

// newPage begins a page with its title, its introduction, and the source that it is generated from.
// In the introduction, ´ stands for a backtick.
func newPage(title, introduction, source string) *page {
	p := &page{}
	fmt.Fprintf(p, "# %s\n", title)
	p.textf("%s", strings.ReplaceAll(introduction, "´", "`"))
	p.textf("*This page is generated from %s. To change it, change the source and run `make golden`.*", source)
	return p
}

// textf adds a paragraph or a heading, unless it is empty.
func (p *page) textf(format string, args ...any) {
	if text := strings.TrimSpace(fmt.Sprintf(format, args...)); text != "" {
		fmt.Fprintf(p, "\n%s\n", text)
	}
}

// block adds a fenced block, unless it is empty.
func (p *page) block(language, text string) {
	if text = strings.Trim(text, "\n"); text != "" {
		fmt.Fprintf(p, "\n```%s\n%s\n```\n", language, text)
	}
}

// table adds a table, unless it has no rows.
func (p *page) table(rows [][]string, header ...string) {
	if len(rows) == 0 {
		return
	}
	fmt.Fprintf(p, "\n| %s |\n%s|\n", strings.Join(header, " | "), strings.Repeat("|---", len(header)))
	for _, row := range rows {
		for _, cell := range row {
			fmt.Fprintf(p, "| %s ", strings.ReplaceAll(oneLine(cell), "|", `\|`))
		}
		p.WriteString("|\n")
	}
}

// check compares the page with its file in docs/reference.
func (p *page) check(t *testing.T, name string) {
	t.Helper()
	path := filepath.Join("docs", "reference", name)
	if *update {
		must(t, os.WriteFile(filepath.Join(root, path), []byte(p.String()), 0o644))
	}
	if diff := cmp.Diff(strings.Split(string(read(t, path)), "\n"), strings.Split(p.String(), "\n")); diff != "" {
		t.Errorf("%s is out of date; run make golden (-file +generated):\n%s", path, diff)
	}
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// code returns a code span, or "" for no text.
func code(text string) string {
	if text == "" {
		return ""
	}
	return "`" + text + "`"
}

// markup matches, in plain text: a code span, the path of a page, a flag, or a character that is special in Markdown.
var markup = regexp.MustCompile("`[^`]*`" + `|\bdocs/[\w/-]+\.md(?:#[\w-]+)?|\B--[a-z][\w-]*(?:=[\w-]+)?|[<*]`)

// prose turns plain text into Markdown, with flags as code and with links to the pages that it names.
func prose(text string) string {
	return markup.ReplaceAllStringFunc(text, func(s string) string {
		switch s[0] {
		case '`':
			return s
		case 'd':
			return fmt.Sprintf("[%s](../%s)", s, strings.TrimPrefix(s, "docs/"))
		case '-':
			return code(s)
		}
		return `\` + s
	})
}

// sentence begins a phrase with a capital, unless its first word is a name in lower case, and ends it with a full stop.
func sentence(text string) string {
	first, _, _ := strings.Cut(text, " ")
	if text == "" {
		return ""
	}
	if first != "chancery" && !strings.ContainsAny(first, "/.=_ABCDEFGHIJKLMNOPQRSTUVWXYZ") {
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	return strings.TrimSuffix(text, ".") + "."
}
