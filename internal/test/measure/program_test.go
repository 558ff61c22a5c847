package measure_test

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// program is a chancery that runs until the benchmark ends.
type program struct {
	name    string
	cmd     *exec.Cmd
	exited  chan error
	stopped bool
	logPath string
	metrics int // port
}

// startProgram starts chancery with the arguments, and with its metrics on a
// port of its own. The end of its log is shown when the benchmark fails.
func startProgram(tb testing.TB, name string, args ...string) *program {
	tb.Helper()
	p := &program{name: name, exited: make(chan error, 1), logPath: filepath.Join(shortDir(tb), name+".log"), metrics: freePort(tb)}
	p.cmd = exec.Command(binary(tb), append(args, "--metrics", fmt.Sprintf("127.0.0.1:%d", p.metrics))...) //nolint:noctx // it is stopped by a signal
	logFile, err := os.Create(p.logPath)
	if err != nil {
		tb.Fatal(err)
	}
	p.cmd.Stderr = logFile
	if err := p.cmd.Start(); err != nil {
		tb.Fatal(err)
	}
	go func() { p.exited <- p.cmd.Wait() }()
	tb.Cleanup(func() {
		p.stop(tb)
		_ = logFile.Close()
		if tb.Failed() {
			if b, err := os.ReadFile(p.logPath); err == nil {
				tb.Logf("the end of the log of %s:\n%s", name, b[max(0, len(b)-4000):])
			}
		}
	})
	return p
}

// stop ends the program and its Envoys.
func (p *program) stop(tb testing.TB) {
	tb.Helper()
	if p.stopped {
		return
	}
	p.stopped = true
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		tb.Error(err)
	}
	select {
	case err := <-p.exited:
		if err != nil {
			tb.Errorf("%s: %v", p.name, err)
		}
	case <-time.After(30 * time.Second):
		_ = p.cmd.Process.Kill()
		tb.Errorf("%s does not end", p.name)
	}
}

// sample is a metric with its labels, and its value.
type sample struct {
	name   string
	labels map[string]string
	value  float64
}

// scrape reads the metrics of the program whose names begin so.
func (p *program) scrape(tb testing.TB, prefix string) []sample {
	tb.Helper()
	req, err := http.NewRequestWithContext(tb.Context(), http.MethodGet, fmt.Sprintf("http://127.0.0.1:%d/metrics", p.metrics), http.NoBody)
	if err != nil {
		tb.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		tb.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	var out []sample
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		// Values of labels have no spaces, commas or quotes: they are names of resources and the like.
		line := lines.Text()
		at := strings.LastIndexByte(line, ' ')
		if at < 0 || !strings.HasPrefix(line, prefix) {
			continue
		}
		s := sample{labels: map[string]string{}}
		if s.value, err = strconv.ParseFloat(line[at+1:], 64); err != nil {
			tb.Fatalf("metrics of %s: %q: %v", p.name, line, err)
		}
		var labels string
		s.name, labels, _ = strings.Cut(strings.TrimSuffix(line[:at], "}"), "{")
		for pair := range strings.SplitSeq(labels, ",") {
			if key, value, ok := strings.Cut(pair, "="); ok {
				s.labels[key] = strings.Trim(value, `"`)
			}
		}
		out = append(out, s)
	}
	if err := lines.Err(); err != nil {
		tb.Fatal(err)
	}
	return out
}

// settle waits until the program has asked API servers for nothing for some
// seconds, but for what it asks all the time. It returns when it last did.
func (p *program) settle(tb testing.TB) time.Time {
	tb.Helper()
	return p.still(tb, "chancery_kube_requests_total", func(s sample) bool { return s.labels["resource"] != "leases.coordination.k8s.io" })
}

// still waits until the sum of some of the program's counters has not changed for
// some seconds, and returns when it last did.
func (p *program) still(tb testing.TB, name string, which func(sample) bool) time.Time {
	tb.Helper()
	const still = 5 * time.Second
	deadline := time.Now().Add(patience)
	count, since := 0.0, time.Now()
	for time.Since(since) < still {
		if time.Now().After(deadline) {
			tb.Fatalf("%s of %s rises without end", name, p.name)
		}
		total := 0.0
		for _, s := range p.scrape(tb, name) {
			if which(s) {
				total += s.value
			}
		}
		if total != count {
			count, since = total, time.Now()
		}
		nap(200 * time.Millisecond)
	}
	return since
}

// logged returns when the program said something, by message and generation.
func (p *program) logged(tb testing.TB) map[string]map[uint64]time.Time {
	tb.Helper()
	f, err := os.Open(p.logPath)
	if err != nil {
		tb.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	out := map[string]map[uint64]time.Time{}
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		line := lines.Text()
		at, ok := field(line, "time=")
		generation, ok2 := field(line, " generation=")
		_, message, ok3 := strings.Cut(line, " msg=")
		if !ok || !ok2 || !ok3 {
			continue
		}
		if strings.HasPrefix(message, `"`) {
			message = message[:strings.Index(message[1:], `"`)+2]
		} else {
			message, _, _ = strings.Cut(message, " ")
		}
		when, err := time.Parse(time.RFC3339Nano, at)
		n, err2 := strconv.ParseUint(generation, 10, 64)
		if err != nil || err2 != nil {
			continue
		}
		if out[message] == nil {
			out[message] = map[uint64]time.Time{}
		}
		out[message][n] = when
	}
	if err := lines.Err(); err != nil {
		tb.Fatal(err)
	}
	return out
}

// field returns the value behind a key of a line of text logging.
func field(line, key string) (string, bool) {
	_, after, ok := strings.Cut(line, key)
	value, _, _ := strings.Cut(after, " ")
	return value, ok
}
