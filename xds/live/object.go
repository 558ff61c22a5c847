package live

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"unique"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// maxObjectBytes bounds an object that is read. Kubernetes allows 1.5 MiB.
const maxObjectBytes = 4 << 20

// Object is a raw Kubernetes object of one cluster. It may have a private key, so it prints only
// its name.
type Object struct {
	Kind      string // Service, EndpointSlice, Endpoints or Secret; others are ignored
	Namespace string
	Name      string

	raw func() []byte // a function, because fmt can print what a pointer points to
}

// Reads reports whether objects of a kind are live data.
func Reads(kind string) bool {
	return kind == kindSlice || kind == kindEndpoints || kind == kindSecret || kind == kindService
}

// NewObject returns an object with its JSON. The JSON must not be modified afterwards.
func NewObject(kind, namespace, name string, raw []byte) Object {
	return Object{Kind: kind, Namespace: namespace, Name: name, raw: func() []byte { return raw }}
}

// Format writes only the object's kind and name, whatever the verb.
func (o Object) Format(f fmt.State, _ rune) {
	fmt.Fprintf(f, "%s %s/%s (redacted)", o.Kind, o.Namespace, o.Name)
}

// String returns the object's kind and name.
func (o Object) String() string { return fmt.Sprint(o) }

// MarshalJSON returns only the object's kind and name.
func (o Object) MarshalJSON() ([]byte, error) { return json.Marshal(o.String()) }

func (o Object) bytes() []byte {
	if o.raw == nil {
		return nil
	}
	return o.raw()
}

// Ref returns the object's kind and name.
func (o Object) Ref() Ref { return Ref{o.Kind, o.Namespace, o.Name} }

const (
	kindService   = "Service"
	kindSlice     = "EndpointSlice"
	kindEndpoints = "Endpoints"
	kindSecret    = "Secret"

	labelService = "kubernetes.io/service-name"
)

// slice holds the ports and endpoints of an EndpointSlice, or of one subset of an Endpoints. There is one for each of a
// cluster's Services, needed or not, so it is kept small.
type slice struct {
	service   string
	ports     []port
	endpoints []member
	skipped   int // addresses that are no IP address
}

// port is a port of a slice.
type port struct {
	name   string // as in ir.EndpointSet.PortName
	number uint32
}

// number returns the number of the port that is named so, 0 for none.
func (s *slice) number(name string) uint32 {
	for _, p := range s.ports {
		if p.name == name && p.number <= 65535 {
			return p.number
		}
	}
	return 0
}

// member is one endpoint of a slice.
type member struct {
	ip         netip.Addr
	zone, node unique.Handle[string] // few values, many members
	ready      bool
	draining   bool // not ready, but serving while it terminates
}

var errTooLarge = errors.New("larger than 4 MiB")

// readSlice reads a discovery.k8s.io/v1 EndpointSlice.
func readSlice(raw []byte) ([]slice, error) {
	var in struct {
		Metadata struct {
			Labels map[string]string
		}
		AddressType string
		Ports       []struct {
			Name     string
			Port     *uint32
			Protocol string
		}
		Endpoints []struct {
			Addresses  []string
			Conditions struct{ Ready, Serving, Terminating *bool }
			NodeName   string
			Zone       string
		}
	}
	if err := unmarshal(raw, &in); err != nil {
		return nil, err
	}
	out := slice{service: in.Metadata.Labels[labelService]}
	for _, p := range in.Ports {
		// A port without number stands for all ports, which no proxy can use.
		if p.Port != nil {
			out.addPort(p.Name, *p.Port, p.Protocol)
		}
	}
	for _, e := range in.Endpoints {
		// A condition that is absent is true, but for terminating
		// (k8s.io/api/discovery/v1, EndpointConditions).
		ready := e.Conditions.Ready == nil || *e.Conditions.Ready
		serving := e.Conditions.Serving == nil || *e.Conditions.Serving
		terminating := e.Conditions.Terminating != nil && *e.Conditions.Terminating
		m := member{zone: unique.Make(e.Zone), node: unique.Make(e.NodeName), ready: ready, draining: !ready && serving && terminating}
		for _, a := range e.Addresses {
			out.add(a, m)
		}
	}
	return []slice{out}, nil
}

// readEndpoints reads a v1 Endpoints: a slice for each subset.
func readEndpoints(raw []byte) ([]slice, error) {
	type address struct {
		IP       string
		NodeName string
	}
	var in struct {
		Metadata struct{ Name string }
		Subsets  []struct {
			Addresses []address
			Ports     []struct {
				Name     string
				Port     uint32
				Protocol string
			}
		}
	}
	if err := unmarshal(raw, &in); err != nil {
		return nil, err
	}
	var out []slice
	for _, sub := range in.Subsets {
		s := slice{service: in.Metadata.Name}
		for _, p := range sub.Ports {
			s.addPort(p.Name, p.Port, p.Protocol)
		}
		for _, a := range sub.Addresses {
			s.add(a.IP, member{zone: unique.Make(""), node: unique.Make(a.NodeName), ready: true})
		}
		out = append(out, s)
	}
	return out, nil
}

func (s *slice) addPort(name string, number uint32, protocol string) {
	switch protocol {
	case "", "TCP":
		s.ports = append(s.ports, port{name, number})
	case "UDP":
		s.ports = append(s.ports, port{ir.UDPPort(name), number})
	}
}

func (s *slice) add(address string, m member) {
	ip, err := netip.ParseAddr(address)
	if err != nil || ip.Zone() != "" {
		s.skipped++
		return
	}
	m.ip = ip.Unmap()
	s.endpoints = append(s.endpoints, m)
}

// readSecret reads a v1 Secret's data, with stringData over it as the API
// server would have merged it. Its errors hold no byte of the secret.
func readSecret(raw []byte) (map[string][]byte, error) {
	var in struct {
		Data       map[string][]byte
		StringData map[string]string
	}
	if err := unmarshal(raw, &in); err != nil {
		if errors.Is(err, errTooLarge) {
			return nil, err
		}
		// The error is dropped, because encoding/json may quote a secret value in it.
		return nil, errors.New("its data is not a map of base64 strings")
	}
	if in.Data == nil {
		in.Data = map[string][]byte{}
	}
	for k, v := range in.StringData {
		in.Data[k] = []byte(v)
	}
	return in.Data, nil
}

func unmarshal(raw []byte, v any) error {
	if len(raw) > maxObjectBytes {
		return errTooLarge
	}
	return json.Unmarshal(raw, v)
}

// Problem describes a problem with an object, or with data read from it. It never has secrets.
type Problem struct {
	Object ledger.ObjectKey `json:"object"`
	// Need is the EndpointSet or SecretRef concerned, or "".
	Need string `json:"need,omitempty"`
	// Text says what is wrong, and what is served meanwhile.
	Text string `json:"text"`
	// Remedy says what to do.
	Remedy string `json:"remedy,omitempty"`
	// Unusable means that Object is a Secret whose content cannot be served, or that an enforcer is closed for lack of keys.
	Unusable bool `json:"unusable,omitempty"`
	// Invalid means that Object is a Secret whose data is not the keys that an enforcer needs, whatever is served instead.
	Invalid bool `json:"invalid,omitempty"`
}

// String returns the problem as one line.
func (p Problem) String() string {
	s := p.Object.String() + ": " + p.Text
	if p.Remedy != "" {
		s += "; " + p.Remedy
	}
	return s
}

func (p Problem) compare(o Problem) int {
	return cmp.Or(p.Object.Compare(o.Object), strings.Compare(p.Need, o.Need), strings.Compare(p.Text, o.Text))
}
