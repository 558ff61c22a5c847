package httpapi

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/consensus"
	"github.com/chancery-dev/chancery/projector"
)

// maxListed bounds how many objects of a pending deletion are listed.
const maxListed = 100

func statusOf(in hub.Inside, install string, replicas consensus.Status) Status {
	f := in.Fleet
	out := Status{
		Fleet: string(f.Name), Install: install, Now: in.Now, Position: uint64(in.State.Position), Term: in.State.Term,
		Deciding: in.Deciding, LastGood: f.LastGood, Envoys: in.Answers.Envoys, Served: in.Answers.Served, Behind: in.Answers.Behind,
		Clusters: clustersOf(in), Edges: edgesOf(in), Holds: holdsOf(in), PendingDeletions: pendingDeletions(in),
		Objects: map[string]int{}, Ignored: map[string]int{}, Notes: []Note{},
	}
	if !in.Compiled.IsZero() {
		out.Compiled = in.Compiled.String()
	}
	if f.TargetPosition > 0 {
		out.Target = &Target{
			Generation: f.Target.Generation, Revision: f.Target.Revision,
			Fingerprint: f.Target.Fingerprint.String(), Why: f.Target.Why, Position: uint64(f.TargetPosition), At: f.TargetAt,
		}
		for _, ring := range f.Target.Rings {
			out.Target.Rings = append(out.Target.Rings, RingTarget{Name: ring.Name, Revision: ring.Revision})
		}
	}
	for _, r := range f.UnderWay() {
		out.Rollouts = append(out.Rollouts, rolloutOf(in, *r))
	}
	if stopped := in.Progress.Stopped; stopped != nil {
		out.Stopped = &Stopped{Rollout: stopped.Rollout, Message: stopped.Message, Next: afterStop(f, stopped)}
	}
	for _, k := range in.Progress.Pending() {
		if !in.Progress.Where(k).Served {
			out.Waiting++
		}
	}
	out.replicas(in, replicas)
	newest := f.Newest()
	if newest != nil {
		out.Newest = newest.Revision
	}
	for o := range in.Objects.All() {
		k := o.Key
		if in.Objects.Shadow(k.Cluster) {
			continue
		}
		r, ok := in.Report(k)
		if !ok {
			out.Objects[string(unknownState)]++
			continue
		}
		out.Objects[string(r.State)]++
		if r.State == projector.Ignored {
			out.Ignored[r.Why]++
		}
		for _, finding := range r.Findings {
			switch finding.Severity {
			case projector.Error:
				out.Errors++
			case projector.Warning:
				out.Warnings++
			case projector.Info:
			}
		}
	}
	for _, s := range out.Clusters {
		out.Errors += len(s.Findings)
		out.Warnings += len(s.Throttled)
	}
	out.notes(in, newest)
	for _, text := range replicaNotes(in, replicas) {
		out.Notes = append(out.Notes, Note{Text: text})
	}
	out.State = fleetState(in)
	if out.State == Serving && holdsAnything(in) {
		out.State = Held
	}
	if (out.State == Serving || out.State == Held) && out.changesWait(in) {
		out.State = Applying
	}
	out.Recovering = in.Listening || f.Lost != nil && f.Lost.Open
	out.Missing, out.MissingSince = federation.MissingEnvoys(in.Edges, in.Now)
	out.InSync = out.Target != nil && (out.State == Serving || out.State == Held) && !out.Degraded()
	out.Healthy = out.Stopped == nil && (out.InSync || out.healthy(in))
	for _, e := range in.Edges {
		if w, _ := edgeState(in, e); (w == Behind || w == Rejected) && (out.BehindSince.IsZero() || e.Current.Before(out.BehindSince)) {
			out.BehindSince = e.Current
		}
	}
	out.Sentence = out.sentence(newest)
	return out
}

// healthy reports whether all Envoys keep up, and the settings and the compiler's version are rolled out. It does
// not mind the changes of teams, of which some may always be on their way.
func (s *Status) healthy(in hub.Inside) bool {
	served, _ := keepingUp(in)
	keepUp := served > 0 && served == s.Envoys && s.State == Applying
	return keepUp && !s.Degraded() && in.Progress.Settings().Served
}

// unreadable says which served cluster cannot be read, or returns "".
func (s *Status) unreadable() string {
	for _, c := range s.Clusters {
		switch {
		case c.State != "active":
		case len(c.Findings) > 0:
			return "cluster " + c.Cluster + " cannot be read completely"
		case !c.Silent.IsZero():
			return "cluster " + c.Cluster + " has not been heard for " + Age(s.Now.Sub(c.Silent))
		}
	}
	return ""
}

// Degraded reports whether a cluster cannot be read, or an Envoy refuses its target or does not answer.
func (s *Status) Degraded() bool {
	return s.unreadable() != "" || s.Missing > 0 || s.Served < s.Envoys && (s.State == Behind || s.State == Rejected)
}

// changesWait reports whether changes were recorded that are still on their way to all rings.
func (s *Status) changesWait(in hub.Inside) bool {
	switch {
	case len(s.Rollouts) > 0:
		return true
	case !in.Deciding, in.Stored, in.Fleet.Pinned() != nil, in.Lost != nil:
		return false
	}
	return in.Compiled.IsZero() || s.Waiting > 0 || s.Stopped == nil && !in.Progress.Settings().Served
}

// lossShown is how long a loss is told of after it was found.
const lossShown = 24 * time.Hour

// maxNotesOfAKind bounds the notes about single objects, such as refused Holds.
const maxNotesOfAKind = 8

// unknownState is the state of an object that has not been compiled yet.
const unknownState projector.ObjectState = "unknown"

func (s *Status) notes(in hub.Inside, newest *federation.RevisionState) {
	fleet := string(in.Fleet.Name)
	suggest := func(next *Action, format string, args ...any) {
		s.Notes = append(s.Notes, Note{Text: fmt.Sprintf(format, args...), Next: next})
	}
	note := func(format string, args ...any) { suggest(nil, format, args...) }
	switch {
	case in.Following && in.Leader == "":
		note("no replica of the hub is deciding: changes wait until one does")
	case in.Following, in.Stored:
	case in.Fenced:
		note("another hub decides (term %d); this one only follows", in.State.Term)
	case !in.Deciding:
		note("this hub has not claimed a term yet: changes wait until it has")
	}
	if in.Unsent > 0 {
		note("%s not recorded yet", Count(in.Unsent, "decision"))
	}
	if u := in.State.Unknown; u.Events > 0 {
		note("%d events have types that this chancery does not know, the newest (%s) at position %d. A newer chancery made them: they are recorded, but have no effect here until you upgrade", u.Events, u.Type, u.Position)
	}
	if newest != nil && newest.Validation != nil {
		switch {
		case !newest.Validation.OK:
			note("r%d was refused before it was served: %s", newest.Revision, newest.Validation.Message)
		case newest.Validation.Validator == "":
			note("no Envoy validates revisions: the first ring is the first to try them")
		}
	}
	if newest != nil && newest.Nacked != nil {
		note("r%d was refused by %s: %s", newest.Revision, newest.Nacked.Node, newest.Nacked.Message)
	}
	blocked := slices.DeleteFunc(in.Progress.Pending(), func(k ledger.ObjectKey) bool { return !in.Progress.Where(k).Wait.Blocked() })
	for i, k := range blocked {
		if i == maxNotesOfAKind {
			suggest(&Action{Do: SeeObjects, Fleet: fleet}, "%d more changes wait", len(blocked)-i)
			break
		}
		why := noteOf(in.Progress.Where(k).Wait.String())
		suggest(why.Next, "%s: %s", k, why.Text)
	}
	for _, tenant := range slices.Sorted(maps.Keys(in.Fleet.Paused)) {
		if !slices.ContainsFunc(s.Rollouts, func(r Rollout) bool { return r.Tenant == tenant }) {
			p := in.Fleet.Paused[tenant]
			note("the next rollout of %s begins paused, because %s paused its last one: %s", tenant, p.By.Name, p.Reason)
		}
	}
	if empty := emptyRings(in); len(empty) > 0 {
		note("these rings have no edge, and so try no change: %s; compare their labels with those of the edges", strings.Join(empty, ", "))
	}
	if s.Stopped != nil {
		remedy := "correct the hub's flags or the Fleet"
		if s.Stopped.Next != nil {
			remedy += "; or, if the change is intended, promote it"
		}
		suggest(s.Stopped.Next, "the new settings are stopped, and changes are served with the previous ones: %s; %s", s.Stopped.Message, remedy)
	}
	if l := in.Fleet.Lost; l != nil && in.Now.Sub(l.Found) < lossShown {
		suggest(&Action{Do: SeeLosses, Fleet: fleet}, "%s is lost since %s UTC; make lost decisions, such as holds, again",
			l.Extent(), l.Found.UTC().Format(time.DateTime))
	}
	for i, d := range in.Declined {
		if i == maxNotesOfAKind {
			note("%d more Holds are refused; see the log", len(in.Declined)-i)
			break
		}
		why := noteOf(d.Message)
		suggest(why.Next, "the Hold %s is refused: %s", d.Object, why.Text)
	}
	for _, cluster := range s.Clusters {
		if !cluster.CutOff.IsZero() {
			note("cluster %s is cut off since %s UTC: none of its edges is heard. Its objects stay, and edges that run keep serving", cluster.Cluster, cluster.CutOff.UTC().Format(time.DateTime))
		}
		if !cluster.Silent.IsZero() && cluster.CutOff.IsZero() {
			note("no collector of cluster %s has been heard since %s UTC: its objects stay, and its changes wait", cluster.Cluster, cluster.Silent.UTC().Format(time.DateTime))
		}
		if cluster.Problem != "" {
			note("cluster %s: %s", cluster.Cluster, cluster.Problem)
		}
		if n := len(cluster.Throttled); n > 0 {
			suggest(&Action{Do: SeeFindings, Cluster: cluster.Cluster}, "cluster %s has %s over the share, such as %q: the changes there wait",
				cluster.Cluster, Count(n, "namespace"), cluster.Throttled[0])
		}
	}
}

// sentence says it in one line.
func (s *Status) sentence(newest *federation.RevisionState) string {
	if s.Target == nil {
		switch lost, _ := s.pending(); {
		case lost > 0:
			return "The ledger lost what edges serve; they keep serving it."
		case len(s.Clusters) == 0:
			return "Nothing is served yet: no cluster has reported anything."
		case newest == nil:
			return "Nothing is served yet: nothing has been compiled."
		case newest.Validation == nil:
			return fmt.Sprintf("Nothing is served yet: r%d is being validated.", newest.Revision)
		case !newest.Validation.OK:
			return fmt.Sprintf("Nothing is served yet: r%d was refused by the validator.", newest.Revision)
		}
		return "Nothing is served yet."
	}
	if len(s.Rollouts) > 0 {
		what := fmt.Sprintf("%d rollouts are under way", len(s.Rollouts))
		if r := s.Rollouts[0]; len(s.Rollouts) == 1 {
			what = fmt.Sprintf("rollout %d of %s is %s in ring %s", r.ID, r.Owner(), r.State, r.Ring())
		}
		return fmt.Sprintf("%d of %d Envoys serve the revision of their ring: %s%s.", s.Served, s.Envoys+s.Missing, what, s.also())
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%d of %d Envoys serve r%d (%s old)", s.Served, s.Envoys+s.Missing, s.Target.Revision, Age(s.Now.Sub(s.Target.At)))
	switch {
	case s.State == Offline:
		b.WriteString(": no edge is connected")
	case s.State == Rejected:
		b.WriteString(": rejected")
	case s.Envoys == 0:
		b.WriteString(": no Envoy is connected")
	case s.InSync:
		b.WriteString(": in sync")
	case s.State == Behind && s.Served < s.Envoys:
		fmt.Fprintf(&b, ": %d behind", s.Envoys-s.Served)
		if !s.BehindSince.IsZero() {
			b.WriteString(", the oldest for " + Age(s.Now.Sub(s.BehindSince)))
		}
	case s.unreadable() != "":
		b.WriteString(": " + s.unreadable())
	case s.Missing > 0:
		fmt.Fprintf(&b, ": %d not heard, the first for %s", s.Missing, Age(s.Now.Sub(s.MissingSince)))
	case s.Waiting > 0 && s.Served == s.Envoys:
		b.WriteString(": " + Count(s.Waiting, "change") + " on the way")
	default:
		b.WriteString(": applying")
	}
	b.WriteString(s.also() + ".")
	return b.String()
}

// also counts what an operator should know besides the state, for a sentence.
func (s *Status) also() string {
	lost, deletions := s.pending()
	var b strings.Builder
	if s.Stopped != nil {
		b.WriteString(", new settings stopped")
	}
	for _, part := range []struct {
		n              int
		one, more, sep string
	}{
		{len(s.Holds), "1 hold", "%d holds", ", "},
		{lost, "changes wait because records were lost", "", ", "},
		{deletions, "1 pending deletion", "%d pending deletions", ", "},
		{s.Objects[string(projector.Rejected)], "1 object rejected", "%d objects rejected", ", "},
	} {
		switch {
		case part.n == 1:
			b.WriteString(part.sep + part.one)
		case part.n > 1:
			fmt.Fprintf(&b, part.sep+part.more, part.n)
		}
	}
	return b.String()
}

// pending counts what waits for approval: changes because of lost records, and deletions.
func (s *Status) pending() (lost, deletions int) {
	for _, w := range s.PendingDeletions {
		deletions += w.Count
		if w.Lost {
			lost++
		}
	}
	return lost, deletions
}

// Count formats a number of things, whose plural ends with an s.
func Count(n int, one string) string { return federation.Count(n, one) }

// Age formats a duration in its largest unit.
func Age(d time.Duration) string {
	switch {
	case d < 0:
		return "0s"
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < 2*time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	}
	return fmt.Sprintf("%dd", int(d.Hours()/24))
}

// fleetState is the worst word of the edges that are online, or Offline. A spare edge for Envoys elsewhere does
// not count while they use another.
func fleetState(in hub.Inside) Word {
	seen := map[Word]bool{}
	for _, name := range slices.Sorted(maps.Keys(in.Edges)) {
		e := in.Edges[name]
		if e.Remote && len(e.Envoys) == 0 && in.Answers.Envoys > 0 {
			continue
		}
		w, _ := edgeState(in, e)
		if w == Rejected && in.Answers.Behind > 0 {
			w = Behind // of the others
		}
		seen[w] = true
	}
	for _, w := range []Word{Rejected, Behind, Applying, Held, Serving} {
		if seen[w] {
			return w
		}
	}
	return Offline
}

// edgeState is an edge's word, with what an operator should know beside it.
func edgeState(in hub.Inside, e federation.SeenEdge) (Word, string) {
	target := in.Fleet.Target
	if !e.Online(in.Now) && e.Stopping {
		return Offline, "stopped at " + e.At.UTC().Format(time.TimeOnly) + " UTC"
	}
	if !e.Online(in.Now) {
		return Offline, "not heard since " + e.At.UTC().Format(time.TimeOnly) + " UTC"
	}
	served := 0
	var troubles []string
	for _, n := range e.Envoys {
		if n.Generation != target.Generation {
			continue
		}
		switch n.Kind {
		case projector.Nacked:
			return Rejected, fmt.Sprintf("%s refused %s %s: %s", n.Node, n.Type, strings.Join(n.Resources, ", "), n.Message)
		case projector.Served:
			served++
		case projector.Acked:
			if n.Message != "" {
				troubles = append(troubles, n.Node+" "+n.Message)
			}
		}
	}
	if in.Fleet.TargetPosition > 0 && e.Generation == target.Generation && served == len(e.Envoys) && served > 0 {
		if in.Fleet.Pinned() != nil {
			return Held, ""
		}
		return Serving, ""
	}
	note := ""
	switch {
	case len(e.Envoys) == 0:
		note = "no Envoy is connected"
	case e.Generation == target.Generation:
		note = fmt.Sprintf("%d of %d Envoys serve r%d", served, len(e.Envoys), e.Revision)
		if len(troubles) > 0 {
			note += "; " + strings.Join(troubles, "; ")
		}
	}
	if in.Fleet.TargetPosition > 0 && (len(troubles) > 0 || in.Now.Sub(in.Fleet.TargetAt) > Patience) {
		return Behind, note
	}
	return Applying, note
}

// manyTakeovers is more than an upgrade of a cluster's collectors causes.
const manyTakeovers = 6

func clustersOf(in hub.Inside) []Cluster {
	out := []Cluster{}
	told, l := map[string]bool{}, in.Locator()
	for _, s := range in.Objects.Clusters() {
		v := Cluster{
			Cluster: string(s.Cluster), Source: in.State.Clusters[s.Cluster].Source, Objects: s.Objects, Epoch: s.Epoch,
			Synced: uint64(s.Synced), Syncing: s.Syncing, Last: s.Last, Problem: s.Problem, Findings: slices.Clone(s.Findings),
			Throttled: slices.Clone(s.Throttled),
		}
		if v.Problem == "" && s.Takeovers >= manyTakeovers && in.Now.Sub(s.TakenAt) < lossShown {
			v.Problem = fmt.Sprintf("its collectors took over from each other %d times, last at %s UTC: another cluster may have a copy of its Secrets, or they restart all the time", s.Takeovers, s.TakenAt.Format(time.DateTime))
		}
		told[v.Cluster] = true
		out = append(out, v)
	}
	for name, s := range in.State.Clusters {
		if !told[string(name)] && in.State.FleetOf(name) == in.Fleet.Name {
			out = append(out, Cluster{Cluster: string(name), Source: s.Source})
		}
	}
	for i := range out {
		s := in.State.Clusters[ledger.ClusterName(out[i].Cluster)]
		out[i].State, out[i].UID, out[i].Until = federation.StateOfCluster(s), s.UID, s.Until
		if !s.Left {
			out[i].CutOff, out[i].Silent = l.CutOff(s.Cluster), in.Silent(s.Cluster)
		}
	}
	slices.SortFunc(out, func(a, b Cluster) int { return strings.Compare(a.Cluster, b.Cluster) })
	return out
}

// replacedEdges returns the offline edges that nobody misses, because others with their identity are online: those that
// stopped in order, and those that federation.MissingEnvoys does not count.
func replacedEdges(in hub.Inside) map[string]bool {
	pools, online := map[string]map[string]federation.SeenEdge{}, map[string]bool{} // by identity
	for name, e := range in.Edges {
		identity := federation.IdentityOf(name)
		if pools[identity] == nil {
			pools[identity] = map[string]federation.SeenEdge{}
		}
		e.Remote = true // so that only silence counts, and not an online edge that lacks its Envoy
		pools[identity][name] = e
		online[identity] = online[identity] || e.Online(in.Now)
	}
	replaced := map[string]bool{}
	for identity, pool := range pools {
		missing, since := federation.MissingEnvoys(pool, in.Now)
		for name, e := range pool {
			missed := !e.Stopping && missing > 0 && !e.At.Before(since) // the longest silent are replaced first
			replaced[name] = online[identity] && !e.Online(in.Now) && !missed
		}
	}
	return replaced
}

func edgesOf(in hub.Inside) []Edge {
	out, rings, gone := []Edge{}, ringsOf(in), replacedEdges(in)
	for _, name := range slices.Sorted(maps.Keys(in.Edges)) {
		if gone[name] {
			continue
		}
		e, ring := in.Edges[name], cmp.Or(rings[name], "default")
		v := Edge{
			Name: e.Edge, Fleet: string(e.Fleet), Ring: ring, Revision: e.Revision, Generation: e.Generation,
			Fingerprint: e.Fingerprint.String(), Build: e.Build, Seen: e.At, Problems: slices.Clone(e.Problems), Checkpoint: e.Checkpoint,
		}
		v.State, v.Note = edgeState(in, e)
		for _, n := range e.Envoys {
			envoy := Envoy{Node: n.Node, Answer: string(n.Kind), Generation: n.Generation, Message: n.Message, Resources: slices.Clone(n.Resources)}
			if n.Kind == projector.Nacked {
				envoy.Type = n.Type.String()
			}
			v.Envoys = append(v.Envoys, envoy)
		}
		out = append(out, v)
	}
	return out
}

// pendingDeletions lists the pending deletions by cluster, followed by what the ledger lost.
func pendingDeletions(in hub.Inside) []PendingDeletion {
	out := []PendingDeletion{}
	for _, d := range in.Deletions() {
		k := d.Object.Key
		if len(out) == 0 || out[len(out)-1].Cluster != string(k.Cluster) {
			out = append(out, PendingDeletion{Cluster: string(k.Cluster), Objects: []string{}})
		}
		w := &out[len(out)-1]
		w.Position = max(w.Position, uint64(d.Position))
		if i, has := slices.BinarySearch(w.Namespaces, k.Namespace); !has && len(w.Namespaces) < maxListed {
			w.Namespaces = slices.Insert(w.Namespaces, i, k.Namespace)
		}
		if w.Count++; w.Count <= maxListed {
			w.Objects = append(w.Objects, k.String())
		}
	}
	for i := range out {
		w := &out[i]
		what := strings.Join(w.Objects[:min(len(w.Objects), namedDeletions)], ", ")
		if more := w.Count - namedDeletions; more > 0 {
			what += fmt.Sprintf(" and %d more", more)
		}
		until := "that is approved"
		w.Next = &Action{Do: DoApproveDeletions, Fleet: string(in.Fleet.Name), Cluster: w.Cluster, Namespace: w.Namespaces[0]}
		if len(w.Namespaces) > 1 {
			until, w.Next.Do, w.Next.Namespace = "that is approved for each namespace", SeeDeletions, ""
		}
		w.Message = fmt.Sprintf("%s deleted %s; still served until %s", w.Cluster, what, until)
	}
	if l := in.Lost; l != nil {
		out = append(out, PendingDeletion{Lost: true, Next: &Action{Do: DoResume, Fleet: string(in.Fleet.Name)}, Message: fmt.Sprintf("%s is lost, with decisions such as holds; "+
			"edge %s serves r%d from before the loss (%s UTC, generation %d), and what is compiled now differs; edges keep what they serve until the clusters produce the same again, or until an operator resumes",
			l.Extent(), l.Edge, l.Revision, l.At.UTC().Format(time.DateTime), l.Generation)})
	}
	return out
}
