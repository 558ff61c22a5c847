package fleet

import "github.com/chancery-dev/chancery/federation"

// takeOrders moves the break-glass orders out of statuses. One that was not opened has no fleet.
func (c *Core) takeOrders(statuses []federation.EdgeStatus) {
	for i, s := range statuses {
		for _, o := range s.Orders {
			if o.Fleet() == c.cfg.Name {
				c.orders.Orders = c.orders.Unrecorded(c.decided().Orders.Recorded)
				c.orders, _ = c.orders.Add(o)
			}
		}
		statuses[i].Orders = nil
	}
}
