package kube_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/collectortest"
	"github.com/chancery-dev/chancery/collector/kube"
	apiserver "github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/internal/kube/kubetest"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
)

// quick is a timing under which faults show within seconds.
var quick = apiserver.Timing{
	Silence: time.Second, Stream: 2 * time.Second, NoStream: time.Millisecond, Request: 20 * time.Second,
	Grace: 500 * time.Millisecond, Relist: 2 * time.Second, Confirm: 200 * time.Millisecond,
	BackoffMin: 50 * time.Millisecond, BackoffMax: 300 * time.Millisecond,
}

// cluster is a source on a real API server, with a proxy before it for its faults.
type cluster struct {
	t     testing.TB
	k     *testbed.Kube
	proxy *kubetest.Proxy
	set   kube.Options
	fault kubetest.Fault // that Break makes of the object's kind
}

func newCluster(t testing.TB, k *testbed.Kube) *cluster {
	c := &cluster{t: t, k: k, proxy: kubetest.NewProxy(t, k.Config()), fault: kubetest.Forbid("system:serviceaccount:chancery:collector")}
	c.set = kube.Options{Client: client(t, c.proxy.Config()), Timing: quick, Normaliser: collectortest.Normaliser()}
	return c
}

func client(t testing.TB, cfg *rest.Config) *apiserver.Client {
	t.Helper()
	c, err := apiserver.NewClient(cfg, apiserver.Options{Part: "collector", Cluster: "east"})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *cluster) Source() collector.Source {
	c.t.Helper()
	c.set.Logger = slog.New(slog.NewTextHandler(c.t.Output(), nil))
	s, err := kube.NewSource(c.set)
	if err != nil {
		c.t.Fatal(err)
	}
	return s
}

func (c *cluster) Put(objects ...map[string]any) {
	c.t.Helper()
	for _, o := range objects {
		c.k.Apply(c.t, asYAML(c.t, o))
	}
}

func (c *cluster) Delete(objects ...map[string]any) {
	c.t.Helper()
	defer c.proxy.Hold()() // however long each takes, it is one change
	for _, o := range objects {
		c.k.Delete(c.t, asYAML(c.t, o))
	}
}

// asYAML returns an object as the API server takes it: one of type kubernetes.io/tls must be complete.
func asYAML(t testing.TB, o map[string]any) string {
	t.Helper()
	b, err := yaml.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(b), "type: kubernetes.io/tls", "type: Opaque")
}

func plural(o map[string]any) string { return strings.ToLower(o["kind"].(string)) + "s" }

func (c *cluster) Break(o map[string]any) { c.proxy.Set(plural(o), c.fault) }

func (c *cluster) Restore(o map[string]any) {
	c.t.Helper()
	c.Put(o)
	c.proxy.Set(plural(o), nil)
}

// wide is a cluster whose faults are of a whole kind.
type wide struct{ *cluster }

func (wide) KindWide() {}

// shared returns the API server that tests share, with our definitions and nothing else, and takes away what the test
// leaves there.
func shared(t testing.TB) *testbed.Kube {
	t.Helper()
	k := testbed.SharedAPIServer(t, filepath.Join(testbed.ModuleRoot(t), "charts", "chancery-crds", "definitions"))
	t.Cleanup(func() {
		for _, r := range []schema.GroupVersionResource{
			mappings, apiserver.GVR("getambassador.io", "v3alpha1", "hosts"), apiserver.GVR("", "v1", "secrets"), services,
		} {
			all := k.Dynamic(t).Resource(r)
			l, err := all.List(context.Background(), metav1.ListOptions{})
			if err != nil {
				t.Error(err)
				continue
			}
			for _, o := range l.Items {
				if r == services && o.GetName() == "kubernetes" {
					continue
				}
				if err := all.Namespace(o.GetNamespace()).Delete(context.Background(), o.GetName(), metav1.DeleteOptions{}); err != nil {
					t.Error(err)
				}
			}
		}
	})
	return k
}

var (
	mappings = apiserver.GVR("getambassador.io", "v3alpha1", "mappings")
	services = apiserver.GVR("", "v1", "services")
)

func TestSource(t *testing.T) {
	deep := []byte(`"spec":` + strings.Repeat(`{"a":`, 120) + `1` + strings.Repeat(`}`, 120) + `,"ignored":`)
	// of returns sources that are changed before they are used.
	of := func(change func(*cluster)) func(*testing.T) collectortest.Fixture {
		return func(t *testing.T) collectortest.Fixture {
			c := newCluster(t, shared(t))
			change(c)
			return wide{c}
		}
	}
	collectortest.TestSource(t, of(func(*cluster) {}))
	for name, f := range map[string]kubetest.Fault{
		"garbage": kubetest.Body("text/html", "<html>Welcome</html>"),
		"away":    func(http.ResponseWriter, kubetest.Request) { panic(http.ErrAbortHandler) },
	} {
		t.Run("kind "+name, func(t *testing.T) { collectortest.TestUnreadable(t, of(func(c *cluster) { c.fault = f })) })
	}
	t.Run("object that cannot be told", func(t *testing.T) {
		collectortest.TestUnreadable(t, func(t *testing.T) collectortest.Fixture {
			c := newCluster(t, shared(t))
			c.fault = kubetest.Edit(func(b []byte) []byte {
				// The spec of m1 alone; objects begin with their apiVersion.
				var out []byte
				for i, part := range bytes.SplitAfter(b, []byte(`"apiVersion":"getambassador.io/v3alpha1"`)) {
					if i > 0 && bytes.Contains(part, []byte(`"name":"m1"`)) {
						part = bytes.Replace(part, []byte(`"spec":`), deep, 1)
					}
					out = append(out, part...)
				}
				return out
			})
			return c
		})
	})
	for _, access := range []kube.SecretAccess{kube.SecretsByNamespace, kube.SecretsAll} {
		t.Run("Secrets "+string(access), func(t *testing.T) { collectortest.TestSecrets(t, of(func(c *cluster) { c.set.Secrets = access })) })
	}
}

// Deletes wait a moment for more of their kind. A route that is created meanwhile must not be served ahead of them.
func TestNoChangeOvertakesADelete(t *testing.T) {
	c := newCluster(t, shared(t))
	objects, want := six()
	c.Put(objects...)
	r := collectortest.NewRig(t, c.Source)
	r.Start()
	r.Wait(collectortest.All(collectortest.Mappings(want), collectortest.Syncs(1)))

	release := c.proxy.Hold()
	c.k.Delete(t, asYAML(t, collectortest.Mapping("m1", want["m1"])))
	c.Put(collectortest.Mapping("heir", "/"))
	release()
	delete(want, "m1")
	want["heir"] = "/"
	r.Wait(collectortest.Mappings(want))

	for _, e := range r.Hub.Events() {
		if e.Type == ledger.ObjectDelete {
			break
		}
		if e.Object.Name == "heir" && !e.More {
			t.Error("the new Mapping was reported ahead of the earlier delete, and does not announce it")
		}
	}
}
