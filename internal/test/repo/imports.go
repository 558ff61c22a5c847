package repo

import "strings"

// may lists for each package the packages of ours that it may import. A package that is not listed may import
// none. Test files are free. Nothing lists chaos, and so only internal/cli, by its "...", and tests reach it.
var may = map[string][]string{
	"ledger/consensus":  {"ledger"},
	"ledger/boltstore":  {"ledger", "ledger/consensus", "internal/boltfile", "internal/disk"},
	"ledger/backup":     {"ledger", "ledger/boltstore", "ledger/consensus"},
	"ledger/natsbus":    {"internal/disk", "ledger"},
	"ledger/group":      {"internal/disk", "ledger", "ledger/backup", "ledger/boltstore", "ledger/consensus"},
	"ledger/ledgertest": {"ledger", "ledger/..."},

	"collector":          {"internal/disk", "internal/safex509", "internal/spell", "ledger", "api/...", "projector", "projector/gateway", "projector/ingress", "projector/kinds"},
	"collector/dir":      {"collector", "ledger", "api/..."},
	"collector/kube":     {"collector", "ledger", "internal/fair", "internal/kube", "projector/kinds", "api/..."},
	"collector/outbox":   {"collector", "internal/boltfile", "internal/disk", "ledger"},
	"collector/status":   {"collector", "internal/fair", "internal/kube", "ledger", "projector", "projector/gateway", "projector/kinds", "api/..."},
	"collector/address":  {"collector/status", "internal/kube", "ledger", "projector", "projector/gateway", "api/..."},
	"collector/profiles": {"ledger", "ledger/natsbus"},
	"collector/uplink":   {"collector", "ledger", "ledger/natsbus"},
	"collector/audit":    {"collector", "internal/fair", "ledger", "ledger/natsbus"},

	"collector/collectortest": {"collector", "ledger", "projector/kinds"},

	"projector":              {"ledger", "projector/ir"},
	"projector/emissary":     {"internal/spell", "ledger", "projector", "projector/ir", "projector/routing", "api/...", "projector/match"},
	"projector/routing":      {"ledger", "projector", "projector/ir", "projector/match"},
	"projector/gateway":      {"internal/spell", "ledger", "projector", "projector/ir", "projector/routing", "api/...", "projector/match"},
	"projector/ingress":      {"internal/spell", "ledger", "projector", "projector/ir", "projector/routing"},
	"projector/readers":      {"ledger", "projector", "projector/attach", "projector/compile", "projector/routing", "projector/emissary", "projector/gateway/...", "projector/ingress", "projector/multicluster"},
	"projector/kinds":        {"projector", "projector/emissary", "projector/gateway", "projector/ingress", "projector/multicluster", "api/..."},
	"projector/multicluster": {"internal/spell", "ledger", "projector", "projector/routing", "api/..."},
	"projector/envoy":        {"projector", "projector/ir", "projector/match"},
	// The compiler knows no API: package readers has them.
	"projector/compile":         {"ledger", "projector", "projector/compile/...", "projector/internal/...", "projector/routing", "projector/tenancy"},
	"projector/compile/objects": {"ledger", "projector", "projector/internal/...", "projector/routing", "projector/tenancy"},
	"projector/compile/bound":   {"ledger", "projector", "projector/compile/objects", "projector/envoy", "projector/internal/...", "projector/ir", "projector/routing", "projector/tenancy", "projector/match"},
	"projector/internal/report": {"ledger", "projector", "projector/internal/incr", "projector/routing"},
	"projector/tenancy":         {"ledger", "projector", "projector/envoy", "projector/internal/...", "projector/ir", "projector/routing", "projector/match"},

	"projector/gateway/binder": {"api/chancery/...", "ledger", "projector", "projector/compile/...", "projector/gateway", "projector/internal/...", "projector/ir", "projector/routing", "projector/tenancy", "projector/match"},

	"projector/attach":    {"ledger", "projector", "projector/compile", "projector/compile/...", "projector/internal/...", "projector/ir", "projector/routing", "projector/tenancy", "projector/match"},
	"projector/explain":   {"ledger", "projector", "projector/ir", "projector/envoy", "projector/kinds", "projector/match"},
	"projector/diff":      {"ledger", "projector", "projector/ir", "projector/envoy", "projector/explain", "projector/kinds", "projector/message"},
	"projector/match":     {"projector/ir"},
	"projector/message":   {"ledger"},
	"projector/effect":    {"projector/explain", "ledger", "projector", "projector/ir", "projector/envoy", "projector/diff"},
	"projector/plan":      {"projector/diff", "projector/message", "projector/ir", "ledger", "projector", "projector/compile", "projector/kinds", "projector/readers", "projector/envoy", "projector/explain"},
	"projector/snapshots": {"internal/boltfile", "internal/disk", "projector", "projector/ir", "ledger"},

	"federation":                 {"federation/breakglass", "federation/rollout", "federation/traffic", "ledger", "projector", "projector/effect", "projector/ir", "api/...", "projector/kinds"},
	"federation/breakglass":      {"ledger", "projector"},
	"federation/fleet":           {"federation/breakglass", "federation/rollout", "federation/selection", "federation/traffic", "federation", "ledger", "projector", "projector/compile", "projector/effect", "projector/routing", "projector/multicluster", "projector/readers", "projector/tenancy", "api/...", "projector/kinds"},
	"federation/install":         {"federation", "federation/fleet", "ledger", "projector", "projector/compile", "projector/multicluster", "projector/kinds"},
	"federation/command":         {"projector/diff", "federation", "federation/rollout", "federation/fleet", "federation/history", "federation/install", "ledger", "projector", "projector/compile", "projector/effect", "projector/explain", "projector/kinds"},
	"federation/hub":             {"internal/spell", "federation/health", "federation/command", "federation/breakglass", "federation/rollout", "federation/traffic", "federation", "federation/fleet", "federation/install", "federation/history", "federation/history/archive", "ledger/...", "projector/...", "api/..."},
	"federation/hub/otlp":        {"federation/hub"},
	"federation/health":          {"federation/traffic"},
	"federation/rollout":         {"federation/traffic", "ledger", "projector"},
	"federation/selection":       {"federation", "ledger", "projector"},
	"federation/traffic":         {"ledger", "projector", "projector/effect", "projector/envoy"},
	"federation/history":         {"federation", "federation/traffic", "projector/diff", "projector/explain", "federation/selection", "federation/fleet", "ledger", "projector", "projector/compile", "projector/readers", "projector/kinds"},
	"federation/history/archive": {"federation/history", "internal/disk", "ledger"},

	"xds/live":        {"internal/safex509", "ledger", "projector", "projector/ir", "api/..."},
	"xds/live/files":  {"xds/live", "projector/ir"},
	"xds/live/consul": {"xds/live", "projector/ir"},
	"xds/live/kube":   {"xds/live", "internal/kube"},

	"xds":          {"federation/breakglass", "xds/cache", "internal/disk", "ledger", "projector", "projector/ir", "projector/envoy", "projector/snapshots"},
	"xds/cache":    {"ledger", "projector", "projector/envoy", "projector/ir"},
	"xds/edge":     {"federation/health", "projector/effect", "federation/breakglass", "federation/traffic", "federation", "xds/live", "internal/pki", "internal/disk", "ledger", "ledger/natsbus", "projector", "projector/envoy", "projector/ir", "xds", "xds/cache", "xds/gossip", "xds/process", "xds/tunnel"},
	"xds/process":  {"internal/disk"},
	"xds/validate": {"xds", "xds/cache", "xds/process", "ledger", "projector", "projector/ir", "projector/envoy"},
	"xds/gossip":   {"federation/breakglass", "internal/pki", "ledger", "projector", "xds"},

	"httpapi":        {"projector/diff", "projector/message", "federation/health", "projector/effect", "projector/kinds", "federation/fleet", "federation/rollout", "federation/traffic", "collector", "internal/spell", "ledger", "ledger/backup", "ledger/boltstore", "ledger/consensus", "projector", "projector/envoy", "projector/compile", "projector/explain", "projector/plan", "projector/snapshots", "federation", "federation/command", "federation/hub", "federation/install", "federation/history", "internal/pki", "internal/standalone", "xds", "api/...", "projector/match"},
	"httpapi/door":   {"httpapi"},
	"httpapi/show":   {"projector/diff", "httpapi", "internal/standalone", "federation", "federation/command", "federation/history", "projector", "projector/explain", "projector/plan"},
	"console":        {"httpapi", "federation", "federation/history", "ledger", "projector/explain"},
	"httpapi/signin": {"httpapi", "federation", "internal/pki"},

	"chaos":     {"..."},
	"chaos/...": {"..."},

	"cmd/chancery": {"internal/cli"},
	"internal/cli": {"..."},
	"internal/node": {
		"collector/...", "console", "httpapi", "httpapi/door", "httpapi/signin", "federation/...", "ledger/...", "projector", "projector/envoy", "projector/snapshots", "xds/...",
		"internal/datadir", "internal/disk", "internal/kube", "internal/pki/...",
	},
	"internal/datadir": {
		"httpapi", "federation/history/...", "federation/hub", "ledger", "ledger/backup", "ledger/boltstore",
		"projector", "projector/snapshots", "internal/disk", "internal/pki",
	},

	// A module of its own, which does not require the main one.
	"cmd/chancery-install/...": {"charts", "cmd/chancery-install/..."},

	"api/...":      {"internal/spell", "api/..."},
	"internal/...": {"internal/..."},
	"internal/test/corpus": {
		"federation", "internal/loopback", "internal/test/testbed", "ledger", "projector", "projector/envoy", "projector/ir", "xds",
	},
	"internal/test/hubtest": {
		"federation", "federation/hub", "federation/install", "httpapi", "ledger", "ledger/boltstore", "ledger/ledgertest", "projector", "projector/snapshots",
	},
	"internal/pki":         {"internal/disk"},
	"internal/pki/secrets": {"internal/pki"},
	"internal/demo":        {"examples", "internal/loopback"},
	"internal/standalone": {
		"projector/diff",
		"api/getambassador", "api/manifest", "projector/kinds", "collector", "collector/dir", "xds/live", "ledger", "projector", "projector/compile", "projector/envoy", "projector/explain", "projector/ir", "projector/plan", "projector/readers",
	},
}

// testOnly lists the packages that the product may not import, whatever the map says: the rigs in internal/test,
// and the fakes and test suites that live beside the package that they serve.
var testOnly = []string{
	"internal/test/...", "xds/live/consul/consultest", "ledger/ledgertest", "collector/collectortest", "internal/kube/kubetest",
}

// Imports returns a problem for each import of ours that the map does not allow.
func Imports(files []File) []Problem {
	parsed, problems := parse(files)
	for _, f := range parsed {
		if f.isTest() {
			continue
		}
		for _, spec := range f.ast.Imports {
			ours, ok := strings.CutPrefix(importPath(spec), Module+"/")
			switch {
			case !ok:
			case matches(testOnly, ours) && !matches(testOnly, f.pkg()):
				problems = append(problems, f.problem(spec, "%s is for tests and may not be imported by %s", ours, f.pkg()))
			case !allowed(f.pkg(), ours):
				problems = append(problems, f.problem(spec, "%s may not import %s; the map is in internal/test/repo", f.pkg(), ours))
			}
		}
	}
	return problems
}

// allowed looks the package up by its own name, and by the tree that it is in where its own name is not listed.
func allowed(pkg, imported string) bool {
	if list, ok := may[pkg]; ok {
		return matches(list, imported)
	}
	for pattern, list := range may {
		if strings.HasSuffix(pattern, "/...") && matches([]string{pattern}, pkg) && matches(list, imported) {
			return true
		}
	}
	return false
}
