package e2e_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// processorTime returns what a process has used so far, in steps of 10 ms.
func processorTime(tb testing.TB, pid int) time.Duration {
	tb.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	must(tb, err)
	_, rest, _ := strings.Cut(string(stat), ") ")
	ticks := 0
	for _, field := range strings.Fields(rest)[11:13] { // in user and in kernel mode
		n, err := strconv.Atoi(field)
		must(tb, err)
		ticks += n
	}
	return time.Duration(ticks) * 10 * time.Millisecond
}

// askRaw sends a request some times, byte for byte. It returns the last answer, and Envoy's processor time for one.
func (n *neighbours) askRaw(times int, host, path, cookie string) (answer string, each time.Duration) {
	n.TB.Helper()
	conn, err := net.Dial("tcp", n.address(false))
	must(n.TB, err)
	defer conn.Close()
	must(n.TB, conn.SetDeadline(time.Now().Add(Patience)))
	reader, envoy := bufio.NewReader(conn), n.EnvoyPID()
	before := processorTime(n.TB, envoy)
	for range times {
		_, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nCookie: %s\r\n\r\n", path, host, cookie)
		must(n.TB, err)
		response, err := http.ReadResponse(reader, nil)
		must(n.TB, err)
		body, err := io.ReadAll(response.Body)
		must(n.TB, err)
		must(n.TB, response.Body.Close())
		answer = string(body)
	}
	return answer, (processorTime(n.TB, envoy) - before) / time.Duration(times)
}

func TestSlowObjectsAreRejectedBeforeTheyAreParsed(t *testing.T) {
	t.Parallel()
	n := startNeighbours(t)
	slow := func(name string, ranges int) string {
		return Mapping(name, "team.example.com", "/"+name+"/", "web:8080", "regex_headers: {x: '(?i)"+strings.Repeat("[B-\U0001e942]", ranges)+"'}")
	}
	aliases := "a: &a " + strings.Repeat("a", 20_000) + `\nb: [` + strings.Repeat("*a,", 10_000) + "]"
	n.Team("slow.yaml", Host("web", "team.example.com", ""), slow("long", 5000), slow("short", 100),
		"apiVersion: v1\nkind: Service\nmetadata: {name: web, annotations: {getambassador.io/config: \""+aliases+"\"}, namespace: default}\n")
	n.Unharmed()
	n.Finding("team/long", "regex_headers", "shorten it")
	n.Finding("team/short", "ranges that ignore case")
	n.Finding("team/web", "aliases that expand")
}

func TestExpressionsDoNotRunOnOthersRequests(t *testing.T) {
	t.Parallel()
	n := startNeighbours(t)
	const host = "shared.example.com"
	n.Write("east", "shared.yaml", Host("shared", host, ""))
	n.Write("east", "shop-shared.yaml", In("shop", Mapping("shared", host, "/c/", "shop:8080")))
	n.Served(Route{Name: "shop on the shared Host", Host: host, Path: "/c/", Expect: []string{"shop"}})
	n.Write("east", "default.yaml", join(Service("rest", n.Backend("rest")), Mapping("rest", "'*'", "/", "rest:8080")))
	n.Served(Route{Name: "the platform's default", Host: host, Path: "/team-news", Expect: []string{"rest"}})
	cookie := strings.Repeat("session=0123456789abcdef; ", 1200)
	_, usual := n.askRaw(100, host, "/team-news", cookie)

	// Every way to match a path. Requests for the default pass all of these routes, which are too few for a tree.
	kinds := [][]string{
		{"/team/"},
		{"/TEAM/any-case/", "case_sensitive: false"},
		{"/team", "prefix_exact: true"},
		{"/team-(a|b)/[^/]+$", "prefix_regex: true"},
	}
	documents := []string{Service("web", n.Backend("team"))}
	for i := range 240 {
		kind := kinds[i%len(kinds)]
		cookies := fmt.Sprintf("regex_headers: {cookie: '.*user=%d;.*'}", i)
		documents = append(documents, Mapping(fmt.Sprint("m", i), host, kind[0], "web:8080", append([]string{cookies}, kind[1:]...)...))
	}
	n.Team("cookies.yaml", append(documents, Mapping("last", host, "/team-last/", "web:8080"))...)
	n.Served(Route{Name: "the team", Host: host, Path: "/team-last/", Expect: []string{"team"}})
	n.Unharmed()

	for i, path := range []string{"/team/x", "/team/ANY-case/x", "/team", "/team-a/x"} {
		for _, query := range []string{"", "?a=b/c"} {
			if answer, _ := n.askRaw(1, host, path+query, fmt.Sprintf("user=%d;", i)); !strings.HasPrefix(answer, "team\n") {
				t.Errorf("%q is answered with %q", path+query, answer)
			}
		}
	}
	answer, passing := n.askRaw(100, host, "/team-news", cookie)
	_, own := n.askRaw(100, host, "/team/", cookie) // 60 of the 240 expressions run on this
	t.Logf("Envoy's processor time for a request of others: %s, before %s; for one of the team: %s", passing, usual, own)
	if !strings.HasPrefix(answer, "rest\n") || passing > own/2 {
		t.Errorf("a request of others takes %s and is answered with %q; one that expressions run on takes %s", passing, answer, own)
	}
	n.Unharmed()
}

func TestARewriteTakesLinearTime(t *testing.T) {
	t.Parallel()
	n := startNeighbours(t)
	const host = "team.example.com"
	rewrite := func(name, pattern string) string {
		return Mapping("m-"+name, host, "/"+name+"/", "web:8080", "regex_rewrite: {pattern: '"+pattern+"', substitution: a}")
	}
	documents := []string{Host("web", host, ""), Service("web", n.Backend("team")), rewrite("quadratic", "a(.*b)?")}
	linear := []string{"a", "a.*b", "(a.*)(a.*?)b", "a(b.*)?", "a([b-z]+c)?", "^/a(.*b)?"}
	for i, pattern := range linear {
		documents = append(documents, rewrite(fmt.Sprint(i), pattern))
	}
	n.Team("rewrites.yaml", documents...)
	n.Served(Route{Name: "the team", Host: host, Path: "/0/", Expect: []string{"team"}})
	for _, name := range []string{"quadratic", "0", "1", "2", "3", "4", "5"} {
		_, took := n.askRaw(1, host, "/"+name+"/"+strings.Repeat("a", 58_000), "")
		t.Logf("/%s/: %s", name, took)
		if took > time.Second {
			t.Fatalf("one request for /%s/ takes Envoy %s", name, took)
		}
	}
	n.Finding("team/m-quadratic", "begin it with ^")
	n.Unharmed()
}
