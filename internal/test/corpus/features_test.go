package corpus_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/api/getambassador"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// TestFeaturesAreShown holds the table of Emissary's features to what there is:
// every row names something that shows it, all of that exists, and every field
// of every kind stands in a row.
func TestFeaturesAreShown(t *testing.T) {
	root := testbed.ModuleRoot(t)
	raw, err := os.ReadFile(filepath.Join(root, "docs", "reference", "emissary-features.md"))
	if err != nil {
		t.Fatal(err)
	}
	text := string(raw)
	tests := testNames(t, root)
	reference := regexp.MustCompile(`\b(corpus|golden|test)/([A-Za-z0-9_-]+)`)
	rows := 0
	for line := range strings.Lines(text) {
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), " | ")
		if !strings.HasPrefix(line, "| ") || strings.HasPrefix(line, "| feature ") {
			continue
		}
		rows++
		found := reference.FindAllStringSubmatch(cells[len(cells)-1], -1)
		if len(cells) < 3 || len(found) == 0 {
			t.Errorf("nothing shows this row: %s", line)
		}
		for _, r := range found {
			switch kind, name := r[1], r[2]; kind {
			case "corpus":
				_, err = os.Stat(filepath.Join("testdata", name, "probes.json"))
			case "golden":
				_, err = os.Stat(filepath.Join(root, "projector", "compile", "testdata", name+".txtar"))
			case "test":
				if err = nil; !tests[name] {
					err = os.ErrNotExist
				}
			}
			if err != nil {
				t.Errorf("%s/%s: %v", r[1], r[2], err)
			}
		}
	}
	if rows < 50 {
		t.Errorf("only %d rows were read", rows)
	}
	fields := 0
	for _, spec := range []any{
		getambassador.MappingSpec{},
		getambassador.TCPMappingSpec{},
		getambassador.HostSpec{},
		getambassador.ListenerSpec{},
		getambassador.TLSContextSpec{},
		getambassador.ModuleSpec{},
		getambassador.AuthServiceSpec{},
		getambassador.RateLimitServiceSpec{},
		getambassador.LogServiceSpec{},
		getambassador.TracingServiceSpec{},
		getambassador.ConsulResolverSpec{},
		getambassador.DevPortalSpec{},
	} {
		for i := range reflect.TypeOf(spec).NumField() {
			name, _, _ := strings.Cut(reflect.TypeOf(spec).Field(i).Tag.Get("json"), ",")
			fields++
			if name != "" && name != "-" && !strings.Contains(text, "`"+name+"`") {
				t.Errorf("%T: field %s is in no row", spec, name)
			}
		}
	}
	if fields < 100 {
		t.Errorf("only %d fields were looked for", fields)
	}
}

// testNames lists the tests of the repository.
func testNames(t *testing.T, root string) map[string]bool {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "git", "grep", "--untracked", "-h", "-o", "-E", "-e", "^func Test[A-Za-z0-9_]+", "--", "*_test.go")
	cmd.Dir = root
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("list the tests: %v", err)
	}
	names := map[string]bool{}
	for line := range strings.Lines(string(out)) {
		names[strings.TrimPrefix(strings.TrimSpace(line), "func ")] = true
	}
	return names
}
