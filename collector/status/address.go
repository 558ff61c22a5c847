package status

import (
	"reflect"

	"github.com/chancery-dev/chancery/ledger"
)

// GatewayAddress says where a Gateway is reached, or why it is not.
type GatewayAddress struct {
	// Generation is that of the Gateway for which the address was made. 0 stands for any.
	Generation int64
	// Addresses lists IP addresses and hostnames.
	Addresses []string
	// Reason is AddressNotAssigned or AddressNotUsable if the Gateway does not have the addresses that it needs, and
	// otherwise "". Message says what to do about it.
	Reason, Message string
}

// SetAddress sets the address in the status of a Gateway. The zero value forgets it, and the status then keeps the
// addresses that it has. SetAddress does not block, and may be called while the writer is not running.
func (w *Writer) SetAddress(gateway ledger.ObjectKey, a GatewayAddress) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if reflect.DeepEqual(w.addresses[gateway], a) {
		return
	}
	w.addresses[gateway] = a
	if reflect.ValueOf(a).IsZero() {
		delete(w.addresses, gateway)
	}
	w.change(gateway)
	w.nudge()
}
