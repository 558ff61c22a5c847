package edge

import (
	"cmp"
	"fmt"
	"path"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/projector/write/ir"
	"github.com/chancery-dev/chancery/xds/cache"
	"github.com/chancery-dev/chancery/xds/live"
)

// unusableSecrets returns the findings about Secrets whose content the live data cannot read, and about policies whose keys it
// cannot.
func unusableSecrets(problems []live.Problem) []federation.EdgeFinding {
	var out []federation.EdgeFinding
	for _, p := range problems {
		switch {
		case ir.UseOf(p.Need).ForEnforcer():
			f := federation.EdgeFinding{
				Type: projector.SecretNeeds, Resource: p.Need, Namespace: p.Object.Namespace,
				Code: projector.CodeSecretRefused, Severity: projector.Warning, Message: p.Text + "; " + p.Remedy,
			}
			if p.Unusable {
				f.Severity = projector.Error
			}
			if p.Object.Kind == "Secret" {
				f.Site.Secret = p.Object.Namespace + "/" + p.Object.Name
			}
			out = append(out, f)
			if p.Invalid {
				out = append(out, federation.EdgeFinding{Object: p.Object, Namespace: f.Namespace, Code: f.Code, Severity: projector.Error, Message: f.Message})
			}
		case p.Unusable && p.Object.Namespace != ir.FilesNamespace:
			out = append(out, federation.EdgeFinding{Object: p.Object, Code: projector.CodeSecretRefused, Severity: projector.Error, Message: p.Text})
		}
	}
	return out
}

// keysFindings returns the findings about the policies whose keys are beyond their namespace's budget.
func (s *Server) keysFindings() []federation.EdgeFinding {
	g, _ := s.Cache().Current()
	if g == nil {
		return nil
	}
	var out []federation.EdgeFinding
	for _, enforcer := range g.OverBudget {
		policy := path.Dir(enforcer)
		out = append(out, federation.EdgeFinding{
			Type: projector.Listeners, Resource: enforcer, Namespace: path.Base(path.Dir(policy)),
			Code: projector.CodeSecretRefused, Severity: projector.Error,
			Message: fmt.Sprintf("the namespace's policies have over %d KiB of keys in all; the routes answer 503 if the policy is enforced; "+
				"remove keys, or let routes with the same keys share one policy", cache.KeysBudget>>10),
		})
	}
	return out
}

// proofFindings returns the findings about the owners of filter chains that are not proved to be served.
func (s *Server) proofFindings() []federation.EdgeFinding {
	var out []federation.EdgeFinding
	for _, u := range s.Unproved() {
		f := federation.EdgeFinding{
			Type: projector.Listeners, Resource: u.Chain, Namespace: u.Namespace, Site: u.Site,
			Code: projector.CodeUnproved, Severity: projector.Error, Message: "it is not proved to be served: " + u.Why,
		}
		if u.Upstream {
			f.Severity = projector.Warning
		}
		out = append(out, f)
	}
	return out
}

// refusalFindings returns the findings about live data that Envoys refuse, and about what uses it.
func (s *Server) refusalFindings() []federation.EdgeFinding {
	byNeed := map[envoy.Ref]map[string]cache.Refusal{} // and by name
	for _, r := range s.Cache().AllRefusals() {
		need := envoy.Ref{Type: r.Type, Name: r.Need}
		if byNeed[need] == nil {
			byNeed[need] = map[string]cache.Refusal{}
		}
		// Of several Envoys, one that is left with nothing counts.
		if had, ok := byNeed[need][r.Name]; !ok || had.Kept {
			byNeed[need][r.Name] = r
		}
	}
	var out []federation.EdgeFinding
	for need, refusals := range byNeed {
		if origin, ok := s.originOf(need); ok {
			out = append(out, origin.findings(refusals, s.Cache().Users(need.Type, need.Name))...)
		}
	}
	return out
}

// liveOrigin is where the live data for a need comes from.
type liveOrigin struct {
	need      envoy.Ref
	code      projector.Code
	text      string // such as "Secret shop/tls"
	namespace string
	site      projector.Site
	objects   []ledger.ObjectKey // none for files and Consul
}

// originOf returns the origin of a need. ok is false if the served snapshot lacks the need.
func (s *Server) originOf(need envoy.Ref) (o liveOrigin, ok bool) {
	r, ok := s.Snapshot().Get(need.Type, need.Name)
	if !ok {
		return o, false
	}
	o = liveOrigin{need: need, text: need.String()}
	from := func(cluster ledger.ClusterName, kind, namespace, name string) {
		o.objects = append(o.objects, ledger.ObjectKey{Cluster: cluster, Kind: kind, Namespace: namespace, Name: name})
	}
	if need.Type == projector.EndpointNeeds {
		set, err := envoy.ReadEndpointNeed(r)
		o.code, o.namespace = projector.CodeEndpointsRefused, set.Namespace
		if set.Consul == (ir.Consul{}) {
			o.text = fmt.Sprintf("the endpoints of Service %s/%s", set.Namespace, set.Service)
			from(ledger.ClusterName(set.Cluster), "Service", set.Namespace, set.Service)
		}
		return o, err == nil
	}
	ref, err := envoy.ReadSecretNeed(r)
	o.code, o.namespace = projector.CodeSecretRefused, ref.Namespace
	cluster := ledger.ClusterName(ref.Cluster)
	if ref.Shared && s.cfg.Sources[cluster] == nil && s.home() != "" {
		cluster = s.home()
	}
	if ref.Namespace != ir.FilesNamespace {
		o.site.Secret = ref.Namespace + "/" + ref.Secret
		o.text = "Secret " + o.site.Secret
		from(cluster, "Secret", ref.Namespace, ref.Secret)
	}
	if ref.CRL != "" {
		o.namespace = cmp.Or(ref.CRLNamespace, ref.Namespace)
		o.text += fmt.Sprintf(" with the revocation list in Secret %s/%s", o.namespace, ref.CRL)
		from(cluster, "Secret", o.namespace, ref.CRL)
	}
	return o, err == nil
}

// findings returns the findings for the refusals of the need. Both maps are by the names that Envoys
// subscribe to.
func (o liveOrigin) findings(refusals map[string]cache.Refusal, users map[string][]envoy.Ref) []federation.EdgeFinding {
	everywhere := true
	for name := range users {
		if _, refused := refusals[name]; !refused {
			everywhere = false
		}
	}
	var out []federation.EdgeFinding
	for name, r := range refusals {
		f := federation.EdgeFinding{Namespace: o.namespace, Site: o.site, Code: o.code, Severity: projector.Error}
		consequence := "there is no accepted version to serve instead"
		if r.Kept {
			f.Severity, consequence = projector.Warning, "the version that it accepted last is served"
		}
		f.Message = fmt.Sprintf("Envoy refuses %s, and %s: %s", o.text, consequence, r.Message)

		affected := users[name]
		if len(users) == 1 {
			affected = []envoy.Ref{o.need} // one finding reaches them all, however many they are
		}
		for _, user := range affected {
			about := f
			about.Type, about.Resource = user.Type, user.Name
			out = append(out, about)
		}

		// An object that others use successfully, or that is one of two suspects, may be in order.
		f.Severity = projector.Warning
		if everywhere && len(o.objects) == 1 {
			f.Severity = projector.Error
		}
		for _, k := range o.objects {
			f.Object = k
			out = append(out, f)
		}
	}
	return out
}
