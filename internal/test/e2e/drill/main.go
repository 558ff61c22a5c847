// Command drill runs the fault tests of internal/test/e2e and prints what they measured as one table. It exits
// with 1 if a test fails or reports no result. Run it with make drill. With -clusters, it adds the
// faults of internal/test/e2e/lab, which needs Kubernetes, and root or user namespaces.
//
// The tests report through [testing.T.Attr]:
//
//	fault                            the name of the row
//	requests_sent, requests_failed   for each load; they are added up
//	events_compared, events_lost     for each comparison of two ledgers; the largest counts
//	recovery_ms                      for each recovery; the longest counts
//	recovery_limit_ms                if it is given, a longer recovery fails the drill
package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
)

// drills are the tests that are run, in the order of the table.
var drills = []string{
	"TestKillUnderLoad",
	"TestApart",
	"TestThreeHubs",
	"TestLedgerDamaged",
	"TestRestored",
	"TestAFlappingLink",
	"TestRollbackWithAnEdgeCutOff",
	"TestAnEdgeIsServedThroughAPeer",
	"TestEnvoyCrashesAfterAChange",
}

const legend = `
Events lost: of those in the ledger before the fault. n/a: the test does not compare ledgers.
Recovery: from the restart or repair until a change is served; for Envoy, from the kill until it answers.
Where a standby takes over, from the fault. If a fault is repeated, the longest. See docs/explanation/reliability.md.
Not a drill: the full disk of TestDiskFull, which needs the right to mount.
`

const leftOut = `Left out: faults of Kubernetes, and of an external NATS cluster. They need root or user namespaces,
and Kubernetes takes ten minutes to build. make drill CLUSTERS=1 adds them.
`

func main() {
	clusters := flag.Bool("clusters", false, "add the faults on whole clusters")
	flag.Parse()
	if err := run(*clusters); err != nil {
		fmt.Fprintln(os.Stderr, "drill:", err)
		os.Exit(1)
	}
}

func run(clusters bool) error {
	tests, packages, notes := drills, []string{"./internal/test/e2e"}, legend+leftOut
	if clusters {
		tests, packages, notes = append(tests, "TestLab"), append(packages, "./internal/test/e2e/lab"), legend
	}
	args := []string{"test", "-json", "-vet=off", "-count=1", "-p=1", "-timeout=2h", "-run=^(" + strings.Join(tests, "|") + ")$"}
	cmd := exec.Command("go", append(args, packages...)...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = report(events, tests, os.Stdout, os.Stderr)
	fmt.Print(notes)
	_, _ = io.Copy(io.Discard, events) // after an error, go test must still be able to end
	return errors.Join(err, cmd.Wait())
}

// result is what one test or subtest reported. A result without a test is that of a build or a package.
type result struct {
	test, fault string
	passed      bool
	figures     map[string][]int
	output      strings.Builder
}

// report reads the output of go test -json and writes the table. Progress and the output of failed tests go to log.
// It returns an error if one of the tests failed, did not run, or did not measure its requests and its recovery.
func report(events io.Reader, tests []string, table, log io.Writer) error {
	results, err := read(events, log)
	if err != nil {
		return err
	}
	var errs []error
	w := tabwriter.NewWriter(table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "FAULT\tREQUESTS\tFAILED\tEVENTS LOST\tRECOVERY\tRESULT")
	for _, test := range tests {
		rows := rowsOf(results, test)
		if len(rows) == 0 {
			errs = append(errs, fmt.Errorf("%s did not run, or named no fault", test))
		}
		for _, r := range rows {
			fmt.Fprintln(w, strings.Join(r.cells(), "\t"))
			if !r.ok() {
				errs = append(errs, fmt.Errorf("%s failed, recovered too late, or did not measure its requests and its recovery", r.test))
			}
		}
	}
	return errors.Join(append(errs, w.Flush())...)
}

// read returns the results by package and test.
func read(events io.Reader, log io.Writer) (map[string]*result, error) {
	results := map[string]*result{}
	for decoder := json.NewDecoder(events); decoder.More(); {
		var e struct{ Action, Package, Test, Key, Value, Output string }
		if err := decoder.Decode(&e); err != nil {
			return nil, fmt.Errorf("read the output of go test: %w", err)
		}
		name := e.Package + " " + e.Test
		r := results[name]
		if r == nil {
			r = &result{test: e.Test, figures: map[string][]int{}}
			results[name] = r
		}
		r.output.WriteString(e.Output)
		switch {
		case e.Action == "attr" && e.Key == "fault":
			r.fault = e.Value
			fmt.Fprintln(log, "drill:", r.fault)
		case e.Action == "attr":
			n, err := strconv.Atoi(e.Value)
			if err != nil {
				return nil, fmt.Errorf("%s: attribute %s: %w", e.Test, e.Key, err)
			}
			r.figures[e.Key] = append(r.figures[e.Key], n)
		case e.Action == "pass":
			r.passed = true
		}
	}
	for _, r := range results {
		if !r.passed { // also after a panic or a timeout, when go test reports no end
			fmt.Fprint(log, r.output.String())
		}
	}
	return results, nil
}

// rowsOf returns the results of a test and its subtests that name a fault.
func rowsOf(results map[string]*result, test string) []*result {
	var rows []*result
	for _, r := range results {
		if parent, _, _ := strings.Cut(r.test, "/"); parent == test && r.fault != "" {
			rows = append(rows, r)
		}
	}
	slices.SortFunc(rows, func(a, b *result) int { return cmp.Compare(a.test, b.test) })
	return rows
}

func (r *result) ok() bool {
	recoveries, limits := r.figures["recovery_ms"], r.figures["recovery_limit_ms"]
	if !r.passed || sum(r.figures["requests_sent"]) == 0 || len(recoveries) == 0 {
		return false
	}
	return len(limits) == 0 || slices.Max(recoveries) <= slices.Min(limits)
}

// cells returns the row. What was not measured is never shown as zero.
func (r *result) cells() []string {
	missing, verdict := "n/a", "ok"
	if !r.ok() {
		missing, verdict = "?", "FAIL"
	}
	sent, failed, lost, recovery := missing, missing, missing, missing
	if all := r.figures["requests_sent"]; len(all) > 0 {
		sent, failed = strconv.Itoa(sum(all)), strconv.Itoa(sum(r.figures["requests_failed"]))
	}
	if all := r.figures["events_lost"]; len(all) > 0 {
		lost = fmt.Sprintf("%d of %d", slices.Max(all), slices.Max(r.figures["events_compared"]))
	}
	if all := r.figures["recovery_ms"]; len(all) > 0 {
		recovery = fmt.Sprintf("%.1f s", float64(slices.Max(all))/1000)
	}
	return []string{r.fault, sent, failed, lost, recovery, verdict}
}

func sum(all []int) int {
	total := 0
	for _, n := range all {
		total += n
	}
	return total
}
