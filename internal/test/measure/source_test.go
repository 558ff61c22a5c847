package measure_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"

	"github.com/chancery-dev/chancery/collector/dir"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// cluster is where the objects of a product are.
type source interface {
	// flags are what chancery serve reads it by.
	flags() []string
	// apply puts the changing Mapping there and returns when the clock starts.
	apply(tb testing.TB, manifest []byte) time.Time
}

// dirSource is a directory.
type dirSource struct{ path string }

func newDirSource(tb testing.TB) dirSource {
	tb.Helper()
	s := dirSource{path: filepath.Join(shortDir(tb), "cluster")}
	if err := os.Mkdir(s.path, 0o700); err != nil {
		tb.Fatal(err)
	}
	return s
}

func (s dirSource) flags() []string { return []string{"--cluster", "east=dir:" + s.path} }

// apply renames a file to its name; the clock starts at the rename.
func (s dirSource) apply(tb testing.TB, manifest []byte) time.Time {
	tb.Helper()
	written := filepath.Join(s.path, "."+changingFile)
	put(tb, written, manifest)
	begin := time.Now()
	if err := os.Rename(written, filepath.Join(s.path, changingFile)); err != nil {
		tb.Fatal(err)
	}
	return begin
}

// cluster is a real API server.
type cluster struct {
	*testbed.Kube
	dyn  dynamic.Interface
	took []time.Duration // by each update, until its answer
}

// startCluster starts an API server that has the definitions of our charts.
func startCluster(tb testing.TB) *cluster {
	tb.Helper()
	c := &cluster{Kube: testbed.APIServer(tb)}
	c.ApplyFiles(tb, definitions(tb))
	c.dyn = c.Dynamic(tb)
	return c
}

func definitions(tb testing.TB) string {
	tb.Helper()
	return filepath.Join(testbed.ModuleRoot(tb), "charts", "chancery-crds", "definitions")
}

func (c *cluster) flags() []string {
	return []string{"--cluster", "east=kube:" + c.Context, "--kubeconfig", c.Kubeconfig}
}

// apply updates the Mapping; the clock starts at the API server's answer.
func (c *cluster) apply(tb testing.TB, manifest []byte) time.Time {
	tb.Helper()
	begin, answered := c.update(tb, readObject(tb, manifest))
	c.took = append(c.took, answered.Sub(begin))
	return answered
}

// twin makes a resource of the same definition as Mappings, in another group,
// and returns what updates it and returns when the answer came.
func (c *cluster) twin(tb testing.TB, manifest []byte) func(testing.TB, []byte) time.Time {
	tb.Helper()
	text, err := os.ReadFile(filepath.Join(definitions(tb), "getambassador.io_mappings.yaml"))
	if err != nil {
		tb.Fatal(err)
	}
	const group = "floor.example.com"
	c.Apply(tb, strings.ReplaceAll(string(text), "getambassador.io", group))
	read := func(tb testing.TB, manifest []byte) map[string]any {
		o := readObject(tb, manifest)
		o["apiVersion"] = group + "/v3alpha1"
		return o
	}
	c.create(tb, []map[string]any{read(tb, manifest)})
	return func(tb testing.TB, manifest []byte) time.Time {
		_, answered := c.update(tb, read(tb, manifest))
		return answered
	}
}

// resources are the resources of the kinds that an estate has.
var resources = map[string]string{
	"Secret": "secrets", "Service": "services", "EndpointSlice": "endpointslices", "Listener": "listeners", "Host": "hosts", "Mapping": "mappings",
}

// at returns the client of an object's resource, with the object.
func (c *cluster) at(object map[string]any) (dynamic.ResourceInterface, *unstructured.Unstructured) {
	o := &unstructured.Unstructured{Object: object}
	return c.dyn.Resource(o.GroupVersionKind().GroupVersion().WithResource(resources[o.GetKind()])).Namespace(o.GetNamespace()), o
}

// writers is how many requests that write are under way at once.
const writers = 16

// create creates objects.
func (c *cluster) create(tb testing.TB, all []map[string]any) {
	tb.Helper()
	c.each(tb, all, func(ctx context.Context, r dynamic.ResourceInterface, o *unstructured.Unstructured) error {
		_, err := r.Create(ctx, o, metav1.CreateOptions{})
		return err
	})
}

// change replaces objects that are there say.
func (c *cluster) change(tb testing.TB, all []map[string]any) {
	tb.Helper()
	c.each(tb, all, func(ctx context.Context, r dynamic.ResourceInterface, o *unstructured.Unstructured) error {
		_, err := replace(ctx, r, o, nil)
		return err
	})
}

func (c *cluster) each(tb testing.TB, all []map[string]any, do func(context.Context, dynamic.ResourceInterface, *unstructured.Unstructured) error) {
	tb.Helper()
	var next atomic.Int64
	g, ctx := errgroup.WithContext(tb.Context())
	for range writers {
		g.Go(func() error {
			for i := next.Add(1) - 1; i < int64(len(all)) && ctx.Err() == nil; i = next.Add(1) - 1 {
				r, o := c.at(all[i])
				if err := do(ctx, r, o); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		tb.Fatal(err)
	}
}

// update replaces what an object says, and returns when the request that did was
// sent and when it was answered.
func (c *cluster) update(tb testing.TB, object map[string]any) (begin, answered time.Time) {
	tb.Helper()
	r, o := c.at(object)
	answered, err := replace(tb.Context(), r, o, &begin)
	if err != nil {
		tb.Fatal(err)
	}
	return begin, answered
}

// replace gets an object, and updates it with what o says. It begins again
// where somebody was faster. begin, where it is not nil, is set to when the
// update was sent.
func replace(ctx context.Context, r dynamic.ResourceInterface, o *unstructured.Unstructured, begin *time.Time) (time.Time, error) {
	for range 10 {
		now, err := r.Get(ctx, o.GetName(), metav1.GetOptions{})
		if err != nil {
			return time.Time{}, err
		}
		for field, value := range o.Object {
			if field != "metadata" {
				now.Object[field] = value
			}
		}
		if begin != nil {
			*begin = time.Now()
		}
		_, err = r.Update(ctx, now, metav1.UpdateOptions{})
		if err == nil || !apierrors.IsConflict(err) {
			return time.Now(), err
		}
	}
	return time.Time{}, errors.New("others change " + o.GetName() + " all the time")
}

// objects reads what is written into a directory.
func objects(tb testing.TB, write func(dir string)) []map[string]any {
	tb.Helper()
	scratch := tb.TempDir()
	write(scratch)
	contents, err := dir.Read(scratch)
	if err != nil {
		tb.Fatal(err)
	}
	var out []map[string]any
	for _, o := range contents.Objects {
		out = append(out, o.Raw)
	}
	return out
}
