package e2e_test

import "github.com/chancery-dev/chancery/internal/test/e2e/load"

// Route is what a load asks for.
type Route = load.Route

// StartLoad begins to send perSecond requests to each route, over conns
// connections each, to the addresses of the system's Envoy.
func (s *System) StartLoad(perSecond, conns int, routes ...Route) *load.Load {
	return load.Start(s.TB, s.target(), perSecond, conns, routes...)
}

// Get asks for a route once, over a connection of its own.
func (s *System) Get(r Route) load.Outcome { return load.Get(s.target(), r) }

func (s *System) target() load.Target { return load.Target{Address: s.address, Trust: s.roots} }

// Shown returns the serial number of the certificate that Envoy shows for a
// host.
func (s *System) Shown(host string) (int64, error) { return s.roots.Shown(s.target(), host) }
