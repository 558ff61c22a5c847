package console

import (
	"fmt"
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
