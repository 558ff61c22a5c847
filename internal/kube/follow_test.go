package kube_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/rest"

	"github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/internal/kube/kubetest"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

var configMaps = kube.GVR("", "v1", "configmaps")

// quick is a timing under which faults show within seconds.
var quick = kube.Timing{
	Silence: time.Second, Stall: 70 * time.Second, Stream: 2 * time.Second, StreamMax: 10 * time.Second, NoStream: time.Millisecond, Request: 10 * time.Second,
	Grace: 500 * time.Millisecond, Relist: 2 * time.Second, Confirm: 200 * time.Millisecond, BackoffMin: 50 * time.Millisecond, BackoffMax: 300 * time.Millisecond,
}

// mirror is what a follower told, applied.
type mirror struct {
	mu      sync.Mutex
	objects map[kube.ID]string
	state   kube.State
	states  []kube.Health // that were told, without repeats
	fulls   int
	least   int // number of objects after the first Full
	changed chan struct{}
}

func (m *mirror) apply(c kube.Change[item]) {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer func() {
		close(m.changed)
		m.changed = make(chan struct{})
	}()
	if c.Full {
		m.fulls++
		m.objects = map[kube.ID]string{}
	}
	for _, o := range c.Put {
		m.objects[o.id] = o.value
	}
	for _, id := range c.Delete {
		delete(m.objects, id)
	}
	if m.fulls > 0 {
		m.least = min(m.least, len(m.objects))
	}
	m.state = c.State
	if n := len(m.states); n == 0 || m.states[n-1] != c.State.Health {
		m.states = append(m.states, c.State.Health)
	}
}

// wait waits until what was told is as wanted.
func (m *mirror) wait(tb testing.TB, wanted func(*mirror) error) {
	tb.Helper()
	deadline := time.After(2 * time.Minute)
	for {
		m.mu.Lock()
		err, changed := wanted(m), m.changed
		m.mu.Unlock()
		if err == nil {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			tb.Fatal(err)
		}
	}
}

// holds returns a check that what was told is exactly this, by name.
func holds(want map[string]string) func(*mirror) error {
	want = maps.Clone(want)
	return func(m *mirror) error {
		got := map[string]string{}
		for id, v := range m.objects {
			got[id.Name] = v
		}
		if d := cmp.Diff(want, got); d != "" {
			return fmt.Errorf("state %s; -want +got:\n%s", m.state.Health, d)
		}
		return nil
	}
}

// is returns a check on the state, and that the problem holds all of the texts.
func is(h kube.Health, texts ...string) func(*mirror) error {
	return func(m *mirror) error {
		if m.state.Health != h {
			return fmt.Errorf("%s (%s), want %s", m.state.Health, m.state.Problem, h)
		}
		for _, text := range texts {
			if !strings.Contains(m.state.Problem, text) {
				return fmt.Errorf("problem %q, want %q in it", m.state.Problem, text)
			}
		}
		return nil
	}
}

type item struct {
	id    kube.ID
	value string
}

func read(o *unstructured.Unstructured) item {
	v, _, _ := unstructured.NestedString(o.Object, "data", "v")
	return item{kube.ID{Namespace: o.GetNamespace(), Name: o.GetName()}, v}
}

// bench is a namespace of an API server, a proxy before it, and what it holds.
type bench struct {
	*testing.T
	*testbed.Kube
	proxy *kubetest.Proxy
	ns    string
	want  map[string]string
}

func newBench(t *testing.T, k *testbed.Kube, n int) *bench {
	t.Helper()
	b := &bench{T: t, Kube: k, proxy: kubetest.NewProxy(t, k.Config()), ns: k.Namespace(t), want: map[string]string{}}
	for i := range n {
		b.put(fmt.Sprintf("c%d", i), "0")
	}
	return b
}

func (b *bench) put(name, value string) {
	b.Helper()
	b.want[name] = value
	b.Apply(b.T, fmt.Sprintf("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s, namespace: %s}\ndata: {v: %q}\n", name, b.ns, value))
}

func (b *bench) remove(name string) {
	b.Helper()
	delete(b.want, name)
	err := b.Dynamic(b.T).Resource(configMaps).Namespace(b.ns).Delete(context.Background(), name, metav1.DeleteOptions{})
	if err != nil {
		b.Fatal(err)
	}
}

// follow follows the namespace through the proxy until the test ends, or what it returns is called.
func (b *bench) follow(cfg *rest.Config, timing kube.Timing) (*mirror, context.CancelFunc) {
	b.Helper()
	c, err := kube.NewClient(cfg, kube.Options{Part: "test", Cluster: "east", Logger: slog.New(slog.NewTextHandler(b.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))})
	if err != nil {
		b.Fatal(err)
	}
	m := &mirror{least: 1 << 30, changed: make(chan struct{})}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		kube.Follow(ctx, c, kube.Query{Resource: configMaps, Kind: "ConfigMap", Namespace: b.ns}, timing, read, m.apply)
	}()
	stop := func() { cancel(); <-ended }
	b.Cleanup(stop)
	return m, stop
}

func TestFollow(t *testing.T) {
	b := newBench(t, testbed.SharedAPIServer(t), 5)
	m, _ := b.follow(b.proxy.Config(), quick)
	m.wait(t, holds(b.want))
	m.wait(t, is(kube.Synced))
	b.put("c1", "1")
	b.put("new", "0")
	b.remove("c2")
	m.wait(t, holds(b.want))
	m.wait(t, func(m *mirror) error {
		if m.fulls != 1 {
			t.Errorf("%d complete lists, want 1", m.fulls)
		}
		return nil
	})
}

// TestFaults: each fault, set while a resource is followed and before. Objects that exist are never taken to be gone;
// the fault is told where it keeps what is new away; and when it ends all is as it is.
func TestFaults(t *testing.T) {
	stall := quick
	stall.Silence, stall.Stall = 500*time.Millisecond, 2*time.Second
	for name, c := range map[string]struct {
		fault  kubetest.Fault
		timing kube.Timing
		fine   bool // what is new is seen all the same
		some   bool // some of it may be
		health kube.Health
		text   string
	}{
		"403":                           {fault: kubetest.Forbid("jane"), health: kube.Refused, text: "jane may not read configmaps"},
		"401":                           {fault: kubetest.Status(401, "Unauthorized", "who are you"), health: kube.Refused, text: "credentials"},
		"404":                           {fault: kubetest.Status(404, "NotFound", "no such page"), health: kube.Gone, text: "does not serve configmaps"},
		"410":                           {fault: kubetest.Status(410, "Expired", "too old"), health: kube.Stale, text: "410"},
		"500":                           {fault: kubetest.Status(500, "InternalError", "etcd is away"), health: kube.Stale, text: "500"},
		"a connection that breaks":      {fault: func(http.ResponseWriter, kubetest.Request) { panic(http.ErrAbortHandler) }, timing: kube.Timing{Request: 20 * time.Second}, health: kube.Stale, text: "cannot be reached"},
		"no answer":                     {fault: kubetest.Hang, timing: kube.Timing{Request: time.Second}, health: kube.Stale, text: "silent"},
		"truncated JSON":                {fault: kubetest.Truncate, health: kube.Stale, text: "response is invalid"},
		"HTML":                          {fault: kubetest.Body("text/html", "<html>Welcome</html>"), health: kube.Stale, text: "response is invalid"},
		"HTML that is called JSON":      {fault: kubetest.Body("application/json", "<html>Welcome</html>"), health: kube.Stale, text: "response is invalid"},
		"null":                          {fault: kubetest.Body("application/json", "null"), health: kube.Stale, text: "response is invalid"},
		"nothing":                       {fault: kubetest.Body("application/json", ""), health: kube.Stale, text: "response is invalid"},
		"an empty object":               {fault: kubetest.Body("application/json", "{}"), health: kube.Stale, text: "response is invalid"},
		"an empty list of another kind": {fault: kubetest.Body("application/json", `{"kind":"SecretList","apiVersion":"v1","metadata":{"resourceVersion":"9999999"},"items":[]}`), health: kube.Stale, text: "response is invalid"},
		"an empty list without version": {fault: kubetest.Body("application/json", `{"kind":"ConfigMapList","apiVersion":"v1","metadata":{},"items":[]}`), health: kube.Stale, text: "response is invalid"},
		"objects of another kind":       {fault: kubetest.Edit(func(b []byte) []byte { return []byte(strings.ReplaceAll(string(b), `"ConfigMap`, `"Secret`)) }), health: kube.Stale, text: "response is invalid"},
		"half a list":                   {fault: kubetest.FailContinue, some: true, health: kube.Stale, text: "500"},
		"watches of a second":           {fault: kubetest.CloseAfter(time.Second), fine: true},
		"watches of no time":            {fault: kubetest.CloseAfter(0), fine: true},
		"watches that break at once": {fault: func(w http.ResponseWriter, r kubetest.Request) {
			if r.Watch {
				panic(http.ErrAbortHandler)
			}
			r.Serve(w, r.Request)
		}, fine: true},
		"no end of the initial objects": {fault: kubetest.NoInitialEnd, fine: true},
		"no streams": {fault: func(w http.ResponseWriter, r kubetest.Request) {
			if r.Stream {
				kubetest.Status(422, "Invalid", "sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled")(w, r)
				return
			}
			r.Serve(w, r.Request)
		}, fine: true},
		"silent watches": {fault: kubetest.Silent, timing: stall, fine: true, health: kube.Stale, text: "silent"},
	} {
		timing := c.timing
		if timing == (kube.Timing{}) {
			timing = quick
		}
		if timing.BackoffMax == 0 {
			timing = quick
			timing.Request = c.timing.Request
		}
		told := func(b *bench, m *mirror) {
			if c.fine && c.text == "" {
				return
			}
			m.wait(b.T, func(m *mirror) error {
				if !c.fine {
					return is(c.health, c.text)(m)
				}
				for _, h := range m.states {
					if h == c.health {
						return nil
					}
				}
				return fmt.Errorf("states %v, want %s among them", m.states, c.health)
			})
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBench(t, testbed.SharedAPIServer(t), 5)
			m, stop := b.follow(b.proxy.Config(), timing)
			m.wait(t, holds(b.want))
			before := maps.Clone(b.want)
			b.proxy.Set("configmaps", c.fault)
			b.put("c1", "1")
			b.put("new", "0")
			b.remove("c2")
			told(b, m)
			switch {
			case c.fine:
				m.wait(t, holds(b.want))
			case !c.some:
				m.wait(t, holds(before))
			}
			b.proxy.Set("configmaps", nil)
			m.wait(t, holds(b.want))
			m.wait(t, is(kube.Synced))
			stop()
			if m.least < 4 {
				t.Errorf("%d objects at some time, want 5 or one less", m.least)
			}

			b.proxy.Set("configmaps", c.fault)
			m, _ = b.follow(b.proxy.Config(), timing)
			told(b, m)
			if c.fine {
				m.wait(t, holds(b.want))
			} else {
				m.wait(t, func(m *mirror) error {
					if m.fulls > 0 {
						t.Error("a complete list was told")
					}
					return nil
				})
			}
			b.put("c1", "2")
			b.proxy.Set("configmaps", nil)
			m.wait(t, holds(b.want))
			m.wait(t, is(kube.Synced))
		})
	}
}

// TestStateThatGoesBack: a list of a server that lags is not believed, and one of a server that was restored is.
func TestStateThatGoesBack(t *testing.T) {
	for name, lasts := range map[string]bool{"once": false, "for good": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBench(t, testbed.SharedAPIServer(t), 3)
			m, stop := b.follow(b.proxy.Config(), quick)
			m.wait(t, holds(b.want))
			var mu sync.Mutex
			answers := 0
			old := func(w http.ResponseWriter, r kubetest.Request) {
				if r.Watch {
					kubetest.Status(http.StatusBadRequest, "BadRequest", "no watches")(w, r)
					return
				}
				mu.Lock()
				answers++
				first := answers == 1
				mu.Unlock()
				switch {
				case first || lasts:
					b := fmt.Sprintf(`{"kind":"ConfigMapList","apiVersion":"v1","metadata":{"resourceVersion":"1"},"items":[%s]}`,
						mustJSON(map[string]any{"metadata": map[string]any{"name": "c0", "namespace": b.ns, "resourceVersion": "1"}, "data": map[string]any{"v": "0"}}))
					kubetest.Body("application/json", b)(w, r)
				default:
					r.Serve(w, r.Request)
				}
			}
			b.proxy.Set("configmaps", func(w http.ResponseWriter, r kubetest.Request) {
				if r.Watch && !r.Stream {
					r.Serve(w, r.Request)
					return
				}
				old(w, r)
			})
			if lasts {
				m.wait(t, holds(map[string]string{"c0": "0"}))
				return
			}
			b.put("c1", "1")
			m.wait(t, holds(b.want))
			stop()
			if m.least < 3 {
				t.Errorf("%d objects at some time, want 3", m.least)
			}
		})
	}
}

func mustJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}

// TestRestart: the API server is killed in the middle of it all, is away, and is restored to an older state.
func TestRestart(t *testing.T) {
	b := newBench(t, testbed.APIServer(t), 5)
	timing := quick
	timing.Grace = time.Second
	m, _ := b.follow(b.Config(), timing)
	m.wait(t, holds(b.want))

	b.Kill(t, testbed.PartAPIServer)
	m.wait(t, is(kube.Stale, "cannot be reached"))
	m.wait(t, holds(b.want))
	b.Start(t, testbed.PartAPIServer)
	m.wait(t, is(kube.Synced))
	b.put("c1", "1")
	b.remove("c4")
	m.wait(t, holds(b.want))

	b.Freeze(t, testbed.PartAPIServer)
	b.Unfreeze(t, testbed.PartAPIServer)
	b.put("c1", "2")
	m.wait(t, holds(b.want))

	backup := b.Backup(t)
	old := maps.Clone(b.want)
	b.put("ghost", "0")
	b.put("c1", "3")
	b.remove("c3")
	m.wait(t, holds(b.want))
	b.Restore(t, backup)
	m.wait(t, holds(old))
	m.wait(t, is(kube.Synced))
}

// TestQuiet: a watch that is silent because nothing happens has not stalled, on a server whose bookmarks are rare.
func TestQuiet(t *testing.T) {
	t.Parallel() // it takes over a minute
	b := newBench(t, testbed.SharedAPIServer(t), 2)
	timing := quick
	// Bookmarks come about once a minute, and on a slow machine later.
	timing.Silence, timing.Stall, timing.Request = 10*time.Second, 90*time.Second, time.Minute
	m, _ := b.follow(b.proxy.Config(), timing)
	m.wait(t, holds(b.want))
	deadline := time.After(95 * time.Second)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for waiting := true; waiting; {
		select {
		case <-deadline:
			waiting = false
		case <-tick.C:
			b.put("other", "0") // changes nothing after the first time
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if d := cmp.Diff([]kube.Health{kube.Synced}, m.states); d != "" || m.fulls != 1 {
		t.Errorf("%d complete lists, states -want +got:\n%s", m.fulls, d)
	}
}
