package history

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/diff"
)

// Evidence is what is known about a request besides the ledger.
type Evidence struct {
	Now time.Time
	// Onsets has, for each edge, what it saw of the routes that take the request.
	Onsets []traffic.Onset
	// NoEndpoints means that a backend has none, and Unhealthy that none of those that it has can be used.
	NoEndpoints, Unhealthy bool
	// Expired is when the certificate that the client is shown expired, or zero if it has not.
	Expired time.Time
}

// Basis says why a change is suspected.
type Basis string

// The bases, the strongest first.
const (
	ByOutcome Basis = "outcome" // the configuration itself fails the request since then, or did what was wanted until then
	ByOnset   Basis = "onset"   // errors began on the edges when they got the change
	ByRecency Basis = "recency" // it is the last change that could explain a failure
)

// Verdict names the change that most probably made a request fail.
type Verdict struct {
	Step
	Basis Basis
	// Good is the revision from before the step. It is 0 if no change is suspected.
	Good uint64
	// Without is what the request would get now if the objects of Changes were as in that revision. It is nil if that would
	// not bring back what the request got there.
	Without *Handling
	// Later is the number of steps that came after this one. If no change is suspected, it counts all that were cleared.
	Later int
}

// suspicion is a step of a ring that is suspected, and the test for the end of its harm.
type suspicion struct {
	ring   []served
	step   Step
	basis  Basis
	later  int
	mended func(Handling) bool
}

// Suspect returns the change that most probably made the request fail.
//
// If the configuration itself fails the request, that is the step at which it began to. Otherwise it is the newest step
// whose facets can explain the symptom, which still has its effect, and which the edges do not clear. For example, with
//
//	r5  the backend changes     r6  a timeout is raised     r7  a header is added
//
// and server errors on edges that last succeeded with r4, it is r5. If they last succeeded with r5, no change is suspected.
func (h *RequestHistory) Suspect(ctx context.Context, e Evidence) (Verdict, error) {
	for _, ring := range h.rings {
		if s := h.failingSince(ring); s != nil {
			return h.confirm(ctx, *s)
		}
	}
	cleared := 0
	for _, ring := range h.rings {
		s, n := h.likeliest(ring, e)
		if s != nil {
			return h.confirm(ctx, *s)
		}
		cleared = max(cleared, n)
	}
	return Verdict{Later: cleared}, nil
}

// SuspectSince is like Suspect for a caller who knows that the request got what it should at a moment. It returns the
// changes by which it gets something else now.
func (h *RequestHistory) SuspectSince(ctx context.Context, good Point) (Verdict, error) {
	then := -1
	for i, s := range h.rings[1] {
		if s.Revision == good.Revision || good.Revision == 0 && s.target.position <= good.Position {
			then = i
		}
	}
	if then < 0 {
		return Verdict{}, fmt.Errorf("%w among the newest revisions that all edges were to serve; name the objects in place of the URL", ErrNoMoment)
	}
	// The first ring may have a change that the last one lacks.
	ring := append(slices.Clone(h.rings[1][then:]), newestOf(h.rings[0]))
	wanted := h.handling(ring[0].revision)
	mended := func(got Handling) bool { return len(h.differences(wanted, got)) == 0 }
	steps := slices.DeleteFunc(h.steps(ring), func(s Step) bool { return s.from.revision == nil || mended(s.After) })
	if len(steps) == 0 || mended(h.handling(newestOf(ring).revision)) {
		return Verdict{}, nil
	}
	steps[0].from = ring[0] // what lies between did not touch the request
	return h.confirm(ctx, suspicion{ring: ring, step: steps[0], basis: ByOutcome, later: len(steps) - 1, mended: mended})
}

// failingSince returns the step since which the configuration fails more of the requests than it once did, or nil.
func (h *RequestHistory) failingSince(ring []served) *suspicion {
	failing := h.handling(newestOf(ring).revision).Failing
	steps := h.steps(ring)
	for i, step := range slices.Backward(steps) {
		// A failing share that has only grown began with its first step.
		grew := i > 0 && step.Before.Failing > 0 && steps[i-1].from.revision != nil && steps[i-1].Before.Failing < step.Before.Failing
		if step.from.revision != nil && step.Before.Failing < failing && !grew {
			mended := func(got Handling) bool { return got.Failing <= step.Before.Failing }
			return &suspicion{ring: ring, step: step, basis: ByOutcome, later: len(steps) - 1 - i, mended: mended}
		}
	}
	return nil
}

// maxQuietAge is how long a change stays suspect if no edge ties it to a failure.
const maxQuietAge = 24 * time.Hour

// likeliest returns the newest step that fits the evidence, or else nil and the number of steps that it has cleared.
func (h *RequestHistory) likeliest(ring []served, e Evidence) (_ *suspicion, cleared int) {
	present := h.handling(newestOf(ring).revision)
	steps := h.steps(ring)
	var minor *suspicion
	for i, step := range slices.Backward(steps) {
		if step.from.revision == nil || step.Before.Failing == 100 {
			break // the request began to work here, and what came before is over
		}
		cleared++
		facets, fit := e.suspectFacets(step)
		renewal := step.from.revision == step.to.revision
		if len(facets) == 0 || !renewal && h.agree(present, step.Before, facets...) {
			continue
		}
		s := &suspicion{ring: ring, step: step, basis: ByRecency, later: len(steps) - 1 - i}
		s.mended = func(got Handling) bool {
			// What the request got before may have changed since, for reasons of its own.
			remains := func(f diff.Facet) bool { return h.agree(got, step.After, f) }
			gone := got.Failing == 0 && !h.agree(got, present, facets...) && !slices.ContainsFunc(facets, remains)
			return gone || h.agree(got, step.Before, facets...)
		}
		implicate, acquit := h.witnesses(step, facets, e)
		switch {
		case implicate > acquit:
			s.basis = ByOnset
		case acquit > 0, e.Now.Sub(step.At) > maxQuietAge:
			continue
		}
		if fit {
			return s, 0
		}
		if minor == nil {
			minor = s
		}
	}
	return minor, cleared
}

// The facets by the harm that they can do.
var (
	ofDestination = []diff.Facet{diff.Answer, diff.Backends, diff.Weights}
	ofConnection  = []diff.Facet{diff.Balancing, diff.BackendTLS, diff.BackendOptions}
	ofRefusal     = []diff.Facet{diff.Authorisation, diff.Addresses, diff.RateLimits, diff.PathRewrite, diff.HostRewrite}
	ofHandshake   = []diff.Facet{diff.Certificate, diff.Handshake, diff.ClientCertificate}
)

// suspectFacets returns those facets of a step that can explain the symptom. If there is no symptom, any can. fit is
// false if they seldom do harm, or are not known.
func (e Evidence) suspectFacets(s Step) (facets []diff.Facet, fit bool) {
	failing := slices.IndexFunc(e.Onsets, traffic.Onset.Failing)
	var can, otherwise []diff.Facet
	switch {
	case e.NoEndpoints:
		can = ofDestination
	case e.Unhealthy:
		can = slices.Concat(ofDestination, ofConnection)
	case failing >= 0 && e.Onsets[failing].ServerErrors():
		can, otherwise = slices.Concat(ofDestination, ofConnection, ofRefusal), []diff.Facet{Undecided}
		// A timeout must have become much shorter, and cannot have run out sooner than it is long.
		shorter := s.After.Timeout > 0 && (s.Before.Timeout == 0 || s.After.Timeout <= s.Before.Timeout*3/4)
		if shorter && e.Onsets[failing].BadAt.Sub(s.At) >= s.After.Timeout {
			can = append(can, diff.Timeouts)
		}
	case failing >= 0:
		can = slices.Concat(ofDestination, ofConnection, ofRefusal)
		otherwise = []diff.Facet{Undecided, diff.Headers, diff.Filters, diff.HTTPOptions}
	case s.At.Before(e.Expired): // the certificate was good then
	case !e.Expired.IsZero():
		can = ofHandshake
	default:
		can, otherwise = slices.Concat(ofDestination, ofConnection, ofRefusal, ofHandshake), s.Facets
	}
	fit = overlap(s.Facets, can)
	if !fit {
		can = otherwise
	}
	return slices.DeleteFunc(slices.Clone(s.Facets), func(f diff.Facet) bool { return !slices.Contains(can, f) }), fit
}

// witnesses counts the edges on which errors began when they got a step, and those that answered well with it or failed
// before it. Answers that succeed clear a step only if something fails now: a wrong backend may answer 200 too.
func (h *RequestHistory) witnesses(s Step, facets []diff.Facet, e Evidence) (implicate, acquit int) {
	// has reports whether a revision has the effect of the step. One from before the period has not.
	has := func(n uint64) bool {
		return h.revisions[n] != nil && !h.agree(h.handling(h.revisions[n]), s.Before, facets...) && h.revisions[n].Position >= s.to.Position
	}
	for _, o := range e.Onsets {
		switch {
		case !o.Failing() && !e.NoEndpoints && !e.Unhealthy:
		case has(o.Good), o.Failing() && !has(o.Bad):
			acquit++
		case o.Failing() && (o.Good > 0 || o.BadAt.Sub(s.At) < maxQuietAge):
			implicate++
		}
	}
	return implicate, acquit
}

// confirm finds the objects that have to be as they were before a step for its harm to end now. They need not be those of
// the step: another change may have hidden behind it, and have the same effect.
func (h *RequestHistory) confirm(ctx context.Context, s suspicion) (Verdict, error) {
	v := Verdict{Step: s.step, Basis: s.basis, Good: s.step.from.Revision, Later: s.later}
	if err := h.attribute(ctx, &v.Step); err != nil {
		return Verdict{}, err
	}
	var likely []ledger.ObjectKey
	for _, c := range v.Changes {
		if c.Object == (ledger.ObjectKey{}) || s.step.from.revision == s.step.to.revision {
			return v, nil // no other version of an object undoes it
		}
		likely = append(likely, c.Object)
	}
	present, good := h.withAbsorbed(newestOf(s.ring).revision), s.step.from.revision
	keys, err := h.fewest(ctx, present, good, h.differing(good, present), likely, s.mended)
	if err != nil || keys == nil {
		return v, err
	}
	without, err := h.try(present, good, keys)
	if err != nil {
		return Verdict{}, err
	}
	v.Without, v.Changes, v.Undecided = &without, nil, false
	since := s.ring[slices.IndexFunc(s.ring, func(x served) bool { return x.target.position == s.step.to.target.position }):]
	since = append(slices.Clone(since), served{present, newestOf(s.ring).target})
	for _, k := range keys {
		from := s.step.from
		for _, to := range since {
			if !selection.Same(h.version(from.revision, k), h.version(to.revision, k)) {
				v.Changes = append(v.Changes, h.changeOf(k, from, to))
				break
			}
			from = to
		}
	}
	return v, nil
}
