package httpapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/danielgtaylor/huma/v2"
)

// List is the answer of every operation that returns a list: one page of it.
type List[T any] struct {
	Items []T `json:"items"`
	// Total is the number of items on all pages. History does not count its events.
	Total int `json:"total" doc:"number of matching items on all pages; 0 for history, which is not counted"`
	// Continue leads to the next page. It names a place in the list's order, so no item is repeated or skipped if
	// others come and go between two requests.
	Continue string `json:"continue,omitempty" doc:"pass it as the parameter continue for the next page; absent on the last"`
	// Position is the position in the ledger that the answer is about.
	Position uint64    `json:"position"`
	Now      time.Time `json:"now"`
	// More means that there are further items.
	More bool `json:"more,omitempty"`
	// Back is the time up to which history was searched, if it found less than requested and did
	// not reach the beginning.
	Back time.Time `json:"back,omitzero"`
}

// PageParam has the parameters that every list takes. It is exported so that the OpenAPI document includes it.
type PageParam struct {
	Search   string `query:"q" maxLength:"200" doc:"only items that have all of these words, in any case"`
	Limit    int    `query:"limit" minimum:"1" maximum:"5000" doc:"size of the page; defaults to 500, and to 50 for history and revisions"`
	Continue string `query:"continue" maxLength:"4000" doc:"from the previous page"`

	sight sight // of the caller
}

// Resolve implements huma.Resolver.
func (p *PageParam) Resolve(ctx huma.Context) []error {
	p.sight = sightOf(ctx.Context())
	return nil
}

// fleetListParams are the parameters of a list that has none of its own.
type fleetListParams struct {
	FleetParam
	PageParam
}

// The sizes of pages.
const (
	defaultPage = 500
	maxPage     = 5000
	newestPage  = 50 // the default of lists that grow for ever, and begin with the newest
)

// item is an element of a list.
type item interface {
	// place returns a text by which the list is sorted. Items with the same place keep their order.
	place() string
	// words returns the texts that a search looks at.
	words() []string
}

// cursor is where a page begins: after Skip of the items at a place.
type cursor struct {
	Place []byte `json:"p"`
	Skip  int    `json:"s"`
}

// maxPlace bounds the part of a place that counts, so that a token fits into a URL.
const maxPlace = 1500

func (c cursor) token() string {
	b, _ := json.Marshal(c) // bytes and a number
	return base64.RawURLEncoding.EncodeToString(b)
}

var errContinue = huma.Error422UnprocessableEntity("continue is not a token from a previous page; begin again without it")

func (p PageParam) cursor() (c cursor, err error) {
	if p.Continue == "" {
		return c, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(p.Continue)
	if err != nil || json.Unmarshal(b, &c) != nil || c.Skip < 0 {
		return c, errContinue
	}
	return c, nil
}

// search is the words of a search, in lower case.
type search struct {
	words []string
	sight sight
}

func (p PageParam) search() search { return search{strings.Fields(strings.ToLower(p.Search)), p.sight} }

func (s search) finds(it item) bool {
	if len(s.words) == 0 {
		return true
	}
	shown, err := redactor{sight: s.sight}.answer(it) // or else a search would tell what an item hides
	if err != nil {
		return false
	}
	text := strings.ToLower(strings.Join(shown.(item).words(), " "))
	return !slices.ContainsFunc(s.words, func(word string) bool { return !strings.Contains(text, word) })
}

// mayFindIn reports whether a word may occur in a text that is made from the values of a JSON document. It compares only letters
// and digits, because JSON escapes other characters, and texts join values with them.
func (s search) mayFindIn(document []byte) bool {
	if len(s.words) == 0 {
		return false
	}
	text := strings.ToLower(string(document))
	separates := func(r rune) bool { return r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	absent := func(part string) bool { return !strings.Contains(text, part) }
	return slices.ContainsFunc(s.words, func(word string) bool {
		return !slices.ContainsFunc(strings.FieldsFunc(word, separates), absent)
	})
}

// paged searches, sorts and counts a whole list, and returns the requested page. It does not change all.Items.
func paged[T item](p PageParam, all List[T]) (*body[List[T]], error) {
	from, err := p.cursor()
	if err != nil {
		return nil, err
	}
	type placed struct {
		place string
		index int
	}
	var found []placed
	wanted := p.search()
	for i, it := range all.Items {
		if len(wanted.words) == 0 || wanted.finds(it) {
			place := it.place()
			found = append(found, placed{place[:min(len(place), maxPlace)], i})
		}
	}
	slices.SortFunc(found, func(a, b placed) int { return cmp.Or(strings.Compare(a.place, b.place), a.index-b.index) })
	firstAt := func(place string) int {
		i, _ := slices.BinarySearchFunc(found, place, func(a placed, place string) int { return strings.Compare(a.place, place) })
		return i
	}
	begin := firstAt(string(from.Place))
	for skipped := 0; skipped < from.Skip && begin < len(found) && found[begin].place == string(from.Place); skipped++ {
		begin++
	}
	end := min(begin+cmp.Or(p.Limit, defaultPage), len(found))

	out := all
	out.Items, out.Total = make([]T, 0, end-begin), len(found)
	for _, f := range found[begin:end] {
		out.Items = append(out.Items, all.Items[f.index])
	}
	if end < len(found) {
		last := found[end-1].place
		out.More, out.Continue = true, cursor{[]byte(last), end - firstAt(last)}.token()
	}
	return &body[List[T]]{out}, nil
}

// placeOf joins the parts of a place so that they are compared one by one.
func placeOf(parts ...string) string { return strings.Join(parts, "\x00") }

// ascending and descending write a number as part of a place.
func ascending(n uint64) string {
	const zeros = "0000000000000000"
	digits := strconv.FormatUint(n, 16)
	return zeros[len(digits):] + digits
}

func descending(n uint64) string { return ascending(^n) }

func newestFirst(t time.Time) string { return descending(uint64(max(t.UnixNano(), 0))) }

// Page returns one page of the list at a path, such as "/v1/objects".
func Page[T any](ctx context.Context, c *Client, path string, q url.Values) (List[T], error) {
	var out List[T]
	err := c.Get(ctx, path, q, &out)
	return out, err
}

// All returns all pages of the list at a path as one. If q has a limit, it returns only that page.
func All[T any](ctx context.Context, c *Client, path string, q url.Values) (List[T], error) {
	if q.Has("limit") {
		return Page[T](ctx, c, path, q)
	}
	next := url.Values{"limit": {strconv.Itoa(maxPage)}}
	maps.Copy(next, q)
	items := []T{}
	for {
		page, err := Page[T](ctx, c, path, next)
		if err != nil {
			return page, err
		}
		items = append(items, page.Items...)
		if page.Continue == "" {
			page.Items = items
			return page, nil
		}
		next.Set("continue", page.Continue)
	}
}
