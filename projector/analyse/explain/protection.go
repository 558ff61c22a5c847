package explain

import (
	"fmt"
	"strings"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// ProtectionType is a kind of protection.
type ProtectionType string

// The kinds of protections.
const (
	ProtectTLS               ProtectionType = "tls"
	ProtectClientCertificate ProtectionType = "client-certificate"
	ProtectAuth              ProtectionType = "auth"
	ProtectRateLimit         ProtectionType = "rate-limit"
	ProtectAddresses         ProtectionType = "addresses" // a list of the clients' addresses that are allowed, or denied
	ProtectToken             ProtectionType = "jwt"
	ProtectLogin             ProtectionType = "oidc"
	ProtectPassword          ProtectionType = "basic-auth"
	ProtectAPIKey            ProtectionType = "api-key"
	ProtectBodySize          ProtectionType = "body-size"
	ProtectCORS              ProtectionType = "cors"
	ProtectClosed            ProtectionType = "closed" // requests are refused, because another protection cannot be put in force
)

// Protection is something that stands between a client and the backends of a route.
type Protection struct {
	Type    ProtectionType `json:"type" enum:"tls,client-certificate,auth,rate-limit,addresses,jwt,oidc,basic-auth,api-key,body-size,cors,closed"`
	Off     bool           `json:"off,omitempty" doc:"requests can reach the route without it"`
	Detail  string         `json:"detail,omitempty"`
	From    []string       `json:"from,omitempty" doc:"the objects that configure it, or turn it off"`
	Audit   bool           `json:"audit,omitempty" doc:"its policy only counts whom it would refuse"`
	Refused *uint64        `json:"refused,omitempty" doc:"requests that its policy has refused by it in about the last minute, on all its routes, or would have in an audit"`
	// Policy is set if a policy has it, and Counter is then the name under which Envoy counts its refusals.
	Policy  ledger.ObjectKey `json:"-"`
	Counter string           `json:"-"`
	// Kind is set in place of From if the listener's objects of that kind configure it.
	Kind string `json:"-"`
}

// guard is an HTTP filter of a chain that protects routes, such as by authentication or a rate limit.
type guard struct {
	filter string
	Protection
}

// protectingFilters has the types of protections by the last word in the name of their filter.
var protectingFilters = map[string]ProtectionType{
	"ext_authz": ProtectAuth, "ratelimit": ProtectRateLimit, "rbac": ProtectAddresses, "cors": ProtectCORS, envoy.SlotFilter: ProtectAuth,
}

// describer returns an explainer without a request, for describing what filters do to any request.
func describer() *explainer { return &explainer{e: &Explanation{}} }

func guardsOf(hcm *hcmv3.HttpConnectionManager) ([]guard, error) {
	var out []guard
	for _, f := range hcm.HttpFilters {
		one := Filter{Name: f.Name[strings.LastIndexByte(f.Name, '.')+1:]}
		protects, ok := protectingFilters[one.Name]
		if !ok { // one that is off by default counts for the routes that turn it on
			continue
		}
		kind, err := describer().describeFilter(&one, f, nil)
		if err != nil {
			return nil, fmt.Errorf("filter %s: %w", f.Name, err)
		}
		if one.Name == "ext_authz" && !f.GetTypedConfig().MessageIs(&extauthzv3.ExtAuthz{}) {
			protects = ProtectClosed
		}
		out = append(out, guard{f.Name, Protection{Type: protects, Detail: one.What, Kind: kind}})
	}
	return out, nil
}

// protectionsOf returns the protections that a chain's guards give route r of host v, including those turned off for it.
func protectionsOf(v *routev3.VirtualHost, r *routev3.Route, guards []guard, owner ledger.ObjectKey) ([]Protection, error) {
	if strings.HasSuffix(r.Name, ir.ClosedSuffix) && r.GetDirectResponse() != nil {
		return []Protection{{Type: ProtectClosed, Detail: strings.TrimSpace(r.GetDirectResponse().GetBody().GetInlineString())}}, nil
	}
	var out []Protection
	for _, g := range guards {
		p, own, setter := g.Protection, r.TypedPerFilterConfig[g.filter], owner
		if own == nil {
			own = v.TypedPerFilterConfig[g.filter]
			setter, _ = sourceOf(v.Metadata)
		}
		off, err := disabled(own)
		if err != nil {
			return nil, err
		}
		var one Filter
		switch {
		case off:
			p = Protection{Type: p.Type, Off: true, Detail: "off for this route", From: keyList(setter)}
			if p.Type == ProtectClosed {
				p.Type = ProtectAuth
			}
		case g.filter == envoy.SlotFilter:
			for _, c := range envoy.Checks(r) {
				policy := keyOfPolicy(c.Policy)
				out = append(out, Protection{
					Type: ProtectionType(c.Type), Off: c.Audit, Audit: c.Audit, Detail: describer().describeCheck(c).What,
					From: keyList(policy), Policy: policy, Counter: envoy.RefusalCounter(c.Policy, c.Type, c.Audit),
				})
			}
			auth := envoy.RouteAuth(r)
			if auth == nil {
				continue
			}
			describer().describeAuth(&one, auth)
			p = Protection{Type: ProtectAuth, Detail: one.What, From: keyList(owner)}
		case p.Type == ProtectCORS && own == nil, p.Type == ProtectRateLimit && len(r.GetRoute().GetRateLimits())+len(v.RateLimits) == 0:
			continue
		case p.Type == ProtectCORS:
			p = Protection{Type: ProtectCORS, From: keyList(setter)}
		}
		out = append(out, p)
	}
	return out, nil
}
