package httpapi

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/internal/pki"
)

// IssueCommand asks for the certificate of a person or a pipeline. The certificates of an install's parts are not
// issued in this way: with one of those, an operator could act without being named.
type IssueCommand struct {
	Role       string   `json:"role" enum:"operator,holder,viewer"`
	Name       string   `json:"name" minLength:"1" maxLength:"253"`
	Namespaces []string `json:"namespaces,omitempty" maxItems:"64" doc:"CLUSTER/NAMESPACE; required for a holder, and limits a viewer"`
	Seconds    int64    `json:"seconds" minimum:"60" maximum:"31622400" doc:"how long the certificate is valid"`
	Request    string   `json:"request" maxLength:"4096" doc:"PKCS #10 request for an ECDSA key on P-256, as PEM"`
}

// Issued is a new certificate. Its key stays with whoever asked for it.
type Issued struct {
	Certificate string `json:"certificate" doc:"as PEM"`
	CA          string `json:"ca" doc:"the install's authority, as PEM"`
	Decision    string `json:"decision" doc:"the public key of the hub's decisions, as PEM"`
	Server      string `json:"server,omitempty" doc:"URL of the hub, if it knows it"`
}

func (s *server) registerIssue(api huma.API) {
	op := operation(rightOperate, "issue", http.MethodPost, "/v1/identities", "Issue a certificate for a person or a pipeline")
	huma.Register(api, op, func(ctx context.Context, p *struct{ Body IssueCommand }) (*body[Issued], error) {
		return s.issue(ctx, p.Body)
	})
}

func (s *server) issue(ctx context.Context, p IssueCommand) (*body[Issued], error) {
	if s.Authority == nil {
		return nil, huma.Error409Conflict("this hub cannot issue certificates; start it with --authority DIR, or run pki issue with --data DIR")
	}
	who := caller(ctx)
	if who.Source != string(pki.Operator) {
		return nil, huma.Error403Forbidden("a certificate would outlast the rights that " + who.Source + " gives you; " +
			"run this with an operator's certificate, such as the one in the hub's pod")
	}
	var namespaces pki.Namespaces
	var err error
	if len(p.Namespaces) > 0 {
		if namespaces, err = pki.ParseNamespaces(strings.Join(p.Namespaces, ",")); err != nil {
			return nil, huma.Error422UnprocessableEntity(err.Error())
		}
	}
	lifetime := time.Duration(p.Seconds) * time.Second
	cert, err := s.Authority.CertifyPerson(pki.Role(p.Role), p.Name, namespaces, []byte(p.Request), lifetime)
	if err != nil {
		return nil, huma.Error422UnprocessableEntity(err.Error())
	}
	s.Logger.WarnContext(ctx, "issued a certificate", slog.String("by", who.Name), slog.String("by_source", who.Source), slog.String("role", p.Role),
		slog.String("name", p.Name), slog.String("namespaces", string(namespaces)), slog.Duration("lifetime", lifetime))
	out := Issued{Certificate: string(cert), CA: string(s.Authority.CA()), Decision: string(s.Authority.DecisionPublic()), Server: s.URL}
	return &body[Issued]{out}, nil
}

// Issue creates a key, and has the hub certify it. It sets p.Request. It also returns a URL of the hub.
func (c *Client) Issue(ctx context.Context, p IssueCommand) (pki.ClientConfig, error) {
	request, key, err := pki.NewRequest()
	if err != nil {
		return pki.ClientConfig{}, err
	}
	p.Request = string(request)
	var out Issued
	if err := c.Post(ctx, "/v1/identities", p, &out); err != nil {
		return pki.ClientConfig{}, err
	}
	credentials := pki.Credentials{Cert: []byte(out.Certificate), Key: key, CA: []byte(out.CA), Decision: []byte(out.Decision)}
	return pki.ClientConfig{Server: out.Server, Credentials: credentials}, nil
}
