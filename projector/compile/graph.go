package compile

import (
	"fmt"
	"hash/maphash"
	"iter"
	"slices"
	"sort"
)

// graph is an ordered list of rules over tables. Rules read tables that
// earlier rules write, so one pass in order brings everything up to date.
type graph struct {
	rules   []*rule
	current *node             // the running node; nil outside a rule
	nodes   []*[nodePage]node // indexed by id; id 0 is unused
	last    nodeID            // the last id assigned to a node
	free    []*node           // forgotten nodes, for reuse
	runs    int               // nodes run since the graph was created

	// What the current node has read and written. The node gets a copy when it finishes.
	reads, outputs []place
}

// nodeID is a compact reference to a node. 0 means none.
type nodeID uint32

// nodePage is the number of nodes that are allocated at once.
const nodePage = 64

func (g *graph) node(id nodeID) *node { return &g.nodes[id/nodePage][id%nodePage] }

// rule is a family of nodes, one for each row or bucket of its input.
type rule struct {
	g     *graph
	name  string
	order int
	dirty []*node
	// onPanic handles a panic in the node with this key. Rows that it writes belong to that node. If
	// it is nil, the panic propagates.
	onPanic func(key, recovered any)
}

// node is one evaluation of a rule.
type node struct {
	source source
	links  []place // the places that it has read, followed by the rows that it owns
	read   uint32  // the number of links that are reads
	id     nodeID
	turn   uint32 // counts its evaluations; reads from an earlier turn are obsolete
	gen    uint32 // generation of its rows; rows of an earlier one are retracted
	dirty  bool
	dead   bool // its source is gone: retract and forget
}

// source is the input of a node: a row or a bucket.
type source interface {
	of() *rule
	about() any // returns its key
	run()       // runs the rule
	forget()    // forgets the node
}

// place is what a node has read, or a row that it has written.
type place interface {
	// release forgets the reader.
	release(n *node)
	// retract removes the row unless its owner n wrote it again in this generation.
	retract(n *node)
}

// cell tracks the readers of a row or a bucket. Most have only one reader.
type cell struct {
	others *readers // nil for none
	reader nodeID
}

// readers has the readers of a cell after the first. They are removed lazily: a reading has ended if
// it is from an earlier turn of its node.
type readers struct {
	list  []reading
	ended int // lower bound on the ended readings in list
}

type reading struct {
	id   nodeID
	turn uint32
}

// add records the running node n as a reader. It returns false if n is already recorded.
func (c *cell) add(n *node) bool {
	last := reading{n.id, n.turn}
	switch o := c.others; {
	case c.reader == n.id:
		return false
	case o != nil && len(o.list) > 0 && o.list[len(o.list)-1] == last: // n is running, so no other reader was added since
		return false
	case c.reader == 0:
		c.reader = n.id
	case o == nil:
		c.others = &readers{list: []reading{last}}
	default:
		o.list = append(o.list, last)
	}
	return true
}

// drop records that a reading by n has ended.
func (c *cell) drop(g *graph, n *node) {
	if c.reader == n.id {
		c.reader = 0
		return
	}
	o := c.others
	if o == nil {
		return
	}
	if o.ended++; 2*o.ended <= len(o.list) {
		return
	}
	o.list = slices.DeleteFunc(o.list, func(r reading) bool { return !g.lives(r) })
	o.ended = 0
	if len(o.list) == 0 {
		c.others = nil
	}
}

// lives reports whether a reading has not ended.
func (g *graph) lives(r reading) bool { return g.node(r.id).turn == r.turn }

// lookups records, by the hash of the key, which nodes looked for something that does not exist. This
// takes a tenth of the memory of a row without a value.
type lookups struct{ shards *[lookupShards]*lookup }

const lookupShards = 1024

type lookup struct {
	g     *graph
	list  []hashed
	ended int // lower bound on the ended readings in list
}

type hashed struct {
	hash uint64
	reading
}

func (a *lookups) read(g *graph, hash uint64) {
	n := g.current
	if n == nil {
		return
	}
	if a.shards == nil {
		a.shards = new([lookupShards]*lookup)
	}
	s := &a.shards[hash%lookupShards]
	if *s == nil {
		*s = &lookup{g: g}
	}
	m := hashed{hash, reading{n.id, n.turn}}
	if l := (*s).list; len(l) > 0 && l[len(l)-1] == m {
		return
	}
	(*s).list = append((*s).list, m)
	g.reads = append(g.reads, *s)
}

// changed marks the nodes that looked for the hash as dirty.
func (a *lookups) changed(g *graph, hash uint64) {
	if a.shards == nil || a.shards[hash%lookupShards] == nil {
		return
	}
	for _, m := range a.shards[hash%lookupShards].list {
		if m.hash == hash && g.lives(m.reading) {
			g.mark(g.node(m.id))
		}
	}
}

func (s *lookup) release(*node) {
	if s.ended++; 2*s.ended <= len(s.list) {
		return
	}
	s.list = slices.DeleteFunc(s.list, func(m hashed) bool { return !s.g.lives(m.reading) })
	s.ended = 0
}

func (s *lookup) retract(*node) {}

// broken is a panic that containment must not swallow.
type broken string

func newGraph() *graph { return &graph{nodes: []*[nodePage]node{{}}} }

func (g *graph) newRule(name string) *rule {
	r := &rule{g: g, name: name, order: len(g.rules)}
	g.rules = append(g.rules, r)
	return r
}

// newNode returns a node for s, and reuses a forgotten one if possible. A reused node keeps its turn
// counter, so that its old readings stay ended.
func (g *graph) newNode(s source) *node {
	if last := len(g.free) - 1; last >= 0 {
		n := g.free[last]
		g.free = g.free[:last]
		n.source = s
		return n
	}
	if g.last++; g.last%nodePage == 0 {
		g.nodes = append(g.nodes, new([nodePage]node))
	}
	n := g.node(g.last)
	n.id, n.source = g.last, s
	return n
}

// happen notifies the node of a source that the source has changed or is gone. It creates the node if
// necessary.
func (r *rule) happen(id *nodeID, s source, gone bool) {
	if *id == 0 {
		if gone {
			return
		}
		*id = r.g.newNode(s).id
	}
	n := r.g.node(*id)
	n.dead = gone
	r.g.mark(n)
}

func (g *graph) read(c *cell, what place) {
	if n := g.current; n != nil && c.add(n) {
		g.reads = append(g.reads, what)
	}
}

func (g *graph) changed(c *cell) {
	if c.reader != 0 {
		g.mark(g.node(c.reader))
	}
	if c.others == nil {
		return
	}
	for _, r := range c.others.list {
		if g.lives(r) {
			g.mark(g.node(r.id))
		}
	}
}

func (g *graph) mark(n *node) {
	if n.dirty {
		return
	}
	r := n.source.of()
	if cur := g.current; cur != nil && r.order <= cur.source.of().order {
		panic(broken(fmt.Sprintf("rule %s changes what rule %s, not after it, has read", cur.source.of().name, r.name)))
	}
	n.dirty = true
	r.dirty = append(r.dirty, n)
}

// manyDirty is the largest capacity of a rule's dirty list that is kept for reuse.
const manyDirty = 1024

// update runs the dirty nodes, in the order of the rules.
func (g *graph) update() {
	for _, r := range g.rules {
		for len(r.dirty) > 0 {
			n := r.dirty[len(r.dirty)-1]
			r.dirty = r.dirty[:len(r.dirty)-1]
			n.dirty = false
			g.eval(n)
		}
		if cap(r.dirty) > manyDirty {
			r.dirty = nil
		}
	}
}

func (g *graph) eval(n *node) {
	n.turn++
	n.gen++
	for _, r := range n.links[:n.read] {
		r.release(n)
	}
	g.current = n
	if !n.dead {
		g.runs++
		g.contained(n)
	}
	for _, o := range n.links[n.read:] {
		o.retract(n)
	}
	if size := len(g.reads) + len(g.outputs); len(n.links) != size {
		n.links = make([]place, size)
	}
	copy(n.links[copy(n.links, g.reads):], g.outputs)
	n.read = uint32(len(g.reads))
	clear(g.reads)
	clear(g.outputs)
	g.reads, g.outputs = g.reads[:0], g.outputs[:0]
	g.current = nil
	if n.dead {
		n.source.forget()
		n.source, n.links, n.dead = nil, nil, false
		g.free = append(g.free, n)
	}
}

// contained runs a node. If the node panics, its rows are retracted and the rule's onPanic writes
// replacements.
func (g *graph) contained(n *node) {
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		onPanic := n.source.of().onPanic
		if _, ok := p.(broken); ok || onPanic == nil {
			panic(p)
		}
		n.gen++
		for _, o := range g.outputs {
			o.retract(n)
		}
		g.outputs = g.outputs[:0]
		onPanic(n.source.about(), p)
	}()
	n.source.run()
}

// unseen runs f without recording its reads. Use it only to recompute something whose reads are
// recorded elsewhere.
func (g *graph) unseen(f func()) {
	n := g.current
	g.current = nil
	defer func() { g.current = n }()
	f()
}

// table holds rows by key. Each row is written by one node of a rule, or set from outside. At most
// one rule has a table as its input.
type table[K comparable, V any] struct {
	g       *graph
	name    string
	equal   func(a, b V) bool
	hash    func(K) uint64
	same    func(a, b V) bool     // reports whether the parts that get reads are equal; nil means only if the rows are
	rows    map[uint64]*row[K, V] // by the hash of the key
	others  map[K]*row[K, V]      // rows whose hash collides with another row's
	absent  lookups
	watches []func(k K, old, now *entry[K, V])
	rule    *rule
	apply   func(k K, v V)
}

// row is a place in a table. A row without a value is kept until its node has been notified.
type row[K comparable, V any] struct {
	cell
	t     *table[K, V]
	entry *entry[K, V] // has no value if the row has none
	owner nodeID
	gen   uint32 // the owner's generation
	node  nodeID // the node whose source is this row
	has   bool
}

// entry is the current or former content of a row. It is immutable, so indexes can share it.
type entry[K comparable, V any] struct {
	key   K
	value V
}

func newTable[K comparable, V any](g *graph, name string, equal func(a, b V) bool) *table[K, V] {
	return &table[K, V]{g: g, name: name, equal: equal, hash: hasher[K](), rows: map[uint64]*row[K, V]{}}
}

// seed is the seed for hashing keys. Maps are indexed by hash because a row or a bucket already has
// its key: a map by key would store each key twice, and keys are a third of a compiler's memory. No
// result depends on the hashes, because collisions are resolved by key.
var seed = maphash.MakeSeed()

func hashOf[K comparable](k K) uint64 { return maphash.Comparable(seed, k) }

// find returns the row for a key, or nil if there is none, and the hash of the key.
func (t *table[K, V]) find(k K) (*row[K, V], uint64) {
	h := t.hash(k)
	if r := t.rows[h]; r != nil && r.entry.key == k {
		return r, h
	}
	return t.others[k], h
}

// drop removes a row if it has neither a value nor a node.
func (t *table[K, V]) drop(r *row[K, V]) {
	if r.has || r.node != 0 {
		return
	}
	h := t.hash(r.entry.key)
	switch {
	case t.rows[h] == r:
		delete(t.rows, h)
	case t.others[r.entry.key] == r:
		delete(t.others, r.entry.key)
	}
}

// size returns the number of rows, including those without a value.
func (t *table[K, V]) size() int { return len(t.rows) + len(t.others) }

// all yields the rows that have a value, in no particular order.
func (t *table[K, V]) all() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, r := range t.rows {
			if r.has && !yield(r.entry.key, r.entry.value) {
				return
			}
		}
		for k, r := range t.others {
			if r.has && !yield(k, r.entry.value) {
				return
			}
		}
	}
}

// get reads a row and records the read, even if the row is missing.
func (t *table[K, V]) get(k K) (V, bool) {
	r, h := t.find(k)
	if r == nil || !r.has {
		t.absent.read(t.g, h)
		var zero V
		return zero, false
	}
	t.g.read(&r.cell, r)
	return r.entry.value, true
}

// peek reads a row without recording the read.
func (t *table[K, V]) peek(k K) (V, bool) {
	if r, _ := t.find(k); r != nil {
		return r.entry.value, r.has
	}
	var zero V
	return zero, false
}

// put writes a row from within a rule.
func (t *table[K, V]) put(k K, v V) {
	n := t.g.current
	if n == nil {
		panic(broken("put outside of a rule in table " + t.name))
	}
	r, h := t.find(k)
	if r != nil && r.has && r.owner != n.id {
		owner := t.g.node(r.owner).source
		panic(broken(fmt.Sprintf("table %s: row %v has two owners: %s %v and %s %v", t.name, k, owner.of().name, owner.about(), n.source.of().name, n.source.about())))
	}
	if r != nil && r.has && r.gen == n.gen {
		panic(broken(fmt.Sprintf("table %s: row %v is written twice by %s %v", t.name, k, n.source.of().name, n.source.about())))
	}
	r = t.write(r, h, k, v)
	r.owner, r.gen = n.id, n.gen
	t.g.outputs = append(t.g.outputs, r)
}

// written reports whether the running node has already written the row.
func (t *table[K, V]) written(k K) bool {
	r, _ := t.find(k)
	n := t.g.current
	return r != nil && r.has && n != nil && r.owner == n.id && r.gen == n.gen
}

// set writes a row from outside any rule. It is for tables that hold inputs.
func (t *table[K, V]) set(k K, v V) {
	r, h := t.find(k)
	t.write(r, h, k, v)
}

// write writes the row r, which is nil if the key has no row yet.
func (t *table[K, V]) write(r *row[K, V], h uint64, k K, v V) *row[K, V] {
	var old *entry[K, V]
	switch {
	case r == nil:
		r = &row[K, V]{t: t}
		switch {
		case t.rows[h] == nil:
			t.rows[h] = r
		case t.others == nil:
			t.others = map[K]*row[K, V]{k: r}
		default:
			t.others[k] = r
		}
	case r.has && t.equal(r.entry.value, v):
		return r
	case r.has && t.same != nil && t.same(r.entry.value, v):
		old, r.entry = r.entry, &entry[K, V]{k, v}
		for _, w := range t.watches {
			w(k, old, r.entry)
		}
		return r
	case r.has:
		old = r.entry
	}
	r.entry, r.has = &entry[K, V]{k, v}, true
	if old == nil {
		t.absent.changed(t.g, h)
	}
	t.notify(r, old, r.entry)
	return r
}

// remove removes a row.
func (t *table[K, V]) remove(k K) {
	if r, _ := t.find(k); r != nil && r.has {
		r.remove()
	}
}

func (r *row[K, V]) remove() {
	old := r.entry
	r.entry, r.has, r.owner = &entry[K, V]{key: old.key}, false, 0
	r.t.notify(r, old, nil)
	r.t.drop(r)
}

func (t *table[K, V]) notify(r *row[K, V], old, now *entry[K, V]) {
	t.g.changed(&r.cell)
	for _, w := range t.watches {
		w(r.entry.key, old, now)
	}
	if t.rule != nil {
		t.rule.happen(&r.node, r, now == nil)
	}
}

func (r *row[K, V]) release(n *node) { r.drop(r.t.g, n) }

func (r *row[K, V]) retract(n *node) {
	if r.has && r.owner == n.id && r.gen != n.gen {
		r.remove()
	}
}

func (r *row[K, V]) of() *rule { return r.t.rule }

func (r *row[K, V]) about() any { return r.entry.key }

func (r *row[K, V]) run() { r.t.apply(r.entry.key, r.entry.value) }

func (r *row[K, V]) forget() {
	r.node = 0
	r.t.drop(r)
}

// each creates a rule with a node for each row of a table. The node runs again when its row or
// anything that it read changes.
func each[K comparable, V any](t *table[K, V], name string, f func(k K, v V)) *rule {
	if t.rule != nil {
		panic(broken("table " + t.name + " has a rule already"))
	}
	t.rule, t.apply = t.g.newRule(name), f
	return t.rule
}

// index groups the rows of a table into sorted buckets. At most one rule has an index as its input.
type index[B comparable, K comparable, V any] struct {
	t       *table[K, V]
	compare func(a, b *entry[K, V]) int
	hash    func(B) uint64
	buckets map[uint64]*bucket[B, K, V] // by the hash of the key
	others  map[B]*bucket[B, K, V]      // buckets whose hash collides with another bucket's
	absent  lookups                     // lookups of missing buckets
	rule    *rule
	apply   func(b B)
}

// bucket is a group of rows in an index. An empty bucket is kept until its node has been notified.
type bucket[B comparable, K comparable, V any] struct {
	cell
	ix       *index[B, K, V]
	occupied *occupation // changes when the bucket becomes empty
	entries  []*entry[K, V]
	sorted   int32  // number of sorted entries; the rest were added since
	node     nodeID // the node whose source is this bucket
	key      B
}

// newIndex indexes a table by of, which appends the buckets of a row. compare
// must be a total order on rows.
func newIndex[B, K comparable, V any](t *table[K, V], of func(into []B, k K, v V) []B, compare func(a, b *entry[K, V]) int) *index[B, K, V] {
	ix := &index[B, K, V]{t: t, compare: compare, hash: hasher[B](), buckets: map[uint64]*bucket[B, K, V]{}}
	var was, is []B
	t.watches = append(t.watches, func(_ K, old, now *entry[K, V]) {
		was, is = was[:0], is[:0]
		if old != nil {
			was = of(was, old.key, old.value)
		}
		if now != nil {
			is = of(is, now.key, now.value)
		}
		inPlace := old != nil && now != nil && compare(old, now) == 0
		for _, b := range was {
			bk, _ := ix.find(b)
			if bk == nil {
				panic(broken("index of table " + t.name + " lost a bucket"))
			}
			stays := slices.Contains(is, b)
			if stays && inPlace {
				bk.entries[bk.find(old)] = now
			} else {
				bk.remove(bk.find(old))
			}
			if !stays || inPlace {
				bk.settle()
			}
		}
		for _, b := range is {
			if inPlace && slices.Contains(was, b) {
				continue
			}
			bk := ix.make(b)
			bk.add(now)
			bk.settle()
		}
	})
	return ix
}

// one adapts a function that returns a single bucket for newIndex.
func one[B, K comparable, V any](of func(k K, v V) B) func([]B, K, V) []B {
	return func(into []B, k K, v V) []B { return append(into, of(k, v)) }
}

// make returns the bucket for a key, so that a row can be added. It creates the bucket if necessary.
func (ix *index[B, K, V]) make(b B) *bucket[B, K, V] {
	bk, h := ix.find(b)
	if bk == nil {
		bk = &bucket[B, K, V]{ix: ix, key: b}
		switch {
		case ix.buckets[h] == nil:
			ix.buckets[h] = bk
		case ix.others == nil:
			ix.others = map[B]*bucket[B, K, V]{b: bk}
		default:
			ix.others[b] = bk
		}
	}
	if len(bk.entries) == 0 {
		ix.absent.changed(ix.t.g, h)
	}
	return bk
}

// find returns the bucket for a key, or nil if there is none, and the hash of the key.
func (ix *index[B, K, V]) find(b B) (*bucket[B, K, V], uint64) {
	h := ix.hash(b)
	if bk := ix.buckets[h]; bk != nil && bk.key == b {
		return bk, h
	}
	return ix.others[b], h
}

// drop removes a bucket if it has neither rows nor a node.
func (ix *index[B, K, V]) drop(bk *bucket[B, K, V]) {
	if len(bk.entries) > 0 || bk.node != 0 {
		return
	}
	h := ix.hash(bk.key)
	switch {
	case ix.buckets[h] == bk:
		delete(ix.buckets, h)
	case ix.others[bk.key] == bk:
		delete(ix.others, bk.key)
	}
}

// keys yields the keys of the buckets that have rows, in no particular order.
func (ix *index[B, K, V]) keys() iter.Seq[B] {
	return func(yield func(B) bool) {
		for _, bk := range ix.buckets {
			if len(bk.entries) > 0 && !yield(bk.key) {
				return
			}
		}
		for b, bk := range ix.others {
			if len(bk.entries) > 0 && !yield(b) {
				return
			}
		}
	}
}

func (bk *bucket[B, K, V]) add(e *entry[K, V]) {
	bk.entries = append(bk.entries, e)
	if len(bk.entries) == 1 {
		bk.sorted = 1
	}
}

// find returns the position of an entry. It does not sort the bucket; only reading does.
func (bk *bucket[B, K, V]) find(e *entry[K, V]) int {
	i, ok := bk.search(e, int(bk.sorted))
	if !ok || bk.entries[i] != e {
		i = slices.Index(bk.entries, e)
	}
	if i < 0 {
		panic(broken(fmt.Sprintf("index of table %s lost row %v", bk.ix.t.name, e.key)))
	}
	return i
}

func (bk *bucket[B, K, V]) search(e *entry[K, V], n int) (int, bool) {
	return sort.Find(n, func(i int) int { return bk.ix.compare(e, bk.entries[i]) })
}

func (bk *bucket[B, K, V]) remove(i int) {
	bk.entries = slices.Delete(bk.entries, i, i+1)
	if i < int(bk.sorted) {
		bk.sorted--
	}
	if len(bk.entries) == 0 && bk.occupied != nil {
		bk.ix.t.g.changed(&bk.occupied.cell)
	}
}

// settle notifies the readers and the node of a changed bucket.
func (bk *bucket[B, K, V]) settle() {
	bk.ix.t.g.changed(&bk.cell)
	if bk.ix.rule != nil {
		bk.ix.rule.happen(&bk.node, bk, len(bk.entries) == 0)
	}
	bk.ix.drop(bk)
}

func (bk *bucket[B, K, V]) release(n *node) { bk.drop(bk.ix.t.g, n) }

func (bk *bucket[B, K, V]) retract(*node) {}

func (bk *bucket[B, K, V]) of() *rule { return bk.ix.rule }

func (bk *bucket[B, K, V]) about() any { return bk.key }

func (bk *bucket[B, K, V]) run() { bk.ix.apply(bk.key) }

func (bk *bucket[B, K, V]) forget() {
	bk.node = 0
	bk.ix.drop(bk)
}

// sort moves added entries into place. If there are few, it inserts them one by one.
func (bk *bucket[B, K, V]) sort() {
	const few = 8
	if len(bk.entries)-int(bk.sorted) > few {
		slices.SortFunc(bk.entries, bk.ix.compare)
	} else {
		for ; int(bk.sorted) < len(bk.entries); bk.sorted++ {
			e := bk.entries[bk.sorted]
			i, _ := bk.search(e, int(bk.sorted))
			copy(bk.entries[i+1:bk.sorted+1], bk.entries[i:bk.sorted])
			bk.entries[i] = e
		}
	}
	bk.sorted = int32(len(bk.entries))
}

// bucket reads the rows of a bucket in order. The slice is valid until the
// rule returns.
func (ix *index[B, K, V]) bucket(b B) []*entry[K, V] {
	bk, h := ix.find(b)
	if bk == nil || len(bk.entries) == 0 {
		ix.absent.read(ix.t.g, h)
		return nil
	}
	ix.t.g.read(&bk.cell, bk)
	bk.sort()
	return bk.entries
}

// empty reports whether a bucket has no rows. It records a read of only that fact.
func (ix *index[B, K, V]) empty(b B) bool {
	bk, h := ix.find(b)
	if bk == nil || len(bk.entries) == 0 {
		ix.absent.read(ix.t.g, h)
		return true
	}
	if bk.occupied == nil {
		bk.occupied = &occupation{g: ix.t.g}
	}
	ix.t.g.read(&bk.occupied.cell, bk.occupied)
	return false
}

// occupation is the fact that a bucket has rows, as a place that a node can read.
type occupation struct {
	cell
	g *graph
}

func (o *occupation) release(n *node) { o.drop(o.g, n) }

func (*occupation) retract(*node) {}

// eachBucket creates a rule with a node for each bucket that has rows. The node runs again when the
// bucket or anything that it read changes.
func eachBucket[B, K comparable, V any](ix *index[B, K, V], name string, f func(b B)) *rule {
	if ix.rule != nil {
		panic(broken("an index of table " + ix.t.name + " has a rule already"))
	}
	ix.rule, ix.apply = ix.t.g.newRule(name), f
	return ix.rule
}
