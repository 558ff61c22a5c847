package httpapi

import (
	"fmt"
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
	case b.Cause == nil && b.Now.Hidden:
		return "no change that you may see touches this request" + since
	case b.Cause == nil && b.Cleared > 0:
		return fmt.Sprintf("no change touches this request in a way that explains a failure; %s cleared%s", Count(b.Cleared, "change"), since)
	case b.Cause == nil:
		return "no change touches this request" + since
	case b.Cause.Basis == history.ByOutcome:
		return "the cause is this change"
	case b.Cause.Basis == history.ByOnset:
		return "the cause is most probably this change, with which errors began"
	}
	return "the last change that could have harmed it is this one; no edge has seen errors begin with it"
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
	for _, t := range b.Troubles {
		certificate := strings.TrimSuffix("the certificate in "+t.Of, " in ")
		switch t.What {
		case NoEndpoints:
			add("%s has no ready endpoint, at %s", t.Of, Count(t.Edges, "edge"))
		case Unhealthy:
			add("no endpoint of %s is healthy, at %s", t.Of, Count(t.Edges, "edge"))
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
		line := fmt.Sprintf("%s: the route fails since %s, with r%d (%d 5xx and %d 4xx in %s)",
			e.Edge, utc(e.BadAt), e.Bad, e.Since.ServerErrors, e.Since.ClientErrors, Count(int(e.Since.Requests), "request"))
		if e.Good > 0 {
			line += fmt.Sprintf("; it last answered well with r%d", e.Good)
		}
		lines = append(lines, line)
	}
	if len(well) > 0 {
		add("the route does not fail on %s", strings.Join(distinct(well, func(edge string) string { return edge }), ", "))
	}
	for _, f := range b.Findings {
		add("%s has the %s %s: %s", f.Object, f.Severity, f.Code, f.Message)
	}
	return lines
}

// Advice returns what to do about the cause. It has no command for UndoRollback and UndoRelease: see Command.
func (u Undo) Advice() string {
	objects := strings.Join(u.Objects, " and ")
	switch {
	case u.How == UndoRollback:
		return "it can be rolled back"
	case u.How == UndoRelease:
		return fmt.Sprintf("it is the hold %s, which is not rolled back but released", u.Hold)
	case u.How == UndoEdit && objects == "":
		return "settings cannot be rolled back; change them back in the Fleet, or in the hub's flags"
	case u.How == UndoEdit:
		return fmt.Sprintf("%s cannot be rolled back, because such objects are always served as they are; undo the change in the cluster", objects)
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
