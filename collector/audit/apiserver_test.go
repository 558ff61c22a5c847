//go:build !fuzzing

package audit_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/audit"
	"github.com/chancery-dev/chancery/collector/collectortest"
	"github.com/chancery-dev/chancery/collector/kube"
	apiserver "github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
)

// logServices is a kind that is stored as v3alpha1 and written as v2, as Emissary's are.
const logServices = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: logservices.getambassador.io}
spec:
  group: getambassador.io
  names: {kind: LogService, listKind: LogServiceList, plural: logservices, singular: logservice}
  scope: Namespaced
  versions:
  - {name: v3alpha1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
  - {name: v2, served: true, storage: false, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
`

var ingresses = apiserver.GVR("networking.k8s.io", "v1", "ingresses")

// host is where the webhook listens. Connections begin at 127.0.0.1: none takes the port while nobody listens.
const host = "127.0.0.2"

// world is a cluster with two collectors: its API server calls one, and the other collects.
type world struct {
	t       *testing.T
	k       *testbed.Kube
	book    *audit.Book // of the one that collects
	rig     *collectortest.Rig
	server  *http.Server
	address string
	hurry   func() // has the API server wait no longer than the example says
}

func newWorld(t *testing.T) *world {
	k := testbed.SharedAPIServer(t, filepath.Join(testbed.ModuleRoot(t), "charts", "chancery-crds", "definitions", "getambassador.io_mappings.yaml"))
	k.Apply(t, logServices)
	w := &world{t: t, k: k}

	srv := server(t)
	w.book = subscribe(t, connect(t, srv), "collects", nil)
	handler, err := audit.Handler(audit.Config{
		Normaliser: collectortest.Normaliser(), Book: audit.NewBook(), Token: token,
		Share: audit.Share(connect(t, srv), collectortest.Cluster, "called"),
	})
	if err != nil {
		t.Fatal(err)
	}
	keeper, ca := credentials(t)
	l, err := net.Listen("tcp", host+":0")
	if err != nil {
		t.Fatal(err)
	}
	w.address = l.Addr().String()
	w.server = &http.Server{Handler: handler, ReadHeaderTimeout: patience}
	ended := make(chan error, 1)
	go func() { ended <- w.server.Serve(tls.NewListener(l, keeper.WebhookTLS())) }()
	t.Cleanup(func() {
		if err := w.server.Close(); err != nil {
			t.Error(err)
		}
		if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	})
	w.install(ca)
	t.Cleanup(w.clean)

	c, err := apiserver.NewClient(k.Config(), apiserver.Options{Part: "collector", Cluster: string(collectortest.Cluster)})
	if err != nil {
		t.Fatal(err)
	}
	w.rig = collectortest.NewRig(t, func() collector.Source {
		s, err := kube.NewSource(kube.Options{Client: c, Normaliser: collectortest.Normaliser(), Auditor: w.book})
		if err != nil {
			t.Fatal(err)
		}
		return s
	})
	return w
}

// credentials returns those of a collector that API servers call.
func credentials(t *testing.T) (*pki.Keeper, []byte) {
	t.Helper()
	a, err := pki.Init(filepath.Join(t.TempDir(), "pki"))
	if err != nil {
		t.Fatal(err)
	}
	c, err := a.Issue(pki.Collector, string(collectortest.Cluster), []string{host}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := c.Save(dir); err != nil {
		t.Fatal(err)
	}
	keeper, err := pki.Watch(dir, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	return keeper, a.CA()
}

// exampleWebhook returns the webhook of examples/kubernetes, filled in as the documentation says, with an address in the
// place of the Service.
func exampleWebhook(t *testing.T, address, token string, ca []byte) *admissionregistrationv1.ValidatingWebhookConfiguration {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(testbed.ModuleRoot(t), "examples", "kubernetes", "webhook.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	text := strings.NewReplacer("/who/TOKEN", audit.Path+token, "CA_BUNDLE", base64.StdEncoding.EncodeToString(ca)).Replace(string(raw))
	_, text, _ = strings.Cut(text, "\n---\n")
	var hook admissionregistrationv1.ValidatingWebhookConfiguration
	if err := yaml.UnmarshalStrict([]byte(text), &hook); err != nil {
		t.Fatal(err)
	}
	client := &hook.Webhooks[0].ClientConfig
	url := "https://" + address + *client.Service.Path
	client.Service, client.URL = nil, &url
	return &hook
}

// applyWebhook has the API server call a webhook until the test ends.
func applyWebhook(t *testing.T, k *testbed.Kube, hook *admissionregistrationv1.ValidatingWebhookConfiguration) {
	t.Helper()
	text, err := yaml.Marshal(hook)
	if err != nil {
		t.Fatal(err)
	}
	k.Apply(t, string(text))
	t.Cleanup(func() { k.Delete(t, string(text)) })
}

// install has the API server call the webhook, and waits until it does.
func (w *world) install(ca []byte) {
	w.t.Helper()
	hook := exampleWebhook(w.t, w.address, token, ca)
	limit := *hook.Webhooks[0].TimeoutSeconds
	hook.Webhooks[0].TimeoutSeconds = new(int32(30)) // the API server takes no longer for an answer, and a machine may
	w.hurry = func() {
		hook.Webhooks[0].TimeoutSeconds = &limit
		applyWebhook(w.t, w.k, hook)
	}
	applyWebhook(w.t, w.k, hook)
	n := 0
	until(w.t, "the API server calls", func() bool {
		n++
		w.as("nobody").apply(mapped("probe", fmt.Sprintf("/%d", n), nil), "probe")
		return w.book.Len() > 0
	})
}

// clean takes away what the test made: the API server serves the package's next test too.
func (w *world) clean() {
	for _, r := range []schema.GroupVersionResource{
		apiserver.GVR("getambassador.io", "v3alpha1", "mappings"), apiserver.GVR("getambassador.io", "v3alpha1", "logservices"), ingresses,
	} {
		err := w.k.Dynamic(w.t).Resource(r).Namespace("default").DeleteCollection(context.WithoutCancel(w.t.Context()), metav1.DeleteOptions{}, metav1.ListOptions{})
		if err != nil && !apierrors.IsNotFound(err) { // a kind that was defined just now is not served yet
			w.t.Error(err)
		}
	}
}

// user is somebody who asks for changes.
type user struct {
	*world
	client *dynamic.DynamicClient
	dryRun []string
}

// as returns a user with every right.
func (w *world) as(name string) *user {
	w.t.Helper()
	cfg := w.k.Config()
	cfg.Impersonate = rest.ImpersonationConfig{UserName: name, Groups: []string{"system:masters"}}
	c, err := dynamic.NewForConfig(cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	return &user{world: w, client: c}
}

// mapped returns a Mapping with more metadata.
func mapped(name, prefix string, meta map[string]any) map[string]any {
	m := collectortest.Mapping(name, prefix)
	for k, v := range meta {
		m["metadata"].(map[string]any)[k] = v
	}
	return m
}

func (u *user) at(o map[string]any) (dynamic.ResourceInterface, *unstructured.Unstructured) {
	v := &unstructured.Unstructured{Object: o}
	gvk := v.GroupVersionKind()
	r := schema.GroupVersionResource{Group: gvk.Group, Version: gvk.Version, Resource: strings.ToLower(gvk.Kind) + "s"}
	if gvk.Kind == "Ingress" {
		r = ingresses
	}
	return u.client.Resource(r).Namespace("default"), v
}

// apply applies an object with a program.
func (u *user) apply(o map[string]any, manager string) {
	u.t.Helper()
	r, v := u.at(o)
	_, err := r.Apply(u.t.Context(), v.GetName(), v, metav1.ApplyOptions{FieldManager: manager, Force: true, DryRun: u.dryRun})
	if err != nil {
		u.t.Fatal(err)
	}
}

func (u *user) patch(o map[string]any, kind, text, manager string, subresources ...string) {
	u.t.Helper()
	r, v := u.at(o)
	kinds := map[string]string{"merge": "application/merge-patch+json", "json": "application/json-patch+json"}
	if _, err := r.Patch(u.t.Context(), v.GetName(), types.PatchType(kinds[kind]), []byte(text), metav1.PatchOptions{FieldManager: manager}, subresources...); err != nil {
		u.t.Fatal(err)
	}
}

func (u *user) delete(o map[string]any) {
	u.t.Helper()
	r, v := u.at(o)
	if err := r.Delete(u.t.Context(), v.GetName(), metav1.DeleteOptions{DryRun: u.dryRun}); err != nil {
		u.t.Fatal(err)
	}
}

func key(o map[string]any) ledger.ObjectKey {
	v := &unstructured.Unstructured{Object: o}
	return ledger.ObjectKey{Cluster: collectortest.Cluster, Group: v.GroupVersionKind().Group, Kind: v.GetKind(), Namespace: "default", Name: v.GetName()}
}

// by waits until an object's newest version holds a text, and checks who it is by.
func (w *world) by(o map[string]any, text, name, source string) {
	w.t.Helper()
	var got ledger.Actor
	w.rig.Wait(func(f *collectortest.Fold) error {
		v, ok := f.Objects[key(o)]
		if !ok || !bytes.Contains(v.Data, []byte(text)) {
			return fmt.Errorf("%s is %s", key(o), v.Data)
		}
		got = v.Event.Actor
		return nil
	})
	if want := (ledger.Actor{Name: name, Source: source}); got != want {
		w.t.Errorf("%s with %s is by %v, want %v", key(o), text, got, want)
	}
}

// gone waits until an object's delete is told, and checks who it is by.
func (w *world) gone(o map[string]any, name, source string) {
	w.t.Helper()
	w.rig.Wait(func(f *collectortest.Fold) error {
		if _, ok := f.Objects[key(o)]; ok {
			return fmt.Errorf("%s is there", key(o))
		}
		return nil
	})
	events := w.rig.Hub.Events()
	i := slices.IndexFunc(events, func(e ledger.Event) bool { return e.Type == ledger.ObjectDelete && e.Object == key(o) })
	if i < 0 {
		w.t.Errorf("no delete of %s", key(o))
		return
	}
	if want := (ledger.Actor{Name: name, Source: source}); events[i].Actor != want {
		w.t.Errorf("%s is deleted by %v, want %v", key(o), events[i].Actor, want)
	}
}

// TestAPIServer: what a real API server says of its users is in the events of the collector that it does not call.
func TestAPIServer(t *testing.T) {
	w := newWorld(t)
	const (
		argo     = "system:serviceaccount:argocd:argocd-application-controller"
		deployer = "system:serviceaccount:ci:deployer"
	)
	synced := map[string]any{"annotations": map[string]any{"argocd.argoproj.io/tracking-id": "shop:getambassador.io/Mapping:default/shop"}}
	var objects []map[string]any
	for i := range 12 {
		objects = append(objects, mapped(fmt.Sprintf("m%d", i), "/0", nil))
		w.as("alice").apply(objects[i], "kubectl")
	}
	w.rig.Start()
	for _, o := range objects {
		w.by(o, `"/0"`, "alice", "webhook")
	}

	// People, by whatever program.
	w.as("bob").apply(mapped("m0", "/bob", nil), "kubectl")
	w.by(objects[0], "/bob", "bob", "webhook")
	w.as("oidc:çarol@example.com").patch(objects[0], "merge", `{"metadata":{"labels":{"a":"b"}}}`, "k9s")
	w.by(objects[0], `"labels"`, "oidc:çarol@example.com", "webhook")
	w.as("alice").patch(objects[1], "json", `[{"op":"replace","path":"/spec/prefix","value":"/json"}]`, "kubectl-edit")
	w.by(objects[1], "/json", "alice", "webhook")

	// What asks for nothing is nobody's change.
	mallory := w.as("mallory")
	mallory.apply(mapped("m1", "/json", nil), "kubectl")
	mallory.patch(objects[1], "merge", `{"status":{"state":"Running"}}`, "kubectl", "status")
	mallory.dryRun = []string{metav1.DryRunAll}
	mallory.apply(mapped("m2", "/next", nil), "kubectl")
	mallory.delete(objects[11])
	w.as("bob").apply(mapped("m2", "/next", nil), "kubectl")
	w.by(objects[2], "/next", "bob", "webhook")
	w.by(objects[1], "/json", "alice", "webhook")

	// A controller that syncs an application stands for it; a person who runs the same tool does not.
	shop := mapped("shop", "/argo", synced)
	w.as(argo).apply(shop, "argocd-controller")
	w.by(shop, "/argo", "argocd/shop", "gitops")
	w.as("dave").apply(mapped("shop", "/dave", synced), "argocd-controller")
	w.by(shop, "/dave", "dave", "webhook")
	w.as(deployer).apply(mapped("m3", "/ci", nil), "kubectl")
	w.by(objects[3], "/ci", deployer, "webhook")

	// Another version of the API than the stored one.
	logs := func(version, service string) map[string]any {
		return map[string]any{
			"apiVersion": "getambassador.io/" + version, "kind": "LogService", "metadata": map[string]any{"name": "logs", "namespace": "default"},
			"spec": map[string]any{"service": service},
		}
	}
	w.as("alice").apply(logs("v2", "first"), "kubectl")
	w.by(logs("v2", ""), `v3alpha1"`, "alice", "webhook")
	w.as("bob").apply(logs("v2", "second"), "kubectl")
	w.by(logs("v2", ""), "second", "bob", "webhook")

	// A kind of Kubernetes' own, which the server fills in.
	ingress := map[string]any{
		"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": map[string]any{"name": "web", "namespace": "default"},
		"spec": map[string]any{"defaultBackend": map[string]any{"service": map[string]any{"name": "web", "port": map[string]any{"number": int64(80)}}}},
	}
	w.as("erin").apply(ingress, "kubectl")
	w.rig.Wait(func(f *collectortest.Fold) error {
		if _, ok := f.Objects[key(ingress)]; !ok {
			return errors.New("no Ingress")
		}
		return nil
	})
	w.as("erin").patch(ingress, "merge", `{"metadata":{"labels":{"a":"b"}}}`, "kubectl")
	w.by(ingress, `"labels"`, "erin", "webhook")

	// Deletes.
	w.as("bob").delete(objects[5])
	w.gone(objects[5], "bob", "webhook")
	w.as(argo).delete(shop)
	w.gone(shop, argo, "webhook")
	r, _ := w.as("frank").at(objects[6])
	if err := r.DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{FieldSelector: "metadata.name=m6"}); err != nil {
		t.Fatal(err)
	}
	w.gone(objects[6], "frank", "webhook")
	w.as("alice").patch(objects[7], "merge", `{"metadata":{"finalizers":["example.com/hold"]}}`, "kubectl")
	w.by(objects[7], "example.com/hold", "alice", "webhook")
	w.as("bob").delete(objects[7])
	w.by(objects[7], "deletionTimestamp", "bob", "webhook")
	w.as("system:serviceaccount:x:finalizer").patch(objects[7], "merge", `{"metadata":{"finalizers":null}}`, "finalizer")
	w.gone(objects[7], "bob", "webhook")

	// A collector that begins anew, and has no notes, tells nothing that was told.
	puts := func() (n int) {
		for _, e := range w.rig.Hub.Events() {
			if e.Type == ledger.ObjectPut {
				n++
			}
		}
		return n
	}
	before, syncs := puts(), w.rig.Hub.Fold().Syncs
	book := w.book
	w.book = audit.NewBook()
	w.rig.Restart()
	w.rig.Wait(collectortest.Syncs(syncs + 1))
	if n := puts() - before; n != 0 {
		t.Errorf("%d objects are told again", n)
	}
	w.by(objects[0], "/bob", "oidc:çarol@example.com", "webhook")
	w.book = book
	w.rig.Restart()
	w.rig.Wait(collectortest.Syncs(syncs + 2))

	// Where nobody answers, changes go on, and what metadata says is told.
	w.hurry()
	if err := w.server.Close(); err != nil {
		t.Fatal(err)
	}
	w.as("alice").apply(mapped("m8", "/away", nil), "some-tool")
	w.by(objects[8], "/away", "some-tool", "managed-fields")
	w.as("bob").delete(objects[9])
	w.gone(objects[9], "", "")
	hang, err := net.Listen("tcp", w.address)
	if err != nil {
		t.Fatal(err)
	}
	defer hang.Close()
	w.as("alice").apply(mapped("m8", "/hangs", nil), "some-tool")
	w.by(objects[8], "/hangs", "some-tool", "managed-fields")
}
