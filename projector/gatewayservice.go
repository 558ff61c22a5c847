package projector

// GatewayService is what a Gateway needs of the Service that gives it an address. The collector of its cluster
// makes that Service. It is shared, and must not be modified.
type GatewayService struct {
	AmbassadorID string `json:"ambassadorID"` // of the Envoys
	Class        string `json:"class"`
	// Labels and Annotations are those that the Gateway asks for.
	Labels      map[string]string `json:"labels,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
	// Addresses lists the IP addresses that it asks for. Without any, the cluster chooses.
	Addresses []string      `json:"addresses,omitempty"`
	Ports     []GatewayPort `json:"ports,omitempty"`
}

// GatewayPort is one port of a GatewayService.
type GatewayPort struct {
	Port uint32 `json:"port"` // clients connect to it
	UDP  bool   `json:"udp,omitempty"`
	// Target is the Envoys' port, if Recorded is set. Otherwise it is a free port that the collector should record, and
	// to which nothing may lead yet. It is 0 if no port is free.
	Target   uint32 `json:"target,omitempty"`
	Recorded bool   `json:"recorded,omitempty"`
}
