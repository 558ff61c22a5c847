package install_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/chancery-dev/chancery/internal/test/e2e/tour"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// patience bounds a command.
const patience = 4 * time.Minute

// killed is the exit code of a process that a signal ended.
const killed = -1

func TestMain(m *testing.M) { os.Exit(testbed.InLab(m, testbed.LabOptions{Clusters: 3})) }

// operator runs commands in a directory. Its contexts lead through proxies that can inject faults.
type operator struct {
	*testing.T
	dir      string
	env      []string
	clusters map[string]*testbed.Kube // by context
	home     string                   // the context with the hub
	marks    map[string]func()        // of documents
	fault    atomic.Pointer[fault]
}

// fault sees each request to a cluster, and returns false if it is not to arrive.
type fault func(cluster string, w http.ResponseWriter, r *http.Request) bool

func newOperator(t *testing.T, clusters map[string]*testbed.Kube) *operator {
	o := &operator{T: t, dir: t.TempDir(), clusters: clusters, home: "hub"}
	bin := filepath.Dir(testbed.Chancery(t))
	if _, err := os.Stat(filepath.Join(bin, "chancery-install")); err != nil {
		t.Fatalf("%v; run make installer", err)
	}
	helm, err := exec.Command(filepath.Join(testbed.ModuleRoot(t), "tools", "helm.sh")).Output()
	o.must(err)
	config, path := clientcmdapi.NewConfig(), filepath.Join(o.dir, "kubeconfig")
	for name, k := range clusters {
		config.Clusters[name] = &clientcmdapi.Cluster{Server: o.proxy(name, k.Config())}
		config.Contexts[name] = &clientcmdapi.Context{Cluster: name, Namespace: "chancery"}
		config.Contexts["also-"+name] = config.Contexts[name]
	}
	o.must(clientcmd.WriteToFile(*config, path))
	o.env = []string{
		"CHANCERY_CLIENT=client.yaml",
		"HOME=" + o.dir, "TMPDIR=" + o.dir, "KUBECONFIG=" + path, "CHART=" + filepath.Join(testbed.ModuleRoot(t), "charts", "chancery"),
		"PATH=" + strings.Join([]string{bin, filepath.Dir(testbed.Kubectl(t)), filepath.Dir(string(helm)), os.Getenv("PATH")}, ":"),
	}
	return o
}

func (o *operator) proxy(name string, config *rest.Config) string {
	target, err := url.Parse(config.Host)
	o.must(err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	config.NextProtos = []string{"http/1.1"} // for exec
	proxy.Transport, err = rest.TransportFor(config)
	o.must(err)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f := o.fault.Load(); f == nil || (*f)(name, w, r) {
			proxy.ServeHTTP(w, r)
		}
	}))
	o.Cleanup(server.Close)
	return server.URL
}

// writes reports whether a request changes something whose path contains a text.
func writes(r *http.Request, text string) bool {
	return r.Method != http.MethodGet && !r.URL.Query().Has("dryRun") && strings.Contains(r.URL.Path, text) &&
		!strings.HasSuffix(r.URL.Path, "reviews") && !strings.HasSuffix(r.URL.Path, "/exec")
}

// with calls do while there is a fault.
func (o *operator) with(f fault, do func()) {
	defer o.fault.Store(o.fault.Swap(&f))
	do()
}

func (o *operator) readOnly(cluster string, _ http.ResponseWriter, r *http.Request) bool {
	if writes(r, "") {
		o.Errorf("%s was changed: %s %s", cluster, r.Method, r.URL)
	}
	return true
}

func refuse(in, text string) fault {
	return func(cluster string, w http.ResponseWriter, r *http.Request) bool {
		if cluster != in || !writes(r, text) {
			return true
		}
		http.Error(w, "refused by the test", http.StatusForbidden)
		return false
	}
}

// away answers for a while as a load balancer does whose API server restarts. That begins when text is first written.
func away(in, text string, lasts time.Duration) fault {
	var began atomic.Pointer[time.Time]
	return func(cluster string, w http.ResponseWriter, r *http.Request) bool {
		if cluster != in {
			return true
		}
		if now := time.Now(); writes(r, text) {
			began.CompareAndSwap(nil, &now)
		}
		if since := began.Load(); since == nil || time.Since(*since) > lasts {
			return true
		}
		w.WriteHeader(http.StatusBadGateway)
		return false
	}
}

// part runs a subtest, and reports whether it passed or was left out.
func (o *operator) part(name string, do func()) bool {
	defer func(whole *testing.T) { o.T = whole }(o.T)
	return o.Run(name, func(t *testing.T) {
		o.T = t
		defer func() {
			if t.Failed() {
				o.exec(t.Context(), "bash -c 'chancery status; chancery get edges -o wide; chancery get findings; chancery history'")
			}
		}()
		do()
	})
}

// until waits until check succeeds.
func (o *operator) until(what string, check func() error) {
	o.Helper()
	begin := time.Now()
	for tick := time.Tick(100 * time.Millisecond); ; <-tick {
		err := check()
		if err == nil {
			o.Logf("%s after %s", what, time.Since(begin).Round(100*time.Millisecond))
			return
		}
		if time.Since(begin) > patience {
			o.Fatalf("not within %s: %s: %v", patience, what, err)
		}
	}
}

func (o *operator) must(err error) {
	o.Helper()
	if err != nil {
		o.Fatal(err)
	}
}

func (o *operator) write(name, content string) {
	o.Helper()
	o.must(os.WriteFile(filepath.Join(o.dir, name), []byte(content), 0o700))
}

// exec runs a command line, and kills it when ctx ends.
func (o *operator) exec(ctx context.Context, line string) (code int, output string) {
	o.Helper()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	begin := time.Now()
	cmd := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", "exec "+line)
	cmd.Dir, cmd.Env, cmd.WaitDelay = o.dir, o.env, patience
	out, err := cmd.CombinedOutput()
	o.Logf("$ %s\n%s(%s, error: %v)", line, out, time.Since(begin).Round(100*time.Millisecond), err)
	return cmd.ProcessState.ExitCode(), string(out)
}

// run runs a command line. It must end with the code, and show the lines as in package tour.
func (o *operator) run(code int, line string, shows ...string) string {
	o.Helper()
	got, out := o.exec(o.Context(), line)
	if got != code {
		o.Fatalf("exit code %d, want %d", got, code)
	}
	o.must(tour.Kept(out, shows))
	return out
}

// kill runs a command line, and kills it at the first request for which at returns true. That and
// later requests do not arrive. It returns the exit code.
func (o *operator) kill(line string, at func(cluster string, r *http.Request) bool) (code int) {
	o.Helper()
	ctx, kill := context.WithCancel(o.Context())
	defer kill()
	ended := make(chan struct{})
	o.with(func(cluster string, _ http.ResponseWriter, r *http.Request) bool {
		if ctx.Err() == nil && !at(cluster, r) {
			return true
		}
		kill()
		<-ended
		return false
	}, func() { code, _ = o.exec(ctx, line); close(ended) })
	// The next run need not wait as long as it would.
	for _, k := range o.clusters {
		_, err := k.Dynamic(o).Resource(coordinationv1.SchemeGroupVersion.WithResource("leases")).Namespace("chancery").
			Patch(o.Context(), "chancery-install", types.MergePatchType, []byte(`{"spec":{"leaseDurationSeconds":1}}`), metav1.PatchOptions{})
		if !apierrors.IsNotFound(err) {
			o.must(err)
		}
	}
	return code
}

// killAt kills a command when it is about to write something in a cluster.
func (o *operator) killAt(in, text, line string) {
	o.Helper()
	if o.kill(line, func(cluster string, r *http.Request) bool { return cluster == in && writes(r, text) }) != killed {
		o.Fatalf("it did not write %s in %s", text, in)
	}
}

// read runs a section of a document, which has at least so many steps. own has the reader's
// values of variables.
func (o *operator) read(name, section string, least int, own map[string]string) {
	o.Helper()
	root := testbed.ModuleRoot(o)
	document, err := os.ReadFile(filepath.Join(root, name))
	o.must(err)
	steps, err := tour.Steps(document, section)
	if err != nil || len(steps) < least {
		o.Fatalf("%s has %d steps, want %d or more: %v", name, len(steps), least, err)
	}
	shell, err := tour.Start(o.dir, o.TempDir(), o.env)
	o.must(err)
	shell.Patience, shell.Own, shell.Marks = patience, own, o.marks
	defer func(begin time.Time) {
		o.Logf("%s%s took %s", shell.Output(), name, time.Since(begin).Round(100*time.Millisecond))
		o.must(shell.End())
	}(time.Now())
	// The programs are built already.
	o.must(shell.Do(o.Context(), tour.Step{Commands: fmt.Sprintf("make() { command make -n -C %q \"$@\"; }\n", root)}))
	for _, step := range steps {
		if err := shell.Do(o.Context(), step); err != nil {
			o.Fatalf("%s:%d: %v", name, step.Line, err)
		}
	}
}

// nothingLeft checks that a cluster has nothing of an install but what its controllers are removing.
func (o *operator) nothingLeft(cluster string) {
	o.Helper()
	kinds := "deployments,statefulsets,pods,services,secrets,pvc,leases,serviceaccounts,roles,rolebindings,clusterroles,clusterrolebindings,ingressclasses,networkpolicies,pdb"
	names := `{{range .items}}{{if not .metadata.deletionTimestamp}}{{println .kind .metadata.name}}{{end}}{{end}}`
	if left := o.run(0, "kubectl --context "+cluster+" get "+kinds+" -o go-template='"+names+"' | sed -n /chancery/p"); left != "" {
		o.Fatalf("left in %s:\n%s", cluster, left)
	}
}
