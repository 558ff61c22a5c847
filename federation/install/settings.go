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

// dueSettings returns the decision with the settings to record, or nil if they are recorded: the operator's,
// with the Fleets and HostClaims of the home namespace.
func (c *Core) dueSettings() []federation.Decision {
	want, now := c.cfg.Settings, basis{recorded: c.state.Settings, clusters: len(c.state.Clusters)}
	var objects iter.Seq[*projector.Object]
	if home := want.Compile.Home.Cluster; home != "" {
		// A home that is drained or has left has not deleted its Fleets.
		if f := c.fleet(c.state.FleetOf(home)); f != nil && f.Leads() && !f.Objects.Shadow(home) && !c.state.Clusters[home].Left {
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
		d := federation.Decision{Scope: ledger.InstallScope, Name: federation.SettingsDecision, Body: want, Actor: federation.HubActor}
		if c.settled.declared > 0 && now.declared > c.settled.declared {
			c.attribute(&d, now.declared-1)
		}
		return []federation.Decision{d}
	}
	c.settled = now
	return nil
}

// attribute gives a change of the settings the author of the event that caused it.
func (c *Core) attribute(d *federation.Decision, cause ledger.Position) {
	e, err := ledger.EventAt(c.cfg.Ledger, cause)
	if err != nil || e.Actor.Name == "" {
		return // the hub stays the author
	}
	d.Actor = e.Actor
	switch {
	case e.Type == ledger.ObjectDelete:
		d.Reason = e.Object.String() + " was deleted"
	case e.Type.Decision() == projector.DeletionApprovalDecision:
		d.Reason = "a deletion was approved"
	case e.Object != ledger.ObjectKey{}:
		d.Reason = e.Object.String() + " changed"
	}
}
