package console

import (
	"fmt"
	"net/url"
	"strconv"

	"github.com/chancery-dev/chancery/httpapi"
)

type rolloutsPage struct {
	UnderWay, Ended []httpapi.Rollout
	Next            string
}

func rollouts(v *visit) (page, error) {
	list, err := get[httpapi.List[httpapi.Rollout]](v, "/v1/rollouts", "object", v.Param("object"), "continue", v.Param("continue"), "limit", pageSize)
	out := rolloutsPage{Next: list.Continue}
	for _, r := range list.Items {
		if r.Ended.IsZero() {
			out.UnderWay = append(out.UnderWay, r)
		} else {
			out.Ended = append(out.Ended, r)
		}
	}
	return page{template: "rollouts", Section: "/rollouts", Title: "Rollouts", data: out}, err
}

// steer promotes, pauses, resumes or aborts a rollout, if it is still in the ring in which the viewer saw it.
func steer(v *visit) (string, error) {
	id, err := strconv.ParseUint(v.Param("id"), 10, 64)
	if err != nil {
		return "", inputError(fmt.Sprintf("there is no rollout %.20q", v.Param("id")))
	}
	a, err := v.api.SteerRollout(v.r.Context(), httpapi.RolloutCommand{
		Fleet: v.Fleet, ID: id, Step: v.Param("step"), Ring: v.Param("ring"), Reason: v.Param("reason"),
	})
	return v.Link("/rollouts", "done", a.Position), err
}

type holdsPage struct {
	Holds     []httpapi.Hold
	Proposals []httpapi.Proposal
}

func holds(v *visit) (page, error) {
	proposals, err := get[httpapi.List[httpapi.Proposal]](v, "/v1/proposals")
	out := holdsPage{Holds: v.Status.Holds, Proposals: proposals.Items}
	return page{template: "holds", Section: "/holds", Title: "Holds", data: out}, err
}

func hold(v *visit) (page, error) {
	h, err := get[httpapi.Hold](v, "/v1/holds/"+url.PathEscape(v.Param("id")))
	return page{template: "hold", Section: "/holds", Title: "Hold " + h.ID, data: h}, err
}

func freeze(v *visit) (string, error) {
	until, err := v.until()
	if err != nil {
		return "", err
	}
	a, err := v.api.Freeze(v.r.Context(), httpapi.FreezeCommand{
		Fleet: v.Fleet, Cluster: v.Param("cluster"), Namespace: v.Param("namespace"), Until: until, Reason: v.Param("reason"),
	})
	return v.Link("/holds", "done", a.Position), err
}

func release(v *visit) (string, error) {
	a, err := v.api.Release(v.r.Context(), v.Param("id"), httpapi.ReleaseCommand{Fleet: v.Fleet, Reason: v.Param("reason")})
	return v.Link("/holds", "done", a.Position), err
}

func proposal(v *visit) (page, error) {
	review, err := v.api.Review(v.r.Context(), v.Fleet, v.Param("id"))
	return page{template: "proposal", Section: "/holds", Title: "Proposal " + review.ID, Still: true, data: review}, err
}

// settle approves the proposal that was shown, or rejects it.
func settle(v *visit) (string, error) {
	ctx, id, reason := v.r.Context(), v.Param("id"), v.Param("reason")
	if v.Param("step") == "approve" {
		a, err := v.api.Approve(ctx, id, httpapi.ApproveCommand{Fleet: v.Fleet, Expect: v.Param("expect"), Reason: reason})
		return v.Link("/holds", "done", a.Position), err
	}
	a, err := v.api.Reject(ctx, id, httpapi.RejectCommand{Fleet: v.Fleet, Reason: reason})
	return v.Link("/holds", "done", a.Position), err
}
