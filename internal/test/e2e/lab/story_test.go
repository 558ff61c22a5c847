package lab_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/yaml"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/test/e2e/load"
)

// stories are of changes that are taken back.
func stories() []scenario {
	return []scenario{
		{"rollback of what a GitOps controller applies again and again", rollbackStory},
		{"rollback of a Host that was deleted by accident", deletedHost},
	}
}

// applyAs applies a Mapping by server-side apply, as a GitOps controller does.
func (m *member) applyAs(w *world, manager, document string) {
	w.Helper()
	var object unstructured.Unstructured
	must(w, yaml.Unmarshal([]byte(document), &object.Object))
	gv, err := schema.ParseGroupVersion(object.GetAPIVersion())
	must(w, err)
	_, err = m.Dynamic(w).Resource(gv.WithResource("mappings")).Namespace(object.GetNamespace()).
		Apply(context.Background(), object.GetName(), &object, metav1.ApplyOptions{FieldManager: manager, Force: true})
	must(w, err)
}

// commit stamps a document as the controller does.
func commit(document, commit string) string {
	return strings.Replace(document, ", namespace: default}", fmt.Sprintf(", namespace: default, labels: {app: shop}, annotations: {example.com/commit: '%s'}}", commit), 1)
}

// operator runs a command of an operator.
func (w *world) operator(args ...string) string {
	w.Helper()
	out, err := command(append(append([]string{w.program}, args...), "--client", w.path("operator-lab", "client.yaml"))...)
	must(w, err)
	return out
}

// holds returns the holds in force.
func (w *world) holds() []httpapi.Hold {
	w.Helper()
	var l httpapi.List[httpapi.Hold]
	must(w, json.Unmarshal([]byte(w.operator("hold", "ls", "-o", "json")), &l))
	return l.Items
}

// noHolds waits until nothing is held any more.
func (w *world) noHolds() {
	w.Helper()
	w.eventually("nothing is held", func() error {
		if held := w.holds(); len(held) > 0 {
			return fmt.Errorf("held: %+v", held)
		}
		return nil
	})
}

func rollbackStory(w *world) {
	m := w.east
	const manager = "argocd-application-controller"
	mapping := func(service, sha string, more ...string) string {
		return commit(m.mapping("changed", changed(m).Host, "/x/", service, more...), sha)
	}
	m.Apply(w, m.host("changed", changed(m).Host, ""))
	m.applyAs(w, manager, mapping("v1", "c1"))
	w.served(m, changed(m, "v1"))
	noise := load.Route{Name: "noise", Host: steadyHost(m), Path: "/noise/", Expect: []string{"steady"}}
	edits := 0
	edit := func() {
		edits++
		m.applyAs(w, "team-b", m.mapping("noise", noise.Host, noise.Path, "steady", fmt.Sprintf("rewrite: /count/%d/", edits)))
	}
	edited := func() {
		w.eventually("the last edit is served", func() error {
			if o := load.Get(w.target(m), noise); o.Err != nil || o.Path != fmt.Sprintf("/count/%d/", edits) {
				return fmt.Errorf("edit %d: %s %s", edits, o.Answer(), o.Path)
			}
			return nil
		})
	}
	edit()
	edited()
	here, there := w.load(m, 50, steady(m), noise), w.load(w.west, 50, steady(w.west))

	m.applyAs(w, manager, mapping("v2", "c2"))
	w.served(m, changed(m, "v2"))
	began := time.Now()
	w.operator("rollback", "mapping/changed", "--yes", "--reason", "5xx spike")
	w.served(m, changed(m, "v1"))
	w.Logf("the rollback was in effect after %s", time.Since(began).Round(time.Millisecond))
	held := w.holds()
	if len(held) != 1 || held[0].Kind != "object" || held[0].Reason != "5xx spike" {
		w.Fatalf("holds: %+v", held)
	}

	// It stays, against every sync of the controller.
	asked := w.load(m, 50, changed(m, "v1"))
	for i := range Count(10, 60) {
		m.applyAs(w, manager, mapping("v2", fmt.Sprintf("d%d", i)))
		for range 10 {
			edit()
		}
		here.More(10)
	}
	edited()
	m.applyAs(w, manager, mapping("v2", "e1", "timeout_ms: 7000"))
	edit()
	edited()
	asked.More(50)
	asked.Stop()
	if held = w.holds(); len(held) != 1 || held[0].Held != 1 {
		w.Errorf("in the end the holds are %+v", held)
	}
	w.eventually("an ObjectReport names the hold", func() error {
		list, err := m.Dynamic(w).Resource(schema.GroupVersionResource{Group: "chancery.dev", Version: "v1alpha1", Resource: "objectreports"}).
			Namespace("default").List(context.Background(), metav1.ListOptions{})
		if err != nil {
			return err
		}
		for _, o := range list.Items {
			if text := fmt.Sprint(o.Object); strings.Contains(text, "changed") && strings.Contains(text, held[0].ID) && strings.Contains(text, "5xx spike") {
				return nil
			}
		}
		return fmt.Errorf("none of %d reports does", len(list.Items))
	})

	m.applyAs(w, manager, mapping("steady", "f1"))
	w.served(m, changed(m, "steady"))
	w.noHolds()
	here.Stop()
	there.Stop()
	told := w.operator("history", "--limit", "1000", "-o", "wide")
	for _, text := range []string{held[0].ID + ": hold of", `"5xx spike"`, "ended: edited", manager} {
		if !strings.Contains(told, text) {
			w.Errorf("history does not say %q:\n%s", text, told)
		}
	}
	m.Delete(w, m.mapping("noise", "", "", ""))
	w.end(m)
}

func deletedHost(w *world) {
	m := w.west // it stores v2
	own := load.Route{Name: "own", Host: "own.west.example.com", Path: "/", Expect: []string{"v1"}}
	host, mapping := m.host("own", own.Host, ""), m.mapping("own", own.Host, "/", "v1")
	m.Apply(w, host, mapping)
	w.served(m, own)
	others := w.load(m, 50, steady(m))
	m.Delete(w, host)
	w.gone(m, own)
	w.operator("rollback", "west:host/default/own", "--yes", "--consent", "--reason", "it was an accident")
	w.Logf("it was back after %s", w.served(m, own).Round(time.Millisecond))
	asked := w.load(m, 50, own)
	m.Apply(w, host)
	w.noHolds()
	asked.More(20)
	asked.Stop()
	others.Stop()
	m.Delete(w, host, mapping)
	w.gone(m, own)
}
