package httpapi

import (
	"context"
	"reflect"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
)

// dropForbiddenActions is a huma.Transformer that removes the actions that the caller would be refused, so that a client can
// offer all that it gets. It changes the answer in place: actions are made for each request.
func (s *server) dropForbiddenActions(ctx huma.Context, _ string, answer any) (any, error) {
	who := caller(ctx.Context())
	if answer == nil || who.May(rightOperate) {
		return answer, nil
	}
	fleets := s.fleetsOnce(ctx.Context())
	v := reflect.New(reflect.TypeOf(answer)).Elem()
	v.Set(reflect.ValueOf(answer))
	dropActions(v, func(a *Action) bool { return !mayDo(who, a, fleets) })
	return v.Interface(), nil
}

// fleetsOnce returns a function that returns the whole state of each fleet, or of none if the hub does not answer.
func (s *server) fleetsOnce(ctx context.Context) func() map[ledger.FleetName]*federation.FleetState {
	return sync.OnceValue(func() map[ledger.FleetName]*federation.FleetState {
		fleets := map[ledger.FleetName]*federation.FleetState{}
		_ = s.inspectInstall(unlimited(ctx), func(in hub.Inside) { // it has logged the error
			for in := range in.Each() {
				fleets[in.Fleet.Name] = in.Fleet
			}
		})
		return fleets
	})
}

// mayDo reports whether somebody who is no operator may carry out an action.
func mayDo(who Caller, a *Action, fleets func() map[ledger.FleetName]*federation.FleetState) bool {
	switch {
	case a.Do == DoVerify, a.Do == SeeTokens, a.Do == SeeLosses:
		return who.MayEverywhere(rightView)
	case a.Do.looks():
		return true
	case !who.May(rightHold):
		return false
	}
	f, within := fleets()[ledger.FleetName(a.Fleet)], who.within(rightHold)
	switch {
	case f == nil:
		return false
	case a.Do == DoReleaseHold, a.Do == DoUnfreeze:
		h := f.Hold(a.ID)
		return h != nil && within.Speaks(h.Hold)
	}
	return false
}

// dropActions clears the actions in an addressable value for which drop returns true.
func dropActions(v reflect.Value, drop func(*Action) bool) {
	switch v.Kind() { //nolint:exhaustive // other kinds have no actions
	case reflect.Pointer:
		if v.IsNil() {
			return
		}
		if a, ok := v.Interface().(*Action); !ok {
			dropActions(v.Elem(), drop)
		} else if drop(a) {
			v.SetZero()
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() != reflect.Struct {
			return
		}
		for i := range v.Len() {
			dropActions(v.Index(i), drop)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				dropActions(v.Field(i), drop)
			}
		}
	}
}
