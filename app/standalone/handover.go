package standalone

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/collector/dir"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/nginx"
	"github.com/chancery-dev/chancery/projector/routing"
)

// Handover is what has to be done so that Chancery serves the classes of ingress-nginx.
type Handover struct {
	// Classes has the value of nginx.ClassAnnotation for each class.
	Classes map[string]string `json:"classes"`
	// Notes lists what was assumed, and what the install needs.
	Notes []string `json:"notes,omitempty"`
}

// outline has the fields that HandOver reads of any object.
type outline struct {
	Kind     string
	Metadata struct {
		Name, Namespace string
		Annotations     map[string]string
	}
	Spec struct {
		Controller string
		Template   struct {
			Spec struct {
				Containers []struct{ Command, Args []string }
			}
		}
		TLS   []struct{ SecretName string }
		Rules []struct{ Host string }
	}
}

func outlineOf(object map[string]any) (m outline) {
	if raw, err := json.Marshal(object); err == nil {
		_ = json.Unmarshal(raw, &m) // fields of another type stay empty; the compiler reports them
	}
	return m
}

// secrets returns those that an Ingress names.
func (m outline) secrets(namespace string) []routing.NamespacedName {
	forTLS, passwords := nginx.Secrets(namespace, m.Metadata.Annotations)
	secrets := slices.Concat(forTLS, passwords)
	for _, t := range m.Spec.TLS {
		secrets = append(secrets, routing.NamespacedName{Namespace: namespace, Name: t.SecretName})
	}
	return secrets
}

// IsIngressNginx reports whether an object is the Deployment or DaemonSet of an ingress-nginx.
func IsIngressNginx(object map[string]any) bool {
	return len(controllerFlags([]map[string]any{object})) > 0
}

// controllerFlags returns the flags that matter of each ingress-nginx among the objects, by its --controller-class.
func controllerFlags(objects []map[string]any) map[string][]string {
	out := map[string][]string{}
	for _, o := range objects {
		if o["kind"] != "Deployment" && o["kind"] != "DaemonSet" {
			continue
		}
		m := outlineOf(o)
		for _, c := range m.Spec.Template.Spec.Containers {
			line := strings.ReplaceAll(strings.Join(slices.Concat(c.Command, c.Args), " "), "$(POD_NAMESPACE)", m.Metadata.Namespace)
			if _, line, ok := strings.Cut(line, "/nginx-ingress-controller"); ok {
				class, flags := nginx.SplitCommandLine(line)
				if !slices.Contains(out[class], flags) {
					out[class] = append(out[class], flags)
				}
			}
		}
	}
	return out
}

// HandOver edits the objects of a cluster to be as they are once ingress-nginx's classes have been handed over, and returns them
// with what an install would add. Classes that have been handed over stay as they are.
func HandOver(objects []map[string]any) ([]map[string]any, Handover) {
	h, flagsOf := Handover{Classes: map[string]string{}}, controllerFlags(objects)
	has := func(kind string) bool {
		return slices.ContainsFunc(objects, func(o map[string]any) bool { return o["kind"] == kind })
	}
	add := func(format string, args ...any) {
		for _, o := range dir.Parse("", fmt.Appendf(nil, format, args...)).Objects {
			objects = append(objects, o.Raw)
		}
	}
	if !has("IngressClass") {
		add("{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, spec: {controller: %s}}", nginx.DefaultController)
	}
	for _, o := range objects {
		metadata, ok := o["metadata"].(map[string]any)
		if !ok || o["kind"] != "IngressClass" {
			continue
		}
		m := outlineOf(o)
		flags, known := m.Metadata.Annotations[nginx.ClassAnnotation]
		if all := flagsOf[m.Spec.Controller]; !known && len(all) > 0 {
			flags, known = all[0], true
			if len(all) > 1 {
				h.Notes = append(h.Notes, fmt.Sprintf("CHECK THE FLAGS of class %s: it has several controllers, with %q.", m.Metadata.Name, all))
			}
		}
		if !known && m.Spec.Controller != nginx.DefaultController {
			continue
		}
		if !known {
			flags = usualFlags(objects)
			h.Notes = append(h.Notes, fmt.Sprintf("The controller of class %s is not in the input, so its flags are a guess. "+
				"Include its Deployment and ConfigMap: they may have protections.", m.Metadata.Name))
		}
		annotations := map[string]any{nginx.ClassAnnotation: flags}
		old, _ := metadata["annotations"].(map[string]any)
		maps.Copy(annotations, old)
		metadata["annotations"], h.Classes[m.Metadata.Name] = annotations, flags
	}
	proxy := h.noteNeeds(objects)
	if !has("Listener") {
		const listener = "{apiVersion: getambassador.io/v3alpha1, kind: Listener, metadata: {name: chancery-%[1]d, namespace: default}, spec: " +
			"{port: %[1]d, protocolStack: [%sHTTP, TCP], securityModel: XFP, hostBinding: {namespace: {from: ALL}}}}"
		below := map[bool]string{true: "PROXY, "}[proxy.Protocol]
		add(listener, 8080, below)
		add(listener, 8443, below+"TLS, ")
		if len(proxy.Trusted) > 0 {
			ranges, _ := json.Marshal(proxy.Trusted) // they are texts
			add(trustingPolicy, ranges)
		}
	}
	return objects, h
}

const trustingPolicy = `{apiVersion: chancery.dev/v1alpha1, kind: ListenerPolicy, metadata: {name: chancery-proxy, namespace: default}, spec: {
  clientIPDetection: {trustedCIDRs: %s}, targetRefs: [
  {group: getambassador.io, kind: Listener, name: chancery-8080}, {group: getambassador.io, kind: Listener, name: chancery-8443}]}}`

// usualFlags returns the flags of a controller that is not among the objects: it reads the ConfigMap that its chart would create.
func usualFlags(objects []map[string]any) string {
	for _, o := range objects {
		if o["kind"] != "ConfigMap" {
			continue
		}
		if m := outlineOf(o).Metadata; strings.HasSuffix(m.Name, "ingress-nginx-controller") {
			return "--configmap=" + m.Namespace + "/" + m.Name
		}
	}
	return ""
}

// noteNeeds notes what the install needs for the classes, and returns the proxy in front of them.
func (h *Handover) noteNeeds(objects []map[string]any) (proxy nginx.Proxy) {
	for _, class := range slices.Sorted(maps.Keys(h.Classes)) {
		c := nginx.ParseFlags(h.Classes[class])
		if c.DefaultCertificate.Name != "" {
			h.Notes = append(h.Notes, fmt.Sprintf("If you set edge.secretNamespaces, include %s, for the default certificate.", c.DefaultCertificate.Namespace))
		}
		for _, o := range objects {
			if o["kind"] != "ConfigMap" {
				continue
			}
			if m := outlineOf(o).Metadata; c.ConfigMap == (routing.NamespacedName{Namespace: m.Namespace, Name: m.Name}) {
				raw, _ := json.Marshal(o) // it was decoded from JSON
				if p := nginx.ProxyOf(nginx.DecodeConfig(&projector.Object{Raw: raw})); p.Protocol || len(p.Trusted) > 0 {
					proxy = p
				}
			}
		}
	}
	switch {
	case proxy.Protocol:
		h.Notes = append(h.Notes, "The load balancer sends the PROXY protocol: install with listeners.proxyProtocol=true.")
	case len(proxy.Trusted) > 0:
		h.Notes = append(h.Notes, fmt.Sprintf("X-Forwarded-For is believed from %s: give the Listeners a ListenerPolicy with these as "+
			"clientIPDetection.trustedCIDRs.", strings.Join(proxy.Trusted, ", ")))
	}
	return proxy
}

// Referenced returns the Secrets and ConfigMaps that a handover of the objects needs.
func Referenced(objects []map[string]any) (secrets, configMaps []routing.NamespacedName) {
	all := slices.Concat(slices.Collect(maps.Values(controllerFlags(objects)))...)
	for _, o := range objects {
		m := outlineOf(o)
		all = append(all, m.Metadata.Annotations[nginx.ClassAnnotation])
		if m.Kind == "Ingress" {
			secrets = append(secrets, m.secrets(m.Metadata.Namespace)...)
		}
	}
	for _, flags := range all {
		c := nginx.ParseFlags(flags)
		secrets, configMaps = append(secrets, c.DefaultCertificate), append(configMaps, c.ConfigMap)
	}
	return distinct(secrets), distinct(configMaps)
}

func distinct(names []routing.NamespacedName) []routing.NamespacedName {
	seen := map[routing.NamespacedName]bool{}
	return slices.DeleteFunc(names, func(n routing.NamespacedName) bool {
		again := seen[n]
		seen[n] = true
		return again || n.Name == ""
	})
}
