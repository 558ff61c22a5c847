package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/internal/pki"
)

// An Authenticator finds out who makes a request, in one way of signing in. It returns
// ErrNoCredentials if the request does not try that way. Any other error refuses the request, and is shown to the client.
type Authenticator func(r *http.Request) (Caller, error)

// forbidden tells a caller which right is missing.
func forbidden(c Caller, r Right) string {
	name := c.Name
	if slices.Contains(pki.Roles, pki.Role(c.Source)) {
		name = "role " + c.Source + " of " + name
	}
	return fmt.Sprintf("%s lacks the right to %s; ask an operator; see chancery whoami", name, r)
}

// identify says who asks, by the certificate. Signing on in another way would give
// an identity with one of the same roles.
func identify(r *http.Request) (pki.Identity, error) {
	if r.TLS == nil {
		return pki.Identity{}, errors.New("you are not signed in; use the certificate in client.yaml of the data directory, or ask an operator for one")
	}
	id, err := pki.PeerOf(*r.TLS)
	if err != nil {
		return id, fmt.Errorf("%w; ask an operator for a new certificate", err)
	}
	return id, nil
}

// Authenticate returns who makes a request. It tries Config.Authenticators, and then the client's
// certificate.
func (a *API) Authenticate(r *http.Request) (Caller, error) {
	for _, authenticate := range a.server.Authenticators {
		if c, err := authenticate(r); !errors.Is(err, ErrNoCredentials) {
			return c, err
		}
	}
	id, err := identify(r)
	if err != nil {
		return Caller{}, err
	}
	c := callerOf(id)
	c.Until = r.TLS.PeerCertificates[0].NotAfter
	return c, nil
}

// ServeHTTP implements http.Handler.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c, err := a.Authenticate(r)
	if err != nil {
		problem(w, http.StatusUnauthorized, err.Error())
		return
	}
	a.serve(w, r, c)
}

// As returns a client that calls the API within this process as the given caller, with the caller's
// rights and limits.
func (a *API) As(c Caller) *Client {
	return inProcess(func(w http.ResponseWriter, r *http.Request) { a.serve(w, r, c) })
}

// serve answers a caller's request. What is not an operation, such as the OpenAPI document, is for
// those who may view anything.
func (a *API) serve(w http.ResponseWriter, r *http.Request, c Caller) {
	fetches := c.May(rightFetch) && content(r.URL.Path)
	if !c.May(rightView) && !fetches && r.URL.Path != whoAmIPath {
		problem(w, http.StatusForbidden, forbidden(c, rightView))
		return
	}
	if slices.Contains(servedPaths, r.URL.Path) {
		c = a.server.acrossFleets(r.Context(), c)
	}
	ctx := a.server.withOwnHosts(withCaller(r.Context(), c))
	if !c.Until.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, c.Until)
		defer cancel()
	}
	a.handler.ServeHTTP(w, r.WithContext(ctx))
}

const whoAmIPath = "/v1/whoami"

func (s *server) registerWhoAmI(api huma.API) {
	huma.Register(api, operation("", "whoami", http.MethodGet, whoAmIPath, "Show who you are and what you may do"),
		func(ctx context.Context, _ *struct{}) (*body[Caller], error) {
			return &body[Caller]{caller(ctx)}, nil
		})
}

// policy says who may use an operation and what it answers about.
type policy struct {
	right Right // "" if signing in is enough
	past  bool  // it can answer as of a moment
}

const policyKey = "policy" // in huma.Operation.Metadata

// policyOf returns the policy of an operation. One without needs rightOperate.
func policyOf(op *huma.Operation) policy {
	if p, ok := op.Metadata[policyKey].(policy); ok {
		return p
	}
	return policy{right: rightOperate}
}

// allow lets through those who have the right that an operation needs.
func (s *server) allow(api huma.API) func(huma.Context, func(huma.Context)) {
	return func(ctx huma.Context, next func(huma.Context)) {
		need := policyOf(ctx.Operation()).right
		who := caller(ctx.Context())
		if need != "" && !who.May(need) {
			_ = huma.WriteErr(api, ctx, http.StatusForbidden, forbidden(who, need)) // the client is gone
			return
		}
		if sightOf(ctx.Context()).limited && !slices.Contains(filtered, ctx.Operation().OperationID) {
			detail := fmt.Sprintf("%s lacks the right to view all namespaces, which this needs; ask an operator", who.Name)
			_ = huma.WriteErr(api, ctx, http.StatusForbidden, detail) // the client is gone
			return
		}
		next(ctx)
	}
}

// content reports whether a path is of what edges fetch.
func content(path string) bool {
	return path == "/v1/target" || strings.HasPrefix(path, "/v1/snapshots/") || strings.HasPrefix(path, "/v1/chunks/")
}
