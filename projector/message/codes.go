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

	GetsHidden       Code = "gets-hidden"
	GetsNothing      Code = "gets-nothing"
	GetsUnknown      Code = "gets-unknown"
	GetsBackends     Code = "gets-backends"
	GetsSomeBackends Code = "gets-some-backends"
	GetsClosed       Code = "gets-closed"
	GetsNotFound     Code = "gets-not-found"
	GetsRedirect     Code = "gets-redirect"
	GetsNoBackend    Code = "gets-no-backend"
	GetsAnswer       Code = "gets-answer"

	CauseWithheld    Code = "cause-withheld"
	CauseHidden      Code = "cause-hidden"
	CauseUpgrade     Code = "cause-upgrade"
	CauseUnexplained Code = "cause-unexplained"
	CauseNoFailure   Code = "cause-no-failure"
	CauseNone        Code = "cause-none"
	CauseByOutcome   Code = "cause-by-outcome"
	CauseByOnset     Code = "cause-by-onset"
	CauseByRecency   Code = "cause-by-recency"

	SeenEffect           Code = "seen-effect"
	SeenWithout          Code = "seen-without"
	SeenLater            Code = "seen-later"
	SeenWaiting          Code = "seen-waiting"
	SeenHeld             Code = "seen-held"
	SeenNoEndpoints      Code = "seen-no-endpoints"
	SeenUnhealthy        Code = "seen-unhealthy"
	SeenConnectFailures  Code = "seen-connect-failures"
	SeenExpired          Code = "seen-expired"
	SeenWrongHost        Code = "seen-wrong-host"
	SeenUpgrade          Code = "seen-upgrade"
	SeenBreakGlass       Code = "seen-break-glass"
	SeenFailing          Code = "seen-failing"
	SeenFailingUnchanged Code = "seen-failing-unchanged"
	SeenFailingChanged   Code = "seen-failing-changed"
	SeenWell             Code = "seen-well"
	SeenFinding          Code = "seen-finding"

	UndoRollback    Code = "undo-rollback"
	UndoRelease     Code = "undo-release"
	UndoSettings    Code = "undo-settings"
	UndoEdit        Code = "undo-edit"
	UndoAskPlatform Code = "undo-ask-platform"
	UndoAskTeam     Code = "undo-ask-team"
	UndoDowngrade   Code = "undo-downgrade"
	UndoUnknown     Code = "undo-unknown"
)

const failingEdge = "edge {0}: the route began to fail at {1}, with r{2} ({3} 5xx and {4} 4xx in {5|request})"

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

	GetsHidden:       "taken by a route " + Elsewhere,
	GetsNothing:      "not served",
	GetsUnknown:      "handled in a way that cannot be predicted",
	GetsBackends:     "forwarded to {0}",
	GetsSomeBackends: "forwarded to {0}, and {1} % fail at the proxy",
	GetsClosed:       "refused a connection",
	GetsNotFound:     "answered 404, without a route",
	GetsRedirect:     "redirected ({0}) to {1}",
	GetsNoBackend:    "failed by the proxy, without a backend",
	GetsAnswer:       "answered {0} by the proxy",

	CauseWithheld:    "the source has a change to this request that is not served",
	CauseHidden:      "no change that you may see touches this request{0}",
	CauseUpgrade:     "the cause is most probably the upgrade of the edges; run their earlier build again",
	CauseUnexplained: "no change explains the failure; {1|change} touched this request{0}",
	CauseNoFailure:   "nothing is seen to fail, and no change is suspected; {1|change} touched this request{0}",
	CauseNone:        "no change touches this request{0}",
	CauseByOutcome:   "the cause is this change",
	CauseByOnset:     "the cause is most probably this change, with which errors began",
	CauseByRecency:   "the last change that could have harmed it is this one; no edge has seen errors begin with it",

	SeenEffect:           "r{0}, at {1}: {2}",
	SeenWithout:          "without the change, the request would now be {0}",
	SeenLater:            "the request was touched by {0|later change} too",
	SeenWaiting:          "with {0} as in the source, the request would be {1}, but that waits to be served; see chancery describe {2}",
	SeenHeld:             "with {0} as in the source, the request would be {1}, but that is kept back by the hold {2}; see chancery hold show {3}",
	SeenNoEndpoints:      "{0} has no ready endpoint, at {1|edge}",
	SeenUnhealthy:        "no endpoint of {0} is healthy, at {1|edge}",
	SeenConnectFailures:  "connections to {0} have failed, at {1|edge}",
	SeenExpired:          "the certificate{0} expired at {1}",
	SeenWrongHost:        "the certificate{0} is not for this host",
	SeenUpgrade:          "the route fails only with the new build {0}, at {1|edge}, and has never answered well with it",
	SeenBreakGlass:       "a break-glass order that the hub has not taken over decides what is served at {0|edge}",
	SeenFailing:          failingEdge,
	SeenFailingUnchanged: failingEdge + "; no change came with that, as it had answered well with the same revision",
	SeenFailingChanged:   failingEdge + "; it last answered well with r{6}",
	SeenWell:             "the route answers well at {0|edge}: {1}",
	SeenFinding:          "{0} has the {1} {2}: {3}",

	UndoRollback: "it can be rolled back",
	UndoRelease:  "it is the hold {0}, which is not rolled back but released",
	UndoSettings: "settings cannot be rolled back; change them back in the Fleet, or in the hub's flags",
	UndoEdit: "{0} cannot be rolled back: such objects say what exists and who may use it, and an old version " +
		"could send requests nowhere or bring back a withdrawn permission; undo the change in the cluster",
	UndoAskPlatform: "the change is another team's, or the platform's; give this URL to your platform team, who can see it and undo it",
	UndoAskTeam:     "{0} is another team's; ask them or an operator to roll it back to r{1}",
	UndoDowngrade:   "an upgrade cannot be rolled back with a hold; run the earlier build of the hub again",
	UndoUnknown:     "going back is not known to end its effect; fix the source, or name the objects and the restore point of a rollback",
}
