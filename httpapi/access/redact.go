package access

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"unicode"

	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/rollout"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/projector/analyse/plan"
	"github.com/chancery-dev/chancery/projector/message"
)

// Redact returns a copy of an answer without what may not be seen. It works on any type, by these rules:
//
//   - An element of a list is dropped, and a pointer cleared, if it belongs to a hidden object.
//   - A message loses the arguments that are hidden. Its words are not looked at.
//   - A string that is the key of a hidden object is replaced.
//
// Sight.redactStruct has the types that need more. The answer may share memory with the hub's state.
func (v Sight) Redact(answer any) (any, error) {
	if !v.Limited || answer == nil {
		return answer, nil
	}
	b, err := json.Marshal(answer)
	if err != nil {
		return nil, err
	}
	out := reflect.New(reflect.TypeOf(answer))
	if err := json.Unmarshal(b, out.Interface()); err != nil {
		return nil, fmt.Errorf("copy %T: %w", answer, err)
	}
	v.redact(out.Elem())
	return out.Elem().Interface(), nil
}

// redact removes what the caller may not see from an addressable value, in place, by the rules of Redact.
func (v Sight) redact(value reflect.Value) {
	switch value.Kind() { //nolint:exhaustive // maps have labels and counts, and other kinds no text
	case reflect.String:
		if text, ok := value.Interface().(message.Text); ok {
			value.SetString(string(text.Redact(v)))
		} else if v.hidesKey(value.String()) {
			value.SetString(message.Elsewhere)
		}
	case reflect.Pointer:
		if !value.IsNil() && v.isForeign(value.Elem()) {
			value.SetZero()
		}
		if !value.IsNil() {
			v.redact(value.Elem())
		}
	case reflect.Slice:
		if value.Type().Elem().Kind() != reflect.Uint8 { // bytes are the content of a visible object
			v.redactList(value)
		}
	case reflect.Struct:
		v.redactStruct(value)
	}
}

// redactList drops from an addressable slice the elements that belong to hidden objects, and redacts the others in place.
func (v Sight) redactList(list reflect.Value) {
	kept := 0
	for i := range list.Len() {
		if !v.isForeign(list.Index(i)) {
			list.Index(kept).Set(list.Index(i))
			v.redact(list.Index(kept))
			kept++
		}
	}
	list.SetLen(kept)

	// Items that read the same now would count the hostnames of others.
	switch items := list.Addr().Interface().(type) {
	case *[]explain.Difference:
		*items = Distinct(*items, func(d explain.Difference) string { return fmt.Sprint(d) })
	case *[]plan.Remark:
		*items = Distinct(*items, func(r plan.Remark) string { return fmt.Sprint(r) })
	case *[]httpapi.Finding:
		*items = Distinct(*items, func(f httpapi.Finding) string { return fmt.Sprint(f) })
	}
}

// Distinct removes, in place, the items that have the same key as an earlier one.
func Distinct[T any](items []T, key func(T) string) []T {
	seen := map[string]bool{}
	return slices.DeleteFunc(items, func(item T) bool {
		k := key(item)
		repeated := seen[k]
		seen[k] = true
		return repeated
	})
}

// ownerFields are the names of the fields that say which object a struct belongs to.
var ownerFields = []string{"Object", "Key", "Owner", "Secret"}

// isForeign reports whether a value is the key of an object that the caller may not see, or a struct about such an object.
func (v Sight) isForeign(value reflect.Value) bool {
	switch x := value.Interface().(type) {
	case string:
		return v.hidesKey(x)
	case ledger.ObjectKey:
		return x != (ledger.ObjectKey{}) && v.Hides(x)
	case httpapi.ObjectDiff:
		return !v.seesKey(x.Object) // parts without an object may be anybody's
	case explain.ObjectDifference:
		return !v.seesKey(x.Object)
	case plan.Effect:
		return !v.seesKey(x.Key)
	}
	if value.Kind() != reflect.Struct {
		return false
	}
	return slices.ContainsFunc(ownerFields, func(name string) bool {
		field := value.FieldByName(name)
		return field.IsValid() && v.isForeign(field)
	})
}

// hidesKey reports whether a string is the key of a hidden object. Other strings, such as URLs, may have the form of a key.
func (v Sight) hidesKey(s string) bool {
	k, err := ledger.ParseObjectKey(s)
	return err == nil && k.Cluster.Validate() == nil && unicode.IsUpper(rune(k.Kind[0])) && v.Hides(k)
}

// seesKey reports whether a string is the key of a visible object.
func (v Sight) seesKey(s string) bool {
	k, err := ledger.ParseObjectKey(s)
	return err == nil && v.Sees(k)
}

// ofRevision has the types of the decisions that are about a revision as a whole.
var ofRevision = []string{
	decision.NameRevision, decision.NameValidation, projector.TargetDecision, decision.NameResult, decision.NameLabel,
}

// redactStruct redacts an addressable struct in place.
func (v Sight) redactStruct(value reflect.Value) {
	switch x := value.Addr().Interface().(type) {
	case *explain.Request, *httpapi.Caller: // the caller's own
		return
	case *httpapi.Finding:
		v.redactFinding(&x.Message, &x.Other)
		return
	case *plan.Remark:
		v.redactFinding(&x.Message, &x.Other)
		return
	case *httpapi.Cluster:
		x.UID = "" // a cluster that joins again proves with it that it is the same
		x.Hidden = !v.Overlaps(decision.Scope{Cluster: ledger.ClusterName(x.Cluster)})
	case *httpapi.Revision:
		if own := slices.DeleteFunc(x.Changes, v.hidesKey); len(own) < len(x.Changes) {
			x.Changes, x.Changed = own, len(own)
		}
		if x.Message != "" {
			x.Message = message.Withheld
		}
		x.Routes = 0
	case *httpapi.FilePlan:
		x.RoutesBefore, x.Routes = 0, 0
	case *httpapi.Story:
		x.Events = slices.DeleteFunc(x.Events, func(e httpapi.Event) bool { return !slices.Contains(ofRevision, e.Type) })
	case *explain.Difference:
		x.On = v.Hostname(x.On)
		if x.Kind == explain.ListenerPart { // teams share listeners
			x.Details = nil
		}
	case *explain.Protection:
		if len(x.From) > 0 && !slices.ContainsFunc(x.From, v.seesKey) {
			x.Detail = "its settings are " + message.Elsewhere
		}
	case *httpapi.RollbackPreview:
		v.HideManifests(x)
	}
	for i := range value.NumField() {
		if value.Field(i).CanSet() {
			v.redact(value.Field(i))
		}
	}
}

// redactFinding redacts a finding's text in place, and clears other, its second object, if the text must hide that too.
func (v Sight) redactFinding(text *message.Text, other *string) {
	if text.HidesParty(v, *other) && !v.seesKey(*other) {
		*other = ""
	}
	*text = text.Redact(v)
}

// Exportable reports whether an event can be exported. It is signed, and so it is exported whole or not at all.
func (v Sight) Exportable(x *history.Index, pos ledger.Position, e ledger.Event) bool {
	if !v.Limited || !e.Type.IsDecision() {
		return true
	}
	var step decision.RolloutStep
	if d, err := e.Decision(); err == nil && e.Type.Decision() == decision.NameRollout {
		_ = json.Unmarshal(d.Body, &step) // the fold has read it
	}
	hasOthersFigures := slices.ContainsFunc(step.Gates, func(g rollout.Gate) bool { return g.Shared })
	return !hasOthersFigures && !v.sharesEvent(x, pos, e) && !v.hidesAnyString(e.Data)
}

// hidesAnyString reports whether a JSON document has the key of a hidden object, or a message with a hidden argument.
func (v Sight) hidesAnyString(document []byte) bool {
	decoder := json.NewDecoder(bytes.NewReader(document))
	for {
		token, err := decoder.Token()
		if err != nil {
			return !errors.Is(err, io.EOF)
		}
		if s, ok := token.(string); ok && (v.hidesKey(s) || message.Text(s).Redact(v) != message.Text(s)) {
			return true
		}
	}
}
