package installer

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"
	"k8s.io/client-go/tools/clientcmd"
)

const (
	// requestTimeout bounds one request to an API server.
	requestTimeout = 30 * time.Second
	// parallel is the number of clusters that are worked on at once.
	parallel = 16
)

// client is the connection to one cluster. It is also Helm's RESTClientGetter.
type client struct {
	kubernetes.Interface
	namespace string
	loader    clientcmd.ClientConfig
	config    *rest.Config
	dynamic   dynamic.Interface
	discovery discovery.CachedDiscoveryInterface
	mapper    *restmapper.DeferredDiscoveryRESTMapper
}

func connect(kubeconfig, context, namespace string) (*client, error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = kubeconfig
	overrides := &clientcmd.ConfigOverrides{CurrentContext: context}
	overrides.Context.Namespace = namespace
	c := &client{namespace: namespace, loader: clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, overrides)}
	var err error
	if c.config, err = c.loader.ClientConfig(); err != nil {
		return nil, err
	}
	c.config.Timeout, c.config.QPS, c.config.Burst = requestTimeout, 100, 300
	answered := new(atomic.Bool)
	c.config.Wrap(func(next http.RoundTripper) http.RoundTripper { return retrier{next, answered} })
	if c.Interface, err = kubernetes.NewForConfig(c.config); err != nil {
		return nil, err
	}
	c.discovery = memory.NewMemCacheClient(c.Discovery())
	c.mapper = restmapper.NewDeferredDiscoveryRESTMapper(c.discovery)
	c.dynamic, err = dynamic.NewForConfig(c.config)
	return c, err
}

func (c *client) ToRESTConfig() (*rest.Config, error)           { return rest.CopyConfig(c.config), nil }
func (c *client) ToRESTMapper() (meta.RESTMapper, error)        { return c.mapper, nil }
func (c *client) ToRawKubeConfigLoader() clientcmd.ClientConfig { return c.loader }

func (c *client) ToDiscoveryClient() (discovery.CachedDiscoveryInterface, error) {
	return c.discovery, nil
}

func (c *client) mapping(o *object) (*meta.RESTMapping, error) {
	return c.mapper.RESTMapping(o.GroupVersionKind().GroupKind(), o.GroupVersionKind().Version)
}

// scope returns the namespace in which the release has objects of a kind.
func (c *client) scope(m *meta.RESTMapping) string {
	if m.Scope.Name() == meta.RESTScopeNameRoot {
		return ""
	}
	return c.namespace
}

// resource returns the client for an object of the release.
func (c *client) resource(o *object) (dynamic.ResourceInterface, error) {
	m, err := c.mapping(o)
	if meta.IsNoMatchError(err) {
		return nil, fmt.Errorf("%w; install the operator that defines this kind, or turn off the value that asks for it", err)
	}
	if err != nil {
		return nil, err
	}
	return c.dynamic.Resource(m.Resource).Namespace(c.scope(m)), nil
}

// optional turns the result of a Get into nil if there is no such object.
func optional[T any](o *T, err error) (*T, error) {
	if err != nil {
		return nil, ignoreNotFound(err)
	}
	return o, nil
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// poll calls try until it succeeds or ctx ends. The error then has try's last reason.
func poll(ctx context.Context, try func() error) error {
	var last error
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		err := try()
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), last)
		case <-time.After(pause):
		}
	}
}

// each calls do for the clusters concurrently, and waits for all of them.
func each(clusters []*cluster, do func(*cluster)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, parallel)
	for _, c := range clusters {
		slots <- struct{}{}
		wg.Go(func() { do(c); <-slots })
	}
	wg.Wait()
}
