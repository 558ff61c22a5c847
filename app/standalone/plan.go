package standalone

import (
	"slices"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/diff"
	"github.com/chancery-dev/chancery/projector/analyse/plan"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
	"github.com/chancery-dev/chancery/xds/live"
)

// Objects returns the objects for the compiler. They must not be modified. Secrets have only
// digests.
func (in *Input) Objects() []*projector.Object { return slices.Clone(in.objects) }

// Places returns the place at which each object in a file begins. It reads the files again.
func (in *Input) Places() map[ledger.ObjectKey]Location {
	l := newLocator(in)
	out := map[ledger.ObjectKey]Location{}
	for k := range in.places {
		out[k] = l.find(k, "")
	}
	return out
}

// Unread returns a finding for each document that cannot be read.
func (in *Input) Unread() []Finding { return (&Compiled{}).Lint(in) }

// Others returns the objects of kinds that are not read.
func (in *Input) Others() []Ignored { return (&Compiled{}).Ignored(in) }

// Plan returns the effect of putting the input's objects into another input.
func (in *Input) Plan(over *Input, settings projector.Settings, prune bool) (plan.Plan, error) {
	p, err := plan.Make(compile.Inputs{Settings: settings, Objects: over.objects}, plan.Change{Put: in.objects, Prune: prune})
	p.Requests = p.Diff.Summarise(diff.Reader{})
	return p, err
}

// CheckKeys adds an error to a plan for each Secret in the files whose data is not the passwords or keys that a policy needs.
// cluster is the one that the plan is for.
func (in *Input) CheckKeys(p *plan.Plan, cluster ledger.ClusterName, now time.Time) {
	var needs live.Needs
	for _, keys := range p.Keys {
		need := routing.SecretNeed(string(cluster), keys.Secret.Namespace, keys.Secret.Name, keys.Use)
		need.Name, need.Key = ir.Name(need.Name, keys.Entry), keys.Entry
		needs.Secrets = append(needs.Secrets, need)
	}
	data := live.NewData()
	data.SetNeeds(needs)
	data.SetObjects(cluster, in.live, false)
	for _, problem := range data.Answers(now).Problems {
		i := slices.IndexFunc(p.Objects, func(o plan.Effect) bool { return o.Key == problem.Object.String() })
		if !problem.Invalid || i < 0 {
			continue // such a Secret is never recorded, so the plan lists it as new
		}
		p.Objects[i].Findings = append(p.Objects[i].Findings, plan.Remark{
			Code: projector.CodeSecretRefused, Severity: projector.Error, Message: message.Plain(problem.Text),
			Title: projector.CodeSecretRefused.Info().Title, Remedy: problem.Remedy,
		})
	}
}
