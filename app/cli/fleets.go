package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/multicluster"
)

// fleetsFlag is the flag for the operator's file.
func fleetsFlag(f *pflag.FlagSet, s *projector.Settings) {
	f.Func("fleets", "read Fleets and HostClaims from this `file`; serve has one Fleet, which must be named default", func(path string) error {
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return multicluster.ReadFile(s, b)
	})
}

func homeFlag(f *pflag.FlagSet, s *projector.Settings) {
	f.Func("home", "read Fleets, HostClaims and ClusterProfiles from this `CLUSTER/NAMESPACE`, and publish ClusterProfiles there", func(value string) error {
		cluster, namespace, ok := strings.Cut(value, "/")
		if !ok {
			return errors.New("want CLUSTER/NAMESPACE")
		}
		s.Home = projector.Place{Cluster: ledger.ClusterName(cluster), Namespace: namespace}
		return cmp.Or(s.Home.Cluster.Validate(), checkNamespace(namespace))
	})
}

// parseFleets adds the fleets of --fleet NAME=CLUSTER,CLUSTER flags to those in the settings, and
// returns the fleet of each member. known has the clusters of other flags.
func parseFleets(s *projector.Settings, flags []string, known []ledger.ClusterAddedData) (map[ledger.ClusterName]ledger.FleetName, error) {
	for _, f := range flags {
		name, clusters, ok := strings.Cut(f, "=")
		if !ok {
			return nil, fmt.Errorf("--fleet %q: want NAME=CLUSTER,CLUSTER", f)
		}
		fleet := multicluster.NewFleet(ledger.FleetName(name))
		err := fleet.Name.Validate()
		for name := range strings.SplitSeq(clusters, ",") {
			if c := ledger.ClusterName(name); !fleet.Has(c) {
				fleet.Members, err = append(fleet.Members, projector.Member{Cluster: c}), cmp.Or(err, c.Validate())
			}
		}
		if err := cmp.Or(err, multicluster.Add(s, fleet)); err != nil {
			return nil, fmt.Errorf("--fleet %q: %w", f, err)
		}
	}
	out := map[ledger.ClusterName]ledger.FleetName{}
	for _, f := range s.Fleets {
		for _, m := range f.Members {
			out[m.Cluster] = f.Name
		}
		for _, c := range known {
			if string(c.Cluster) == string(f.Name) && len(f.Members) > 0 && s.FleetOf(c.Cluster) == nil {
				return nil, fmt.Errorf("fleet %s: this is the name of a cluster with a fleet of its own; choose another, or add the cluster", c.Cluster)
			}
		}
	}
	return out, nil
}
