package collectortest

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/ledger"
)

// Cluster is the name of the cluster in tests.
const Cluster ledger.ClusterName = "east"

// Key returns the signing key of the collector in tests.
func Key() ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{7}, ed25519.SeedSize))
}

// Normaliser returns the normaliser of that collector.
func Normaliser() collector.Normaliser {
	key, err := collector.SecretDigestKey(Key(), Cluster)
	if err != nil {
		panic(err)
	}
	return collector.Normaliser{Cluster: Cluster, DigestKey: key}
}

// Rig connects a collector to a cluster and a Hub.
type Rig struct {
	T      testing.TB
	Hub    *Hub
	Outbox *Outbox
	Source func() collector.Source
	Share  collector.Share // zero means the default

	starts int
	stop   context.CancelFunc
	ended  chan error
}

// NewRig returns a rig with an in-memory outbox. Start starts the collector.
func NewRig(t testing.TB, cluster func() collector.Source) *Rig {
	t.Helper()
	hub, err := NewHub(Cluster, Key().Public().(ed25519.PublicKey))
	if err != nil {
		t.Fatal(err)
	}
	r := &Rig{T: t, Hub: hub, Outbox: NewOutbox(nil, 1<<30), Source: cluster}
	t.Cleanup(r.Stop)
	return r
}

var instances atomic.Int64

// Start starts a new collector.
func (r *Rig) Start() {
	r.T.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	r.starts++
	r.stop, r.ended = cancel, make(chan error, 1)
	cfg := collector.Config{
		Cluster: Cluster, Key: Key(), Instance: fmt.Sprintf("i%d", instances.Add(1)), Source: r.Source(),
		Outbox: r.Outbox, Publisher: r.Hub, Control: r.Hub.Control(), Share: r.Share,
	}
	ended := r.ended
	r.Hub.Unsubscribe()
	r.Hub.Heartbeat()
	go func() { ended <- collector.Run(ctx, cfg) }()
}

// Stop ends the collector and waits for it. Only the outbox survives, as in a crash.
func (r *Rig) Stop() {
	r.T.Helper()
	if r.stop == nil {
		return
	}
	r.stop()
	if err := <-r.ended; err != nil {
		r.T.Errorf("collector: %v", err)
	}
	r.stop = nil
}

// Restart calls Stop and Start.
func (r *Rig) Restart() {
	r.T.Helper()
	r.Stop()
	r.Start()
}

// Wait waits until wanted accepts the state of the ledger, and fails the test if that takes too
// long.
func (r *Rig) Wait(wanted func(*Fold) error) {
	r.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	if err := r.Hub.Wait(ctx, wanted); err != nil {
		r.T.Fatal(err)
	}
}

// Fixture lets the test of a source change what the source reads.
type Fixture interface {
	// Put creates or replaces objects. If possible, each call is one change.
	Put(objects ...map[string]any)
	// Delete deletes objects.
	Delete(objects ...map[string]any)
	// Break makes the file or kind with the object unreadable. It does not delete the object.
	Break(object map[string]any)
	// Restore ends Break, with the given version of the object.
	Restore(object map[string]any)
	// Source returns a new source for the fixture.
	Source() collector.Source
}

// KindWide marks a Fixture whose Break makes all objects of the kind unreadable, as in a Kubernetes
// cluster. Changes to these objects must not be reported until Restore, and all of them must be
// reported then.
type KindWide interface{ KindWide() }

// Mapping returns a Mapping with the given prefix.
func Mapping(name, prefix string) map[string]any {
	return map[string]any{
		"apiVersion": "getambassador.io/v3alpha1", "kind": "Mapping",
		"metadata": map[string]any{"name": name, "namespace": "default"},
		"spec":     map[string]any{"hostname": "*", "prefix": prefix, "service": "echo"},
	}
}

// Mappings returns a check that the ledger has exactly the given Mappings. The map is from names to
// prefixes.
func Mappings(want map[string]string) func(*Fold) error {
	return func(f *Fold) error {
		got := map[string]string{}
		for k, v := range f.Objects {
			if k.Kind == "Mapping" {
				_, rest, _ := strings.Cut(string(v.Data), `"prefix":"`)
				got[k.Name], _, _ = strings.Cut(rest, `"`)
			}
		}
		if len(got) != len(want) {
			return fmt.Errorf("mappings are %v, want %v (problem %q)", got, want, f.Problem)
		}
		for name, prefix := range want {
			if got[name] != prefix {
				return fmt.Errorf("mappings are %v, want %v (problem %q)", got, want, f.Problem)
			}
		}
		return nil
	}
}

// All combines checks.
func All(checks ...func(*Fold) error) func(*Fold) error {
	return func(f *Fold) error {
		for _, c := range checks {
			if err := c(f); err != nil {
				return err
			}
		}
		return nil
	}
}

// Findings returns a check that there are n findings, and that one of them contains the text.
func Findings(n int, text string) func(*Fold) error {
	return func(f *Fold) error {
		ok := n == 0
		for _, x := range f.Findings {
			ok = ok || strings.Contains(x.Where+": "+x.Message, text)
		}
		if len(f.Findings) != n || !ok {
			return fmt.Errorf("findings are %v, want %d with %q", f.Findings, n, text)
		}
		return nil
	}
}

// Syncs returns a check that n syncs were accepted.
func Syncs(n int) func(*Fold) error {
	return func(f *Fold) error {
		if f.Syncs < n || f.Problem != "" {
			return fmt.Errorf("%d syncs, want %d (problem %q)", f.Syncs, n, f.Problem)
		}
		return nil
	}
}

func six() (objects []map[string]any, want map[string]string) {
	want = map[string]string{}
	for i := range 6 {
		name := fmt.Sprintf("m%d", i)
		objects = append(objects, Mapping(name, "/"+name))
		want[name] = "/" + name
	}
	return objects, want
}

// putBeside changes something beside what is broken, and returns a check that it was told, and that what is broken was
// not: the Mapping m2, where a source breaks single objects, and a Service in any case. want is what is told of Mappings
// now; the change of m2 is added to it, or to later, what is there once all can be read.
func putBeside(s Fixture, want, later map[string]string) func(*Fold) error {
	s.Put(Mapping("m2", "/other"), map[string]any{
		"apiVersion": "v1", "kind": "Service",
		"metadata": map[string]any{"name": "beside", "namespace": "default"},
		"spec":     map[string]any{"ports": []any{map[string]any{"port": int64(80)}}},
	})
	later["m2"] = "/other"
	if _, ok := s.(KindWide); !ok {
		want["m2"] = "/other"
	}
	return All(Mappings(want), func(f *Fold) error {
		for k := range f.Objects {
			if k.Kind == "Service" && k.Name == "beside" {
				return nil
			}
		}
		return fmt.Errorf("the Service beside it was not reported")
	})
}

// TestSource runs the test suite for sources. The function source returns a new, empty fixture.
func TestSource(t *testing.T, source func(t *testing.T) Fixture) {
	TestUnreadable(t, source)
	TestSecrets(t, source)
	t.Run("the first list is complete", func(t *testing.T) {
		objects, want := six()
		r, _ := start(t, source, objects...)
		r.Wait(All(Mappings(want), Syncs(1), Findings(0, "")))
		if e := r.Hub.Events()[0]; e.Type != ledger.SyncBegin || e.ID.N != 0 || e.ID.Epoch != 1 {
			t.Errorf("the first event is %s %s, want the claim of epoch 1", e.Type, e.ID)
		}
	})
	t.Run("a change is a put that names what it replaces", func(t *testing.T) {
		objects, want := six()
		r, s := start(t, source, objects...)
		r.Wait(All(Mappings(want), Syncs(1)))
		before := r.Hub.Fold()
		s.Put(Mapping("m2", "/other"))
		want["m2"] = "/other"
		r.Wait(Mappings(want))
		last := r.lastAbout("m2")
		if last.Type != ledger.ObjectPut || last.PreviousDigest != before.Objects[last.Object].Digest {
			t.Errorf("last event is %s with previous digest %s", last.Type, last.PreviousDigest.Short())
		}
	})
	t.Run("a new object is a put", func(t *testing.T) {
		objects, want := six()
		r, s := start(t, source, objects...)
		r.Wait(All(Mappings(want), Syncs(1)))
		s.Put(Mapping("new", "/new"))
		want["new"] = "/new"
		r.Wait(Mappings(want))
	})
	t.Run("a deletion is a delete", func(t *testing.T) {
		objects, want := six()
		r, s := start(t, source, objects...)
		r.Wait(All(Mappings(want), Syncs(1)))
		s.Delete(objects[3])
		delete(want, "m3")
		r.Wait(Mappings(want))
		if last := r.lastAbout("m3"); last.Type != ledger.ObjectDelete {
			t.Errorf("last event is %s of %s", last.Type, last.Object)
		}
	})
	t.Run("a restart lists what has not changed by digest", func(t *testing.T) {
		objects, want := six()
		r, _ := start(t, source, objects...)
		r.Wait(All(Mappings(want), Syncs(1)))
		r.waitTrimmed()
		n := len(r.Hub.Events())
		r.Restart()
		r.Wait(All(Mappings(want), Syncs(2)))
		for _, e := range r.Hub.Events()[n:] {
			if e.Type == ledger.ObjectPut {
				t.Errorf("%s was put again", e.Object)
			}
		}
	})
	t.Run("what changed while nobody looked is found", func(t *testing.T) {
		objects, want := six()
		r, s := start(t, source, objects...)
		r.Wait(All(Mappings(want), Syncs(1)))
		r.Stop()
		s.Delete(objects[0])
		s.Put(Mapping("m1", "/changed"), Mapping("new", "/new"))
		r.Start()
		delete(want, "m0")
		want["m1"], want["new"] = "/changed", "/new"
		r.Wait(All(Mappings(want), Syncs(2)))
	})
	t.Run("a mass delete is a list, and waits for approval", func(t *testing.T) {
		objects, want := six()
		r, s := start(t, source, objects...)
		r.Wait(All(Mappings(want), Syncs(1)))
		s.Delete(objects[:4]...)
		r.Wait(All(Mappings(want), Syncs(2), func(f *Fold) error {
			if len(f.PendingDeletions) != 4 {
				return fmt.Errorf("%v pending, want 4", f.PendingDeletions)
			}
			return nil
		}))
		r.Hub.ApproveDeletions()
		r.Wait(Mappings(map[string]string{"m4": "/m4", "m5": "/m5"}))
	})
	t.Run("an empty cluster waits for approval at a restart", func(t *testing.T) {
		objects, want := six()
		r, s := start(t, source, objects...)
		r.Wait(All(Mappings(want), Syncs(1)))
		r.Stop()
		s.Delete(objects...)
		r.Start()
		r.Wait(All(Mappings(want), Syncs(2), func(f *Fold) error {
			if len(f.PendingDeletions) != 6 {
				return fmt.Errorf("%v pending, want 6", f.PendingDeletions)
			}
			return nil
		}))
	})
	t.Run("while NATS is away events gather", func(t *testing.T) {
		objects, want := six()
		r, s := start(t, source, objects...)
		r.Wait(All(Mappings(want), Syncs(1)))
		r.Hub.SetDown(true)
		for i := range 3 {
			s.Put(Mapping("m2", fmt.Sprintf("/v%d", i)))
		}
		s.Put(Mapping("new", "/new"))
		r.Hub.SetDown(false)
		want["m2"], want["new"] = "/v2", "/new"
		r.Wait(Mappings(want))
	})
	t.Run("the instance of an object does not change by what changes by itself", func(t *testing.T) {
		objects, want := six()
		r, s := start(t, source, objects...)
		r.Wait(All(Mappings(want), Syncs(1)))
		n := len(r.Hub.Events())
		m := Mapping("m2", "/m2")
		m["status"] = map[string]any{"state": "Running"}
		s.Put(m)
		s.Put(Mapping("m3", "/after"))
		want["m3"] = "/after"
		r.Wait(Mappings(want))
		if got := r.Hub.Events()[n:]; len(got) != 1 {
			t.Errorf("%d events, want 1", len(got))
		}
	})
}

// start runs a collector on a new source with objects.
func start(t *testing.T, source func(t *testing.T) Fixture, objects ...map[string]any) (*Rig, Fixture) {
	t.Helper()
	s := source(t)
	s.Put(objects...)
	r := NewRig(t, s.Source)
	r.Start()
	return r, s
}

// TestUnreadable is the part of TestSource that makes objects unreadable. Use it for sources in
// which that can happen in several ways.
func TestUnreadable(t *testing.T, source func(t *testing.T) Fixture) {
	t.Run("what cannot be read stays", func(t *testing.T) {
		objects, want := six()
		r, s := start(t, source, objects...)
		r.Wait(All(Mappings(want), Syncs(1)))
		s.Break(objects[1])
		r.Wait(All(Mappings(want), Findings(1, "")))
		later := maps.Clone(want)
		r.Wait(All(putBeside(s, want, later), Findings(1, "")))
		s.Restore(Mapping("m1", "/restored"))
		later["m1"] = "/restored"
		r.Wait(All(Mappings(later), Findings(0, "")))
	})
	t.Run("what cannot be read at the start stays", func(t *testing.T) {
		objects, want := six()
		r, s := start(t, source, objects...)
		r.Wait(All(Mappings(want), Syncs(1)))
		r.Stop()
		s.Break(objects[1])
		s.Delete(objects[5])
		r.Start()
		later := maps.Clone(want)
		delete(later, "m5")
		if _, ok := s.(KindWide); !ok {
			delete(want, "m5")
		}
		r.Wait(All(Mappings(want), Findings(1, ""), Syncs(2)))
		s.Restore(Mapping("m1", "/restored"))
		later["m1"] = "/restored"
		r.Wait(All(Mappings(later), Findings(0, "")))
	})
	t.Run("what cannot be read stays when the outbox is lost", func(t *testing.T) {
		objects, want := six()
		r, s := start(t, source, objects...)
		r.Wait(All(Mappings(want), Syncs(1)))
		r.Stop()
		r.Outbox.Lose()
		s.Break(objects[1])
		r.Start()
		later := maps.Clone(want)
		r.Wait(All(putBeside(s, want, later), Findings(1, "")))
		s.Restore(objects[1])
		r.Wait(All(Mappings(later), Findings(0, ""), Syncs(2)))
	})
}

// TestSecrets is the part of TestSource about Secrets. Use it for sources that can read them in
// several ways.
func TestSecrets(t *testing.T, source func(t *testing.T) Fixture) {
	t.Run("only secrets that are referred to, and only facts", func(t *testing.T) {
		const body = "bm90LWEta2V5LWJ1dC1zZWNyZXQ=" // base64 of not-a-key-but-secret
		secret := func(name string) map[string]any {
			return map[string]any{
				"apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls",
				"metadata": map[string]any{"name": name, "namespace": "default", "annotations": map[string]any{"x": body}},
				"data":     map[string]any{"tls.crt": body},
			}
		}
		host := map[string]any{
			"apiVersion": "getambassador.io/v3alpha1", "kind": "Host",
			"metadata": map[string]any{"name": "h", "namespace": "default"},
			"spec":     map[string]any{"hostname": "h.example", "tlsSecret": map[string]any{"name": "used"}},
		}
		secrets := func(names ...string) func(*Fold) error {
			return func(f *Fold) error {
				var got []string
				for k, v := range f.Objects {
					if k.Kind == "Secret" {
						got = append(got, k.Name)
						if !strings.Contains(string(v.Data), "tls.key is missing") {
							return fmt.Errorf("the facts of %s do not say what is missing: %s", k.Name, v.Data)
						}
					}
				}
				slices.Sort(got)
				if !slices.Equal(got, names) {
					return fmt.Errorf("secrets are %v, want %v", got, names)
				}
				return nil
			}
		}
		objects, want := six()
		r, s := start(t, source, append(objects, secret("used"), secret("unused"), host)...)
		r.Wait(All(Mappings(want), Syncs(1), secrets("used")))
		host["spec"] = map[string]any{"hostname": "h.example", "tlsSecret": map[string]any{"name": "unused"}}
		s.Put(host)
		r.Wait(secrets("unused"))
		for _, e := range r.Hub.Events() {
			if strings.Contains(string(e.Data), body) || strings.Contains(string(e.Data), "not-a-key-but-secret") {
				t.Errorf("%s reveals the content of a secret: %s", e.ID, e.Data)
			}
		}
	})
	t.Run("a secret that nothing refers to goes when all can be read", func(t *testing.T) {
		secret := map[string]any{
			"apiVersion": "v1", "kind": "Secret", "type": "Opaque",
			"metadata": map[string]any{"name": "used", "namespace": "default"},
			"data":     map[string]any{"tls.crt": "bm90LWEta2V5LWJ1dC1zZWNyZXQ="},
		}
		host := map[string]any{
			"apiVersion": "getambassador.io/v3alpha1", "kind": "Host",
			"metadata": map[string]any{"name": "h", "namespace": "default"},
			"spec":     map[string]any{"hostname": "h.example", "tlsSecret": map[string]any{"name": "used"}},
		}
		has := func(kind, text string, want bool) func(*Fold) error {
			return func(f *Fold) error {
				for k, v := range f.Objects {
					if k.Kind == kind && strings.Contains(string(v.Data), text) {
						if !want {
							return fmt.Errorf("%s is there", k)
						}
						return nil
					}
				}
				if want {
					return fmt.Errorf("no %s with %s is there", kind, text)
				}
				return nil
			}
		}
		objects, want := six()
		r, s := start(t, source, append(objects, secret, host)...)
		r.Wait(All(Mappings(want), Syncs(1), has("Secret", "used", true)))
		s.Break(objects[1])
		r.Wait(Findings(1, ""))
		host["spec"] = map[string]any{"hostname": "other.example"}
		s.Put(host)
		r.Wait(All(has("Host", "other.example", true), has("Secret", "used", true)))
		s.Restore(objects[1])
		r.Wait(All(Findings(0, ""), has("Secret", "used", false)))
	})
}

// TestAnchors checks that only the trust anchors of a ConfigMap are recorded, and only while something refers to it. The
// source must know BackendTLSPolicies. It returns the rig, which still runs.
func TestAnchors(t *testing.T, source func(t *testing.T) Fixture) *Rig {
	configMap := func(name string) map[string]any {
		key := "-----BEGIN PRIVATE KEY-----\nc2VjcmV0\n-----END PRIVATE KEY-----\n"
		return map[string]any{
			"apiVersion": "v1", "kind": "ConfigMap", "metadata": map[string]any{"name": name, "namespace": "default"},
			"data": map[string]any{"ca.crt": key, "password": "c2VjcmV0"},
		}
	}
	policy := func(name string) map[string]any {
		return map[string]any{
			"apiVersion": "gateway.networking.k8s.io/v1", "kind": "BackendTLSPolicy", "metadata": map[string]any{"name": "p", "namespace": "default"},
			"spec": map[string]any{
				"targetRefs": []any{map[string]any{"group": "", "kind": "Service", "name": "web"}},
				"validation": map[string]any{"hostname": "web", "caCertificateRefs": []any{map[string]any{"group": "", "kind": "ConfigMap", "name": name}}},
			},
		}
	}
	only := func(name string) func(*Fold) error {
		return func(f *Fold) error {
			var names []string
			for k, v := range f.Objects {
				if strings.Contains(string(v.Data), "c2VjcmV0") {
					return fmt.Errorf("%s is recorded as %s", k, v.Data)
				}
				ofThisTest := k.Name == "first" || k.Name == "second" // the source may have others that are referred to
				if ofThisTest && strings.Contains(string(v.Data), "trustAnchors") {
					names = append(names, k.Name)
				}
			}
			if !slices.Equal(names, []string{name}) {
				return fmt.Errorf("the ConfigMaps %v are recorded, want %s", names, name)
			}
			return nil
		}
	}
	r, s := start(t, source, configMap("first"), configMap("second"), policy("first"))
	r.Wait(only("first"))
	s.Put(policy("second"))
	r.Wait(only("second"))
	return r
}

// lastAbout returns the newest event about a Mapping: others may come after it, about what the source has besides.
func (r *Rig) lastAbout(name string) ledger.Event {
	r.T.Helper()
	for _, e := range slices.Backward(r.Hub.Events()) {
		if e.Object.Kind == "Mapping" && e.Object.Name == name {
			return e
		}
	}
	r.T.Fatalf("the Mapping %s was not reported", name)
	return ledger.Event{}
}

// waitTrimmed waits until the hub's word has emptied the outbox.
func (r *Rig) waitTrimmed() {
	r.T.Helper()
	r.Wait(func(*Fold) error {
		if used, _ := r.Outbox.Size(); used > 0 {
			return fmt.Errorf("%d bytes in the outbox", used)
		}
		return nil
	})
}
