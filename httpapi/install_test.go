package httpapi_test

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/hub"
	core "github.com/chancery-dev/chancery/federation/install"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/replica"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/snapshots"
)

// patience bounds every wait of these tests.
const patience = 3 * time.Minute

// install is a real hub on a real ledger and snapshots, with a stream and an edge
// that are nothing but this.
type install struct {
	follows atomic.Bool // the hub plans as a replica that does not decide

	t         testing.TB
	authority *pki.Authority
	store     *boltstore.Store
	snapshots *snapshots.Store
	hub       *hub.Hub
	east      *cluster
	url       string

	mu     sync.Mutex // guards what follows
	stream ledgertest.Stream
	status federation.EdgeStatus   // what the edge says, again and again
	others []federation.EdgeStatus // and further edges
}

// say makes the edge say something from now on.
func (in *install) say(s federation.EdgeStatus, others ...federation.EdgeStatus) {
	in.mu.Lock()
	in.status, in.others = s, others
	in.mu.Unlock()
	in.repeat()
}

func (in *install) repeat() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.status.Edge != "" {
		in.hub.Status(in.status)
	}
	for _, s := range in.others {
		in.hub.Status(s)
	}
}

// append puts records into the stream and the ledger.
func (in *install) append(ms ...ledger.Incoming) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	results, err := in.store.Append(context.Background(), in.stream.Next(ms...))
	if err != nil {
		return err
	}
	for _, r := range results {
		if r.Outcome != ledger.Append {
			return errors.New(r.Reason)
		}
	}
	return nil
}

// PublishDecisions makes an install the hub's stream.
func (in *install) PublishDecisions(_ context.Context, ds []core.Signed) error {
	var ms []ledger.Incoming
	for _, d := range ds {
		ms = append(ms, ledger.Incoming{Record: d.Record, Subject: d.Subject})
	}
	return in.append(ms...)
}

func start(t testing.TB, change ...func(*hub.Config)) *install {
	t.Helper()
	dir := t.TempDir()
	in := &install{t: t, east: &cluster{cluster: "east"}, stream: ledgertest.Stream{Incarnation: "one"}}
	var err error
	must := func() {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	in.authority, err = pki.Init(filepath.Join(dir, "pki"))
	must()
	in.store, err = boltstore.Open(filepath.Join(dir, "ledger.db"), boltstore.Options{Hub: ledgertest.Public("hub"), Install: "test"})
	must()
	in.snapshots, err = snapshots.Open(filepath.Join(dir, "snapshots.db"))
	must()
	err = in.append(ledgertest.NewHub().StreamBegun("one", 0, ledger.DigestOf(nil)))
	must()
	settings := federation.DefaultSettings()
	settings.Rollout.Soak = 0
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	cfg := hub.Config{
		Instance: "hub-a", Build: "test", Key: ledgertest.Key("hub"), Fleet: federation.DefaultFleet, Settings: settings,
		Clusters: []ledger.ClusterAddedData{{Cluster: "east", Key: ledgertest.Public("east"), Source: "dir:east"}},
		Ledger:   in.store, Publisher: in, Snapshots: in.snapshots, Logger: log, Metrics: hub.NewMetrics(prometheus.NewRegistry()),
		Incarnation: func() string { return "one" },
		Announce:    func(h projector.SignedTarget) { in.say(serves(h.Target)) },
	}
	for _, c := range change {
		c(&cfg)
	}
	in.hub = hub.New(cfg)
	api := httpapi.Config{Hub: replicaOf{in.hub, in}, Ledger: in.store, Snapshots: in.snapshots, Authority: in.authority, Build: "test", Logger: log}
	members, joins := httpapi.New(api), httpapi.Joins(api)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if pki.Joins(r.TLS) {
			joins.ServeHTTP(w, r)
		} else {
			members.ServeHTTP(w, r)
		}
	})
	keeper, err := in.authority.Keep(pki.Hub, "api", []string{"127.0.0.1"}, time.Hour)
	must()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must()
	in.url = "https://" + l.Addr().String()
	srv := &http.Server{Handler: handler, ReadHeaderTimeout: patience}
	ctx, cancel := context.WithCancel(context.Background())
	var wait sync.WaitGroup
	wait.Go(func() {
		if err := in.hub.Run(ctx); err != nil {
			t.Errorf("hub: %v", err)
		}
	})
	wait.Go(func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				in.repeat()
			}
		}
	})
	wait.Go(func() { _ = srv.Serve(tls.NewListener(l, keeper.HubTLS(pki.Roles...))) })
	t.Cleanup(func() {
		cancel()
		_ = srv.Close()
		wait.Wait()
		if err := errors.Join(in.store.Close(), in.snapshots.Close()); err != nil {
			t.Error(err)
		}
	})
	in.waitStatus(func(s httpapi.Status) bool { return len(s.Clusters) == len(cfg.Clusters) })
	in.tell(in.east.begin())
	return in
}

// serves is what an edge says whose one Envoy serves a target.
func serves(h projector.Target) federation.EdgeStatus {
	return federation.EdgeStatus{
		Edge: "edge-1", Fleet: h.Fleet, Generation: h.Generation, Revision: h.Revision, Fingerprint: h.Fingerprint,
		Envoys: []federation.EnvoyStatus{{Node: "envoy-1", Kind: projector.Served, Generation: h.Generation}},
	}
}

func (in *install) tell(ms ...ledger.Incoming) {
	in.t.Helper()
	if err := in.append(ms...); err != nil {
		in.t.Fatal(err)
	}
}

// client returns a client with a certificate of the role.
func (in *install) client(role pki.Role) *httpapi.Client {
	in.t.Helper()
	return in.clientOf(in.issue(role, "tester"))
}

// issue returns the credentials of somebody; a holder's are for the namespace
// default of east.
func (in *install) issue(role pki.Role, name string) pki.Credentials {
	in.t.Helper()
	credentials, err := in.authority.IssuePerson(pki.Holder, name, "east/default", time.Hour)
	if role != pki.Holder {
		credentials, err = in.authority.Issue(role, name, nil, time.Hour)
	}
	if err != nil {
		in.t.Fatal(err)
	}
	return credentials
}

func (in *install) clientOf(credentials pki.Credentials) *httpapi.Client {
	in.t.Helper()
	c, err := httpapi.NewClient(pki.ClientConfig{Server: in.url, Credentials: credentials})
	if err != nil {
		in.t.Fatal(err)
	}
	return c
}

// web returns an HTTP client with a certificate of the role.
func (in *install) web(role pki.Role) *http.Client {
	in.t.Helper()
	k, err := pki.Hold(in.issue(role, "tester"), time.Now)
	if err != nil {
		in.t.Fatal(err)
	}
	return &http.Client{Transport: &http.Transport{TLSClientConfig: k.ClientTLS(pki.Hub), DisableKeepAlives: true}, Timeout: patience}
}

// waitStatus waits for a status that knows all that was told by now, and returns
// it. An edge says all the time what it serves.
func (in *install) waitStatus(ok func(httpapi.Status) bool) httpapi.Status {
	in.t.Helper()
	told := uint64(in.store.Size())
	c := in.client(pki.Operator)
	deadline := time.Now().Add(patience)
	for {
		s, err := c.Status(in.t.Context(), "")
		if err != nil {
			in.t.Fatal(err)
		}
		if s.Position >= told && ok(s) {
			return s
		}
		if time.Now().After(deadline) {
			b, _ := json.MarshalIndent(s, "", "  ")
			in.t.Fatalf("the status that was waited for did not come; it is %s", b)
		}
		updated := in.store.Updated()
		select {
		case <-updated:
		case <-time.After(20 * time.Millisecond): // edges and ages are not in the ledger
		}
	}
}

// served waits until a revision is the target, served and soaked.
func (in *install) served(revision uint64) httpapi.Status {
	in.t.Helper()
	return in.waitStatus(func(s httpapi.Status) bool {
		return s.Target != nil && s.Target.Revision == revision && s.InSync && s.LastGood >= min(revision, s.Newest)
	})
}

// cluster makes the events of a cluster.
type cluster struct {
	cluster ledger.ClusterName
	n       uint64
	items   []ledger.SyncItem
}

func (s *cluster) sign(e ledger.Event) ledger.Incoming {
	e.ID = ledger.Origin{Cluster: s.cluster, Epoch: 1, Instance: "east-a", N: s.n}
	e.Source, e.Time = "/collector/"+string(s.cluster), time.Now().UTC()
	s.n++
	b, err := e.Encode()
	if err != nil {
		panic(err)
	}
	return ledger.Incoming{Record: ledger.Sign(b, ledgertest.Key(string(s.cluster))), Subject: e.Subject}
}

func (s *cluster) begin() ledger.Incoming {
	return s.sign(ledger.Event{Type: ledger.SyncBegin, Subject: ledger.SyncSubject(s.cluster), Data: json.RawMessage(`{}`)})
}

func (s *cluster) end() ledger.Incoming {
	slices.SortFunc(s.items, func(a, b ledger.SyncItem) int { return a.Object.Compare(b.Object) })
	data, err := json.Marshal(ledger.SyncEndData{Count: len(s.items), Inventory: ledger.InventoryDigest(s.items)})
	if err != nil {
		panic(err)
	}
	return s.sign(ledger.Event{Type: ledger.SyncEnd, Subject: ledger.SyncSubject(s.cluster), Data: data})
}

// put records an object, given as the parts of it that are not its identity.
func (s *cluster) put(apiVersion, kind, name string, rest map[string]any) ledger.Incoming {
	group, _, ok := strings.Cut(apiVersion, "/")
	if !ok {
		group = ""
	}
	k := ledger.ObjectKey{Cluster: s.cluster, Group: group, Kind: kind, Namespace: "default", Name: name}
	if meta, ok := rest["metadata"].(map[string]any); ok {
		k.Namespace = meta["namespace"].(string)
	}
	obj := map[string]any{"apiVersion": apiVersion, "kind": kind, "metadata": map[string]any{"name": name, "namespace": "default"}}
	for field, v := range rest {
		obj[field] = v
	}
	data, err := json.Marshal(obj)
	if err != nil {
		panic(err)
	}
	digest := ledger.DigestOf(data)
	s.items = slices.DeleteFunc(s.items, func(it ledger.SyncItem) bool { return it.Object == k })
	s.items = append(s.items, ledger.SyncItem{Object: k, Digest: digest})
	return s.sign(ledger.Event{
		Type: ledger.ObjectPut, Subject: k.Subject(), Object: k, ObjectDigest: digest,
		Actor: ledger.Actor{Name: "alice", Source: "file"}, Data: data,
	})
}

// remove records that an object is gone.
func (s *cluster) remove(kind, name string) ledger.Incoming {
	k := ledger.ObjectKey{Cluster: s.cluster, Group: "getambassador.io", Kind: kind, Namespace: "default", Name: name}
	s.items = slices.DeleteFunc(s.items, func(it ledger.SyncItem) bool { return it.Object == k })
	return s.sign(ledger.Event{Type: ledger.ObjectDelete, Subject: k.Subject(), Object: k, Actor: ledger.Actor{Name: "alice", Source: "file"}})
}

const v3 = "getambassador.io/v3alpha1"

func (s *cluster) mapping(name, service string) ledger.Incoming {
	return s.put(v3, "Mapping", name, map[string]any{"spec": map[string]any{"hostname": "*", "prefix": "/" + name + "/", "service": service}})
}

// gateway records what routes hang on, a Secret, and a first Mapping.
func (s *cluster) gateway() []ledger.Incoming {
	return []ledger.Incoming{
		s.put(v3, "Listener", "http", map[string]any{"spec": map[string]any{
			"port": 8080, "protocol": "HTTP", "securityModel": "XFP", "hostBinding": map[string]any{"namespace": map[string]any{"from": "ALL"}},
		}}),
		s.put(v3, "Host", "all", map[string]any{"spec": map[string]any{"hostname": "*", "requestPolicy": map[string]any{"insecure": map[string]any{"action": "Route"}}}}),
		s.put("v1", "Service", "web", map[string]any{"spec": map[string]any{"clusterIP": "10.0.0.1", "ports": []any{map[string]any{"port": 80}}}}),
		s.put("v1", "Secret", "tls", map[string]any{
			"type": "kubernetes.io/tls", "facts": map[string]any{"keys": map[string]any{"tls.key": "hmac-sha256:00"}},
			// A collector never tells this; the API does not show it if one did.
			"data": map[string]any{"tls.key": "c2VjcmV0LWtleS1ieXRlcw=="},
		}),
		s.mapping("web", "web"),
		s.end(),
	}
}

func (in *install) key() ed25519.PublicKey { return ledgertest.Public("hub") }

// replicaOf is the hub of an install, which may pretend to follow another.
type replicaOf struct {
	*hub.Hub
	in *install
}

func (r replicaOf) Plan(ctx context.Context, ask command.RollbackRequest) (command.RollbackPlan, error) {
	if r.in.follows.Load() {
		return command.RollbackPlan{}, &hub.NotDecidingError{Leader: replica.Holder{Replica: "hub-b"}}
	}
	return r.Hub.Plan(ctx, ask)
}
