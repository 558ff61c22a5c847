package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/access"
	"github.com/chancery-dev/chancery/projector/message"
)

// Authenticate returns who makes a request. It tries Config.Authenticators, and then the client's
// certificate.
func (a *API) Authenticate(r *http.Request) (httpapi.Caller, error) {
	for _, authenticate := range a.server.Authenticators {
		if c, err := authenticate(r); !errors.Is(err, access.ErrNoCredentials) {
			return c, err
		}
	}
	id, err := access.Identify(r)
	if err != nil {
		return httpapi.Caller{}, err
	}
	c := access.CallerOf(id)
	c.Until = r.TLS.PeerCertificates[0].NotAfter
	return c, nil
}

// ServeHTTP implements http.Handler.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c, err := a.Authenticate(r)
	if err != nil {
		writeProblem(w, r, http.StatusUnauthorized, message.Of(err))
		return
	}
	a.serve(w, r, c)
}

// As returns a client that calls the API within this process as the given caller, with the caller's
// rights and limits.
func (a *API) As(c httpapi.Caller) *httpapi.Client {
	return httpapi.InProcess(func(w http.ResponseWriter, r *http.Request) { a.serve(w, r, c) })
}

// serve checks that c may use the API at all, puts c in the request's context, and calls the handler. Any path but whoami
// and those that edges fetch needs the right to view some scope, even if it is no operation, like the OpenAPI document.
func (a *API) serve(w http.ResponseWriter, r *http.Request, c httpapi.Caller) {
	fetches := c.May(httpapi.RightFetch) && isContentPath(r.URL.Path)
	if !c.May(httpapi.RightView) && !fetches && r.URL.Path != whoAmIPath {
		writeProblem(w, r, http.StatusForbidden, access.MissingRight(c, httpapi.RightView))
		return
	}
	ctx := access.WithCaller(withMessageForm(r), c)
	if showsServed(r) {
		ctx = a.server.acrossFleets(ctx)
	}
	ctx = access.WithHosts(ctx, a.server.Index)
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
		func(ctx context.Context, _ *struct{}) (*body[httpapi.Caller], error) {
			return &body[httpapi.Caller]{access.CallerIn(ctx)}, nil
		})
}

// policy says which right an operation needs, and whether it can answer for a past moment.
type policy struct {
	right httpapi.Right // "" if signing in is enough
	past  bool          // it can answer as of a moment
}

const policyKey = "policy" // in huma.Operation.Metadata

// policyOf returns the policy of an operation. An operation without a policy needs RightOperate.
func policyOf(op *huma.Operation) policy {
	if p, ok := op.Metadata[policyKey].(policy); ok {
		return p
	}
	return policy{right: httpapi.RightOperate}
}

// allow is middleware that refuses callers without the right that an operation needs.
func (s *server) allow(ctx huma.Context, next func(huma.Context)) {
	need := policyOf(ctx.Operation()).right
	who := access.CallerIn(ctx.Context())
	if need != "" && !who.May(need) {
		s.abort(ctx, httpapi.Problemf(http.StatusForbidden, "%s", access.MissingRight(who, need)))
		return
	}
	if access.SightOf(ctx.Context()).Limited && !slices.Contains(access.TeamOperations, ctx.Operation().OperationID) {
		detail := fmt.Sprintf("%s lacks the right to view all namespaces, which this needs; ask an operator", who.Name)
		s.abort(ctx, httpapi.Problemf(http.StatusForbidden, "%s", detail))
		return
	}
	next(ctx)
}

// isContentPath reports whether a path serves snapshots or resources to edges.
func isContentPath(path string) bool {
	return path == "/v1/target" || strings.HasPrefix(path, "/v1/snapshots/") || strings.HasPrefix(path, "/v1/chunks/")
}
