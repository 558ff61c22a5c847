package httpapi

// Gateway is a Gateway as the author of a route needs to know it.
type Gateway struct {
	Cluster   string            `json:"cluster"`
	Kind      string            `json:"kind" enum:"Gateway,ListenerSet" doc:"for a parentRef"`
	Namespace string            `json:"namespace"`
	Name      string            `json:"name"`
	State     string            `json:"state" doc:"that of the object"`
	Addresses []string          `json:"addresses,omitempty" doc:"as in the status of the Gateway"`
	Listeners []GatewayListener `json:"listeners" doc:"of another team's Gateway, only those that admit the caller's routes"`
}

// GatewayListener is a listener of a Gateway.
type GatewayListener struct {
	Name     string `json:"name" doc:"for the sectionName of a parentRef"`
	Protocol string `json:"protocol" doc:"HTTP, HTTPS, TLS, TCP or UDP"`
	Port     uint32 `json:"port" doc:"to which clients connect"`
	Hostname string `json:"hostname" doc:"may have a wildcard"`
}

// SortKey implements Item.
func (g Gateway) SortKey() string { return placeOf(g.Namespace, g.Name, g.Cluster) }

// SearchTexts implements Item.
func (g Gateway) SearchTexts() []string {
	return append([]string{g.Namespace + "/" + g.Name}, g.Addresses...)
}
