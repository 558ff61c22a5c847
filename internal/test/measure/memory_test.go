package measure_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
)

const mib = 1 << 20

// memory is what a process holds, in bytes.
type memory struct {
	rss       float64 // pages that are in memory
	anonymous float64 // of these, those that are no pages of files
	peak      float64 // the most that rss ever was
	heap      float64 // in use by Go's heap, 0 if unknown
}

// memoryOf reads what the kernel says of a process.
func memoryOf(tb testing.TB, pid int) memory {
	tb.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		tb.Fatal(err)
	}
	var m memory
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, ":")
		at := map[string]*float64{"VmRSS": &m.rss, "RssAnon": &m.anonymous, "VmHWM": &m.peak}[name]
		if at == nil {
			continue
		}
		if *at, err = strconv.ParseFloat(strings.TrimSuffix(strings.TrimSpace(value), " kB"), 64); err != nil {
			tb.Fatalf("process %d: %q: %v", pid, line, err)
		}
		*at *= 1024
	}
	return m
}

// memory reads what a program of ours holds.
func (p *program) memory(tb testing.TB) memory {
	tb.Helper()
	m := memoryOf(tb, p.cmd.Process.Pid)
	for _, s := range p.scrape(tb, "go_memstats_heap_inuse_bytes") {
		m.heap = s.value
	}
	return m
}

// children returns the processes that a process started and that run a program of
// the name.
func children(tb testing.TB, parent int, name string) []int {
	tb.Helper()
	dirs, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		tb.Fatal(err)
	}
	var out []int
	for _, dir := range dirs {
		stat, err := os.ReadFile(filepath.Join(dir, "stat"))
		if err != nil {
			continue // it ended
		}
		// PID (NAME) STATE PARENT
		_, after, _ := bytes.Cut(stat, []byte("("))
		at := bytes.LastIndexByte(after, ')')
		if at < 0 || string(after[:at]) != name {
			continue
		}
		if fields := bytes.Fields(after[at+1:]); len(fields) > 1 && string(fields[1]) == strconv.Itoa(parent) {
			pid, err := strconv.Atoi(filepath.Base(dir))
			if err != nil {
				tb.Fatal(err)
			}
			out = append(out, pid)
		}
	}
	return out
}

// memories are what several processes hold, in the order in which they are shown.
type memories struct {
	names []string
	of    map[string]memory
}

func (m *memories) add(name string, of memory) {
	if m.of == nil {
		m.of = map[string]memory{}
	}
	m.names = append(m.names, name)
	m.of[name] = of
}

// addAll adds the processes of pids, numbered where there are several.
func (m *memories) addAll(tb testing.TB, name string, pids []int) {
	tb.Helper()
	for i, pid := range pids {
		as := name
		if len(pids) > 1 {
			as = fmt.Sprintf("%s-%d", name, i+1)
		}
		m.add(as, memoryOf(tb, pid))
	}
}

// addCluster adds the API server and its etcd.
func (m *memories) addCluster(tb testing.TB, c *cluster) {
	tb.Helper()
	for _, part := range []string{"kube-apiserver", "etcd"} {
		text, err := os.ReadFile(filepath.Join(c.Dir, part+".pid"))
		if err != nil {
			tb.Fatal(err)
		}
		pid, err := strconv.Atoi(string(text))
		if err != nil {
			tb.Fatal(err)
		}
		m.add(part, memoryOf(tb, pid))
	}
}

// String is the table, in MiB.
func (m *memories) String() string {
	return table(func(w *tabwriter.Writer) {
		fmt.Fprintln(w, "process\tRSS MiB\tof it anonymous\tpeak RSS\tGo heap in use\t")
		for _, name := range m.names {
			of := m.of[name]
			fmt.Fprintf(w, "%s\t%.0f\t%.0f\t%.0f\t%.0f\t\n", name, of.rss/mib, of.anonymous/mib, of.peak/mib, of.heap/mib)
		}
	})
}

func table(write func(*tabwriter.Writer)) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	write(w)
	_ = w.Flush() // a Builder takes everything
	return b.String()
}
