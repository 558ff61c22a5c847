package diff

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
)

// ChangedRequests is a diff for one reader.
type ChangedRequests struct {
	Groups []RequestGroup `json:"groups" doc:"by class, the gravest first, and then by traffic"`
	// Counts has the number of groups of each class, with those that are not listed. A group that goes to another owner
	// counts for that class too.
	Counts map[Class]int `json:"counts,omitempty" doc:"number of groups of each class"`
	More   int           `json:"more,omitempty" doc:"number of groups that are not listed"`
}

// RequestGroup describes requests that fare differently in the same way.
type RequestGroup struct {
	Class    Class          `json:"class" enum:"opened,lost,undecided,other-owner,closed,other-backend,settings,new" doc:"how their outcome changes"`
	Requests message.Text   `json:"requests" doc:"their hostname and path"`
	Changes  []message.Text `json:"changes,omitempty" doc:"their routes, and what differs"`
	Example  message.Text   `json:"example,omitempty" doc:"the shortest command that sends one"`
	// Recent is an upper bound, because Envoy counts by route. It is absent without a live install.
	Recent *uint64 `json:"recent,omitempty" doc:"requests that their route had in the last minute"`
}

// Change returns the words of Changes.
func (g RequestGroup) Change() string { return message.Join(g.Changes, ", ").String() }

// MaxListed bounds ChangedRequests.Groups.
const MaxListed = 200

// Reader is whoever gets a summary.
type Reader struct {
	// Viewer is nil if they may see everything.
	Viewer message.Viewer
	// Author means that they make the change, and so are told of its classes of effect on routes that they may not see.
	Author bool
	// Recent, unless nil, returns the number of requests that a route had in the last minute.
	Recent func(route string) uint64
}

// seesAll reports whether the reader may see some objects. A zero key stands for an object that is not known.
func (r Reader) seesAll(objects ...ledger.ObjectKey) bool {
	return r.Viewer == nil || !slices.ContainsFunc(objects, func(k ledger.ObjectKey) bool { return k == ledger.ObjectKey{} || !r.Viewer.Sees(k) })
}

// sees reports whether there is a route, and the reader may see it.
func (r Reader) sees(route Route) bool { return route.Name != "" && r.seesAll(route.Source) }

func (r Reader) hides(route Route) bool { return route.Name != "" && !r.sees(route) }

// entry is one line of a summary: it merges the groups whose descriptions differ only in hostnames and ports.
type entry struct {
	RequestGroup
	group      *Group // the one with the best example
	path       string
	hosts      []string
	ports      []uint32
	otherOwner bool
}

// Summarise describes the groups that are not minor. It redacts them first and merges them afterwards, so that neither
// their number nor their order tells a reader anything about the routes and hostnames of others. For such a
// reader it compares the snapshots again, and takes the routes of others to match whatever headers and queries a request has.
func (d Diff) Summarise(r Reader) ChangedRequests {
	if r.Viewer != nil && d.again != nil {
		d = d.again(func(k ledger.ObjectKey) bool { return k != ledger.ObjectKey{} && !r.Viewer.Sees(k) })
	}
	// A route that comes or goes also has its redirect to HTTPS, which is no news.
	type served struct {
		class Class
		name  string
	}
	hasOwnAnswer := map[served]bool{}
	onlyRedirects := func(g *Group) bool {
		return g.Class == New && g.After.Action == ToHTTPS || g.Class == Lost && g.Before.Action == ToHTTPS
	}
	for i := range d.Groups {
		if g := &d.Groups[i]; !g.Minor && !onlyRedirects(g) {
			hasOwnAnswer[served{g.Class, g.Before.Name + g.After.Name}] = true
		}
	}
	var entries []*entry
	byText := map[string]*entry{}
	for i := range d.Groups {
		g := &d.Groups[i]
		if g.Minor || onlyRedirects(g) && hasOwnAnswer[served{g.Class, g.Before.Name + g.After.Name}] {
			continue
		}
		e := r.entryOf(g)
		if e == nil {
			continue
		}
		text := fmt.Sprint(e.Class, g.Protocol, e.path, e.Changes, r.conditionsOf(g))
		if known := byText[text]; known != nil {
			known.merge(e)
		} else {
			byText[text] = e
			entries = append(entries, e)
		}
	}
	return r.list(entries)
}

// conditionsOf returns the method, headers and query of g's example as a key, or "" if a route of g is hidden from r.
func (r Reader) conditionsOf(g *Group) string {
	if r.hides(g.Before) || r.hides(g.After) {
		return ""
	}
	_, query, _ := strings.Cut(g.Example.Path, "?")
	return fmt.Sprint(g.Example.Method, g.Example.Headers, query)
}

func (e *entry) merge(o *entry) {
	e.hosts, e.ports = append(e.hosts, o.hosts...), append(e.ports, o.ports...)
	if o.Example != "" && (e.Example == "" || exampleCost(o.group) < exampleCost(e.group)) {
		e.Example, e.group = o.Example, o.group
	}
	if o.Recent != nil && (e.Recent == nil || *o.Recent > *e.Recent) {
		e.Recent = o.Recent
	}
}

func (r Reader) list(entries []*entry) ChangedRequests {
	out := ChangedRequests{Groups: []RequestGroup{}, Counts: map[Class]int{}}
	for _, e := range entries {
		out.Counts[e.Class]++
		if e.otherOwner && e.Class != OtherOwner {
			out.Counts[OtherOwner]++
		}
		e.describeRequests()
		out.Groups = append(out.Groups, e.RequestGroup)
	}
	recent := func(g RequestGroup) uint64 { return *cmp.Or(g.Recent, new(uint64)) }
	words := func(g RequestGroup) string { return g.Requests.String() + " " + g.Change() }
	slices.SortStableFunc(out.Groups, func(a, b RequestGroup) int {
		if c := cmp.Or(slices.Index(Classes, a.Class)-slices.Index(Classes, b.Class), cmp.Compare(recent(b), recent(a))); c != 0 {
			return c
		}
		return strings.Compare(words(a), words(b))
	})
	out.More = max(len(out.Groups)-MaxListed, 0)
	out.Groups = out.Groups[:len(out.Groups)-out.More]
	return out
}

// describeRequests sets e.Requests to a description of e's hostnames and path, and mentions the port if it is unusual.
func (e *entry) describeRequests() {
	if len(e.hosts) == 0 {
		e.Requests = "requests " + message.Elsewhere
		return
	}
	hosts, port := widestHostnames(e.hosts), slices.Min(e.ports)
	named := hosts[0]
	if e.Example != "" && slices.Contains(hosts, e.group.Example.Authority) {
		named = e.group.Example.Authority
	}
	switch {
	case e.group.Protocol != "http":
		e.Requests = message.Sprintf("%s to %s on port %d", strings.ToUpper(e.group.Protocol), named, port)
		return
	case len(hosts) > 1:
		e.Requests = message.Sprintf("%s%s and on %s", named, e.path, message.Count(len(hosts)-1, "other host"))
	default:
		e.Requests = message.Sprintf("%s%s", named, e.path)
	}
	usual := func(port uint32) bool { return slices.Contains([]uint32{80, 443, usualHTTP, usualHTTPS}, port) }
	if !slices.ContainsFunc(e.ports, usual) {
		e.Changes = append(e.Changes, message.Sprintf("on port %d", port))
	}
}

// entryOf returns the summary entry for g, redacted for the reader, or nil if the reader may not learn of g at all.
func (r Reader) entryOf(g *Group) *entry {
	e := &entry{RequestGroup: RequestGroup{Class: g.Class}, group: g, otherOwner: g.Is(OtherOwner), path: "/…"}
	foreign := r.hides(g.Before) || r.hides(g.After)
	if foreign && !r.sees(g.Before) && !r.sees(g.After) {
		if !r.Author {
			return nil
		}
		return e
	}
	if foreign && e.otherOwner {
		e.Class = OtherOwner // any other class would say how the other route is protected
	}
	e.ports = slices.Clone(g.Ports)
	for _, host := range g.Hosts {
		e.hosts = append(e.hosts, message.Hostname(host).Redact(r.Viewer).String())
	}
	var owners []ledger.ObjectKey
	for _, route := range []Route{g.Before, g.After} {
		if route.Name == "" {
			continue
		}
		owner := route.Source
		if route.Encoded.IsOverlap() {
			owner = ledger.ObjectKey{} // its match has parts of another route's
		}
		owners = append(owners, owner)
		if r.seesAll(owner) && route.Path != "" && (route.Path == g.Path || foreign) {
			e.path = route.Path
		}
		if r.Recent != nil && r.sees(route) {
			e.Recent = new(max(r.Recent(route.Name), *cmp.Or(e.Recent, new(uint64))))
		}
	}
	if pattern, is := strings.CutPrefix(e.path, "~"); is {
		e.path = " ~ " + pattern
	}
	for _, m := range r.describe(g, foreign) {
		e.Changes = append(e.Changes, m.Redact(r.Viewer))
	}
	if r.seesAll(owners...) && r.seesExample(g) {
		e.Example = message.Plain(g.Curl)
	}
	return e
}

// seesExample reports whether the reader may see the hostname in the example of a group.
func (r Reader) seesExample(g *Group) bool {
	name := hostname(g.Example.Authority)
	switch {
	case r.Viewer == nil:
		return true
	case g.Example.SNI != "" && g.Example.SNI != name:
		return false
	case name == "" || name == exampleOf("*"):
		return true
	}
	// A name that was made up for a wildcard reveals only that.
	name = strings.Replace(name, anyLabel, "*", 1)
	return r.Viewer.Hostname(name) == name
}

var reasons = map[Reason]message.Text{
	TooComplex:    "the regular expressions are too complex to compare",
	Script:        "a Lua script may treat them differently",
	OtherService:  "another service decides who is authorised",
	Normalisation: "slashes, ports or underscores are normalised differently",
	Rewrites:      "the path is rewritten in another way, perhaps with the same result",
	Condition:     "a route looks at a header that Envoy sets, or at the whole query",
}

// objectName names an object without its cluster.
func objectName(k ledger.ObjectKey) message.Text {
	return message.Object(k.Kind+" "+strings.TrimPrefix(k.Namespace+"/"+k.Name, "/"), k)
}

// sameName reports whether two objects differ at most in their cluster, as the copies of a shared object do.
func sameName(a, b ledger.ObjectKey) bool {
	return projector.WithoutCluster(a) == projector.WithoutCluster(b)
}

// describe returns phrases that say how the requests of g change. foreign means that the reader may not see one of g's
// routes; whatever would reveal that route is then left out.
func (r Reader) describe(g *Group, foreign bool) (out []message.Text) {
	add := func(format string, args ...any) { out = append(out, message.Sprintf(format, args...)) }
	a, b := g.Before, g.After
	switch none := (ledger.ObjectKey{}); {
	case a.Source != none && b.Source != none && (foreign || !sameName(a.Source, b.Source)):
		add("%s → %s", objectName(a.Source), objectName(b.Source))
	case a.Source != none || b.Source != none:
		add("%s", objectName(cmp.Or(b.Source, a.Source)))
	}
	if g.Share < 100 && !foreign {
		add("%.4g %% of them", g.Share)
	}
	switch {
	case r.hides(b):
		return out
	case foreign:
		return append(out, describeAction(Route{}, b))
	case g.Reason == UnknownField:
		return append(out, message.Sprintf("Envoy's setting %s cannot be compared", g.Field))
	case g.Class == Undecided:
		return append(out, reasons[g.Reason])
	}
	said := []Facet{Owner}
	otherAction := a.Action != b.Action || a.Status != b.Status
	if otherAction || describeBackends(a).String() != describeBackends(b).String() {
		out, said = append(out, describeAction(a, b)), append(said, Backends, Weights)
	}
	if otherAction {
		said = append(said, Answer)
	}
	for _, p := range []Protection{Authorisation, Token, Addresses, BodySize, ClientCertificate} {
		switch had, has := a.Name != "" && slices.Contains(a.Protections, p), slices.Contains(b.Protections, p); {
		case b.Action != Forward || had == has:
			continue
		case had:
			add("without %s", p.words())
		default:
			add("with %s", p.words())
		}
		said = append(said, p)
	}
	others := slices.DeleteFunc(slices.Clone(g.Changes), func(f Facet) bool { return slices.Contains(said, f) })
	if len(others) > 0 {
		add("other %s", Words(others))
	}
	return out
}

// Words lists facets for people.
func Words(facets []Facet) string {
	var words []string
	for _, f := range facets {
		words = append(words, f.words())
	}
	return strings.Join(words, ", ")
}

var acronyms = strings.NewReplacer("-", " ", "tls", "TLS", "cors", "CORS", "http", "HTTP")

func (f Facet) words() string { return acronyms.Replace(string(f)) }

// describeAction describes what the route is does, and names the backends of was too if the same object forwarded before.
func describeAction(was, is Route) message.Text {
	switch is.Action {
	case Disconnect:
		return "no connection any more"
	case NotFound:
		return "no route any more"
	case ToHTTPS:
		return "redirected to HTTPS"
	case Redirect:
		return message.Sprintf("redirected with %d", is.Status)
	case Respond, Refuse:
		return message.Sprintf("answered with %d", is.Status)
	case Forward:
	}
	if was.Action == Forward && sameName(was.Source, is.Source) {
		return message.Sprintf("to %s in place of %s", describeBackends(is), describeBackends(was))
	}
	return "to " + describeBackends(is)
}

// describeBackends lists the backends of a route, with their shares if there are several.
func describeBackends(r Route) message.Text {
	var names []string
	for _, b := range r.Backends {
		if b.Share < 100 {
			b.Service += fmt.Sprintf(" (%.4g %%)", b.Share)
		}
		names = append(names, b.Service)
	}
	return message.Value(message.Plain(strings.Join(names, " or ")), r.Source)
}
