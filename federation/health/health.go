// Package health has the messages by which a hub asks edges about the endpoints of some upstreams, and the
// answers of some routes. These are live data, which hubs do not keep. The messages are not recorded, and no decision depends on them.
//
// A Question travels on the subject of a fleet's targets, and a Report on that of an edge's statuses. Both have the
// NATS header Header.
package health

import "github.com/chancery-dev/chancery/federation/traffic"

// Header marks a message of this package. Its value identifies the question.
const Header = "Chancery-Health"

// Limits of the messages.
const (
	MaxEdges     = 16  // that one question names
	MaxUpstreams = 16  // likewise
	MaxRoutes    = 16  // likewise
	MaxEndpoints = 100 // of one upstream in a report
)

// Question asks some edges what their Envoys know about some upstreams and routes.
type Question struct {
	Edges     []string `json:"edges"`
	Upstreams []string `json:"upstreams"`
	Routes    []string `json:"routes,omitempty"`
}

// Report is an edge's answer to a Question. It lacks the upstreams that the edge's Envoy does not have, and the routes
// that have had no requests.
type Report struct {
	Edge      string                   `json:"edge"`
	Upstreams map[string]Upstream      `json:"upstreams,omitempty"`
	Routes    map[string]traffic.Onset `json:"routes,omitempty"`
}

// Upstream has the endpoints of an upstream, the worst first.
type Upstream struct {
	Endpoints []Endpoint `json:"endpoints,omitempty"`
	// Count and Usable count all endpoints, and those that are Healthy or Draining, including those that are left out.
	Count  int `json:"count"`
	Usable int `json:"usable"`
}

// State is the health of an endpoint.
type State string

// The states.
const (
	Unreachable State = "unreachable"  // Envoy uses it, but every connection to it has failed
	FailedCheck State = "failed-check" // it fails active health checks
	Ejected     State = "ejected"      // by outlier detection
	Unhealthy   State = "unhealthy"    // for another reason
	Draining    State = "draining"
	Healthy     State = "healthy"
)

// States lists the states, the worst first.
var States = []State{Unreachable, FailedCheck, Ejected, Unhealthy, Draining, Healthy}

// Endpoint is an address of an upstream, with Envoy's counts since it learnt the address.
type Endpoint struct {
	Address         string `json:"address"`
	Cluster         string `json:"cluster,omitempty"`
	Zone            string `json:"zone,omitempty"`
	State           State  `json:"state"`
	Requests        uint64 `json:"requests,omitempty"`
	Errors          uint64 `json:"errors,omitempty"`
	ConnectFailures uint64 `json:"connectFailures,omitempty"`
}
