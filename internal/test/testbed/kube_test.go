package testbed_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

const definition = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: lamps.example.test}
spec:
  group: example.test
  scope: Namespaced
  names: {kind: Lamp, plural: lamps}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, required: [colour], properties: {colour: {type: string}}}}}}
`

func lamp(name, colour string) string {
	return "apiVersion: example.test/v1\nkind: Lamp\nmetadata: {name: " + name + "}\nspec: {colour: " + colour + "}\n"
}

var lamps = schema.GroupVersionResource{Group: "example.test", Version: "v1", Resource: "lamps"}

// eventually waits until check holds, with a generous deadline.
func eventually(t *testing.T, what string, check func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !check(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not within two minutes: %s", what)
		}
	}
}

// One test for the whole life of an API server: each step needs the one before.
func TestAPIServer(t *testing.T) {
	k := testbed.APIServer(t)
	// The object comes before its definition: Apply knows what to do first.
	k.Apply(t, lamp("kitchen", "red"), definition)
	read := func() (string, string, error) {
		o, err := k.Dynamic(t).Resource(lamps).Namespace("default").Get(t.Context(), "kitchen", metav1.GetOptions{})
		if err != nil {
			return "", "", err
		}
		spec := o.Object["spec"].(map[string]any)
		return spec["colour"].(string), o.GetResourceVersion(), nil
	}
	if colour, _, err := read(); err != nil || colour != "red" {
		t.Fatalf("after apply the lamp is %q (%v), want red", colour, err)
	}

	t.Run("kill and start the API server", func(t *testing.T) {
		k.Kill(t, testbed.PartAPIServer)
		if _, _, err := read(); err == nil {
			t.Fatal("a killed API server answered")
		}
		k.Start(t, testbed.PartAPIServer)
		if colour, _, err := read(); err != nil || colour != "red" {
			t.Fatalf("after a restart the lamp is %q (%v), want red", colour, err)
		}
	})

	t.Run("a crash is repaired without help", func(t *testing.T) {
		before, err := os.ReadFile(filepath.Join(k.Dir, "kube-apiserver.pid"))
		if err != nil {
			t.Fatal(err)
		}
		if out, err := exec.CommandContext(t.Context(), "kill", "-9", string(before)).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		eventually(t, "another API server process", func() bool {
			now, err := os.ReadFile(filepath.Join(k.Dir, "kube-apiserver.pid"))
			return err == nil && string(now) != string(before)
		})
		k.WaitReady(t)
	})

	t.Run("freeze and unfreeze", func(t *testing.T) {
		k.Freeze(t, testbed.PartAPIServer)
		cfg := k.Config()
		cfg.Timeout = 300 * time.Millisecond
		client, err := dynamic.NewForConfig(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := client.Resource(lamps).List(t.Context(), metav1.ListOptions{}); err == nil {
			t.Error("a frozen API server answered")
		}
		k.Unfreeze(t, testbed.PartAPIServer)
		k.WaitReady(t)
	})

	t.Run("restore etcd", func(t *testing.T) {
		_, old, err := read()
		if err != nil {
			t.Fatal(err)
		}
		backup := k.Backup(t)
		k.Apply(t, lamp("kitchen", "blue"), lamp("cellar", "green"))
		if _, now, err := read(); err != nil || now == old {
			t.Fatalf("a change left the resource version at %s (%v)", now, err)
		}
		k.Restore(t, backup)
		if colour, now, err := read(); err != nil || colour != "red" || now != old {
			t.Errorf("the restored lamp is %q at %s (%v), want red at %s", colour, now, err, old)
		}
		if _, err := k.Dynamic(t).Resource(lamps).Namespace("default").Get(t.Context(), "cellar", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			t.Errorf("what came after the backup is still there: %v", err)
		}
	})

	t.Run("etcd alone", func(t *testing.T) {
		k.Kill(t, testbed.PartEtcd)
		cfg := k.Config()
		cfg.Timeout = 2 * time.Second
		client, err := dynamic.NewForConfig(cfg)
		if err != nil {
			t.Fatal(err)
		}
		_, err = client.Resource(lamps).Namespace("default").Patch(t.Context(), "kitchen", "application/merge-patch+json",
			[]byte(`{"spec":{"colour":"white"}}`), metav1.PatchOptions{})
		if err == nil {
			t.Error("a write succeeded without etcd")
		}
		k.Start(t, testbed.PartEtcd)
		k.Delete(t, lamp("kitchen", "any"), lamp("attic", "any"))
		if _, _, err := read(); !apierrors.IsNotFound(err) {
			t.Errorf("a deleted lamp is still there: %v", err)
		}
	})
}

func TestUserMayDoWhatItsRulesSay(t *testing.T) {
	k := testbed.SharedAPIServer(t)
	ns := k.Namespace(t)
	list := func(kubeconfig string) error {
		cfg, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
		if err != nil {
			t.Fatal(err)
		}
		client, err := dynamic.NewForConfig(cfg)
		if err != nil {
			t.Fatal(err)
		}
		_, err = client.Resource(schema.GroupVersionResource{Version: "v1", Resource: "configmaps"}).Namespace(ns).List(t.Context(), metav1.ListOptions{})
		return err
	}
	rule := rbacv1.PolicyRule{APIGroups: []string{""}, Resources: []string{"secrets"}, Verbs: []string{"list"}}
	file := k.UserKubeconfig(t, "reader", []rbacv1.PolicyRule{rule})
	if err := list(file); !apierrors.IsForbidden(err) {
		t.Errorf("a user without the rule got %v, want forbidden", err)
	}
	rule.Resources = []string{"configmaps"}
	k.UserKubeconfig(t, "reader", []rbacv1.PolicyRule{rule})
	eventually(t, "the same user with the rule may list", func() bool { return list(file) == nil })
}

func TestSharedAPIServerIsOne(t *testing.T) {
	a, b := testbed.SharedAPIServer(t), testbed.SharedAPIServer(t)
	if a != b {
		t.Error("two calls gave two API servers")
	}
	if one, two := a.Namespace(t), b.Namespace(t); one == two {
		t.Errorf("two namespaces have one name, %s", one)
	}
}

func TestKubectl(t *testing.T) {
	k := testbed.SharedAPIServer(t)
	k.ApplyFiles(t, testbed.GatewayAPI(t, "standard"))
	out, err := exec.CommandContext(t.Context(), testbed.Kubectl(t), "--kubeconfig", k.Kubeconfig, "get", "gateways", "-A").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "No resources found") {
		t.Errorf("kubectl get gateways: %v: %s", err, out)
	}
}

// The API server must not outlive a test that is killed, and leave nothing behind.
func TestAPIServerEndsWithItsParent(t *testing.T) {
	testbed.NeedsKubernetes(t)
	if os.Getenv("TESTBED_CHILD") != "" {
		_, _ = os.Stdout.WriteString(testbed.SharedAPIServer(t).Dir + "\n")
		select {} // until the parent kills us
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestAPIServerEndsWithItsParent$")
	cmd.Env = append(os.Environ(), "TESTBED_CHILD=1")
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 4096)
	n, err := stdout.Read(buf)
	dir := strings.TrimSpace(string(buf[:n]))
	if err != nil || !filepath.IsAbs(dir) {
		t.Fatalf("the child said %q (%v)", dir, err)
	}
	pid, err := os.ReadFile(filepath.Join(dir, "kube-apiserver.pid"))
	if err != nil {
		t.Fatal(err)
	}
	_ = cmd.Process.Signal(syscall.SIGKILL)
	_ = cmd.Wait()
	eventually(t, "the folder is gone", func() bool { _, err := os.Stat(dir); return os.IsNotExist(err) })
	eventually(t, "the API server is gone", func() bool { _, err := os.Stat("/proc/" + string(pid)); return os.IsNotExist(err) })
}

func TestMissingKubernetesFailsWithTheRemedy(t *testing.T) {
	t.Setenv(testbed.KubernetesVariable, t.TempDir())
	got := fatal(t, func(tb testing.TB) { testbed.Kubernetes(tb) })
	if !strings.Contains(got, "run make kubernetes") {
		t.Errorf("missing Kubernetes failed with %q, want the remedy in it", got)
	}
}

func TestOpenLabOutsideALabFailsWithTheRemedy(t *testing.T) {
	testbed.NeedsKubernetes(t)
	got := fatal(t, func(tb testing.TB) { testbed.OpenLab(tb) })
	if !strings.Contains(got, "let TestMain call testbed.InLab") {
		t.Errorf("outside a lab it failed with %q, want the remedy in it", got)
	}
}
