package incr_test

import (
	"fmt"
	"maps"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/projector/internal/incr"
)

// shop computes what each customer owes. Orders are keyed "customer/item", and have an amount.
type shop struct {
	*incr.Graph
	prices, orders, lines, totals *incr.Table[string, int]
}

func newShop() *shop {
	s := &shop{Graph: incr.NewGraph()}
	table := func(name string) *incr.Table[string, int] {
		return incr.NewTable[string](s.Graph, name, incr.Equal[int])
	}
	s.prices, s.orders, s.lines, s.totals = table("prices"), table("orders"), table("lines"), table("totals")
	byCustomer := incr.IndexBy(s.lines,
		func(k string, _ int) string { return strings.Split(k, "/")[0] },
		func(a, b *incr.Entry[string, int]) int { return strings.Compare(a.Key, b.Key) })

	incr.Each(s.orders, "line", func(k string, amount int) {
		if price, ok := s.prices.Get(strings.Split(k, "/")[1]); ok {
			s.lines.Put(k, price*amount)
		}
		if amount < 0 {
			panic("negative")
		}
	}).Recover(func(k string, _ any) { s.lines.Put(k, 1000) })
	incr.EachBucket(byCustomer, "total", func(customer string) {
		total := 0
		for _, e := range byCustomer.Bucket(customer) {
			total += e.Value
		}
		s.totals.Put(customer, total)
	})
	return s
}

func TestOnlyWhatReadAChangeRunsAgain(t *testing.T) {
	s := newShop()
	for _, step := range []struct {
		name   string
		change func()
		runs   int
		want   map[string]int
	}{
		{"orders", func() { s.prices.Set("tea", 2); s.orders.Set("a/tea", 1); s.orders.Set("b/jam", 1) }, 3, map[string]int{"a": 2}},
		{"a row that was missing", func() { s.prices.Set("jam", 5) }, 2, map[string]int{"a": 2, "b": 5}},
		{"a row that nobody read", func() { s.prices.Set("oil", 9) }, 0, map[string]int{"a": 2, "b": 5}},
		{"an equal result", func() { s.prices.Set("tea", 1); s.orders.Set("a/tea", 2) }, 1, map[string]int{"a": 2, "b": 5}},
		{"a panic", func() { s.orders.Set("a/jam", -1) }, 2, map[string]int{"a": 1002, "b": 5}},
		{"removals", func() { s.orders.Remove("a/jam"); s.prices.Remove("jam") }, 2, map[string]int{"a": 2}},
	} {
		before := s.Runs()
		step.change()
		s.Update()
		if diff := cmp.Diff(step.want, maps.Collect(s.totals.All())); diff != "" || s.Runs()-before != step.runs {
			t.Errorf("%s: %d nodes ran, want %d\n%s", step.name, s.Runs()-before, step.runs, diff)
		}
	}
}

func wantBug(t *testing.T, text string, f func()) {
	t.Helper()
	defer func() {
		if bug, _ := recover().(incr.Bug); !strings.Contains(string(bug), text) {
			t.Errorf("the panic is %q, want a Bug with %q", bug, text)
		}
	}()
	f()
}

func TestBugs(t *testing.T) {
	s := newShop()
	incr.Each(s.totals, "two owners", func(string, int) { s.lines.Get("x"); s.prices.Put("tip", 1) })
	s.prices.Set("tea", 1)
	s.orders.Set("a/tea", 1)
	s.orders.Set("b/tea", 1)
	wantBug(t, "two owners", s.Update)

	s = newShop()
	incr.Each(s.totals, "backwards", func(string, int) { s.orders.Put("c/tea", 1) })
	s.prices.Set("tea", 1)
	s.orders.Set("a/tea", 1)
	wantBug(t, "not after it", s.Update)

	type key struct{ Name incr.Handle[string] }
	wantBug(t, "no Hasher", func() { incr.NewTable[key](incr.NewGraph(), "keys", incr.Equal[int]) })
}

func TestARowPassesBetweenRules(t *testing.T) {
	g := incr.NewGraph()
	early, late := incr.NewTable[string](g, "early", incr.Equal[int]), incr.NewTable[string](g, "late", incr.Equal[int])
	out := incr.NewTable[string](g, "out", incr.Equal[int])
	incr.Each(early, "early", out.Put)
	incr.Each(late, "late", out.Put)
	from, to := early, late
	for n := range 4 {
		from.Remove("row")
		to.Set("row", n)
		g.Update()
		if got, ok := out.Get("row"); !ok || got != n {
			t.Fatalf("the row is %d, %t; want %d", got, ok, n)
		}
		from, to = to, from
	}
	early.Remove("row")
	late.Set("row", 0)
	g.Update()
	early.Set("row", 0)
	wantBug(t, "two owners", g.Update)
}

// TestAHandleIsHashedByValue looks a key up in vain, and writes it after the garbage collector has freed the handle.
func TestAHandleIsHashedByValue(t *testing.T) {
	g := incr.NewGraph()
	names := incr.NewTable[incr.Handle[string]](g, "names", incr.Equal[int])
	asks := incr.NewTable[int](g, "asks", incr.Equal[int])
	found := false
	incr.Each(asks, "ask", func(int, int) { _, found = names.Get(incr.Intern("x")) })
	asks.Set(1, 1)
	g.Update()
	var others []incr.Handle[string]
	for range 5 {
		runtime.GC()
		for range 1000 {
			others = append(others, incr.Intern(fmt.Sprint(len(others))))
		}
	}
	names.Set(incr.Intern("x"), 1)
	g.Update()
	if !found {
		t.Error("the node that looked for the key did not run again")
	}
	runtime.KeepAlive(others)
}

func TestDigest(t *testing.T) {
	type value struct {
		List []string
		Map  map[string]int
		Any  any
	}
	var d incr.Digester
	seen := map[[32]byte]value{}
	for _, v := range []value{{}, {List: []string{}}, {List: []string{"a", ""}}, {List: []string{"", "a"}}, {Map: map[string]int{"a": 1}}, {Any: 1}, {Any: int64(1)}} {
		sum, _ := d.Digest(v)
		if other, ok := seen[sum]; ok {
			t.Errorf("%#v and %#v have the same digest", v, other)
		}
		seen[sum] = v
	}
}
