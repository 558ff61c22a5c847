package httpapi

import (
	"context"
	"time"

	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/projector/message"
)

// RequestBlameCommand asks which change most probably made a request fail. It changes nothing.
type RequestBlameCommand struct {
	Fleet   string `json:"fleet,omitempty" maxLength:"63"`
	Cluster string `json:"cluster,omitempty" maxLength:"63" doc:"any cluster of the fleet, in place of its name"`
	AboutRequest
	Good string `json:"good,omitempty" maxLength:"100" doc:"a time (RFC 3339), rN, position:N or label at which the request got what it should; the cause is then all that has altered that"`
}

// RequestBlame names the change that most probably made a request fail, with the evidence.
type RequestBlame struct {
	Fleet string        `json:"fleet"`
	URL   string        `json:"url" doc:"of the request, with its scheme"`
	Now   RequestResult `json:"now" doc:"what the request gets in the last ring"`
	// Canary is nil unless a rollout under way makes it differ from Now.
	Canary *RequestResult `json:"canary,omitempty" doc:"what it gets in the first ring, if that differs"`
	Cause  *Cause         `json:"cause,omitempty" doc:"absent if no change is suspected"`
	// Cleared is set only without a Cause.
	Cleared  int         `json:"cleared,omitempty" doc:"number of changes that touch the request, and are not suspected"`
	Since    time.Time   `json:"since,omitzero" doc:"how far back it looked; absent if that is to the beginning"`
	Troubles []Trouble   `json:"troubles,omitempty" doc:"what is wrong with endpoints, certificates and edges"`
	Edges    []EdgeOnset `json:"edges,omitempty" doc:"the edges on which the request's route has had requests"`
	Findings []Finding   `json:"findings,omitempty" doc:"errors and warnings of the routes that take the request, or took it"`
	Withheld *Withheld   `json:"withheld,omitempty" doc:"changes in the source that would alter what the request gets, and are not served"`
}

// Withheld is what a request would get if some objects were served as the source has them.
type Withheld struct {
	Would   RequestResult `json:"would" doc:"what the request would get"`
	Objects []string      `json:"objects" doc:"those that are held or wait"`
	Holds   []string      `json:"holds,omitempty" doc:"ids of the holds that keep them back"`
}

// Cause is a suspected change.
type Cause struct {
	Basis    history.Basis `json:"basis" enum:"outcome,onset,recency" doc:"the configuration itself fails the request; errors began with the change; or it is only the last that could do harm"`
	Changes  []Event       `json:"changes" doc:"those that have to be undone together"`
	Revision uint64        `json:"revision" doc:"the revision that brought it to the first edges"`
	At       time.Time     `json:"at" doc:"when it did"`
	Effect   RequestEffect `json:"effect" doc:"what it did to the request"`
	// Without is the counterfactual.
	Without *RequestResult `json:"without,omitempty" doc:"what the request would get now without the change, if that is known to end its effect"`
	Later   int            `json:"later,omitempty" doc:"number of later changes that touch the request too"`
	Undo    Undo           `json:"undo" doc:"what the caller can do about it"`
}

// Undo says how a change can be undone.
type Undo struct {
	How     UndoWay  `json:"how" enum:"rollback,release,edit,ask,downgrade,unknown" doc:"roll back the objects, release the hold, edit the objects or the settings, ask another team, or run the earlier hub"`
	Objects []string `json:"objects,omitempty" doc:"to roll back, or to edit in their cluster"`
	To      uint64   `json:"to,omitempty" doc:"the revision that has them as they were"`
	Hold    string   `json:"hold,omitempty" doc:"to release"`
	Opens   bool     `json:"opens,omitempty" doc:"without the change, the request loses a protection"`
}

// UndoWay is a way to undo a change.
type UndoWay string

// The ways.
const (
	UndoRollback  UndoWay = "rollback"
	UndoRelease   UndoWay = "release"   // the change is a hold
	UndoEdit      UndoWay = "edit"      // no hold applies to the objects; without any, it is the settings
	UndoAsk       UndoWay = "ask"       // they are another team's
	UndoDowngrade UndoWay = "downgrade" // the change is an upgrade of the hub
	UndoUnknown   UndoWay = "unknown"   // going back would not end its effect, or nobody knows
)

// Trouble is something that is wrong with the edges, or with the live data that a request needs.
type Trouble struct {
	What TroubleKind `json:"what" enum:"no-endpoints,unhealthy,connect-failures,expired,wrong-host,upgraded,break-glass,no-keys"`
	// Of is "" if the caller may not see it.
	Of      string       `json:"of,omitempty" doc:"the backend, the policy, the Secret with the certificate, or the new build of the edges"`
	Edges   int          `json:"edges,omitempty" doc:"number of edges that see it"`
	At      time.Time    `json:"at,omitzero" doc:"when the certificate expired"`
	Finding message.Text `json:"finding,omitempty" doc:"what edges report about the policy"`
}

// TroubleKind is the kind of a Trouble.
type TroubleKind string

// The kinds of trouble.
const (
	NoEndpoints     TroubleKind = "no-endpoints"
	Unhealthy       TroubleKind = "unhealthy"        // no endpoint can be used
	ConnectFailures TroubleKind = "connect-failures" // the route fails, and connections to the backend have
	Expired         TroubleKind = "expired"
	WrongHost       TroubleKind = "wrong-host"  // the certificate is for other names
	Upgraded        TroubleKind = "upgraded"    // the route fails only on edges of a new build, and has never answered well there
	BreakGlass      TroubleKind = "break-glass" // edges follow an operator's order in place of the target
	NoKeys          TroubleKind = "no-keys"     // edges lack the passwords or keys for a policy, so its routes answer 503
)

// EdgeOnset says when a route last answered well on an edge, and when it began to fail there.
type EdgeOnset struct {
	Edge   string    `json:"edge" doc:"name of the edge"`
	Good   uint64    `json:"good,omitempty" doc:"newest revision with which the route answered well"`
	GoodAt time.Time `json:"goodAt,omitzero" doc:"when it last did"`
	Bad    uint64    `json:"bad,omitempty" doc:"revision with which the route began to fail, if it still does"`
	BadAt  time.Time `json:"badAt,omitzero" doc:"when the edge first saw that"`
	Slow   bool      `json:"slow,omitempty" doc:"it has only slowed down"`
	Since  Counts    `json:"since,omitzero" doc:"the answers since then"`
}

// Rollback returns a command that undoes the cause, with the options of c. Refusal must be "".
func (b RequestBlame) Rollback(c RollbackCommand) RollbackCommand {
	c.About, c.Fleet, c.Objects = nil, b.Fleet, b.Cause.Undo.Objects
	c.To, c.Label, c.Position, c.At = b.Cause.Undo.To, "", 0, time.Time{}
	return c
}

// BlameRequest returns the change that most probably made a request fail.
func (c *Client) BlameRequest(ctx context.Context, p RequestBlameCommand) (out RequestBlame, err error) {
	return out, c.Post(ctx, RequestBlamePath, p, &out)
}
