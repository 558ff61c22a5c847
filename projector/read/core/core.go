// Package core reads what belongs to no routing API: Services and Secrets, and the limits that hold for every object.
//
// The package is pure.
package core

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/routing"
)

// Decode checks the limits of any object, and decodes it if it is a Service or a Secret.
func Decode(o *projector.Object) routing.Decoded {
	switch d := Check(o); {
	case d.Bad || o.Key.Group != "":
		return d
	case o.Key.Kind == "Service":
		return decodeService(o)
	case o.Key.Kind == "Secret":
		return decodeSecret(o)
	}
	return routing.Decoded{}
}

// Rejected returns the result for an object that cannot be used, with one error.
func Rejected(code projector.Code, path, text string) routing.Decoded {
	return routing.Decoded{Bad: true, Findings: []projector.Finding{{Code: code, Severity: projector.Error, Path: path, Message: message.Plain(text)}}}
}

type serviceObject struct {
	Spec struct {
		Type         string             `json:"type"`
		ClusterIP    string             `json:"clusterIP"`
		ExternalName string             `json:"externalName"`
		Selector     map[string]present `json:"selector"`
		Ports        Ports              `json:"ports"`
	} `json:"spec"`
}

// Ports is spec.ports of a Service or a ServiceImport.
type Ports []struct {
	Name        string `json:"name"`
	Port        uint32 `json:"port"`
	TargetPort  any    `json:"targetPort"` // a number or a name
	Protocol    string `json:"protocol"`
	AppProtocol string `json:"appProtocol"`
}

// Model returns the ports in the model of package routing.
func (ports Ports) Model() (out []routing.ServicePort) {
	for _, p := range ports {
		target, _ := p.TargetPort.(float64)
		out = append(out, routing.ServicePort{
			Name: p.Name, Port: p.Port, TargetPort: uint32(target), UDP: p.Protocol == "UDP", AppProtocol: p.AppProtocol,
		})
	}
	return out
}

func decodeService(o *projector.Object) routing.Decoded {
	var s serviceObject
	if err := json.Unmarshal(o.Raw, &s); err != nil {
		return Rejected(projector.CodeMalformed, "", "the Service cannot be read: "+err.Error())
	}
	var d routing.Decoded
	d.Service = &routing.Service{
		Type: s.Spec.Type, ClusterIP: s.Spec.ClusterIP, ExternalName: s.Spec.ExternalName, SelectsPods: len(s.Spec.Selector) > 0,
	}
	if routing.IsIP(s.Spec.ClusterIP) {
		d.Service.ClusterIP, d.Address = routing.SomeAddress, s.Spec.ClusterIP
	}
	d.Service.Ports = s.Spec.Ports.Model()
	return d
}

type secretObject struct {
	Type  string `json:"type"`
	Facts *struct {
		Keys        map[string]present `json:"keys"`
		Certificate *struct {
			SANs         []string `json:"sans"`
			KeyAlgorithm string   `json:"keyAlgorithm"`
		} `json:"certificate"`
		Problems  []string `json:"problems"`
		SizeClass uint16   `json:"sizeClass"`
	} `json:"facts"`
}

// present decodes any JSON value and discards it. It is for maps of which only the keys matter.
type present struct{}

func (*present) UnmarshalJSON([]byte) error { return nil }

func decodeSecret(o *projector.Object) routing.Decoded {
	var s secretObject
	if err := json.Unmarshal(o.Raw, &s); err != nil {
		return Rejected(projector.CodeMalformed, "", "the Secret cannot be read: "+err.Error())
	}
	if s.Facts == nil {
		return Rejected(projector.CodeMalformed, "facts", "the Secret arrived without its facts; update the collector")
	}
	secret := &routing.Secret{Type: s.Type, Problems: s.Facts.Problems, SizeClass: int(s.Facts.SizeClass)}
	secret.Keys = slices.Sorted(maps.Keys(s.Facts.Keys))
	if c := s.Facts.Certificate; c != nil {
		secret.Names, secret.KeyAlgorithm = append([]string{}, c.SANs...), c.KeyAlgorithm
	}
	return routing.Decoded{Secret: secret}
}
