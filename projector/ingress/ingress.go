package ingress

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/chancery-dev/chancery/api/getambassador"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
)

const (
	// Group is the API group of Ingress and IngressClass.
	Group = "networking.k8s.io"
	// Controller is the value of spec.controller in a class that belongs to us.
	Controller = "getambassador.io/ingress-controller"
	// ClassAnnotation names the class in older Ingresses, instead of spec.ingressClassName.
	ClassAnnotation = "kubernetes.io/ingress.class"
	// ClassName is the value of ClassAnnotation that belongs to us.
	ClassName = "ambassador"
	// IDAnnotation names the installation that an Ingress or a class is for.
	IDAnnotation = "getambassador.io/ambassador-id"
)

type metadata struct {
	Namespace   string            `json:"namespace"`
	Name        string            `json:"name"`
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
}

// ours reports whether the object is for the installation with this id.
func (m *metadata) ours(ambassadorID string) bool {
	own := m.Annotations[IDAnnotation]
	if own == "" {
		own = getambassador.DefaultAmbassadorID
	}
	if ambassadorID == "" {
		ambassadorID = getambassador.DefaultAmbassadorID
	}
	return own == ambassadorID
}

// class is an IngressClass.
type class struct {
	Metadata metadata `json:"metadata"`
	Spec     struct {
		Controller string `json:"controller"`
	} `json:"spec"`
}

// Ingress is an Ingress of networking.k8s.io/v1 or v1beta1.
type Ingress struct {
	Metadata metadata `json:"metadata"`
	Spec     struct {
		ClassName      string   `json:"ingressClassName"`
		DefaultBackend *backend `json:"defaultBackend"`
		Backend        *backend `json:"backend"` // the default backend in v1beta1
		TLS            []struct {
			Hosts      []string `json:"hosts"`
			SecretName string   `json:"secretName"`
		} `json:"tls"`
		Rules []struct {
			Host string `json:"host"`
			HTTP *struct {
				Paths []pathRule `json:"paths"`
			} `json:"http"`
		} `json:"rules"`
	} `json:"spec"`
}

type pathRule struct {
	Path     string   `json:"path"`
	PathType string   `json:"pathType"`
	Backend  *backend `json:"backend"`
}

type service struct {
	Name string `json:"name"`
	Port struct {
		Name   string `json:"name"`
		Number int    `json:"number"`
	} `json:"port"`
}

type backend struct {
	Service  *service        `json:"service"`
	Resource json.RawMessage `json:"resource"`
	// The v1beta1 form of Service. The port is a number or a name.
	ServiceName string          `json:"serviceName"`
	ServicePort json.RawMessage `json:"servicePort"`
}

// Decode adds the content of an Ingress or an IngressClass itself to what was already decoded from
// it, such as its annotation.
func Decode(o *projector.Object, ambassadorID string, d *routing.Decoded) {
	if d.Bad {
		return
	}
	i, c := &Ingress{}, &class{}
	var err error
	switch o.Key.Kind {
	case "IngressClass":
		if err = json.Unmarshal(o.Raw, c); err != nil {
			break
		}
		if d.Class = strings.EqualFold(c.Spec.Controller, Controller) && c.Metadata.ours(ambassadorID); !d.Class {
			d.Ignored = "an IngressClass of another controller or installation"
		}
	case "Ingress":
		if err = json.Unmarshal(o.Raw, i); err != nil {
			break
		}
		i.fromV1beta1()
		f := i.foreignAnnotations()
		u := routing.Unit{
			Key:  routing.UnitKey{Object: o.Key, Kind: o.Key.Kind, Namespace: o.Key.Namespace, Name: o.Key.Name},
			Role: routing.RoleTemplate, Group: Group, FirstPosition: o.FirstPosition, Digest: o.Digest, Resource: i,
			Closed: f.closed || f.canary,
			Ours:   i.ours(ambassadorID, func(string) bool { return true }), // as far as is known here
		}
		if !strings.EqualFold(i.Metadata.Annotations[ClassAnnotation], ClassName) {
			u.Class = i.Spec.ClassName
		}
		if u.Ours {
			d.Ignored = ""
		} else if len(d.Units) == 0 {
			d.Ignored = i.notOurs()
		}
		for _, t := range i.Spec.TLS {
			u.Secrets = append(u.Secrets, routing.NamespacedName{Namespace: i.Metadata.Namespace, Name: t.SecretName})
		}
		d.Units = append(d.Units, u)
	}
	if err != nil {
		d.Bad = true
		d.Findings = append(d.Findings, projector.Finding{
			Code: projector.CodeMalformed, Severity: projector.Error, Message: fmt.Sprintf("the %s cannot be read: %v", o.Key.Kind, readable(err)),
		})
	}
}

// fromV1beta1 reads what v1beta1, which clusters have no more, but folders may,
// says in other fields.
func (i *Ingress) fromV1beta1() {
	if i.Spec.DefaultBackend == nil {
		i.Spec.DefaultBackend = i.Spec.Backend
	}
	i.Spec.DefaultBackend.fromV1beta1()
	for _, r := range i.Spec.Rules {
		if r.HTTP == nil {
			continue
		}
		for _, p := range r.HTTP.Paths {
			p.Backend.fromV1beta1()
		}
	}
}

func (b *backend) fromV1beta1() {
	if b == nil || b.Service != nil || b.ServiceName == "" {
		return
	}
	b.Service = &service{Name: b.ServiceName}
	if json.Unmarshal(b.ServicePort, &b.Service.Port.Number) != nil {
		// Neither a number nor a name is port 0, which is said where it is used.
		_ = json.Unmarshal(b.ServicePort, &b.Service.Port.Name)
	}
}

// readable says where a value has the wrong type, without Go's names for it.
func readable(err error) error {
	var wrong *json.UnmarshalTypeError
	if errors.As(err, &wrong) {
		return fmt.Errorf("%s has a value of the wrong type: %s", wrong.Field, wrong.Value)
	}
	return err
}

// ours reports whether the Ingress is for the installation with this id, according to its annotation
// or its class. class reports whether a class is.
func (i *Ingress) ours(ambassadorID string, class func(name string) bool) bool {
	return i.Metadata.ours(ambassadorID) &&
		(strings.EqualFold(i.Metadata.Annotations[ClassAnnotation], ClassName) || i.Spec.ClassName != "" && class(i.Spec.ClassName))
}

// notOurs says why an Ingress for which ours is false is not for the installation.
func (i *Ingress) notOurs() string {
	class := cmp.Or(i.Metadata.Annotations[ClassAnnotation], i.Spec.ClassName)
	switch id := i.Metadata.Annotations[IDAnnotation]; {
	case strings.EqualFold(class, ClassName) && id != "":
		return fmt.Sprintf("for the ambassador-id %s only", id)
	case class == "":
		return "an Ingress without a class"
	}
	return fmt.Sprintf("the ingress class %s is another controller's, or has no IngressClass", class)
}
