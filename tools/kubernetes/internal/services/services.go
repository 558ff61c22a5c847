// Package services stands in for kube-proxy, the cloud's load balancers and the
// cluster's name server: it relays connections to Service addresses in user
// space, gives load-balancer addresses out, and answers DNS for Services.
package services

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	discoverylisters "k8s.io/client-go/listers/discovery/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/chancery-dev/chancery/tools/kubernetes/internal/netlab"
)

// Config is what the service stand-in has to know.
type Config struct {
	Plan   netlab.Plan
	Client kubernetes.Interface
	Log    *slog.Logger
	// Generation counts the starts of the API server: after each, what there is is listed anew, since its etcd may have
	// been taken back to an older state, after which a watch goes on in silence.
	Generation func() int
}

// listers are what one informer factory knows.
type listers struct {
	services corelisters.ServiceLister
	slices   discoverylisters.EndpointSliceLister
}

// frontend is one address that something listens on.
type frontend struct {
	proto corev1.Protocol
	addr  string
}

// backends are the ready endpoints behind a frontend.
type backends struct {
	list atomic.Pointer[[]string]
	next atomic.Uint64
	stop func() error
}

func (b *backends) pick() (string, bool) {
	list := *b.list.Load()
	if len(list) == 0 {
		return "", false
	}
	return list[b.next.Add(1)%uint64(len(list))], true
}

type proxy struct {
	cfg   Config
	known atomic.Pointer[listers] // set before anything reads it
	kick  chan struct{}

	mu    sync.Mutex
	live  map[frontend]*backends
	given map[string]string // load-balancer address by namespace/name
	count int
}

// Run serves until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	p := &proxy{
		cfg: cfg, kick: make(chan struct{}, 1), live: map[frontend]*backends{}, given: map[string]string{},
	}
	for first := true; ctx.Err() == nil; first = false {
		if err := p.follow(ctx, first); err != nil {
			return err
		}
	}
	return nil
}

// follow watches Services and their endpoints until the API server is started anew. What listens stays as it is.
func (p *proxy) follow(ctx context.Context, first bool) error {
	generation := p.cfg.Generation()
	one, stop := context.WithCancel(ctx)
	defer stop()
	factory := informers.NewSharedInformerFactory(p.cfg.Client, 30*time.Second)
	found := &listers{services: factory.Core().V1().Services().Lister(), slices: factory.Discovery().V1().EndpointSlices().Lister()}
	poke := cache.ResourceEventHandlerFuncs{
		AddFunc: func(any) { p.poke() }, UpdateFunc: func(any, any) { p.poke() }, DeleteFunc: func(any) { p.poke() },
	}
	for _, inf := range []cache.SharedIndexInformer{
		factory.Core().V1().Services().Informer(), factory.Discovery().V1().EndpointSlices().Informer(),
	} {
		if _, err := inf.AddEventHandler(poke); err != nil {
			return err
		}
	}
	factory.Start(one.Done())
	defer factory.Shutdown()
	defer stop()
	for _, ok := range factory.WaitForCacheSync(one.Done()) {
		if !ok {
			return nil
		}
	}
	p.known.Store(found)
	if first {
		if err := p.serveDNS(ctx); err != nil {
			return err
		}
	}
	p.poke()
	look := time.NewTicker(100 * time.Millisecond)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-p.kick:
			p.sync(ctx)
		case <-look.C:
			if p.cfg.Generation() != generation {
				return nil
			}
		}
	}
}

func (p *proxy) poke() {
	select {
	case p.kick <- struct{}{}:
	default:
	}
}

// sync compares what listens with what Services ask for.
func (p *proxy) sync(ctx context.Context) {
	all, err := p.known.Load().services.List(labels.Everything())
	if err != nil {
		return
	}
	want := map[frontend][]string{}
	known := map[string]bool{}
	for _, svc := range all {
		key := svc.Namespace + "/" + svc.Name
		known[key] = true
		addrs := slices.Clone(svc.Spec.ClusterIPs)
		addrs = append(addrs, svc.Spec.ExternalIPs...)
		if svc.Spec.Type == corev1.ServiceTypeLoadBalancer && svc.DeletionTimestamp == nil {
			ip, err := p.loadBalancer(ctx, svc)
			if err != nil { // most often a conflict: the address stays, the status is tried again
				time.AfterFunc(300*time.Millisecond, p.poke)
			}
			addrs = append(addrs, ip)
		}
		for _, port := range svc.Spec.Ports {
			to := p.endpoints(svc, port.Name)
			for _, a := range addrs {
				if net.ParseIP(a) == nil {
					continue // "None"
				}
				want[frontend{port.Protocol, net.JoinHostPort(a, strconv.Itoa(int(port.Port)))}] = to
			}
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for key := range p.given {
		if !known[key] {
			delete(p.given, key)
		}
	}
	for f, b := range p.live {
		if _, ok := want[f]; !ok {
			_ = b.stop()
			delete(p.live, f)
		}
	}
	for f, list := range want {
		b := p.live[f]
		if b == nil {
			b = &backends{}
			b.list.Store(&list)
			if err := p.listen(f, b); err != nil {
				p.cfg.Log.Warn("service address", "addr", f.addr, "err", err)
				time.AfterFunc(time.Second, p.poke)
				continue
			}
			p.live[f] = b
			continue
		}
		b.list.Store(&list)
	}
}

func (p *proxy) endpoints(svc *corev1.Service, port string) []string {
	list, err := p.known.Load().slices.EndpointSlices(svc.Namespace).List(labels.SelectorFromSet(labels.Set{
		discoveryv1.LabelServiceName: svc.Name,
	}))
	if err != nil {
		return nil
	}
	var out []string
	for _, s := range list {
		for _, sp := range s.Ports {
			if sp.Port == nil || (sp.Name != nil && *sp.Name != port) || (sp.Name == nil && port != "") {
				continue
			}
			for _, e := range s.Endpoints {
				if e.Conditions.Ready != nil && !*e.Conditions.Ready {
					continue
				}
				for _, a := range e.Addresses {
					out = append(out, net.JoinHostPort(a, strconv.Itoa(int(*sp.Port))))
				}
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// loadBalancer gives a Service its external address and writes it down.
func (p *proxy) loadBalancer(ctx context.Context, svc *corev1.Service) (string, error) {
	key := svc.Namespace + "/" + svc.Name
	p.mu.Lock()
	ip := cmp.Or(svc.Spec.LoadBalancerIP, p.given[key])
	if ip == "" && len(svc.Status.LoadBalancer.Ingress) > 0 {
		ip = svc.Status.LoadBalancer.Ingress[0].IP
	}
	if ip == "" {
		p.count++
		ip = p.cfg.Plan.LoadBalancer(p.count)
	}
	p.given[key] = ip
	p.mu.Unlock()
	if len(svc.Status.LoadBalancer.Ingress) == 1 && svc.Status.LoadBalancer.Ingress[0].IP == ip {
		return ip, nil
	}
	svc = svc.DeepCopy()
	svc.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: ip}}
	_, err := p.cfg.Client.CoreV1().Services(svc.Namespace).UpdateStatus(ctx, svc, metav1.UpdateOptions{})
	return ip, err
}

func (p *proxy) listen(f frontend, b *backends) error {
	switch f.proto {
	case corev1.ProtocolTCP:
		l, err := net.Listen("tcp", f.addr)
		if err != nil {
			return err
		}
		b.stop = l.Close
		go serveTCP(l, b, net.ParseIP(p.cfg.Plan.Node()))
		return nil
	case corev1.ProtocolUDP:
		c, err := net.ListenPacket("udp", f.addr)
		if err != nil {
			return err
		}
		b.stop = c.Close
		go serveUDP(c, b, net.ParseIP(p.cfg.Plan.Node()))
		return nil
	}
	return fmt.Errorf("protocol %s is not supported", f.proto)
}
