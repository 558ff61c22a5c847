// Package breakglass has the rules for orders that an operator gives to edges directly, when the hub
// cannot take a command.
//
// The package guarantees that:
//
//   - an order is valid only with an operator's signature, and names only a target that the hub signed;
//   - a fleet's newest order applies, in whatever sequence the orders arrive;
//   - an order that a target has ended never applies again.
//
// It is pure. Package xds carries orders out, xds/gossip spreads them, and federation records them.
package breakglass

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// Action is what an order asks for.
type Action string

// The actions.
const (
	Pin    Action = "pin"    // serve the order's target
	Freeze Action = "freeze" // keep the current target; an edge that has none serves the order's target
	Lift   Action = "lift"   // follow the hub again
)

// Limits of an order.
const (
	// MaxAge is how long an order spreads and can be recorded. Edges that have it obey it for longer.
	MaxAge = 7 * 24 * time.Hour
	// MaxSkew is how far an operator's clock may be ahead.
	MaxSkew        = time.Hour
	maxReasonBytes = 512
	// MaxBytes bounds the sum of an order's signed parts.
	MaxBytes = 12 << 10
)

// Terms are what an operator signs.
type Terms struct {
	// Serial identifies the order and ranks it; see NextSerial.
	Serial int64                  `json:"serial"`
	Action Action                 `json:"action"`
	Target projector.SignedTarget `json:"target"` // a lift uses only its fleet
	By     string                 `json:"by"`     // the name in the operator's certificate
	Reason string                 `json:"reason"`
}

// NextSerial returns the serial for the order after last. It is the time in microseconds since 1970, or
// last+1 if the clock is behind. A counter would not work, because edges that cannot reach each other could
// not agree on it.
func NextSerial(last int64, now time.Time) (int64, error) {
	if last >= now.Add(MaxSkew).UnixMicro() {
		return 0, fmt.Errorf("the last order is dated %s; check this machine's clock", Terms{Serial: last}.date())
	}
	return max(last+1, now.UnixMicro()), nil
}

// At returns when the order was given.
func (t Terms) At() time.Time { return time.UnixMicro(t.Serial).UTC() }

func (t Terms) date() string { return t.At().Format(time.DateTime + " UTC") }

// Fleet returns the fleet that the order is for.
func (t Terms) Fleet() ledger.FleetName { return t.Target.Target.Fleet }

// String describes the order.
func (t Terms) String() string {
	return fmt.Sprintf("%s by %s at %s: %q", t.Action.On(t.Target.Target.Revision), t.By, t.date(), t.Reason)
}

// On describes the action for an order with the given revision.
func (a Action) On(revision uint64) string {
	if a == Lift {
		return "break-glass lift"
	}
	return fmt.Sprintf("break-glass %s at r%d", a, revision)
}

// Order has Terms and an operator's signature of them. In an Order that was decoded from JSON, Terms is zero
// until Open or Read is called.
type Order struct {
	Terms       `json:"-"`
	Body        []byte `json:"body"` // Terms as JSON
	Signature   []byte `json:"signature"`
	Certificate []byte `json:"certificate"`
}

// Verifier returns the name of the operator who signed a body, with a certificate that was valid at a
// time. pki.Keeper.VerifyOrder is one.
type Verifier func(body, signature, certificate []byte, at time.Time) (name string, err error)

// Sign returns an order with the terms. pki.Keeper.SignOrder is a suitable function.
func Sign(t Terms, sign func(body []byte) (signature, certificate []byte, err error)) (o Order, err error) {
	o.Terms = t
	o.Body, err = json.Marshal(t)
	if err != nil {
		return o, err
	}
	o.Signature, o.Certificate, err = sign(o.Body)
	return o, err
}

// Open verifies and decodes an order that another process sent.
func (o Order) Open(hub ed25519.PublicKey, verify Verifier, now time.Time) (Order, error) {
	o, err := o.Read(hub)
	if err != nil {
		return Order{}, err
	}
	if o.At().After(now.Add(MaxSkew)) || o.At().Before(now.Add(-MaxAge)) {
		return Order{}, fmt.Errorf("the order is dated %s, and it is %s UTC here; check the clocks and give it again", o.date(), now.UTC().Format(time.DateTime))
	}
	name, err := verify(o.Body, o.Signature, o.Certificate, o.At())
	switch {
	case err != nil:
		return Order{}, fmt.Errorf("no operator signed the order: %w", err)
	case name != o.By:
		return Order{}, fmt.Errorf("%s signed an order in the name of %.64q", name, o.By)
	}
	return o, nil
}

// Read decodes an order without verifying the operator's signature. Use it only for an order that Open
// verified before it was stored.
func (o Order) Read(hub ed25519.PublicKey) (_ Order, err error) {
	if n := len(o.Body) + len(o.Signature) + len(o.Certificate); n > MaxBytes {
		return Order{}, fmt.Errorf("the order has %d bytes, more than %d", n, MaxBytes)
	}
	o.Terms = Terms{}
	err = json.Unmarshal(o.Body, &o.Terms)
	switch {
	case err != nil:
	case o.Action != Pin && o.Action != Freeze && o.Action != Lift:
		err = errors.New("the action is not pin, freeze or lift")
	case o.Reason == "" || len(o.Reason) > maxReasonBytes:
		err = fmt.Errorf("the reason has %d bytes, want 1 to %d", len(o.Reason), maxReasonBytes)
	default:
		o.Target, err = projector.OpenTarget(o.Target.Record, o.Target.Position, hub)
		o.Target = o.Target.In(0) // an order must not spread a change that is still rolling out
	}
	if err != nil {
		return Order{}, fmt.Errorf("order: %w", err)
	}
	return o, nil
}
