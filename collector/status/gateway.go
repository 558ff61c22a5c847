package status

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/time/rate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/gateway"
	"github.com/chancery-dev/chancery/projector/read/policy"
)

// The lengths of lists that the resource definitions allow.
const (
	maxParents          = 32
	maxAncestors        = 16
	maxGatewayAddresses = 16
	maxFeatures         = 64
)

const (
	// The status of one object is written at most once a second, after a burst. That bounds the writes to a Gateway
	// that gains routes, and the fight with a controller that overwrites everything.
	writeEvery, writeBurst = time.Second, 4
	// addressPatience is how long the status of a Gateway waits for the address of its generation.
	addressPatience = 2 * time.Second
)

// gatewayStatus has the fields that Chancery writes into the status of any kind of Gateway API.
type gatewayStatus struct {
	Conditions           []metav1.Condition               `json:"conditions"`
	SupportedFeatures    []gatewayv1.SupportedFeature     `json:"supportedFeatures"`
	Addresses            []gatewayv1.GatewayStatusAddress `json:"addresses"`
	Listeners            []listenerStatus                 `json:"listeners"`
	AttachedListenerSets int                              `json:"attachedListenerSets"`
	// The entries of other controllers are kept as they are, with fields that this version does not know.
	Parents   []json.RawMessage `json:"parents"`
	Ancestors []json.RawMessage `json:"ancestors"`
}

// listenerStatus is the status of a listener. Older definitions require supportedKinds, even if it is empty.
type listenerStatus struct {
	Name           string                     `json:"name"`
	SupportedKinds []gatewayv1.RouteGroupKind `json:"supportedKinds"`
	AttachedRoutes int                        `json:"attachedRoutes"`
	Conditions     []metav1.Condition         `json:"conditions"`
}

// parentStatus is an entry of a route's parents or of a policy's ancestors.
type parentStatus struct {
	ParentRef      gatewayv1.ParentReference `json:"parentRef,omitzero"`
	AncestorRef    gatewayv1.ParentReference `json:"ancestorRef,omitzero"`
	ControllerName string                    `json:"controllerName"`
	Conditions     []metav1.Condition        `json:"conditions"`
}

// draft is the work on the status of one object.
type draft struct {
	key      ledger.ObjectKey
	object   gatewayObject
	verdict  *verdict                       // nil if the object is not Chancery's, or if the hub says nothing about it
	owners   map[projector.Parent]ownership // of its parents, and of those in its status
	unserved map[projector.Parent][]string  // the listeners of its parents; see verdict.unserved
	now      metav1.Time

	address    GatewayAddress
	hasAddress bool // address is known for this generation of a Gateway

	have    gatewayStatus
	changes map[string]any // the fields that differ from have
}

// doGateway writes the status of an object of Gateway API.
func (w *Writer) doGateway(ctx context.Context, k ledger.ObjectKey) error {
	d := w.beginDraft(k)
	if d == nil {
		return nil
	}
	if d.verdict != nil && d.verdict.whole().Service != nil && !d.hasAddress {
		if left := addressPatience - time.Since(d.object.since); left > 0 {
			w.state.queue.AddAfter(k, left)
			return nil
		}
	}
	d.fill()
	w.noteUnserved(d)
	if len(d.changes) == 0 {
		w.update(d, func(o *gatewayObject) { o.current, o.written = d.verdict != nil, d.written() })
		return nil
	}
	pace := d.object.pace
	if pace == nil {
		pace = rate.NewLimiter(rate.Every(writeEvery), writeBurst)
	}
	if !pace.Allow() {
		w.state.queue.AddAfter(k, time.Duration((1-pace.Tokens())*float64(writeEvery))+time.Millisecond)
		return nil
	}
	w.update(d, func(o *gatewayObject) { o.pace = pace })
	var resourceVersion string
	err := w.attempt(resourceOf(k)+" patch", " "+k.String(), func() (err error) {
		resourceVersion, err = w.server.patchGateway(ctx, d)
		return err
	})
	if gone(err) {
		return nil // the watch brings the version that is in the way
	}
	if err == nil {
		w.notePatch(d, resourceVersion)
	}
	return err
}

// notePatch notes that a draft was written as the given version of its object. The hub may release the object before the
// watch brings that version, and the status must then be known to be this process's.
func (w *Writer) notePatch(d *draft, resourceVersion string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	o := w.objects[d.key]
	if o == nil || o.uid != d.object.uid {
		return
	}
	o.written = d.written()
	switch o.resourceVersion {
	case resourceVersion: // the watch was quicker
		o.current = d.verdict != nil
	case d.object.resourceVersion:
		o.replaced = true
		if d.verdict != nil {
			o.currentAt = resourceVersion
		}
	}
}

// noteUnserved keeps the unserved listeners of a Gateway or a ListenerSet. If they have changed, it has its routes looked at.
func (w *Writer) noteUnserved(d *draft) {
	var names []string
	if d.verdict != nil {
		names = d.verdict.unserved(d.object.listeners)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	owner := w.objects[d.key]
	if owner == nil || slices.Equal(owner.unserved, names) {
		return
	}
	owner.unserved = names
	isOwner := func(p projector.Parent) bool { return keyOf(d.key.Cluster, p) == d.key }
	for k, o := range w.objects {
		if slices.ContainsFunc(o.parents, isOwner) {
			w.change(k)
		}
	}
	w.nudge()
}

// update changes what is known of the object of a draft, unless there is a newer version.
func (w *Writer) update(d *draft, change func(*gatewayObject)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if o := w.objects[d.key]; o != nil && o.resourceVersion == d.object.resourceVersion {
		change(o)
	}
}

// beginDraft gathers what the status of an object depends on. It returns nil if the status is to stay as it is.
func (w *Writer) beginDraft(k ledger.ObjectKey) *draft {
	w.mu.Lock()
	o := w.objects[k]
	s, reported := w.wanted[k]
	reported = reported && s.State != projector.Ignored
	released := o != nil && o.released && o.current
	// Otherwise the cluster may be in shadow mode, and what is in the status is another install's.
	active := reported || released || len(w.classes) > 0
	if o == nil || o.replaced || !active {
		w.mu.Unlock()
		return nil
	}
	d := &draft{
		key: k, object: *o, now: stamp(time.Now()),
		owners: map[projector.Parent]ownership{}, unserved: map[projector.Parent][]string{}, changes: map[string]any{},
	}
	d.address, d.hasAddress = w.addressOf(k, o.generation)
	w.mu.Unlock()

	if reported && s.Digest != d.object.digest {
		return nil // observedGeneration shows that the status is about an older version
	}
	_ = json.Unmarshal(d.object.status, &d.have) // what is not legible is overwritten
	parents := slices.Clone(d.object.parents)
	for _, entry := range slices.Concat(d.have.Parents, d.have.Ancestors) {
		_, parent := d.readEntry(entry)
		parents = append(parents, parent)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range parents {
		d.owners[p] = w.ownershipOf(keyOf(k.Cluster, p))
		if parent := w.objects[keyOf(k.Cluster, p)]; parent != nil {
			d.unserved[p] = parent.unserved
		}
	}
	// An object that cannot be read has no outcomes. Its class, or those of its parents, say whose it is.
	hasClass := k.Kind == kindClass || k.Kind == kindGateway || k.Kind == kindListenerSet
	if reported && (len(s.Outcomes) > 0 || !hasClass || w.ownershipOf(k) == own) {
		d.verdict = &verdict{s}
	}
	return d
}

// set notes a change of a field, if want differs from have.
func (d *draft) set(field string, have, want any) {
	if !bytes.Equal(encode(have), encode(want)) {
		d.changes[field] = want
	}
}

func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("encode a %T: %v", v, err)) // plain values only
	}
	return b
}

func (d *draft) setConditions(want []metav1.Condition) {
	d.set("conditions", d.have.Conditions, merge(d.have.Conditions, want, d.object.generation, d.now))
}

// fill finds the changes.
func (d *draft) fill() {
	switch kind := d.key.Kind; {
	case hasAncestors(d.key):
		d.fillEntries("ancestors", d.have.Ancestors, maxAncestors)
	case kind != kindClass && kind != kindGateway && kind != kindListenerSet:
		d.fillEntries("parents", d.have.Parents, maxParents)
	case d.verdict == nil:
		d.withdraw()
	case kind == kindClass:
		d.fillClass()
	default:
		d.fillOwner()
	}
}

// withdraw takes back the status of a GatewayClass, a Gateway or a ListenerSet that is no longer Chancery's, unless its
// new controller has written one.
func (d *draft) withdraw() {
	if !d.object.released || !d.object.current {
		return
	}
	const message = "Waiting for controller" // as in the default of the resource definitions
	if d.key.Kind == kindClass {
		d.setConditions([]metav1.Condition{unknown(typeAccepted, message)})
		d.set("supportedFeatures", d.have.SupportedFeatures, nil)
		return
	}
	d.setConditions([]metav1.Condition{unknown(typeAccepted, message), unknown(typeProgrammed, message)})
	d.set("listeners", d.have.Listeners, nil)
	d.set("addresses", d.have.Addresses, nil)
	d.set("attachedListenerSets", d.have.AttachedListenerSets, 0)
}

func (d *draft) fillClass() {
	d.setConditions(d.verdict.classConditions())
	var features []gatewayv1.SupportedFeature
	for _, name := range gateway.SupportedFeatures() {
		features = append(features, gatewayv1.SupportedFeature{Name: gatewayv1.FeatureName(name)})
	}
	d.set("supportedFeatures", d.have.SupportedFeatures, features[:min(len(features), maxFeatures)])
}

// fillOwner fills the status of a Gateway or a ListenerSet.
func (d *draft) fillOwner() {
	var verdicts []listenerVerdict
	var listeners []listenerStatus
	edgeErrors := d.verdict.edgeErrors(d.object.listeners)
	for i, spec := range d.object.listeners {
		v := d.verdict.listener(i, spec, edgeErrors[spec.name])
		l := listenerStatus{Name: spec.name, SupportedKinds: []gatewayv1.RouteGroupKind{}, AttachedRoutes: v.Attached}
		for _, kind := range v.Kinds {
			l.SupportedKinds = append(l.SupportedKinds, gatewayv1.RouteGroupKind{Group: new(gatewayv1.Group(gateway.APIGroup)), Kind: gatewayv1.Kind(kind)})
		}
		var have []metav1.Condition
		if j := slices.IndexFunc(d.have.Listeners, func(l listenerStatus) bool { return l.Name == spec.name }); j >= 0 {
			have = d.have.Listeners[j].Conditions
		}
		l.Conditions = merge(have, v.conditions, d.object.generation, d.now)
		verdicts, listeners = append(verdicts, v), append(listeners, l)
	}
	d.set("listeners", d.have.Listeners, listeners)

	addressed := holds(typeProgrammed, "")
	if d.key.Kind == kindGateway {
		addressed = d.fillAddresses()
		d.set("attachedListenerSets", d.have.AttachedListenerSets, d.verdict.whole().Attached)
	}
	d.setConditions(d.verdict.ownerConditions(verdicts, addressed))
}

// fillAddresses fills the addresses of a Gateway, and returns the condition Programmed as far as they go. While the
// address is not known, the Gateway keeps the one that it has, because DNS records depend on it.
func (d *draft) fillAddresses() metav1.Condition {
	a := d.address
	if !d.hasAddress {
		was := find(d.have.Conditions, typeProgrammed)
		if was != nil && isTrue(*was) && was.ObservedGeneration == d.object.generation {
			return holds(typeProgrammed, "") // an earlier process knew it
		}
		return fails(typeProgrammed, reasonAddressNotAssigned, "the Service of this version is not made yet; see chancery get clusters")
	}
	var addresses []gatewayv1.GatewayStatusAddress
	for _, value := range a.Addresses[:min(len(a.Addresses), maxGatewayAddresses)] {
		addressType := gatewayv1.HostnameAddressType
		if _, err := netip.ParseAddr(value); err == nil {
			addressType = gatewayv1.IPAddressType
		}
		addresses = append(addresses, gatewayv1.GatewayStatusAddress{Type: &addressType, Value: value})
	}
	d.set("addresses", d.have.Addresses, addresses)
	if a.Reason != "" {
		return fails(typeProgrammed, a.Reason, a.Message)
	}
	return holds(typeProgrammed, "")
}

// readEntry decodes an entry of a route's parents or of a policy's ancestors.
func (d *draft) readEntry(raw json.RawMessage) (parentStatus, projector.Parent) {
	var entry parentStatus
	_ = json.Unmarshal(raw, &entry) // one that is not legible is not Chancery's
	if ref := entry.AncestorRef; policy.Is(d.key) {
		t := policy.Target{Kind: string(valueOr(ref.Kind, "")), Name: string(ref.Name), Section: string(valueOr(ref.SectionName, ""))}
		return entry, t.Ancestor(d.key)
	}
	return entry, parentOf(cmp.Or(entry.ParentRef, entry.AncestorRef), d.key.Namespace)
}

// fillEntries fills the parents of a route or the ancestors of a policy. Entries keep their places. Those of other
// controllers are never dropped, so new ones get only the room that is left.
func (d *draft) fillEntries(field string, have []json.RawMessage, limit int) {
	missing := d.ownParents()
	want, changed := []json.RawMessage{}, false
	for _, raw := range have {
		entry, parent := d.readEntry(raw)
		i := slices.Index(missing, parent)
		switch {
		case entry.ControllerName == gateway.Controller && i >= 0:
			missing = slices.Delete(missing, i, i+1)
			next := encode(d.entry(parent, entry.Conditions))
			want, changed = append(want, next), changed || !bytes.Equal(next, encode(entry))
		case entry.ControllerName != gateway.Controller, d.keeps(parent):
			want = append(want, raw)
		default:
			changed = true
		}
	}
	for _, parent := range missing[:max(0, min(len(missing), limit-len(want)))] {
		want, changed = append(want, encode(d.entry(parent, nil))), true
	}
	if changed {
		d.changes[field] = want
	}
}

// ownParents returns the parents or ancestors for which there are conditions to write.
func (d *draft) ownParents() (parents []projector.Parent) {
	v := d.verdict
	if v == nil {
		return nil
	}
	// The outcomes of a held or rejected object may be those of another version, or be missing.
	incomplete := v.State == projector.Held || v.State == projector.Rejected
	candidates := d.object.parents
	if policy.Is(d.key) {
		return filter(candidates, func(p projector.Parent) bool {
			_, known := v.outcome(projector.Outcome{Parent: p})
			return known || incomplete
		})
	}
	if d.key.Kind == kindPolicy {
		for _, o := range v.Outcomes {
			if !o.Whole() {
				parents = append(parents, o.Parent)
			}
		}
		if len(v.Outcomes) > 0 {
			return parents
		}
		for _, raw := range d.have.Ancestors {
			if entry, parent := d.readEntry(raw); entry.ControllerName == gateway.Controller {
				candidates = append(candidates, parent)
			}
		}
	}
	for _, p := range candidates {
		if _, known := v.outcome(projector.Outcome{Parent: p}); p != (projector.Parent{}) && (known || incomplete && d.owners[p] == own) {
			parents = append(parents, p)
		}
	}
	return parents
}

// written returns the targets of one of Chancery's policies whose entries in the status are this process's.
func (d *draft) written() []projector.Parent {
	switch {
	case !policy.Is(d.key):
		return nil
	case d.verdict == nil && !d.object.released:
		return d.object.written
	}
	return d.ownParents()
}

// keeps reports whether an entry with Chancery's controller name stays, although there are no conditions for it.
func (d *draft) keeps(parent projector.Parent) bool {
	if d.key.Kind != kindPolicy && !slices.Contains(d.object.parents, parent) {
		return false
	}
	undecided := d.verdict == nil && !d.object.released // the hub has not reported yet
	if policy.Is(d.key) {                               // another install may serve the target
		return undecided || !slices.Contains(d.object.written, parent)
	}
	return d.owners[parent] == sibling || d.owners[parent] == own && undecided
}

func (d *draft) entry(parent projector.Parent, have []metav1.Condition) parentStatus {
	entry := parentStatus{
		ControllerName: gateway.Controller,
		Conditions:     merge(have, d.verdict.parentConditions(parent, d.unserved[parent]), d.object.generation, d.now),
	}
	if hasAncestors(d.key) {
		entry.AncestorRef = referenceTo(parent)
	} else {
		entry.ParentRef = referenceTo(parent)
	}
	return entry
}

// patchGateway writes the changes of a draft, and returns the new resource version. It fails with a conflict if the object
// has changed since it was read.
func (s server) patchGateway(ctx context.Context, d *draft) (resourceVersion string, _ error) {
	k, r := d.key, d.object.resource(d.key)
	patch := encode(map[string]any{"metadata": map[string]string{"resourceVersion": d.object.resourceVersion}, "status": d.changes})
	options := metav1.PatchOptions{FieldManager: FieldManager, FieldValidation: metav1.FieldValidationIgnore} // definitions may be older
	u, err := s.client.Resource(r).Namespace(k.Namespace).Patch(ctx, k.Name, types.MergePatchType, patch, options, "status")
	r.Resource += "/status"
	s.m.request("patch", r.Resource, err)
	switch {
	case apierrors.IsNotFound(err):
		return "", errOther // it was deleted, perhaps with its definition
	case err != nil:
		return "", requestError{"patch", r, k.Namespace + "/" + k.Name, err}
	}
	return u.GetResourceVersion(), nil
}
