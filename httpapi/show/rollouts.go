package show

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
)

// Rollouts writes rollouts.
func Rollouts(w io.Writer, l httpapi.List[httpapi.Rollout], o Options) error {
	t := Table{Columns: columns("ROLLOUT", "KIND", "STATE", "REVISION", "RING", "CHANGES", "AGE", "MESSAGE", "|", "FLEET", "STABLE")}
	for _, r := range l.Items {
		ring := r.Ring()
		if r.State == "completed" {
			ring = "all"
		}
		t.Rows = append(t.Rows, []string{
			rolloutName(r), r.Kind, r.State, revision(r.Revision), ring, strconv.Itoa(r.Changed), age(l.Now, r.Waves[0].At), r.Message, r.Fleet, revision(r.Stable),
		})
	}
	t = t.byFleet(each(l.Items, func(r httpapi.Rollout) string { return r.Fleet }))
	return list(w, "RolloutList", l, t, rolloutName, "No rollouts in waves: all edges received each change at once.", o)
}

func rolloutName(r httpapi.Rollout) string { return strconv.FormatUint(r.ID, 10) }

// Rollout writes a rollout with its waves and their gates.
func Rollout(w io.Writer, r httpapi.Rollout, o Options) error {
	return view{kind: "Rollout", data: r, names: []string{rolloutName(r)}, text: func(b *strings.Builder) {
		fmt.Fprintf(b, "Rollout %d of fleet %s (%s, from r%d to r%d): %s.\n", r.ID, Clean(r.Fleet), Clean(r.Kind), r.Stable, r.Revision, Clean(r.State))
		if r.Message != "" {
			fmt.Fprintf(b, "Ring %s: %s\n", Clean(r.Ring()), Clean(r.Message))
		}
		for _, k := range r.Changes {
			b.WriteString("  " + Clean(k) + "\n")
		}
		if more := r.Changed - len(r.Changes); more > 0 {
			fmt.Fprintf(b, "  and %d more\n", more)
		}
		t := Table{Columns: columns("RING", "GATE", "STATE", "DETAIL", "|", "BEGAN")}
		for _, wave := range r.Waves {
			ring, began := wave.Ring, wave.At.UTC().Format(time.TimeOnly)+" UTC"
			if len(wave.Gates) == 0 {
				t.Rows = append(t.Rows, []string{ring, "", r.State, "", began})
			}
			for _, g := range wave.Gates {
				t.Rows = append(t.Rows, []string{ring, g.Name, string(g.State), g.Detail, began})
			}
		}
		for _, ring := range r.Ahead {
			t.Rows = append(t.Rows, []string{ring, "", "not yet", "", ""})
		}
		b.WriteString("\n")
		t.write(b, o)
		if r.Next != "" {
			b.WriteString("\nnext: " + Clean(r.Next) + o.Flags + "\n")
		}
	}}.write(w, o)
}
