package server_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
)

func pageOf[T any](t *testing.T, c *httpapi.Client, path, query string) httpapi.List[T] {
	t.Helper()
	q, err := url.ParseQuery(query)
	if err != nil {
		t.Fatal(err)
	}
	l, err := httpapi.Page[T](t.Context(), c, path, q)
	if err != nil {
		t.Fatalf("%s?%s: %v", path, query, err)
	}
	return l
}

// settle waits until all that was told is served.
func (in *install) settle() {
	in.waitStatus(func(s httpapi.Status) bool { return s.InSync })
}

// shop starts an install with a few routes, a certificate and an AuthService.
func shop(t *testing.T) (*install, *httpapi.Client) {
	in := start(t)
	in.tell(in.east.gateway()...)
	in.served(1)
	in.tell(
		in.east.put(v3, "Mapping", "cart", map[string]any{
			"metadata": map[string]any{"name": "cart", "namespace": "default", "labels": map[string]any{"team": "shop"}},
			"spec":     map[string]any{"hostname": "shop.test", "prefix": "/web/cart/", "service": "web"},
		}),
		in.east.put(v3, "AuthService", "auth", map[string]any{"spec": map[string]any{"auth_service": "auth.example.com:3000"}}),
		in.east.put(v3, "TCPMapping", "db", map[string]any{"spec": map[string]any{"port": 5432, "service": "web"}}),
		in.east.put(v3, "TLSContext", "shop", map[string]any{"spec": map[string]any{"secret": "shop"}}),
		in.east.put("v1", "Secret", "shop", map[string]any{"type": "kubernetes.io/tls", "facts": map[string]any{"certificate": map[string]any{
			"sans": []string{"shop.test"}, "subject": "CN=shop", "notBefore": "2020-01-01T00:00:00Z", "notAfter": "2021-01-01T00:00:00Z",
		}}}),
	)
	in.settle()
	return in, in.client(pki.Viewer)
}

func TestRoutes(t *testing.T) {
	in, c := shop(t)
	for query, want := range map[string]string{
		"":                           "db web cart",
		"at=r1":                      "web",
		"host=other.test&path=/":     "web",
		"host=SHOP.test&path=/web/c": "cart",
		"q=CART+web.default":         "cart",
		"object=tcpmappings":         "db",
		"namespace=other":            "",
		"url=shop.test/web/cart/1":   "cart web",
		"url=other.test/web/cart/1":  "web",
		"url=shop.test/nothing":      "",
	} {
		var owners []string
		for _, r := range pageOf[httpapi.Route](t, c, "/v1/routes", query).Items {
			owners = append(owners, r.Owner[strings.LastIndexByte(r.Owner, '/')+1:])
		}
		if got := strings.Join(owners, " "); got != want {
			t.Errorf("%s: %q, want %q", query, got, want)
		}
	}

	cart := pageOf[httpapi.Route](t, c, "/v1/routes", "q=cart").Items[0]
	if len(cart.Protections) != 1 || !slices.Equal(cart.Protections[0].From, []string{"east:AuthService.getambassador.io/default/auth"}) || cart.Traffic != nil {
		t.Errorf("%+v", cart)
	}
	answers := map[string]traffic.Answers{cart.Name: {Requests: 5, ServerErrors: 2}, "east/other/web": {Requests: 100}}
	in.Hub.Status(federation.EdgeStatus{Edge: "east/a", Fleet: federation.DefaultFleet, Answers: &traffic.Summary{Routes: answers}})
	want := httpapi.Counts{Requests: 5, ServerErrors: 2}
	if diff := cmp.Diff(&want, pageOf[httpapi.Route](t, c, "/v1/routes", "q=cart").Items[0].Traffic); diff != "" {
		t.Error(diff)
	}
	if past := pageOf[httpapi.Route](t, c, "/v1/routes", "at=r1").Items[0]; past.Traffic != nil {
		t.Errorf("the past has traffic: %+v", past.Traffic)
	}
	for namespace, requests := range map[string]uint64{"": 105, "default": 5, "none": 0} {
		s, err := c.Series(t.Context(), url.Values{"namespace": {namespace}})
		if err != nil || len(s.Points) != 1 || s.Points[0].Requests != requests {
			t.Errorf("series of %q: %+v, %v", namespace, s, err)
		}
	}
	if s, err := c.Series(t.Context(), url.Values{"route": {"east/default/unknown"}}); err != nil || len(s.Points) > 0 {
		t.Errorf("a route that has no series is plotted: %+v, %v", s, err)
	}
	for _, minutes := range []string{"5", "180"} {
		s, err := c.Series(t.Context(), url.Values{"route": {cart.Name}, "minutes": {minutes}})
		if err != nil || len(s.Points) != 1 || s.Points[0].Counts != want {
			t.Errorf("series of one route for %s minutes: %+v, %v", minutes, s, err)
		}
	}
}

func TestListsAreSearched(t *testing.T) {
	_, c := shop(t)
	for query, want := range map[string]string{
		"kind=mappings,hosts":            "all cart web",
		"labels=team in (shop,blog)":     "cart",
		"kind=mapping&labels=team!=shop": "web",
		"q=shop.test+/cart":              "cart",
		"q=SHOP.test+east:mapping":       "cart",
		"q=shop.test+hostname":           "",
	} {
		var names []string
		for _, o := range pageOf[httpapi.Object](t, c, "/v1/objects", query).Items {
			names = append(names, o.Name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%s: %q, want %q", query, got, want)
		}
	}
	o := pageOf[httpapi.Object](t, c, "/v1/objects", "name=cart").Items[0]
	if got := fmt.Sprint(o.Labels, o.Hostnames, o.Paths, o.Services); got != "map[team:shop] [shop.test] [/web/cart/] [web]" {
		t.Error(got)
	}
	for query, want := range map[string]string{"of=objects&kind=mappings&prefix=c": "[{cart}]", "of=namespaces": "[{default}]", "of=hosts": "[{*} {shop.test}]"} {
		if got := fmt.Sprint(pageOf[httpapi.Name](t, c, "/v1/names", query).Items); got != want {
			t.Errorf("%s: %s, want %s", query, got, want)
		}
	}
	certificates := pageOf[httpapi.Certificate](t, c, "/v1/certificates", "").Items
	if len(certificates) != 2 || certificates[0].NotAfter.Year() != 2021 || len(certificates[0].UsedBy) != 1 || certificates[1].Secret != "" {
		t.Errorf("%+v", certificates)
	}
	for _, bad := range []url.Values{{"labels": {"a in"}}, {"kind": {"mappings,"}}, {"continue": {"?"}}, {"limit": {"0"}}} {
		if _, err := httpapi.Page[httpapi.Object](t.Context(), c, "/v1/objects", bad); !errors.Is(err, httpapi.ErrInvalid) {
			t.Errorf("%v: %v", bad, err)
		}
	}
}

// TestListsArePaged: every list gives the same items one by one as at once, and none for a word that they lack.
func TestListsArePaged(t *testing.T) {
	in, c := shop(t)
	in.tell(in.east.put(v3, "Mapping", "bad", map[string]any{"spec": map[string]any{"prefix": 1, "timeout_ms": "x"}}))
	in.waitStatus(func(s httpapi.Status) bool { return s.InSync && s.LastGood == s.Newest })
	for _, path := range []string{
		"objects", "findings", "routes", "resources", "revisions", "edges", "clusters", "holds", "rollouts", "tokens",
		"certificates", "history", "traffic",
	} {
		path, query := "/v1/"+path, map[string]string{"history": "changes=true&"}[path]
		want := pageOf[map[string]any](t, c, path, query)
		got := []map[string]any{}
		for next := ""; ; {
			page := pageOf[map[string]any](t, c, path, query+"limit=1&continue="+next)
			if got = append(got, page.Items...); page.Total != want.Total || len(got) > len(want.Items) {
				t.Fatalf("%s: %+v", path, page)
			}
			if next = page.Continue; next == "" {
				break
			}
		}
		ignoreSeen := cmp.FilterPath(func(p cmp.Path) bool { return p.Last().String() == `["seen"]` }, cmp.Ignore())
		if diff := cmp.Diff(want.Items, got, ignoreSeen); diff != "" {
			t.Errorf("%s: %s", path, diff)
		}
		if none := pageOf[map[string]any](t, c, path, "q=nowhere"); len(none.Items) > 0 {
			t.Errorf("%s: %+v", path, none)
		}
	}

	// A page begins where the last ended, although items before it have gone.
	first := pageOf[httpapi.Object](t, c, "/v1/objects", "kind=mappings&limit=2")
	in.tell(in.east.remove("Mapping", "bad"))
	in.settle()
	if rest := pageOf[httpapi.Object](t, c, "/v1/objects", "kind=mappings&continue="+first.Continue); len(rest.Items) != 1 || rest.Items[0].Name != "web" {
		t.Errorf("%+v", rest)
	}
}

func TestHistoryHasFields(t *testing.T) {
	in, c := shop(t)
	in.tell(in.east.mapping("web", "other.example.com"))
	in.settle()
	events := pageOf[httpapi.Event](t, c, "/v1/history", "object=mapping/web&fields=true").Items
	want := []httpapi.FieldDiff{{Path: "spec.service", Old: []byte(`"web"`), New: []byte(`"other.example.com"`)}}
	if diff := cmp.Diff(want, events[0].Fields); diff != "" {
		t.Error(diff)
	}
	if older := pageOf[httpapi.Event](t, c, "/v1/history", fmt.Sprint("object=mapping/web&before=", events[0].Position)); len(older.Items) != 1 {
		t.Errorf("%+v", older)
	}
	for _, f := range pageOf[httpapi.Event](t, c, "/v1/history", "object=secret/tls&fields=true").Items[0].Fields {
		if strings.HasPrefix(f.Path, "data") {
			t.Errorf("the data of a Secret is shown: %+v", f)
		}
	}
}

// TestChanges: the stream reports a new event, and an Envoy that stops serving although nothing is recorded.
func TestChanges(t *testing.T) {
	in, c := shop(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var told ledger.Position
	silenced, done := false, errors.New("done")
	err := c.FollowChanges(ctx, func(change httpapi.Change) error {
		switch {
		case told == 0:
			in.tell(in.east.mapping("web", "other.example.com"))
			told = in.Store.Size()
		case change.Position < uint64(told):
		case !silenced:
			in.waitStatus(func(s httpapi.Status) bool { return s.InSync && s.LastGood == s.Newest })
			silenced = true
			time.AfterFunc(2*time.Second, func() { in.Say(federation.EdgeStatus{Edge: "edge-1", Fleet: federation.DefaultFleet}) })
		default:
			if s, err := c.Status(ctx, ""); err != nil || s.Served == 0 {
				return errors.Join(err, done)
			}
		}
		return nil
	})
	if !errors.Is(err, done) {
		t.Fatal(err)
	}
}

func TestLedgerUpkeep(t *testing.T) {
	in, c := shop(t)
	if l, err := c.Ledger(t.Context()); err != nil || l.Size == 0 || l.Verified != nil || l.Backup != nil {
		t.Fatalf("%+v, %v", l, err)
	}
	operator := in.client(pki.Operator)
	_, err := operator.Verify(t.Context(), httpapi.VerifyCommand{}, func(httpapi.Progress) {})
	var backup []byte
	if err := errors.Join(err, operator.Get(t.Context(), "/v1/backup", nil, &backup)); err != nil {
		t.Fatal(err)
	}
	l, err := c.Ledger(t.Context())
	if err != nil || l.Verified == nil || l.Backup == nil || !l.Verified.OK || !l.Backup.OK || l.Backup.By != "tester" {
		t.Errorf("%+v, %v", l, err)
	}
}

// BenchmarkRoutes asks for a page of 10,000 routes on 1,000 hosts: as they are, with a search, and right after a change.
func BenchmarkRoutes(b *testing.B) {
	in := start(b)
	ms := in.east.gateway()
	mapping := func(i int, service string) ledger.Incoming {
		name := fmt.Sprint("m", i)
		return in.east.put(v3, "Mapping", name, map[string]any{
			"metadata": map[string]any{"name": name, "namespace": fmt.Sprint("team-", i%100)},
			"spec":     map[string]any{"hostname": fmt.Sprintf("h%d.test", i%1000), "prefix": "/" + name + "/", "service": service},
		})
	}
	for i := range 10_000 {
		ms = append(ms, mapping(i, fmt.Sprintf("s%d.example.com", i%1000)))
	}
	for batch := range slices.Chunk(ms, 1000) {
		in.tell(batch...)
	}
	in.settle()
	c := in.client(pki.Viewer)
	get := func(b *testing.B, path string, q url.Values, want int) {
		q.Set("limit", "50")
		if l, err := httpapi.Page[struct{}](b.Context(), c, path, q); err != nil || l.Total < want {
			b.Fatalf("%d items, %v", l.Total, err)
		}
	}
	began := time.Now()
	get(b, "/v1/routes", url.Values{}, 10_000)
	b.Logf("the first page took %s", time.Since(began))
	for _, path := range []string{"routes", "objects"} {
		for name, want := range map[string]int{"": 10_000, "h42.test": 10} {
			b.Run(path+"?q="+name, func(b *testing.B) {
				for b.Loop() {
					get(b, "/v1/"+path, url.Values{"q": {name}}, want)
				}
			})
		}
	}
	b.Run("changed", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			b.StopTimer()
			in.tell(mapping(i, "changed.example.com"))
			in.settle()
			b.StartTimer()
			get(b, "/v1/routes", url.Values{}, 10_000)
		}
	})
}
