package ingress

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/nginx"
	"github.com/chancery-dev/chancery/projector/routing"
)

const (
	// Controller is spec.controller of an IngressClass that Chancery serves.
	Controller = "chancery.dev/ingress-controller"
	// It also serves Emissary's classes, and Ingresses that name Emissary in classAnnotation.
	emissaryController = "getambassador.io/ingress-controller"
	emissaryClass      = "ambassador"

	classKind = "IngressClass"

	// classAnnotation is the older form of spec.ingressClassName.
	classAnnotation = "kubernetes.io/ingress.class"
	// defaultAnnotation marks the class of Ingresses that name none.
	defaultAnnotation = "ingressclass.kubernetes.io/is-default-class"
	// idAnnotation names the installation that an Ingress or a class is for.
	idAnnotation = "getambassador.io/ambassador-id"
	defaultID    = "default"
)

type ingressClass struct {
	Metadata metadata `json:"metadata"`
	Spec     struct {
		Controller string `json:"controller"`
	} `json:"spec"`
}

func (c *ingressClass) isDefault() bool { return c.Metadata.Annotations[defaultAnnotation] == "true" }

func decodeClass(o *projector.Object, ambassadorID string, d *routing.Decoded) {
	var c ingressClass
	if err := json.Unmarshal(o.Raw, &c); err != nil {
		malformed(o, err, d)
	}
	flags, handedOver := c.Metadata.Annotations[nginx.ClassAnnotation]
	emissary := strings.EqualFold(c.Spec.Controller, emissaryController)
	switch {
	case d.Bad:
	case !emissary && !handedOver && c.Spec.Controller != Controller:
		d.Ignored = "an IngressClass of another controller"
	case !c.Metadata.isFor(ambassadorID):
		d.Ignored = c.Metadata.otherInstallation()
	case handedOver:
		controller := nginx.ParseFlags(string(flags))
		// ingress-nginx serves Ingresses without a class only with its flag. An API server gives new ones the default class.
		d.Class = &routing.Class{
			Default: controller.WithoutClass, Nginx: true, NginxFlags: string(flags),
			ForeignStatus: controller.WritesStatus && c.Spec.Controller != Controller,
		}
		u := routing.Unit{
			Key: routing.KeyOf(o.Key), Role: routing.RoleTemplate, Group: APIGroup, FirstPosition: o.FirstPosition, Digest: o.Digest,
			Resource: nginxClass(flags), Ours: true,
		}
		d.Units = append(d.Units, u)
	default:
		d.Class = &routing.Class{Default: c.isDefault(), Emissary: emissary}
	}
}

// nginxClass is a class that was handed over from ingress-nginx, by the flags of its controller. As a template, it stands for the
// Host of the default certificate, and for a unit without guards. That has the findings, which depend on the Listeners.
type nginxClass string

// Read returns []routing.Unit, or no []routing.Guard.
func (flags nginxClass) Read(w routing.World, u routing.Unit) (any, []projector.Finding, bool) {
	c := nginx.ParseFlags(string(flags)).Load(w)
	if u.Role == routing.RoleGuard {
		if c.BehindProxy() && !w.BehindProxy() {
			c.Found = append(c.Found, warningAt(u.Key.Field, projector.CodeNginxSettings,
				"its ConfigMap takes the addresses of clients from a load balancer, and the Listeners do not, so Ingresses with address lists "+
					"answer 503: set the chart's listeners.proxyProtocol, or trustedCIDRs in a ListenerPolicy"))
		}
		return []routing.Guard(nil), c.Found, true
	}
	const field = "metadata.annotations[" + nginx.ClassAnnotation + "]"
	p := &parts{whole: u}
	p.add(field, "findings", routing.RoleGuard, flags)
	o := &options{controller: c, nginx: nginx.Read(w, c, u.Key.Object, nil)}
	whole := &rule{of: &metadata{}, pathMatch: pathMatch{hostname: anyHost, path: "/", fallback: true}, options: o, unwritten: true}
	p.add(field+"[health]", "health", routing.RoleRule, &nginxRule{rule: whole, location: nginx.Health(), name: anyHost})
	if secret := c.DefaultCertificate; secret.Name != "" {
		h := &host{of: whole.of, hostname: anyHost, namespace: secret.Namespace, secret: secret.Name}
		h.tls, _ = c.TLS()
		p.add(field, "default certificate", routing.RoleHost, h)
		// Its 404 has HSTS too.
		p.add(field, "other hostnames", routing.RoleRule, &nginxRule{rule: whole, location: nginx.NotFound(), name: anyHost})
	}
	return p.units, nil, true
}

// Claims returns nothing: a class belongs to no tenant.
func (nginxClass) Claims(routing.Unit) ([]string, bool) { return nil, true }

// readClassFacts returns the objects that a class refers to.
func readClassFacts(o *projector.Object) (f projector.Facts, _ error) {
	var c ingressClass
	err := json.Unmarshal(o.Raw, &c)
	controller := nginx.ParseFlags(string(c.Metadata.Annotations[nginx.ClassAnnotation]))
	if name := controller.ConfigMap; name.Name != "" {
		f.Refs = append(f.Refs, projector.Ref{Kind: "ConfigMap", Namespace: name.Namespace, Name: name.Name})
	}
	if name := controller.DefaultCertificate; name.Name != "" {
		f.Refs = append(f.Refs, projector.Ref{Kind: "Secret", Namespace: name.Namespace, Name: name.Name})
	}
	return f, err
}

func (m *metadata) id() string { return cmp.Or(string(m.Annotations[idAnnotation]), defaultID) }

func (m *metadata) isFor(ambassadorID string) bool { return m.id() == cmp.Or(ambassadorID, defaultID) }

func (m *metadata) otherInstallation() string {
	return fmt.Sprintf("for the ambassador-id %s only", m.id())
}

// className returns the class that decides whether the Ingress is served, or routing.DefaultClass. It
// returns "" for Emissary's annotation, which needs no IngressClass.
func (i *ingress) className() string {
	annotated := string(i.Metadata.Annotations[classAnnotation])
	if strings.EqualFold(annotated, emissaryClass) {
		return ""
	}
	return cmp.Or(i.Spec.ClassName, annotated, routing.DefaultClass)
}

// mayBeFor reports whether the Ingress is for an installation, provided that its class is.
func (i *ingress) mayBeFor(ambassadorID string) bool {
	leftToClass := i.className() != "" && i.Metadata.Annotations[idAnnotation] == ""
	return leftToClass || i.Metadata.isFor(ambassadorID)
}

// class returns the class of the Ingress, or the reason why the Ingress is not for this installation.
func (i *ingress) class(w routing.World, u routing.Unit) (routing.Class, routing.Ignored) {
	class, ok := routing.Class{Emissary: true}, true
	name, id := i.className(), w.Settings().AmbassadorID
	if name != "" {
		class, ok = w.Class(name)
	}
	switch {
	case !ok && name == routing.DefaultClass:
		return class, "an Ingress without a class"
	case !ok:
		return class, routing.Ignored(fmt.Sprintf("the ingress class %s is another controller's, or has no IngressClass", name))
	case !i.mayBeFor(id), class.Emissary && !i.Metadata.isFor(id): // Emissary wants the id on the Ingress too
		return class, routing.Ignored(i.Metadata.otherInstallation())
	}
	if only := nginx.ParseFlags(class.NginxFlags).Namespace; only != "" && only != u.Key.Namespace {
		return class, routing.Ignored("its class is only for the namespace " + only)
	}
	return class, ""
}
