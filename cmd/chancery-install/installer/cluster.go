package installer

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"helm.sh/helm/v4/pkg/action"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/engine"
	release "helm.sh/helm/v4/pkg/release/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// cluster is one cluster during a run. One goroutine works on it at a time. Members read the hub's
// cluster only while nobody works on that.
type cluster struct {
	*client // nil if the cluster could not be read
	run     *run
	index   int // in Config.Clusters
	name    string
	report  *ClusterReport

	// What inspect found.
	uid          string // of kube-system
	capabilities *common.Capabilities
	release      *release.Release // the newest revision, or nil
	released     []*object        // the objects of that revision
	installedAs  string           // the name that the cluster has, or "" if nothing is installed
	hasHub       bool
	hasAuthority bool   // also after the hub was uninstalled
	owner        string // the GitOps resource that manages the release, or ""
	authority    string // the certificate of the authority that its parts trust, or ""

	// What it should have.
	values Values
	want   rendered
}

func (c *cluster) isHub() bool { return c.index == 0 }

func (c *cluster) say(format string, args ...any) {
	c.run.progress.Print(c.name + ": " + clean(fmt.Sprintf(format, args...)))
}

// reminder is how often a wait says why it goes on.
const reminder = 15 * time.Second

// wait calls try until it succeeds or ctx ends.
func (c *cluster) wait(ctx context.Context, what string, try func() error) error {
	var said time.Time
	err := poll(ctx, func() error {
		err := try()
		switch {
		case err == nil, time.Since(said) < reminder:
			return err
		case said.IsZero():
			c.say("waiting for %s", what)
		default:
			c.say("waiting for %s: %v", what, err)
		}
		said = time.Now()
		return err
	})
	if err != nil {
		return fmt.Errorf("waiting for %s: %w", what, err)
	}
	return nil
}

// inspect connects to the cluster and reads what is installed.
func (c *cluster) inspect(ctx context.Context) (err error) {
	if c.client, err = connect(c.run.Kubeconfig, c.report.Context, c.run.Config.namespace()); err != nil {
		return err
	}
	system, err := c.CoreV1().Namespaces().Get(ctx, "kube-system", metav1.GetOptions{})
	if err != nil {
		return err
	}
	c.uid = string(system.UID)
	v, err := c.discovery.ServerVersion()
	if err != nil {
		return err
	}
	c.capabilities = common.DefaultCapabilities.Copy()
	c.capabilities.KubeVersion = common.KubeVersion{Version: v.GitVersion, Major: v.Major, Minor: v.Minor}
	if c.capabilities.APIVersions, err = action.GetVersionSet(c.discovery); err != nil {
		return err
	}
	if c.release, err = c.lastRelease(); err != nil {
		return err
	}
	if err := c.identify(ctx); err != nil {
		return err
	}
	c.name = cmp.Or(c.run.Config.Clusters[c.index].Name, c.installedAs, c.name)
	c.report.Name = c.name
	key, err := c.secret(ctx, authorityName)
	if err != nil {
		return err
	}
	c.hasAuthority = key != nil
	credentials, err := c.secret(ctx, collectorName)
	if credentials != nil {
		c.authority = string(credentials.Data["ca.crt"])
	}
	return err
}

// identify finds the cluster's name, role and owner. Argo CD makes no release, so the workloads
// have to tell.
func (c *cluster) identify(ctx context.Context) error {
	collector, err := optional(c.AppsV1().Deployments(c.namespace).Get(ctx, collectorName, metav1.GetOptions{}))
	if err != nil {
		return err
	}
	if collector != nil {
		c.owner = ownerOf(collector)
	}
	if c.release != nil {
		values := merge(c.release.Chart.Values, c.release.Config)
		c.installedAs, c.hasHub = lookup[string](values, "cluster"), values["mode"] == "hub"
		c.released, err = decode(c.release.Manifest)
		return err
	}
	if collector == nil {
		return nil
	}
	for _, arg := range collector.Spec.Template.Spec.Containers[0].Args {
		if flag, ok := strings.CutPrefix(arg, "--cluster="); ok {
			c.installedAs, _, _ = strings.Cut(flag, "=")
		}
	}
	service, err := optional(c.CoreV1().Services(c.namespace).Get(ctx, hubName, metav1.GetOptions{}))
	c.hasHub = service != nil
	return err
}

// unknownHub stands for the hub's URL until its load balancer has an address.
const unknownHub = "https://hub.invalid:7443"

// plan works out the cluster's values and objects. The hub is planned before the members.
func (c *cluster) plan(ctx context.Context) (err error) {
	var base Values
	hub, url := c.run.hub, c.run.hubURL
	switch {
	case c.release != nil && c.run.Config.Reuse:
		base = c.release.Config
	case c.release != nil: // what an earlier run chose
		base = pick(c.release.Config, "hub.url", "hub.service.type")
	case c.run.Config.Reuse && !c.isHub():
		base = pick(hub.values, "image", "envoy", "imagePullSecrets", "nats.url")
	}
	if c.authority == "" && lookup[string](base, "token") != "" {
		// The usual Secret belongs to the release, and has a token with which it did not join.
		base = merge(base, Values{"tokenSecret": "chancery-install-token"})
	}
	if !c.isHub() {
		url = cmp.Or(lookup[string](hub.values, "hub.url"), url, unknownHub)
	}
	c.values = c.run.Config.valuesOf(c.index, c.name, url, base)
	options := common.ReleaseOptions{
		Name: releaseName, Namespace: c.namespace, Revision: revisionOf(c.release) + 1, IsInstall: c.release == nil, IsUpgrade: c.release != nil,
	}
	c.want, err = render(ctx, engine.New(c.config), c.capabilities, options, c.values)
	return err
}

// secret returns a Secret, or nil if there is none.
func (c *cluster) secret(ctx context.Context, name string) (*corev1.Secret, error) {
	return optional(c.CoreV1().Secrets(c.namespace).Get(ctx, name, metav1.GetOptions{}))
}

// address returns the host of a Service's load balancer, or "" if the Service is of another type.
func (c *cluster) address(ctx context.Context, name string) (string, error) {
	s, err := c.CoreV1().Services(c.namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil || s.Spec.Type != corev1.ServiceTypeLoadBalancer {
		return "", err
	}
	if len(s.Status.LoadBalancer.Ingress) == 0 {
		return "", fmt.Errorf("the load balancer of the Service %s has no address", name)
	}
	in := s.Status.LoadBalancer.Ingress[0]
	return cmp.Or(in.Hostname, in.IP), nil
}
