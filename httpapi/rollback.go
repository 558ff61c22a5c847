package httpapi

import (
	"context"
	"encoding/json"
	"net/url"
	"time"

	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/projector/analyse/diff"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
)

// RollbackCommand requests that everything that changed since a restore point is served as it was
// there, until the source has none of the bad values any more. At most one of To, Label, Position
// and At may be set. If none is, the restore point is the previous revision that was served and
// differs.
type RollbackCommand struct {
	Fleet    string        `json:"fleet,omitempty" maxLength:"63"`
	Objects  []string      `json:"objects,omitempty" maxItems:"100" doc:"[cluster:]kind[.group]/namespace/name, kind/name or a name; defaults to all objects changed since the restore point"`
	About    *AboutRequest `json:"about,omitempty" doc:"in place of objects: those whose change made this request fail, or has altered what it gets since the restore point"`
	To       uint64        `json:"to,omitempty" doc:"the restore point as a revision"`
	Label    string        `json:"label,omitempty" maxLength:"63" doc:"the restore point as a label of a revision"`
	Position uint64        `json:"position,omitempty" doc:"the restore point as a position in the ledger"`
	At       time.Time     `json:"at,omitzero" doc:"the restore point as a time"`
	Pin      bool          `json:"pin,omitempty" doc:"serve the whole revision, and nothing newer until the hold is released"`
	// Cluster and Namespace limit what is rolled back, and what the hold applies to later.
	Cluster   string    `json:"cluster,omitempty" maxLength:"63" doc:"only objects in this cluster"`
	Namespace string    `json:"namespace,omitempty" maxLength:"63" doc:"only objects in this namespace"`
	Until     time.Time `json:"until,omitzero" doc:"when the hold ends at the latest"`
	Force     bool      `json:"force,omitempty" doc:"roll back even if something that the restore point needs is gone"`
	Emergency bool      `json:"emergency,omitempty" doc:"roll it out to the first ring, and then to all"`
	Consent   bool      `json:"consent,omitempty" doc:"roll back even if that exposes more, removes much, or serves a version that failed a gate"`
	Expect    string    `json:"expect,omitempty" maxLength:"100" doc:"digest of the reviewed plan; any other is refused"`
	Reason    string    `json:"reason,omitempty" maxLength:"1000" doc:"required, except for a plan"`
}

// RollbackPreview is the plan of a rollback, with its effect on what Envoys get.
type RollbackPreview struct {
	command.RollbackPlan
	// Compared is false if a snapshot is not stored. The effect is then unknown.
	Compared bool                 `json:"compared"`
	Requests diff.ChangedRequests `json:"requests" doc:"the requests that would fare differently"`
	// Effect lists the changes of the configuration, grouped by the objects that cause them.
	Effect []explain.ObjectDifference `json:"effect,omitempty"`
	// Problems lists findings that do not exist now.
	Problems []Finding `json:"problems,omitempty"`
}

// FieldChange is a field with its bad and its good value. A value is absent if that version does
// not have the field.
type FieldChange struct {
	Path string          `json:"path"`
	Bad  json.RawMessage `json:"bad,omitempty"`
	Good json.RawMessage `json:"good,omitempty"`
	// BadDigest is the digest of a bad value that is too long to record.
	BadDigest string `json:"badDigest,omitempty"`
}

// FreezeCommand freezes a scope, so that nothing new in it is served.
type FreezeCommand struct {
	Fleet     string    `json:"fleet,omitempty" maxLength:"63"`
	Cluster   string    `json:"cluster,omitempty" maxLength:"63" doc:"defaults to all clusters"`
	Namespace string    `json:"namespace,omitempty" maxLength:"253" doc:"defaults to all namespaces"`
	Until     time.Time `json:"until,omitzero" doc:"when the freeze ends at the latest"`
	Reason    string    `json:"reason" minLength:"1" maxLength:"1000"`
}

// ExtendCommand changes the end of a hold.
type ExtendCommand struct {
	Fleet  string    `json:"fleet,omitempty" maxLength:"63"`
	Until  time.Time `json:"until" doc:"when the hold ends at the latest"`
	Reason string    `json:"reason" minLength:"1" maxLength:"1000"`
}

// PlanRollback returns the effect of a rollback.
func (c *Client) PlanRollback(ctx context.Context, p RollbackCommand) (RollbackPreview, error) {
	var out RollbackPreview
	return out, c.Post(ctx, "/v1/rollback/plan", p, &out)
}

// Rollback serves what changed since a restore point as it was there.
func (c *Client) Rollback(ctx context.Context, p RollbackCommand) (command.Answer, error) {
	var out command.Answer
	return out, c.Post(ctx, "/v1/rollback", p, &out)
}

// Freeze freezes a scope.
func (c *Client) Freeze(ctx context.Context, p FreezeCommand) (command.Answer, error) {
	var out command.Answer
	return out, c.Post(ctx, "/v1/freezes", p, &out)
}

// Hold returns an active hold with its objects.
func (c *Client) Hold(ctx context.Context, fleet, id string) (Hold, error) {
	var out Hold
	return out, c.Get(ctx, "/v1/holds/"+url.PathEscape(id), queryOf("fleet", fleet), &out)
}

// Extend changes the end of a hold.
func (c *Client) Extend(ctx context.Context, id string, p ExtendCommand) (command.Answer, error) {
	var out command.Answer
	return out, c.Post(ctx, "/v1/holds/"+url.PathEscape(id)+"/extend", p, &out)
}
