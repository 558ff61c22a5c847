package installer

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/yaml"
)

// Config describes an install. It is the content of install.yaml.
type Config struct {
	// Namespace is that of the release in every cluster. The default is chancery.
	Namespace string `json:"namespace"`
	// HubURL is where members reach the hub. The default is the address of its load balancer.
	HubURL string `json:"hubURL"`
	// Fleet is the fleet of all clusters. By default each has its own.
	Fleet string `json:"fleet"`
	// Values are the chart's values for all clusters.
	Values Values `json:"values"`
	// Clusters lists the hub's cluster, followed by the members.
	Clusters []Cluster `json:"clusters"`

	// Overrides take precedence over all other values.
	Overrides Values `json:"-"`
	// Reuse keeps the values that a release has, unless they are given again.
	Reuse bool `json:"-"`
}

// Cluster is one cluster of a Config.
type Cluster struct {
	// Context is the cluster's context in the kubeconfig.
	Context string `json:"context"`
	// Name is its name in Chancery. The default is the one that it has, or else the context.
	Name string `json:"name"`
	// Shadow leaves a new member in shadow mode.
	Shadow bool `json:"shadow"`
	// Values take precedence over those for all clusters.
	Values Values `json:"values"`
}

// ReadConfig reads an install.yaml. An unknown field is an error.
func ReadConfig(path string) (Config, error) {
	var c Config
	b, err := os.ReadFile(path)
	if err != nil {
		return c, err
	}
	if err := yaml.UnmarshalStrict(b, &c); err != nil {
		return c, fmt.Errorf("%s: %w; docs/platform/install.md describes the file", path, err)
	}
	return c, nil
}

func (c Config) namespace() string { return cmp.Or(c.Namespace, "chancery") }

// Validate returns the first mistake that can be found without a cluster.
func (c Config) Validate() error {
	if len(c.Clusters) == 0 {
		return errors.New("no clusters are specified; name them with --context, the hub's first, or with -f install.yaml")
	}
	if len(validation.IsDNS1123Label(c.namespace())) > 0 {
		return fmt.Errorf("namespace %q: want lower-case letters, digits and hyphens", c.Namespace)
	}
	if c.Fleet != "" && len(validation.IsDNS1123Label(c.Fleet)) > 0 {
		return fmt.Errorf("fleet %q: want lower-case letters, digits and hyphens", c.Fleet)
	}
	for one := range strings.SplitSeq(c.HubURL, ",") {
		if u, err := url.Parse(one); c.HubURL != "" && (err != nil || u.Scheme != "https" || u.Host == "" || u.Path != "") {
			return fmt.Errorf("hub URL %q: want https://HOST:7443", one)
		}
	}
	contexts, names := map[string]bool{}, map[string]bool{}
	for i, one := range c.Clusters {
		name := cmp.Or(one.Name, one.Context)
		switch {
		case one.Context == "":
			return fmt.Errorf("cluster %d has no context; kubectl config get-contexts lists them", i+1)
		case len(validation.IsDNS1123Label(name)) > 0:
			return fmt.Errorf("%q cannot be the name of a cluster; use lower-case letters, digits and hyphens, and set it with --context NAME=%s or with name in the file", name, one.Context)
		case contexts[one.Context]:
			return fmt.Errorf("the context %s is listed twice", one.Context)
		case names[name]:
			return fmt.Errorf("two clusters are called %s; give one of them another name", name)
		case i == 0 && one.Shadow:
			return fmt.Errorf("%s has the hub, and only members have a shadow mode", name)
		}
		contexts[one.Context], names[name] = true, true
		given := c.given(one)
		for _, key := range []string{"mode", "cluster", "token"} {
			if _, ok := given[key]; ok {
				return fmt.Errorf("the value %q is set for each cluster by the installer; remove it", key)
			}
		}
	}
	return nil
}

// given returns the values that the user gave for a cluster.
func (c Config) given(one Cluster) Values { return merge(c.Values, one.Values, c.Overrides) }
