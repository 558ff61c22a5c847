package httpapi

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/projector/explain"
)

// The API answers about a request with data, which is redacted as such. Clients make words of it with these methods.

// String returns what the request gets, as the end of "the request is …".
func (r RequestResult) String() string {
	var backends []string
	for _, b := range r.Backends {
		if b.Share < 100 {
			b.Service += fmt.Sprintf(" (%.4g %%)", b.Share)
		}
		backends = append(backends, b.Service)
	}
	switch {
	case r.Hidden:
		return "taken by a route " + elsewhere
	case r.Outcome == "":
		return "not served"
	case r.Outcome == explain.Unknown:
		return "handled in a way that cannot be predicted"
	case len(backends) > 0 && r.Failing > 0:
		return fmt.Sprintf("forwarded to %s, and %.4g %% fail at the proxy", strings.Join(backends, ", "), r.Failing)
	case len(backends) > 0:
		return "forwarded to " + strings.Join(backends, ", ")
	case r.Outcome == explain.Closed:
		return "refused a connection"
	case r.Outcome == explain.NotFound:
		return "answered 404, without a route"
	case r.Outcome == explain.Redirected:
		return fmt.Sprintf("redirected (%d) to %s", r.Status, r.Location)
	case r.Status == 0:
		return "failed by the proxy, without a backend"
	}
	return fmt.Sprintf("answered %d by the proxy", r.Status)
}

// String returns the effect in a few words.
func (e RequestEffect) String() string {
	var facets []string
	for _, f := range e.Facets {
		facets = append(facets, string(f))
	}
	text := e.Before.String() + " → " + e.After.String()
	switch {
	case e.Before.String() != e.After.String():
	case len(facets) > 0:
		text = "changes its " + strings.Join(facets, ", ")
	default:
		text = "may change what it gets"
	}
	if e.Undecided {
		return "undecided: " + text
	}
	return text
}

func utc(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

// Conclusion returns the result in one sentence. The changes of a cause follow it.
func (b RequestBlame) Conclusion() string {
	since := ""
	if !b.Since.IsZero() {
		since = " since " + utc(b.Since)
	}
	switch {
	case b.Cause == nil && b.Withheld != nil && (b.Now.Failing > 0 || b.Cleared == 0):
		return "the source has a change to this request that is not served"
	case b.Cause == nil && b.Now.Hidden:
		return "no change that you may see touches this request" + since
	case b.Cause == nil && b.Cleared > 0 && b.fails():
		return fmt.Sprintf("no change explains the failure; %s touched this request%s", Count(b.Cleared, "change"), since)
	case b.Cause == nil && b.Cleared > 0:
		return fmt.Sprintf("nothing is seen to fail, and no change is suspected; %s touched this request%s", Count(b.Cleared, "change"), since)
	case b.Cause == nil:
		return "no change touches this request" + since
	case b.Cause.Basis == history.ByOutcome:
		return "the cause is this change"
	case b.Cause.Basis == history.ByOnset:
		return "the cause is most probably this change, with which errors began"
	}
	return "the last change that could have harmed it is this one; no edge has seen errors begin with it"
}

// fails reports whether anything is seen to be wrong with the request.
func (b RequestBlame) fails() bool {
	return b.Now.Failing > 0 || len(b.Troubles) > 0 || slices.ContainsFunc(b.Edges, func(e EdgeOnset) bool { return !e.BadAt.IsZero() })
}

// String says what the request would get, and what keeps that back.
func (w Withheld) String() string {
	why := "that waits to be served; see chancery describe " + w.Objects[0]
	if len(w.Holds) > 0 {
		why = fmt.Sprintf("that is kept back by the hold %s; see chancery hold show %s", strings.Join(w.Holds, " and "), w.Holds[0])
	}
	return fmt.Sprintf("with %s as in the source, the request would be %s, but %s", ReadableObjects(w.Objects...), w.Would, why)
}

// ReadableObjects names objects in a sentence. It omits the _ of those that are in no namespace.
func ReadableObjects(objects ...string) string {
	return strings.ReplaceAll(strings.Join(objects, " and "), "/_/", "/")
}

// Evidence returns what speaks for the conclusion or against it, one statement in each element.
func (b RequestBlame) Evidence() (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	if c := b.Cause; c != nil {
		add("r%d, at %s: %s", c.Revision, utc(c.At), c.Effect)
		if c.Without != nil {
			add("without the change, the request would now be %s", c.Without)
		}
		if c.Later > 0 {
			add("the request was touched by %s too", Count(c.Later, "later change"))
		}
	}
	if b.Withheld != nil {
		add("%s", b.Withheld)
	}
	for _, t := range b.Troubles {
		certificate := strings.TrimSuffix("the certificate in "+t.Of, " in ")
		switch t.What {
		case NoEndpoints:
			add("%s has no ready endpoint, at %s", t.Of, Count(t.Edges, "edge"))
		case Unhealthy:
			add("no endpoint of %s is healthy, at %s", t.Of, Count(t.Edges, "edge"))
		case ConnectFailures:
			add("connections to %s have failed, at %s", t.Of, Count(t.Edges, "edge"))
		case Expired:
			add("%s expired at %s", certificate, utc(t.At))
		case WrongHost:
			add("%s is not for this host", certificate)
		}
	}
	var well []string
	for _, e := range b.Edges {
		if e.BadAt.IsZero() {
			well = append(well, e.Edge)
			continue
		}
		line := fmt.Sprintf("edge %s: the route began to fail at %s, with r%d (%d 5xx and %d 4xx in %s)",
			e.Edge, utc(e.BadAt), e.Bad, e.Since.ServerErrors, e.Since.ClientErrors, Count(int(e.Since.Requests), "request"))
		switch {
		case e.Good > 0 && e.Good == e.Bad:
			line += "; no change came with that, as it had answered well with the same revision"
		case e.Good > 0:
			line += fmt.Sprintf("; it last answered well with r%d", e.Good)
		}
		lines = append(lines, line)
	}
	if len(well) > 0 {
		well = distinct(well, func(edge string) string { return edge })
		add("the route answers well at %s: %s", Count(len(well), "edge"), strings.Join(well, ", "))
	}
	for _, f := range b.Findings {
		add("%s has the %s %s: %s", f.Object, f.Severity, f.Code, f.Message)
	}
	return lines
}

// Advice returns what to do about the cause. It has no command for UndoRollback and UndoRelease: see Command.
func (u Undo) Advice() string {
	objects := ReadableObjects(u.Objects...)
	switch {
	case u.How == UndoRollback:
		return "it can be rolled back"
	case u.How == UndoRelease:
		return fmt.Sprintf("it is the hold %s, which is not rolled back but released", u.Hold)
	case u.How == UndoEdit && objects == "":
		return "settings cannot be rolled back; change them back in the Fleet, or in the hub's flags"
	case u.How == UndoEdit:
		return fmt.Sprintf("%s cannot be rolled back: such objects say what exists and who may use it, and an old version "+
			"could send requests nowhere or bring back a withdrawn permission; undo the change in the cluster", objects)
	case u.How == UndoAsk && objects == "":
		return "the change is another team's, or the platform's; give this URL to your platform team, who can see it and undo it"
	case u.How == UndoAsk:
		return fmt.Sprintf("%s is another team's; ask them or an operator to roll it back to r%d", objects, u.To)
	case u.How == UndoDowngrade:
		return "an upgrade cannot be rolled back with a hold; run the earlier build of the hub again"
	}
	return "going back is not known to end its effect; fix the source, or name the objects and the restore point of a rollback"
}

// Command returns the command that undoes the cause, or "" if there is none.
func (u Undo) Command() string {
	switch u.How { //nolint:exhaustive // the others have no command
	case UndoRollback:
		return fmt.Sprintf("chancery rollback %s --to r%d", strings.Join(u.Objects, " "), u.To)
	case UndoRelease:
		return (&Action{Do: DoReleaseHold, ID: u.Hold}).Command()
	}
	return ""
}

// Refusal says why the cause cannot be rolled back, and what to do. It returns "" if it can.
func (b RequestBlame) Refusal() string {
	switch {
	case b.Cause == nil:
		return "there is nothing to roll back: " + b.Conclusion()
	case b.Cause.Undo.How == UndoRollback:
		return ""
	}
	return strings.TrimSuffix(b.Cause.Undo.Advice()+": "+b.Cause.Undo.Command(), ": ")
}
