package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
)

// A timeAxis places the times of a period from left to right.
type timeAxis struct{ begin, end time.Time }

// A label is a text at a place on an axis, which is given as a percentage.
type label struct {
	At   float64
	Text string
}

// place returns how far along the axis a time is, as a percentage.
func (a timeAxis) place(t time.Time) float64 {
	share := float64(t.Sub(a.begin)) / float64(max(a.end.Sub(a.begin), time.Second))
	return math.Round(1000*min(max(share, 0), 1)) / 10
}

// labels returns at most four round times, in the zone of the axis's end.
func (a timeAxis) labels() (labels []label) {
	const most, day = 4, 24 * time.Hour
	length := a.end.Sub(a.begin)
	step, layout := (length/day/most+1)*day, "Jan 2"
	for _, minutes := range []float64{720, 360, 120, 60, 30, 15, 10, 5, 2, 1, 0.5, 0.25} {
		if round := time.Duration(minutes * float64(time.Minute)); length <= most*round {
			step, layout = round, "15:04"
		}
	}
	if step < time.Minute {
		layout = time.TimeOnly
	}
	for t := a.end.Truncate(step); t.After(a.begin); t = t.Add(-step) {
		labels = append(labels, label{At: a.place(t), Text: t.Format(layout)})
	}
	return labels
}

// A mark stands for a change on a time axis, or for several that are too close to be told apart.
type mark struct {
	label
	Tone  string
	Count int
}

// marks returns the marks for those of some changes that are on the axis.
func (a timeAxis) marks(changes []httpapi.Event) (marks []mark) {
	const apart, named = 7, 5 // in per cent of the axis; changes of one mark
	changes = slices.SortedFunc(slices.Values(changes), func(a, b httpapi.Event) int { return cmp.Compare(a.Position, b.Position) })
	for _, e := range slices.CompactFunc(changes, func(a, b httpapi.Event) bool { return a.Position == b.Position }) {
		if e.Time.Before(a.begin) || routine(e) {
			continue
		}
		if len(marks) == 0 || a.place(e.Time)-marks[len(marks)-1].At >= apart {
			marks = append(marks, mark{label: label{At: a.place(e.Time)}, Tone: "plain"})
		}
		m := &marks[len(marks)-1]
		if m.Count++; m.Count <= named {
			m.Text += e.Time.In(a.end.Location()).Format(time.TimeOnly) + " " + headline(e) + "\n"
		}
		if m.Tone != "bad" && changeTone(e) != "plain" {
			m.Tone = changeTone(e)
		}
	}
	return marks
}

// A period is a range of the plots.
type period struct {
	Minutes int
	Name    string
}

var periods = []period{{5, "5 min"}, {30, "30 min"}, {180, "3 h"}}

// traffic has the plots of a page, which share their times and their marks.
type traffic struct {
	Plots   []plot
	Times   []label
	Marks   []mark
	Periods []period
	Minutes int // of the chosen period
}

// A plot has curves with one scale.
type plot struct {
	Title, Now string
	Levels     []label
	Curves     []curve
}

// A curve is one measure over time. Line and Area are SVG paths in a square of 100.
type curve struct {
	Name, Tone string
	Line, Area string
	measure    func(httpapi.Counts) float64
}

// traffic returns the plots of the chosen period, with marks for some changes. pairs select the routes, as for query.
func (v *visit) traffic(changes []httpapi.Event, pairs ...any) (*traffic, error) {
	out := &traffic{Periods: periods, Minutes: periods[1].Minutes}
	if i := slices.IndexFunc(periods, func(p period) bool { return strconv.Itoa(p.Minutes) == v.Param("minutes") }); i >= 0 {
		out.Minutes = periods[i].Minutes
	}
	series, err := v.api.Series(v.r.Context(), set(query("fleet", v.Fleet, "minutes", out.Minutes), pairs))
	if err != nil {
		return nil, err
	}
	axis := timeAxis{v.now.Add(-time.Duration(out.Minutes) * time.Minute), v.now.In(v.Zone)}
	var last httpapi.Counts
	if n := len(series.Points); n > 0 {
		last = series.Points[n-1].Counts
		if !v.Filtered("minutes") { // the traffic of a hub that has just started fills the width
			axis.begin = slices.MinFunc([]time.Time{series.Points[0].At, v.now.Add(-time.Minute)}, time.Time.Compare)
		}
	}
	out.Times, out.Marks = axis.labels(), axis.marks(changes)

	percentage := func(part, whole uint64) float64 { return 100 * float64(min(part, whole)) / float64(max(whole, 1)) }
	requests := plot{Title: "Requests", Now: amount(last.Requests) + " a minute", Curves: []curve{
		{Name: "in the minute before", Tone: "busy", measure: func(c httpapi.Counts) float64 { return float64(c.Requests) }},
	}}
	failures := plot{Title: "Errors", Now: percent(last.ServerErrors, last.Requests) + " 5xx", Curves: []curve{
		{Name: "4xx", Tone: "plain", measure: func(c httpapi.Counts) float64 { return percentage(c.ClientErrors, c.Requests) }},
		{Name: "5xx or no answer", Tone: "bad", measure: func(c httpapi.Counts) float64 { return percentage(c.ServerErrors, c.Requests) }},
	}}
	latency := plot{Title: "Slow answers", Now: "p95 " + cmp.Or(last.Latency(), "unknown")}
	for i, tone := range []string{"busy", "warn", "bad"} {
		slower := func(c httpapi.Counts) float64 { return percentage(c.Slower[i], c.Successes()) }
		latency.Curves = append(latency.Curves, curve{Name: ">" + httpapi.SlowBounds[i].String(), Tone: tone, measure: slower})
	}
	out.Plots = []plot{requests.draw(series, axis, ""), failures.draw(series, axis, "%"), latency.draw(series, axis, "%")}
	return out, nil
}

// draw returns the plot with its scale and its paths. They have gaps where points are missing, because nothing is known there.
func (p plot) draw(s httpapi.Series, axis timeAxis, unit string) plot {
	peak := 2.0
	for _, c := range p.Curves {
		for _, point := range s.Points {
			peak = max(peak, c.measure(point.Counts))
		}
	}
	top := roundUp(peak)
	for _, level := range []float64{0, top / 2, top} {
		p.Levels = append(p.Levels, label{At: 100 - 100*level/top, Text: amount(uint64(level)) + unit})
	}
	gap := 3 * time.Duration(s.StepSeconds) * time.Second
	for n, c := range p.Curves {
		if n > 0 && !slices.ContainsFunc(s.Points, func(p httpapi.Point) bool { return c.measure(p.Counts) > 0 }) {
			continue // a red line at zero would look like trouble
		}
		var line, area strings.Builder
		for i, point := range s.Points {
			x, y := axis.place(point.At), 100-100*c.measure(point.Counts)/top
			if i == 0 || point.At.Sub(s.Points[i-1].At) > gap {
				fmt.Fprintf(&line, "M%g %.1f", x, y)
				fmt.Fprintf(&area, "M%g 100", x)
			}
			fmt.Fprintf(&line, "L%g %.1f", x, y)
			fmt.Fprintf(&area, "L%g %.1f", x, y)
			if i == len(s.Points)-1 || s.Points[i+1].At.Sub(point.At) > gap {
				area.WriteString("V100Z")
			}
		}
		p.Curves[n].Line, p.Curves[n].Area = line.String(), area.String()
	}
	return p
}

// roundUp returns the least round number that is not below n, and whose half is round too.
func roundUp(n float64) float64 {
	unit := 2 * math.Pow(10, math.Floor(math.Log10(n/2)))
	return unit * math.Ceil(n/unit)
}
