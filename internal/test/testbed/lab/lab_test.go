// Package lab_test shows that the lab is what tests take it for: pods with addresses, Services that reach them,
// partitions that lose everything and heal, parts that die and come back. All of it runs in one lab of two clusters.
package lab_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

func TestMain(m *testing.M) {
	os.Exit(testbed.InLab(m, testbed.LabOptions{Clusters: 2}))
}

// short is how long a request may take that is expected to be lost. What is expected to succeed is tried again.
const short = 500 * time.Millisecond

// eventually waits until check returns nil, with a generous deadline.
func eventually(t *testing.T, what string, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("not within two minutes: %s: %v", what, err)
		}
	}
}

// ask sends a request to an echo backend and returns the pod that answered.
func ask(ctx context.Context, client *http.Client, address string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/", nil)
	if err != nil {
		return "", err
	}
	resp, err := client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var answer struct{ Pod string }
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return "", err
	}
	if resp.StatusCode != http.StatusOK || answer.Pod == "" {
		return "", fmt.Errorf("status %d from pod %q", resp.StatusCode, answer.Pod)
	}
	return answer.Pod, nil
}

// lost says whether a request gets no answer.
func lost(t *testing.T, client *http.Client, address string) bool {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), short)
	defer cancel()
	_, err := ask(ctx, client, address)
	return err != nil
}

func answered(t *testing.T, client *http.Client, address string) func() error {
	return func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := ask(ctx, client, address)
		return err
	}
}

// echo deploys two echo pods behind a Service, and returns its address and the pods.
func echo(t *testing.T, c *testbed.Cluster) (namespace, service string, pods []testbed.Pod) {
	t.Helper()
	namespace = c.Namespace(t)
	c.Apply(t, fmt.Sprintf(`
apiVersion: apps/v1
kind: Deployment
metadata: {name: echo, namespace: %[1]s}
spec:
  replicas: 2
  selector: {matchLabels: {app: echo}}
  template:
    metadata: {labels: {app: echo}}
    spec:
      containers:
      - name: echo
        image: chancery-testbed/echo
        env: [{name: DRAIN, value: 8s}]
        readinessProbe: {httpGet: {path: /, port: 8080}}
---
apiVersion: v1
kind: Service
metadata: {name: echo, namespace: %[1]s}
spec:
  selector: {app: echo}
  ports: [{port: 80, targetPort: 8080}]
`, namespace))
	pods = c.WaitPods(t, namespace, "app=echo", 2)
	return namespace, c.ServiceIP(t, namespace, "echo") + ":80", pods
}

func TestServiceReachesItsPods(t *testing.T) {
	c := testbed.OpenLab(t).Cluster(1)
	_, service, pods := echo(t, c)
	missing := map[string]bool{pods[0].Name: true, pods[1].Name: true}
	eventually(t, "both pods answer", func() error {
		pod, err := ask(t.Context(), c.Client(), service)
		if err != nil {
			return err
		}
		delete(missing, pod)
		if len(missing) > 0 {
			return fmt.Errorf("these have not: %v", missing)
		}
		return nil
	})
}

func TestRollingRestartLosesNothing(t *testing.T) {
	c := testbed.OpenLab(t).Cluster(1)
	namespace, service, before := echo(t, c)
	eventually(t, "the Service answers", answered(t, c.Client(), service))

	ctx, stop := context.WithCancel(t.Context())
	type load struct {
		sent int
		errs []error
	}
	done := make(chan load, 1)
	go func() {
		var l load
		for ctx.Err() == nil {
			l.sent++
			if _, err := ask(context.WithoutCancel(ctx), c.Client(), service); err != nil && len(l.errs) < 10 {
				l.errs = append(l.errs, err)
			}
		}
		done <- l
	}()
	patch := `{"spec":{"template":{"metadata":{"annotations":{"restarted":"yes"}}}}}`
	_, err := c.Dynamic(t).Resource(schema.GroupVersionResource{Group: "apps", Version: "v1", Resource: "deployments"}).
		Namespace(namespace).Patch(t.Context(), "echo", "application/merge-patch+json", []byte(patch), metav1.PatchOptions{})
	if err != nil {
		t.Fatal(err)
	}
	old := map[string]bool{before[0].Name: true, before[1].Name: true}
	eventually(t, "both pods are new", func() error {
		pods := c.WaitPods(t, namespace, "app=echo", 2)
		if old[pods[0].Name] || old[pods[1].Name] {
			return fmt.Errorf("they are %v", pods)
		}
		return nil
	})
	stop()
	l := <-done
	t.Logf("%d requests", l.sent)
	if l.sent == 0 || len(l.errs) > 0 {
		t.Errorf("of %d requests during a rolling restart failed: %v", l.sent, errors.Join(l.errs...))
	}
}

func TestCutAndHealBetweenClusters(t *testing.T) {
	lab := testbed.OpenLab(t)
	one, two := lab.Cluster(1), lab.Cluster(2)
	_, service, pods := echo(t, two)
	pod := pods[0].IP + ":8080"

	// A pod of the other cluster that tries again and again, and writes down how it went.
	namespace := one.Namespace(t)
	one.Apply(t, fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: caller, namespace: %s, labels: {app: caller}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: caller
    image: chancery-testbed/shell
    command:
    - bash
    - -c
    - 'while :; do if timeout 0.5 bash -c "exec 3<>/dev/tcp/%s/8080" 2>/dev/null; then echo reached; else echo lost; fi; sleep 0.05; done'
`, namespace, pods[0].IP))
	caller := one.WaitPods(t, namespace, "app=caller", 1)[0]
	// says waits until the newest line of the caller is as wanted.
	says := func(want string) {
		t.Helper()
		eventually(t, "the pod says "+want, func() error {
			lines := strings.Fields(one.Logs(t, caller, "caller"))
			if len(lines) == 0 || lines[len(lines)-1] != want {
				return fmt.Errorf("its last words are %q", lines[max(0, len(lines)-2):])
			}
			return nil
		})
	}

	says("reached")
	eventually(t, "node to pod", answered(t, one.Client(), pod))
	eventually(t, "node to Service", answered(t, one.Client(), service))

	lab.Cut(t, 1, 2)
	says("lost")
	if !lost(t, one.Client(), pod) || !lost(t, one.Client(), service) {
		t.Error("a request passed the cut")
	}
	eventually(t, "inside the cluster", answered(t, two.Client(), service))
	eventually(t, "from the outside", answered(t, http.DefaultClient, service))

	lab.Heal(t, 1, 2)
	says("reached")
	eventually(t, "node to pod", answered(t, one.Client(), pod))
	lab.Heal(t, 1, 2) // no error
}

func TestCutOffFromTheOutside(t *testing.T) {
	lab := testbed.OpenLab(t)
	two := lab.Cluster(2)
	_, service, pods := echo(t, two)

	// One connection that stays, besides new ones.
	kept := &http.Client{Transport: &http.Transport{MaxConnsPerHost: 1}}
	fresh := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	pod := pods[0].IP + ":8080"
	for _, client := range []*http.Client{kept, fresh} {
		eventually(t, "the pod answers", answered(t, client, pod))
		eventually(t, "the Service answers", answered(t, client, service))
	}
	rules := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(
		&clientcmd.ClientConfigLoadingRules{ExplicitPath: lab.Kubeconfig}, &clientcmd.ConfigOverrides{CurrentContext: "c2"})
	cfg, err := rules.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	cfg.Timeout = 5 * time.Second
	client, err := dynamic.NewForConfig(cfg)
	if err != nil {
		t.Fatal(err)
	}
	list := func() error {
		_, err := client.Resource(schema.GroupVersionResource{Version: "v1", Resource: "namespaces"}).List(t.Context(), metav1.ListOptions{})
		return err
	}
	eventually(t, "the API server answers the outside", list)

	lab.CutOff(t, 2)
	for name, client := range map[string]*http.Client{"kept": kept, "fresh": fresh, "of the other cluster": lab.Cluster(1).Client()} {
		if !lost(t, client, pod) || !lost(t, client, service) {
			t.Errorf("a request passed the cut: the client is %s", name)
		}
	}
	if list() == nil {
		t.Error("the API server answered the outside through the cut")
	}
	// What belongs to the cluster goes on: its pods are ready, and so is what the test does in it.
	eventually(t, "from the cluster's node", answered(t, two.Client(), service))
	_, more, _ := echo(t, two)
	eventually(t, "what was deployed meanwhile", answered(t, two.Client(), more))

	lab.HealAll(t, 2)
	eventually(t, "the API server answers again", list)
	eventually(t, "the pod answers again", answered(t, fresh, pod))
}

func TestPodsSurviveTheirAPIServer(t *testing.T) {
	c := testbed.OpenLab(t).Cluster(1)
	namespace, service, pods := echo(t, c)
	eventually(t, "the Service answers", answered(t, c.Client(), service))
	for _, part := range []testbed.Part{testbed.PartControllers, testbed.PartAPIServer, testbed.PartEtcd} {
		c.Kill(t, part)
		for range 20 {
			if _, err := ask(t.Context(), c.Client(), service); err != nil {
				t.Errorf("without %s: %v", part, err)
			}
		}
		c.Start(t, part)
	}
	// A crashed container comes back, as the same pod.
	process := filepath.Join(c.Dir, "pods", pods[0].UID, "echo.pid")
	before, err := os.ReadFile(process)
	if err != nil {
		t.Fatal(err)
	}
	c.SignalPod(t, pods[0], "echo", syscall.SIGKILL)
	eventually(t, "the crashed container is another process", func() error {
		now, err := os.ReadFile(process)
		if err == nil && bytes.Equal(now, before) {
			err = errors.New("it is the one from before")
		}
		return err
	})
	after := c.WaitPods(t, namespace, "app=echo", 2)
	if after[0].UID != pods[0].UID {
		t.Errorf("the pod is another: %v, before %v", after, pods)
	}
	eventually(t, "the crashed container serves again", answered(t, c.Client(), pods[0].IP+":8080"))

	c.SignalPod(t, pods[0], "echo", syscall.SIGSTOP)
	if !lost(t, c.Client(), pods[0].IP+":8080") {
		t.Error("a frozen container answered")
	}
	c.SignalPod(t, pods[0], "echo", syscall.SIGCONT)
	eventually(t, "the unfrozen container serves again", answered(t, c.Client(), pods[0].IP+":8080"))
}

func TestRestoreTakesPodsAway(t *testing.T) {
	c := testbed.OpenLab(t).Cluster(2)
	backup := c.Backup(t)
	namespace, service, _ := echo(t, c)
	eventually(t, "the Service answers", answered(t, c.Client(), service))
	c.Restore(t, backup)
	if pods := c.Pods(t, namespace, "app=echo"); len(pods) != 0 {
		t.Errorf("what came after the backup is still there: %v", pods)
	}
	eventually(t, "the Service is gone", func() error {
		if !lost(t, c.Client(), service) {
			return errors.New("it answers")
		}
		return nil
	})
}

// A pod finds its API server, its rights and its volumes as in any cluster.
func TestPodsHaveWhatTheyAskFor(t *testing.T) {
	lab := testbed.OpenLab(t)
	c := lab.Cluster(1)
	namespace := c.Namespace(t)
	data := filepath.Join(lab.Dir, "data")
	c.Apply(t, fmt.Sprintf(`
apiVersion: v1
kind: ServiceAccount
metadata: {name: reader, namespace: %[1]s}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: reader, namespace: %[1]s}
rules: [{apiGroups: [""], resources: [configmaps], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: reader, namespace: %[1]s}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader}
subjects: [{kind: ServiceAccount, name: reader, namespace: %[1]s}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: note, namespace: %[1]s}
data: {text: read-with-my-account}
---
apiVersion: v1
kind: Secret
metadata: {name: word, namespace: %[1]s}
stringData: {word: sesame}
---
apiVersion: v1
kind: Pod
metadata: {name: all, namespace: %[1]s, labels: {app: all}}
spec:
  restartPolicy: OnFailure # the API server may hear of the Role after the Pod
  serviceAccountName: reader
  containers:
  - name: may
    image: chancery-testbed/kubectl
    args: [get, configmap, note, -o, "jsonpath={.data.text}"]
  - name: maynot
    image: chancery-testbed/kubectl
    args: [get, secret, word]
  - name: volumes
    image: chancery-testbed/shell
    command: [sh, -c, "cat /secret/word; echo; echo kept > /data/file; echo $POD_NAME $POD_IP > /scratch/x; cat /scratch/x"]
    env:
    - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
    - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
    volumeMounts:
    - {name: secret, mountPath: /secret}
    - {name: data, mountPath: /data}
    - {name: scratch, mountPath: /scratch}
  - name: envoy
    image: envoyproxy/envoy:any
    args: [--version]
  volumes:
  - {name: secret, secret: {secretName: word}}
  - {name: data, hostPath: {path: %[2]s, type: DirectoryOrCreate}}
  - {name: scratch, emptyDir: {}}
`, namespace, data))
	pod := c.Pods(t, namespace, "app=all")[0]
	for container, want := range map[string]string{
		"may": "read-with-my-account", "maynot": "cannot get resource \"secrets\"", "volumes": "sesame", "envoy": "/" + testbed.EnvoyVersion + "/",
	} {
		eventually(t, container+" says "+want, func() error {
			raw, err := os.ReadFile(filepath.Join(c.Dir, "pods", pod.UID, container+".log"))
			if err == nil && !strings.Contains(string(raw), want) {
				err = fmt.Errorf("its log is %q", raw)
			}
			return err
		})
	}
	eventually(t, "the file outlives the pod", func() error {
		_, err := os.Stat(filepath.Join(data, "file"))
		return err
	})
	eventually(t, "the downward API", func() error {
		if log := c.Logs(t, pod, "volumes"); !strings.Contains(log, "all 10.101.") {
			return fmt.Errorf("its log is %q", log)
		}
		return nil
	})
}
