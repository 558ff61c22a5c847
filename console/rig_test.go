package console_test

import (
	"context"
	"encoding/json"
	"errors"
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-dev/chancery/console"
	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/snapshots"
)

const patience = 5 * time.Minute

var (
	operator = person("olga", httpapi.RightOperate, httpapi.Everywhere)
	viewer   = person("victor", httpapi.RightView, httpapi.Everywhere)
)

func person(name string, right httpapi.Right, scope federation.Scope) httpapi.Caller {
	return httpapi.Caller{Name: name, Source: "oidc", Grants: httpapi.Grants{}.Add(right, scope)}
}

// A rig is a real hub with its API. It plays the stream, the cluster east, and an edge that serves every target at once.
type rig struct {
	testing.TB
	api   *httpapi.API
	store *boltstore.Store
	hub   *hub.Hub

	sent   uint64 // events of the cluster
	author string
	items  map[ledger.ObjectKey]ledger.Digest

	mu     sync.Mutex // guards what follows
	stream ledgertest.Stream
	edge   federation.EdgeStatus
}

// start returns a rig that serves the Mapping shop/cart, which leads to cart-v1.
func start(t testing.TB) *rig {
	t.Helper()
	r := &rig{TB: t, author: "alice", items: map[ledger.ObjectKey]ledger.Digest{}, stream: ledgertest.Stream{Incarnation: "one"}}
	var err error
	r.store, err = boltstore.Open(filepath.Join(t.TempDir(), "ledger.db"), boltstore.Options{Hub: ledgertest.Public("hub"), Install: "test"})
	r.must(err)
	kept, err := snapshots.Open(filepath.Join(t.TempDir(), "snapshots.db"))
	r.must(err)
	r.must(r.append(ledgertest.NewHub().StreamBegun("one", 0, ledger.DigestOf(nil))))
	settings := federation.DefaultSettings()
	settings.Rollout.Soak = 0
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
	cfg := hub.Config{
		Instance: "hub-a", Build: "test", Key: ledgertest.Key("hub"), Fleet: federation.DefaultFleet, Settings: settings,
		Clusters: []ledger.ClusterAddedData{{Cluster: "east", Key: ledgertest.Public("east"), Source: "dir:east"}},
		Ledger:   r.store, Publisher: r, Snapshots: kept, Logger: log, Metrics: hub.NewMetrics(prometheus.NewRegistry()),
		Incarnation: func() string { return "one" }, Announce: func(t projector.SignedTarget) { r.report(&t.Target) },
	}
	r.hub = hub.New(cfg)
	r.api = httpapi.New(httpapi.Config{Hub: r.hub, Ledger: r.store, Snapshots: kept, Logger: log})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := r.hub.Run(ctx); err != nil {
			t.Errorf("hub: %v", err)
		}
	})
	running.Go(func() {
		for ctx.Err() == nil {
			r.report(nil)
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
		}
	})
	t.Cleanup(func() {
		cancel()
		running.Wait()
		r.must(errors.Join(r.store.Close(), kept.Close()))
	})
	r.await(func(s httpapi.Status) bool { return len(s.Clusters) == 1 })
	r.must(r.append(r.sign(ledger.Event{Type: ledger.SyncBegin, Subject: ledger.SyncSubject("east"), Data: json.RawMessage(`{}`)})))
	r.tell(
		r.put("Listener", "platform", "http", `{"port":8080,"protocol":"HTTP","securityModel":"XFP","hostBinding":{"namespace":{"from":"ALL"}}}`, nil),
		r.put("Host", "platform", "all", `{"hostname":"*","requestPolicy":{"insecure":{"action":"Route"}}}`, nil),
		r.mapping("shop", "cart", "cart-v1"), r.mapping("blog", "posts", "posts"), r.endOfList(),
	)
	return r
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// report makes the edge report that it serves a target, or its last one if that is nil.
func (r *rig) report(t *projector.Target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t != nil {
		r.edge = federation.EdgeStatus{
			Edge: "edge-1", Fleet: t.Fleet, Generation: t.Generation, Revision: t.Revision, Fingerprint: t.Fingerprint,
			Envoys: []federation.EnvoyStatus{{Node: "envoy-1", Kind: projector.Served, Generation: t.Generation}},
		}
	}
	if r.edge.Edge != "" {
		r.hub.Status(r.edge)
	}
}

func (r *rig) append(events ...ledger.Incoming) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	results, err := r.store.Append(context.Background(), r.stream.Next(events...))
	for _, result := range results {
		if result.Outcome != ledger.Append {
			return errors.New(result.Reason)
		}
	}
	return err
}

// PublishDecisions makes the rig the hub's stream.
func (r *rig) PublishDecisions(_ context.Context, decisions []install.Signed) error {
	var events []ledger.Incoming
	for _, d := range decisions {
		events = append(events, ledger.Incoming{Record: d.Record, Subject: d.Subject})
	}
	return r.append(events...)
}

func (r *rig) sign(e ledger.Event) ledger.Incoming {
	e.ID = ledger.Origin{Cluster: "east", Epoch: 1, Instance: "east-a", N: r.sent}
	e.Source, e.Time = "/collector/east", time.Now().UTC()
	r.sent++
	b, err := e.Encode()
	r.must(err)
	return ledger.Incoming{Record: ledger.Sign(b, ledgertest.Key("east")), Subject: e.Subject}
}

func (r *rig) put(kind, namespace, name, spec string, annotations map[string]string) ledger.Incoming {
	k := ledger.ObjectKey{Cluster: "east", Group: "getambassador.io", Kind: kind, Namespace: namespace, Name: name}
	metadata := map[string]any{"name": name, "namespace": namespace}
	if annotations != nil {
		metadata["annotations"] = annotations
	}
	data, err := json.Marshal(map[string]any{"apiVersion": "getambassador.io/v3alpha1", "kind": kind, "metadata": metadata, "spec": json.RawMessage(spec)})
	r.must(err)
	previous := r.items[k]
	r.items[k] = ledger.DigestOf(data)
	return r.sign(ledger.Event{
		Type: ledger.ObjectPut, Subject: k.Subject(), Object: k, ObjectDigest: r.items[k], PreviousDigest: previous,
		Actor: ledger.Actor{Name: r.author, Source: "webhook"}, Data: data,
	})
}

func (r *rig) mapping(namespace, name, service string) ledger.Incoming {
	return r.put("Mapping", namespace, name, `{"hostname":"`+namespace+`.example.com","prefix":"/`+name+`/","service":"`+service+`"}`, nil)
}

func (r *rig) endOfList() ledger.Incoming {
	var items []ledger.SyncItem
	for k, digest := range r.items {
		items = append(items, ledger.SyncItem{Object: k, Digest: digest})
	}
	slices.SortFunc(items, func(a, b ledger.SyncItem) int { return a.Object.Compare(b.Object) })
	data, err := json.Marshal(ledger.SyncEndData{Count: len(items), Inventory: ledger.InventoryDigest(items)})
	r.must(err)
	return r.sign(ledger.Event{Type: ledger.SyncEnd, Subject: ledger.SyncSubject("east"), Data: data})
}

// tell records events, and waits until all is served.
func (r *rig) tell(events ...ledger.Incoming) {
	r.Helper()
	r.must(r.append(events...))
	r.await(func(s httpapi.Status) bool {
		return s.InSync && s.Compiled == s.Target.Fingerprint && s.LastGood == s.Target.Revision
	})
}

// await waits for a status that knows all that is recorded by now.
func (r *rig) await(ok func(httpapi.Status) bool) {
	r.Helper()
	recorded, deadline := uint64(r.store.Size()), time.Now().Add(patience)
	for {
		changed := r.hub.Changed()
		s, err := r.api.As(operator).Status(r.Context(), "")
		r.must(err)
		if s.Position >= recorded && ok(s) {
			return
		}
		if time.Now().After(deadline) {
			r.Fatalf("still waiting, at %+v", s)
		}
		select {
		case <-changed:
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// A browser makes requests to a console.
type browser struct {
	testing.TB
	console http.Handler
}

func (r *rig) browser(who httpapi.Caller) browser {
	client := r.api.As(who)
	return browser{r.TB, console.New(console.Config{Client: func(*http.Request) (*httpapi.Client, error) { return client, nil }})}
}

func (b browser) send(method, path string, form url.Values, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(b.Context(), method, path, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	w := httptest.NewRecorder()
	b.console.ServeHTTP(w, r)
	return w
}

// read returns a page, which must have some texts.
func (b browser) read(path string, texts ...string) string {
	b.Helper()
	return b.want(b.send(http.MethodGet, path, nil), path, http.StatusOK, texts...)
}

func (b browser) want(w *httptest.ResponseRecorder, what string, status int, texts ...string) string {
	b.Helper()
	body := w.Body.String()
	_, main, _ := strings.Cut(body, "<main")
	main, _, _ = strings.Cut(main, "</main>")
	if w.Code != status {
		b.Fatalf("%s: status %d, want %d:\n%s", what, w.Code, status, main)
	}
	for _, text := range texts {
		if !strings.Contains(main, text) {
			b.Fatalf("%s lacks %q:\n%s", what, text, main)
		}
	}
	return body
}

var hiddenField = regexp.MustCompile(`type="hidden" name="([^"]*)" value="([^"]*)"`)

// formOf returns the hidden fields of a page's form, with further names and values.
func (b browser) formOf(page, action string, pairs ...string) url.Values {
	b.Helper()
	_, form, found := strings.Cut(page, `method="post" action="`+action+`"`)
	if !found {
		b.Fatalf("there is no form for %s:\n%s", action, page)
	}
	form, _, _ = strings.Cut(form, "</form>")
	values := url.Values{}
	for _, field := range hiddenField.FindAllStringSubmatch(form, -1) {
		values.Add(field[1], html.UnescapeString(field[2]))
	}
	for pair := range slices.Chunk(pairs, 2) {
		values.Set(pair[0], pair[1])
	}
	return values
}

// submit sends a page's form, and returns the address that it leads to.
func (b browser) submit(page, action string, pairs ...string) string {
	b.Helper()
	w := b.send(http.MethodPost, action, b.formOf(page, action, pairs...))
	b.want(w, action, http.StatusSeeOther)
	return w.Header().Get("Location")
}
