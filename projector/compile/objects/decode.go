package objects

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/internal/incr"
	"github.com/chancery-dev/chancery/projector/internal/report"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
)

// decode decodes the selected version of an object, and passes its resources to the Sink.
func (st *Store) decode(k ledger.ObjectKey, s slot) {
	st.readGrant(k, s)
	d, state := st.decodeSlot(s)
	inFleet := st.InFleet(k)
	configures := len(d.Units) > 0 || d.Bad && k.Group != ""
	if !inFleet && !d.Setting && configures {
		state = report.State{State: projector.Accepted}
		d.Units, d.Findings, d.Ignored = nil, nil, "its namespace is not among the namespaces of the Fleet"
	}
	absent := s.selected() == nil
	unreadable := !absent && !slices.ContainsFunc(d.Units, isResource)
	if role, ok := st.reader.Role(k); ok && inFleet && unreadable {
		st.Sink.Unreadable(k, role)
	}
	st.storeFacts(k, &d)
	if units := slices.DeleteFunc(d.Units, func(u routing.Unit) bool { return !u.Ours }); len(units) > 0 {
		st.Sink.Take(k, units)
	}
	if state.State == projector.Held && d.Ignored != "" && s.source != nil && st.Decode(s.source).Ignored != "" {
		// Neither version is for this fleet. The object's status is left to the fleet that serves it.
		state, d.Findings = report.State{State: projector.Accepted}, nil
	}
	if state.State == projector.Accepted && d.Ignored != "" {
		state = report.Ignored(d.Ignored)
	}
	st.reports.Set(k, state)
	st.reports.Add(routing.KeyOf(k), d.Findings...)
}

// isResource reports whether a unit is served as a resource, unlike a guard, which only refuses requests.
func isResource(u routing.Unit) bool { return u.Role != routing.RoleGuard }

// InFleet reports whether the fleet serves the resources of an object's namespace.
func (st *Store) InFleet(k ledger.ObjectKey) bool {
	namespaces := st.tenants.Settings().Namespaces
	all := len(namespaces) == 0 || k.Namespace == ""
	return all || slices.Contains(namespaces, k.Namespace) || st.tenants.In(k.Cluster).Platform(k.Namespace)
}

// decodeSlot decodes the held version of an object, or else its source. If that version is invalid or an Envoy refused it,
// the last good version is used too. state says which version is served.
func (st *Store) decodeSlot(s slot) (d routing.Decoded, state report.State) {
	o := s.source
	state.State = projector.Accepted
	var notes []projector.Finding
	if s.isHeld {
		o, state.State = s.held, projector.Held
		text := "a hold serves the object as if it were deleted"
		if o != nil {
			state.Serving = o.Digest
			text = "a hold serves version " + o.Digest.Short()
		}
		notes = append(notes, projector.Finding{Code: projector.CodeHeld, Severity: projector.Info, Message: message.Plain(text)})
	}
	if o == nil {
		return routing.Decoded{Findings: notes}, state
	}
	d = st.Decode(o)
	if routing.Deleted(o.FirstPosition) {
		notes = append(notes, deletedButServed(o, &d))
	}
	withheld := d.Unusable
	if refusal := s.refused.Of(o.Digest); refusal != nil {
		text := "Envoy refused this version: " + refusal.Message
		if d.Secret != nil {
			text += "; correct the objects that use this Secret, then change one of its labels to try it again"
		}
		// Its resources are left out. The facts about a Service remain true, and closed guards stay closed.
		// A Secret is left out too, because it was refused for the listeners that it brings into service.
		withheld = slices.Concat(withheld, d.Units)
		d.Bad, d.Class, d.Secret = true, nil, nil
		d.Units = slices.DeleteFunc(slices.Clone(d.Units), isResource)
		d.Findings = []projector.Finding{{Code: projector.CodeRefused, Severity: projector.Error, Message: message.Plain(text)}}
	}
	if d.Bad {
		state = report.State{State: projector.Rejected}
		if good := s.lastGood(); good != nil && good.Digest != o.Digest {
			if old := st.Decode(good); !old.Bad {
				state.Serving = good.Digest
				notes = append(notes, ServedInstead(good))
				d = withLastGood(d, old)
			}
		}
		if state.Serving.IsZero() {
			d.Units = append(d.Units, closedGuards(withheld)...)
		}
	}
	if good := s.good; good != nil && d.Secret != nil && good.Digest != o.Digest {
		if old := st.Decode(good).Secret; old != nil && d.Secret.Worse(old) {
			state = report.State{State: projector.Rejected, Serving: good.Digest}
			notes = append(notes, damagedSecret, ServedInstead(good))
			d.Secret = old
		}
	}
	d.Findings = append(d.Findings, notes...)
	return d, state
}

// closedGuards returns, for the units of an object of which no version is served, the units that refuse the requests which
// they were meant to protect.
func closedGuards(withheld []routing.Unit) (out []routing.Unit) {
	for _, u := range withheld {
		if closed, ok := u.Closing(); ok {
			out = append(out, closed)
		}
	}
	return out
}

// storeFacts stores the facts about an object that other objects may look up, such as the ports of a Service.
func (st *Store) storeFacts(k ledger.ObjectKey, d *routing.Decoded) {
	at := objectName{k.Cluster, k.Namespace, k.Name}
	switch {
	case d.Service != nil:
		st.services.Put(at, d.Service)
		if d.Address != "" {
			st.addresses.Put(at, d.Address)
		}
	case d.Secret != nil:
		st.secrets.Put(at, d.Secret)
	case d.Class != nil:
		st.classes.Put(objectName{cluster: k.Cluster, name: k.Name}, *d.Class)
	case d.Labels != nil:
		st.namespaces.Put(projector.Place{Cluster: k.Cluster, Namespace: k.Name}, d.Labels)
	case d.Anchors != nil:
		st.anchors.Put(at, *d.Anchors)
		if d.Config != nil {
			st.configs.Put(at, d.Config)
		}
	case d.Import != nil:
		st.imports.Put(at, d.Import)
	case d.Export:
		st.exports.Put(at, struct{}{})
	case d.Setting:
		st.checkSetting(k, d)
	}
}

// Decode decodes one version of an object. A panic rejects that version.
func (st *Store) Decode(o *projector.Object) (d routing.Decoded) {
	ambassadorID := st.tenants.Settings().AmbassadorID
	if fault := Attempt(func() { d = st.reader.Decode(o, ambassadorID) }); fault != nil {
		return routing.Decoded{Bad: true, Findings: []projector.Finding{*fault}}
	}
	return d
}

// Attempt calls f, which reads one version of an object. If f panics, Attempt returns a finding that rejects
// the version.
func Attempt(f func()) (fault *projector.Finding) {
	defer func() {
		if p := recover(); p != nil {
			if _, ok := p.(incr.Bug); ok {
				panic(p)
			}
			found := report.Panic(p)
			fault = &found
		}
	}()
	f()
	return nil
}

// withLastGood completes a bad version with the resources and facts that only the last good version has.
func withLastGood(d, old routing.Decoded) routing.Decoded {
	for _, u := range old.Units {
		if !slices.ContainsFunc(d.Units, func(v routing.Unit) bool { return v.Key == u.Key && v.Role == u.Role }) {
			d.Units = append(d.Units, u)
		}
	}
	if d.Service == nil {
		d.Service, d.Address = old.Service, old.Address
	}
	if d.Secret == nil {
		d.Secret = old.Secret
	}
	d.Class = cmp.Or(d.Class, old.Class)
	d.Anchors = cmp.Or(d.Anchors, old.Anchors)
	d.Import = cmp.Or(d.Import, old.Import)
	return d
}

// deletedButServed returns the finding on an object whose deletion is pending. It removes the
// address of a Service: Kubernetes gives the address of a deleted Service to another.
func deletedButServed(o *projector.Object, d *routing.Decoded) projector.Finding {
	if o.UID != "" {
		d.Service, d.Address = nil, ""
	}
	if d.Fleet != "" {
		return projector.Finding{
			Code: projector.CodeFleetDeleted, Severity: projector.Warning,
			Message: message.Sprintf("it was deleted, and stays in force until an operator runs ‹chancery approve %s›; "+
				"its clusters then stay together, with default rings and without shared namespaces", o.Key),
		}
	}
	return projector.Finding{
		Code: projector.CodeDeleted, Severity: projector.Warning,
		Message: message.Sprintf("cluster %s deleted it; it is served until an operator runs ‹chancery approve %s›", o.Key.Cluster, o.Key),
	}
}

// checkSetting adds findings for a Fleet or a HostClaim that has no effect, or only a partial one.
func (st *Store) checkSetting(k ledger.ObjectKey, d *routing.Decoded) {
	s := st.tenants.Settings()
	switch s.Home {
	case projector.Place{}:
		d.Ignored = fmt.Sprintf("a %s has an effect only in the home namespace of a hub, which the hub's --home names", k.Kind)
	case projector.PlaceOf(k):
		for _, f := range s.Fleets {
			if f.Name == d.Fleet && len(f.Members)+len(f.Elsewhere) == 0 {
				d.Findings = append(d.Findings, projector.Finding{
					Code: projector.CodeInvalid, Severity: projector.Warning, Path: "spec.clusters", Inactive: true,
					Message: message.Sprintf("the fleet has no cluster; list some, or give it the name of a cluster's own fleet, such as %s", k.Cluster),
				})
			}
			if f.Name == d.Fleet && len(f.Elsewhere) > 0 {
				d.Findings = append(d.Findings, projector.Finding{
					Code: projector.CodeInvalid, Severity: projector.Error, Path: "spec.clusters", Inactive: true,
					Message: message.Sprintf("the clusters %v are left out, because they belong to other fleets; a cluster keeps the fleet that it joined, and docs/platform/failover.md says how to replace it", f.Elsewhere),
				})
			}
		}
	default:
		st.reports.Reject(routing.KeyOf(k))
		d.Findings = append(d.Findings, projector.Finding{
			Code: projector.CodePlatform, Severity: projector.Error, Message: message.Sprintf("a %s applies to all clusters: create it in %s", k.Kind, s.Home),
		})
	}
}

// ServedInstead returns the finding on an object whose last good version is served.
func ServedInstead(good *projector.Object) projector.Finding {
	return projector.Finding{Code: projector.CodeLastGood, Severity: projector.Info, Message: message.Sprintf("version %s, the last good one, is served in its place", good.Digest.Short())}
}

var damagedSecret = projector.Finding{
	Code: projector.CodeBadSecret, Severity: projector.Error, Message: "no longer has a certificate with its key, or has a damaged one",
}
