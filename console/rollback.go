package console

import (
	"errors"
	"time"

	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/httpapi"
)

type rollbackPage struct {
	Objects []string
	// Pin means that the whole fleet is to serve a revision, and nothing newer.
	Pin bool
	// To is the restore point that the form sends back. Unlike the default one, it does not move.
	To   string
	Plan *httpapi.RollbackPreview
	// Refusal says why there is no plan.
	Refusal string
	// Allowed means that the viewer may roll back all objects of the plan.
	Allowed bool
}

// rollbackCommand reads what to roll back, and to which moment.
func rollbackCommand(v *visit) (httpapi.RollbackCommand, error) {
	c := httpapi.RollbackCommand{Fleet: v.Fleet, Pin: v.Filtered("pin"), Objects: v.r.Form["object"]}
	to := resolveMoment(v.Param("to"), v.now.UTC())
	if to == "" {
		return c, nil
	}
	ref, err := history.ParseRef(to)
	if err != nil {
		return c, inputError(err.Error())
	}
	c.To, c.Label, c.Position, c.At = ref.Revision, ref.Label, uint64(ref.Position), ref.Time
	return c, nil
}

func rollbackPlan(v *visit) (page, error) {
	if !v.Filtered("object") {
		v.oneFleet()
	}
	c, err := rollbackCommand(v)
	if err != nil {
		return page{}, err
	}
	out := &rollbackPage{Objects: c.Objects, Pin: c.Pin, To: resolveMoment(v.Param("to"), v.now.UTC())}
	p := page{template: "rollback", Section: "/timeline", Title: "Roll back", Still: true, data: out}
	plan, err := v.api.PlanRollback(v.r.Context(), c)
	if errors.Is(err, httpapi.ErrRefused) || errors.Is(err, httpapi.ErrNotFound) {
		out.Refusal = err.Error()
		return p, nil
	}
	if err != nil {
		return page{}, err
	}
	if out.To == "" && plan.To > 0 {
		out.To = history.Ref{Revision: plan.To}.String()
	}
	out.Plan, out.Allowed = &plan, v.MayHold()
	for _, o := range plan.Objects {
		out.Allowed = out.Allowed && v.MayHoldObject(o.Object)
	}
	return p, nil
}

// rollBack carries out the plan that was shown, and no other.
func rollBack(v *visit) (string, error) {
	c, err := rollbackCommand(v)
	if err != nil {
		return "", err
	}
	c.Expect, c.Reason = v.Param("expect"), v.Param("reason")
	if c.Expect == "" {
		return "", inputError("a rollback needs the plan that was reviewed; go back and reload the page")
	}
	c.Force, c.Consent, c.Emergency = v.Filtered("force"), v.Filtered("consent"), v.Filtered("emergency")
	if c.Until, err = v.until(); err != nil {
		return "", err
	}
	a, err := v.api.Rollback(v.r.Context(), c)
	return v.Link("/holds", "done", a.Position), err
}

// until returns the end of a hold, which a form gives as a duration. It is zero if the form has none.
func (v *visit) until() (time.Time, error) {
	if !v.Filtered("for") {
		return time.Time{}, nil
	}
	d, err := time.ParseDuration(v.Param("for"))
	if err != nil || d <= 0 {
		return time.Time{}, inputError("the duration of a hold is like 90m or 24h")
	}
	return v.now.Add(d), nil
}
