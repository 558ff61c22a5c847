package message

// Code identifies a message, whatever its words are.
type Code string

// The codes. texts shows their arguments.
const (
	Requests          Code = "requests"
	RequestsOfMany    Code = "requests-of-many-hosts"
	Connections       Code = "connections"
	RequestsElsewhere Code = "requests-elsewhere"
	OnPort            Code = "on-port"
	Share             Code = "share"
	Route             Code = "route"
	OtherRoute        Code = "other-route"
	Forwarded         Code = "forwarded"
	ForwardedInstead  Code = "forwarded-instead"
	Redirected        Code = "redirected"
	RedirectedToHTTPS Code = "redirected-to-https"
	Answered          Code = "answered"
	NoRoute           Code = "no-route"
	NoConnection      Code = "no-connection"
	WithProtection    Code = "with-protection"
	WithoutProtection Code = "without-protection"
	OtherSettings     Code = "other-settings"
	Example           Code = "example"

	TooComplex         Code = "undecided-too-complex"
	UnknownField       Code = "undecided-unknown-field"
	Script             Code = "undecided-script"
	OtherService       Code = "undecided-other-service"
	OtherNormalisation Code = "undecided-normalisation"
	OtherRewrite       Code = "undecided-rewrites"
	OpaqueCondition    Code = "undecided-condition"

	DeadRoute    Code = "dead-route"
	HiddenObject Code = "hidden-object"
	TakenRoute   Code = "taken-route"
)

var texts = map[Code]string{
	Requests:          "{0}{1}",
	RequestsOfMany:    "{0}{1} and on {2|other host}",
	Connections:       "{0} to {1} on port {2}",
	RequestsElsewhere: "requests " + Elsewhere,
	OnPort:            "on port {0}",
	Share:             "{0} % of them",
	Route:             "{0}",
	OtherRoute:        "{0} → {1}",
	Forwarded:         "to {0}",
	ForwardedInstead:  "to {0} in place of {1}",
	Redirected:        "redirected with {0}",
	RedirectedToHTTPS: "redirected to HTTPS",
	Answered:          "answered with {0}",
	NoRoute:           "no route any more",
	NoConnection:      "no connection any more",
	WithProtection:    "with {0}",
	WithoutProtection: "without {0}",
	OtherSettings:     "other {0}",
	Example:           "{0}",

	TooComplex:         "the regular expressions are too complex to compare",
	UnknownField:       "Envoy's setting {0} cannot be compared",
	Script:             "a Lua script may treat them differently",
	OtherService:       "another service decides who is authorised",
	OtherNormalisation: "slashes, ports or underscores are normalised differently",
	OtherRewrite:       "the path is rewritten in another way, perhaps with the same result",
	OpaqueCondition:    "a route looks at a header that Envoy sets, or at the whole query",

	DeadRoute:    "no request can reach its route for {0}",
	HiddenObject: "no request can reach its routes: a more specific listener or Host takes their hostnames",
	TakenRoute:   "no request can reach its route for {0}: they go to {1}",
}
