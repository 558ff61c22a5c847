package install

import (
	"iter"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/multicluster"
)

// basis is what the settings that should be recorded depend on.
type basis struct {
	recorded *federation.Settings
	clusters int
	declared ledger.Position // of the home cluster's fleet; 0 while its objects are not known
}

// dueSettings returns the settings to record, or nil if they are recorded: the operator's, with the
// Fleets and HostClaims of the home namespace.
func (c *Core) dueSettings() *federation.Settings {
	want, now := c.cfg.Settings, basis{recorded: c.state.Settings, clusters: len(c.state.Clusters)}
	var objects iter.Seq[*projector.Object]
	if home := want.Compile.Home.Cluster; home != "" {
		if f := c.fleet(c.state.FleetOf(home)); f != nil && f.Leads() {
			objects, now.declared = f.Objects.AllServed(), f.DeclaredPosition()+1
		}
	}
	var recorded projector.Settings
	if now.recorded != nil {
		if now == c.settled {
			return nil
		}
		recorded = now.recorded.Compile
	}
	joined := map[ledger.ClusterName]ledger.FleetName{}
	for name := range c.state.Clusters {
		joined[name] = c.state.FleetOf(name)
	}
	want.Compile = multicluster.Declare(want.Compile, recorded, objects, joined)
	if now.recorded == nil || now.recorded.Digest() != want.Digest() {
		return &want
	}
	c.settled = now
	return nil
}
