package console

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // the image has no zones of its own

	"github.com/chancery-dev/chancery/httpapi"
)

// sliderStops bounds the number of changes on the slider.
const sliderStops = 100

// A slider has a stop after each change, oldest first. The last stop is the present.
type slider struct {
	Stops []stop
	Index int // of the stop that the page shows
}

type stop struct {
	// At names the last moment before the next change, when this one had come as far as it would on its own.
	At    string
	Label string
	Tone  string
}

// Last returns the index of the present.
func (s *slider) Last() int { return len(s.Stops) - 1 }

// Current returns the stop that the page shows.
func (s *slider) Current() stop { return s.Stops[s.Index] }

// Step returns the stop that is n further, or nil if there is none.
func (s *slider) Step(n int) *stop {
	if i := s.Index + n; i >= 0 && i < len(s.Stops) {
		return &s.Stops[i]
	}
	return nil
}

// Moments returns the moments of all stops, for slide.
func (s *slider) Moments() string {
	moments := make([]string, len(s.Stops))
	for i, stop := range s.Stops {
		moments[i] = stop.At
	}
	return strings.Join(moments, " ")
}

// sliderOver returns a slider over changes, which are given newest first.
func (v *visit) sliderOver(changes []httpapi.Event) *slider {
	changes = slices.DeleteFunc(slices.Clone(changes), routine)
	changes = slices.CompactFunc(changes, func(a, b httpapi.Event) bool { return a.Position == b.Position })
	s := &slider{}
	for i := len(changes) - 1; i > 0; i-- {
		e := changes[i]
		if e.Position <= v.Status.Position {
			s.Index = len(s.Stops)
		}
		s.Stops = append(s.Stops, stop{
			At:    fmt.Sprintf("position:%d", changes[i-1].Position-1),
			Label: e.Time.In(v.Zone).Format(time.TimeOnly) + " " + headline(e), Tone: changeTone(e),
		})
	}
	s.Stops = append(s.Stops, stop{Label: "Now", Tone: "good"})
	if v.At == "" || len(changes) > 0 && changes[0].Position <= v.Status.Position {
		s.Index = s.Last()
	}
	return s
}

// travel puts the visit at a moment, as a person names it, and loads the status of the chosen fleet.
func (v *visit) travel(name string) error {
	at := resolveMoment(name, v.now.UTC())
	if at != "" {
		v.oneFleet()
	}
	if at == "" && v.Fleet == "" {
		return nil
	}
	status, err := get[httpapi.Status](v, "/v1/status", "at", at)
	if err != nil {
		return err
	}
	v.At, v.Status = at, status
	changes := v.recent
	// Near its left end, the slider is extended further into the past.
	if len(changes) == sliderStops && status.Position < changes[sliderStops*3/4].Position {
		older, err := v.api.History(v.r.Context(), query("changes", true, "limit", sliderStops/2, "before", status.Position+1))
		if err != nil {
			return err
		}
		changes = slices.Concat(changes, older.Items)
		slices.SortStableFunc(changes, func(a, b httpapi.Event) int { return cmp.Compare(b.Position, a.Position) })
	}
	v.Slider = v.sliderOver(changes)
	return nil
}

// zoneOf returns the time zone of a browser, which the script puts in a cookie. Without the script, it is UTC.
func zoneOf(r *http.Request) *time.Location {
	const maxName = 64
	if cookie, err := r.Cookie("chancery-zone"); err == nil && len(cookie.Value) <= maxName {
		if zone, err := time.LoadLocation(cookie.Value); err == nil {
			return zone
		}
	}
	return time.UTC
}

// resolveMoment turns a time of day, a date and time, or an age into a time that means the same tomorrow and elsewhere. Times
// are read in the zone of now, and a time of day is the last such time. Other names are returned as they are, for the API.
func resolveMoment(name string, now time.Time) string {
	zone := now.Location()
	for _, layout := range []string{"15:04", time.TimeOnly} {
		if clock, err := time.Parse(layout, name); err == nil {
			t := time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), clock.Second(), 0, zone)
			if t.After(now) {
				t = t.AddDate(0, 0, -1)
			}
			return t.UTC().Format(time.RFC3339)
		}
	}
	for _, layout := range []string{"2006-01-02 15:04", time.DateTime, exactLayout} {
		t, err := time.ParseInLocation(layout, name, zone)
		known := t.Location() == zone || t.Location() == time.UTC // any other abbreviation would be read as UTC
		if err == nil && known {
			return t.UTC().Format(time.RFC3339)
		}
	}
	if age, err := time.ParseDuration(name); err == nil && age > 0 {
		return now.Add(-age).UTC().Format(time.RFC3339)
	}
	if name == "now" {
		return ""
	}
	return name
}

// slide redirects to a page at another moment: the one that was typed, or that of the slider's stop. A typed time is in the
// viewer's zone, and the address gets it in UTC, so that it means the same to a colleague. The restore point of a rollback
// takes the same way, under the name "to".
func slide(w http.ResponseWriter, r *http.Request) {
	param := "at"
	if r.URL.Query().Has("to") {
		param = "to"
	}
	at := resolveMoment(strings.TrimSpace(r.FormValue(param)), time.Now().In(zoneOf(r)))
	moments := strings.Split(r.FormValue("moments"), " ")
	if i, err := strconv.Atoi(r.FormValue("stop")); err == nil && i >= 0 && i < len(moments) {
		at = moments[i]
	}
	to, err := url.Parse(r.FormValue("page"))
	if err != nil {
		to = &url.URL{}
	}
	// Only the last element of the path is used, escaped, so that the redirect cannot leave the console.
	_, name := path.Split(to.Path)
	http.Redirect(w, r, address("/"+url.PathEscape(name), set(to.Query(), []any{param, at})), http.StatusSeeOther)
}
