package testbed

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// A Cluster is one cluster of a lab: besides etcd and the API server it has the workload controllers, a node that runs
// pods as local processes, and something that stands in for Service addresses, load balancers and cluster DNS.
type Cluster struct {
	*Kube
	// Number is the number by which the lab knows it, from 1.
	Number int
	// Node is the address of its only node, from which Config, Dialer and Client speak.
	Node string
}

// A Pod is what a test wants to know of a pod.
type Pod struct {
	Namespace, Name, UID, IP string
	Ready                    bool // the condition
	Terminating              bool // deleted, and not gone yet
}

// Client returns an HTTP client that speaks from the cluster's node. It keeps no connection open, so that each request
// meets the network as it is.
func (c *Cluster) Client() *http.Client {
	return &http.Client{
		Transport: &http.Transport{DialContext: c.Dialer().DialContext, DisableKeepAlives: true}, Timeout: 30 * time.Second,
	}
}

// Pods returns the pods that a label selector finds, sorted by name.
func (c *Cluster) Pods(tb testing.TB, namespace, selector string) []Pod {
	tb.Helper()
	pods, err := c.pods(tb, namespace, selector)
	if err != nil {
		tb.Fatalf("pods %s of %s/%s: %v", selector, c.Context, namespace, err)
	}
	return pods
}

// WaitPods waits until a label selector finds exactly n pods, all of them ready and none terminating, and returns them
// sorted by name.
func (c *Cluster) WaitPods(tb testing.TB, namespace, selector string, n int) []Pod {
	tb.Helper()
	var pods []Pod
	c.wait(tb, fmt.Sprintf("%d pods %s in %s are ready", n, selector, namespace), func() error {
		var err error
		if pods, err = c.pods(tb, namespace, selector); err != nil {
			return err
		}
		if len(pods) != n || slices.ContainsFunc(pods, func(p Pod) bool { return !p.Ready || p.Terminating }) {
			return fmt.Errorf("they are %+v", pods)
		}
		return nil
	})
	return pods
}

func (c *Cluster) pods(tb testing.TB, namespace, selector string) ([]Pod, error) {
	list, err := c.Dynamic(tb).Resource(schema.GroupVersionResource{Version: "v1", Resource: "pods"}).
		Namespace(namespace).List(outlive(tb), metav1.ListOptions{LabelSelector: selector})
	if err != nil {
		return nil, err
	}
	var out []Pod
	for _, item := range list.Items {
		var pod corev1.Pod
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(item.Object, &pod); err != nil {
			return nil, err
		}
		out = append(out, Pod{
			Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID), IP: pod.Status.PodIP,
			Terminating: pod.DeletionTimestamp != nil,
			Ready: slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
				return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
			}),
		})
	}
	slices.SortFunc(out, func(a, b Pod) int { return cmp.Compare(a.Name, b.Name) })
	return out, nil
}

// ServiceIP returns the cluster address of a Service.
func (c *Cluster) ServiceIP(tb testing.TB, namespace, name string) string {
	tb.Helper()
	return c.service(tb, namespace, name, func(s corev1.Service) string { return s.Spec.ClusterIP })
}

// LoadBalancerIP returns the address that a Service of type LoadBalancer was given, waiting for it.
func (c *Cluster) LoadBalancerIP(tb testing.TB, namespace, name string) string {
	tb.Helper()
	return c.service(tb, namespace, name, func(s corev1.Service) string {
		if len(s.Status.LoadBalancer.Ingress) == 0 {
			return ""
		}
		return s.Status.LoadBalancer.Ingress[0].IP
	})
}

func (c *Cluster) service(tb testing.TB, namespace, name string, address func(corev1.Service) string) string {
	tb.Helper()
	var found string
	c.wait(tb, fmt.Sprintf("Service %s/%s has an address", namespace, name), func() error {
		o, err := c.Dynamic(tb).Resource(schema.GroupVersionResource{Version: "v1", Resource: "services"}).
			Namespace(namespace).Get(outlive(tb), name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		var svc corev1.Service
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &svc); err != nil {
			return err
		}
		if found = address(svc); found == "" {
			return fmt.Errorf("it has none")
		}
		return nil
	})
	return found
}

// SignalPod sends a signal to all processes of a pod's container: SIGKILL is a crash, after which it is started again
// as the pod's restart policy says, SIGSTOP and SIGCONT freeze and unfreeze it. It returns when a frozen one stands still.
func (c *Cluster) SignalPod(tb testing.TB, pod Pod, container string, sig syscall.Signal) {
	tb.Helper()
	pid, err := c.pidOf(pod, container)
	switch {
	case err != nil:
	case sig == syscall.SIGSTOP:
		err = Freeze(outlive(tb), -pid)
	default:
		err = syscall.Kill(-pid, sig)
	}
	if err != nil {
		tb.Fatalf("send %v to %s of %s/%s/%s: %v", sig, container, c.Context, pod.Namespace, pod.Name, err)
	}
}

// pidOf returns the process group of a pod's container.
func (c *Cluster) pidOf(pod Pod, container string) (int, error) {
	raw, err := os.ReadFile(filepath.Join(c.Dir, "pods", pod.UID, container+".pid"))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(raw))
}

// CutPod silently loses all that a pod sends to some IP addresses, until heal is called or the pod ends. container
// is one of its containers that runs.
func (c *Cluster) CutPod(tb testing.TB, pod Pod, container string, to ...string) (heal func()) {
	tb.Helper()
	do := func(verb string) {
		tb.Helper()
		pid, err := c.pidOf(pod, container)
		if err != nil {
			tb.Fatalf("%s %s: %v", verb, pod.Name, err)
		}
		runTestbed(tb, append([]string{verb, strconv.Itoa(pid)}, to...)...)
	}
	do("cut-pod")
	return func() { do("heal-pod") }
}

// Logs returns what a pod's container has written so far, each line with its time in front, all restarts together. They
// stay when the pod is gone.
func (c *Cluster) Logs(tb testing.TB, pod Pod, container string) string {
	tb.Helper()
	raw, err := os.ReadFile(filepath.Join(c.Dir, "pods", pod.UID, container+".log"))
	if err != nil {
		tb.Fatalf("logs of %s in %s/%s/%s: %v", container, c.Context, pod.Namespace, pod.Name, err)
	}
	return string(raw)
}
