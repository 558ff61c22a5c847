package history

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/klauspost/compress/zstd"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// Index says what the events of a ledger are about, so that few of them have to be read for a
// query. It has the hosts and paths that each object ever mentioned, the objects of each decision
// about a hold or a deletion, those that a cluster's full list no longer had, and the times and
// clusters of each range of positions. The ledger itself knows the positions of an object's events.
//
// The index is the fold of the ledger's first Position records. It is not safe for concurrent use;
// see Finder.
type Index struct {
	pos     ledger.Position
	root    ledger.Digest // of the ledger's first position records, zero for none
	objects map[ledger.ObjectKey][]place
	holds   []onHold                      // by position
	state   *projector.State              // without the content of the objects
	gone    []removal                     // by position
	held    map[string][]ledger.ObjectKey // by fleet and id: what a hold was ever on
	scopes  map[string]federation.Scope   // by fleet and id: of freezes
	ranges  []span                        // of rangeLen positions each, the last may have fewer
}

// rangeLen is how many positions the index has one range for.
const rangeLen = 1000

// place is what one version of an object says of where it is reached.
type place struct {
	Hosts []string `json:"hosts,omitempty"`
	Paths []string `json:"paths,omitempty"`
}

// onHold is a decision about a hold, or the approval of deletions.
type onHold struct {
	Position ledger.Position    `json:"position"`
	Hold     string             `json:"hold,omitempty"` // fleet and id; "" for an approval
	Objects  []ledger.ObjectKey `json:"objects,omitempty"`
	Scope    *federation.Scope  `json:"scope,omitempty"` // of a freeze
}

// removal has the objects that a full list no longer had. No event of their own says that they were
// deleted.
type removal struct {
	Position ledger.Position    `json:"position"`
	Objects  []ledger.ObjectKey `json:"objects"`
}

// span is what there is in a range of positions.
type span struct {
	First    time.Time            `json:"first"` // the earliest, by the clocks of those who made the events
	Last     time.Time            `json:"last"`
	Clusters []ledger.ClusterName `json:"clusters"`
}

// NewIndex returns the index of an empty ledger.
func NewIndex() *Index {
	return &Index{objects: map[ledger.ObjectKey][]place{}, held: map[string][]ledger.ObjectKey{}, scopes: map[string]federation.Scope{}, state: projector.NewState(kinds.All)}
}

// Position returns the position of the newest event in the index.
func (x *Index) Position() ledger.Position { return x.pos }

// add takes the next event.
func (x *Index) add(pos ledger.Position, e ledger.Event) error {
	if pos != x.pos+1 {
		return fmt.Errorf("event %d does not follow %d", pos, x.pos)
	}
	if (pos-1)%rangeLen == 0 {
		x.ranges = append(x.ranges, span{First: e.Time, Last: e.Time})
	}
	r := &x.ranges[len(x.ranges)-1]
	if e.Time.Before(r.First) {
		r.First = e.Time
	}
	if e.Time.After(r.Last) {
		r.Last = e.Time
	}
	r.has(e.ID.Cluster)
	if e.Object != (ledger.ObjectKey{}) {
		places := x.objects[e.Object]
		if e.Type == ledger.ObjectPut {
			if p := placeOf(e.Data); len(p.Hosts)+len(p.Paths) > 0 && !slices.ContainsFunc(places, p.equal) {
				places = summarize(append(places, p))
			}
		}
		x.objects[e.Object] = places
	}
	if e.Type.IsDecision() {
		h, err := x.onHold(pos, e)
		if err != nil {
			return fmt.Errorf("event %d: %w", pos, err)
		}
		if h != nil {
			x.take(*h)
			for _, k := range h.Objects {
				r.has(k.Cluster)
			}
		}
	}
	x.pos = pos
	return x.fold(pos, e)
}

// fold keeps the list of what is there, and notes what a full list removes from it.
func (x *Index) fold(pos ledger.Position, e ledger.Event) error {
	if e.Type == ledger.ObjectPut || e.Type == ledger.ObjectTooLarge {
		e.Type, e.Data = ledger.ObjectPut, nil
	}
	changes, err := x.state.Apply(pos, e)
	if err != nil || e.Type != ledger.SyncEnd || len(changes) == 0 {
		return err
	}
	r := removal{Position: pos}
	for _, c := range changes {
		r.Objects = append(r.Objects, c.Key)
	}
	x.gone = append(x.gone, r)
	return nil
}

func (s *span) has(c ledger.ClusterName) {
	if !slices.Contains(s.Clusters, c) {
		s.Clusters = append(s.Clusters, c)
	}
}

// onHold reads a decision about a hold or the approval of certain deletions, nil for others.
func (x *Index) onHold(pos ledger.Position, e ledger.Event) (*onHold, error) {
	name := e.Type.Decision()
	switch name {
	case federation.HoldDecision, federation.ReachDecision, federation.ReleaseDecision, federation.ExtendDecision, projector.DeletionApprovalDecision:
	default:
		return nil, nil //nolint:nilnil // most decisions are about other things
	}
	d, err := ledger.DecodeDecision(e.Data)
	if err != nil {
		return nil, err
	}
	var b struct {
		Fleet   ledger.FleetName    `json:"fleet"`
		ID      string              `json:"id"`
		Kind    federation.HoldKind `json:"kind"`
		Scope   federation.Scope    `json:"scope"`
		Objects json.RawMessage     `json:"objects"`
	}
	if err := json.Unmarshal(d.Body, &b); err != nil {
		return nil, err
	}
	h := &onHold{Position: pos, Hold: string(b.Fleet) + "/" + b.ID}
	if name == projector.DeletionApprovalDecision {
		h.Hold = ""
	}
	switch {
	case b.Objects == nil:
	case name == federation.ReleaseDecision, name == projector.DeletionApprovalDecision:
		err = json.Unmarshal(b.Objects, &h.Objects)
	default:
		var objects []struct {
			Object ledger.ObjectKey `json:"object"`
		}
		err = json.Unmarshal(b.Objects, &objects)
		for _, o := range objects {
			h.Objects = append(h.Objects, o.Object)
		}
	}
	if b.Kind == federation.Freeze {
		h.Scope = &b.Scope
	}
	return h, err
}

// take notes a decision about a hold. One that names no objects is about all that
// the hold was ever on.
func (x *Index) take(h onHold) {
	if h.Hold == "" {
		x.holds = append(x.holds, h)
		return
	}
	if len(h.Objects) == 0 {
		h.Objects = x.held[h.Hold]
	} else {
		all := append(slices.Clone(x.held[h.Hold]), h.Objects...)
		slices.SortFunc(all, ledger.ObjectKey.Compare)
		x.held[h.Hold] = slices.Compact(all)
	}
	if h.Scope != nil {
		x.scopes[h.Hold] = *h.Scope
	} else if s, ok := x.scopes[h.Hold]; ok {
		h.Scope = &s
	}
	x.holds = append(x.holds, h)
}

// About returns the objects that an event is about: its own object, or those of the hold that was
// decided about.
func (x *Index) About(pos ledger.Position, e ledger.Event) []ledger.ObjectKey {
	if e.Object != (ledger.ObjectKey{}) {
		return []ledger.ObjectKey{e.Object}
	}
	if h := x.holdAt(pos); h != nil {
		return h.Objects
	}
	return nil
}

// Gone returns the objects that the full list that ended at a position no longer had.
func (x *Index) Gone(pos ledger.Position) []ledger.ObjectKey {
	i, ok := slices.BinarySearchFunc(x.gone, pos, func(r removal, pos ledger.Position) int { return cmp.Compare(r.Position, pos) })
	if !ok {
		return nil
	}
	return x.gone[i].Objects
}

// Approved returns the position of the first approval of an object's deletion after a position, or 0.
func (x *Index) Approved(k ledger.ObjectKey, after ledger.Position) ledger.Position {
	for _, h := range x.holds {
		if h.Hold == "" && h.Position > after && slices.Contains(h.Objects, k) {
			return h.Position
		}
	}
	return 0
}

// Decisions returns, in order, the positions of the decisions about holds and deletions between two
// positions, both included.
func (x *Index) Decisions(from, to ledger.Position) (out []ledger.Position) {
	for _, h := range x.holds {
		if h.Position >= from && h.Position <= to {
			out = append(out, h.Position)
		}
	}
	return out
}

// Scope returns the scope of the freeze that an event decides about. ok is false if it does not
// decide about a freeze.
func (x *Index) Scope(pos ledger.Position) (s federation.Scope, ok bool) {
	if h := x.holdAt(pos); h != nil && h.Scope != nil {
		return *h.Scope, true
	}
	return s, false
}

func (x *Index) holdAt(pos ledger.Position) *onHold {
	i, ok := slices.BinarySearchFunc(x.holds, pos, func(h onHold, pos ledger.Position) int { return cmp.Compare(h.Position, pos) })
	if !ok {
		return nil
	}
	return &x.holds[i]
}

// Select returns all objects that ever existed and match fits, in no particular order. It also
// returns the positions of the other events about them: decisions about holds and deletions, and full
// lists that no longer had them; and those of decisions about freezes whose scope matches frozen.
func (x *Index) Select(fits func(ledger.ObjectKey) bool, frozen func(federation.Scope) bool) (objects []ledger.ObjectKey, others []ledger.Position) {
	for k := range x.objects {
		if fits(k) {
			objects = append(objects, k)
		}
	}
	for _, h := range x.holds {
		if slices.ContainsFunc(h.Objects, fits) || h.Scope != nil && frozen(*h.Scope) {
			others = append(others, h.Position)
		}
	}
	for _, r := range x.gone {
		if slices.ContainsFunc(r.Objects, fits) {
			others = append(others, r.Position)
		}
	}
	return objects, others
}

// Concerns reports whether an object ever applied to a host and a path. "" means any. The object's
// path may be a prefix of path. For an object that has moved very often, the result may be true in vain.
func (x *Index) Concerns(k ledger.ObjectKey, host, path string) bool {
	return host == "" && path == "" || slices.ContainsFunc(x.objects[k], func(p place) bool { return p.has(host, path) })
}

// Hosts returns the hostnames that the objects that fit have ever named, in lower case. They may have wildcards. Those of an
// object that has moved very often may be incomplete.
func (x *Index) Hosts(fits func(ledger.ObjectKey) bool) map[string]bool {
	out := map[string]bool{}
	for k, places := range x.objects {
		if len(places) == 0 || !fits(k) {
			continue
		}
		for _, p := range places {
			for _, host := range p.Hosts {
				out[strings.ToLower(host)] = true
			}
		}
	}
	return out
}

// Before returns the newest position, at most to, of a range that may have events of a cluster
// between two times, and the first position of that range. It returns 0 if there is none. Empty
// arguments match anything.
func (x *Index) Before(to ledger.Position, cluster string, since, until time.Time) (from, last ledger.Position) {
	for to = min(to, x.pos); to > 0; to = from - 1 {
		i := (to - 1) / rangeLen
		from = i*rangeLen + 1
		r := x.ranges[i]
		if (cluster == "" || slices.Contains(r.Clusters, ledger.ClusterName(cluster))) &&
			(since.IsZero() || !r.Last.Before(since)) && (until.IsZero() || !r.First.After(until)) {
			return from, to
		}
	}
	return 0, 0
}

// maxPlaces bounds the places of an object, and the hosts in their summary.
const maxPlaces = 64

// summarize replaces the two oldest places by one that has all of both, if there are too many. It may have
// more than that.
func summarize(places []place) []place {
	if len(places) <= maxPlaces {
		return places
	}
	a, b := places[0], places[1]
	both := place{Hosts: slices.Compact(slices.Sorted(slices.Values(slices.Concat(a.Hosts, b.Hosts))))}
	if len(both.Hosts) > maxPlaces || slices.Contains(both.Hosts, "*") {
		both.Hosts = []string{"*"}
	}
	if paths := slices.Concat(a.Paths, b.Paths); len(paths) > 0 {
		prefix, last := slices.Min(paths), slices.Max(paths)
		for !strings.HasPrefix(last, prefix) || !utf8.ValidString(prefix) {
			prefix = prefix[:len(prefix)-1]
		}
		both.Paths = []string{prefix}
	}
	return slices.Replace(places, 0, 2, both)
}

func (p place) equal(o place) bool {
	return slices.Equal(p.Hosts, o.Hosts) && slices.Equal(p.Paths, o.Paths)
}

func (p place) has(host, path string) bool {
	name, _, _ := strings.Cut(host, ":") // a hostname without a port stands for all ports
	isHost := func(h string) bool {
		covers := func(host string) bool { return strings.EqualFold(h, host) || wildcardHas(h, host) }
		return covers(host) || covers(name)
	}
	isPath := func(p string) bool { return strings.HasPrefix(path, p) }
	return (host == "" || slices.ContainsFunc(p.Hosts, isHost)) && (path == "" || slices.ContainsFunc(p.Paths, isPath))
}

// wildcardHas reports whether a host with a star, such as *.example.com, stands
// for another.
func wildcardHas(pattern, host string) bool {
	rest, ok := strings.CutPrefix(strings.ToLower(pattern), "*")
	return ok && strings.HasSuffix(strings.ToLower(host), rest)
}

// placeOf reads what an object says of hosts and paths, whichever kind it is of.
func placeOf(raw []byte) (p place) {
	var o struct {
		Spec struct {
			Hostname  string   `json:"hostname"`
			Host      string   `json:"host"`
			Prefix    string   `json:"prefix"`
			Hostnames []string `json:"hostnames"`
			Listeners []struct {
				Hostname string `json:"hostname"`
			} `json:"listeners"`
			Rules []struct {
				Matches []struct {
					Path struct {
						Value string `json:"value"`
					} `json:"path"`
				} `json:"matches"`
				BackendRefs []struct{} `json:"backendRefs"`
				Host        string     `json:"host"`
				HTTP        struct {
					Paths []struct {
						Path string `json:"path"`
					} `json:"paths"`
				} `json:"http"`
			} `json:"rules"`
			TLS []struct {
				Hosts []string `json:"hosts"`
			} `json:"tls"`
		} `json:"spec"`
	}
	if json.Unmarshal(raw, &o) != nil {
		return place{} // another shape: a list of hosts in place of a host, say
	}
	add := func(to *[]string, s string) {
		if s != "" && !slices.Contains(*to, s) {
			*to = append(*to, s)
		}
	}
	add(&p.Hosts, o.Spec.Hostname)
	add(&p.Hosts, o.Spec.Host)
	add(&p.Paths, o.Spec.Prefix)
	for _, h := range o.Spec.Hostnames {
		add(&p.Hosts, h)
	}
	for _, l := range o.Spec.Listeners {
		add(&p.Hosts, l.Hostname)
	}
	for _, r := range o.Spec.Rules {
		// In Gateway API, a rule or a match without a path takes every path.
		if len(r.Matches) == 0 && len(r.BackendRefs) > 0 {
			add(&p.Paths, "/")
		}
		for _, m := range r.Matches {
			add(&p.Paths, cmp.Or(m.Path.Value, "/"))
		}
		add(&p.Hosts, r.Host)
		for _, path := range r.HTTP.Paths {
			add(&p.Paths, path.Path)
		}
	}
	for _, t := range o.Spec.TLS {
		for _, h := range t.Hosts {
			add(&p.Hosts, h)
		}
	}
	return p
}

// indexMagic opens a saved index; its number is the format's.
const indexMagic = "chancery index 1\n"

// maxIndexBytes bounds what a saved index is decompressed to.
const maxIndexBytes = 4 << 30

type savedIndex struct {
	Position ledger.Position              `json:"position"`
	Root     ledger.Digest                `json:"root"`
	Objects  map[ledger.ObjectKey][]place `json:"objects"`
	Holds    []onHold                     `json:"holds"`
	Gone     []removal                    `json:"gone,omitempty"`
	State    []byte                       `json:"state"` // by State.Save
	Ranges   []span                       `json:"ranges"`
}

// Encode encodes the index as described in docs/format/checkpoint.md, and signs it with the key for
// decisions.
func (x *Index) Encode(key ed25519.PrivateKey) ([]byte, error) {
	state, err := x.state.Save()
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(savedIndex{Position: x.pos, Root: x.root, Objects: x.objects, Holds: x.holds, Gone: x.gone, State: state, Ranges: x.ranges})
	if err != nil {
		return nil, err
	}
	return seal(indexMagic, key, body)
}

// DecodeIndex decodes an index if it was signed by hub. A Finder checks whether it belongs to a
// ledger.
func DecodeIndex(b []byte, hub ed25519.PublicKey) (*Index, error) {
	if len(b) < len(indexMagic)+ed25519.SignatureSize || !bytes.HasPrefix(b, []byte(indexMagic)) {
		return nil, errors.New("this build cannot read this version of the index")
	}
	body := b[:len(b)-ed25519.SignatureSize]
	if !ed25519.Verify(hub, body, b[len(body):]) {
		return nil, errors.New("the index is damaged, or was not written by this install's hub")
	}
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxIndexBytes))
	if err != nil {
		return nil, err
	}
	defer dec.Close()
	plain, err := dec.DecodeAll(body[len(indexMagic):], nil)
	if err != nil {
		return nil, fmt.Errorf("the index is damaged: %w", err)
	}
	var s savedIndex
	if err := json.Unmarshal(plain, &s); err != nil {
		return nil, fmt.Errorf("the index is damaged: %w", err)
	}
	if len(s.Ranges) != int((s.Position+rangeLen-1)/rangeLen) {
		return nil, fmt.Errorf("the index has %d ranges for %d events", len(s.Ranges), s.Position)
	}
	x := NewIndex()
	x.pos, x.root, x.ranges, x.gone = s.Position, s.Root, s.Ranges, s.Gone
	if x.state, err = projector.LoadState(kinds.All, s.State); err != nil {
		return nil, fmt.Errorf("the index is damaged: %w", err)
	}
	if s.Objects != nil {
		x.objects = s.Objects
	}
	for _, h := range s.Holds {
		x.take(h)
	}
	return x, nil
}
