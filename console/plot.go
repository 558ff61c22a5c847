package console

import (
	"fmt"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
)

// The coordinates of a plot, as in the viewBox in overview.html.
const (
	plotWidth  = 600
	plotHeight = 100
)

// minPlotted is the least time that a plot spans. An install that is younger than an hour fills the width.
const minPlotted = 2 * time.Minute

// A plot shows a count over time, with the changes of that time.
type plot struct {
	Title, Tone string
	Link        string
	// Curve and Area are SVG paths. They are "" without points.
	Curve, Area string
	Last, Peak  uint64
	Begin       instant
	Marks       []mark
}

type mark struct {
	X           int
	Label, Tone string
}

// plots returns the plots of requests and of server errors.
func (v *visit) plots(s httpapi.Series) []plot {
	begin := v.now.Add(-minPlotted)
	if len(s.Points) > 0 && s.Points[0].At.Before(begin) {
		begin = s.Points[0].At
	}
	x := func(t time.Time) int { return int(plotWidth * t.Sub(begin) / v.now.Sub(begin)) }
	var marks []mark
	for _, e := range v.recent {
		if e.Time.After(begin) && !e.Time.After(v.now) && !routine(e) {
			marks = append(marks, mark{X: x(e.Time), Label: e.Time.In(v.Zone).Format(time.TimeOnly) + " " + headline(e), Tone: changeTone(e)})
		}
	}
	requests := plot{Title: "Requests", Tone: "busy", Link: v.Link("/routes"), Begin: v.When(begin), Marks: marks}
	requests.draw(s, x, func(p httpapi.Point) uint64 { return p.Requests })
	failures := plot{Title: "Server errors", Tone: "bad", Link: v.Link("/routes"), Begin: v.When(begin), Marks: marks}
	failures.draw(s, x, func(p httpapi.Point) uint64 { return p.ServerErrors })
	return []plot{requests, failures}
}

// draw adds the curve of one count. It has a gap where points are missing, because nothing is known there.
func (p *plot) draw(s httpapi.Series, x func(time.Time) int, count func(httpapi.Point) uint64) {
	for _, point := range s.Points {
		p.Last = count(point)
		p.Peak = max(p.Peak, p.Last)
	}
	gap := 2 * time.Duration(s.StepSeconds) * time.Second
	var curve, area strings.Builder
	for i, point := range s.Points {
		const top = plotHeight * 0.85 // the rest is for the marks
		px, py := x(point.At), plotHeight-top*float64(count(point))/float64(max(p.Peak, 1))
		if i == 0 || point.At.Sub(s.Points[i-1].At) > gap {
			fmt.Fprintf(&curve, "M%d %.1f", px, py)
			fmt.Fprintf(&area, "M%d %d", px, plotHeight)
		}
		fmt.Fprintf(&curve, "L%d %.1f", px, py)
		fmt.Fprintf(&area, "L%d %.1f", px, py)
		if i == len(s.Points)-1 || s.Points[i+1].At.Sub(point.At) > gap {
			fmt.Fprintf(&area, "V%dZ", plotHeight)
		}
	}
	p.Curve, p.Area = curve.String(), area.String()
}
