package kube

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"

	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// The maximum request rate of one client, per second and in a burst.
const (
	qps   = 50
	burst = 200
)

// Options configure the connection to an API server.
type Options struct {
	// InCluster uses the service account of the pod that this process runs in. Kubeconfig and
	// Context are ignored.
	InCluster bool
	// Kubeconfig is the path of a kubeconfig. "" means $KUBECONFIG, or ~/.kube/config.
	Kubeconfig string
	Context    string // context in the kubeconfig; "" means its current one

	Part    string   // part of Chancery, such as "collector", for the user agent
	Cluster string   // name of the cluster in metrics and logs
	Metrics *Metrics // nil means no metrics
	Logger  *slog.Logger
}

// Client is a connection to one API server. It is safe for concurrent use.
type Client struct {
	cfg *rest.Config
	dyn dynamic.Interface
	m   meter
	log *slog.Logger
}

// Connect returns a client for an API server. It does not connect yet, so an unavailable server is
// not an error. The error says which kubeconfig or context is wrong, and what to do.
func Connect(o Options) (*Client, error) {
	cfg, err := load(o)
	if err != nil {
		return nil, err
	}
	return NewClient(cfg, o)
}

// NewClient returns a client for the given configuration, which it copies. Of the options it uses
// only Part, Cluster and Metrics.
func NewClient(cfg *rest.Config, o Options) (*Client, error) {
	cfg = rest.CopyConfig(cfg)
	cfg.UserAgent = "chancery/" + cmp.Or(o.Part, "unknown")
	cfg.QPS, cfg.Burst = qps, burst
	cfg.Timeout = 0 // watches are long; Follow bounds each request by its context
	cfg.WarningHandlerWithContext = rest.NoWarnings{}
	c := &Client{cfg: cfg, log: o.Logger, m: meter{o.Metrics, o.Cluster}}
	if c.log == nil {
		c.log = slog.New(slog.DiscardHandler)
	}
	c.log = c.log.With(slog.String("cluster", o.Cluster))
	if o.Metrics != nil {
		cfg.Wrap(c.m.count)
	}
	own := rest.CopyConfig(cfg)
	own.Wrap(once)
	conns, err := rest.HTTPClientFor(own)
	if err != nil {
		return nil, fmt.Errorf("API server %s: %w", cfg.Host, err)
	}
	if c.dyn, err = dynamic.NewForConfigAndClient(own, conns); err != nil {
		return nil, fmt.Errorf("API server %s: %w", cfg.Host, err)
	}
	return c, nil
}

// Config returns a copy of the client's configuration, for creating other clients.
func (c *Client) Config() *rest.Config { return rest.CopyConfig(c.cfg) }

// Dynamic returns a client for objects of any resource.
func (c *Client) Dynamic() dynamic.Interface { return c.dyn }

// Host returns the address of the API server.
func (c *Client) Host() string { return c.cfg.Host }

// once keeps client-go from trying a request again, up to ten times a second apart, when its connection breaks: Follow
// has its own way, and says what is wrong sooner.
func once(next http.RoundTripper) http.RoundTripper {
	return roundTripper(func(r *http.Request) (*http.Response, error) {
		resp, err := next.RoundTrip(r)
		if err != nil {
			err = &unanswered{err}
		}
		return resp, err
	})
}

// unanswered is an error of a connection. It does not unwrap, for client-go would look into it.
type unanswered struct{ cause error }

func (u *unanswered) Error() string { return "no answer" }

func load(o Options) (*rest.Config, error) {
	if o.InCluster {
		cfg, err := rest.InClusterConfig()
		if errors.Is(err, rest.ErrNotInCluster) {
			return nil, errors.New("this process is not in a pod with a service account; name a context of a kubeconfig instead")
		}
		if err != nil {
			return nil, fmt.Errorf("service account of this pod: %w; is automountServiceAccountToken off?", err)
		}
		return cfg, nil
	}
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = o.Kubeconfig
	where := o.Kubeconfig
	if where == "" {
		where = strings.Join(rules.Precedence, string(os.PathListSeparator))
	}
	raw, err := rules.Load()
	if err != nil {
		return nil, fmt.Errorf("kubeconfig %s: %w", where, err)
	}
	if len(raw.Contexts) == 0 {
		return nil, fmt.Errorf("kubeconfig %s has no context; set KUBECONFIG to a file that has one", where)
	}
	name := cmp.Or(o.Context, raw.CurrentContext)
	if raw.Contexts[name] == nil {
		what := fmt.Sprintf("no context %q", name)
		if name == "" {
			what = "no current context"
		}
		return nil, fmt.Errorf("kubeconfig %s has %s; it has %s", where, what,
			strings.Join(slices.Sorted(maps.Keys(raw.Contexts)), ", "))
	}
	cfg, err := clientcmd.NewNonInteractiveClientConfig(*raw, name, &clientcmd.ConfigOverrides{}, rules).ClientConfig()
	if err != nil {
		return nil, fmt.Errorf("kubeconfig %s, context %s: %w", where, name, err)
	}
	return cfg, nil
}
