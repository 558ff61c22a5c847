package nginx

import (
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/projector/write/ir"
)

// Formats for the values of headers.
const (
	clientAddress = "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"
	requestHost   = "%REQ(:AUTHORITY)%"
	requestURI    = "%REQ(:PATH)%"
)

// hiddenHeaders are those of a backend's answer that nginx takes for itself.
var hiddenHeaders = []string{"x-accel-buffering", "x-accel-charset", "x-accel-expires", "x-accel-limit-rate", "x-accel-redirect"}

// Proxy describes what stands in front of the controller. The zero value is nothing.
type Proxy struct {
	Protocol bool     // it sends the PROXY protocol
	Trusted  []string // the ranges whose X-Forwarded-For is believed
}

// Proxy returns what the ConfigMap says of a proxy in front. A Listener has to do the same, because its connections are shared
// with other classes.
func (c *Controller) Proxy() Proxy {
	p := Proxy{Protocol: c.enabled("use-proxy-protocol", false)}
	if !p.Protocol && (c.enabled("use-forwarded-headers", false) || c.enabled("enable-real-ip", false)) {
		if p.Trusted = list(c.config["proxy-real-ip-cidr"]); len(p.Trusted) == 0 {
			p.Trusted = []string{"0.0.0.0/0"}
		}
	}
	return p
}

// ProxyOf returns the Proxy of a controller with the data of a ConfigMap.
func ProxyOf(config map[string]string) Proxy { return (&Controller{config: config}).Proxy() }

// BehindProxy reports whether the controller learned the addresses of clients from a proxy in front.
func (c *Controller) BehindProxy() bool {
	p := c.Proxy()
	return p.Protocol || len(p.Trusted) > 0
}

// addressHeaders returns the headers that tell a backend or an authorisation service the client's address.
func (c *Controller) addressHeaders() []ir.HeaderValue {
	chain := clientAddress
	if c.enabled("use-forwarded-headers", false) && c.enabled("compute-full-forwarded-for", false) {
		chain = "%REQ(X-FORWARDED-FOR)%"
	}
	return []ir.HeaderValue{{Name: "x-real-ip", Value: clientAddress}, {Name: "x-forwarded-for", Value: chain}}
}

// setHeaders makes a route for one scheme change the headers as ingress-nginx does.
func (c *Controller) setHeaders(r *ir.Route) {
	forwarded := c.enabled("use-forwarded-headers", false)
	port := map[string]string{"http": "80", "https": "443"}[r.Match.Scheme]
	r.NoteSentFor, r.DelOddHeaders = true, !c.enabled("enable-underscores-in-headers", false)
	r.DelRequestHeaders = slices.Concat(r.DelRequestHeaders, []string{"proxy", "x-original-forwarded-for"})
	r.AddRequestHeaders = slices.Concat(r.AddRequestHeaders, c.addressHeaders(), []ir.HeaderValue{
		{Name: "x-original-forwarded-for", Value: ir.SentFor},
		{Name: "x-original-forwarded-host", Value: "%REQ(X-FORWARDED-HOST)%"},
		{Name: "x-forwarded-host", Value: requestHost, IfAbsent: forwarded},
		{Name: "x-forwarded-port", Value: port, IfAbsent: forwarded},
		{Name: "x-forwarded-scheme", Value: r.Match.Scheme},
		{Name: "x-scheme", Value: r.Match.Scheme},
	})
	if c.enabled("proxy-add-original-uri-header", false) {
		r.AddRequestHeaders = append(r.AddRequestHeaders, ir.HeaderValue{Name: "x-original-uri", Value: requestURI})
	}
	if forwarded && r.Rewrite.Host == "" {
		r.Rewrite.HostHeader = "x-forwarded-host"
	}
	hidden := slices.DeleteFunc(list(strings.ToLower(c.config["hide-headers"])), func(name string) bool { return !plainName.MatchString(name) })
	r.DelResponseHeaders = slices.Concat(r.DelResponseHeaders, hiddenHeaders, hidden)
}
