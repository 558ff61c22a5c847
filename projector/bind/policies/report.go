package policies

import (
	"cmp"
	"fmt"
	"slices"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	api "github.com/chancery-dev/chancery/api/chancery/policies"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/internal/report"
	"github.com/chancery-dev/chancery/projector/match"
	"github.com/chancery-dev/chancery/projector/read/gateway"
	"github.com/chancery-dev/chancery/projector/read/policy"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/bound"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// use says that a binder serves a target of a policy, or has found that the target lacks the section. With anyTarget it stands
// for all targets that are served.
type use struct {
	policy ledger.ObjectKey
	target policy.Target
	lost   bool
}

var (
	anyTarget = policy.Target{Kind: anyKind}
	// callbackTarget stands for the routes to which a login's provider can send browsers back.
	callbackTarget = policy.Target{Kind: anyKind, Name: "callback"}
)

// useKey includes the node, because many note the same use.
type useKey struct {
	use
	node incr.NodeID
}

func usesIn(into []use, k useKey, _ struct{}) []use {
	if k.lost {
		return append(into, k.use)
	}
	return append(into, k.use, use{policy: k.policy, target: anyTarget})
}

// compareUses is an order for the index. Only whether a bucket is empty is ever read.
func compareUses(x, y *incr.Entry[useKey, struct{}]) int {
	a, b := x.Key.target, y.Key.target
	return cmp.Or(cmp.Compare(x.Key.node, y.Key.node), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Section, b.Section))
}

// Use notes that the running rule serves something with some policies. Only then do their enforcers and services exist.
func (s *Stage) Use(set Set) {
	for _, a := range set {
		if k := (useKey{use{a.policy, a.target, a.lost}, s.stages.Graph.Node()}); !s.uses.Written(k) {
			s.uses.Put(k, struct{}{})
		}
	}
}

// CheckLogins notes what the logins among all policies of one route need to know of it: whether it takes their callbacks, and
// whether they conflict.
func (s *Stage) CheckLogins(set Set, matches ...*ir.Match) {
	for _, a := range set {
		if login := loginOf(a.content); login != nil && slices.ContainsFunc(matches, func(m *ir.Match) bool { return mayMatch(m, login.CallbackPath) }) {
			s.Use(Set{{policy: a.policy, target: callbackTarget}})
		}
	}
	loser, winner, why := set.conflict()
	if loser == nil {
		return
	}
	f := gateway.Errorf(projector.CodeClosed, "spec",
		"%s %s too, so the routes that have both answer 503; remove one, or leave the routes out of one with except",
		routing.KeyOf(winner.policy), why)
	f.Other = &winner.policy
	var notes gateway.Notes
	gateway.Fail(&notes, f, gatewayv1.PolicyConditionAccepted, gatewayv1.PolicyReasonConflicted)
	s.stages.Reports.Reject(routing.KeyOf(loser.policy), f)
	s.stages.Reports.AddOutcomes(loser.policy, projector.Outcome{Parent: loser.target.Ancestor(loser.policy), Conditions: notes.Conditions})
}

// HasLogin reports whether CheckLogins has anything to check.
func (s Set) HasLogin() bool {
	return slices.ContainsFunc(s, func(a attached) bool {
		return a.content != nil && a.content.Protection != nil && a.content.Protection.Enforcer != nil
	})
}

// loginOf returns the login of some content, which may be nil, or nil.
func loginOf(c *policy.Content) *ir.Login {
	if c == nil || c.Protection == nil || c.Protection.Enforcer == nil {
		return nil
	}
	return c.Protection.Enforcer.Login
}

// mayMatch reports whether a match may take the requests for a path.
func mayMatch(m *ir.Match, path string) bool {
	return match.CoversInAnyCase(match.Literal(m.Path, m.PathKind), path) && (m.PathKind != ir.PathExact || len(m.Path) == len(path))
}

// Finish adds the rules that serve and report the policies that the binders have used.
func (s *Stage) Finish() {
	incr.Each(s.backends.rows, "report backend policy", s.report)
	incr.Each(s.others.rows, "serve policy", func(k ledger.ObjectKey, r *row) {
		if !r.required {
			s.serve(k, r)
			s.report(k, r)
		}
	})
}

func (s *Stage) serve(k ledger.ObjectKey, r *row) {
	if r.content == nil || s.usesOf.Empty(use{policy: k, target: anyTarget}) {
		return
	}
	for _, n := range r.content.Services {
		s.stages.Out.UseBackend("policy "+k.String(), bound.Use{Backend: n, By: []routing.UnitKey{routing.KeyOf(k)}})
	}
	if p := r.content.Protection; p != nil && p.Enforcer != nil {
		s.stages.Out.PutEnforcer(k, p)
	}
}

// report gives a policy its findings, and an outcome for each of its targets. A target that exists but is not served here may be
// another install's, and gets none.
func (s *Stage) report(k ledger.ObjectKey, r *row) {
	whole := gateway.Notes{Conditions: slices.Clone(r.notes.Conditions)}
	for _, f := range r.notes.Findings {
		if f.Severity == projector.Error {
			gateway.Fail(&whole, f, gatewayv1.PolicyConditionAccepted, gatewayv1.PolicyReasonInvalid)
		} else {
			whole.Add(f)
		}
	}
	found, outcomes, applies := whole.Findings, []projector.Outcome{{Conditions: whole.Conditions}}, false
	if slices.Contains(r.closed, policy.Target{}) {
		found = append(found, gateway.Errorf(projector.CodeClosed, targetsField,
			"its targets cannot be read, so %s for all of namespace %s that it could name", closing(k), k.Namespace))
	}
	for _, t := range r.named {
		if t == (policy.Target{}) {
			continue
		}
		notes, served := s.notesOn(k, r, t)
		found, applies = append(found, notes.Findings...), applies || served
		if served || len(notes.Conditions) > 0 {
			outcomes = append(outcomes, projector.Outcome{Parent: t.Ancestor(k), Conditions: notes.Conditions})
		}
	}
	if login := loginOf(r.content); login != nil && s.lacksCallback(k) {
		found = append(found, gateway.Warningf(projector.CodeNoEffect, "spec.oidc.redirectURL",
			"no route of the policy takes %s, so nobody can log in; choose a path below one of them", login.CallbackPath))
	}
	for i := range found {
		found[i].Inactive = found[i].Inactive || !applies && found[i].Code == projector.CodeNoTarget
	}
	s.stages.Reports.Add(routing.KeyOf(k), found...)
	s.stages.Reports.AddOutcomes(k, outcomes...)
	switch {
	case slices.ContainsFunc(found, func(f projector.Finding) bool { return f.Severity == projector.Error }):
		s.stages.Reports.Reject(routing.KeyOf(k))
	case len(outcomes) == 1:
		s.stages.Reports.Set(k, report.Ignored("this installation serves nothing of its targets"))
	}
}

// lacksCallback reports whether a policy is in use, but not by a route that takes the callbacks of its login.
func (s *Stage) lacksCallback(k ledger.ObjectKey) bool {
	return !s.usesOf.Empty(use{policy: k, target: anyTarget}) && s.usesOf.Empty(use{policy: k, target: callbackTarget})
}

const targetsField = "spec.targetRefs"

// closing says what happens to the targets that a policy closes.
func closing(k ledger.ObjectKey) string {
	if k.Kind == api.ListenerKind {
		return "the ports stay closed"
	}
	return "requests answer 503"
}

// notesOn returns the notes on one target of a policy, and whether that is served.
func (s *Stage) notesOn(k ledger.ObjectKey, r *row, t policy.Target) (notes gateway.Notes, served bool) {
	fail := func(f projector.Finding, reason gatewayv1.PolicyConditionReason) {
		gateway.Fail(&notes, f, gatewayv1.PolicyConditionAccepted, reason)
	}
	object := t.Object(k)
	rivals := s.at(s.keyOf(k.Kind, object)).where(func(a *attached) bool { return a.target == t && !a.required })
	i := slices.IndexFunc(rivals, func(a attached) bool {
		return a.policy == k || r.precedence != nil && projector.WithoutCluster(a.policy) == projector.WithoutCluster(k)
	})
	own := attached{policy: k}
	if i >= 0 {
		own = rivals[i] // it may be a copy
	}
	served, lost := s.isServed(own.policy, t)
	switch {
	case lost && own.protects() && k.Kind != api.BackendKind:
		section, consequence := "listener", "all its requests answer 503"
		if gateway.RoutesRequests(t.Kind) {
			section = "rule"
		}
		if k.Kind == api.ListenerKind {
			consequence = "all its ports stay closed"
		}
		fail(gateway.Errorf(projector.CodeNoTarget, targetsField, "%s %s has no %s named %.100q, so %s; correct the name",
			t.Kind, t.Name, section, t.Section, consequence), gatewayv1.PolicyReasonTargetNotFound)
	case lost, !served && !s.stages.Objects.Exists(object):
		fail(gateway.Warningf(projector.CodeNoTarget, targetsField, "there is no %.300s, so nothing applies there; create it or correct the reference", t),
			gatewayv1.PolicyReasonTargetNotFound)
	case !served, i < 0:
	case own.policy != k && own.spec != r.spec:
		notes.Add(projector.Superseded(own.policy))
	case own.content == nil:
		notes.Add(gateway.Errorf(projector.CodeClosed, targetsField, "a protection is not in force, so %s for %s", closing(k), t))
	case own.surplus:
		why := fmt.Sprintf("%d older policies name %s, and no more count", maxPerTarget, t)
		if own.protects() {
			why += ", so " + closing(k)
		}
		fail(gateway.Errorf(projector.CodeLimit, targetsField, "%s; remove some", why), gatewayv1.PolicyReasonConflicted)
	default:
		noteOverridden(&notes, own, rivals[:i])
	}
	return notes, served
}

// isServed reports whether a target of a policy is served, or is known to lack its section.
func (s *Stage) isServed(k ledger.ObjectKey, t policy.Target) (served, lost bool) {
	if k.Kind != api.BackendKind {
		return !s.usesOf.Empty(use{policy: k, target: t}), !s.usesOf.Empty(use{policy: k, target: t, lost: true})
	}
	lookUp := s.stages.Objects.In(k.Cluster).Service
	if t.Kind == "ServiceImport" {
		lookUp = s.stages.Objects.In(k.Cluster).Import
	}
	service, exists := lookUp(k.Namespace, t.Name)
	lost = exists && t.Section != "" && !slices.ContainsFunc(service.Ports, func(p routing.ServicePort) bool { return p.Name == t.Section })
	return exists && !lost, lost
}

// noteOverridden notes the settings of a policy that older ones for the same target have too.
func noteOverridden(notes *gateway.Notes, own attached, older Set) {
	for _, field := range fieldsSet(own.content) {
		winners := older.where(func(a *attached) bool { return a.inForce() && slices.Contains(fieldsSet(a.content), field) })
		if len(winners) > 0 {
			f := gateway.Warningf(projector.CodeOverridden, "spec."+field, "the older %s sets it for %s too, and wins; remove one of the two", nameOf(winners), own.target)
			f.Other = &winners[0].policy
			gateway.Fail(notes, f, gatewayv1.GatewayConditionProgrammed, "Overridden")
		}
	}
}

// Overrule returns the ListenerPolicies of a team's Gateway without the settings that its class decides, and warns of each. These
// are the protecting settings that the class has. judged means that the class goes by the client's address, so the team may not
// say what that is even if the class leaves it at the default.
func (s *Stage) Overrule(own Set, class policy.ListenerSettings, judged bool) Set {
	own = slices.Clone(own)
	for i := range own {
		a := &own[i]
		if a.content == nil {
			continue
		}
		warn := func(field string) {
			s.stages.Reports.Add(routing.KeyOf(a.policy), gateway.Warningf(projector.CodeNoEffect, "spec."+field,
				"the class of Gateway %s decides this for all teams; remove the field, or ask the platform team for a Gateway", a.target.Name))
		}
		a.content = new(*a.content)
		settings := &a.content.Listener
		if settings.Clients != nil && (judged || class.Clients != nil) {
			settings.Clients = nil
			warn("clientIPDetection")
		}
		if settings.ProxyProtocol != nil && (judged || class.ProxyProtocol != nil) {
			settings.ProxyProtocol = nil
			warn("proxyProtocol")
		}
		if settings.TLS != nil && class.TLS != nil {
			settings.TLS = nil
			warn("tls")
		}
	}
	return own
}

// On returns the policies that name some objects, for finding the sources of Envoy's resources. It must not be called within a rule.
func (s *Stage) On(targets ...ledger.ObjectKey) (keys []ledger.ObjectKey) {
	for _, k := range targets {
		keys = append(keys, slices.Concat(s.Routes(k), s.Ports(k)).Keys()...)
	}
	return keys
}
