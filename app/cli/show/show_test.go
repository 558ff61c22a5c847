package show_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/app/cli/show"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/projector/message"
)

var update = flag.Bool("update", false, "write the golden files")

var now = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// hostile is a name that would clear a screen, go back, and turn around.
const hostile = "we\x1b[2Jb\r\nOK\u202eevil\u009b31m\xff\t生命"

const digest = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

func listOf[T any](items ...T) httpapi.List[T] {
	return httpapi.List[T]{Items: items, Position: 42, Now: now}
}

func status() httpapi.Status {
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	return httpapi.Status{
		Fleet: "default", Now: now, Sentence: "1 of 2 Envoys serve r4 (12s old): 1 behind, 1 hold, 1 pending deletion.", State: httpapi.Behind,
		Target: &httpapi.Target{Revision: 4, Generation: 7}, Errors: 2, Warnings: 1,
		Clusters: []httpapi.Cluster{
			{Cluster: "east", Source: "dir:east", Objects: 12, Epoch: 3, Synced: 40, Last: ago(3 * time.Second)},
			{Cluster: "west", Objects: 7, Epoch: 1, Synced: 9, Last: ago(3 * time.Hour), Problem: "the sync that ended at event 9 says 7 objects, 6 were recorded"},
			{Cluster: "north", Source: "dir:north"},
		},
		Edges: []httpapi.Edge{
			{Name: "edge-1", Ring: "default", State: httpapi.Held, Revision: 4, Generation: 7, Fingerprint: digest, Seen: ago(time.Second), Envoys: []httpapi.Envoy{{Node: "a", Answer: "served", Generation: 7}}},
			{Name: "edge-2", Ring: "default", State: httpapi.Rejected, Revision: 4, Generation: 7, Fingerprint: digest, Seen: ago(time.Second), Note: hostile, Envoys: []httpapi.Envoy{
				{Node: "b", Answer: "nacked", Generation: 7, Type: "routes", Resources: []string{"x"}, Message: "bad regex"},
			}},
			{Name: "edge-3", Ring: "default", State: httpapi.Offline, Seen: ago(72 * time.Hour), Problems: []string{"no certificate", "other"}},
		},
		Holds:            []httpapi.Hold{hold()},
		PendingDeletions: []httpapi.PendingDeletion{{Cluster: "east", Count: 1, Objects: []string{"east:Listener.getambassador.io/default/http"}, Message: "east deleted east:Listener.getambassador.io/default/http; still served until that is approved", Next: &httpapi.Action{Do: httpapi.DoApproveDeletions, Cluster: "east"}}},
		Objects:          map[string]int{"accepted": 18, "rejected": 1, "ignored": 3}, Ignored: map[string]int{"of " + hostile: 2, "of another": 1}, Notes: []httpapi.Note{{Text: "no Envoy validates revisions"}},
	}
}

func hold() httpapi.Hold {
	return httpapi.Hold{ID: "h1", Kind: "pin", Fleet: "default", Revision: 4, From: 5, Fingerprint: digest, Position: 41, At: now.Add(-90 * time.Second), By: "alice", BySource: "operator", Reason: hostile, Ends: "It ends with: chancery hold release h1"}
}

// parentRef is the beginning of a value that is too long to be shown whole.
const parentRef = `[{"group":"gateway.networking.k8s.io","kind":"Gateway","name":"public","namespace":`

func objectHold() httpapi.Hold {
	return httpapi.Hold{
		ID: "h2", Kind: "object", Fleet: "default", Revision: 3, ToPosition: 30, From: 5, Position: 44, At: now.Add(-90 * time.Second), By: "alice", BySource: "operator", Reason: "5xx",
		Until: now.Add(3 * time.Hour), Count: 4, Held: 2, More: 1, Ends: "It ends by itself.",
		Objects: []httpapi.HeldObject{
			{Object: object().Key, What: "changed", State: "held", Serving: digest, ServingPosition: 12, Fields: []httpapi.FieldChange{{Path: "spec." + hostile, Bad: json.RawMessage(`"` + "we\u009bb" + `"`)}, {Path: "spec.gone"}}},
			{Object: "east:Host/default/new", What: "created", State: "held"},
			{Object: "east:Host/default/gone", What: "deleted", State: "trial", Serving: digest, ServingPosition: 11, Refused: hostile},
			{Object: "east:Mapping/default/mended", What: "changed", State: "ended", Cause: "edited"},
			{Object: "east:Mapping/default/twice", What: "changed", State: "held", Instead: "h3", Fields: []httpapi.FieldChange{{Path: "spec.long", BadDigest: digest}}},
		},
	}
}

func freeze() httpapi.Hold {
	return httpapi.Hold{ID: "h3", Kind: "freeze", Fleet: "default", Cluster: "east", Namespace: hostile, ToPosition: 40, Position: 41, At: now.Add(-time.Hour), By: "bob", Held: 7}
}

func rollbackPlan() httpapi.RollbackPreview {
	key := func(kind, name string) ledger.ObjectKey {
		return ledger.ObjectKey{Cluster: "east", Kind: kind, Namespace: "default", Name: name}
	}
	changed := key("Mapping", hostile)
	changed.Group = "getambassador.io"
	var serving ledger.Digest
	if err := serving.UnmarshalText([]byte(digest)); err != nil {
		panic(err)
	}
	p := httpapi.RollbackPreview{Compared: true}
	p.RollbackPlan = command.RollbackPlan{
		Fleet: "default", Digest: digest, From: 5, To: 3, Position: 30, ToAt: now.Add(-time.Hour), Until: now.Add(time.Hour),
		Before: projector.Fingerprint(serving), After: projector.Fingerprint{1}, Edges: 1, Envoys: 2,
		Objects: []command.PlannedObject{
			{Object: changed, What: "changed", Serving: serving, ServingPosition: 12, Position: 31, At: now, By: "alice", BySource: "managed-fields", Fields: []projector.Field{
				{Path: "spec.timeout_ms", Bad: json.RawMessage("300"), Good: json.RawMessage("3000")},
				{Path: "spec.parentRefs", Bad: json.RawMessage(parentRef + `"shop"}]`), Good: json.RawMessage(parentRef + `"infra"}]`)},
				{Path: "spec." + hostile, Bad: json.RawMessage(`"` + strings.Repeat("x", 200) + "\u009b" + `"`)},
			}},
			{Object: key("Mapping", "new"), What: "created", Position: 32, At: now},
			{Object: key("Host", "gone"), What: "deleted", Serving: serving, ServingPosition: 9, Position: 33, At: now},
		},
		Missing: []message.Text{"Secret default/tls of east, which Host default/gone needs"},
		Exposes: []command.Exposure{{Object: ledger.ObjectKey{Cluster: "east", Kind: "Host", Namespace: "default", Name: "gone"}, What: "is served again"}},
		Loses:   "there would be 2 routes instead of 20", More: 3,
		Notes: []message.Text{"a note of " + hostile},
	}
	p.Effect = []explain.ObjectDifference{
		{Object: changed.String(), Parts: []explain.Difference{{Kind: explain.RoutePart, Change: explain.Changed, Name: "prefix / to web", On: "* of table", Details: []message.Text{"timeout 300ms → timeout 3s"}}}},
		{Parts: []explain.Difference{{Kind: explain.SecretPart, Change: explain.Added, Name: hostile}}, More: 2},
	}
	p.Problems = []httpapi.Finding{{Code: "CHY1003", Severity: "error", Object: "east:Host/default/gone", Path: "spec.tlsSecret", Message: "there is no Secret"}}
	for i := range 30 {
		p.Objects[0].Fields = append(p.Objects[0].Fields, projector.Field{Path: fmt.Sprintf("spec.f%d", i), Good: json.RawMessage("true")})
	}
	return p
}

func object() httpapi.Object {
	return httpapi.Object{
		Cluster: "east", Group: "getambassador.io", Kind: "Mapping", Namespace: "default", Name: hostile, Key: "east:Mapping.getambassador.io/default/" + hostile,
		State: "rejected", Digest: digest, Serving: strings.Replace(digest, "0", "f", 1), Position: 12, At: now.Add(-time.Hour), By: "alice", BySource: "file",
		Findings: []httpapi.Finding{
			{Code: "CHY0007", Severity: "info", Path: "spec.x", Message: "has no effect"},
			{Code: "CHY0002", Severity: "error", Path: "spec.prefix", Message: "wants a string, has " + hostile, Other: "east:Host/default/all", Remedy: "correct the field"},
		},
		Canonical: json.RawMessage(`{"metadata":{"name":"we\u001b[2Jb` + "\u009b" + `"}}`),
	}
}

// TestGolden writes every view in the formats for people.
func TestGolden(t *testing.T) {
	finding := object().Findings[1]
	finding.Object = object().Key
	event := httpapi.Event{Position: 9, Time: now, Cluster: "east", Type: "put", Object: "east:Mapping.getambassador.io/default/" + hostile, By: "alice", BySource: "file", Digest: digest, Summary: "changed", ID: "east/1/a/4"}
	decision := httpapi.Event{Position: 10, Time: now, Cluster: "_install", Type: "hold", Scope: "default", By: "bob", BySource: "operator", Summary: "h1: pin of fleet default to r4 (was r5)", Reason: hostile, ID: "_install/1/a/4"}
	views := []struct {
		name  string
		write func(*bytes.Buffer, show.Options) error
	}{
		{"status", func(b *bytes.Buffer, o show.Options) error {
			return show.Status(b, status(), httpapi.List[httpapi.Route]{}, o)
		}},
		{"objects", func(b *bytes.Buffer, o show.Options) error {
			return show.Objects(b, listOf(object(), httpapi.Object{Cluster: "west", Kind: "Secret", Name: strings.Repeat("long", 40), State: "accepted", At: now}, httpapi.Object{Cluster: "west", Kind: "HTTPRoute", Name: "web", State: "ignored", Why: "of " + hostile, At: now}), o)
		}},
		{"object", func(b *bytes.Buffer, o show.Options) error { return show.Object(b, object(), o) }},
		{"object-held", func(b *bytes.Buffer, o show.Options) error {
			it := object()
			it.State, it.Findings = "held", nil
			it.Hold = &httpapi.ObjectHold{ID: "h2", Kind: "object", By: "alice", BySource: "operator", At: now, Reason: "5xx " + hostile, Refused: hostile, Ends: "It ends with: chancery hold release h2"}
			return show.Object(b, it, o)
		}},
		{"object-deleted", func(b *bytes.Buffer, o show.Options) error {
			it := object()
			it.State, it.Findings, it.Deleted, it.Digest, it.Position = "held", nil, true, "", 0
			it.Hold = &httpapi.ObjectHold{ID: "h2", Kind: "object", By: "alice", At: now, Trial: true, Ends: "It ends by itself."}
			return show.Object(b, it, o)
		}},
		{"findings", func(b *bytes.Buffer, o show.Options) error {
			return show.Findings(b, listOf(finding, httpapi.Finding{Severity: "error", Object: "east:web.yaml", Message: "is not YAML"}), o)
		}},
		{"edges", func(b *bytes.Buffer, o show.Options) error { return show.Edges(b, listOf(status().Edges...), o) }},
		{"clusters", func(b *bytes.Buffer, o show.Options) error { return show.Clusters(b, listOf(status().Clusters...), o) }},
		{"holds", func(b *bytes.Buffer, o show.Options) error {
			return show.Holds(b, listOf(hold(), objectHold(), freeze()), o)
		}},
		{"holds-pinned-twice", func(b *bytes.Buffer, o show.Options) error {
			second := hold()
			second.ID = "h9"
			return show.Holds(b, listOf(hold(), second), o)
		}},
		{"blame-held", func(b *bytes.Buffer, o show.Options) error {
			return show.Blame(b, httpapi.Blame{
				Object: "east:Mapping.getambassador.io/shop/w", Position: 523, Served: 506,
				Hold:  &httpapi.ObjectHold{ID: "h1", Kind: "object", By: "alice", BySource: "operator", Reason: hostile},
				Lines: []history.Line{{Path: "spec.timeout_ms", Value: []byte("3000"), Position: 506, At: now, By: "argocd", BySource: "managed-fields", Revision: strings.Repeat("a1", 20)}},
			}, o)
		}},
		{"hold-object", func(b *bytes.Buffer, o show.Options) error { return show.Hold(b, objectHold(), o) }},
		{"hold-freeze", func(b *bytes.Buffer, o show.Options) error { return show.Hold(b, freeze(), o) }},
		{"rollback-plan", func(b *bytes.Buffer, o show.Options) error { return show.RollbackPlan(b, rollbackPlan(), o) }},
		{"rollback-plan-empty", func(b *bytes.Buffer, o show.Options) error {
			return show.RollbackPlan(b, httpapi.RollbackPreview{RollbackPlan: command.RollbackPlan{Fleet: "default", Position: 9}}, o)
		}},
		{"hold", func(b *bytes.Buffer, o show.Options) error { return show.Hold(b, hold(), o) }},
		{"revisions", func(b *bytes.Buffer, o show.Options) error {
			return show.Revisions(b, listOf(
				httpapi.Revision{Revision: 5, Position: 30, At: now, Fingerprint: digest, Build: "v1", Routes: 12, Listeners: 2, State: "refused", Message: hostile},
				httpapi.Revision{Revision: 4, Position: 20, At: now.Add(-time.Hour), Fingerprint: digest, Build: "v1", Routes: 11, Listeners: 2, State: "promoted", Target: true, Validator: "1.37.2"}), o)
		}},
		{"revision", func(b *bytes.Buffer, o show.Options) error {
			return show.Revision(b, httpapi.Revision{Revision: 4, Fleet: "default", Position: 20, Event: 21, At: now, Fingerprint: digest, Build: "v1", Routes: 11, Listeners: 2, State: "promoted", Target: true, Overrides: []httpapi.Override{
				{Object: object().Key, Reason: "rejected", Position: 7, Digest: digest}, {Object: "east:Mapping/shop/new", Reason: "held", By: "h1"},
			}}, o)
		}},
		{"resources", func(b *bytes.Buffer, o show.Options) error {
			return show.Resources(b, listOf(httpapi.Resource{Type: "routes", Name: hostile, Version: digest, Bytes: 812, Sources: []string{"east:Mapping/default/web", "east:Host/default/all"}}), o)
		}},
		{"resource", func(b *bytes.Buffer, o show.Options) error {
			return show.Resources(b, listOf(httpapi.Resource{Type: "routes", Name: "x", Version: digest, Body: json.RawMessage(`{"name":"x"}`)}), o)
		}},
		{"history", func(b *bytes.Buffer, o show.Options) error { return show.History(b, listOf(decision, event), o) }},
		{"event-line", func(b *bytes.Buffer, o show.Options) error { return show.EventLine(b, decision, o) }},
		{"rollback-plan-pin", func(b *bytes.Buffer, o show.Options) error {
			p := rollbackPlan()
			p.Pin = true
			return show.RollbackPlan(b, p, o)
		}},
		{"rollback-plan-held", func(b *bytes.Buffer, o show.Options) error {
			p := rollbackPlan()
			p.Held = []command.HeldBack{{Object: ledger.ObjectKey{Cluster: "east", Group: "getambassador.io", Kind: "Mapping", Namespace: "default", Name: hostile}, Hold: "h2"}}
			return show.RollbackPlan(b, p, o)
		}},
		{"answer", func(b *bytes.Buffer, o show.Options) error {
			return show.Answer(b, command.Answer{Position: 42, Hold: "h1", Message: "fleet default is pinned to r4"}, o)
		}},
		{"verified", func(b *bytes.Buffer, o show.Options) error {
			return show.Verified(b, httpapi.Verified{OK: true, Position: 42, Size: 42, Root: digest, Install: "abc", Checkpoint: 40}, o)
		}},
		{"damaged", func(b *bytes.Buffer, o show.Options) error {
			return show.Verified(b, httpapi.Verified{BadPosition: 5, Message: "ledger file x is damaged at 5"}, o)
		}},
	}
	for _, v := range views {
		t.Run(v.name, func(t *testing.T) {
			var all bytes.Buffer
			for _, f := range show.Formats {
				var b bytes.Buffer
				if err := v.write(&b, show.Options{Format: f}); err != nil {
					t.Fatal(err)
				}
				printable(t, f, b.String())
				switch f {
				case show.JSON:
					versioned(t, b.Bytes())
					continue
				case show.YAML:
					if !strings.Contains(b.String(), "apiVersion: "+show.APIVersion) {
						t.Errorf("no version in %s", b.String())
					}
					continue
				default:
				}
				all.WriteString("== " + string(f) + "\n" + b.String())
			}
			golden(t, filepath.Join("testdata", v.name+".golden"), all.Bytes())
		})
	}
}

// printable fails when anything in the text could act on a terminal.
func printable(t *testing.T, f show.Format, s string) {
	t.Helper()
	for i, r := range s {
		if r != '\n' && (unicode.IsControl(r) || f != show.JSON && f != show.YAML && !unicode.IsGraphic(r)) {
			t.Errorf("%s: %q at %d in %q", f, r, i, s)
			return
		}
	}
}

func versioned(t *testing.T, b []byte) {
	t.Helper()
	var head struct{ APIVersion, Kind string }
	if err := json.Unmarshal(b, &head); err != nil || head.APIVersion != show.APIVersion || head.Kind == "" {
		t.Errorf("%v in %s", err, b)
	}
}

func golden(t *testing.T, path string, got []byte) {
	t.Helper()
	if *update {
		if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, got, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(string(want), string(got)); d != "" {
		t.Errorf("%s (-want +got), -update writes it:\n%s", path, d)
	}
}

func TestColour(t *testing.T) {
	var plain, coloured bytes.Buffer
	o := show.Options{Format: show.Tables}
	if err := show.Status(&plain, status(), httpapi.List[httpapi.Route]{}, o); err != nil {
		t.Fatal(err)
	}
	o.Colour = true
	if err := show.Status(&coloured, status(), httpapi.List[httpapi.Route]{}, o); err != nil {
		t.Fatal(err)
	}
	stripped := coloured.String()
	for _, code := range []string{"\x1b[31m", "\x1b[32m", "\x1b[33m", "\x1b[0m"} {
		stripped = strings.ReplaceAll(stripped, code, "")
	}
	if stripped == coloured.String() || stripped != plain.String() {
		t.Error("colour changes more than colours")
	}
}

func TestEmpty(t *testing.T) {
	var out, talk bytes.Buffer
	if err := show.Objects(&out, listOf[httpapi.Object](), show.Options{Format: show.Tables, Talk: &talk}); err != nil {
		t.Fatal(err)
	}
	if out.Len() > 0 || talk.String() != "No objects match.\n" {
		t.Errorf("out %q, talk %q", out.String(), talk.String())
	}
}

func FuzzClean(f *testing.F) {
	f.Add(hostile)
	f.Add("plain")
	f.Fuzz(func(t *testing.T, s string) {
		c := show.Clean(s)
		for _, r := range c {
			if !unicode.IsGraphic(r) {
				t.Errorf("%q has %q left in %q", s, r, c)
			}
		}
		if show.Clean(c) != c {
			t.Errorf("%q is cleaned twice", s)
		}
	})
}
