package kube_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/collectortest"
	"github.com/chancery-dev/chancery/ledger"
)

// late knows of each object, by the beginning of its name, at once, at the third look, or never.
type late struct {
	mu    sync.Mutex
	looks map[ledger.ObjectKey]int
}

func (l *late) Changed(o *collector.Object, _ time.Time) (string, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.looks[o.Key]++
	return "alice", strings.HasPrefix(o.Key.Name, "known") || strings.HasPrefix(o.Key.Name, "late") && l.looks[o.Key] >= 3
}

func (l *late) Deleted(uid string, _ time.Time) (string, bool) { return "bob", uid != "" }

// TestWho: a new version waits a little for the name of who asked for it, and no longer where none comes; nothing else
// waits for it.
func TestWho(t *testing.T) {
	c := newCluster(t, shared(t))
	names := &late{looks: map[ledger.ObjectKey]int{}}
	c.set.Auditor = names
	objects, want := six()
	c.Put(objects...)
	r := collectortest.NewRig(t, c.Source)
	r.Start()
	r.Wait(collectortest.All(collectortest.Mappings(want), collectortest.Syncs(1)))

	put := func(name, actor, source string) {
		t.Helper()
		c.Put(collectortest.Mapping(name, "/"+name))
		r.Wait(func(f *fold) error {
			for k, v := range f.Objects {
				if k.Name != name {
					continue
				}
				if got := v.Event.Actor; got != (ledger.Actor{Name: actor, Source: source}) {
					t.Errorf("%s is by %v, want %s (%s)", name, got, actor, source)
				}
				return nil
			}
			return fmt.Errorf("no %s", name)
		})
	}
	put("unknown-yet", "testbed", "managed-fields") // nobody is known of any Mapping
	put("known", "alice", "webhook")
	put("late", "alice", "webhook")
	put("never", "testbed", "managed-fields")

	// What goes away while it waits was never there.
	c.Put(collectortest.Mapping("never-told", "/"), collectortest.Mapping("known-too", "/"))
	c.Delete(collectortest.Mapping("never-told", "/"))
	r.Wait(object("Mapping", "known-too", `"/"`))
	r.Wait(object("Mapping", "never-told", ""))

	c.Delete(collectortest.Mapping("never", "/"))
	r.Wait(object("Mapping", "never", ""))
	for _, e := range r.Hub.Events() {
		if e.Type == ledger.ObjectDelete && e.Object.Name == "never" && e.Actor != (ledger.Actor{Name: "bob", Source: "webhook"}) {
			t.Errorf("it is deleted by %v, want bob", e.Actor)
		}
	}

	// What is read again is not asked about again.
	names.mu.Lock()
	clear(names.looks)
	names.mu.Unlock()
	c.proxy.CloseWatches("*")
	c.Put(collectortest.Mapping("known-last", "/"))
	r.Wait(object("Mapping", "known-last", `"/"`))
	names.mu.Lock()
	defer names.mu.Unlock()
	for k := range names.looks {
		if k.Name != "known-last" {
			t.Errorf("%s is asked about again", k)
		}
	}
}
