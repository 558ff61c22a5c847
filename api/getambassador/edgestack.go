package getambassador

// GatewayGroup is the API group of the newer kinds of Ambassador Edge Stack.
const GatewayGroup = "gateway." + Group

// PolicyKinds returns the kinds of an API group by which Ambassador Edge Stack protects requests. This
// package does not decode them.
func PolicyKinds(group string) []string {
	switch group {
	case Group:
		return []string{"FilterPolicy"}
	case GatewayGroup:
		return []string{"FilterPolicy", "WebApplicationFirewallPolicy"}
	}
	return nil
}
