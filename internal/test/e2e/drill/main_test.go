package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// events returns what go test -json prints for a test with attributes, written key=value.
func events(test, end string, attributes ...string) string {
	var b strings.Builder
	for _, a := range attributes {
		key, value, _ := strings.Cut(a, "=")
		fmt.Fprintf(&b, `{"Action":"attr","Test":%q,"Key":%q,"Value":%q}`+"\n", test, key, value)
	}
	fmt.Fprintf(&b, `{"Action":"output","Test":%q,"Output":"its log"}`+"\n", test)
	fmt.Fprintf(&b, `{"Action":%q,"Test":%q}`+"\n", end, test)
	return b.String()
}

func TestReport(t *testing.T) {
	measured := []string{"fault=kill", "requests_sent=10", "requests_failed=1", "recovery_ms=1300"}
	again := []string{
		"requests_sent=5", "requests_failed=2", "recovery_ms=200",
		"events_compared=7", "events_lost=3", "events_compared=9", "events_lost=0",
	}
	for _, c := range []struct {
		name, events, row string
		fails, showsLog   bool
	}{
		{name: "passed", events: events("TestA", "pass", measured...), row: "kill 10 1 n/a 1.3 s ok"},
		{name: "repeated", events: events("TestA/sub", "pass", slices.Concat(measured, again)...), row: "kill 15 3 3 of 9 1.3 s ok"},
		{name: "failed", events: events("TestA", "fail", measured...), row: "kill 10 1 ? 1.3 s FAIL", fails: true, showsLog: true},
		{name: "too late", events: events("TestA", "pass", append([]string{"recovery_limit_ms=1000"}, measured...)...), row: "kill 10 1 ? 1.3 s FAIL", fails: true},
		{name: "never ended", events: events("TestA", "output", "fault=kill"), row: "kill ? ? ? ? FAIL", fails: true, showsLog: true},
		{name: "measured nothing", events: events("TestA", "pass", "fault=kill"), row: "kill ? ? ? ? FAIL", fails: true},
		{name: "renamed", events: events("TestAB", "pass", measured...), fails: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var table, log strings.Builder
			if err := report(strings.NewReader(c.events), []string{"TestA"}, &table, &log); (err != nil) != c.fails {
				t.Errorf("error %v, want one: %t", err, c.fails)
			}
			if row := strings.Join(strings.Fields(strings.Split(table.String(), "\n")[1]), " "); row != c.row {
				t.Errorf("row %q, want %q", row, c.row)
			}
			if strings.Contains(log.String(), "its log") != c.showsLog {
				t.Errorf("log %q, want the test's output: %t", log.String(), c.showsLog)
			}
		})
	}
}

// TestEveryDrillIsListed compares the list with the tests that name a fault.
func TestEveryDrillIsListed(t *testing.T) {
	files, err := filepath.Glob("../*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	testFunc := regexp.MustCompile(`(?ms)^func (Test\w+)\(.*?^}`)
	var found []string
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range testFunc.FindAllStringSubmatch(string(source), -1) {
			if strings.Contains(match[0], "\tdrill(t, ") {
				found = append(found, match[1])
			}
		}
	}
	slices.Sort(found)
	if diff := cmp.Diff(found, slices.Sorted(slices.Values(drills))); diff != "" {
		t.Errorf("drills (-in internal/test/e2e +listed):\n%s", diff)
	}
}
