package show

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/projector"
)

// Compiled compares the results of two builds for a range of revisions.
type Compiled struct {
	From      uint64             `json:"from"`
	To        uint64             `json:"to"`
	Revisions []CompiledRevision `json:"revisions"` // revisions with different results
	// More means that one of the builds had more differences than it listed.
	More bool `json:"more,omitempty"`
}

// CompiledRevision is a revision that two builds compile differently. A zero fingerprint means that
// the build cannot compile it.
type CompiledRevision struct {
	Revision uint64                `json:"revision"`
	Recorded projector.Fingerprint `json:"recorded"`
	Ours     projector.Fingerprint `json:"ours"`
	Theirs   projector.Fingerprint `json:"theirs"`
}

// CompareReplays compares the results of two builds for a range of revisions.
func CompareReplays(ours, theirs history.Replayed) Compiled {
	out := Compiled{From: ours.From, To: ours.To, Revisions: []CompiledRevision{}, More: ours.More+theirs.More > 0}
	all := map[uint64]CompiledRevision{}
	for _, r := range ours.Revisions {
		all[r.Revision] = CompiledRevision{Revision: r.Revision, Recorded: r.Recorded, Ours: r.Rebuilt, Theirs: r.Recorded}
	}
	for _, r := range theirs.Revisions {
		one, ok := all[r.Revision]
		if !ok {
			one = CompiledRevision{Revision: r.Revision, Recorded: r.Recorded, Ours: r.Recorded}
		}
		one.Theirs = r.Rebuilt
		all[r.Revision] = one
	}
	for _, one := range all {
		if one.Ours != one.Theirs {
			out.Revisions = append(out.Revisions, one)
		}
	}
	slices.SortFunc(out.Revisions, func(a, b CompiledRevision) int { return int(a.Revision) - int(b.Revision) })
	return out
}

// Compilers writes the comparison of two builds.
func Compilers(w io.Writer, c Compiled, o Options) error {
	var names []string
	for _, r := range c.Revisions {
		names = append(names, revision(r.Revision))
	}
	return view{kind: "Compilers", data: c, names: names, text: func(b *strings.Builder) {
		span := revision(c.From) + " to " + revision(c.To)
		if len(c.Revisions) == 0 {
			b.WriteString(span + ": both builds compile every revision identically.\n")
			return
		}
		fmt.Fprintf(b, "%s: the builds differ on %s.\n\n", span, count(len(c.Revisions), "revision"))
		t := Table{Columns: columns("REVISION", "RECORDED", "THIS BUILD", "THE OTHER")}
		for _, r := range c.Revisions {
			t.Rows = append(t.Rows, []string{revision(r.Revision), r.Recorded.Short(), fingerprint(r.Ours), fingerprint(r.Theirs)})
		}
		t.write(b, o)
		if c.More {
			b.WriteString("and more that are not listed\n")
		}
	}}.write(w, o)
}

func fingerprint(f projector.Fingerprint) string {
	if f.IsZero() {
		return "-"
	}
	return f.Short()
}

// Driven has an Envoy's answers to a range of revisions.
type Driven struct {
	Envoy     string           `json:"envoy"` // its version
	Taken     int              `json:"taken"`
	Refused   int              `json:"refused"`
	Revisions []DrivenRevision `json:"revisions"` // at most 1,000, refused ones preferred
	Replayed  history.Replayed `json:"replayed"`
}

// DrivenRevision is an Envoy's answer to one revision.
type DrivenRevision struct {
	Revision     uint64   `json:"revision"`
	Fate         string   `json:"fate"` // what became of the recorded revision
	OK           bool     `json:"ok"`
	Milliseconds int64    `json:"milliseconds"`
	Type         string   `json:"type,omitempty"`
	Resources    []string `json:"resources,omitempty"`
	Message      string   `json:"message,omitempty"`
}

// maxDriven bounds how many revisions are listed.
const maxDriven = 1000

// Add adds a revision. If there are too many, a refused one replaces an accepted one.
func (d *Driven) Add(r DrivenRevision) {
	if r.OK {
		d.Taken++
	}
	if len(d.Revisions) == maxDriven {
		i := slices.IndexFunc(d.Revisions, func(x DrivenRevision) bool { return x.OK })
		if r.OK || i < 0 {
			return
		}
		d.Revisions = slices.Delete(d.Revisions, i, i+1)
	}
	d.Revisions = append(d.Revisions, r)
}

// Drive writes an Envoy's answers to revisions.
func Drive(w io.Writer, d Driven, counterfactual bool, o Options) error {
	var names []string
	for _, r := range d.Revisions {
		names = append(names, revision(r.Revision))
	}
	return view{kind: "Driven", data: d, names: names, text: func(b *strings.Builder) {
		replayedText(b, d.Replayed, counterfactual, o)
		fmt.Fprintf(b, "\nEnvoy %s accepted %s and refused %d.\n\n", Clean(d.Envoy), count(d.Taken, "revision"), d.Refused)
		t := Table{Columns: columns("REVISION", "WAS", "ANSWER", "MS", "MESSAGE")}
		for _, r := range d.Revisions {
			answer := "taken"
			if !r.OK {
				answer = "refused " + r.Type
			}
			t.Rows = append(t.Rows, []string{revision(r.Revision), r.Fate, answer, strconv.FormatInt(r.Milliseconds, 10), r.Message})
		}
		t.write(b, o)
	}}.write(w, o)
}
