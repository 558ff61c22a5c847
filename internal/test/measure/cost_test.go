package measure_test

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// quietVariable says how long BenchmarkMemoryAndCost leaves everything alone. A
// watch lasts about eight minutes, so that less says little of an hour.
const quietVariable = "CHANCERY_MEASURE_QUIET"

// collected is longer than the time after which the Go runtime collects garbage
// in a process that does nothing.
const collected = 130 * time.Second

// changes is how many objects BenchmarkMemoryAndCost changes.
const changes = 1_000

// BenchmarkMemoryAndCost has an install take a cluster of 10,000 Mappings and
// 5,000 Services with two endpoints each, which TLS protects with one certificate;
// every other Service is reached by its endpoints. It writes down how long the first
// sync took, what each process holds, and what collector and edge ask of the API
// server: as parts apart, with NATS of three, and in one process.
func BenchmarkMemoryAndCost(b *testing.B) {
	quiet := 10 * time.Minute
	if text := os.Getenv(quietVariable); text != "" {
		var err error
		if quiet, err = time.ParseDuration(text); err != nil {
			b.Fatalf("%s: %v", quietVariable, err)
		}
	}
	out := newPaper(b, "memory-and-cost.txt")
	e := newEstate(b, 10_000, true)
	e.literal, e.endpoints, e.shared = true, true, 2
	c, port := startCluster(b), freePort(b)
	all := objects(b, func(dir string) { e.write(b, dir, port) })
	begin := time.Now()
	c.create(b, all)
	out.say(b, "%d objects created in %.0f s", len(all), time.Since(begin).Seconds())
	alone := &memories{}
	alone.addCluster(b, c)
	out.say(b, "before anybody watches:\n%s", alone)

	apartCost(b, out, c, e, port, all, quiet)
	c.apply(b, e.manifest(2)) // as it was at first
	p := startProduct(b, e, c, port)
	p.settle(b)
	nap(collected)
	m := &memories{}
	m.add("serve", p.memory(b))
	m.addAll(b, "envoy", children(b, p.cmd.Process.Pid, "envoy"))
	out.say(b, "in one process:\n%s", m)
	b.ReportMetric(m.of["serve"].rss/mib, "serve-MiB")
	b.ReportMetric(0, "ns/op") // everything, pauses included: it says nothing
}

// paper is a file for tables: of what a benchmark logs only ten lines are shown.
type paper struct{ *os.File }

func newPaper(tb testing.TB, name string) paper {
	tb.Helper()
	path := filepath.Join(testbed.ModuleRoot(tb), ".cache", "bench", name)
	err := os.MkdirAll(filepath.Dir(path), 0o700)
	if err != nil {
		tb.Fatal(err)
	}
	f, err := os.Create(path)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := f.Close(); err != nil {
			tb.Error(err)
		}
	})
	tb.Logf("the tables are in %s", path)
	return paper{f}
}

// say writes a line or a table at once, so that it can be followed.
func (p paper) say(tb testing.TB, format string, args ...any) {
	tb.Helper()
	if _, err := fmt.Fprintf(p, strings.TrimRight(format, "\n")+"\n", args...); err != nil {
		tb.Fatal(err)
	}
}

func apartCost(b *testing.B, out paper, c *cluster, e *estate, port int, all []map[string]any, quiet time.Duration) {
	a := startApart(b, c)
	begin := time.Now()
	a.start(b)
	poller := startPoller(b, e, port, e.answer(0))
	served := time.Since(begin)
	t := &costs{a: a}
	out.say(b, "for the first sync, until it is served:\n%s", t.next(b, 1))
	out.say(b, "the first sync: served after %.1f s; targets after %s", served.Seconds(), targets(b, a.hub, begin))
	b.ReportMetric(served.Seconds(), "first-served-s")
	settled := a.collector.settle(b)
	out.say(b, "the status of all objects is written after %.1f s", settled.Sub(begin).Seconds())
	b.ReportMetric(settled.Sub(begin).Seconds(), "status-written-s")
	out.say(b, "for the status of all objects after that:\n%s", t.next(b, 1))
	out.say(b, "after the first sync:\n%s", a.memories(b))

	begin = time.Now()
	c.change(b, slower(all))
	wrote := time.Since(begin)
	c.apply(b, e.manifest(1))
	visible := poller.until(b, e.answer(1), e.answer(0))
	out.say(b, "%d Mappings changed in %.1f s, the change after them served %.1f s later", changes, wrote.Seconds(), visible.Sub(begin.Add(wrote)).Seconds())
	a.collector.settle(b)
	out.say(b, "for %d changed Mappings:\n%s", changes, t.next(b, 1))

	begin = time.Now()
	c.change(b, objects(b, func(dir string) {
		var text []byte
		for nth := range changes {
			text = append(append(text, "---\n"...), e.slice(nth, 1)...)
		}
		put(b, dir+"/slices.yaml", text)
	}))
	out.say(b, "%d EndpointSlices changed in %.1f s", changes, time.Since(begin).Seconds())
	a.edge.still(b, "chancery_kube_received_bytes_total", func(s sample) bool { return s.labels["resource"] == "endpointslices.discovery.k8s.io" })
	out.say(b, "for %d changed EndpointSlices:\n%s", changes, t.next(b, 1))

	nap(quiet)
	out.say(b, "for an hour of quiet, reckoned from %s:\n%s", quiet, t.next(b, time.Hour.Seconds()/quiet.Seconds()))
	m := a.memories(b)
	out.say(b, "after all of that and the quiet:\n%s", m)
	for _, name := range []string{"hub", "collector", "edge"} {
		b.ReportMetric(m.of[name].rss/mib, name+"-MiB")
		b.ReportMetric(m.of[name].heap/mib, name+"-heap-MiB")
	}
	a.stop(b)
}

// slower returns the first Mappings with another time-out.
func slower(all []map[string]any) []map[string]any {
	var out []map[string]any
	for _, o := range all {
		spec, ok := o["spec"].(map[string]any)
		name := fmt.Sprint(o["metadata"].(map[string]any)["name"])
		if o["kind"] != "Mapping" || !ok || !strings.HasPrefix(name, "m") {
			continue
		}
		changed := maps.Clone(o)
		changed["spec"] = maps.Clone(spec)
		changed["spec"].(map[string]any)["timeout_ms"] = int64(4000)
		if out = append(out, changed); len(out) == changes {
			break
		}
	}
	return out
}

// memories returns what every process of the install holds.
func (a *apart) memories(tb testing.TB) *memories {
	tb.Helper()
	m := &memories{}
	m.add("hub", a.hub.memory(tb))
	m.addAll(tb, "hub-envoy", children(tb, a.hub.cmd.Process.Pid, "envoy"))
	m.add("collector", a.collector.memory(tb))
	m.add("edge", a.edge.memory(tb))
	m.addAll(tb, "edge-envoy", children(tb, a.edge.cmd.Process.Pid, "envoy"))
	m.addAll(tb, "nats-server", children(tb, os.Getpid(), "nats-server"))
	m.addCluster(tb, a.c)
	return m
}

// targets says when the hub recorded targets, and how many.
func targets(tb testing.TB, hub *program, since time.Time) string {
	tb.Helper()
	at := slices.SortedFunc(maps.Values(hub.logged(tb)["target"]), time.Time.Compare)
	if len(at) == 0 {
		return "none"
	}
	return fmt.Sprintf("%.1f to %.1f s, %d of them", at[0].Sub(since).Seconds(), at[len(at)-1].Sub(since).Seconds(), len(at))
}

// costs are what collector and edge asked of the API server until a moment.
type costs struct {
	a     *apart
	until map[asked]cost
}

// asked is a kind of request of a program.
type asked struct{ program, resource, verb string }

type cost struct{ requests, bytes float64 }

// next returns as a table what was asked since the last call, or from the
// beginning on, times scale. Rows of little weight are put together.
func (t *costs) next(tb testing.TB, scale float64) string {
	tb.Helper()
	now, since := map[asked]cost{}, map[asked]cost{}
	sum := map[string]cost{}
	for _, p := range []*program{t.a.collector, t.a.edge} {
		for _, s := range p.scrape(tb, "chancery_kube_re") {
			key := asked{p.name, s.labels["resource"], s.labels["verb"]}
			c := now[key]
			switch s.name {
			case "chancery_kube_requests_total":
				c.requests += s.value
			case "chancery_kube_received_bytes_total":
				c.bytes += s.value
			}
			now[key] = c
		}
	}
	for key, c := range now {
		before := t.until[key]
		c = cost{scale * (c.requests - before.requests), scale * (c.bytes - before.bytes)}
		since[key] = c
		all := sum[key.program]
		sum[key.program] = cost{all.requests + c.requests, all.bytes + c.bytes}
	}
	t.until = now
	rest := map[string]cost{}
	for key, c := range since {
		if all := sum[key.program]; c.bytes < all.bytes/50 && c.requests < max(2, all.requests/50) {
			delete(since, key)
			r := rest[key.program]
			rest[key.program] = cost{r.requests + c.requests, r.bytes + c.bytes}
		}
	}
	return table(func(w *tabwriter.Writer) {
		fmt.Fprintln(w, "part\tresource\tverb\trequests\tKiB received\t")
		line := func(key asked, c cost) {
			fmt.Fprintf(w, "%s\t%s\t%s\t%.0f\t%.1f\t\n", key.program, key.resource, key.verb, c.requests, c.bytes/1024)
		}
		for _, program := range slices.Sorted(maps.Keys(sum)) {
			for _, key := range slices.SortedFunc(maps.Keys(since), func(a, b asked) int { return cmp.Compare(since[b].bytes, since[a].bytes) }) {
				if key.program == program {
					line(key, since[key])
				}
			}
			line(asked{program, "others", ""}, rest[program])
			line(asked{program, "all", ""}, sum[program])
		}
	})
}
