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

// Addresses returns the addresses of the Gateways that have any, by NAMESPACE/NAME.
func (w *Writer) Addresses() map[string][]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := map[string][]string{}
	for k := range w.objects {
		if k.Kind != kindGateway {
			continue
		}
		if a, _ := w.addressOf(k, 0); len(a.Addresses) > 0 {
			out[k.Namespace+"/"+k.Name] = a.Addresses
		}
	}
	return out
}

// addressOf returns the address of a Gateway. known is false while it is not known for this generation. The caller holds mu.
func (w *Writer) addressOf(gateway ledger.ObjectKey, generation int64) (_ GatewayAddress, known bool) {
	switch {
	case w.cfg.GatewayServices:
		a, told := w.addresses[gateway]
		return a, told && (a.Generation == 0 || a.Generation >= generation)
	case !w.cfg.Ingress.Used():
		return GatewayAddress{}, true // it is served wherever the edges are reached
	case len(w.address.values) == 0:
		return GatewayAddress{Reason: reasonAddressNotAssigned, Message: "Service " + w.cfg.Ingress.Service + " has no address"}, w.address.known
	}
	return GatewayAddress{Addresses: w.address.values}, true
}
