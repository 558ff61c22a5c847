package routing

import (
	"slices"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Service is what the compiler reads from a Service. It does not include the address, so objects
// that name the Service do not depend on it; see Backend.
type Service struct {
	Type         string
	ClusterIP    string // SomeAddress, "None" for a headless one, or ""
	ExternalName string
	Ports        []ServicePort
	SelectsPods  bool // it has a selector, so Kubernetes keeps its endpoints
}

// Has reports whether the Service has a port, as far as is known.
func (s *Service) Has(port uint32) bool {
	return len(s.Ports) == 0 || slices.ContainsFunc(s.Ports, func(p ServicePort) bool { return p.Port == port })
}

// Port returns the port that a service name means: by number, or the only one. TCP comes before UDP.
func (s *Service) Port(number uint32) (ServicePort, bool) {
	for _, udp := range []bool{false, true} {
		for _, p := range s.Ports {
			if p.Port == number && p.UDP == udp {
				return p, true
			}
		}
	}
	if len(s.Ports) == 1 {
		return s.Ports[0], true
	}
	return ServicePort{Port: number}, false
}

// Only returns a copy of the Service with its ports for UDP, or with the others. ok is false if it has ports, but none
// of these. The names of UDP ports are those of ir.UDPPort.
func (s *Service) Only(udp bool) (_ *Service, ok bool) {
	out := *s
	out.Ports = nil
	for _, p := range s.Ports {
		if p.UDP != udp {
			continue
		}
		if udp {
			p.Name = ir.UDPPort(p.Name)
		}
		out.Ports = append(out.Ports, p)
	}
	return &out, len(out.Ports) > 0 || len(s.Ports) == 0
}

// SomeAddress is the ClusterIP of every Service that has an address.
const SomeAddress = "address"

// ServicePort is one port of a Service.
type ServicePort struct {
	Name        string
	Port        uint32
	TargetPort  uint32 // 0 if it has a name
	UDP         bool
	AppProtocol string // such as "kubernetes.io/h2c", or ""
}

// Secret is what the compiler knows about a Secret: which keys it has and what is wrong with it,
// but no values.
type Secret struct {
	Type  string
	Keys  []string // sorted
	Names []string // for which its certificate is valid; nil if that is unknown
	// KeyAlgorithm is that of the certificate's key, such as "RSA" or "ECDSA"; "" if that is unknown.
	KeyAlgorithm string
	Problems     []string
	// SizeClass bounds its certificates and its revocation list, in KiB. It is 0 for up to 16 KiB.
	SizeClass int
	// Deleted is the time at which the Secret was deleted, or zero if it exists. Its last good
	// version is served until Until. Object is set with it.
	Deleted, Until time.Time
	Object         ledger.ObjectKey
}

// Has reports whether the Secret has the key.
func (s *Secret) Has(key string) bool {
	_, ok := slices.BinarySearch(s.Keys, key)
	return ok
}

// usableCertificate reports whether the Secret has a certificate and its key, without known problems.
func (s *Secret) usableCertificate() bool { return s.hasPair() && len(s.Problems) == 0 }

// hasPair reports whether the Secret has keys for a certificate and for its private key.
func (s *Secret) hasPair() bool {
	hasCertificate := s.Has("tls.crt") || s.Has("cert-chain.pem")
	hasKey := s.Has("tls.key") || s.Has("user.key") || s.Has("key.pem")
	return hasCertificate && hasKey
}

// Worse reports whether the old version of the Secret has a usable certificate and this one does
// not.
func (s *Secret) Worse(old *Secret) bool { return old.usableCertificate() && !s.usableCertificate() }

// Anchors are the trust anchors of a ConfigMap.
type Anchors struct {
	PEM    string        // "" if it has none
	Digest ledger.Digest // of PEM
}
