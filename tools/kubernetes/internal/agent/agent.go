// Package agent is the node of a cluster: it binds pods to itself and runs
// their containers as local processes, each pod in a network namespace of its
// own, each container in a mount namespace of its own.
package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/chancery-dev/chancery/tools/kubernetes/internal/netlab"
)

// Config is what an agent has to know.
type Config struct {
	Plan      netlab.Plan
	Node      string // name of the node
	Dir       string // scratch folder
	Client    kubernetes.Interface
	Images    *Images
	Grace     time.Duration // longest wait between SIGTERM and SIGKILL
	CertFile  string        // certificate of the log endpoint
	KeyFile   string
	APIServer string // host of the API server, for in-cluster clients
	APIPort   string
	Log       *slog.Logger
	// Generation counts the starts of the API server: after each, what there is is listed anew, since its etcd may have
	// been taken back to an older state, after which a watch goes on in silence.
	Generation func() int
}

// Agent runs the pods of one cluster.
type Agent struct {
	cfg Config

	mu      sync.Mutex
	workers map[types.UID]*podWorker
	serial  int
}

// Run registers the node and runs pods until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	a := &Agent{cfg: cfg, workers: map[types.UID]*podWorker{}}
	if err := a.registerNode(ctx); err != nil {
		return fmt.Errorf("node: %w", err)
	}
	if err := a.registerStorage(ctx); err != nil {
		return fmt.Errorf("storage class: %w", err)
	}
	go a.watch(ctx)

	server := &http.Server{Addr: cfg.Plan.Node() + ":10250", Handler: a.kubelet()}
	go func() {
		<-ctx.Done()
		_ = server.Close()
	}()
	err := server.ListenAndServeTLS(cfg.CertFile, cfg.KeyFile)
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// watch follows the pods until ctx ends, with another informer after each start of the API server.
func (a *Agent) watch(ctx context.Context) {
	for ctx.Err() == nil {
		generation := a.cfg.Generation()
		one, stop := context.WithCancel(ctx)
		factory := informers.NewSharedInformerFactory(a.cfg.Client, 30*time.Second)
		pods := factory.Core().V1().Pods()
		_, err := pods.Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
			AddFunc:    func(o any) { a.observe(ctx, o.(*corev1.Pod)) },
			UpdateFunc: func(_, o any) { a.observe(ctx, o.(*corev1.Pod)) },
			DeleteFunc: func(o any) {
				if tomb, ok := o.(cache.DeletedFinalStateUnknown); ok {
					o = tomb.Obj
				}
				a.forget(o.(*corev1.Pod).UID)
			},
		})
		if err != nil {
			a.cfg.Log.Error("watching pods", "err", err)
		}
		factory.Start(one.Done())
		if cache.WaitForCacheSync(one.Done(), pods.Informer().HasSynced) {
			a.forgetAllBut(pods.Lister())
		}
		for one.Err() == nil && a.cfg.Generation() == generation {
			sleep(one, 100*time.Millisecond)
		}
		stop()
		factory.Shutdown()
	}
}

// forgetAllBut stops the workers of pods that are gone without our having heard of it.
func (a *Agent) forgetAllBut(pods corelisters.PodLister) {
	live, err := pods.List(labels.Everything())
	if err != nil {
		return // a lister of memory does not err
	}
	known := map[types.UID]bool{}
	for _, pod := range live {
		known[pod.UID] = true
	}
	a.mu.Lock()
	var gone []types.UID
	for uid := range a.workers {
		if !known[uid] {
			gone = append(gone, uid)
		}
	}
	a.mu.Unlock()
	for _, uid := range gone {
		a.forget(uid)
	}
}

func (a *Agent) registerNode(ctx context.Context) error {
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{
		Name: a.cfg.Node,
		Labels: map[string]string{
			"kubernetes.io/hostname": a.cfg.Node, "kubernetes.io/os": "linux",
			"topology.kubernetes.io/zone": "zone-" + a.cfg.Node,
		},
	}}
	created, err := a.cfg.Client.CoreV1().Nodes().Create(ctx, node, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		created, err = a.cfg.Client.CoreV1().Nodes().Get(ctx, a.cfg.Node, metav1.GetOptions{})
	}
	if err != nil {
		return err
	}
	capacity := corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse("64"), corev1.ResourceMemory: resource.MustParse("256Gi"),
		corev1.ResourcePods: resource.MustParse("1000"),
	}
	now := metav1.Now()
	created.Status = corev1.NodeStatus{
		Capacity: capacity, Allocatable: capacity,
		Addresses: []corev1.NodeAddress{
			{Type: corev1.NodeInternalIP, Address: a.cfg.Plan.Node()},
			{Type: corev1.NodeHostName, Address: a.cfg.Node},
		},
		DaemonEndpoints: corev1.NodeDaemonEndpoints{KubeletEndpoint: corev1.DaemonEndpoint{Port: 10250}},
		NodeInfo:        corev1.NodeSystemInfo{OperatingSystem: "linux", KubeletVersion: "testbed"},
		Conditions: []corev1.NodeCondition{{
			Type: corev1.NodeReady, Status: corev1.ConditionTrue, Reason: "Testbed",
			LastHeartbeatTime: now, LastTransitionTime: now,
		}},
	}
	created, err = a.cfg.Client.CoreV1().Nodes().UpdateStatus(ctx, created, metav1.UpdateOptions{})
	if err != nil {
		return err
	}
	// The API server taints a new node until someone says it is ready.
	created.Spec.Taints = nil
	_, err = a.cfg.Client.CoreV1().Nodes().Update(ctx, created, metav1.UpdateOptions{})
	return err
}

// observe gives a pod to its worker, making one at first sight.
func (a *Agent) observe(ctx context.Context, pod *corev1.Pod) {
	if pod.Spec.NodeName == "" {
		if pod.DeletionTimestamp == nil && len(pod.Spec.SchedulingGates) == 0 {
			go a.bind(ctx, pod)
		}
		return
	}
	if pod.Spec.NodeName != a.cfg.Node {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	w := a.workers[pod.UID]
	if w == nil {
		if pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed {
			if pod.DeletionTimestamp != nil {
				go a.remove(pod)
			}
			return
		}
		a.serial++
		w = newPodWorker(a, pod, a.serial)
		a.workers[pod.UID] = w
		go w.run(ctx)
	}
	if pod.DeletionTimestamp != nil {
		w.stop()
	}
}

func (a *Agent) forget(uid types.UID) {
	a.mu.Lock()
	w := a.workers[uid]
	delete(a.workers, uid)
	a.mu.Unlock()
	if w != nil {
		w.stop()
	}
}

func (a *Agent) bind(ctx context.Context, pod *corev1.Pod) {
	err := a.cfg.Client.CoreV1().Pods(pod.Namespace).Bind(ctx, &corev1.Binding{
		ObjectMeta: metav1.ObjectMeta{Name: pod.Name, Namespace: pod.Namespace, UID: pod.UID},
		Target:     corev1.ObjectReference{Kind: "Node", Name: a.cfg.Node},
	}, metav1.CreateOptions{})
	if err != nil && !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
		a.cfg.Log.Warn("binding a pod", "pod", pod.Namespace+"/"+pod.Name, "err", err)
	}
}

// remove is the last step of a deletion, which only the node may take.
func (a *Agent) remove(pod *corev1.Pod) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	zero, uid := int64(0), pod.UID
	err := a.cfg.Client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{
		GracePeriodSeconds: &zero, Preconditions: &metav1.Preconditions{UID: &uid},
	})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		a.cfg.Log.Warn("deleting a pod", "pod", pod.Namespace+"/"+pod.Name, "err", err)
	}
}

func (a *Agent) podDir(uid types.UID) string {
	return filepath.Join(a.cfg.Dir, "pods", string(uid))
}

func (a *Agent) cleanDir(uid types.UID) {
	_ = os.RemoveAll(filepath.Join(a.podDir(uid), "volumes"))
}
