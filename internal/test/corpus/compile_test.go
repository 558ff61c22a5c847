package corpus_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv3 "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"k8s.io/apimachinery/pkg/util/yaml"
	sigsyaml "sigs.k8s.io/yaml"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/internal/test/corpus"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/apis"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/projector/write/ir"
	"github.com/chancery-dev/chancery/xds/live"
)

// cluster is the objects of a case as a collector and the live data see them.
type cluster struct {
	objects []*projector.Object
	live    []live.Object
	secrets map[string]map[string][]byte // "namespace/name"
}

func readCluster(file string) (cluster, error) {
	raw, err := os.ReadFile(file)
	if err != nil {
		return cluster{}, err
	}
	s := cluster{secrets: map[string]map[string][]byte{}}
	n := collector.Normaliser{Cluster: "corpus", DigestKey: bytes.Repeat([]byte{1}, 32)}
	var keys []ledger.ObjectKey
	var raws [][]byte
	documents := yaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(raw)))
	for {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return cluster{}, err
		}
		asJSON, err := sigsyaml.YAMLToJSON(document)
		if err != nil {
			return cluster{}, err
		}
		obj := map[string]any{}
		d := json.NewDecoder(bytes.NewReader(asJSON))
		d.UseNumber()
		if err := d.Decode(&obj); err != nil || obj["kind"] == nil {
			continue
		}
		meta, _ := obj["metadata"].(map[string]any)
		if meta == nil {
			continue
		}
		if meta["namespace"] == nil && obj["kind"] != "IngressClass" && obj["kind"] != "Namespace" {
			meta["namespace"] = "default"
		}
		namespace, _ := meta["namespace"].(string)
		name, _ := meta["name"].(string)
		kind, _ := obj["kind"].(string)
		withNamespace, err := json.Marshal(obj)
		if err != nil {
			return cluster{}, err
		}
		switch kind {
		case "Service", "Endpoints", "EndpointSlice":
			s.live = append(s.live, live.NewObject(kind, namespace, name, withNamespace))
		case "Secret":
			s.secrets[namespace+"/"+name] = secretData(obj)
			s.live = append(s.live, live.NewObject(kind, namespace, name, withNamespace))
		}
		o, err := n.Normalise(obj, "resources.yaml", "")
		if errors.As(err, new(collector.KindError)) {
			continue // Emissary does not read it either
		}
		if err != nil {
			return cluster{}, err
		}
		if o != nil {
			keys, raws = append(keys, o.Key), append(raws, o.Data)
			for _, e := range o.Embedded {
				keys, raws = append(keys, e.Key), append(raws, e.Data)
			}
		}
	}
	s.objects = compile.Objects(keys, raws)
	return s, nil
}

func secretData(obj map[string]any) map[string][]byte {
	out := map[string][]byte{}
	data, _ := obj["data"].(map[string]any)
	for k, v := range data {
		text, _ := v.(string)
		if b, err := base64.StdEncoding.DecodeString(text); err == nil {
			out[k] = b
		}
	}
	plain, _ := obj["stringData"].(map[string]any)
	for k, v := range plain {
		text, _ := v.(string)
		out[k] = []byte(text)
	}
	return out
}

func firstOf(m map[string][]byte, keys ...string) []byte {
	for _, k := range keys {
		if b := m[k]; b != nil {
			return b
		}
	}
	return nil
}

// shardsVariable divides the hosts into shards, if it is set.
const shardsVariable = "CHANCERY_CORPUS_SHARDS"

// ownCases is the folder of the cases that are in this repository.
const ownCases = "testdata"

// secretNamespaces returns the namespaces of the Secrets. Cases from elsewhere are
// compiled as the operator of such an Emissary would have it: there every namespace
// can use every Secret.
func (s cluster) secretNamespaces() []string {
	var out []string
	for name := range s.secrets {
		namespace, _, _ := strings.Cut(name, "/")
		out = append(out, namespace)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func (s cluster) settings(c *corpus.Case) projector.Settings {
	settings := projector.DefaultSettings()
	settings.LuaNamespaces = []string{"default"}
	if filepath.Dir(c.Dir) != ownCases {
		settings.SharedSecretsFrom = s.secretNamespaces()
	}
	settings.AllowUpstreams = []string{"127.0.0.0/8", "::1/128"} // the stage's backends
	settings.FailOpen = failOpen[c.Name] != ""
	settings.AlwaysShard = os.Getenv(shardsVariable) != ""
	return settings
}

// compileCase compiles a case offline.
func compileCase(c *corpus.Case) (corpus.Config, error) {
	s, err := readCluster(c.ResourcesFile())
	if err != nil {
		return corpus.Config{}, err
	}
	return s.compile(c, s.settings(c), projector.Overlay{})
}

func (s cluster) compile(c *corpus.Case, settings projector.Settings, overlay projector.Overlay) (corpus.Config, error) {
	result, compiler := compile.Full(apis.All, settings, slices.Values(s.objects), overlay)
	if os.Getenv("CHANCERY_CORPUS_REPORTS") != "" {
		for r := range compiler.Reports() {
			for _, f := range r.Findings {
				fmt.Printf("%s: %s %s: %s %s %s\n", c.Name, r.State, r.Object, f.Code, f.Path, f.Message)
			}
		}
	}
	if problems := envoy.Check(result.Snapshot); len(problems) > 0 {
		return corpus.Config{}, fmt.Errorf("reference check: %v", problems)
	}
	needs, err := live.NeedsOf(result.Snapshot)
	if err != nil {
		return corpus.Config{}, err
	}
	data := live.NewData()
	data.SetNeeds(needs)
	data.SetObjects("corpus", s.live, false)
	answers := data.Answers(time.Unix(1_700_000_000, 0))
	out := corpus.Config{Snapshot: result.Snapshot, Endpoints: map[string]ir.Endpoints{}, Secrets: map[string]ir.Secret{}, Uses: map[string]ir.SecretUse{}}
	for name, e := range answers.Endpoints {
		out.Endpoints[name] = e.Endpoints
	}
	for _, ref := range needs.Secrets {
		out.Secrets[ref.Name], out.Uses[ref.Name] = s.secret(ref), ref.Use
		if keys, ok := answers.Secrets[ref.Name]; ok && ref.Use == ir.UsePasswords {
			out.Secrets[ref.Name] = keys.Reveal()
		}
	}
	return out, nil
}

// secret answers a need without the live data's guards: the recorded cases
// have certificates that it would keep back.
func (s cluster) secret(ref ir.SecretRef) ir.Secret {
	data := s.secrets[ref.Namespace+"/"+ref.Secret]
	if ref.Key != "" {
		data = map[string][]byte{ref.Key: data[ref.Key]}
	}
	secret := ir.Secret{Name: ref.Name}
	if ref.Use == ir.UseCertificate {
		secret.Chain, secret.Key = firstOf(data, "tls.crt", "cert-chain.pem"), firstOf(data, "tls.key", "user.key", "key.pem")
		return secret
	}
	secret.CA = firstOf(data, "tls.crt", "user.key", "root-cert.pem", "ca.crt")
	if ref.CRL != "" {
		ns := ref.CRLNamespace
		if ns == "" {
			ns = ref.Namespace
		}
		secret.CRL = firstOf(s.secrets[ns+"/"+ref.CRL], "crl.pem", "ca.crl")
	}
	return secret
}

// compileStatic compiles a case offline into a static bootstrap.
func compileStatic(_ context.Context, c *corpus.Case) ([]byte, error) {
	out, err := compileCase(c)
	if err != nil {
		return nil, err
	}
	return envoy.BootstrapStatic(out.Snapshot, out.Endpoints, out.Secrets, envoy.StaticOptions{})
}

var update = flag.Bool("update", false, "rewrite findings.txt of the cases that have one")

// TestFindings compares what is said of the objects of a case, notes aside, with its findings.txt.
func TestFindings(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(ownCases, "*", "findings.txt"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%d cases with findings, %v", len(files), err)
	}
	for _, file := range files {
		c := &corpus.Case{Dir: filepath.Dir(file)}
		s, err := readCluster(c.ResourcesFile())
		if err != nil {
			t.Fatal(err)
		}
		_, compiler := compile.Full(apis.All, s.settings(c), slices.Values(s.objects), projector.Overlay{})
		var got strings.Builder
		for r := range compiler.Reports() {
			for _, f := range r.Findings {
				if f.Severity != projector.Info {
					fmt.Fprintf(&got, "%s %s %s %s: %s\n", f.Severity, f.Code, r.Object, f.Path, f.Message)
				}
			}
		}
		if *update {
			if err := os.WriteFile(file, []byte(got.String()), 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		want, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(string(want), got.String()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", file, diff)
		}
	}
}

// cases loads the repository's own cases, and further ones where the
// environment names a folder, filtered by CHANCERY_CORPUS_CASES.
func cases(t *testing.T) []*corpus.Case {
	t.Helper()
	all, err := corpus.Load(ownCases)
	if err != nil {
		t.Fatal(err)
	}
	if dir := os.Getenv(corpus.FolderVariable); dir != "" {
		more, err := corpus.Load(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range more {
			if !slices.ContainsFunc(all, func(o *corpus.Case) bool { return o.Name == c.Name }) {
				all = append(all, c)
			}
		}
	}
	if only := os.Getenv("CHANCERY_CORPUS_CASES"); only != "" {
		all = slices.DeleteFunc(all, func(c *corpus.Case) bool {
			return !slices.ContainsFunc(strings.Split(only, ","), func(s string) bool { return strings.HasPrefix(c.Name, s) })
		})
	}
	return all
}

const (
	anyPort      = "hostnames without a port accept every port"
	ingressPaths = "paths of an Ingress match whole elements, are not rewritten, and have no timeout"
)

// differs lists the cases that the compiler does not play as recorded, and why:
// kinds that it does not serve yet, and faults of the recorded implementation
// that it does not repeat. A name ending in * stands for all that begin so.
var differs = map[string]string{
	"hostname-strip-port":                              anyPort,
	"tls-default-insecure-action":                      anyPort,
	"kat-host-header-mapping-strip-matching-host-port": anyPort,
	"kat-map-host-header-mapping-grpc":                 anyPort,
	"kat-map-host-header-mapping-http":                 anyPort,
	"ingress-and-mapping":                              ingressPaths,
	"ingress-default-backend":                          ingressPaths,
	"ingress-hosts":                                    ingressPaths,
	"ingress-prefix-and-exact":                         ingressPaths,
	"kat-map-host-header-mapping-ingress-http":         ingressPaths,
	"kat-map-simple-ingress-with-annotations-http":     ingressPaths,
	"kat-map-simple-mapping-ingress-http":              ingressPaths,
	"kat-tls-ingress-test":                             ingressPaths,
	"kat-tcp-mapping-weight-test":                      "TCPMappings of 30 and 70 share as 30 to 70; recorded was 30 to 100",
	"kat-host-crd-client-cert-crl-empty-list":          "its revocation list expired on 2026-12-23, so Envoy refuses the client; see tls-revocation-list",
	"prefix-regex-case-insensitive":                    "case_sensitive: false holds for regex prefixes too",
	"mapping-error-overrides":                          "error_response_overrides are served; recorded was a Mapping without any route",
}

// failOpen lists the cases in which Emissary serves requests without a protection that is not in force.
// They are played with --fail-open.
var failOpen = map[string]string{
	"invalid-resources":                                 "an AuthService cannot be decoded",
	"invalid-tls-context-name":                          "the TLSContext of a Mapping is missing",
	"kat-client-certificate-authentication-context-crl": "no Host uses the TLSContext that requires client certificates",
	"kat-tcp-mapping-test":                              "the TLSContext of a TCPMapping is missing",
	"kat-authentication-http-buffered-test":             "the TLSContext of the AuthService is missing",
	"kat-authentication-http-failure-mode-allow-test":   "the TLSContext of the AuthService is missing",
	"kat-authentication-http-partial-buffer-test":       "the TLSContext of the AuthService is missing",
}

// TestFailOpen: the flag changes the cases that are played with it, and those that show a closed protection.
func TestFailOpen(t *testing.T) {
	for _, c := range cases(t) {
		if failOpen[c.Name] == "" && c.Feature != "closed" {
			continue
		}
		s, err := readCluster(c.ResourcesFile())
		if err != nil {
			t.Fatal(err)
		}
		settings := s.settings(c)
		played, _ := compile.Full(apis.All, settings, slices.Values(s.objects), projector.Overlay{})
		settings.FailOpen = !settings.FailOpen
		other, _ := compile.Full(apis.All, settings, slices.Values(s.objects), projector.Overlay{})
		if played.Snapshot.Fingerprint() == other.Snapshot.Fingerprint() {
			t.Errorf("%s: --fail-open changes nothing", c.Name)
		}
	}
}

func why(name string) string {
	if reason, ok := differs[name]; ok {
		return reason
	}
	for pattern, reason := range differs {
		if prefix, ok := strings.CutSuffix(pattern, "*"); ok && strings.HasPrefix(name, prefix) {
			return reason
		}
	}
	return ""
}

// How many cases pass: those of this repository, and with the further ones. Cases that may differ do not count, because
// kat-tcp-mapping-weight-test passes or fails by chance.
const (
	ownPass = 196
	allPass = 355
)

// play plays cases and fails the test for each that does not pass and may not differ.
func play(t *testing.T, o corpus.Options, all []*corpus.Case) corpus.Result {
	t.Helper()
	o.Dir, o.Attempts = t.TempDir(), 3
	result, err := corpus.Run(t.Context(), o, all)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range result.Cases {
		switch reason := why(c.Name); {
		case len(c.Failures) > 0 && reason == "":
			t.Errorf("%s: %s", c.Name, strings.Join(c.Failures, "\n    "))
		case len(c.Failures) > 0:
			t.Logf("%s differs: %s", c.Name, reason)
		case reason != "":
			t.Logf("%s passes although it may differ: %s", c.Name, reason)
		}
		if len(c.Problems) > 0 {
			t.Errorf("%s: explain: %s", c.Name, strings.Join(c.Problems, "\n    "))
		}
	}
	t.Logf("%d of %d cases pass, %d probes", result.Passed(), len(all), result.Probes())
	return result
}

// players are edges with an Envoy each. A case is played by one that is idle, which serves it after the case before by
// delta ADS, as the next target of its fleet.
type players chan *corpus.Player

// startPlayers starts n players, which end with the test.
func startPlayers(t *testing.T, n int) players {
	t.Helper()
	all := make(players, n)
	for range n {
		all <- corpus.StartPlayer(t)
	}
	return all
}

// serve is a corpus.Serve.
func (all players) serve(ctx context.Context, c *corpus.Case, stage *corpus.Stage, _ string) (done func(), err error) {
	out, err := compileCase(c)
	if err != nil {
		return nil, fmt.Errorf("compile: %w", err)
	}
	p := <-all
	if err := p.Play(ctx, out, stage); err != nil {
		all <- p
		return nil, err
	}
	return func() { all <- p }, nil
}

// TestCorpus plays every case once, served by the real edge by delta ADS, and asks explain what should have come.
func TestCorpus(t *testing.T) {
	all := cases(t)
	x := newExplained()
	result := play(t, corpus.Options{Serve: startPlayers(t, 2).serve, Check: x.check}, all)
	exact := x.exact()
	t.Logf("explain agrees: %v, exactly %d; excepted: %d", x.kinds(), exact, len(x.excepted))
	if os.Getenv("CHANCERY_CORPUS_CASES") != "" {
		return
	}
	want := ownPass
	if os.Getenv(corpus.FolderVariable) != "" {
		want = allPass
	}
	if result.Passed() < want {
		t.Errorf("%d cases pass, want at least %d", result.Passed(), want)
	}
	if exact < leastExact || len(x.excepted) != len(explainDiffers) {
		t.Errorf("explain agrees exactly with %d, want at least %d; %d excepted, want %d", exact, leastExact, len(x.excepted), len(explainDiffers))
	}
}

// TestOpenTenancy: each case compiles to the same with --tenancy open, so TestCorpus holds for both.
func TestOpenTenancy(t *testing.T) {
	for _, c := range cases(t) {
		s, err := readCluster(c.ResourcesFile())
		if err != nil {
			t.Fatal(err)
		}
		settings := s.settings(c)
		guarded, _ := compile.Full(apis.All, settings, slices.Values(s.objects), projector.Overlay{})
		settings.Open = true
		open, _ := compile.Full(apis.All, settings, slices.Values(s.objects), projector.Overlay{})
		if withoutAllowances(t, open.Snapshot) != withoutAllowances(t, guarded.Snapshot) {
			t.Errorf("%s differs", c.Name)
		}
	}
}

// withoutAllowances returns the fingerprint of a snapshot whose upstreams do not tell edges their tenants' budgets.
func withoutAllowances(t *testing.T, s *projector.Snapshot) projector.Fingerprint {
	t.Helper()
	var updates []projector.Update
	for r := range s.All(projector.Upstreams) {
		var c clusterv3.Cluster
		if err := proto.Unmarshal(r.Bytes, &c); err != nil {
			t.Fatal(err)
		}
		c.Metadata = nil
		b, err := proto.MarshalOptions{Deterministic: true}.Marshal(&c)
		if err != nil {
			t.Fatal(err)
		}
		updates = append(updates, projector.Update{Type: projector.Upstreams, Name: r.Name, Resource: new(projector.NewResource(r.Name, b))})
	}
	return s.With(updates).Fingerprint()
}

// TestInShards plays every ninth case with its hosts in shards.
func TestInShards(t *testing.T) {
	t.Setenv(shardsVariable, "1")
	own, err := corpus.Load("testdata")
	if err != nil {
		t.Fatal(err)
	}
	var some []*corpus.Case
	for i := 4; i < len(own); i += 9 {
		some = append(some, own[i])
	}
	x := newExplained()
	play(t, corpus.Options{Serve: startPlayers(t, 1).serve, Check: x.check}, some)
}

// TestStatic plays every ninth case from a static bootstrap, as chancery compile writes it, on an Envoy of its own.
func TestStatic(t *testing.T) {
	own, err := corpus.Load("testdata")
	if err != nil {
		t.Fatal(err)
	}
	var some []*corpus.Case
	for i := 0; i < len(own); i += 9 {
		some = append(some, own[i])
	}
	play(t, corpus.Options{Serve: corpus.Static(testbed.Envoy(t), compileStatic)}, some)
}

// TestIngressesReachTheRecordedBackends plays the cases that differ because of ingressPaths. Their requests still go where
// Emissary sent them, unless the path matched only as text.
func TestIngressesReachTheRecordedBackends(t *testing.T) {
	all := slices.DeleteFunc(cases(t), func(c *corpus.Case) bool { return why(c.Name) != ingressPaths })
	const onlyAsText = "ingress-prefix-and-exact 02 GET /px"
	check := func(c *corpus.Case, p *corpus.Probe, got *corpus.Expect) string {
		if got.Backend == p.Expect.Backend || p.Repeat > 1 || c.Name+" "+p.Name == onlyAsText {
			return ""
		}
		return fmt.Sprintf("backend %q, want %q", got.Backend, p.Expect.Backend)
	}
	play(t, corpus.Options{Serve: startPlayers(t, 1).serve, Check: check}, all)
}
