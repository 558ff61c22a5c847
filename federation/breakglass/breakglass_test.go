package breakglass_test

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/chancery-dev/chancery/federation/breakglass"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/projector"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestOnlyOperatorsGiveOrders(t *testing.T) {
	ours, theirs := must(pki.Init(filepath.Join(t.TempDir(), "a"))), must(pki.Init(filepath.Join(t.TempDir(), "b")))
	keeper := func(a *pki.Authority, role pki.Role) *pki.Keeper {
		if role == pki.Holder {
			return must(pki.Hold(must(a.IssuePerson(pki.Holder, "ops", "east/*", 24*time.Hour)), time.Now))
		}
		return must(pki.Hold(must(a.Issue(role, "ops", nil, 24*time.Hour)), time.Now))
	}
	hub, operator, edge, now := ledgertest.NewHub(), keeper(ours, pki.Operator), keeper(ours, pki.Edge), time.Now()
	hub.TermBegun()
	target := projector.SignedTarget{Position: 2, Record: hub.Decide(ledger.DecisionType(projector.TargetDecision), projector.Target{Fleet: "east", Revision: 7}).Record}
	sign := func(by *pki.Keeper, change func(*breakglass.Terms)) breakglass.Order {
		terms := breakglass.Terms{Serial: now.UnixMicro(), Action: breakglass.Pin, Target: target, By: "ops", Reason: "5xx"}
		if change != nil {
			change(&terms)
		}
		return must(breakglass.Sign(terms, by.SignOrder))
	}
	check := func(name string, o breakglass.Order, after time.Duration, want string) {
		t.Helper()
		got, err := o.Open(ledgertest.Public("hub"), edge.VerifyOrder, now.Add(after))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) || (got.Fleet() == "east") != (err == nil) {
			t.Errorf("%s: %v, %v; want error %q", name, got, err, want)
		}
	}
	good := sign(operator, nil)
	check("an operator's", good, 0, "")
	check("a clock that is behind", good, -59*time.Minute, "")
	check("a certificate that has expired since", good, 48*time.Hour, "")
	check("a clock that is far behind", good, -2*time.Hour, "check the clocks")
	check("old", good, breakglass.MaxAge+time.Second, "check the clocks")
	for _, role := range pki.Roles {
		if role != pki.Operator {
			check(string(role), sign(keeper(ours, role), nil), 0, "not an operator")
		}
	}
	check("another install's", sign(keeper(theirs, pki.Operator), nil), 0, "unknown authority")
	edge.Revoked = []string{"operator/ops"}
	check("revoked", good, 0, "is revoked")
	edge.Revoked = nil
	borrowed, changed := sign(edge, nil), good
	borrowed.Certificate, changed.Body = good.Certificate, bytes.Replace(good.Body, []byte(`"pin"`), []byte(`"lift"`), 1)
	check("a borrowed certificate", borrowed, 0, "verification fail")
	check("changed", changed, 0, "verification fail")
	for want, change := range map[string]func(*breakglass.Terms){
		"in the name of":        func(t *breakglass.Terms) { t.By = "other" },
		"expired":               func(t *breakglass.Terms) { t.Serial = now.Add(25 * time.Hour).UnixMicro() },
		"not signed by the hub": func(t *breakglass.Terms) { t.Target.Record = ledger.Sign(target.Record.Event, ledgertest.Key("east")) },
		"the action":            func(t *breakglass.Terms) { t.Action = "stop" },
		"the reason":            func(t *breakglass.Terms) { t.Reason = "" },
		"bytes, more than":      func(t *breakglass.Terms) { t.Reason = strings.Repeat("x", breakglass.MaxBytes) },
	} {
		check(want, sign(operator, change), 25*time.Hour, want)
	}
}

// TestTheNewestOrderCounts delivers orders in any sequence and any number of times, between targets.
func TestTheNewestOrderCounts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		actions := []breakglass.Action{breakglass.Lift, breakglass.Pin, breakglass.Freeze}
		var s breakglass.State
		var newest, ended int64
		var recorded []int64
		held := func() bool { return newest > ended && actions[newest%3] != breakglass.Lift }
		serial := rapid.Int64Range(1, 40)
		t.Repeat(map[string]func(*rapid.T){
			"order": func(t *rapid.T) {
				var o breakglass.Order
				o.Serial = serial.Draw(t, "serial")
				o.Action, o.Target.Target.Fingerprint[0] = actions[o.Serial%3], byte(o.Serial)
				s, _ = s.Add(o)
				s, _ = s.Obey(false)
				newest = max(newest, o.Serial)
			},
			"target": func(t *rapid.T) {
				target := projector.Target{Order: serial.Draw(t, "order") / 2}
				if want := !held() || target.Order >= newest; s.Allows(target) != want {
					t.Fatalf("Admits is %v", !want)
				} else if want {
					s, ended = s.Applied(target), max(ended, target.Order)
				}
			},
			"record": func(t *rapid.T) {
				recorded = breakglass.Record(recorded, serial.Draw(t, "recorded"))
				s, _ = s.Forget(recorded)
			},
			"": func(t *rapid.T) {
				switch o := s.InForce(); {
				case (o != nil) != held(), o != nil && o.Serial != newest, len(s.Orders) > breakglass.MaxOrders:
					t.Fatalf("of %d orders %v is in force; the newest is %d, and %d has ended", len(s.Orders), o, newest, ended)
				case o == nil && s.Pinned != nil, o != nil && o.Action == breakglass.Pin && s.Pinned.Target.Fingerprint[0] != byte(newest):
					t.Fatalf("%v pins %v", o, s.Pinned)
				}
			},
		})
	})
}
