// Package apis reads the objects of all APIs into the model of projector/routing. To add an API,
// decode its objects here; projector/compile needs to know nothing of it.
package apis

import (
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/core"
	"github.com/chancery-dev/chancery/projector/read/emissary"
	"github.com/chancery-dev/chancery/projector/read/gateway"
	"github.com/chancery-dev/chancery/projector/read/ingress"
	"github.com/chancery-dev/chancery/projector/read/multicluster"
	"github.com/chancery-dev/chancery/projector/read/nginx"
	"github.com/chancery-dev/chancery/projector/read/policy"
	"github.com/chancery-dev/chancery/projector/routing"
)

// All reads Emissary's resources, Ingresses, Gateway API, and the Services and Secrets that they refer to.
// Emissary's defaults and policies apply to Ingresses too, but not to Gateways.
var All reader

type reader struct{ emissary.Reader }

// Decode decodes one version of an object.
func (r reader) Decode(o *projector.Object, ambassadorID string) routing.Decoded {
	if o.Memo == nil {
		return r.decode(o, ambassadorID)
	}
	type key struct {
		ambassadorID string
		first        ledger.Position
	}
	d, _ := ledger.Memoize(o.Memo, key{ambassadorID, o.FirstPosition}, func() (routing.Decoded, error) { return r.decode(o, ambassadorID), nil })
	d.Units, d.Findings = slices.Clone(d.Units), slices.Clone(d.Findings) // the caller owns these
	return d
}

func (r reader) decode(o *projector.Object, ambassadorID string) routing.Decoded {
	if policy.Is(o.Key) {
		return policy.Decode(o)
	}
	if emissary.Reads(o.Key) {
		return r.Reader.Decode(o, ambassadorID)
	}
	d := core.Decode(o)
	emissary.CheckAnnotation(o, &d)
	switch {
	case !d.Bad && (o.Key.Group == multicluster.Group || multicluster.Declares(o.Key)):
		return multicluster.Decode(o)
	case o.Key.Group == ingress.APIGroup:
		ingress.Decode(o, ambassadorID, &d)
	case o.Key.Group == "" && o.Key.Kind == "ConfigMap":
		anchors, _ := gateway.Anchors(o)
		return routing.Decoded{Anchors: &routing.Anchors{PEM: anchors, Digest: ledger.DigestOf([]byte(anchors))}, Config: nginx.DecodeConfig(o)}
	case o.Key.Group == "" && o.Key.Kind == "Namespace" && !d.Bad:
		d.Labels = gateway.NamespaceLabels(o)
	case !d.Bad && gateway.IsTargetPort(o.Key):
		gateway.DecodeTargetPort(o, ambassadorID, &d)
	case gateway.IsForeignPolicy(o.Key):
		return gateway.DecodeForeignPolicy(o)
	case o.Key.Group == gateway.APIGroup:
		gateway.Decode(o, ambassadorID, &d)
	}
	return d
}

// Group combines the rules with one GroupID, which are all of one API.
func (r reader) Group(rules []*routing.Rule) (*routing.Group, routing.Findings) {
	if rules[0].Inline {
		return ingress.Group(rules)
	}
	return r.Reader.Group(rules)
}
