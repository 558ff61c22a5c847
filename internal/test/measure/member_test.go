package measure_test

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/outbox"
	"github.com/chancery-dev/chancery/collector/uplink"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// sure returns a value that a test cannot do without, on any goroutine.
func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// home is what the chart runs in the hub's pod: NATS, the hub and its Envoy, each a process.
type home struct {
	testing.TB
	operator     *httpapi.Client
	api, natsURL string
	nats, hub    *program
	hubArgs      []string
}

func startHome(tb testing.TB) *home {
	dir := shortDir(tb)
	authority := sure(pki.Init(filepath.Join(dir, "pki")))
	part := func(role pki.Role) []string {
		credentials := filepath.Join(dir, string(role)+"-credentials")
		sure(authority.KeepIn(credentials, role, string(role), nil, 24*time.Hour))
		sure(0, authority.SaveDecisionKey(credentials))
		return []string{string(role), "--data", filepath.Join(dir, string(role)), "--credentials", credentials, "--probes", ""}
	}
	api, nats := fmt.Sprintf("127.0.0.1:%d", freePort(tb)), fmt.Sprintf("127.0.0.1:%d", freePort(tb))
	h := &home{TB: tb, api: "https://" + api, natsURL: "tls://" + nats}
	h.operator = sure(httpapi.NewClient(pki.ClientConfig{Server: h.api, Credentials: sure(authority.Issue(pki.Operator, "ops", nil, 24*time.Hour))}))
	h.nats = startProgram(tb, "nats", append(part(pki.NATS), "--listen", nats)...)
	h.hubArgs = append(part(pki.Hub), "--nats", h.natsURL, "--authority", dir, "--api", api, "--envoy", testbed.Envoy(tb))
	h.startHub()
	return h
}

func (h *home) startHub() {
	h.hub = startProgram(h, "hub", h.hubArgs...)
	h.until("the hub decides", func() error {
		s, err := h.operator.Status(h.Context(), "")
		if err == nil && (!s.Deciding || s.Term == 0) {
			err = errors.New(s.Sentence)
		}
		return err
	})
}

func (h *home) until(what string, check func() error) {
	h.Helper()
	limit := 2 * time.Minute
	if _, measured := h.TB.(*testing.B); measured {
		limit = patience
	}
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(limit); ; <-tick.C {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			h.Fatalf("not within %s: %s: %v", limit, what, err)
		}
	}
}

// member is a simulated cluster. It joins through the hub's API and runs a real collector, with its own
// outbox and its own connection. Only its objects come from the test, and it has no edges.
type member struct {
	*home
	name    ledger.ClusterName
	dir     string
	key     ed25519.PrivateKey
	token   pki.JoinToken
	updates updates
	share   collector.Share // zero for the default
}

// updates is a collector.Source.
type updates chan collector.Update

func (c updates) Run(ctx context.Context, emit func(collector.Update)) error {
	for {
		select {
		case u := <-c:
			emit(u)
		case <-ctx.Done():
			return nil
		}
	}
}

// invite makes the tokens of n clusters.
func (h *home) invite(n int) (members []*member) {
	for i := range n {
		name := fmt.Sprintf("c%03d", i)
		t := sure(h.operator.CreateToken(h.Context(), httpapi.TokenCommand{Reason: "test", Cluster: name, Seconds: 3600}))
		members = append(members, &member{
			home: h, name: ledger.ClusterName(name), dir: shortDir(h), key: ledgertest.Key(name), token: sure(pki.ParseJoinToken(t.Token)),
		})
	}
	return members
}

// atOnce does something in all clusters at the same time.
func (h *home) atOnce(members []*member, do func(*member) error) {
	h.Helper()
	var wg sync.WaitGroup
	for _, m := range members {
		wg.Go(func() {
			if err := do(m); err != nil {
				h.Errorf("%s: %v", m.name, err)
			}
		})
	}
	if wg.Wait(); h.Failed() {
		h.FailNow()
	}
}

// join asks for certificates, once.
func (m *member) join() error {
	request := sure(pki.Request(m.dir))
	joined, err := sure(httpapi.NewJoinClient(m.api, m.token.Pin, time.Now)).Join(m.Context(), httpapi.JoinCommand{
		Cluster: string(m.name), UID: "uid-" + string(m.name), Secret: m.token.Secret[:], Key: m.key.Public().(ed25519.PublicKey), Collector: request, Edge: request,
	})
	if err != nil {
		return err
	}
	edge, _ := pem.Decode(joined.Edge)
	if id := sure(pki.IdentityOf(sure(x509.ParseCertificate(edge.Bytes)))); id.Fleet != string(m.name) {
		return fmt.Errorf("its edges are limited to the fleet %q", id.Fleet)
	}
	return pki.Credentials{Cert: joined.Collector, CA: joined.CA}.Save(m.dir)
}

func (m *member) activate() error {
	_, err := m.operator.Cluster(m.Context(), string(m.name), httpapi.ClusterCommand{Reason: "test", Action: "activate"})
	return err
}

func (m *member) connect() *natsbus.Conn {
	conn := sure(natsbus.Connect(natsbus.ConnectOptions{
		Name: string(m.name), URLs: []string{m.natsURL}, TLS: sure(pki.Watch(m.dir, time.Now)).ClientTLS(pki.NATS), Wait: true, Logger: slog.New(slog.DiscardHandler),
	}))
	m.Cleanup(conn.Close)
	return conn
}

// collect starts a collector that finds these objects, and then what is sent to m.updates. Collectors
// with the same disk share an outbox.
func (m *member) collect(instance, disk string, objects []*collector.Object) (stop func()) {
	conn := m.connect()
	box := sure(outbox.Open(filepath.Join(m.dir, disk+".db"), m.name, outbox.Options{}))
	m.updates = make(updates, 1)
	m.updates <- collector.Update{Full: true, Put: objects}
	cfg := collector.Config{Cluster: m.name, Key: m.key, Instance: instance, Source: m.updates, Outbox: box, Share: m.share}
	ctx, cancel := context.WithCancel(m.Context())
	ended := make(chan error)
	go func() { ended <- uplink.Run(ctx, conn, cfg) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := errors.Join(<-ended, box.Close()); err != nil {
			m.Error(err)
		}
		conn.Close()
	})
	m.Cleanup(stop)
	return stop
}

func (m *member) object(version, kind, name, uid, spec string) *collector.Object {
	var o map[string]any
	sure(0, json.Unmarshal(fmt.Appendf(nil, `{"apiVersion": %q, "kind": %q, "metadata": {"name": %q, "namespace": "default", "uid": %q}, "spec": %s}`, version, kind, name, uid, spec), &o))
	return sure(collector.Normaliser{Cluster: m.name}.Normalise(o, "", ""))
}

const v3alpha1 = "getambassador.io/v3alpha1"

// mapping returns a version of the i-th object, as a Mapping.
func (m *member) mapping(i, version int) *collector.Object {
	return m.object(v3alpha1, "Mapping", mappingName(i), fmt.Sprint(i, ".", version/100), fmt.Sprintf(
		`{"hostname": "h%d.%s.example.com", "prefix": "/%d/%d/", "service": "s%d"}`, i/20, m.name, i, version, i/4))
}

// objects returns a Listener and n-1 others: 5 % Hosts, 25 % Services and 70 % Mappings. The last of
// each four is a Mapping.
func (m *member) objects(n int) (out []*collector.Object) {
	for i := range n {
		uid := fmt.Sprint(i)
		switch {
		case i == 2:
			out = append(out, m.object(v3alpha1, "Listener", "http", uid, `{"port": 8080, "protocol": "HTTP", "securityModel": "XFP", "hostBinding": {"namespace": {"from": "ALL"}}}`))
		case i%20 == 1:
			out = append(out, m.object(v3alpha1, "Host", fmt.Sprint("h", i/20), uid, fmt.Sprintf(`{"hostname": "h%d.%s.example.com", "requestPolicy": {"insecure": {"action": "Route"}}}`, i/20, m.name)))
		case i%4 == 0:
			out = append(out, m.object("v1", "Service", fmt.Sprint("s", i/4), uid, fmt.Sprintf(`{"clusterIP": "10.0.%d.%d", "ports": [{"port": 80}]}`, i/250, i%250+1)))
		default:
			out = append(out, m.mapping(i, 0))
		}
	}
	return out
}

// listed waits until the hub has the cluster's complete list, of n objects.
func (m *member) listed(n int) {
	m.Helper()
	m.until("the list of "+string(m.name), func() error {
		s, err := m.operator.Status(m.Context(), string(m.name))
		if err == nil && (len(s.Clusters) != 1 || s.Clusters[0].Synced == 0 || s.Clusters[0].Syncing || s.Clusters[0].Objects != n) {
			err = fmt.Errorf("%+v", s.Clusters)
		}
		return err
	})
}

// targets waits until this version of an object is in the target of the cluster's fleet, and returns
// the fleet's status.
func (m *member) targets(o *collector.Object) (s httpapi.Status) {
	m.Helper()
	m.until("a target with "+o.Key.String(), func() error {
		var got httpapi.Object
		err := m.operator.Get(m.Context(), fmt.Sprintf("/v1/objects/%s/%s/default/%s", m.name, o.Key.Kind, o.Key.Name), nil, &got)
		if err != nil {
			return err
		}
		if got.Digest != o.Digest.String() || got.State != "accepted" {
			return fmt.Errorf("it is %s, at %s", got.State, got.Digest)
		}
		if s, err = m.operator.Status(m.Context(), string(m.name)); err == nil && (s.Target == nil || s.Target.Fingerprint != s.Compiled) {
			err = errors.New(s.Sentence)
		}
		return err
	})
	return s
}
