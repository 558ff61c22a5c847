package replica_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsbus"
	"github.com/chancery-dev/chancery/ledger/replica"
)

// model are ledgers whose records are numbers.
type model map[string][]int

func (m model) root(name string, size ledger.Position) ledger.Digest {
	return ledger.DigestOf([]byte(fmt.Sprint(m[name][:size])))
}

// report says what a replica would of its ledger, having heard of the others'
// sizes.
func (m model) report(name string) replica.Report {
	size := ledger.Position(len(m[name]))
	r := replica.Report{Replica: name, Instance: name + "-1", Stream: "old", Begun: "old", Mark: replica.Mark{Size: size, Root: m.root(name, size)}}
	for _, other := range m.names() {
		if at := ledger.Position(len(m[other])); at < size && !slices.ContainsFunc(r.Marks, func(k replica.Mark) bool { return k.Size == at }) {
			r.Marks = append(r.Marks, replica.Mark{Size: at, Root: m.root(name, at)})
		}
	}
	return r
}

func (m model) reports() replica.Reports {
	out := replica.Reports{}
	for name := range m {
		out[name] = m.report(name)
	}
	return out
}

func (m model) names() []string {
	var out []string
	for name := range m {
		out = append(out, name)
	}
	slices.Sort(out)
	return out
}

// agree counts the ledgers that begin with the first size records of one.
func (m model) agree(name string, size int) (n int) {
	for _, l := range m {
		if len(l) >= size && slices.Equal(l[:size], m[name][:size]) {
			n++
		}
	}
	return n
}

func members(n int) []string { return []string{"a", "b", "c", "d", "e"}[:n] }

// drawModel makes ledgers that are prefixes of one history, but for a few that
// part from it.
func drawModel(t *rapid.T) model {
	m := model{}
	for _, name := range members(rapid.IntRange(1, 5).Draw(t, "members")) {
		size := rapid.IntRange(0, 8).Draw(t, name)
		parts := 99
		if rapid.IntRange(0, 3).Draw(t, name+" parts") == 0 {
			parts = rapid.IntRange(0, 8).Draw(t, name+" parts at")
		}
		for i := range size {
			v := i
			if i >= parts {
				v = 100 + i
			}
			m[name] = append(m[name], v)
		}
		if m[name] == nil {
			m[name] = []int{}
		}
	}
	return m
}

// TestAcknowledgedIsHeldByAMajority: and it is all that is, where all have said
// what root they have at each other's ends.
func TestAcknowledgedIsHeldByAMajority(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := drawModel(t)
		names, reports := m.names(), m.reports()
		for _, self := range names {
			want := 0
			for size := len(m[self]); size > 0; size-- {
				ends := slices.ContainsFunc(names, func(name string) bool { return len(m[name]) == size })
				if ends && m.agree(self, size) >= replica.Majority(len(names)) {
					want = size
					break
				}
			}
			if got := replica.Acknowledged(names, self, reports); got != ledger.Position(want) {
				t.Fatalf("%s of %v: acknowledged %d, want %d", self, m, got, want)
			}
			// Who is silent agrees to nothing.
			for _, silent := range names {
				if silent == self {
					continue
				}
				fewer := m.reports()
				delete(fewer, silent)
				if got := replica.Acknowledged(names, self, fewer); got > ledger.Position(want) {
					t.Fatalf("%s of %v without %s: acknowledged %d, want at most %d", self, m, silent, got, want)
				}
			}
		}
	})
}

func TestAQuorumOfOne(t *testing.T) {
	m := model{"a": {1, 2, 3}}
	got, ok := replica.Quorum([]string{"a"}, m.reports())
	if want := (replica.Mark{Size: 3, Root: m.root("a", 3)}); !ok || got != want {
		t.Errorf("%+v, %v, want %+v", got, ok, want)
	}
	if got, ok := replica.Quorum([]string{"a", "b", "c"}, m.reports()); ok {
		t.Errorf("one of three is a quorum at %d", got.Size)
	}
}

// TestDivergedNamesThePair: where, and only where, two say different roots at
// one size.
func TestDivergedNamesThePair(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := drawModel(t)
		var got, want []string
		for _, d := range replica.Diverged(m.reports()) {
			got = append(got, d.A+d.B)
			if m.root(d.A, d.Size) != d.RootA || m.root(d.B, d.Size) != d.RootB || d.RootA == d.RootB {
				t.Fatalf("%v: %s", m, d)
			}
		}
		names := m.names()
		for i, a := range names {
			for _, b := range names[i+1:] {
				if n := min(len(m[a]), len(m[b])); !slices.Equal(m[a][:n], m[b][:n]) {
					want = append(want, a+b)
				}
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%v: %v diverge, want %v", m, got, want)
		}
	})
}

// TestNoAcknowledgedRecordIsBeyondTheBase: what a majority held once, the base
// holds, whichever minority has lost its disk, cannot be asked, or goes on with
// the stream as it was.
func TestNoAcknowledgedRecordIsBeyondTheBase(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		names := members(rapid.IntRange(1, 5).Draw(t, "members"))
		reports, held, unknown, most := replica.Reports{}, []int{}, 0, 0
		for _, name := range names {
			size := rapid.IntRange(0, 9).Draw(t, name)
			held = append(held, size)
			r := replica.Report{Replica: name, Instance: "1", Stream: "new", Mark: replica.Mark{Size: ledger.Position(size)}}
			switch rapid.IntRange(0, 6).Draw(t, name+" is") {
			case 0: // silent
				unknown++
				continue
			case 1:
				unknown++
				r.Joining, r.Size = true, ledger.Position(rapid.IntRange(0, 9).Draw(t, name+" has again"))
			case 2:
				unknown++
				r.Stream = "old"
			default:
				most = max(most, size)
			}
			reports[name] = r
		}
		slices.Sort(held)
		slices.Reverse(held)
		majority := replica.Majority(len(names))
		acknowledged := held[majority-1] // at most
		base, missing, ok := replica.Base(names, reports, "new")
		if ok != (unknown < majority) || len(missing) != unknown {
			t.Fatalf("%v: ok %v with %d of %d unknown, missing %v", reports, ok, unknown, len(names), missing)
		}
		if !ok {
			return
		}
		if int(base.Size) < acknowledged && most >= acknowledged || int(base.Size) > most {
			t.Fatalf("%v: base %d, acknowledged %d, the longest has %d", reports, base.Size, acknowledged, most)
		}
		if int(base.Size) < acknowledged {
			t.Fatalf("%v: base %d loses acknowledged %d", reports, base.Size, acknowledged)
		}
		if unknown == 0 && int(base.Size) != acknowledged {
			t.Fatalf("%v: base %d, a majority holds %d", reports, base.Size, acknowledged)
		}
	})
}

// TestTheBaseHasWhatIsAcknowledged: also where ledgers have parted, it is on the
// side of what a majority holds, or not known.
func TestTheBaseHasWhatIsAcknowledged(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := drawModel(t)
		names, reports := m.names(), m.reports()
		for name, r := range reports {
			r.Stream = "new"
			reports[name] = r
		}
		missing := 0
		for _, name := range names {
			if rapid.IntRange(0, 3).Draw(t, name+" is missing") == 0 {
				missing++
				delete(reports, name)
			}
		}
		base, _, ok := replica.Base(names, reports, "new")
		if !ok {
			if missing == 0 && len(replica.Diverged(reports)) == 0 {
				t.Fatalf("%v: no base, and all are known and go together", m)
			}
			return
		}
		for _, name := range names {
			held := 0 // of this ledger, by a majority
			for size := range len(m[name]) + 1 {
				if m.agree(name, size) >= replica.Majority(len(names)) {
					held = size
				}
			}
			kept := slices.ContainsFunc(names, func(other string) bool {
				return len(m[other]) >= int(base.Size) && m.root(other, base.Size) == base.Root &&
					int(base.Size) >= held && slices.Equal(m[other][:held], m[name][:held])
			})
			if !kept {
				t.Fatalf("%v, known %v: the base %d does not have the %d records of %s that a majority holds", m, reports, base.Size, held, name)
			}
		}
	})
}

// TestFetchingAcknowledgesNothingBeyondTheBase: replicas copy each other's ledgers after the base was
// chosen, and before they read the beginning of the stream.
func TestFetchingAcknowledgesNothingBeyondTheBase(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := drawModel(t)
		names := m.names()
		streams := map[string]string{}
		for _, name := range names {
			streams[name] = rapid.SampledFrom([]string{"new", "new", "old"}).Draw(t, name+" reads")
		}
		reports := func() replica.Reports {
			out := m.reports()
			for name, r := range out {
				r.Stream = streams[name]
				out[name] = r
			}
			return out
		}
		base, _, ok := replica.Base(names, reports(), "new")
		if !ok {
			return
		}
		for _, name := range names {
			m[name] = m[rapid.SampledFrom(names).Draw(t, name+" copies")]
		}
		for _, name := range names {
			if got := replica.Acknowledged(names, name, reports()); got > base.Size {
				t.Fatalf("%s of %v, reading %v: acknowledged %d, the base is %d", name, m, streams, got, base.Size)
			}
		}
	})
}

func TestJoinGoal(t *testing.T) {
	size := func(n ledger.Position) replica.Report { return replica.Report{Mark: replica.Mark{Size: n}} }
	for name, c := range map[string]struct {
		members []string
		reports replica.Reports
		goal    ledger.Position
		ok      bool
	}{
		"alone":                      {[]string{"a"}, replica.Reports{"a": size(0)}, 0, true},
		"both others of three":       {members(3), replica.Reports{"a": size(0), "b": size(5), "c": size(9)}, 9, true},
		"one other of three":         {members(3), replica.Reports{"a": size(0), "b": size(5)}, 5, false},
		"three others of five":       {members(5), replica.Reports{"b": size(5), "c": size(2), "d": size(1)}, 5, true},
		"two others of five":         {members(5), replica.Reports{"b": size(5), "c": size(2)}, 5, false},
		"nobody has anything":        {members(3), replica.Reports{"a": size(0), "b": size(0), "c": size(0)}, 0, true},
		"who is not a member at all": {members(3), replica.Reports{"b": size(5), "x": size(7)}, 5, false},
	} {
		if goal, ok := replica.JoinGoal(c.members, "a", c.reports); goal != c.goal || ok != c.ok {
			t.Errorf("%s: %d, %v, want %d, %v", name, goal, ok, c.goal, c.ok)
		}
	}
}

func TestPlans(t *testing.T) {
	loss := func(k natsbus.LossKind, base ledger.Position) *natsbus.Loss {
		return &natsbus.Loss{Kind: k, Incarnation: "two", Base: base}
	}
	root := func(s string) ledger.Digest { return ledger.DigestOf([]byte(s)) }
	at := func(size ledger.Position, begun string) replica.Report {
		return replica.Report{Stream: "two", Begun: begun, Mark: replica.Mark{Size: size, Root: root(fmt.Sprint(size))}}
	}
	with := func(r replica.Report, change func(*replica.Report)) replica.Report { change(&r); return r }
	three := func(a, b, c replica.Report) replica.Reports { return replica.Reports{"a": a, "b": b, "c": c} }
	joins := func(r *replica.Report) { r.Joining = true }
	read := func(r replica.Report, n uint64) replica.Report {
		r.Consumed, r.Marks = n, []replica.Mark{{Size: 8, Root: root("8")}}
		return r
	}
	parted := with(at(9, "two"), func(r *replica.Report) { r.Root = root("other") })
	for name, c := range map[string]struct {
		position replica.Situation
		leads    string // what is done by who leads
		follows  string
	}{
		"all is well":             {replica.Situation{Reports: three(at(9, "two"), at(9, "two"), at(8, "two"))}, "nothing", "nothing"},
		"no stream":               {replica.Situation{Reports: three(at(9, "one"), at(9, "one"), at(8, "one")), Loss: loss(natsbus.StreamMissing, 0)}, "create", "nothing"},
		"nobody has begun":        {replica.Situation{Reports: three(at(9, "one"), at(9, "one"), at(8, "one")), Loss: loss(natsbus.NotBegun, 0)}, "open", "nothing"},
		"another has begun":       {replica.Situation{Reports: three(at(2, "one"), at(9, "two"), at(10, "two")), Loss: loss(natsbus.NotBegun, 0)}, "refill c b", "refill c b"},
		"longer than who began":   {replica.Situation{Reports: three(at(12, "one"), at(9, "two"), at(10, "two")), Loss: loss(natsbus.NotBegun, 0)}, "rebuild c b", "rebuild c b"},
		"set back":                {replica.Situation{Reports: three(at(9, "two"), at(9, "two"), at(8, "two")), Loss: loss(natsbus.StreamRegressed, 0)}, "renew", "nothing"},
		"set back for another":    {replica.Situation{Reports: three(at(9, "two"), with(at(9, "two"), func(r *replica.Report) { r.Lost = true }), at(8, "two"))}, "renew", "nothing"},
		"of another incarnation":  {replica.Situation{Reports: three(at(9, "two"), with(at(9, "two"), func(r *replica.Report) { r.Lost, r.Stream = true, "one" }), at(8, "two"))}, "nothing", "nothing"},
		"set back, filled again":  {replica.Situation{Reports: three(read(at(8, "two"), 20), read(at(9, "two"), 20), read(at(10, "two"), 19))}, "extend c b", "extend c b"},
		"not that far":            {replica.Situation{Reports: three(read(at(8, "two"), 19), read(at(9, "two"), 20), read(at(9, "one"), 19))}, "nothing", "nothing"},
		"they read more and part": {replica.Situation{Reports: three(with(read(at(8, "two"), 20), func(r *replica.Report) { r.Root = root("other") }), read(at(9, "two"), 20), at(7, "two"))}, "nothing", "nothing"},
		"missing, another has":    {replica.Situation{Reports: three(at(9, "two"), with(at(9, "two"), func(r *replica.Report) { r.Consumed = 20 }), at(8, "two")), Loss: loss(natsbus.MessagesMissing, 0)}, "refill b", "refill b"},
		"missing to all":          {replica.Situation{Reports: three(at(9, "two"), at(9, "two"), at(9, "two")), Loss: loss(natsbus.MessagesMissing, 0)}, "renew", "nothing"},
		"missing, nobody heard":   {replica.Situation{Reports: replica.Reports{"a": at(9, "two")}, Loss: loss(natsbus.MessagesMissing, 0)}, "nothing", "nothing"},
		"behind":                  {replica.Situation{Reports: three(at(2, "one"), at(9, "two"), at(8, "one")), Loss: loss(natsbus.Behind, 7)}, "refill b", "refill b"},
		"behind, nobody began":    {replica.Situation{Reports: three(at(2, "one"), at(9, "one"), at(6, "one")), Loss: loss(natsbus.Behind, 7)}, "refill b to 7", "refill b to 7"},
		"behind, nobody has it":   {replica.Situation{Reports: three(at(2, "one"), at(5, "one"), at(6, "one")), Loss: loss(natsbus.Behind, 7)}, "renew", "nothing"},
		"another root":            {replica.Situation{Reports: three(at(9, "one"), at(9, "two"), at(8, "one")), Loss: loss(natsbus.Diverged, 7)}, "rebuild b", "rebuild b"},
		"another root, none left": {replica.Situation{Reports: three(at(9, "one"), at(9, "one"), at(8, "one")), Loss: loss(natsbus.Diverged, 7)}, "nothing", "nothing"},
		"joining, no stream":      {replica.Situation{Reports: three(with(at(2, ""), joins), at(9, "one"), with(at(0, ""), joins)), Loss: loss(natsbus.StreamMissing, 0)}, "refill b", "refill b"},
		"joining, not begun":      {replica.Situation{Reports: three(with(at(2, ""), joins), at(9, "one"), at(9, "one")), Loss: loss(natsbus.NotBegun, 0)}, "refill b c", "refill b c"},
		"joining, others parted":  {replica.Situation{Reports: three(with(at(2, ""), joins), at(9, "one"), with(at(9, "one"), func(r *replica.Report) { r.Root = root("other") })), Loss: loss(natsbus.NotBegun, 0)}, "open", "nothing"},
		"joining, not sure":       {replica.Situation{Reports: replica.Reports{"a": with(at(2, ""), joins), "b": at(9, "one")}, Loss: loss(natsbus.NotBegun, 0)}, "open", "nothing"},
		"outvoted":                {replica.Situation{Reports: three(parted, at(9, "two"), at(9, "two"))}, "rebuild b c", "rebuild b c"},
		"empty, nobody heard":     {replica.Situation{Reports: replica.Reports{"a": with(at(0, ""), joins)}}, "nothing", "nothing"},
		"empty, one unheard":      {replica.Situation{Reports: replica.Reports{"a": with(at(0, ""), joins), "b": with(at(0, ""), joins)}}, "nothing", "nothing"},
		"one against one":         {replica.Situation{Reports: replica.Reports{"a": parted, "b": at(9, "two")}}, "nothing", "nothing"},
		"alone, set back":         {replica.Situation{Members: []string{"a"}, Reports: replica.Reports{"a": at(9, "two")}, Loss: loss(natsbus.StreamRegressed, 0)}, "renew", "nothing"},
		"alone, missing":          {replica.Situation{Members: []string{"a"}, Reports: replica.Reports{"a": at(9, "two")}, Loss: loss(natsbus.MessagesMissing, 0)}, "renew", "nothing"},
		"alone, another root":     {replica.Situation{Members: []string{"a"}, Reports: replica.Reports{"a": at(9, "two")}, Loss: loss(natsbus.Diverged, 7)}, "stop", "stop"},
	} {
		p := c.position
		p.Self = "a"
		if p.Members == nil {
			p.Members = members(3)
		}
		p.Leading = true
		if got := p.Next(); got != c.leads {
			t.Errorf("%s: who leads does %q, want %q", name, got, c.leads)
		}
		p.Leading = false
		if got := p.Next(); got != c.follows {
			t.Errorf("%s: who follows does %q, want %q", name, got, c.follows)
		}
	}
}

// TestProgressIsWithinWhatIsAcknowledged: no collector is told more than the
// acknowledged part of the ledger holds, and in the end it is told all of it.
func TestProgressIsWithinWhatIsAcknowledged(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := replica.NewProgress()
		var log []ledger.Event // by position
		acked, number := ledger.Position(0), map[ledger.ClusterName]uint64{}
		within := func(size ledger.Position) map[ledger.ClusterName]uint64 {
			out := map[ledger.ClusterName]uint64{}
			for _, e := range log[:size] {
				if !e.Type.IsDecision() {
					out[e.ID.Cluster] = e.ID.N + 1
				}
			}
			return out
		}
		told := func() map[ledger.ClusterName]uint64 {
			out := map[ledger.ClusterName]uint64{}
			for c, at := range p.Of() {
				out[c] = at.NextN
			}
			return out
		}
		t.Repeat(map[string]func(*rapid.T){
			"commit": func(t *rapid.T) {
				var results []ledger.Result
				for range rapid.IntRange(1, 2000).Draw(t, "batch") {
					c := rapid.SampledFrom([]ledger.ClusterName{"east", "west", ledger.InstallScope}).Draw(t, "cluster")
					e := ledger.Event{Type: ledger.ObjectPut, ID: ledger.Origin{Cluster: c, Epoch: 1, N: number[c]}}
					if c == ledger.InstallScope {
						e.Type = ledger.ClusterAdded
					}
					number[c]++
					log = append(log, e)
					results = append(results, ledger.Result{Admitted: ledger.Admitted{Outcome: ledger.Append, Event: e}, Position: ledger.Position(len(log))})
				}
				p.Committed(results)
			},
			"acknowledge": func(t *rapid.T) {
				acked = ledger.Position(rapid.IntRange(int(acked), len(log)).Draw(t, "acknowledged"))
				p.Acknowledged(acked)
			},
			"": func(t *rapid.T) {
				limit := within(acked)
				for c, n := range told() {
					if n > limit[c] {
						t.Fatalf("%s is told %d, the acknowledged %d records hold %d", c, n, acked, limit[c])
					}
				}
			},
		})
		p.Acknowledged(ledger.Position(len(log)))
		if diff := cmp.Diff(within(ledger.Position(len(log))), told()); diff != "" {
			t.Fatal(diff)
		}
	})
}

func TestReportsAreBounded(t *testing.T) {
	r := model{"a": {1, 2, 3}, "b": {1}}.report("a")
	b, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	got, err := replica.DecodeReport(b)
	if err != nil || cmp.Diff(r, got) != "" {
		t.Errorf("%v, %s", err, cmp.Diff(r, got))
	}
	for _, bad := range []string{"", "{}", "[]", `{"replica":"a"}`, string(make([]byte, replica.MaxReportBytes+1))} {
		if _, err := replica.DecodeReport([]byte(bad)); err == nil {
			t.Errorf("%.20q is a report", bad)
		}
	}
}
