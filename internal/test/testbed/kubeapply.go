package testbed

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
	"sigs.k8s.io/yaml"
)

// fieldManager owns the fields that a test applies.
const fieldManager = "testbed"

// Apply applies the objects of YAML documents by server-side apply, definitions and namespaces first, and waits until
// the definitions among them are established and served. An object without a namespace goes into "default" where its
// kind wants one.
func (k *Kube) Apply(tb testing.TB, documents ...string) {
	tb.Helper()
	var objects []*unstructured.Unstructured
	for _, d := range documents {
		found, err := parseObjects([]byte(d))
		if err != nil {
			tb.Fatalf("apply to %s: %v", k.Context, err)
		}
		objects = append(objects, found...)
	}
	k.applyAll(tb, objects)
}

// ApplyFiles applies YAML files, and all YAML files of folders, as Apply does.
func (k *Kube) ApplyFiles(tb testing.TB, paths ...string) {
	tb.Helper()
	var objects []*unstructured.Unstructured
	for _, p := range paths {
		files := []string{p}
		if info, err := os.Stat(p); err == nil && info.IsDir() {
			if files, err = filepath.Glob(filepath.Join(p, "*.yaml")); err != nil {
				tb.Fatal(err)
			}
			files = slices.DeleteFunc(files, func(f string) bool { return filepath.Base(f) == "kustomization.yaml" })
		}
		for _, f := range files {
			raw, err := os.ReadFile(f)
			if err != nil {
				tb.Fatalf("apply to %s: %v", k.Context, err)
			}
			found, err := parseObjects(raw)
			if err != nil {
				tb.Fatalf("apply %s to %s: %v", f, k.Context, err)
			}
			objects = append(objects, found...)
		}
	}
	k.applyAll(tb, objects)
}

// Delete deletes the objects of YAML documents, of which only kind, name and namespace matter. It does not wait for
// finalizers; an object that is not there is no error.
func (k *Kube) Delete(tb testing.TB, documents ...string) {
	tb.Helper()
	a := k.applier(tb)
	for _, d := range documents {
		objects, err := parseObjects([]byte(d))
		if err != nil {
			tb.Fatalf("delete from %s: %v", k.Context, err)
		}
		for _, o := range objects {
			err := a.retry(outlive(tb), o, func(at dynamic.ResourceInterface) error {
				err := at.Delete(outlive(tb), o.GetName(), metav1.DeleteOptions{})
				if apierrors.IsNotFound(err) {
					return nil
				}
				return err
			})
			if err != nil {
				tb.Fatalf("delete %s %s from %s: %v", o.GetKind(), o.GetName(), k.Context, err)
			}
		}
	}
}

// Namespace makes a namespace with a name that no other has, and returns the name.
func (k *Kube) Namespace(tb testing.TB) string {
	tb.Helper()
	o := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "v1", "kind": "Namespace", "metadata": map[string]any{"generateName": "test-"},
	}}
	made, err := k.Dynamic(tb).Resource(schema.GroupVersionResource{Version: "v1", Resource: "namespaces"}).
		Create(outlive(tb), o, metav1.CreateOptions{FieldManager: fieldManager})
	if err != nil {
		tb.Fatalf("make a namespace in %s: %v", k.Context, err)
	}
	return made.GetName()
}

// Dynamic returns a dynamic client with the configuration that Config returns.
func (k *Kube) Dynamic(tb testing.TB) *dynamic.DynamicClient {
	tb.Helper()
	c, err := dynamic.NewForConfig(k.Config())
	if err != nil {
		tb.Fatalf("client of %s: %v", k.Context, err)
	}
	return c
}

// UserKubeconfig makes a user that may do what the rules say and nothing else, and returns the path of a kubeconfig
// for it, whose only context has the name Context. The user is the service account "default/NAME" with a ClusterRole
// "test-NAME"; a second call with the same name changes what it may do. The file lives as long as the test.
func (k *Kube) UserKubeconfig(tb testing.TB, name string, rules []rbacv1.PolicyRule) string {
	tb.Helper()
	role := rbacv1.ClusterRole{
		TypeMeta:   metav1.TypeMeta{APIVersion: "rbac.authorization.k8s.io/v1", Kind: "ClusterRole"},
		ObjectMeta: metav1.ObjectMeta{Name: "test-" + name}, Rules: rules,
	}
	text, err := yaml.Marshal(role)
	if err != nil {
		tb.Fatal(err)
	}
	k.Apply(tb, string(text), fmt.Sprintf(`
apiVersion: v1
kind: ServiceAccount
metadata: {name: %[1]s, namespace: default}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: test-%[1]s}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: test-%[1]s}
subjects: [{kind: ServiceAccount, name: %[1]s, namespace: default}]
`, name))

	request := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "metadata": map[string]any{"name": name},
		"spec": map[string]any{"expirationSeconds": int64(24 * 3600)},
	}}
	got, err := k.Dynamic(tb).Resource(schema.GroupVersionResource{Version: "v1", Resource: "serviceaccounts"}).
		Namespace("default").Create(outlive(tb), request, metav1.CreateOptions{}, "token")
	if err != nil {
		tb.Fatalf("token for %s in %s: %v", name, k.Context, err)
	}
	token, _, err := unstructured.NestedString(got.Object, "status", "token")
	if err != nil || token == "" {
		tb.Fatalf("token for %s in %s: the answer has none (%v)", name, k.Context, err)
	}
	cfg, err := clientcmd.LoadFromFile(k.Kubeconfig)
	if err != nil {
		tb.Fatal(err)
	}
	context := cfg.Contexts[k.Context]
	context.AuthInfo = name
	cfg.AuthInfos = map[string]*clientcmdapi.AuthInfo{name: {Token: token}}
	file := filepath.Join(tb.TempDir(), "kubeconfig")
	if err := clientcmd.WriteToFile(*cfg, file); err != nil {
		tb.Fatal(err)
	}
	return file
}

func (k *Kube) applyAll(tb testing.TB, objects []*unstructured.Unstructured) {
	tb.Helper()
	a := k.applier(tb)
	slices.SortStableFunc(objects, func(a, b *unstructured.Unstructured) int { return rank(a) - rank(b) })
	for i, o := range objects {
		if i > 0 && rank(objects[i-1]) == 0 && rank(o) > 0 {
			a.waitEstablished(tb, objects[:i])
		}
		err := a.retry(outlive(tb), o, func(at dynamic.ResourceInterface) error {
			_, err := at.Apply(outlive(tb), o.GetName(), o, metav1.ApplyOptions{FieldManager: fieldManager, Force: true})
			return err
		})
		if err != nil {
			tb.Fatalf("apply %s %s to %s: %v", o.GetKind(), o.GetName(), k.Context, err)
		}
	}
	a.waitEstablished(tb, objects)
}

// rank orders kinds: definitions, namespaces, all others.
func rank(o *unstructured.Unstructured) int {
	switch o.GetKind() {
	case "CustomResourceDefinition":
		return 0
	case "Namespace":
		return 1
	default:
		return 2
	}
}

type applier struct {
	client dynamic.Interface
	paths  *rest.RESTClient
	known  map[schema.GroupVersionKind]metav1.APIResource
}

func (k *Kube) applier(tb testing.TB) *applier {
	tb.Helper()
	paths, err := rest.UnversionedRESTClientFor(unversioned(k.Config()))
	if err != nil {
		tb.Fatalf("client of %s: %v", k.Context, err)
	}
	return &applier{client: k.Dynamic(tb), paths: paths, known: map[schema.GroupVersionKind]metav1.APIResource{}}
}

// resource asks the API server for the resource of a kind.
func (a *applier) resource(ctx context.Context, gvk schema.GroupVersionKind) (metav1.APIResource, error) {
	if r, ok := a.known[gvk]; ok {
		return r, nil
	}
	path := "/apis/" + gvk.GroupVersion().String()
	if gvk.Group == "" {
		path = "/api/" + gvk.Version
	}
	raw, err := a.paths.Get().AbsPath(path).DoRaw(ctx)
	if err != nil {
		return metav1.APIResource{}, err
	}
	var list metav1.APIResourceList
	if err := json.Unmarshal(raw, &list); err != nil {
		return metav1.APIResource{}, err
	}
	for _, r := range list.APIResources {
		if r.Kind == gvk.Kind && !strings.Contains(r.Name, "/") {
			a.known[gvk] = r
			return r, nil
		}
	}
	return metav1.APIResource{}, fmt.Errorf("%s has no kind %s", path, gvk.Kind)
}

// retry finds the resource of an object and calls do with it, again and again while the kind is not known yet or the
// API server is not there. What the API server says of the object itself is final.
func (a *applier) retry(ctx context.Context, o *unstructured.Unstructured, do func(dynamic.ResourceInterface) error) error {
	gvk := o.GroupVersionKind()
	var final error
	err := poll(ctx, func() error {
		r, err := a.resource(ctx, gvk)
		if err != nil {
			return err
		}
		all := a.client.Resource(gvk.GroupVersion().WithResource(r.Name))
		var at dynamic.ResourceInterface = all
		if r.Namespaced {
			at = all.Namespace(cmp.Or(o.GetNamespace(), "default"))
		}
		err = do(at)
		if apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) || apierrors.IsForbidden(err) || apierrors.IsAlreadyExists(err) {
			final = err
			return nil
		}
		return err
	})
	return errors.Join(err, final)
}

func (a *applier) waitEstablished(tb testing.TB, objects []*unstructured.Unstructured) {
	tb.Helper()
	crds := schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}
	for _, o := range objects {
		if rank(o) != 0 {
			continue
		}
		err := poll(outlive(tb), func() error {
			live, err := a.client.Resource(crds).Get(outlive(tb), o.GetName(), metav1.GetOptions{})
			if err != nil {
				return err
			}
			conditions, _, err := unstructured.NestedSlice(live.Object, "status", "conditions")
			if err != nil {
				return err
			}
			for _, c := range conditions {
				if c, ok := c.(map[string]any); ok && c["type"] == "Established" && c["status"] == "True" {
					return a.served(outlive(tb), live)
				}
			}
			return fmt.Errorf("its conditions are %v", conditions)
		})
		if err != nil {
			tb.Fatalf("wait until the definition %s is established: %v", o.GetName(), err)
		}
	}
}

// served returns an error while the API server does not name the kind of a definition to who asks what there is, or does
// not know its objects: both come a little after it is established.
func (a *applier) served(ctx context.Context, definition *unstructured.Unstructured) error {
	var d struct {
		Spec struct {
			Group string `json:"group"`
			Names struct {
				Kind string `json:"kind"`
			} `json:"names"`
			Versions []struct {
				Name   string `json:"name"`
				Served bool   `json:"served"`
			} `json:"versions"`
		} `json:"spec"`
	}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(definition.Object, &d); err != nil {
		return err
	}
	for _, v := range d.Spec.Versions {
		if !v.Served {
			continue
		}
		gv := schema.GroupVersion{Group: d.Spec.Group, Version: v.Name}
		r, err := a.resource(ctx, gv.WithKind(d.Spec.Names.Kind))
		if err != nil {
			return err
		}
		if _, err := a.client.Resource(gv.WithResource(r.Name)).List(ctx, metav1.ListOptions{Limit: 1}); err != nil {
			return err
		}
	}
	return nil
}

// parseObjects reads the objects of YAML documents; lists are taken apart.
func parseObjects(raw []byte) ([]*unstructured.Unstructured, error) {
	var out []*unstructured.Unstructured
	docs := utilyaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(raw)))
	for {
		doc, err := docs.Read()
		if errors.Is(err, io.EOF) {
			return out, nil
		}
		if err != nil {
			return nil, err
		}
		o := &unstructured.Unstructured{}
		if err := utilyaml.Unmarshal(doc, &o.Object); err != nil {
			return nil, err
		}
		switch {
		case len(o.Object) == 0:
		case o.IsList():
			err := o.EachListItem(func(item runtime.Object) error {
				out = append(out, item.(*unstructured.Unstructured))
				return nil
			})
			if err != nil {
				return nil, err
			}
		case o.GetKind() == "":
			return nil, fmt.Errorf("a document has no kind: %s", doc)
		default:
			out = append(out, o)
		}
	}
}

// unversioned prepares a configuration for paths outside the API groups.
func unversioned(cfg *rest.Config) *rest.Config {
	cfg.GroupVersion = &schema.GroupVersion{}
	cfg.NegotiatedSerializer = serializer.NewCodecFactory(runtime.NewScheme()).WithoutConversion()
	return cfg
}
