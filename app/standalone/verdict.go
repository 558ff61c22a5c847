package standalone

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/nginx"
)

// Verdict says whether the hostnames of ingress-nginx can move.
type Verdict struct {
	Handover
	// Ready lists the hostnames that work as they are. * stands for rules without one.
	Ready []string `json:"ready"`
	// NotReady has, for each of the others, what differs or is missing.
	NotReady map[string][]Obstacle `json:"notReady"`
}

// Obstacle is a warning or an error that concerns a hostname.
type Obstacle struct {
	Object   string             `json:"object"`
	Path     string             `json:"path,omitempty"`
	Severity projector.Severity `json:"severity"`
	Message  string             `json:"message"`
}

// Verdict returns the verdict that follows from findings, or nil if the input was not handed over. A hostname is ready if there
// is no warning or error on its Ingresses or their Secrets, and no error on a class.
func (c *Compiled) Verdict(in *Input, findings []Finding) *Verdict {
	if in.handover == nil {
		return nil
	}
	v := &Verdict{Handover: *in.handover, Ready: []string{}, NotReady: map[string][]Obstacle{}}
	on := map[ledger.ObjectKey][]Obstacle{}
	var onClasses []Obstacle
	for _, f := range findings {
		o := Obstacle{f.Object.String(), f.Path, f.Severity, f.Message.String()}
		_, handedOver := in.handover.Classes[f.Object.Name]
		switch {
		case f.Severity == projector.Info, f.Code == projector.CodeNoService: // without a backend, ingress-nginx answers 503 too
		case f.Object.Kind == "IngressClass" && handedOver && f.Severity == projector.Error:
			onClasses = append(onClasses, o)
		case f.Object.Kind == "IngressClass" && handedOver:
			v.Notes = append(slices.Clip(v.Notes), "For all hostnames: "+o.Message)
		default:
			on[f.Object] = append(on[f.Object], o)
		}
	}
	for _, p := range c.Live { // Lint leaves a missing Secret to the object that refers to it, but the compiler does not see passwords
		if _, present := in.places[p.Object]; !present && p.Object.Kind == "Secret" {
			on[p.Object] = append(on[p.Object], Obstacle{Object: p.Object.String(), Severity: projector.Error, Message: p.Text})
		}
	}
	for _, o := range in.objects {
		if o.Key.Kind != "Ingress" || c.ignores(o.Key) {
			continue
		}
		var m outline
		_ = json.Unmarshal(o.Raw, &m) // what cannot be decoded has a finding
		obstacles := slices.Concat(onClasses, on[o.Key])
		_, passwords := nginx.Secrets(o.Key.Namespace, m.Metadata.Annotations)
		for _, s := range m.secrets(o.Key.Namespace) {
			for _, obstacle := range on[ledger.ObjectKey{Cluster: in.Cluster, Kind: "Secret", Namespace: s.Namespace, Name: s.Name}] {
				if slices.Contains(passwords, s) { // its paths answer 503
					obstacle.Severity = projector.Error
				}
				obstacles = append(obstacles, obstacle)
			}
		}
		for _, hostname := range m.hostnames() {
			known := v.NotReady[hostname]
			for _, obstacle := range obstacles {
				if !slices.Contains(known, obstacle) {
					known = append(known, obstacle)
				}
			}
			v.NotReady[hostname] = known
		}
	}
	for _, hostname := range slices.Sorted(maps.Keys(v.NotReady)) {
		if len(v.NotReady[hostname]) == 0 {
			v.Ready = append(v.Ready, hostname)
			delete(v.NotReady, hostname)
		}
	}
	return v
}

func (c *Compiled) ignores(k ledger.ObjectKey) bool {
	i, found := slices.BinarySearchFunc(c.Reports, k, func(r projector.ObjectReport, k ledger.ObjectKey) int { return r.Object.Compare(k) })
	return found && c.Reports[i].State == projector.Ignored
}

// hostnames returns those of an Ingress, with its aliases.
func (m outline) hostnames() []string {
	if len(m.Spec.Rules) == 0 {
		return []string{"*"}
	}
	names, _ := nginx.Aliases(m.Metadata.Annotations)
	for _, r := range m.Spec.Rules {
		names = append(names, cmp.Or(r.Host, "*"))
		if r.Host != "" && nginx.MayRedirectWWW(m.Metadata.Annotations) {
			names = append(names, nginx.Counterpart(r.Host))
		}
	}
	return names
}
