package console

import (
	"net/url"
	"slices"
	"strconv"

	"github.com/chancery-dev/chancery/httpapi"
)

type holdsPage struct {
	Holds     []httpapi.Hold
	Deletions []deletions
}

// deletions are the pending deletions of one namespace. They are approved together, and never with another team's.
type deletions struct {
	Cluster, Namespace string
	Position           uint64 // of the newest deletion that the page knows
	Objects            []string
}

func holds(v *visit) (page, error) {
	out := holdsPage{Holds: v.Status.Holds}
	for _, pending := range v.Status.PendingDeletions {
		for _, key := range pending.Objects {
			namespace := v.Ref(key).Namespace
			i := slices.IndexFunc(out.Deletions, func(d deletions) bool { return d.Cluster == pending.Cluster && d.Namespace == namespace })
			if i < 0 {
				i = len(out.Deletions)
				out.Deletions = append(out.Deletions, deletions{Cluster: pending.Cluster, Namespace: namespace, Position: pending.Position})
			}
			out.Deletions[i].Objects = append(out.Deletions[i].Objects, key)
		}
	}
	return page{template: "holds", Section: "/holds", Title: "Holds", data: out}, nil
}

// approveDeletions approves the deletions that were shown, and no later ones.
func approveDeletions(v *visit) (string, error) {
	position, err := strconv.ParseUint(v.Param("position"), 10, 64)
	if err != nil {
		return "", inputError("an approval needs the deletions that were reviewed; go back and reload the page")
	}
	a, err := v.api.ApproveDeletions(v.r.Context(), httpapi.ApproveDeletionsCommand{
		Cluster: v.Param("cluster"), Objects: v.r.Form["object"], Position: position, Reason: v.Param("reason"),
	})
	return v.Link("/holds", "done", a.Position), err
}

// extend gives a hold a new end, counted from now.
func extend(v *visit) (string, error) {
	until, err := v.until()
	if err != nil {
		return "", err
	}
	a, err := v.api.Extend(v.r.Context(), v.Param("id"), httpapi.ExtendCommand{Fleet: v.Fleet, Until: until, Reason: v.Param("reason")})
	return v.Link("/holds", "done", a.Position), err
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
