package projector

import "strings"

// controllers are the prefixes of the annotations by which other ingress controllers are configured.
var controllers = []struct{ prefix, name string }{
	{"nginx.ingress.kubernetes.io/", "ingress-nginx"},
	{"nginx.org/", "NGINX Ingress Controller"},
	{"nginx.com/", "NGINX Ingress Controller"},
	{"appprotect.f5.com/", "NGINX Ingress Controller"},
	{"appprotectdos.f5.com/", "NGINX Ingress Controller"},
	{"traefik.ingress.kubernetes.io/", "Traefik"},
	{"haproxy.org/", "HAProxy"},
	{"haproxy-ingress.github.io/", "HAProxy Ingress"},
	{"ingress.kubernetes.io/", "another ingress controller"},
	{"projectcontour.io/", "Contour"},
	{"contour.heptio.com/", "Contour"},
	{"alb.ingress.kubernetes.io/", "AWS Load Balancer Controller"},
	{"networking.gke.io/", "GKE Ingress"},
	{"ingress.gcp.kubernetes.io/", "GKE Ingress"},
	{"kubernetes.io/ingress.", "GKE Ingress"},
	{"appgw.ingress.kubernetes.io/", "Azure Application Gateway"},
	{"konghq.com/", "Kong"},
	{"ingress.cilium.io/", "Cilium"},
	{"higress.io/", "Higress"},
}

// ForeignAnnotation reports whether an annotation configures another ingress controller. It returns
// the controller and its name for the annotation.
func ForeignAnnotation(key string) (controller, name string, ok bool) {
	if key == "kubernetes.io/ingress.class" {
		return "", "", false
	}
	for _, c := range controllers {
		if name, ok := strings.CutPrefix(key, c.prefix); ok {
			return c.name, name, true
		}
	}
	return "", "", false
}
