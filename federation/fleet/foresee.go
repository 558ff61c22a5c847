package fleet

import (
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation/selection"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/effect"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// Some harm needs no canary, because the diff and the counts of the last minute show it. An edit waits before the first ring if
//
//   - it replaces a hostname, a port or a match, and so drops requests of a busy route: that is what a typing error looks like;
//   - or it redirects the requests of a busy route to themselves.
//
// It waits until it is edited again, until the owner of the route names the requests in projector.GivesUpAnnotation, or
// until the route has had no request for a minute. A pure removal and a withdrawn permission replace nothing, and never wait.

// Traffic has the recent counts of the edges. It is a hint: no replica has to get the same. It must be safe for concurrent use.
type Traffic interface {
	// Recent returns the number of requests that a route of a fleet had in about the last minute. ok is false while the
	// edges' counts are still to come.
	Recent(fleet ledger.FleetName, route string) (requests uint64, ok bool)
}

const (
	// busyRequests is the number of recent requests from which a route is busy. Somebody who tries a route by hand sends fewer.
	busyRequests = 20
	// recountPeriod is how often the counts are looked at again, while an edit waits because of them.
	recountPeriod = 5 * time.Second
)

// Harm is what a Wait of the reason Foreseen prevents.
type Harm struct {
	Object ledger.ObjectKey // whose edit would do it
	// Loops means that requests would be redirected to themselves. Otherwise they would be dropped.
	Loops bool
	// ToOthers means that some are another tenant's, which the author may neither see nor give up.
	ToOthers bool
	// Shared means that the object has copies in other clusters, or may have.
	Shared bool
}

// describe returns the reason for the wait, and its remedy. requests names those of the author.
func (h Harm) describe(requests string) message.Text {
	what := "it would drop the requests for %s"
	if h.Loops {
		what = "it would redirect the requests for %s to themselves"
	}
	what += ", so the previous version is served; "
	switch {
	case h.ToOthers && h.Loops:
		return message.Sprintf(what+"correct the redirect", "a busy route of another team")
	case h.ToOthers && h.Shared:
		return message.Sprintf(what+"a listener that differs between clusters serves only its own cluster's routes, so apply the edit in all of them; "+
			"to move a hostname or port, add the new one first", "a busy route of another team")
	case h.ToOthers:
		return message.Sprintf(what+"add the new hostname or port first, and remove the old one later", "a busy route of another team")
	}
	k := h.Object
	return message.Sprintf(what+"if that is intended, add this annotation in Git, or run: kubectl annotate --overwrite -n %s %s/%s '%s=%s'",
		requests, k.Namespace, strings.ToLower(k.Kind), k.Name, projector.GivesUpAnnotation, requests)
}

// recountAt returns a time that advances each recountPeriod, to trigger passes, while an edit waits on traffic, or zero.
func (c *Core) recountAt() time.Time {
	for _, w := range c.waits {
		if w.Reason == Foreseen || w.Reason == EdgesUnheard {
			return c.now.Truncate(recountPeriod)
		}
	}
	return time.Time{}
}

// waitForHarm makes edits wait that would drop a busy route's requests or redirect them in a loop. It compares the last ring
// with all that is wanted, so requests that another change will take over do not count as dropped.
func (p *pass) waitForHarm(wanted *Compiled) {
	batches := slices.DeleteFunc(p.batches(), func(b *batch) bool { return !p.passesRings(b) })
	if p.recent == nil || len(batches) == 0 {
		return
	}
	last := &known{Compiled: p.compile(p.rings.Last), selection: p.rings.Last}
	served := last.Snapshot
	loops := effect.Loops(served, wanted.Snapshot)
	for _, b := range batches {
		previous := selection.Versions{} // of the edits that replace an address
		for k, version := range b.changes {
			if !p.changes[k].edit {
				continue // somebody has chosen this version, or has released it from a hold
			}
			if was := last.lastGood(k, p.sourceOf); kinds.All.ReplacesAddress(was, version) {
				previous[k] = was
			}
			// A route that is being deleted has given its requests up.
			innocent := func(h effect.Harm) bool { return h.After.Source != k || p.wantedVersion(h.Before.Source) == nil }
			p.waitIfBusy(k, slices.DeleteFunc(slices.Clone(loops), innocent), true)
		}
		if len(previous) == 0 {
			continue
		}
		dropped := effect.Dropped(served, wanted.Snapshot, p.snapshot(p.wanted, previous))
		for k, was := range previous {
			// If a Gateway and its route both get the wrong hostname, either does the harm, so both wait.
			innocent := func(h effect.Harm) bool {
				route := projector.WithoutCluster(h.Before.Source) // it is not known for connections
				return kinds.All.Routes(was) > 0 && route.Name != "" && route != projector.WithoutCluster(k)
			}
			p.waitIfBusy(k, slices.DeleteFunc(slices.Clone(dropped), innocent), false)
		}
	}
}

// maxNamedHarms bounds the groups of dropped or looping requests that one Wait lists.
const maxNamedHarms = 16

// waitIfBusy makes the edit of k wait if it harms a busy route whose owner has not given the requests up by annotation.
func (p *pass) waitIfBusy(k ledger.ObjectKey, harms []effect.Harm, loops bool) {
	if len(harms) == 0 {
		return
	}
	// An edit that waits does not slip through in the first quiet minute, but only when all clients have left.
	busy := uint64(busyRequests)
	if p.waited[k].Reason == Foreseen {
		busy = 1
	}
	w := Wait{Harm: Harm{Object: k, Loops: loops, Shared: p.basis.settings.Shares(k.Cluster, k.Namespace)}}
	givenUp := projector.GivenUp(p.changes[k].version)
	var named []string // also those that are given up already, because the suggested command replaces the annotation
	for _, h := range harms {
		route := h.Before.Source
		own := route.Name == "" || tenantOf(&p.basis.settings, route) == p.changes[k].tenant
		confirmed := own && h.Among(givenUp) || h.Among(projector.GivenUp(p.wantedVersion(route)))
		requests, known := p.recent(h.Before.Name)
		if !known && !confirmed {
			p.waits[k] = Wait{Reason: EdgesUnheard}
			return
		}
		if requests < busy {
			continue
		}
		if own && len(named) < maxNamedHarms && !slices.Contains(named, h.Requests()) {
			named = append(named, h.Requests())
		}
		if !confirmed {
			w.Reason, w.Harm.ToOthers = Foreseen, w.Harm.ToOthers || !own
		}
	}
	if w.Reason == Foreseen {
		w.On = strings.Join(named, ",")
		p.waits[k] = w
	}
}

// wantedVersion returns the wanted version of any object, also of one that no selection names.
func (p *pass) wantedVersion(k ledger.ObjectKey) *projector.Object {
	if _, named := p.source[k]; named {
		return p.wanted.Of(k, p.sourceOf)
	}
	return p.compiler.c.Source(k)
}
