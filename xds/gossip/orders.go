package gossip

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"

	"github.com/chancery-dev/chancery/federation/breakglass"
)

// An order with its certificate does not fit into a packet. Members broadcast its serial, and others
// fetch it.
const ordersPath = "/v1/orders"

// Obeyed passes on the break-glass orders that this edge has carried out. Each call repeats the
// broadcast until the orders have ended.
func (p *Pool) Obeyed(orders breakglass.State) {
	p.mu.Lock()
	defer p.mu.Unlock()
	held := p.state.Orders.InForce() != nil
	if p.state.Orders = orders; !held && orders.InForce() != nil {
		p.broadcast("accepted", message{}) // replaces what still waits to be sent
	}
	if serial := p.state.Tell().Order; serial > 0 {
		p.broadcast("order", message{Order: serial})
	}
}

func (p *Pool) provideOrders(*http.Request) ([]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return json.Marshal(p.state.Orders.Orders)
}

// fetchOrders fetches the orders of peers that have a newer one, until ctx ends.
func (p *Pool) fetchOrders(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case from := <-p.ordered:
			var orders []breakglass.Order
			b, err := p.call(ctx, from, http.MethodGet, ordersPath, nil)
			if err == nil {
				err = json.Unmarshal(b[:min(len(b), 2*breakglass.MaxOrders*breakglass.MaxBytes)], &orders)
			}
			if err == nil {
				if err = p.cfg.Order(orders[:min(len(orders), breakglass.MaxOrders)]...); err != nil {
					p.invalid.Inc()
				}
			}
			if err != nil && ctx.Err() == nil && p.warnings.Allow() {
				p.cfg.Log.WarnContext(ctx, "a peer's order was not accepted", slog.String("peer", from.name), slog.Any("err", err))
			}
		}
	}
}
