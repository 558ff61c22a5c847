package policy

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/api/chancery/policies"
	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// maxSources bounds the providers or the Secrets of a policy.
const maxSources = 4

// readAuthentication returns an enforcer that asks who the client is, or nil if the policy does not.
func (r *reader) readAuthentication(in *policies.Protections, audit bool) *ir.Enforcer {
	var all []*ir.Enforcer
	if in.JWT != nil {
		all = append(all, &ir.Enforcer{Tokens: r.readTokens(in.JWT)})
	}
	if in.OIDC != nil {
		r.require(!audit, "spec.mode", "must be Enforce with oidc, because nobody has a session before the login is enforced")
		all = append(all, r.readLogin(in.OIDC))
	}
	if in.BasicAuth != nil {
		all = append(all, &ir.Enforcer{Credentials: r.readPasswords(in.BasicAuth)})
	}
	if in.APIKeyAuth != nil {
		all = append(all, &ir.Enforcer{Credentials: r.readAPIKeys(in.APIKeyAuth, audit)})
	}
	if len(all) == 0 {
		return nil
	}
	r.require(len(all) == 1, "spec", "may have only one of jwt, oidc, basicAuth and apiKeyAuth; to ask for two, write two policies")
	return all[0]
}

func (r *reader) readTokens(in *policies.JWT) *ir.Tokens {
	const field = "spec.jwt"
	t := &ir.Tokens{Header: r.header(field+".fromHeader", in.FromHeader), Cookie: in.FromCookie}
	r.require(t.Cookie == "" || plainName.MatchString(t.Cookie), field+".fromCookie", "%.100q is not the name of a cookie", t.Cookie)
	r.require(len(in.Providers) >= 1 && len(in.Providers) <= maxSources, field+".providers", "must have 1 to %d entries", maxSources)
	for i, p := range in.Providers[:min(len(in.Providers), maxSources)] {
		at, keys := index(field+".providers", i), p.RemoteJWKS
		r.require(p.Issuer != "", at+".issuer", "is required")
		r.require(len(p.Audiences) > 0, at+".audiences", "is required; otherwise the tokens for all other applications of the issuer would pass")
		at += ".remoteJWKS"
		upstream, from := r.providerUpstream(at, "uri", keys.URI, keys.BackendRef), ir.Provider{KeysURL: keys.URI}
		if keys.BackendRef != nil {
			from.Upstream = upstream
		}
		t.Providers = append(t.Providers, ir.TokenProvider{
			Issuer: p.Issuer, Audiences: p.Audiences, Upstream: upstream, Keys: r.providerNeed(at, from, keys.CacheDuration),
		})
	}
	r.readClaimRules(field, t, in.ClaimRules)
	return t
}

func (r *reader) readClaimRules(field string, t *ir.Tokens, in policies.ClaimRules) {
	for i, c := range in.Claims {
		at := index(field+".claims", i)
		r.require(len(c.Values) > 0, at+".values", "is required")
		t.Claims = append(t.Claims, ir.Claim{Path: r.claimPath(at+".name", c.Name), Values: c.Values})
	}
	for i, c := range in.ClaimToHeaders {
		at := index(field+".claimToHeaders", i)
		t.ToHeaders = append(t.ToHeaders, ir.ClaimHeader{
			Path: r.claimPath(at+".claim", c.Claim), Header: r.identityHeader(at+".header", c.Header, t.Header),
		})
	}
}

// identityHeader is settableHeader for one that tells the backend who the client is. proofs are the headers that show it.
func (r *reader) identityHeader(field string, text policies.HeaderName, proofs ...string) string {
	name := r.settableHeader(field, text)
	carriesProof := name == "authorization" || name == "cookie" || name != "" && slices.Contains(proofs, name)
	r.require(!carriesProof, field, "may not be a header that carries a token or a key")
	return name
}

// claimPath returns the keys that lead to a claim. Some providers name claims by URLs, whose dots separate nothing.
func (r *reader) claimPath(field, name string) []string {
	path := strings.Split(name, ".")
	if strings.Contains(name, ":") {
		path = []string{name}
	}
	r.require(!slices.Contains(path, ""), field, "%.100q is not the name of a claim", name)
	return path
}

// providerUpstream returns the upstream by which Envoy reaches a URL of a provider, which is in the field urlField below field.
//
// Envoy does not check the address to which a name resolves for its own requests. So a name needs TLS with a public certificate,
// which no metadata service or admin interface has. Only a Service may be asked in cleartext.
func (r *reader) providerUpstream(field, urlField, text string, service *policies.BackendRef) string {
	urlField = field + "." + urlField
	uri, err := url.Parse(text)
	if err != nil || uri.Hostname() == "" || uri.User != nil {
		r.require(false, urlField, "is not a URL such as https://id.example.com/")
		return ""
	}
	var u ir.Upstream
	host := routing.CanonicalHost(uri.Hostname())
	if uri.Scheme == "https" {
		u.TLS = &ir.ClientTLS{SNI: host, SystemCA: true, Hostnames: []string{host}}
	}
	if service != nil {
		r.require(uri.Scheme == "https" || uri.Scheme == "http", urlField, "must begin with https:// or http://")
		upstream, _ := r.service(field+".backendRef", *service, u)
		return upstream
	}
	port, err := strconv.ParseUint(cmp.Or(uri.Port(), "443"), 10, 16)
	r.require(err == nil && port > 0, urlField, "must have a port from 1 to 65535")
	r.require(uri.Scheme == "https" && !routing.IsIP(host), urlField, "must begin with https:// and a hostname, unless there is a backendRef")
	r.require(!routing.InCluster(host, r.w.Settings().ClusterDomain), urlField, "has a name within the cluster, and so needs a backendRef")
	// Only with a tag does the name of the upstream cover its TLS.
	return r.upstream(routing.Destination{Host: host, Port: uint32(port), Path: urlField, External: true, Tag: "keys"}, u)
}

// providerNeed returns the need for what a provider publishes. Its name covers only where that is, so that edges keep the keys
// through other edits of the policy.
func (r *reader) providerNeed(field string, from ir.Provider, refresh policies.Duration) ir.SecretRef {
	need := routing.SecretNeed(r.w.Cluster(), r.Key.Namespace, r.Key.Name, ir.UseProvider)
	need.Name = ir.Name(need.Cluster, need.Namespace, need.Secret, ir.ShortDigest(from), string(need.Use))
	from.Refresh = r.atLeast(field+".cacheDuration", refresh, 5*time.Minute, 10*time.Second)
	from.Addresses = r.w.Settings().Addresses(r.Key.Cluster)
	need.Provider = from
	return need
}

var (
	secretName = lazyregexp.New(`^[a-z0-9][-a-z0-9.]{0,252}$`)
	plainPath  = lazyregexp.New(`^/[-\w.~/]{0,512}$`)
	plainText  = lazyregexp.New(`^[ !#-\[\]-~]{1,256}$`) // printable, and nothing that ends a quotation
)

// secret returns the need for the keys in a Secret. Only edges read it, so they are the ones to say if it is missing.
func (r *reader) secret(field string, ref policies.SecretRef, use ir.SecretUse) ir.SecretRef {
	r.require(secretName.MatchString(ref.Name), field+".name", "must be the name of a Secret in namespace %s", r.Key.Namespace)
	return routing.SecretNeed(r.w.Cluster(), r.Key.Namespace, ref.Name, use)
}

func (r *reader) readLogin(in *policies.OIDC) *ir.Enforcer {
	const field, at = "spec.oidc", "spec.oidc.provider"
	checkURL := func(field, text string) {
		r.require(text == "" || ir.IsPlainURL(text), field, "%.100q is not a URL such as https://example.com/path, without escapes", text)
	}
	p := in.Provider
	checkURL(at+".issuer", p.Issuer)
	checkURL(at+".tokenEndpoint", p.TokenEndpoint)
	checkURL(at+".endSessionEndpoint", p.EndSessionEndpoint)
	l := &ir.Login{
		ClientID:      in.ClientID,
		ClientSecret:  r.secret(field+".clientSecret", in.ClientSecret, ir.UseClientSecret),
		CookieKey:     routing.SecretNeed(r.w.Cluster(), r.Key.Namespace, in.ClientSecret.Name, ir.UseCookieKey),
		TokenUpstream: r.providerUpstream(at, "issuer", p.Issuer, p.BackendRef),
		TokenEndpoint: p.TokenEndpoint, EndSessionEndpoint: p.EndSessionEndpoint,
		CallbackPath: cmp.Or(in.RedirectURL, "/oauth2/callback"), LogoutPath: cmp.Or(in.LogoutPath, "/logout"),
		Scopes: []string{"openid"}, CookieDomain: in.CookieDomain, ForwardAccessToken: in.ForwardAccessToken,
	}
	if callback, err := url.Parse(l.CallbackPath); err == nil && callback.IsAbs() {
		checkURL(field+".redirectURL", in.RedirectURL)
		l.CallbackOrigin, l.CallbackPath = callback.Scheme+"://"+callback.Host, callback.RequestURI()
	}
	r.require(plainPath.MatchString(l.CallbackPath), field+".redirectURL", "must be a path such as /oauth2/callback, or a URL with one")
	r.require(plainPath.MatchString(l.LogoutPath) && l.LogoutPath != l.CallbackPath, field+".logoutPath", "must be a path of its own, such as /logout")
	r.require(plainText.MatchString(l.ClientID), field+".clientID", "is required, and must be plain text")
	r.require(l.CookieDomain == "" || plainName.MatchString(l.CookieDomain), field+".cookieDomain", "is not a domain such as example.com")
	for i, scope := range in.Scopes {
		r.require(plainText.MatchString(scope) && !strings.Contains(scope, " "), index(field+".scopes", i), "must be one word")
		if !slices.Contains(l.Scopes, scope) {
			l.Scopes = append(l.Scopes, scope)
		}
	}

	from := ir.Provider{Issuer: p.Issuer}
	switch issuer, err := url.Parse(p.Issuer); {
	case p.BackendRef != nil:
		from.Upstream = l.TokenUpstream
	case p.TokenEndpoint != "":
		l.TokenUpstream = r.providerUpstream(at, "tokenEndpoint", p.TokenEndpoint, nil)
	case err == nil:
		from.TokenHost = issuer.Host
	}
	provider := ir.TokenProvider{Issuer: p.Issuer, Audiences: []string{in.ClientID}, Keys: r.providerNeed(at, from, p.CacheDuration)}
	t := &ir.Tokens{Providers: []ir.TokenProvider{provider}}
	r.readClaimRules(field, t, in.ClaimRules)
	return &ir.Enforcer{Login: l, Tokens: t}
}

func (r *reader) readPasswords(in *policies.BasicAuth) *ir.Credentials {
	const field = "spec.basicAuth"
	c := &ir.Credentials{
		Secrets: []ir.SecretRef{r.secret(field+".users", in.Users, ir.UsePasswords)},
		Realm:   cmp.Or(in.Realm, r.Key.Namespace+"/"+r.Key.Name), Headers: []string{"authorization"},
	}
	r.require(in.Realm == "" || plainText.MatchString(in.Realm), field+".realm", "must be plain text without quotation marks")
	if in.ForwardUsernameHeader != "" {
		c.ToHeader = r.identityHeader(field+".forwardUsernameHeader", in.ForwardUsernameHeader)
	}
	return c
}

func (r *reader) readAPIKeys(in *policies.APIKeyAuth, audit bool) *ir.Credentials {
	const field = "spec.apiKeyAuth"
	c := &ir.Credentials{Sanitize: in.Sanitize && !audit} // during an audit, the backend may still check the key itself
	r.require(len(in.CredentialRefs) >= 1 && len(in.CredentialRefs) <= maxSources, field+".credentialRefs", "must have 1 to %d entries", maxSources)
	for i, ref := range in.CredentialRefs {
		c.Secrets = append(c.Secrets, r.secret(index(field+".credentialRefs", i), ref, ir.UseAPIKeys))
	}
	if len(in.ExtractFrom) == 0 {
		c.Headers = []string{"x-api-key"}
	}
	for i, from := range in.ExtractFrom {
		at := index(field+".extractFrom", i)
		r.require(len(from.Headers)+len(from.Params)+len(from.Cookies) > 0, at, "must have headers, params or cookies")
		for j, name := range from.Headers {
			c.Headers = append(c.Headers, r.settableHeader(index(at+".headers", j), name))
		}
		for _, name := range slices.Concat(from.Params, from.Cookies) {
			r.require(plainName.MatchString(name), at, "%.100q is not the name of a parameter or a cookie", name)
		}
		c.Params, c.Cookies = append(c.Params, from.Params...), append(c.Cookies, from.Cookies...)
	}
	r.require(!in.Sanitize || len(c.Cookies) == 0, field+".sanitize", "cannot remove cookies")
	if in.ForwardClientIDHeader != "" {
		c.ToHeader = r.identityHeader(field+".forwardClientIDHeader", in.ForwardClientIDHeader, c.Headers...)
	}
	return c
}
