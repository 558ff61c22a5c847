package projector

import "slices"

// CodeInfo explains a kind of finding.
type CodeInfo struct {
	Code   Code
	Title  string // what is wrong, in a few words
	Remedy string // what to do about it
}

// The codes of findings. CHY0 is about an object itself, CHY1 about what it refers to, CHY2 about
// hosts and listeners, CHY3 about routes, and CHY4 about services that every request passes,
// and about Gateway API.
const (
	CodeMalformed        Code = "CHY0001"
	CodeInvalid          Code = "CHY0002"
	CodeField            Code = "CHY0003"
	CodeRefused          Code = "CHY0004"
	CodeTooLarge         Code = "CHY0005"
	CodeInternal         Code = "CHY0006"
	CodeNoEffect         Code = "CHY0007"
	CodeNotServed        Code = "CHY0008"
	CodeLastGood         Code = "CHY0009"
	CodeHeld             Code = "CHY0010"
	CodeLimit            Code = "CHY0011"
	CodeDuplicate        Code = "CHY0012"
	CodeAnnotation       Code = "CHY0013"
	CodeQuirk            Code = "CHY0014"
	CodeKind             Code = "CHY0015"
	CodeForeign          Code = "CHY0016"
	CodeDeleted          Code = "CHY0017"
	CodeQuota            Code = "CHY0019"
	CodeBudget           Code = "CHY0020"
	CodeAllowance        Code = "CHY0021"
	CodeThrottled        Code = "CHY0023"
	CodeSuperseded       Code = "CHY0024"
	CodeFleetDeleted     Code = "CHY0025"
	CodeNotShared        Code = "CHY0026"
	CodeLiteralPath      Code = "CHY0027"
	CodeUnlikeEmissary   Code = "CHY0028"
	CodeSamePath         Code = "CHY0029"
	CodeNginxSettings    Code = "CHY0030"
	CodeNotInForce       Code = "CHY0031"
	CodeFailOpen         Code = "CHY0032"
	CodeExperimental     Code = "CHY0033"
	CodeNoService        Code = "CHY1001"
	CodeServiceName      Code = "CHY1002"
	CodeNoSecret         Code = "CHY1003"
	CodeBadSecret        Code = "CHY1004"
	CodeNoContext        Code = "CHY1005"
	CodeNoResolver       Code = "CHY1006"
	CodeResolver         Code = "CHY1007"
	CodeNoPort           Code = "CHY1008"
	CodeSecretGone       Code = "CHY1009"
	CodeNotGranted       Code = "CHY1010"
	CodeAddress          Code = "CHY1011"
	CodeSecretRefused    Code = "CHY1012"
	CodeEndpointsRefused Code = "CHY1013"
	CodeAnchors          Code = "CHY1014"
	CodeNoHost           Code = "CHY2001"
	CodeNoListener       Code = "CHY2002"
	CodeSameHost         Code = "CHY2003"
	CodeHostTaken        Code = "CHY2004"
	CodeSamePort         Code = "CHY2005"
	CodeIdle             Code = "CHY2006"
	CodeHostTLS          Code = "CHY2007"
	CodeSelector         Code = "CHY2009"
	CodeHostname         Code = "CHY2010"
	CodeNoCertificate    Code = "CHY2011"
	CodePortShared       Code = "CHY2012"
	CodePlatform         Code = "CHY2013"
	CodeCostly           Code = "CHY2014"
	CodeUnproved         Code = "CHY2015"
	CodeUnusedContext    Code = "CHY2016"
	CodeClosed           Code = "CHY2019"
	CodeUnclaimed        Code = "CHY2020"
	CodeGroup            Code = "CHY3001"
	CodeWeights          Code = "CHY3002"
	CodeRedirect         Code = "CHY3003"
	CodeShadowed         Code = "CHY3004"
	CodeRegex            Code = "CHY3005"
	CodeSameRoute        Code = "CHY3006"
	CodeShared           Code = "CHY3007"
	CodeRefined          Code = "CHY3008"
	CodeSpread           Code = "CHY3009"
	CodeSlowCheck        Code = "CHY3010"
	CodeLoop             Code = "CHY3011"
	CodeFailClosed       Code = "CHY4001"
	CodeProtection       Code = "CHY4002"
	CodeNotAccepted      Code = "CHY4003"
	CodeNotAttached      Code = "CHY4004"
	CodeRuleClosed       Code = "CHY4005"
	CodeBackendRef       Code = "CHY4006"
	CodeUnprotected      Code = "CHY4007"
	CodeForeignPolicy    Code = "CHY4010"
	CodeNoTarget         Code = "CHY4011"
	CodeOverridden       Code = "CHY4012"
)

// Codes lists all codes, in order.
var Codes = []CodeInfo{
	{CodeMalformed, "the object cannot be read", "correct the document"},
	{CodeInvalid, "a field is invalid", "correct the field named by the path"},
	{CodeField, "a field does not match the schema", "correct or remove the field; it has no effect as it is"},
	{CodeRefused, "Envoy refused this version of the object", "correct the problem in Envoy's message"},
	{CodeTooLarge, "the object is too large to be recorded", "split the object"},
	{CodeInternal, "the compiler failed on this object", "report it with the object; the others are served"},
	{CodeNoEffect, "a field has no effect", "use the setting that the message names, or remove the field"},
	{CodeNotServed, "this version does not support this yet", "see the documentation for what is served"},
	{CodeLastGood, "the last good version is served in its place", "correct the object; the new version is served as soon as it is valid"},
	{CodeHeld, "a hold serves another version", "correct the object or, if the change is intended, release its hold"},
	{CodeLimit, "the object exceeds a limit", "split the object"},
	{CodeDuplicate, "two resources have one name", "remove or rename one of the two"},
	{CodeAnnotation, "an annotation's document is not a resource", "correct the document in the annotation"},
	{CodeQuirk, "Emissary behaves unexpectedly here, and so does Chancery", "write it as the message suggests"},
	{CodeKind, "this kind or API group is not read", "use the replacement that the message names"},
	{CodeForeign, "an annotation is for another ingress controller", "do what the message says, then remove the annotation"},
	{CodeDeleted, "the object was deleted and is served until that is approved", "create the object again to keep it, or have an operator approve its deletion"},
	{CodeQuota, "the namespace has used up its quota", "delete other objects, or have the operator raise --namespace-quota"},
	{CodeBudget, "the namespace's endpoints cost more than its budget", "use fewer health checks or upstreams, or have the operator raise --namespace-budget"},
	{CodeAllowance, "the namespace's requests in flight are limited by its budget", "have the operator raise --namespace-budget"},
	{CodeThrottled, "the namespace has or changes more objects than its share allows", "delete some, find what rewrites them, or have the operator raise --namespace-share"},
	{CodeSuperseded, "a newer copy in another cluster gets its requests", "apply the same manifest in all clusters"},
	{CodeFleetDeleted, "the Fleet was deleted, and stays in force until that is approved", "create the Fleet again to keep it, or have an operator approve its deletion, which resets the fleet"},
	{CodeNotShared, "another cluster has the same object, and its namespace is not shared", "add the namespace to the Fleet's sharedNamespaces"},
	{CodeLiteralPath, "the path of an Ingress looks like a pattern, and is compared as it is written", "write a plain path, or use an HTTPRoute with a RegularExpression match"},
	{CodeUnlikeEmissary, "Emissary served this Ingress differently", "check the difference, then use the ingress class chancery"},
	{CodeSamePath, "two paths of Ingresses have the same host, path and type", "remove one of the two"},
	{CodeNginxSettings, "a setting of ingress-nginx is not supported", "use the resource that the message names, then remove the flag or key"},
	{CodeNotInForce, "a protection is not in force", "correct or remove it; until then its last good version serves, or its requests are refused"},
	{CodeFailOpen, "requests are served without a protection", "correct or remove it, then start without --fail-open"},
	{CodeExperimental, "a field needs the experimental channel of Gateway API", "install the definitions of that channel, or remove the field"},
	{CodeNoService, "no such Service", "create the Service or correct the name"},
	{CodeServiceName, "a service name cannot be read", "write [scheme://]host[:port]"},
	{CodeNoSecret, "no such Secret", "create the Secret or correct the reference"},
	{CodeBadSecret, "a Secret cannot be used", "correct the Secret's tls.crt and tls.key"},
	{CodeNoContext, "no such TLSContext", "create the TLSContext or correct the name"},
	{CodeNoResolver, "no such resolver", "create the resolver or correct the name"},
	{CodeResolver, "the resolver cannot do this", "use a KubernetesEndpointResolver"},
	{CodeNoPort, "the Service has no such port", "name a port that the Service has"},
	{CodeSecretGone, "the Secret was deleted; its last good version is served for 24 hours", "create the Secret again or remove the reference"},
	{CodeNotGranted, "the Secret or the Service belongs to another team", "have that team apply the ReferenceGrant in the message"},
	{CodeAddress, "an upstream's address is local to Envoy", "use another address, or have the operator allow it with --allow-upstream"},
	{CodeSecretRefused, "an edge cannot use a Secret, or the keys of a provider", "correct the Secret or the provider; edges use it at once"},
	{CodeEndpointsRefused, "Envoy refused the endpoints of a Service", "correct the problem in Envoy's message"},
	{CodeAnchors, "a ConfigMap with certificate authorities is missing or has none", "put the certificates, in PEM, into its key ca.crt"},
	{CodeNoHost, "no Host covers the Mapping", "give the Mapping a hostname that a Host covers, or the labels of a Host's mappingSelector"},
	{CodeNoListener, "no Listener covers the object", "create a Listener whose hostBinding covers it"},
	{CodeSameHost, "two Hosts have one hostname", "merge the two Hosts"},
	{CodeHostTaken, "a hostname, path or port belongs to someone else", "use another one, or agree with the owner"},
	{CodeSamePort, "two Listeners have one port", "remove one of the two"},
	{CodeIdle, "the Listener has nothing to serve", "create a Host that its hostBinding covers"},
	{CodeHostTLS, "the TLS settings of a hostname cannot be used", "correct the certificate or the TLS settings that the message names"},
	{CodeSelector, "a selector is not supported", "use matchLabels"},
	{CodeHostname, "a hostname cannot be served", "use a name, *.suffix or *"},
	{CodeNoCertificate, "nothing terminates TLS for the TCPMapping's host", "create a Host with a tlsSecret that covers it, or a TLSContext that lists it in hosts"},
	{CodePortShared, "HTTP and TCP want the same connections of a port", "use another port, or another host"},
	{CodePlatform, "a resource applies to all namespaces and is not in a platform namespace", "create it in a platform namespace, or name its namespace with --platform-namespace"},
	{CodeCostly, "hostnames with wildcards make changes expensive for Envoys", "prefer exact hostnames for what changes often"},
	{CodeUnproved, "Envoy accepted a hostname, but does not answer for it", "make the TLS versions, cipher suites and curves fit the certificate"},
	{CodeUnusedContext, "a TLSContext requires client certificates, but the Host of its hostname does not", "name the TLSContext in the Host's tlsContext"},
	{CodeClosed, "requests are refused, because a protection is not in force", "see the other findings of the object that asks for it"},
	{CodeUnclaimed, "other hostnames have HostClaims, and this one has none", "check its spelling, or ask the platform team for a HostClaim"},
	{CodeGroup, "the Mapping conflicts with its group", "make the Mappings of one match agree, or give them different matches"},
	{CodeWeights, "the weights of a group do not add up", "keep the sum of the weights at 100 or below"},
	{CodeRedirect, "redirect and shadow settings conflict", "keep one of them"},
	{CodeShadowed, "the route can never be reached", "change the match, or remove one of the two routes"},
	{CodeRegex, "a regular expression is invalid", "correct the expression; the syntax is RE2's"},
	{CodeSameRoute, "several Mappings share one match", "traffic is split between them; remove one if that is not intended"},
	{CodeShared, "a field of one Mapping applies to all Mappings with the same match", "set the same value on all of them, or give them different matches"},
	{CodeRefined, "one team's route takes requests from another's", "have the platform team apply the HostClaim in the message"},
	{CodeSpread, "Mappings for many hostnames have too many routes on many Hosts", "give the Mappings exact hostnames, use one Host with a wildcard for many, or raise --max-routes"},
	{CodeSlowCheck, "the timeout of a health check is shortened", "set a shorter timeout"},
	{CodeLoop, "the header that ends loops cannot be changed", "leave CDN-Loop as it is"},
	{CodeFailClosed, "a broken service makes every request fail", "correct the service; requests are answered 500 until then"},
	{CodeProtection, "a protection of the cluster cannot be kept on a shared port", "give the clusters ports of their own, or the same AuthService and address lists"},
	{CodeNotAccepted, "a GatewayClass, a Gateway, a listener or a BackendTLSPolicy is not accepted", "correct or remove the field named by the path"},
	{CodeNotAttached, "the parent does not take the route or the ListenerSet", "correct the parentRef or the hostnames, or have the Gateway's owner allow it"},
	{CodeRuleClosed, "a rule asks for something that is invalid or not supported, and refuses its traffic", "correct or remove the field named by the path"},
	{CodeBackendRef, "a backend cannot be used", "name a Service or a ServiceImport; one that takes TLS needs a valid BackendTLSPolicy"},
	{CodeUnprotected, "requests to a Gateway do not pass a protection", "list it in the annotation chancery.dev/platform, or have the backends verify their clients"},
	{CodeForeignPolicy, "a policy of another implementation is not enforced", "write one of Chancery's that replaces it, or name it in the annotation chancery.dev/ignore-policies"},
	{CodeNoTarget, "the target of a policy does not exist", "create the target, or correct the reference"},
	{CodeOverridden, "an older policy has the same setting for the same target", "remove the setting from one of the two"},
}

// Info returns the title and the remedy of the code. They are "" if the code is unknown.
func (c Code) Info() CodeInfo {
	if i := slices.IndexFunc(Codes, func(info CodeInfo) bool { return info.Code == c }); i >= 0 {
		return Codes[i]
	}
	return CodeInfo{Code: c}
}

// Advises reports whether the messages of the code say what to do, so that its general remedy would repeat them.
func (c Code) Advises() bool { return slices.Contains(advising, c) }

var advising = []Code{
	CodeTooLarge, CodeInternal, CodeDuplicate, CodeQuirk, CodeKind, CodeBudget, CodeAllowance, CodeSuperseded, CodeNotShared,
	CodeNoService, CodeNoSecret, CodeNoResolver, CodeResolver, CodeNoPort, CodeSecretGone, CodeNotGranted, CodeAddress,
	CodeNoHost, CodeNoListener, CodeSameHost, CodeHostTaken, CodeIdle, CodeSelector, CodeUnusedContext, CodeUnclaimed,
	CodeGroup, CodeShadowed, CodeRefined, CodeSlowCheck, CodeProtection, CodeForeignPolicy, CodeNoTarget, CodeOverridden,
}
