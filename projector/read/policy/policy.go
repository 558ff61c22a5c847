// Package policy reads ListenerPolicies, RoutePolicies and BackendPolicies into the model. Decode finds what a policy is for,
// even if it is invalid, and Policy.Content what it does there. Package projector/bind/policies attaches it to its targets.
//
// The package is pure.
package policy

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	strictjson "sigs.k8s.io/json"

	"github.com/chancery-dev/chancery/api/chancery/policies"
	"github.com/chancery-dev/chancery/internal/spell"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Policy is one version of a policy of any kind. It is shared, and must not be modified.
type Policy struct {
	Key     ledger.ObjectKey
	Created string // creationTimestamp in RFC 3339, or ""
	// Targets are in its own namespace, but for classes. The zero Target stands for all, because the field cannot be read.
	Targets []Target
	// Protects means that its targets must not be served without it.
	Protects bool
	// Terms is equal for versions that protect the same targets in the same way.
	Terms string

	spec   any // of its kind
	faults []projector.Finding
}

// Target is an object that a policy is for, or a section of it.
type Target struct{ Kind, Name, Section string }

// ClassKind is the one kind of target that has no namespace.
const ClassKind = "GatewayClass"

const gatewayGroup, emissaryGroup = "gateway.networking.k8s.io", "getambassador.io"

// targetKind describes a kind of target.
type targetKind struct {
	group    string
	sections bool
	of       []string // the kinds of policies that may name it
}

var targetKinds = map[string]targetKind{
	ClassKind:       {gatewayGroup, false, []string{policies.ListenerKind, policies.RouteKind}},
	"Gateway":       {gatewayGroup, true, []string{policies.ListenerKind, policies.RouteKind}},
	"ListenerSet":   {gatewayGroup, true, []string{policies.RouteKind}},
	"HTTPRoute":     {gatewayGroup, true, []string{policies.RouteKind}},
	"GRPCRoute":     {gatewayGroup, true, []string{policies.RouteKind}},
	"Ingress":       {"networking.k8s.io", false, []string{policies.RouteKind}},
	"Listener":      {emissaryGroup, false, []string{policies.ListenerKind, policies.RouteKind}},
	"Host":          {emissaryGroup, false, []string{policies.RouteKind}},
	"Mapping":       {emissaryGroup, false, []string{policies.RouteKind}},
	"Service":       {"", true, []string{policies.BackendKind}},
	"ServiceImport": {"multicluster.x-k8s.io", true, []string{policies.BackendKind}},
}

// GroupOf returns the API group of a kind of target. ok is false for other kinds.
func GroupOf(kind string) (group string, ok bool) {
	k, ok := targetKinds[kind]
	return k.group, ok
}

// Object returns the key of the object that a target of a policy names.
func (t Target) Object(policy ledger.ObjectKey) ledger.ObjectKey {
	k := ledger.ObjectKey{Cluster: policy.Cluster, Group: targetKinds[t.Kind].group, Kind: t.Kind, Namespace: policy.Namespace, Name: t.Name}
	if t.Kind == ClassKind {
		k.Namespace = ""
	}
	return k
}

// Ancestor returns the target as the status of a policy names it.
func (t Target) Ancestor(policy ledger.ObjectKey) projector.Parent {
	return projector.Parent{Kind: t.Kind, Namespace: t.Object(policy).Namespace, Name: t.Name, Section: t.Section}
}

// String returns the kind and the name, and the section if there is one.
func (t Target) String() string {
	if t.Section != "" {
		return fmt.Sprintf("%s of %s %s", t.Section, t.Kind, t.Name)
	}
	return t.Kind + " " + t.Name
}

// Is reports whether an object is one of Chancery's policies.
func Is(k ledger.ObjectKey) bool {
	return k.Group == policies.Group && (k.Kind == policies.ListenerKind || k.Kind == policies.RouteKind || k.Kind == policies.BackendKind)
}

const (
	maxTargets = 16
	// maxSpecBytes bounds a policy, of which each of its routes has a copy.
	maxSpecBytes = 16 << 10
)

// Decode decodes an object for which Is holds. It has one unit, whose Resource is a *Policy, however invalid it is.
func Decode(o *projector.Object) routing.Decoded {
	u := routing.Unit{
		Key: routing.KeyOf(o.Key), Group: policies.Group, Role: routing.RolePolicy,
		FirstPosition: o.FirstPosition, Digest: o.Digest, Resource: Of(o), Ours: true,
	}
	return routing.Decoded{Units: []routing.Unit{u}}
}

// Of returns the policy of an object for which Is holds.
func Of(o *projector.Object) *Policy {
	p := &Policy{Key: o.Key}
	var top struct {
		Metadata struct {
			Created string `json:"creationTimestamp"`
		} `json:"metadata"`
		Spec json.RawMessage `json:"spec"`
	}
	_ = strictjson.UnmarshalCaseSensitivePreserveInts(o.Raw, &top) // without a spec, it has no targets
	p.Created = top.Metadata.Created

	// An illegible field may have been a protection.
	switch o.Key.Kind {
	case policies.ListenerKind:
		var spec policies.ListenerPolicySpec
		legible := p.parse(top.Spec, &spec)
		p.readTargets(spec.TargetRefs)
		p.Protects = !legible || spec.ClientIPDetection != nil || spec.ProxyProtocol != nil || spec.TLS != nil
		p.Terms = ir.ShortDigest(legible, p.Targets, spec.ClientIPDetection, spec.ProxyProtocol, spec.TLS)
	case policies.RouteKind:
		spec := policies.RoutePolicySpec{Mode: "Enforce"} // as the CRD defaults it, so that a file reads the same
		legible := p.parse(top.Spec, &spec)
		p.readTargets(spec.TargetRefs)
		p.Protects = spec.Mode != auditMode && (!legible || spec.Protections != policies.Protections{})
		p.Terms = ir.ShortDigest(legible, p.Targets, p.Protects, spec.Except, spec.Protections)
	default:
		var spec policies.BackendPolicySpec
		p.parse(top.Spec, &spec)
		p.readTargets(spec.TargetRefs)
	}
	return p
}

// SpecDigest is equal for policies with the same spec, such as the copies of one manifest in several clusters.
func (p *Policy) SpecDigest() string { return ir.ShortDigest(p.spec) }

// parse decodes as much of a spec as it can, and reports whether that is all.
func (p *Policy) parse(text []byte, spec any) (legible bool) {
	p.spec = spec
	if len(text) > maxSpecBytes {
		p.faults = append(p.faults, errorf(projector.CodeLimit, "spec", "it has %d bytes, more than %d; split the policy", len(text), maxSpecBytes))
	}
	problems, err := strictjson.UnmarshalStrict(text, spec, strictjson.DisallowUnknownFields)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		field := strings.NewReplacer("Protections.", "", "RouteSettings.", "", "ClaimRules.", "").Replace(wrong.Field) // Go's embedded types
		p.faults = append(p.faults, errorf(projector.CodeInvalid, "spec."+field, "has a value of the wrong type: %.40s", wrong.Value))
	} else if err != nil {
		p.faults = append(p.faults, errorf(projector.CodeMalformed, "spec", "is missing, or cannot be read"))
	}
	for _, problem := range problems {
		if field, ok := errors.AsType[strictjson.FieldError](problem); ok {
			meant := spell.FieldAside(reflect.TypeOf(spec), field.FieldPath())
			p.faults = append(p.faults, errorf(projector.CodeInvalid, "spec."+field.FieldPath(), "is not a field of a %s%s", p.Key.Kind, meant))
		}
	}
	return err == nil && len(problems) == 0
}

func (p *Policy) readTargets(refs []policies.TargetRef) {
	unreadable := func(field, format string, args ...any) {
		p.faults = append(p.faults, errorf(projector.CodeInvalid, field, format, args...))
		p.addTarget(Target{})
	}
	if len(refs) == 0 || len(refs) > maxTargets {
		unreadable("spec.targetRefs", "must have 1 to %d entries", maxTargets)
		return
	}
	for i, ref := range refs {
		field, kind := fmt.Sprintf("spec.targetRefs[%d]", i), targetKinds[ref.Kind]
		switch {
		case !slices.Contains(kind.of, p.Key.Kind):
			allowed := slices.DeleteFunc(slices.Sorted(maps.Keys(targetKinds)), func(k string) bool { return !slices.Contains(targetKinds[k].of, p.Key.Kind) })
			unreadable(field+".kind", "must be one of %s", strings.Join(allowed, ", "))
		case ref.Name == "":
			unreadable(field+".name", "is required")
		case ref.Group != "" && ref.Group != kind.group:
			p.faults = append(p.faults, errorf(projector.CodeInvalid, field+".group", "must be %q, or be left out", kind.group))
			p.addTarget(Target{ref.Kind, ref.Name, ref.SectionName})
		case ref.SectionName != "" && !kind.sections:
			p.faults = append(p.faults, errorf(projector.CodeInvalid, field+".sectionName", "a %s has no sections; remove the field", ref.Kind))
			p.addTarget(Target{Kind: ref.Kind, Name: ref.Name})
		default:
			p.addTarget(Target{ref.Kind, ref.Name, ref.SectionName})
		}
	}
}

func (p *Policy) addTarget(t Target) {
	if !slices.Contains(p.Targets, t) {
		p.Targets = append(p.Targets, t)
	}
}

// Read returns the Policy itself.
func (p *Policy) Read(routing.World, routing.Unit) (any, []projector.Finding, bool) {
	return p, p.faults, len(p.faults) == 0
}

// Claims returns no claims.
func (p *Policy) Claims(routing.Unit) ([]string, bool) { return nil, true }

// Guards returns none, because a policy closes its targets in place. With this method, the store of objects passes on a policy
// of which Envoy has refused every version.
func (p *Policy) Guards(routing.World, routing.Unit) []routing.Guard { return nil }

// Kinds returns the entries of the policies for the table of kinds.
func Kinds() projector.Kinds {
	kinds := projector.Kinds{}
	for _, kind := range []string{policies.ListenerKind, policies.RouteKind, policies.BackendKind} {
		kinds[projector.GroupKind{Group: policies.Group, Kind: kind}] = projector.Kind{IgnoresLabels: true}
	}
	return kinds
}

// Annotation has, on a Service, the spec of a ListenerPolicy in JSON. The chart uses it for its values, because Helm cannot
// create a definition and its objects at once.
const Annotation = "chancery.dev/listener-policy"

// Split returns the policy in the Annotation of a Service, for projector.Kind.Split.
func Split(o *projector.Object) []projector.Part {
	var carrier struct {
		Metadata struct{ Annotations map[string]any }
	}
	if !bytes.Contains(o.Raw, []byte(Annotation)) || json.Unmarshal(o.Raw, &carrier) != nil {
		return nil
	}
	text, ok := carrier.Metadata.Annotations[Annotation].(string)
	if !ok {
		return nil
	}
	const name = "default"
	var spec any
	_ = json.Unmarshal([]byte(text), &spec) // without a spec, the policy gets a finding
	raw, _ := json.Marshal(map[string]any{  // it has only what was just decoded
		"apiVersion": policies.Group + "/v1alpha1", "kind": policies.ListenerKind,
		"metadata": map[string]any{"name": name, "namespace": o.Key.Namespace}, "spec": spec,
	})
	return []projector.Part{{GroupKind: projector.GroupKind{Group: policies.Group, Kind: policies.ListenerKind}, Name: name, Raw: raw}}
}
