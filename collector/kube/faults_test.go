package kube_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/collectortest"
	"github.com/chancery-dev/chancery/collector/kube"
	"github.com/chancery-dev/chancery/internal/kube/kubetest"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
)

type fold = collectortest.Fold

// six returns six Mappings and what a check of them wants.
func six() (objects []map[string]any, want map[string]string) {
	want = map[string]string{}
	for i := range 6 {
		name := fmt.Sprintf("m%d", i)
		objects = append(objects, collectortest.Mapping(name, "/"+name))
		want[name] = "/" + name
	}
	return objects, want
}

// found returns a check that one finding is about where and holds the texts.
func found(where string, texts ...string) func(*fold) error {
	return func(f *fold) error {
	next:
		for _, x := range f.Findings {
			if !strings.HasPrefix(x.Where, where) {
				continue
			}
			for _, text := range texts {
				if !strings.Contains(x.Message, text) {
					continue next
				}
			}
			return nil
		}
		return fmt.Errorf("findings %v, want one about %s with %q", f.Findings, where, texts)
	}
}

// object returns a check that an object is there and its data holds a text, or is not there, for "".
func object(kind, name, text string) func(*fold) error {
	return func(f *fold) error {
		for k, v := range f.Objects {
			if k.Kind == kind && k.Name == name {
				if text == "" || !strings.Contains(string(v.Data), text) {
					return fmt.Errorf("%s is %s", k, v.Data)
				}
				return nil
			}
		}
		if text != "" {
			return fmt.Errorf("no %s %s", kind, name)
		}
		return nil
	}
}

// TestFaults: the API server is killed, also in the middle of a list; is away for a while; and is taken back to an
// older state. The collector goes on all the while, and the ledger ends as the cluster is.
func TestFaults(t *testing.T) {
	k := testbed.APIServer(t)
	k.ApplyFiles(t, filepath.Join(testbed.ModuleRoot(t), "charts", "chancery-crds", "definitions"))
	c := newCluster(t, k)
	objects, want := six()
	c.Put(objects...)
	r := collectortest.NewRig(t, c.Source)

	// It is away at the start.
	k.Kill(t, testbed.PartAPIServer)
	r.Start()
	r.Wait(found("", "cannot be reached"))
	k.Start(t, testbed.PartAPIServer)
	r.Wait(collectortest.All(collectortest.Mappings(want), collectortest.Findings(0, ""), collectortest.Syncs(1)))

	// It goes away later. What was there stays.
	k.Kill(t, testbed.PartAPIServer)
	r.Wait(collectortest.All(found("", "cannot be reached"), collectortest.Mappings(want)))
	k.Start(t, testbed.PartAPIServer)
	r.Wait(collectortest.Findings(0, ""))
	c.Delete(objects[0])
	c.Put(collectortest.Mapping("m1", "/changed"))
	delete(want, "m0")
	want["m1"] = "/changed"
	r.Wait(collectortest.Mappings(want))

	// It is killed while it lists again.
	for range 3 {
		lists := c.proxy.Requests("mappings")
		c.proxy.CloseWatches("*")
		for deadline := time.Now().Add(time.Minute); c.proxy.Requests("mappings") == lists; {
			if time.Now().After(deadline) {
				t.Fatal("no list after a watch was closed")
			}
		}
		k.Kill(t, testbed.PartAPIServer)
		k.Start(t, testbed.PartAPIServer)
	}
	c.Put(collectortest.Mapping("m2", "/after"))
	want["m2"] = "/after"
	r.Wait(collectortest.All(collectortest.Mappings(want), collectortest.Findings(0, "")))

	// It is taken back. What was made since then is gone, and what was gone is back.
	backup := k.Backup(t)
	c.Put(collectortest.Mapping("ghost", "/ghost"))
	c.Delete(objects[5])
	r.Wait(collectortest.All(object("Mapping", "ghost", "/ghost"), object("Mapping", "m5", "")))
	k.Restore(t, backup)
	r.Wait(collectortest.All(collectortest.Mappings(want), collectortest.Findings(0, "")))
	if f := r.Hub.Fold(); f.Problem != "" || len(f.PendingDeletions) > 0 {
		t.Errorf("problem %q, pending %v", f.Problem, f.PendingDeletions)
	}
}

// TestDefinitions: kinds come and go with their definitions, at the version that is stored.
func TestDefinitions(t *testing.T) {
	k := testbed.APIServer(t)
	c := newCluster(t, k)
	r := collectortest.NewRig(t, c.Source)
	r.Start()
	r.Wait(collectortest.All(collectortest.Syncs(1), collectortest.Findings(0, ""), object("Namespace", "default", "default")))

	charts := filepath.Join(testbed.ModuleRoot(t), "charts", "chancery-crds")
	k.ApplyFiles(t, filepath.Join(charts, "v2"))
	v2 := func(name, prefix string) string {
		return fmt.Sprintf("apiVersion: getambassador.io/v2\nkind: Mapping\nmetadata: {name: %s, namespace: default}\nspec: {prefix: %s, service: echo}\n", name, prefix)
	}
	k.Apply(t, v2("old", "/old"))
	r.Wait(collectortest.All(object("Mapping", "old", `"apiVersion":"getambassador.io/v2"`), object("Mapping", "old", "/old")))

	// Edge Stack's policies are collected where they are defined, so that their requests can be refused.
	k.Apply(t, `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: filterpolicies.getambassador.io}
spec:
  group: getambassador.io
  scope: Namespaced
  names: {kind: FilterPolicy, plural: filterpolicies}
  versions:
  - {name: v2, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
---
apiVersion: getambassador.io/v2
kind: FilterPolicy
metadata: {name: login, namespace: default}
spec: {rules: [{host: "*", path: /admin/*, filters: [{name: login}]}]}
`)
	r.Wait(object("FilterPolicy", "login", "/admin/*"))

	k.ApplyFiles(t, testbed.GatewayAPI(t, "standard"))
	k.Apply(t, `apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: chancery}
spec: {controllerName: chancery.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: route, namespace: default}
spec: {hostnames: [a.example]}
`)
	r.Wait(collectortest.All(object("GatewayClass", "chancery", "chancery.dev/gateway"), object("HTTPRoute", "route", "a.example")))

	k.Apply(t, `apiVersion: v1
kind: Service
metadata:
  name: annotated
  namespace: default
  annotations:
    getambassador.io/config: |
      apiVersion: getambassador.io/v2
      kind: Mapping
      name: from-annotation
      prefix: /annotated/
      service: annotated
spec: {ports: [{port: 80}]}
`)
	r.Wait(object("Service", "annotated", "/annotated/"))

	// A definition that goes takes its objects with it; what it takes waits for approval where it is a kind's all.
	k.Delete(t, "apiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\nmetadata: {name: httproutes.gateway.networking.k8s.io}\n")
	r.Wait(func(f *fold) error {
		if err := object("HTTPRoute", "route", "")(f); err != nil && len(f.PendingDeletions) != 1 {
			return err
		}
		return nil
	})
	k.Apply(t, v2("more", "/more"))
	r.Wait(collectortest.All(object("Mapping", "more", "/more"), object("GatewayClass", "chancery", "chancery"), collectortest.Findings(0, "")))
}

// TestRoles: what RBAC denies is named with the rule and the command that grant it; the rest is told; and it is
// read as soon as it may be. Secrets by name need no more than Roles that name them.
func TestRoles(t *testing.T) {
	k := shared(t)
	c := newCluster(t, k)
	read := []string{"get", "list", "watch"}
	rules := []rbacv1.PolicyRule{
		{Verbs: read, APIGroups: []string{"apiextensions.k8s.io"}, Resources: []string{"customresourcedefinitions"}},
		{Verbs: read, APIGroups: []string{"getambassador.io"}, Resources: []string{"*"}},
		{Verbs: read, APIGroups: []string{"chancery.dev"}, Resources: []string{"holds", "fleets", "hostclaims", "targetports"}},
		{Verbs: read, APIGroups: []string{"chancery.dev"}, Resources: []string{"backendpolicies", "listenerpolicies", "routepolicies"}},
		{Verbs: read, APIGroups: []string{"networking.k8s.io"}, Resources: []string{"ingresses", "ingressclasses"}},
		{Verbs: read, APIGroups: []string{""}, Resources: []string{"namespaces"}},
	}
	path := k.UserKubeconfig(t, "collector", rules)
	cfg, err := clientcmd.BuildConfigFromFlags("", path)
	if err != nil {
		t.Fatal(err)
	}
	c.set.Client = client(t, cfg)
	host := map[string]any{
		"apiVersion": "getambassador.io/v3alpha1", "kind": "Host",
		"metadata": map[string]any{"name": "h", "namespace": "default"},
		"spec":     map[string]any{"hostname": "h.example", "tlsSecret": map[string]any{"name": "used"}},
	}
	secret := func(name string) map[string]any {
		return map[string]any{
			"apiVersion": "v1", "kind": "Secret", "type": "Opaque",
			"metadata": map[string]any{"name": name, "namespace": "default"},
			"data":     map[string]any{"tls.crt": "bm90LWEta2V5LWJ1dC1zZWNyZXQ="},
		}
	}
	objects, want := six()
	c.Put(append(objects, host, secret("used"), secret("other"))...)
	r := collectortest.NewRig(t, c.Source)
	r.Start()
	r.Wait(collectortest.All(
		collectortest.Mappings(want), collectortest.Findings(2, ""),
		found("Service", `apiGroups: [""], resources: ["services"], verbs: ["get", "list", "watch"]`, "collector may not read services",
			"kubectl create clusterrole chancery-read-services"),
		found("Secret/default", `resourceNames: ["used"]`, "--resource-name=used"),
	))
	k.UserKubeconfig(t, "collector", append(rules,
		rbacv1.PolicyRule{Verbs: read, APIGroups: []string{""}, Resources: []string{"services"}},
		rbacv1.PolicyRule{Verbs: read, APIGroups: []string{""}, Resources: []string{"secrets"}, ResourceNames: []string{"used"}},
	))
	r.Wait(collectortest.All(
		collectortest.Mappings(want), collectortest.Findings(0, ""), object("Service", "kubernetes", "clusterIP"),
		object("Secret", "used", "tls.key is missing"), object("Secret", "other", ""),
	))
}

// TestNoDefinitions: without the right to read definitions every kind that one defines is unknown, and none is gone.
func TestNoDefinitions(t *testing.T) {
	c := newCluster(t, shared(t))
	objects, want := six()
	c.Put(objects...)
	r := collectortest.NewRig(t, c.Source)
	r.Start()
	r.Wait(collectortest.All(collectortest.Mappings(want), collectortest.Syncs(1)))
	r.Stop()
	c.proxy.Set("customresourcedefinitions", kubetest.Forbid("collector"))
	c.Delete(objects[0])
	r.Start()
	r.Wait(collectortest.All(collectortest.Mappings(want), collectortest.Syncs(2), found("apiextensions.k8s.io/CustomResourceDefinition", "customresourcedefinitions")))
	c.proxy.Set("customresourcedefinitions", nil)
	delete(want, "m0")
	r.Wait(collectortest.All(collectortest.Mappings(want), collectortest.Findings(0, "")))
}

// TestTooManyNamespaces: references to namespaces that do not exist open only so many watches.
func TestTooManyNamespaces(t *testing.T) {
	c := newCluster(t, shared(t))
	c.set.Secrets, c.set.MaxWatches = kube.SecretsByNamespace, 2
	for i, namespace := range []string{"a", "a", "b", "c", "d"} {
		c.k.Apply(t, fmt.Sprintf(`{apiVersion: getambassador.io/v3alpha1, kind: Host, metadata: {name: h%d, namespace: default},
			spec: {hostname: h.example, tlsSecret: {name: s%[1]d, namespace: %s}}}`, i, namespace))
	}
	r := collectortest.NewRig(t, c.Source)
	r.Start()
	r.Wait(collectortest.All(collectortest.Syncs(1), found("Secret", "2 referenced Secrets", "at most 2 namespaces")))
}

// TestTooManySecrets: more Secrets than are followed by name are a finding that names the other ways.
func TestTooManySecrets(t *testing.T) {
	c := newCluster(t, shared(t))
	for i := range 11 {
		var text strings.Builder
		for j := range 20 {
			fmt.Fprintf(&text, "---\napiVersion: getambassador.io/v3alpha1\nkind: Host\nmetadata: {name: h%d-%d, namespace: default}\nspec: {hostname: h.example, tlsSecret: {name: s%d-%d}}\n", i, j, i, j)
		}
		c.k.Apply(t, text.String())
	}
	r := collectortest.NewRig(t, c.Source)
	r.Start()
	r.Wait(collectortest.All(collectortest.Syncs(1), found("Secret", "220 Secrets", "by-namespace")))

	// Another namespace still gets a watch.
	other := c.k.Namespace(t)
	c.k.Apply(t, fmt.Sprintf(`
apiVersion: v1
kind: Secret
metadata: {name: tls, namespace: %[1]s}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: h, namespace: %[1]s}
spec: {hostname: other.example, tlsSecret: {name: tls}}
`, other))
	r.Wait(func(f *collectortest.Fold) error {
		k := ledger.ObjectKey{Cluster: collectortest.Cluster, Kind: "Secret", Namespace: other, Name: "tls"}
		if _, ok := f.Objects[k]; !ok {
			return fmt.Errorf("%s is not recorded", k)
		}
		return nil
	})
}

// TestANamespaceOverItsShare: versions are skipped, and the last one arrives without further changes.
func TestANamespaceOverItsShare(t *testing.T) {
	c := newCluster(t, shared(t))
	r := collectortest.NewRig(t, c.Source)
	r.Share = collector.Share{PerMinute: 3 << 20, Burst: time.Second} // a version takes 4 s
	r.Start()
	r.Wait(collectortest.Syncs(1))
	team, padding := c.k.Namespace(t), strings.Repeat("x", 200<<10)
	const versions = 30
	for i := range versions {
		c.k.Apply(t, fmt.Sprintf(`
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: big, namespace: %s, annotations: {note: %s}}
spec: {hostname: "*", prefix: /%d, service: web}
`, team, padding, i))
	}
	c.Put(collectortest.Mapping("other", "/"))
	r.Wait(collectortest.Mappings(map[string]string{"big": fmt.Sprint("/", versions-1), "other": "/"}))
	var skipped int64
	for _, e := range r.Hub.Events() {
		skipped += e.Skipped
	}
	if skipped == 0 {
		t.Errorf("no event of %d says that versions were skipped", len(r.Hub.Events()))
	}
}

// TestLead: one of two leads; when it is killed while objects are deleted the other goes on, and no ghost is left.
func TestLead(t *testing.T) {
	k := shared(t)
	c := newCluster(t, k)
	objects, want := six()
	c.Put(objects...)
	lease := kube.Lease{Namespace: "default", Name: "collector", Duration: 6 * time.Second}
	var leaders atomic.Int32
	type candidate struct {
		proxy  *kubetest.Proxy
		leads  chan struct{}
		cancel context.CancelFunc
		ended  chan error
	}
	begin := func(name string) *candidate {
		p := kubetest.NewProxy(t, k.Config())
		ctx, cancel := context.WithCancel(context.Background())
		x := &candidate{proxy: p, leads: make(chan struct{}, 8), cancel: cancel, ended: make(chan error, 1)}
		l := lease
		l.Identity = name
		cl := client(t, p.Config())
		go func() {
			x.ended <- kube.Lead(ctx, cl, l, slog.New(slog.DiscardHandler), func(ctx context.Context) error {
				if n := leaders.Add(1); n > 1 {
					t.Errorf("%d lead", n)
				}
				defer leaders.Add(-1)
				x.leads <- struct{}{}
				<-ctx.Done()
				return errors.New("told to end")
			})
		}()
		t.Cleanup(cancel)
		return x
	}
	wait := func(what string, ch <-chan struct{}) {
		t.Helper()
		select {
		case <-ch:
		case <-time.After(time.Minute):
			t.Fatal(what)
		}
	}
	a := begin("a")
	wait("a does not lead", a.leads)
	b := begin("b")

	// a collects; it loses its Lease in the middle of deletions, and b collects with an outbox of its own.
	r := collectortest.NewRig(t, c.Source)
	r.Start()
	r.Wait(collectortest.All(collectortest.Mappings(want), collectortest.Syncs(1)))
	c.Delete(objects[0])
	a.proxy.Set("leases", kubetest.Hang)
	r.Stop()
	c.Delete(objects[1])
	wait("b does not lead after a was cut off", b.leads)
	r.Outbox.Lose()
	r.Start()
	delete(want, "m0")
	delete(want, "m1")
	r.Wait(collectortest.All(collectortest.Mappings(want), collectortest.Syncs(2)))

	// A leader that stops gives the Lease up.
	a.proxy.Set("leases", nil)
	b.cancel()
	if err := <-b.ended; err != nil {
		t.Error(err)
	}
	wait("a does not lead after b stopped", a.leads)
	a.cancel()
	if err := <-a.ended; err != nil {
		t.Error(err)
	}
	// A Lease that nobody renews is taken when it was seen for as long as it says, whatever time is in it.
	k.Apply(t, `
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: abandoned, namespace: default}
spec: {holderIdentity: gone, leaseDurationSeconds: 2, renewTime: "2001-01-01T00:00:00.000000Z"}
`)
	lease.Name = "abandoned"
	begun := time.Now()
	d := begin("d")
	wait("d does not lead", d.leads)
	if took := time.Since(begun); took < 2*time.Second {
		t.Errorf("d took the Lease of another after %s", took)
	}
	d.cancel()
	if err := <-d.ended; err != nil {
		t.Error(err)
	}
	// What run returns by itself, Lead returns.
	boom := errors.New("boom")
	lease.Identity = "c"
	if err := kube.Lead(t.Context(), client(t, k.Config()), lease, slog.New(slog.DiscardHandler), func(context.Context) error { return boom }); !errors.Is(err, boom) {
		t.Errorf("Lead returned %v, want %v", err, boom)
	}
}

// TestLeadIsRefused: without the right to the Lease nobody leads, and the log says what is missing.
func TestLeadIsRefused(t *testing.T) {
	k := testbed.SharedAPIServer(t)
	cfg, err := clientcmd.BuildConfigFromFlags("", k.UserKubeconfig(t, "nobody", nil))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	said := make(chan string, 100)
	log := slog.New(slog.NewTextHandler(lines(said), nil))
	ended := make(chan error, 1)
	go func() {
		ended <- kube.Lead(ctx, client(t, cfg), kube.Lease{Namespace: "default", Name: "refused", Identity: "n"}, log, func(context.Context) error {
			t.Error("it leads")
			return nil
		})
	}()
	for deadline := time.After(time.Minute); ; {
		select {
		case line := <-said:
			if !strings.Contains(line, "cannot get resource") || !strings.Contains(line, "leases") {
				continue
			}
			cancel()
			if err := <-ended; err != nil {
				t.Error(err)
			}
			return
		case <-deadline:
			t.Fatal("the log does not say what is missing")
		}
	}
}

// lines sends what is written to it to a channel, as far as that takes it.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	select {
	case l <- string(b):
	default:
	}
	return len(b), nil
}

func TestOptions(t *testing.T) {
	c := client(t, testbed.SharedAPIServer(t).Config())
	for want, o := range map[string]kube.Options{
		"Client is required":  {},
		`unknown mode "some"`: {Client: c, Secrets: "some"},
	} {
		if _, err := kube.NewSource(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want one with %q", err, want)
		}
	}
	if err := kube.Lead(t.Context(), c, kube.Lease{Namespace: "x"}, slog.New(slog.DiscardHandler), nil); err == nil {
		t.Error("a Lease without a name is taken")
	}
}

// TestAnchors: the ConfigMaps that are referred to come and go, also that of a class of ingress-nginx.
func TestAnchors(t *testing.T) {
	k := testbed.APIServer(t)
	k.ApplyFiles(t, filepath.Join(testbed.GatewayAPI(t, "standard"), "gateway.networking.k8s.io_backendtlspolicies.yaml"))
	k.Apply(t, "{apiVersion: v1, kind: ConfigMap, metadata: {name: nginx, namespace: default}, data: {block-cidrs: 192.0.2.0/24}}")
	k.Apply(t, `{apiVersion: networking.k8s.io/v1, kind: IngressClass, spec: {controller: k8s.io/ingress-nginx}, metadata: {name: nginx, annotations: {chancery.dev/ingress-nginx: --configmap=default/nginx}}}`)
	for _, access := range []kube.SecretAccess{kube.SecretsByName, kube.SecretsAll} {
		t.Run(string(access), func(t *testing.T) {
			c := newCluster(t, k)
			c.set.Secrets = access
			r := collectortest.TestAnchors(t, func(*testing.T) collectortest.Fixture { return c })
			k.Delete(t, "{apiVersion: gateway.networking.k8s.io/v1, kind: BackendTLSPolicy, metadata: {name: p, namespace: default}}")
			r.Wait(collectortest.All(object("ConfigMap", "second", ""), object("ConfigMap", "nginx", "192.0.2.0/24")))
		})
	}
}
