package explain

import (
	listenerv3 "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	quicv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/quic/v3"
	tlsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
)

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
