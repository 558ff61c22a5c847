package history_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/ledger"
)

func put(pos ledger.Position, who, uid, metadata, spec string) history.Version {
	data := fmt.Sprintf(`{"apiVersion":"v1","kind":"Mapping","metadata":{"name":"web"%s},"spec":%s}`, metadata, spec)
	return history.Version{Position: pos, Event: ledger.Event{Type: ledger.ObjectPut, Actor: ledger.Actor{Name: who}, UID: uid, Data: json.RawMessage(data)}}
}

func TestBlame(t *testing.T) {
	commit := func(s string) string { return `,"annotations":{"example.com/git-commit":"` + s + `"}` }
	versions := []history.Version{
		put(1, "ann", "a", commit("c1"), `{"prefix":"/a/","timeout_ms":1,"labels":{"a.b":"x"},"hosts":["one"]}`),
		put(3, "bob", "a", commit("c2"), `{"prefix":"/a/","timeout_ms":2,"labels":{"a.b":"x"},"hosts":["one"]}`),
		put(5, "cat", "a", commit("c3"), `{"prefix":"/a/","timeout_ms":1,"labels":{"a.b":"x"},"hosts":["one","two"]}`),
	}
	type line struct {
		Path, By, Git string
		Position      ledger.Position
	}
	blame := func(versions ...history.Version) (out []line) {
		t.Helper()
		lines, err := history.Blame(versions)
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range lines {
			out = append(out, line{l.Path, l.By, l.Revision, l.Position})
		}
		return out
	}
	want := []line{
		{"metadata.annotations[example.com/git-commit]", "cat", "c3", 5},
		{"spec.hosts", "cat", "c3", 5},
		{"spec.labels[a.b]", "ann", "c1", 1},
		{"spec.prefix", "ann", "c1", 1},
		{"spec.timeout_ms", "cat", "c3", 5},
	}
	if diff := cmp.Diff(want, blame(versions...)); diff != "" {
		t.Error(diff)
	}
	gone := history.Version{Position: 6, Event: ledger.Event{Type: ledger.ObjectDelete, UID: "a"}}
	if got := blame(append(versions, gone)...); got != nil {
		t.Errorf("a deleted object has %v", got)
	}
	// What is made anew owes nothing to what was there before.
	for _, again := range [][]history.Version{append(versions, gone, put(7, "dan", "b", "", `{"prefix":"/a/"}`)), append(versions, put(7, "dan", "b", "", `{"prefix":"/a/"}`))} {
		if diff := cmp.Diff([]line{{"spec.prefix", "dan", "", 7}}, blame(again...)); diff != "" {
			t.Error(diff)
		}
	}
}

// TestBlameAfterWhatIsNotKept: a version without its payload may have set what
// the next one has.
func TestBlameAfterWhatIsNotKept(t *testing.T) {
	gone := put(2, "bob", "a", "", `{}`)
	gone.Event.Data = nil
	lines, err := history.Blame([]history.Version{
		put(1, "ann", "a", "", `{"prefix":"/a/"}`), gone, put(3, "cat", "a", "", `{"prefix":"/a/","timeout_ms":1}`), put(4, "dan", "a", "", `{"prefix":"/b/","timeout_ms":1}`),
	})
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]bool{}
	for _, l := range lines {
		got[fmt.Sprintf("%s %d %s", l.Path, l.Position, l.By)] = l.Earlier
	}
	if diff := cmp.Diff(map[string]bool{"spec.prefix 4 dan": false, "spec.timeout_ms 3 cat": true}, got); diff != "" {
		t.Error(diff)
	}
}

// TestBlameNamesWhoSetIt: the value of every field is in the version that is
// named, and in all that followed.
func TestBlameNamesWhoSetIt(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var versions []history.Version
		for i := range rapid.IntRange(1, 12).Draw(t, "versions") {
			spec := map[string]any{}
			for _, f := range []string{"a", "b", "c"} {
				if v := rapid.IntRange(0, 3).Draw(t, f); v > 0 {
					spec[f] = map[string]int{"v": v}
				}
			}
			b, err := json.Marshal(spec)
			if err != nil {
				t.Fatal(err)
			}
			versions = append(versions, put(ledger.Position(i+1), "x", "a", "", string(b)))
		}
		lines, err := history.Blame(versions)
		if err != nil {
			t.Fatal(err)
		}
		value := func(v history.Version, f string) string {
			var o struct {
				Spec map[string]map[string]int
			}
			if err := json.Unmarshal(v.Event.Data, &o); err != nil {
				t.Fatal(err)
			}
			return fmt.Sprint(o.Spec[f]["v"])
		}
		for _, l := range lines {
			f := string(l.Path[len("spec.")])
			for i := int(l.Position); i <= len(versions); i++ {
				if got := value(versions[i-1], f); got != string(l.Value) {
					t.Fatalf("%s is %s since %d, but %s in %d", l.Path, l.Value, l.Position, got, i)
				}
			}
			if l.Position > 1 && value(versions[l.Position-2], f) == string(l.Value) {
				t.Fatalf("%s had its value before %d", l.Path, l.Position)
			}
		}
	})
}

func TestAppliable(t *testing.T) {
	k := key("Mapping", "web")
	raw := []byte(`{"apiVersion":"v1","kind":"Mapping","metadata":{"name":"web","uid":"u","resourceVersion":"7","generation":3,"annotations":{"a":"b"}},"spec":{"x":1},"status":{"y":2}}`)
	got, ok := history.Appliable(k, raw)
	if want := `{"apiVersion":"v1","kind":"Mapping","metadata":{"annotations":{"a":"b"},"name":"web"},"spec":{"x":1}}`; !ok || string(got) != want {
		t.Errorf("got %s", got)
	}
	if _, ok := history.Appliable(key("Secret", "cert"), raw); ok {
		t.Error("a Secret can be applied")
	}
	if _, ok := history.Appliable(k, nil); ok {
		t.Error("nothing can be applied")
	}
}

func TestBlameInListsWithKeys(t *testing.T) {
	const root = `{"path":"/","pathType":"Prefix","backend":{"service":{"name":"web"}}}`
	var versions []history.Version
	for i, paths := range []string{root, `{"path":"/docs"},` + root} {
		versions = append(versions, history.Version{Position: ledger.Position(i + 1), Event: ledger.Event{
			Type: ledger.ObjectPut, Object: ledger.ObjectKey{Group: "networking.k8s.io", Kind: "Ingress"},
			Data: []byte(`{"spec":{"rules":[{"host":"r.test","http":{"paths":[` + paths + `]}}]}}`),
		}})
	}
	lines, err := history.Blame(versions)
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]ledger.Position{}
	for _, l := range lines {
		got[l.Path+" "+string(l.Value)] = l.Position
	}
	if got[`spec.rules[r.test].http.paths[/].backend.service.name "web"`] != 1 || got[`spec.rules[r.test].http.paths[/docs].path "/docs"`] != 2 {
		t.Errorf("blamed %v", got)
	}
}

func TestBlameKnowsARuleByItsMatches(t *testing.T) {
	rule := func(path, backend string) string {
		return fmt.Sprintf(`{"matches":[{"path":{"value":%q}}],"backendRefs":[{"name":%q}]}`, path, backend)
	}
	versions := []history.Version{
		put(1, "ann", "a", "", `{"rules":[`+rule("/a", "one")+`]}`),
		put(2, "bob", "a", "", `{"rules":[`+rule("/b", "one")+`,`+rule("/a", "one")+`]}`),
		put(3, "cat", "a", "", `{"rules":[`+rule("/b", "one")+`,`+rule("/c", "one")+`]}`),
	}
	for i := range versions {
		versions[i].Event.Object = ledger.ObjectKey{Group: "gateway.networking.k8s.io", Kind: "HTTPRoute"}
	}
	lines, err := history.Blame(versions)
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, l := range lines {
		got[l.Path] = l.By
	}
	want := map[string]string{
		"spec.rules[/b].matches": "bob", "spec.rules[/b].backendRefs[one].name": "bob",
		"spec.rules[/c].matches": "cat", "spec.rules[/c].backendRefs[one].name": "ann",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
