package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
)

// ReleaseCommand ends a hold.
type ReleaseCommand struct {
	Fleet  string `json:"fleet,omitempty" maxLength:"63"`
	Reason string `json:"reason" minLength:"1" maxLength:"1000"`
}

// ApproveDeletionsCommand approves pending deletions.
type ApproveDeletionsCommand struct {
	Fleet    string   `json:"fleet,omitempty" maxLength:"63"`
	Cluster  string   `json:"cluster,omitempty" maxLength:"63" doc:"defaults to the only cluster with pending deletions"`
	Objects  []string `json:"objects,omitempty" maxItems:"5000" doc:"the deletions to approve; required without all"`
	All      bool     `json:"all,omitempty" doc:"approve the pending deletions of every namespace"`
	Position uint64   `json:"position,omitempty" doc:"the newest deletion that was seen; what was deleted since stays pending"`
	Reason   string   `json:"reason" minLength:"1" maxLength:"1000"`
}

// ResumeCommand serves what is compiled after the ledger lost records.
type ResumeCommand struct {
	Fleet  string `json:"fleet,omitempty" maxLength:"63"`
	Plan   bool   `json:"plan,omitempty" doc:"only report what would change"`
	Reason string `json:"reason,omitempty" maxLength:"1000" doc:"required, except with plan"`
}

// LabelCommand gives a label to a revision, or removes it if Revision is 0. A labelled revision stays
// on disk forever.
type LabelCommand struct {
	Fleet    string `json:"fleet,omitempty" maxLength:"63"`
	Name     string `json:"name" maxLength:"63"`
	Revision uint64 `json:"revision,omitempty"`
	Reason   string `json:"reason" minLength:"1" maxLength:"1000"`
}

// commandOperation describes an operation that records a decision.
func commandOperation(need Right, id, path, summary string) huma.Operation {
	op := operation(need, id, http.MethodPost, path, summary)
	return op
}

func (s *server) registerCommands(api huma.API) {
	huma.Register(api, commandOperation(rightHold, "release", "/v1/holds/{id}/release", "End a hold"),
		func(ctx context.Context, p *struct {
			ID   string `path:"id" maxLength:"63"`
			Body ReleaseCommand
		},
		) (*body[command.Answer], error) {
			return s.do(ctx, p.Body.Fleet, command.Request{Reason: p.Body.Reason, Release: &command.ReleaseRequest{ID: p.ID}})
		})
	huma.Register(api, commandOperation(rightOperate, "approve-deletions", "/v1/deletions/approve", "Approve pending deletions"),
		func(ctx context.Context, p *struct{ Body ApproveDeletionsCommand }) (*body[command.Answer], error) {
			if p.Body.All == (len(p.Body.Objects) > 0) {
				return nil, huma.Error422UnprocessableEntity("name the deletions to approve in objects, or set all, but not both")
			}
			objects, err := s.named(ctx, p.Body.Fleet, objectMatch{cluster: p.Body.Cluster}.match, p.Body.Objects)
			if err != nil {
				return nil, err
			}
			return s.do(ctx, p.Body.Fleet, command.Request{Reason: p.Body.Reason, ApproveDeletions: &command.ApproveDeletionsRequest{
				Cluster: ledger.ClusterName(p.Body.Cluster), Objects: objects, Position: ledger.Position(p.Body.Position),
			}})
		})
	huma.Register(api, commandOperation(rightOperate, "resume", "/v1/resume", "Resume serving changes after the ledger lost records"),
		func(ctx context.Context, p *struct{ Body ResumeCommand }) (*body[command.Answer], error) {
			return s.do(ctx, p.Body.Fleet, command.Request{Reason: p.Body.Reason, Resume: &command.ResumeRequest{Plan: p.Body.Plan}})
		})
	huma.Register(api, commandOperation(rightOperate, "label", "/v1/labels", "Add a label to a revision, or remove one"),
		func(ctx context.Context, p *struct{ Body LabelCommand }) (*body[command.Answer], error) {
			if err := federation.ValidateLabel(p.Body.Name); err != nil {
				return nil, huma.Error422UnprocessableEntity(err.Error())
			}
			return s.do(ctx, p.Body.Fleet, command.Request{Reason: p.Body.Reason, Label: &command.LabelRequest{Name: p.Body.Name, Revision: p.Body.Revision}})
		})
}

const (
	// leaderLimit is how long a command waits while no replica decides, as after a start, and leaderPause how long
	// until it is tried again.
	leaderLimit = 10 * time.Second
	leaderPause = 200 * time.Millisecond
)

func (s *server) do(ctx context.Context, fleet string, r command.Request) (*body[command.Answer], error) {
	onlyPlans := r.Resume != nil && r.Resume.Plan
	if strings.TrimSpace(r.Reason) == "" && !onlyPlans {
		return nil, huma.Error422UnprocessableEntity("a reason is required for the history; pass it as reason")
	}
	if fleet != "" {
		if err := s.inspect(ctx, fleet, func(hub.Inside) {}); err != nil {
			return nil, err // there is no such fleet
		}
	}
	r.Fleet = ledger.FleetName(fleet)
	var unclear error
	several := false
	sight := sightOf(ctx)
	if err := s.inspectInstall(unlimited(ctx), func(in hub.Inside) {
		if id, hidden := sight.hides(in, r); hidden {
			unclear = fmt.Errorf("there is no hold %q in your namespaces; see chancery hold ls: %w", id, command.ErrRefused)
			return
		}
		r.Fleet, unclear = command.FleetOf(sight.narrow(in).Views, r)
		several = len(in.Views) > 1
	}); err != nil {
		return nil, err
	}
	if unclear != nil {
		return nil, refusal(unclear)
	}
	who := caller(ctx)
	r.Actor, r.Within = who.actor(), who.within(rightHold)
	ctx, cancel := context.WithTimeout(ctx, decideLimit)
	defer cancel()
	if r.Rollback != nil {
		leave, err := s.limits.rollbacks.await(ctx)
		if err != nil {
			return nil, refusal(err)
		}
		defer leave()
	}
	a, err := s.Hub.Do(ctx, r)
	var nobody *hub.NotDecidingError
	for begin := time.Now(); errors.As(err, &nobody) && nobody.Leader == "" && time.Since(begin) < leaderLimit; a, err = s.Hub.Do(ctx, r) {
		select {
		case <-time.After(leaderPause):
		case <-ctx.Done():
		}
	}
	if err != nil {
		return nil, refusal(err)
	}
	s.Logger.InfoContext(ctx, "operator's command", slog.String("by", who.Name), slog.Uint64("position", uint64(a.Position)), slog.String("what", a.Message))
	if several {
		a.Fleet = r.Fleet
	}
	return &body[command.Answer]{a}, nil
}

// problemOf reads a problem's detail, "" if there is none.
func problemOf(b []byte) string {
	var m huma.ErrorModel
	if json.Unmarshal(b, &m) != nil {
		return ""
	}
	var details []string
	for _, e := range m.Errors {
		// A location is like query.state or body.objects[3].
		_, field, _ := strings.Cut(e.Location, ".")
		switch value, isText := e.Value.(string); {
		case field == "":
			details = append(details, e.Message)
		case isText:
			details = append(details, fmt.Sprintf("%s %.60q: %s", field, value, e.Message))
		default:
			details = append(details, field+": "+e.Message)
		}
	}
	return cmp.Or(strings.Join(details, "; "), m.Detail)
}

// Resume serves what is compiled after the ledger lost records, or says what that would change.
func (c *Client) Resume(ctx context.Context, p ResumeCommand) (out command.Answer, err error) {
	return out, c.Post(ctx, "/v1/resume", p, &out)
}

// Label gives a label to a revision.
func (c *Client) Label(ctx context.Context, p LabelCommand) (out command.Answer, err error) {
	return out, c.Post(ctx, "/v1/labels", p, &out)
}
