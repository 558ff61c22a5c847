package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chancery-dev/chancery/app/node"
	"github.com/chancery-dev/chancery/collector"
	kubesource "github.com/chancery-dev/chancery/collector/kube"
	"github.com/chancery-dev/chancery/collector/status"
	"github.com/chancery-dev/chancery/internal/pki"
)

// collectorCommand runs the collector of one cluster.
func collectorCommand() *cobra.Command {
	var a partFlags
	var c node.KubeConfig
	var where, kubeconfig, lease, webhook, register string
	var gateways gatewayFlags
	var signIn signInFlags
	cmd := &cobra.Command{
		Use:   "collector --data DIR --credentials DIR --nats URL --cluster NAME=in-cluster",
		Short: "Run the collector, which records a cluster's changes as events",
		Long: `Run the collector of one cluster and send its changes to NATS. The cluster's name
comes from the credentials, and the collector can publish only for that cluster.

Several collectors may run for one cluster, each with its own --data directory. A
Lease ensures that only one collects at a time.

With --webhook, the API server reports to all of them which user requested a change,
so that the history names people; see docs/reference/permissions.md. The webhook never rejects
a request.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			clusters, err := parseClusters([]string{where})
			if err != nil {
				return usageError(err.Error())
			}
			if err := checkContexts(clusters, kubeconfig); err != nil {
				return err
			}
			c.Lease = lease
			if lease == "" && clusters[0].Kind == node.ClusterInPod && node.OwnNamespace() != "" {
				c.Lease = node.OwnNamespace() + "/" + leaseName
			}
			if lease == "none" {
				c.Lease = ""
			}
			if err := cmp.Or(checkKube(&c), gateways.into(&c)); err != nil {
				return usageError(err.Error())
			}
			people, err := signIn.config(clusters[0])
			if err != nil {
				return usageError(err.Error())
			}
			part, err := a.config(cmd, pki.Collector)
			if err != nil {
				return err
			}
			return node.RunCollector(cmd.Context(), part, node.CollectorConfig{
				Cluster: clusters[0], Kubeconfig: kubeconfig, Webhook: webhook, WebhookRegister: register, SignIn: people, KubeConfig: c,
			})
		},
	}
	a.flags(cmd)
	kubeFlags(cmd, &c)
	f := cmd.Flags()
	gateways.flags(f)
	signIn.flags(f)
	f.StringVar(&lease, "lease", "", "NAMESPACE/NAME of the Lease that elects the active collector, or none; in a pod: "+leaseName+" in its namespace")
	f.StringVar(&where, "cluster", "", "what to collect: "+clusterForms)
	f.StringVar(&webhook, "webhook", "", "address of the admission webhook that records who requests changes, 0.0.0.0:9443; empty for none")
	f.StringVar(&register, "webhook-register", "", "with --webhook, the webhook's name, SERVICE.NAMESPACE.svc; the collector creates its own certificate and token, and writes them to the ValidatingWebhookConfiguration of this name")
	f.StringVar(&kubeconfig, "kubeconfig", "", "kubeconfig file; it has the contexts of kube: clusters; default: KUBECONFIG, then ~/.kube/config")
	return cmd
}

// signInFlags say how a collector lets people use the hub's API with their kubeconfig.
type signInFlags struct {
	address, service string
	hubs             []string
}

func (s *signInFlags) flags(f *pflag.FlagSet) {
	f.StringVar(&s.address, "sign-in", "", "address at which people sign in through the API server's proxy, 0.0.0.0:9444; empty for none")
	f.StringVar(&s.service, "sign-in-service", "", "with --sign-in, NAMESPACE/NAME of the Service that leads there")
	f.StringSliceVar(&s.hubs, "hub", nil, "API of a replica of the hub, https://host:7443; for --sign-in; can be repeated")
}

// config returns the configuration for a cluster. The error names the flag with a wrong value.
func (s *signInFlags) config(cluster node.Cluster) (node.SignInConfig, error) {
	out := node.SignInConfig{Address: s.address, Service: s.service}
	namespace, name, _ := strings.Cut(s.service, "/")
	switch {
	case s.address == "":
		return out, nil
	case cluster.Kind == node.ClusterDir:
		return out, fmt.Errorf("--sign-in: the cluster %s is a directory, which has no users", cluster.Name)
	case cmp.Or(checkNamespace(namespace), checkNamespace(name)) != nil:
		return out, fmt.Errorf("--sign-in-service %q: want NAMESPACE/NAME", s.service)
	case len(s.hubs) == 0:
		return out, errors.New("--sign-in needs --hub, the URL of the hub's API")
	}
	for _, hub := range s.hubs {
		u, err := url.Parse(strings.TrimSpace(hub))
		if err != nil || u.Scheme != "https" || u.Host == "" {
			return out, fmt.Errorf("--hub %q: want https://host:7443", hub)
		}
		out.Hubs = append(out.Hubs, u)
	}
	return out, nil
}

// gatewayFlags say how a collector gives Gateways their addresses.
type gatewayFlags struct {
	edges, class string
	annotations  []string
}

func (g *gatewayFlags) flags(f *pflag.FlagSet) {
	f.StringVar(&g.edges, "edge-service", "", "NAMESPACE/NAME of the Service of the edge pods; each Gateway gets one like it, if the hub has --gateway-services")
	f.StringArrayVar(&g.annotations, "gateway-service-annotation", nil, "KEY=VALUE to put on the Service of every Gateway; can be repeated")
	f.StringVar(&g.class, "gateway-class", "", "NAME=AMBASSADOR_ID of a GatewayClass to create once Gateway API is defined")
}

// into adds the flags to a configuration. The error names the flag with a wrong value.
func (g *gatewayFlags) into(c *node.KubeConfig) error {
	namespace, name, _ := strings.Cut(g.edges, "/")
	c.GatewayClass, c.ClassAmbassadorID, _ = strings.Cut(g.class, "=")
	switch {
	case g.edges == "" && (g.class != "" || len(g.annotations) > 0):
		return errors.New("--gateway-class and --gateway-service-annotation need --edge-service")
	case g.edges != "" && cmp.Or(checkNamespace(namespace), checkNamespace(name)) != nil:
		return fmt.Errorf("--edge-service %q: want NAMESPACE/NAME", g.edges)
	case g.class != "" && (!domain(c.GatewayClass) || c.ClassAmbassadorID == ""):
		return fmt.Errorf("--gateway-class %q: want NAME=AMBASSADOR_ID, such as chancery=default", g.class)
	}
	c.EdgeService, c.ServiceAnnotations = g.edges, map[string]string{}
	for _, annotation := range g.annotations {
		key, value, ok := strings.Cut(annotation, "=")
		if !ok || key == "" {
			return fmt.Errorf("--gateway-service-annotation %q: want KEY=VALUE", annotation)
		}
		c.ServiceAnnotations[key] = value
	}
	return nil
}

// leaseName is the Lease of collectors in a cluster.
const leaseName = "chancery-collector"

func kubeFlags(cmd *cobra.Command, c *node.KubeConfig) {
	f := cmd.Flags()
	f.StringVar(&c.Secrets, "secrets", string(kubesource.SecretsByName), "how to watch the Secrets of clusters: by-name, by-namespace or all")
	f.Int64Var(&c.ShareMiB, "namespace-share", collector.DefaultShare().PerMinute>>20,
		"MiB of changes that one namespace may record in a minute; it may have 32 times as much in total")
	f.StringVar(&c.IngressService, "ingress-service", "", "NAMESPACE/NAME of the Service through which users reach the edges; served Ingresses get its address")
	f.StringSliceVar(&c.IngressAddresses, "ingress-address", nil, "IP addresses or names to set on served Ingresses, instead of a Service's")
	f.BoolVar(&c.NoStatus, "no-status", false, "do not write the status of objects back to clusters")
}

// checkKube returns an error that names the flag with a wrong value.
func checkKube(c *node.KubeConfig) error {
	ways := []string{string(kubesource.SecretsByName), string(kubesource.SecretsByNamespace), string(kubesource.SecretsAll)}
	if !slices.Contains(ways, c.Secrets) {
		return fmt.Errorf("--secrets %q: want one of %s", c.Secrets, strings.Join(ways, ", "))
	}
	if c.ShareMiB < 1 || c.ShareMiB > 1<<20 {
		return fmt.Errorf("--namespace-share %d: want MiB a minute, from 1 to %d", c.ShareMiB, 1<<20)
	}
	if err := (status.IngressAddress{Service: c.IngressService, Addresses: c.IngressAddresses}).Validate(); err != nil {
		return fmt.Errorf("--ingress-service, --ingress-address: %w", err)
	}
	if namespace, name, ok := strings.Cut(c.Lease, "/"); c.Lease != "" && (!ok || namespace == "" || name == "") {
		return fmt.Errorf("--lease %q: want NAMESPACE/NAME", c.Lease)
	}
	return nil
}
