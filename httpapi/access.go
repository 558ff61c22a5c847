package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
)

// right is what an operation needs, and a role gives.
type right string

// The rights.
const (
	rightFetch   right = "fetch"   // what is named by its content
	rightView    right = "view"    // everything that there is to see
	rightHold    right = "hold"    // holds in namespaces; which, the hub asks command.Request.Within
	rightOperate right = "operate" // everything else
)

// rights are what each role gives. Other roles have no business here.
var rights = map[pki.Role][]right{
	pki.Operator: {rightFetch, rightView, rightHold, rightOperate},
	pki.Holder:   {rightFetch, rightView, rightHold},
	pki.Viewer:   {rightFetch, rightView},
	pki.Edge:     {rightFetch},
	pki.Hub:      {rightFetch},
}

// may reports whether somebody has a right.
func may(id pki.Identity, r right) bool { return slices.Contains(rights[id.Role], r) }

// forbidden says to somebody what is missing, and how to get it.
func forbidden(id pki.Identity, r right) string {
	out := fmt.Sprintf("role %s of %s lacks the right to %s", id.Role, id.Name, r)
	switch r {
	case rightHold:
		return out + "; ask an operator, or get a certificate from: chancery pki issue --role holder --namespaces CLUSTER/NAMESPACE"
	case rightView:
		return out + "; ask an operator for a certificate from: chancery pki issue --role viewer"
	case rightFetch, rightOperate:
	}
	return out + "; ask an operator, or get a certificate from: chancery pki issue --role operator"
}

// identify says who asks, by the certificate. Signing on in another way would give
// an identity with one of the same roles.
func identify(r *http.Request) (pki.Identity, error) {
	if r.TLS == nil {
		return pki.Identity{}, fmt.Errorf("the API requires mutual TLS; use the certificate in client.yaml of the data directory, or one from: %s", issueAny)
	}
	id, err := pki.PeerOf(*r.TLS)
	if err != nil {
		return id, fmt.Errorf("%w; issue a certificate with: %s", err, issueAny)
	}
	return id, nil
}

const issueAny = "chancery pki issue --role operator|holder|viewer"

type peerKey struct{}

func withPeer(ctx context.Context, id pki.Identity) context.Context {
	return context.WithValue(ctx, peerKey{}, id)
}

func peer(ctx context.Context) pki.Identity {
	id, _ := ctx.Value(peerKey{}).(pki.Identity)
	return id
}

// actorOf names somebody as decisions do.
func actorOf(id pki.Identity) ledger.Actor {
	return ledger.Actor{Name: id.Name, Source: string(id.Role)}
}

// withinOf returns the parts that somebody speaks for.
func withinOf(id pki.Identity) federation.Within {
	var out federation.Within
	for _, n := range id.Namespaces.All() {
		out = append(out, federation.Scope{Cluster: ledger.ClusterName(n.Cluster), Namespace: n.Name})
	}
	return out
}

// authorize finds out who asks. What is no operation, such as the OpenAPI
// document, is for those who may view.
func (s *server) authorize(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, err := identify(r)
		switch {
		case err != nil:
			problem(w, http.StatusUnauthorized, err.Error())
		case !may(id, rightView) && (!may(id, rightFetch) || !content(r.URL.Path)):
			problem(w, http.StatusForbidden, forbidden(id, rightView))
		default:
			next.ServeHTTP(w, r.WithContext(withPeer(r.Context(), id)))
		}
	})
}

// policy says who may use an operation and what it answers about.
type policy struct {
	right right
	past  bool // it can answer as of a moment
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
		id := peer(ctx.Context())
		if !may(id, need) {
			_ = huma.WriteErr(api, ctx, http.StatusForbidden, forbidden(id, need)) // the client is gone
			return
		}
		next(ctx)
	}
}

// content reports whether a path is of what edges fetch.
func content(path string) bool {
	return path == "/v1/target" || strings.HasPrefix(path, "/v1/snapshots/") || strings.HasPrefix(path, "/v1/chunks/")
}
