package lab_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// faults are what breaks. In each, requests to both clusters go on, and none may fail.
func faults() []scenario {
	var out []scenario
	for _, f := range []scenario{
		{"the API server is gone for a while", apiServerGone},
		{"the API server is killed during a relist", apiServerKilledInRelist},
		{"etcd is restored to an older state", etcdRestored},
		{"the collector that leads is killed while objects are deleted", collectorKilled},
		{"too small a role", roleTooSmall},
		{"a NATS server is killed", func(w *world) { natsServerLost(w, true) }},
		{"a NATS server freezes", func(w *world) { natsServerLost(w, false) }},
		{"all of NATS is gone for a while", natsGone},
		{"the hub that decides freezes", hubFrozen},
		{"a replica of the hub loses its disk", hubWiped},
		{"the edge is killed", edgeKilled},
		{"hub and NATS are gone while pods roll", alone},
		{"a cluster is cut off", cutOff},
	} {
		out = append(out, scenario{f.name, func(w *world) {
			asked := []*load.Load{w.load(w.east, 50, steady(w.east)), w.load(w.west, 50, steady(w.west))}
			w.Attr("fault", "on clusters: "+f.name)
			w.begin(w.west)
			before := w.events()
			f.run(w)
			w.keeps(before)
			w.end(w.west)
			for _, l := range asked {
				l.Stop()
			}
		}})
	}
	return out
}

// events returns all events of the ledger, oldest first.
func (w *world) events() []string {
	w.Helper()
	return slices.Collect(strings.Lines(w.operator("history", "--all", "--export")))
}

// keeps fails the test unless the ledger still begins with the events. The counts are for make drill.
func (w *world) keeps(before []string) {
	w.Helper()
	now, lost := w.events(), 0
	for i, event := range before {
		if i >= len(now) || now[i] != event {
			lost++
		}
	}
	w.Attr("events_compared", strconv.Itoa(len(before)))
	w.Attr("events_lost", strconv.Itoa(lost))
	if lost > 0 || len(before) == 0 {
		w.Errorf("%d of %d events are lost", lost, len(before))
	}
}

// waited records for make drill how long a fault kept a change waiting.
func (w *world) waited(d time.Duration) {
	w.Attr("recovery_ms", strconv.FormatInt(d.Milliseconds(), 10))
}

// works changes a cluster's route there and back, and reports how long it took until the change was served.
func (w *world) works(m *member, after string) {
	w.Helper()
	begin := time.Now()
	w.change(m, "v1") // where a fault left the other
	w.served(m, changed(m, "v1"))
	w.change(m, "v2")
	took := w.served(m, changed(m, "v2"))
	w.waited(time.Since(begin))
	w.Logf("%s: a change in %s was served %s after it was accepted", after, m.name, took.Round(time.Millisecond))
	w.change(m, "v1")
	w.served(m, changed(m, "v1"))
}

// nap passes time in which a fault lasts; nothing is waited for.
func nap(d time.Duration) { <-time.After(d) }

// outage is how long a thing is gone.
func outage() time.Duration { return Count(10*time.Second, time.Minute) }

func apiServerGone(w *world) {
	m := w.west
	m.Kill(w, testbed.PartAPIServer)
	nap(time.Minute)
	m.Start(w, testbed.PartAPIServer)
	w.works(m, "API server back")
}

func apiServerKilledInRelist(w *world) {
	m := w.west
	// Enough objects that a list takes a while.
	const many = 300
	var objects []string
	for i := range many {
		objects = append(objects, m.mapping(fmt.Sprintf("many-%d", i), changed(m).Host, fmt.Sprintf("/many-%d/", i), "steady"))
	}
	m.Apply(w, objects...)
	w.served(m, load.Route{Name: "many", Host: changed(m).Host, Path: fmt.Sprintf("/many-%d/", many-1), Expect: []string{"steady"}})
	for range Count(1, 20) {
		m.Kill(w, testbed.PartAPIServer)
		m.Start(w, testbed.PartAPIServer) // the collector lists anew, and
		m.Kill(w, testbed.PartAPIServer)  // is cut short
		m.Start(w, testbed.PartAPIServer)
	}
	w.works(m, "API server killed during relists")
	for i := range many {
		if o := load.Get(w.target(m), load.Route{Host: changed(m).Host, Path: fmt.Sprintf("/many-%d/", i), Expect: []string{"steady"}}); o.Err != nil {
			w.Fatalf("many-%d was lost: %v", i, o.Err)
		}
	}
	m.Delete(w, objects...)
	w.eventually("so many deletes wait for approval, and let through", func() error {
		s, err := w.status(0)
		if err != nil {
			return err
		}
		for _, held := range s.PendingDeletions {
			if _, err := command(w.program, "approve", "--cluster", held.Cluster, "--reason", "meant", "--client", w.path("operator-lab", "client.yaml")); err != nil {
				return err
			}
		}
		for i := range many { // some may be gone before the others wait for approval
			if o := load.Get(w.target(m), load.Route{Host: changed(m).Host, Path: fmt.Sprintf("/many-%d/", i)}); o.Status != 404 {
				return fmt.Errorf("many-%d is %s", i, o.Answer())
			}
		}
		return nil
	})
}

func etcdRestored(w *world) {
	m := w.west
	older := m.Backup(w)
	w.works(m, "before")
	later := m.mapping("later", changed(m).Host, "/later/", "steady")
	m.Apply(w, later)
	w.served(m, load.Route{Name: "later", Host: changed(m).Host, Path: "/later/", Expect: []string{"steady"}})
	m.Restore(w, older)
	// What the cluster now holds is what is served: later never was.
	w.gone(m, load.Route{Name: "later", Host: changed(m).Host, Path: "/later/"})
	w.works(m, "etcd restored")
}

func collectorKilled(w *world) {
	m := w.west
	ghost := func(i int) string {
		return m.mapping(fmt.Sprintf("ghost-%d", i), changed(m).Host, fmt.Sprintf("/ghost-%d/", i), "steady")
	}
	route := func(i int) load.Route {
		return load.Route{Name: "ghost", Host: changed(m).Host, Path: fmt.Sprintf("/ghost-%d/", i), Expect: []string{"steady"}}
	}
	for range Count(2, 10) {
		m.Apply(w, ghost(0), ghost(1))
		w.served(m, route(1))
		leader := w.collectorLeader(m)
		m.SignalPod(w, leader, "collector", syscall.SIGKILL)
		m.Delete(w, ghost(0))
		w.waited(w.gone(m, route(0)))
		if o := load.Get(w.target(m), route(1)); o.Err != nil {
			w.Errorf("what was not deleted is gone: %v", o.Err)
		}
		m.Delete(w, ghost(1))
		w.gone(m, route(1))
	}
	w.works(m, "collector killed")
}

// collectorLeader returns the pod that holds the Lease.
func (w *world) collectorLeader(m *member) testbed.Pod {
	w.Helper()
	var found testbed.Pod
	w.eventually("a collector leads", func() error {
		o, err := m.Dynamic(w).Resource(schema.GroupVersionResource{Group: "coordination.k8s.io", Version: "v1", Resource: "leases"}).
			Namespace("chancery").Get(context.Background(), "chancery-collector", metav1.GetOptions{})
		if err != nil {
			return err
		}
		spec, _ := o.Object["spec"].(map[string]any)
		holder, _ := spec["holderIdentity"].(string)
		for _, p := range m.Pods(w, "chancery", "app=collector") {
			if strings.HasPrefix(holder, p.Name) {
				found = p
				return nil
			}
		}
		return fmt.Errorf("the Lease is held by %q", holder)
	})
	return found
}

func roleTooSmall(w *world) {
	m := w.west
	all := w.manifest(m, "rbac.yaml")
	small := strings.Replace(all, "resources: [services, namespaces]", "resources: [namespaces]", 1)
	if small == all {
		w.Fatal("rbac.yaml grants services in other words than this test knows")
	}
	m.Apply(w, small)
	defer m.Apply(w, all)
	w.restart(m, "chancery", "collector") // a watch that is open is not ended by a role
	w.eventually("status names the missing rule", func() error {
		s, err := w.status(0)
		if err != nil {
			return err
		}
		for _, cluster := range s.Clusters {
			if cluster.Cluster != m.name {
				continue
			}
			for _, f := range cluster.Findings {
				if strings.Contains(f.Message, "services") && strings.Contains(f.Message, "list") {
					w.Logf("status says: %s: %s", f.Where, f.Message)
					return nil
				}
			}
			return fmt.Errorf("it says %+v", cluster.Findings)
		}
		return errors.New("the cluster is not in it")
	})
	w.works(m, "role too small for Services") // other kinds go on
	m.Apply(w, all)
	w.eventually("the finding goes", func() error {
		s, err := w.status(0)
		if err != nil {
			return err
		}
		for _, cluster := range s.Clusters {
			if cluster.Cluster == m.name && len(cluster.Findings) > 0 {
				return fmt.Errorf("it says %+v", cluster.Findings)
			}
		}
		return nil
	})
}

// natsServerLost breaks each server in turn, so also those that the leader and the collector use.
func natsServerLost(w *world, kill bool) {
	for round := range Count(3, 12) {
		i := round % 3
		if kill {
			w.nats.Kill(i)
		} else {
			w.nats.Freeze(w, i)
		}
		w.works(w.west, "a server is lost")
		if kill {
			w.nats.Start(w, i)
		} else {
			w.nats.Unfreeze(w, i)
		}
		w.nats.Ready(w)
	}
	w.works(w.west, "all servers are back")
}

func natsGone(w *world) {
	for i := range 3 {
		w.nats.Kill(i)
	}
	w.change(w.west, "v2") // cannot be served now, and must not be lost
	nap(outage())
	w.nats.Start(w, 0, 1, 2)
	w.waited(w.served(w.west, changed(w.west, "v2")))
	w.nats.Ready(w)
	w.works(w.west, "NATS is back")
	w.equalRoots()
}

// decider returns the replica that decides, waiting for one among those that can be asked.
func (w *world) decider(except ...int) int {
	w.Helper()
	found := -1
	w.eventually("a replica decides", func() error {
		for i := range w.hubs {
			if len(except) > 0 && except[0] == i {
				continue
			}
			s, err := w.status(i)
			if err != nil {
				return err
			}
			for j, r := range replicas {
				if s.Decider == r.name && (len(except) == 0 || except[0] != j) {
					found = j
					return nil
				}
			}
			return fmt.Errorf("%s says that %q decides", replicas[i].name, s.Decider)
		}
		return errors.New("none was asked")
	})
	return found
}

func hubFrozen(w *world) {
	for range Count(1, 10) {
		old := w.decider()
		w.hubs[old].signal(w, syscall.SIGSTOP)
		begin := time.Now()
		now := w.decider(old)
		w.Logf("%s decides %s after %s froze", replicas[now].name, time.Since(begin).Round(time.Millisecond), replicas[old].name)
		w.works(w.west, "another replica decides")
		w.waited(time.Since(begin))
		w.hubs[old].signal(w, syscall.SIGCONT)
		w.works(w.west, "the frozen one unfrozen")
		w.eventually("the one that was frozen follows", func() error {
			s, err := w.status(old)
			if err == nil && (s.Deciding || s.Decider != replicas[now].name) {
				err = fmt.Errorf("it says that %q decides", s.Decider)
			}
			return err
		})
		w.equalRoots()
	}
}

// equalRoots waits until all replicas say the same root of the same size.
func (w *world) equalRoots() {
	w.Helper()
	w.eventually("the replicas hold the same ledger", func() error {
		s, err := w.status(0)
		if err != nil {
			return err
		}
		if len(s.Replicas) != len(replicas) {
			return fmt.Errorf("%d replicas are known", len(s.Replicas))
		}
		for _, r := range s.Replicas[1:] {
			if a := s.Replicas[0]; r.Size != a.Size || r.Root != a.Root || r.Size == 0 {
				return fmt.Errorf("%s has %d %s, %s has %d %s", a.Name, a.Size, a.Root, r.Name, r.Size, r.Root)
			}
		}
		return nil
	})
}

func hubWiped(w *world) {
	for i := range w.hubs {
		w.hubs[i].kill(w)
		must(w, os.RemoveAll(w.hubData(i)))
		w.works(w.west, replicas[i].name+" lost its disk")
		w.hubs[i].start(w)
		w.equalRoots()
		if i == 0 && Count(true, false) {
			break
		}
	}
	w.works(w.west, "it is back")
}

func edgeKilled(w *world) {
	m := w.west
	pod := m.WaitPods(w, "chancery", "app=edge", 1)[0]
	for range Count(3, 20) {
		m.SignalPod(w, pod, "edge", syscall.SIGKILL)
		w.works(m, "edge killed")
	}
}

// alone: with hub and NATS gone pods roll and certificates renew.
func alone(w *world) {
	m := w.west
	secured := load.Route{Name: "secured", Host: "secured.west.example.com", Path: "/", TLS: true, Fresh: true, Expect: []string{"steady"}}
	renew := func() int64 {
		cert, key, serial := w.trust.Issue(w, secured.Host, 24*time.Hour)
		m.Apply(w, tlsSecret("secured", cert, key))
		return serial
	}
	shown := func(serial int64) time.Duration {
		return w.eventually("the new certificate is shown", func() error {
			got, err := w.trust.Shown(w.target(m), secured.Host)
			if err == nil && got != serial {
				err = fmt.Errorf("certificate %d is shown, want %d", got, serial)
			}
			return err
		})
	}
	serial := renew()
	m.Apply(w, m.host("secured", secured.Host, "secured"), m.mapping("secured", secured.Host, "/", "steady"))
	w.served(m, secured)
	shown(serial)
	asked := w.load(m, 20, secured)

	for _, h := range w.hubs {
		h.signal(w, syscall.SIGSTOP)
	}
	for i := range 3 {
		w.nats.Freeze(w, i)
	}
	before := m.WaitPods(w, "default", "app=steady", 2)
	w.restart(m, "default", "steady")
	w.Logf("alone: a new certificate was shown after %s", shown(renew()).Round(time.Millisecond))
	w.eventually("the old pods are gone", func() error {
		for _, p := range m.Pods(w, "default", "app=steady") {
			if p.Name == before[0].Name || p.Name == before[1].Name {
				return fmt.Errorf("%s is there", p.Name)
			}
		}
		return nil
	})
	m.WaitPods(w, "default", "app=steady", 2)
	asked.More(50)
	for i := range 3 {
		w.nats.Unfreeze(w, i)
	}
	for _, h := range w.hubs {
		h.signal(w, syscall.SIGCONT)
	}
	w.nats.Ready(w)
	w.works(m, "hub and NATS back")
	asked.Stop()
	m.Delete(w, m.mapping("secured", "", "", ""), m.host("secured", "", ""), tlsSecret("secured", nil, nil))
}

func cutOff(w *world) {
	m := w.west
	w.lab.CutOff(w, m.Number)
	w.change(m, "v2")
	w.eventually("status tells of the cluster and its Envoy", func() error {
		s, err := w.status(0)
		silent := func(c httpapi.Cluster) bool { return c.Cluster == m.name && !c.Silent.IsZero() }
		if err == nil && (s.InSync || s.Missing == 0 || !slices.ContainsFunc(s.Clusters, silent)) {
			err = fmt.Errorf("%s %+v", s.Sentence, s.Clusters)
		}
		return err
	})
	nap(Count(0, time.Minute))
	w.lab.HealAll(w, m.Number)
	w.waited(w.served(m, changed(m, "v2")))
	w.works(m, "cut healed")
}

// whole waits until everything is as a test may expect it.
func (w *world) whole() {
	w.Helper()
	w.nats.Ready(w)
	for _, m := range w.members() {
		w.ready(m)
	}
	w.eventually("the install is in sync", func() error {
		s, err := w.status(0)
		if err == nil && !s.InSync {
			err = errors.New(s.Sentence)
		}
		return err
	})
}
