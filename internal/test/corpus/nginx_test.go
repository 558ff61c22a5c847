package corpus_test

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/app/standalone"
	"github.com/chancery-dev/chancery/collector/dir"
	"github.com/chancery-dev/chancery/internal/test/corpus"
)

// nginxCases returns the cases that were recorded on ingress-nginx, with its class handed over: all of them if they
// are beside the further cases of Emissary, and otherwise the few in this repository.
func nginxCases(t *testing.T) []*corpus.Case {
	t.Helper()
	from := filepath.Join(ownCases, "ingress-nginx")
	if emissary := os.Getenv(corpus.FolderVariable); emissary != "" {
		beside := filepath.Join(emissary, "..", "ingress-nginx")
		if _, err := os.Stat(beside); err == nil {
			from = beside
		}
	}
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	all, err := corpus.Load(to)
	if err != nil {
		t.Fatal(err)
	}
	only := strings.Split(os.Getenv("CHANCERY_CORPUS_CASES"), ",")
	all = slices.DeleteFunc(all, func(c *corpus.Case) bool {
		return !slices.ContainsFunc(only, func(prefix string) bool { return strings.HasPrefix(c.Name, prefix) })
	})
	for _, c := range all {
		handOver(t, c.ResourcesFile())
	}
	return all
}

// handOver rewrites a file of objects as lint reads it for a move.
func handOver(t *testing.T, file string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	text = inBase64.ReplaceAllFunc(text, rehash)
	var objects []map[string]any
	for _, o := range dir.Parse(file, text).Objects {
		objects = append(objects, o.Raw)
	}
	objects, _ = standalone.HandOver(objects)
	// ingress-nginx takes a missing ConfigMap for an empty one. Here it would close the class.
	lacksConfig := bytes.Contains(text, []byte("--configmap=")) && !bytes.Contains(text, []byte("kind: ConfigMap"))
	text = nil
	if lacksConfig {
		text = []byte("{apiVersion: v1, kind: ConfigMap, metadata: {name: ingress-nginx-controller, namespace: ingress-nginx}}\n")
	}
	for _, o := range objects {
		raw, err := json.Marshal(o)
		if err != nil {
			t.Fatal(err)
		}
		text = fmt.Appendf(text, "---\n%s\n", raw)
	}
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// inBase64 matches values in base64, which may be files of passwords.
var inBase64 = regexp.MustCompile(`[A-Za-z0-9+/]{40,}=*`)

// rehash replaces the hash of alice's password in the recorded cases with one that Envoy has.
func rehash(value []byte) []byte {
	const apr1, sha = "$apr1$EdYa1fZT$vwHfurvCajuaBfwjocrpR0", "{SHA}w3QkzGJswDXW5OKZHAJw0FELjfM="
	plain, err := base64.StdEncoding.DecodeString(string(value))
	if err != nil || !bytes.Contains(plain, []byte(apr1)) {
		return value
	}
	return base64.StdEncoding.AppendEncode(nil, bytes.ReplaceAll(plain, []byte(apr1), []byte(sha)))
}

// refused reports whether ingress-nginx kept a request from the backends because of a protection.
func refused(c *corpus.Case, e *corpus.Expect) bool {
	if e.Distribution != nil {
		return e.Distribution["503"] > 0 && strings.Contains(c.Name, "limit")
	}
	family, _, _ := strings.Cut(c.Name, "-")
	aboutAccess := slices.Contains([]string{"allow", "auth", "basic", "mtls", "snippet"}, family)
	return e.Backend == "" && (aboutAccess || slices.Contains([]int{401, 403, 421}, e.Status))
}

// admitted reports whether any request of a probe reached a backend, or all did if ingress-nginx limited them.
func admitted(recorded, got *corpus.Expect) bool {
	if recorded.Distribution != nil {
		return got.Distribution["503"] == 0
	}
	for backend := range got.Hits {
		if recorded.Hits[backend] == 0 { // the others are authorisation services
			return true
		}
	}
	return got.Backend != ""
}

// respell gives the headers of an answer one of their equivalent spellings.
func respell(e *corpus.Expect) {
	if e.Upstream != nil {
		for i, v := range e.Upstream.Headers["x-forwarded-for"] {
			e.Upstream.Headers["x-forwarded-for"][i] = strings.ReplaceAll(v, " ", "")
		}
	}
	for name, values := range e.ResponseHeaders {
		for i, v := range values {
			switch {
			case name == "set-cookie":
				attributes := strings.Split(v, "; ")
				slices.Sort(attributes[1:])
				values[i] = strings.Join(attributes, "; ")
			case name == "location" && strings.Count(v, "/") == 2 && strings.Contains(v, "://"):
				values[i] = v + "/"
			}
		}
	}
}

// TestIngressNginx plays what ingress-nginx answered. Answers are the same, except where notServed and unlikeNginx say. Even
// there, no request that it refused because of a protection reaches a backend.
func TestIngressNginx(t *testing.T) {
	cases := nginxCases(t)
	recorded := map[*corpus.Probe]*corpus.Expect{}
	for _, c := range cases {
		if isNotServed(c.Name) {
			c.Probes = slices.DeleteFunc(c.Probes, func(p *corpus.Probe) bool { return !refused(c, p.Expect) })
		}
		for _, p := range c.Probes {
			respell(p.Expect)
			recorded[p], p.Expect, p.SettleMS = p.Expect, nil, 0
		}
	}
	check := func(c *corpus.Case, p *corpus.Probe, got *corpus.Expect) string {
		if refused(c, recorded[p]) && admitted(recorded[p], got) {
			return fmt.Sprintf("it was refused, and now reaches a backend: %+v", got)
		}
		if isNotServed(c.Name) {
			return ""
		}
		respell(got)
		number, _, _ := strings.Cut(p.Name, " ")
		differences := corpus.Compare(recorded[p], got)
		if slices.Contains(strings.Fields(unlikeNginx[c.Name].probes), number) {
			return map[bool]string{true: "it is listed as different, but is not"}[len(differences) == 0]
		}
		return strings.Join(differences, ", ")
	}
	result, err := corpus.Run(t.Context(), corpus.Options{Serve: startPlayers(t, 2).serve, Dir: t.TempDir(), Attempts: 2, Check: check}, cases)
	if err != nil {
		t.Fatal(err)
	}
	served, same := 0, 0
	for _, c := range result.Cases {
		for _, problem := range slices.Concat(c.Failures, c.Problems) {
			t.Errorf("%s: %s", c.Name, problem)
		}
		if unlike, ok := unlikeNginx[c.Name]; ok {
			t.Logf("%s differs: %s", c.Name, unlike.why)
			served++
		} else if !isNotServed(c.Name) {
			served, same = served+1, same+1
		}
	}
	t.Logf("%d cases, %d probes; %d cases use only what is served, and %d of them get the same answers", len(cases), result.Probes(), served, same)
}

// notServed has the beginnings of the names of cases that need a feature that is not served.
var notServed = strings.Fields(`
	canary- affinity-with-canary snippet- errors-custom- errors-default-backend- basic-satisfy-any basic-apr1 basic-bcrypt
	basic-other-hashes tls-passthrough upstream-mirror headers-custom-annotation headers-configmap-add-and-set redirect-proxy-redirect
	buffer- values-risk-level-low allow-list-block-configmap auth-url-method-and-headers mtls-match-cn-and-error-page`)

func isNotServed(name string) bool {
	return slices.ContainsFunc(notServed, func(beginning string) bool { return strings.HasPrefix(name, beginning) })
}

// unlikeNginx lists the probes that get another answer than from ingress-nginx, by case.
var unlikeNginx = map[string]struct{ probes, why string }{
	// Nobody can want these.
	"cors-invalid-values":           {"01", "an origin with a slash at its end allows all origins"},
	"redirect-www-to-bare":          {"00 01 02", "the redirect names port 80, and loses a slash at the end"},
	"tls-redirect-default":          {"02 04", "the redirect loses a slash at the end, even that of the query"},
	"rewrite-without-leading-slash": {"02", "a rewrite to the empty path answers 500"},
	"values-invalid-drops-ingress":  {"00", "an invalid value drops a protected Ingress, so that a wider one serves its path"},
	// Both refuse, in different ways.
	"body-size-before-access": {"00 02", "Envoy checks the size after the redirect and the address"},
	"mtls-required":           {"01 02 03", "Envoy refuses a client in the handshake"},
	"upstream-https-verify":   {"00", "Envoy answers 503 if it cannot connect"},
	// Envoy or the Listener differs.
	"path-normalisation":                 {"00 01 03 04 05 06 07 08 09 10", "Envoy normalises as RFC 3986 says, and passes on the result"},
	"rewrite-escapes":                    {"01 07", "Envoy neither decodes %2F nor merges slashes"},
	"rewrite-query-validation-off":       {"00 01 02 03", "Envoy cannot join the query of a target with that of the request"},
	"tls-versions-and-plain-on-tls-port": {"04", "a Listener for TLS serves cleartext too"},
	"tls-built-in-certificate":           {"00", "no certificate is made up"},
}
