package explain

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	quicv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/quic/v3"
	tlsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/envoy"
)

// NoClientCertificates returns, in order, the server names for which clients need a certificate
// with the snapshot from, and none with the snapshot to. "*" stands for all names without settings
// of their own. Names that are no longer served are not included.
func NoClientCertificates(from, to *projector.Snapshot) ([]string, error) {
	out := map[string]bool{}
	for _, u := range projector.Diff(from, to) {
		before, had := from.Get(u.Type, u.Name)
		if u.Type != projector.Listeners || !had || u.Resource == nil {
			continue
		}
		needed, err := certified(before)
		if err != nil {
			return nil, err
		}
		needs, err := certified(*u.Resource)
		if err != nil {
			return nil, err
		}
		for name, was := range needed {
			if is, served := needs[name]; was && served && !is {
				out[name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(out)), nil
}

// certified says for each server name of a listener whether its clients need a
// certificate.
func certified(r projector.Resource) (map[string]bool, error) {
	m, err := envoy.Message(r, projector.Listeners)
	if err != nil {
		return nil, err
	}
	out := map[string]bool{}
	for _, c := range m.(*listenerv3.Listener).FilterChains {
		if c.TransportSocket == nil {
			continue
		}
		needed, err := needsCertificate(c)
		if err != nil {
			return nil, fmt.Errorf("chain %s of listener %s: %w", c.Name, r.Name, err)
		}
		names := c.GetFilterChainMatch().GetServerNames()
		if len(names) == 0 {
			names = []string{"*"}
		}
		for _, name := range names {
			name = strings.ToLower(strings.TrimSuffix(name, "."))
			required, seen := out[name]
			out[name] = needed && (!seen || required)
		}
	}
	return out, nil
}

// needsCertificate reports whether the clients of a chain need a certificate.
func needsCertificate(c *listenerv3.FilterChain) (bool, error) {
	if c.TransportSocket == nil {
		return false, nil
	}
	socket, err := c.TransportSocket.GetTypedConfig().UnmarshalNew()
	if err != nil {
		return false, err
	}
	var tls *tlsv3.DownstreamTlsContext
	switch s := socket.(type) {
	case *tlsv3.DownstreamTlsContext:
		tls = s
	case *quicv3.QuicDownstreamTransport:
		tls = s.DownstreamTlsContext
	}
	return tls.GetRequireClientCertificate().GetValue(), nil
}
