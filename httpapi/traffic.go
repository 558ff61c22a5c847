package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/projector/write/envoy"
)

// Counts counts the answers that clients got in about a minute. For TCP it counts connections.
type Counts struct {
	Requests uint64 `json:"requests"`
	// ClientErrors counts 4xx, and ServerErrors 5xx and requests that ended without an answer.
	ClientErrors uint64                  `json:"clientErrors"`
	ServerErrors uint64                  `json:"serverErrors"`
	Slower       [len(SlowBounds)]uint64 `json:"slower,omitzero" doc:"successes that took at least 150, 500 and 1500 ms"`
}

// SlowBounds are the durations by which Counts counts slow answers. Envoy measures no others.
var SlowBounds = envoy.SlowBounds

// Successes returns the number of requests without an error.
func (c Counts) Successes() uint64 {
	return c.Requests - min(c.Requests, c.ClientErrors+c.ServerErrors)
}

// BoundsExceeded returns how many of SlowBounds the 95th percentile of the successes' durations has reached.
func (c Counts) BoundsExceeded() (n int) {
	for n < len(c.Slower) && 20*c.Slower[n] > c.Successes() {
		n++
	}
	return n
}

// Latency returns the 95th percentile of the successes' durations as far as it is known, such as "<150ms". It is ""
// without a success.
func (c Counts) Latency() string {
	switch n := c.BoundsExceeded(); {
	case c.Successes() == 0:
		return ""
	case n == len(SlowBounds):
		return ">" + SlowBounds[n-1].String()
	default:
		return "<" + SlowBounds[n].String()
	}
}

// RouteTrouble says since when a route has failed, or has been slower than usual.
type RouteTrouble struct {
	FailingSince time.Time `json:"failingSince,omitzero" doc:"absent unless 5 % of its requests or more get a 5xx or no answer"`
	SlowSince    time.Time `json:"slowSince,omitzero" doc:"absent unless most of its answers take longer than nearly all used to"`
	SlowMillis   int64     `json:"slowMillis,omitempty" doc:"the time that those answers exceed"`
}

// Diagnosis says why a route fails, or would.
type Diagnosis struct {
	Backends []Trouble `json:"backends,omitempty" doc:"those of its backends that have no pod that can answer"`
	Policies []Trouble `json:"policies,omitempty" doc:"those of its policies for which edges lack the keys; no change is suspected then"`
	Cause    *Cause    `json:"cause,omitempty" doc:"the change that a blame of one of its requests suspects, if it fails or has slowed down"`
	// Cleared is false if the search was not possible, or took too long.
	Cleared bool `json:"cleared,omitempty" doc:"that blame suspects no change"`
}

// MaxDiagnosed is the number of routes at the top of a page that get a Diagnosis.
const MaxDiagnosed = 5

// Symptom returns what the clients of a route suffer, and since when. It returns "" for a route without trouble.
func (r Route) Symptom() (text string, since time.Time) {
	switch t := r.Trouble; {
	case t == nil || r.Traffic == nil:
		return "", since
	case !t.FailingSince.IsZero():
		return fmt.Sprintf("%d of %d requests failed in the last minute", r.Traffic.ServerErrors, r.Traffic.Requests), t.FailingSince
	default:
		return fmt.Sprintf("most answers take over %d ms, which few did before", t.SlowMillis), t.SlowSince
	}
}

// Targets names where a route leads: each Service once, with its share unless that is all; or else what the proxy does.
func (r Route) Targets() (targets []string) {
	if len(r.Backends) == 0 {
		return []string{fmt.Sprintf("(%s %d)", r.Action, r.Status)}
	}
	shares := map[string]float64{} // the copies of a route in several clusters have an upstream each
	for _, b := range r.Backends {
		name := cmp.Or(b.Service, b.Upstream)
		if _, known := shares[name]; !known {
			targets = append(targets, name)
		}
		shares[name] += b.Share
	}
	for i, name := range targets {
		if share := fmt.Sprintf("%.3g", shares[name]); share != "100" {
			targets[i] += " (" + share + "%)"
		}
	}
	return targets
}

// ExampleURL returns a URL that a route takes, or "" if none is obvious.
func (r Route) ExampleURL() string {
	if !slices.Contains([]string{"prefix", "exact", "element"}, r.PathType) || len(r.Conditions) > 0 {
		return ""
	}
	scheme := "http://"
	if slices.ContainsFunc(r.Protections, func(p Protection) bool { return p.Type == "tls" }) {
		scheme = "https://"
	}
	host := strings.Replace(r.Host, "*", "example", 1)
	if r.Port != 0 && !strings.Contains(host, ":") {
		host = fmt.Sprintf("%s:%d", host, r.Port)
	}
	return scheme + host + r.Path
}

// TroubledRoutes returns the first of the caller's routes that fail or have slowed down, each with its diagnosis. Those with
// the most errors come first. fleet and namespace may be "" for all.
func (c *Client) TroubledRoutes(ctx context.Context, fleet, namespace string) (List[Route], error) {
	return c.Routes(ctx, queryOf(
		"fleet", fleet, "namespace", namespace, "state", "failing", "sort", "errors", "diagnose", "true", "limit", fmt.Sprint(MaxDiagnosed),
	))
}

// Traffic is a page of the answers that a fleet's clients got in about the last minute, in the order of the routes' names.
type Traffic struct {
	List[RouteTraffic]
	Fleet string `json:"fleet"`
	// Edges is the number of edges whose counts are included.
	Edges int `json:"edges"`
	// Incomplete means that an edge had too many routes with requests, and left out the quiet ones of large namespaces.
	Incomplete bool `json:"incomplete,omitempty"`
}

// RouteTraffic counts the answers of one route.
type RouteTraffic struct {
	// Route is the route's name, as explain shows it. It is "" for the requests that had no route.
	Route     string `json:"route"`
	Cluster   string `json:"cluster,omitempty"`
	Namespace string `json:"namespace,omitempty"`
	Counts
}

// Plus returns the sum of two counts.
func (c Counts) Plus(d Counts) Counts {
	c.Requests, c.ClientErrors, c.ServerErrors = c.Requests+d.Requests, c.ClientErrors+d.ClientErrors, c.ServerErrors+d.ServerErrors
	for i, n := range d.Slower {
		c.Slower[i] += n
	}
	return c
}

// Series has the answers of the last minutes or hours, as far as the replica that answers has seen them.
type Series struct {
	StepSeconds int       `json:"stepSeconds" doc:"time between two points; a step in which no edge reported has none"`
	Points      []Point   `json:"points" doc:"oldest first"`
	Now         time.Time `json:"now"`
}

// Point counts the answers of about the minute before a time.
type Point struct {
	At time.Time `json:"at"`
	Counts
}

// Has reports whether a namespace of a cluster is in the scope.
func (p ScopeParam) Has(s decision.Scope) bool {
	return (p.Cluster == "" || p.Cluster == string(s.Cluster)) && (p.Namespace == "" || p.Namespace == s.Namespace)
}

// Series returns the answers over time.
func (c *Client) Series(ctx context.Context, q url.Values) (Series, error) {
	var out Series
	err := c.Get(ctx, "/v1/traffic/series", q, &out)
	return out, err
}
