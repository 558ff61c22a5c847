package httpapi

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
)

// Right is what an operation requires of its caller.
type Right string

// The rights. Each includes those before it; see Grants.Add.
const (
	rightFetch   Right = "fetch"   // read the snapshots that edges serve
	rightView    Right = "view"    // read objects and their history
	rightHold    Right = "hold"    // roll back and freeze objects
	rightOperate Right = "operate" // everything else
)

// The rights that a person can be granted.
const (
	RightView    = rightView
	RightHold    = rightHold
	RightOperate = rightOperate
)

// Grants has the scopes in which somebody has each right. The zero Scope means everywhere. A right
// without scopes is not granted.
type Grants map[Right][]federation.Scope

// Everywhere is the scope of all clusters and namespaces.
var Everywhere = federation.Scope{}

// Add grants a right in some scopes, together with the rights that it includes: who may operate may
// hold, and who may hold may view. The right to operate counts only if it is granted Everywhere.
func (g Grants) Add(r Right, scopes ...federation.Scope) Grants {
	for _, scope := range scopes {
		switch {
		case r == rightOperate && scope != Everywhere:
			g.Add(rightHold, scope)
			continue
		case r == rightOperate:
			g.Add(rightHold, scope)
		case r == rightHold:
			g.Add(rightView, scope)
		case r == rightView && scope == Everywhere:
			g.Add(rightFetch, scope)
		}
		switch {
		case slices.Contains(g[r], Everywhere), slices.Contains(g[r], scope):
		case scope == Everywhere:
			g[r] = []federation.Scope{Everywhere}
		default:
			g[r] = append(g[r], scope)
		}
	}
	return g
}

// Caller is who makes a request, however they signed in.
type Caller struct {
	Name string `json:"name" doc:"as history records it"`
	// Source is recorded beside the name: a certificate's role, "oidc" or "kubernetes:CLUSTER".
	Source string    `json:"source" doc:"how the caller signed in: the role of a certificate, oidc or kubernetes:CLUSTER"`
	Grants Grants    `json:"grants" doc:"the scopes of each right (fetch, view, hold, operate); an empty scope means everywhere"`
	Until  time.Time `json:"until,omitzero" doc:"when the credentials expire; streams end then"`

	ownGrants Grants // before acrossFleets, or nil
}

// May reports whether the caller has a right in any scope.
func (c Caller) May(r Right) bool { return len(c.Grants[r]) > 0 }

// MayEverywhere reports whether the caller has a right without limits.
func (c Caller) MayEverywhere(r Right) bool { return slices.Contains(c.Grants[r], Everywhere) }

// MayIn reports whether the caller has a right in all of a scope.
func (c Caller) MayIn(r Right, s federation.Scope) bool {
	return c.May(r) && federation.Within(c.Grants[r]).Covers(s)
}

// within returns the limits of a right that the caller has. Nil means that there are none.
func (c Caller) within(r Right) federation.Within {
	if c.MayEverywhere(r) {
		return nil
	}
	return c.Grants[r]
}

// actor returns the caller as decisions record it.
func (c Caller) actor() ledger.Actor { return ledger.Actor{Name: c.Name, Source: c.Source} }

// callerOf returns the caller that a certificate's identity stands for.
func callerOf(id pki.Identity) Caller {
	scopes := []federation.Scope{Everywhere}
	if id.Namespaces != "" {
		scopes = Scopes(id.Namespaces)
	}
	c := Caller{Name: id.Name, Source: string(id.Role), Grants: Grants{}}
	switch id.Role {
	case pki.Operator:
		c.Grants.Add(rightOperate, Everywhere)
	case pki.Holder:
		c.Grants.Add(rightHold, scopes...)
	case pki.Viewer:
		c.Grants.Add(rightView, scopes...)
	case pki.Edge, pki.Hub:
		c.Grants.Add(rightFetch, Everywhere)
	case pki.Collector, pki.Envoy, pki.NATS:
	}
	return c
}

// Scopes returns a list of namespaces as scopes.
func Scopes(namespaces pki.Namespaces) []federation.Scope {
	var out []federation.Scope
	for _, n := range namespaces.All() {
		out = append(out, federation.Scope{Cluster: ledger.ClusterName(n.Cluster), Namespace: n.Name})
	}
	return out
}

// ErrNoCredentials means that a request has no credentials of the kind that an Authenticator checks.
var ErrNoCredentials = errors.New("no credentials")

type callerKey struct{}

func withCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// caller returns who makes the request. Outside a request, that is somebody without rights.
func caller(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}

// WhoAmI returns the caller as the API sees it.
func (c *Client) WhoAmI(ctx context.Context) (out Caller, err error) {
	return out, c.Get(ctx, "/v1/whoami", nil, &out)
}
