package kinds

import (
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/gateway"
	"github.com/chancery-dev/chancery/projector/routing"
)

// ListenersOf returns the listeners of a Gateway or a ListenerSet, and the key of the Gateway. ok is false for other objects.
func ListenersOf(o *projector.Object) (_ []gateway.Listener, parent ledger.ObjectKey, ok bool) {
	parent = o.Key
	if o.Key.Group != gateway.APIGroup || o.Key.Kind != "Gateway" && o.Key.Kind != "ListenerSet" {
		return nil, parent, false
	}
	var d routing.Decoded
	gateway.Decode(o, "", &d)
	for _, u := range d.Units {
		if g, _ := u.Resource.(*gateway.Gateway); g != nil {
			return g.Listeners, parent, true
		}
		if s, _ := u.Resource.(*gateway.ListenerSet); s != nil {
			parent.Kind, parent.Namespace, parent.Name = s.Parent.Kind, s.Parent.Namespace, s.Parent.Name
			return s.Listeners, parent, true
		}
	}
	return nil, parent, true
}
