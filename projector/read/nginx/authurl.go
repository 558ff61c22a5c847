package nginx

import (
	"cmp"
	"errors"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// authURL is an authorisation service.
type authURL struct {
	request  ir.Subrequest // without its upstream; its Host may have variables, and a port
	tls      bool
	redirect string // the value of X-Auth-Request-Redirect
	method   bool   // the method is stated, for which ingress-nginx sends two more headers
}

var (
	authURLFormat = lazyregexp.New(`^[-\w.~/:,?&=$]{1,1000}$`)
	authURLParts  = regexp.MustCompile(`^(https?)://((?:[-\w.:\[\]]|\$(?:host|http_host|best_http_host|namespace|service_name)\b)+)([/?$].*)?$`)
	methodFormat  = regexp.MustCompile(`^(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS)$`)

	// synonyms turns variables of ingress-nginx into ir.RequestVariables.
	synonyms = strings.NewReplacer("$best_http_host", "$http_host", "$pass_access_scheme", "$scheme", "$server_name", "$host", "$query_string", "$args")
)

func (r *reader) readAuthURL() {
	// The ConfigMap has the same settings under other names.
	lookUp, prefix := r.annotation, ""
	if global := r.enabled("enable-global-auth", true); r.annotation("auth-url") == "" {
		lookUp, prefix = func(name string) string { return strings.TrimSpace(r.controller.config["global-"+name]) }, "global-"
		if !global || lookUp("auth-url") == "" {
			return
		}
	}
	text := lookUp("auth-url")
	if prefix == "" && r.controller.validates && !authURLFormat.MatchString(text) {
		r.drop("auth-url", skipValidation)
		return
	}
	parts := authURLParts.FindStringSubmatch(text)
	if parts == nil {
		r.fault(prefix+"auth-url", "it is not a URL such as http://auth.team.svc.cluster.local/verify", "correct it")
		return
	}
	checkURL := func(name, text string) string {
		text = synonyms.Replace(text)
		unknown := func(name string) bool { return !slices.Contains(ir.RequestVariables, name[1:]) }
		if text != "" && !unchecked.MatchString(text) || strings.Contains(text, "${") || slices.ContainsFunc(variable.FindAllString(text, -1), unknown) {
			r.fault(prefix+name, "it has a character or a variable that is not supported", "use only $"+strings.Join(ir.RequestVariables, ", $"))
		}
		return text
	}
	a := &authURL{tls: parts[1] == "https", method: lookUp("auth-method") != "", redirect: requestURI}
	a.request = ir.Subrequest{Method: cmp.Or(lookUp("auth-method"), "GET"), Host: parts[2], Path: checkURL("auth-url", parts[3])}
	if !strings.HasPrefix(a.request.Path, "/") && !strings.HasPrefix(a.request.Path, "$request_uri") {
		a.request.Path = "/" + a.request.Path
	}
	if !methodFormat.MatchString(a.request.Method) {
		r.fault(prefix+"auth-method", "it is not a method such as GET", "correct it")
	}
	if signIn := lookUp("auth-signin"); signIn != "" {
		a.request.SignIn = checkURL("auth-signin", withReturnURL(signIn, cmp.Or(lookUp("auth-signin-redirect-param"), "rd")))
	}
	if redirect := lookUp("auth-request-redirect"); redirect != "" {
		a.redirect = headerFormats.Replace(checkURL("auth-request-redirect", redirect))
		if strings.Contains(a.redirect, "$") {
			r.fault(prefix+"auth-request-redirect", "it has a variable that is not supported", "use only $scheme, $host, $http_host and $request_uri")
		}
	}
	for _, name := range list(strings.ToLower(lookUp("auth-response-headers"))) {
		if !plainName.MatchString(name) || ir.ControlsProxy(name) {
			r.fault(prefix+"auth-response-headers", strconv.Quote(name)+" is not a header that a service may set", "remove it from the list")
		}
		a.request.ToBackend = append(a.request.ToBackend, name)
	}
	a.request.AlwaysSetCookie, _ = strconv.ParseBool(lookUp("auth-always-set-cookie"))
	r.auth = a
}

// headerFormats turns a text with variables into the format of a header.
var headerFormats = strings.NewReplacer(
	"%", "%%", "$scheme", "%REQ(X-FORWARDED-PROTO)%", "$http_host", requestHost, "$host", requestHost, "$request_uri", requestURI,
)

// withReturnURL returns the URL of a page for signing in, with a parameter that leads back unless it has one.
func withReturnURL(signIn, parameter string) string {
	_, text, hasQuery := strings.Cut(signIn, "?")
	if query, _ := url.ParseQuery(text); query.Get(parameter) != "" {
		return signIn
	}
	separator := "?"
	if hasQuery {
		separator = "&"
	}
	return signIn + separator + parameter + "=$scheme://$http_host$escaped_request_uri"
}

// subrequest returns the check of the authorisation service at a place, and the warnings about that service. It fills in
// the backend that the check asks.
func (s *Settings) subrequest(w routing.World, at Place, service *routing.Backend) (*ir.Enforcer, []projector.Finding, error) {
	a, request := s.auth, s.auth.request
	// The service gets the client's headers, so each of clientHeaderNames has to be overwritten.
	if at.Clients != nil && at.Clients.Optional {
		return nil, nil, errors.New("with optional client certificates, a client could name any certificate to the service of auth-url; require them")
	}
	var identity []ir.HeaderValue
	if at.Clients != nil {
		identity = clientHeaders(&routing.ClientCheck{PassCertificate: true})
	}
	authority := at.expand(strings.ReplaceAll(synonyms.Replace(request.Host), "$http_host", "$host"), s)
	host, portText, err := routing.ParseHostname(authority)
	usualPort := "80"
	if a.tls {
		usualPort = "443"
	}
	port, badPort := strconv.ParseUint(cmp.Or(portText, usualPort), 10, 16)
	if err != nil || badPort != nil || port == 0 || strings.Contains(authority, "$") {
		return nil, nil, errors.New("auth-url needs a hostname and a valid port; $host stands only for the exact hostname of a rule")
	}

	service.Upstream = ir.Upstream{Connect: s.Backend.Connect, DNS: &ir.DNS{V4: true}}
	to := routing.Destination{Host: host, Port: uint32(port), From: s.key.Namespace, Text: host, Path: "metadata.annotations[" + Prefix + "auth-url]"}
	// nginx uses no search domains, so example.com is no Service.
	to.External = !routing.InCluster(host, w.Settings().ClusterDomain)
	if a.tls { // as in nginx, the certificate is not verified
		service.Upstream.TLS, to.Tag = &ir.ClientTLS{SNI: host}, "auth"
	}
	found, ok := service.Resolve(w, to)
	if !ok {
		i := slices.IndexFunc(found, func(f projector.Finding) bool { return f.Severity == projector.Error })
		return nil, nil, errors.New("auth-url: " + found[max(i, 0)].Message.String())
	}
	for i := range found {
		found[i].WaitsFor = "" // a new protection must not wait while its paths are open
	}
	service.AssignOwner(w, host, s.key.Namespace)

	request.Upstream, request.Host = service.Upstream.Name, host
	request.Headers = slices.Concat(s.controller.addressHeaders(), identity, []ir.HeaderValue{
		{Name: "x-original-url", Value: headerFormats.Replace("$scheme://$http_host$request_uri")},
		{Name: "x-original-method", Value: "%REQ(:METHOD)%"},
		{Name: "x-auth-request-redirect", Value: a.redirect},
		{Name: "x-sent-from", Value: "nginx-ingress-controller"},
	})
	if a.method {
		request.Headers = append(request.Headers,
			ir.HeaderValue{Name: "x-original-uri", Value: requestURI}, ir.HeaderValue{Name: "x-scheme", Value: "%REQ(X-FORWARDED-PROTO)%"})
	}
	return &ir.Enforcer{Subrequest: &request}, found, nil
}
