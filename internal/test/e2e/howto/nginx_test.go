package howto_test

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/e2e/tour"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// beforeTheMove is a cluster with ingress-nginx, whose Service web is at an address.
const beforeTheMove = `
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: ingress-nginx}}
---
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, spec: {controller: k8s.io/ingress-nginx}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: ingress-nginx-controller, namespace: ingress-nginx}, data: {proxy-body-size: 8m}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: ingress-nginx-controller, namespace: ingress-nginx}, spec: {
 selector: {matchLabels: {app: nginx}}, template: {metadata: {labels: {app: nginx}}, spec: {containers: [{name: controller, image: nginx,
 args: [/nginx-ingress-controller, --election-id=leader, "--configmap=$(POD_NAMESPACE)/ingress-nginx-controller"]}]}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: web, namespace: shop}, spec: {selector: {app: web}, ports: [{name: http, port: 8080}]}}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: web, namespace: shop, labels: {kubernetes.io/service-name: web}},
 addressType: IPv4, endpoints: [{addresses: [%s], conditions: {ready: true}}], ports: [{name: http, port: %d}]}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: blog, namespace: shop}, spec: {ingressClassName: nginx, rules: [
 {host: blog.example.com, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 8080}}}}]}}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, spec: {ingressClassName: nginx, rules: [{host: shop.example.com, http: {paths: [
 {path: "/api/(.*)", pathType: ImplementationSpecific, backend: {service: {name: web, port: {number: 8080}}}}]}}]},
 metadata: {name: shop, namespace: shop, annotations: {nginx.ingress.kubernetes.io/rewrite-target: /$1}}}
`

// installBeside stands for the chart.
const installBeside = `
kubectl apply -f - <<YAML
---
{apiVersion: getambassador.io/v3alpha1, kind: Listener, metadata: {name: http, namespace: default},
 spec: {port: 8080, protocol: HTTP, securityModel: XFP, hostBinding: {namespace: {from: ALL}}}}
YAML
chancery serve --cluster east=kube:$(kubectl config current-context) --bind $EDGE --api $EDGE:7443 --xds= --probes= --metrics= \
  --soak 100ms --stop-envoy --ingress-address $EDGE &
server=$!
chancery wait --for promoted
`

// standIns play ingress-nginx and external-dns.
type standIns struct {
	ingresses dynamic.ResourceInterface
	address   string      // of ingress-nginx
	silent    atomic.Bool // ingress-nginx writes no statuses
	fights    atomic.Int32
	records   sync.Map // addresses by the name of the Ingress
}

// sync sets the statuses as ingress-nginx does, and publishes the addresses.
func (s *standIns) sync(t *testing.T) {
	list, err := s.ingresses.List(t.Context(), metav1.ListOptions{})
	if err != nil {
		return // the next round tries again
	}
	for _, ingress := range list.Items {
		address := ""
		if points, _, _ := unstructured.NestedSlice(ingress.Object, "status", "loadBalancer", "ingress"); len(points) == 1 {
			address = fmt.Sprint(points[0].(map[string]any)["ip"])
		}
		switch _, published := s.records.Load(ingress.GetName()); {
		case !s.silent.Load() && address != s.address:
			if published {
				s.fights.Add(1)
			}
			ingress.Object["status"] = map[string]any{"loadBalancer": map[string]any{"ingress": []any{map[string]any{"ip": s.address}}}}
			_, _ = s.ingresses.UpdateStatus(t.Context(), &ingress, metav1.UpdateOptions{}) // as above
		case address != "":
			s.records.Store(ingress.GetName(), cmp.Or(ingress.GetAnnotations()["external-dns.alpha.kubernetes.io/target"], address))
		}
	}
}

// podIP is an address that an EndpointSlice may have. A loopback address is not.
const podIP = "192.0.2.1"

// inOwnNetwork reports whether the test runs in a network namespace of its own, which has podIP. If not, it runs the test again
// in one, and the caller must return.
func inOwnNetwork(t *testing.T) bool {
	const marker = "CHANCERY_OWN_NETWORK"
	if os.Getenv(marker) == "" {
		again := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		again.Env = append(os.Environ(), marker+"=1")
		again.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		if os.Geteuid() != 0 {
			again.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
			again.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
			again.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
		}
		if out, err := again.CombinedOutput(); err != nil {
			t.Fatalf("%v:\n%s", err, out)
		}
		return false
	}
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	must(t, err)
	defer unix.Close(socket)
	link, err := unix.NewIfreq("lo")
	must(t, err)
	link.SetUint16(unix.IFF_UP)
	must(t, unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, link))
	alias, err := unix.NewIfreq("lo:pod")
	must(t, err)
	must(t, alias.SetInet4Addr(net.ParseIP(podIP).To4()))
	must(t, unix.IoctlIfreq(socket, unix.SIOCSIFADDR, alias))
	return true
}

// answerAs serves at an address. It returns the port, and the function that ends that.
func answerAs(t *testing.T, name, address string) (port int, stop func()) {
	l, err := net.Listen("tcp", address)
	must(t, err)
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if name != "nginx" && r.URL.Path != "/cart" {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprintln(w, name)
	})}
	go func() { _ = server.Serve(l) }() // it ends with Close
	stop = func() { must(t, server.Close()) }
	t.Cleanup(stop)
	return l.Addr().(*net.TCPAddr).Port, stop
}

// TestMoveFromIngressNginx follows the page under load, on a real API server. No request fails, and no status is fought over.
func TestMoveFromIngressNginx(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	k, network := testbed.APIServer(t), testbed.Loopback(t)
	edge, old := network.IP(1), network.IP(2)
	k.ApplyFiles(t, filepath.Join(testbed.ModuleRoot(t), "charts", "chancery-crds", "definitions"))
	port, _ := answerAs(t, "web", podIP+":0")
	k.Apply(t, fmt.Sprintf(beforeTheMove, podIP, port))
	_, stopOld := answerAs(t, "nginx", old+":8080")
	ingresses := schema.GroupVersionResource{Group: "networking.k8s.io", Version: "v1", Resource: "ingresses"}
	others := &standIns{ingresses: k.Dynamic(t).Resource(ingresses).Namespace("shop"), address: old}
	others.sync(t)
	others.sync(t)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for tick := time.Tick(100 * time.Millisecond); t.Context().Err() == nil; <-tick {
			others.sync(t)
		}
	})

	loads := map[string]*load.Load{}
	for name, path := range map[string]string{"shop": "/api/cart", "blog": "/cart"} {
		resolve := func(bool) string {
			ip, _ := others.records.Load(name)
			return fmt.Sprint(ip, ":8080")
		}
		loads[name] = load.Start(t, load.Target{Address: resolve}, 20, 1, load.Route{Name: name, Host: name + ".example.com", Path: path, Fresh: true})
	}
	// answered waits until the hostnames are answered by the backend behind Chancery, or by the old controller.
	answered := func(shop, blog string) {
		for name, want := range map[string]string{"shop": shop, "blog": blog} {
			l, deadline := loads[name], time.Now().Add(2*time.Minute)
			for l.More(5); l.From(l.Sent() - 1)[0].Backend != want; l.More(5) {
				if time.Now().After(deadline) {
					t.Fatalf("%s is not answered by %s: %s", name, want, l.From(l.Sent() - 1)[0].Answer())
				}
			}
		}
	}

	shell := start(t)
	do := func(commands string) { must(t, shell.Do(t.Context(), tour.Step{Commands: commands})) }
	do(fmt.Sprintf("export KUBECONFIG=%s PATH=$PATH:%s EDGE=%s VERSION=4\n", k.Kubeconfig, filepath.Dir(testbed.Kubectl(t)), edge))
	do("helm() { :; }\n") // the marks do what the old chart would
	shell.Marks = map[string]func(){
		"install": func() { do(installBeside); answered("nginx", "nginx") },
		"moved":   func() { answered("web", "nginx") },
		"back":    func() { answered("nginx", "nginx") },
		"silent":  func() { others.silent.Store(true) },
		"all":     func() { answered("web", "web") },
	}
	steps, err := tour.Steps(read(t, "ingress-nginx.md"), "")
	must(t, err)
	for _, step := range steps {
		if err := shell.Do(t.Context(), step); err != nil {
			t.Fatalf("line %d: %s%v", step.Line, step.Commands, err)
		}
	}
	stopOld()
	answered("web", "web")
	for _, l := range loads {
		l.Stop()
	}
	if n := others.fights.Load(); n > 0 {
		t.Errorf("ingress-nginx had to restore a status %d times", n)
	}
	do("kill $server; wait $server\n")
}
