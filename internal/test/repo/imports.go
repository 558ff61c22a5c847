package repo

import "strings"

// may lists for each package the packages of ours that it may import. A package that is not listed may import
// none. Test files are free. Only cmd/chancery-sim lists chaos.
var may = map[string][]string{
	"ledger/consensus":  {"ledger"},
	"ledger/boltstore":  {"ledger", "ledger/consensus", "internal/boltfile", "internal/disk"},
	"ledger/backup":     {"ledger", "ledger/boltstore", "ledger/consensus"},
	"ledger/natsbus":    {"internal/disk", "ledger"},
	"ledger/group":      {"internal/disk", "ledger", "ledger/backup", "ledger/boltstore", "ledger/consensus"},
	"ledger/ledgertest": {"ledger", "ledger/..."},

	"collector":          {"internal/disk", "internal/safex509", "internal/spell", "ledger", "api/...", "projector", "projector/read/gateway", "projector/read/ingress", "projector/read/kinds", "projector/read/nginx"},
	"collector/dir":      {"collector", "ledger", "api/..."},
	"collector/kube":     {"collector", "ledger", "internal/fair", "internal/kube", "projector/read/kinds", "api/..."},
	"collector/outbox":   {"collector", "internal/boltfile", "internal/disk", "ledger"},
	"collector/status":   {"collector", "internal/fair", "internal/kube", "ledger", "projector", "projector/read/gateway", "projector/read/kinds", "projector/read/policy", "api/..."},
	"collector/address":  {"collector/status", "internal/kube", "ledger", "projector", "projector/read/gateway", "api/..."},
	"collector/profiles": {"ledger", "ledger/natsbus"},
	"collector/uplink":   {"collector", "ledger", "ledger/natsbus"},
	"collector/audit":    {"collector", "internal/fair", "ledger", "ledger/natsbus"},

	"collector/collectortest": {"collector", "ledger", "projector/read/kinds"},

	"projector":                   {"ledger", "projector/write/ir"},
	"projector/read/core":         {"projector", "projector/routing"},
	"projector/read/emissary":     {"projector/read/core", "internal/spell", "ledger", "projector", "projector/write/ir", "projector/routing", "api/...", "projector/match"},
	"projector/routing":           {"ledger", "projector", "projector/write/ir", "projector/match"},
	"projector/read/gateway":      {"internal/spell", "ledger", "projector", "projector/write/ir", "projector/routing", "api/...", "projector/match"},
	"projector/read/policy":       {"internal/spell", "ledger", "projector", "projector/write/ir", "projector/routing", "api/...", "projector/match"},
	"projector/read/ingress":      {"internal/spell", "ledger", "projector", "projector/write/ir", "projector/routing", "projector/match", "projector/read/nginx"},
	"projector/read/nginx":        {"ledger", "projector", "projector/match", "projector/write/ir", "projector/routing"},
	"projector/apis":              {"ledger", "projector", "projector/bind/hosts", "projector/compile", "projector/routing", "projector/read/core", "projector/read/emissary", "projector/read/gateway", "projector/bind/gateways", "projector/read/ingress", "projector/read/multicluster", "projector/read/nginx", "projector/read/policy", "projector/bind/policies"},
	"projector/read/kinds":        {"ledger", "projector", "projector/read/emissary", "projector/read/gateway", "projector/read/ingress", "projector/read/multicluster", "projector/read/policy", "api/...", "projector/routing"},
	"projector/read/multicluster": {"internal/spell", "ledger", "projector", "projector/read/core", "projector/routing", "api/..."},
	"projector/write/envoy":       {"projector", "projector/write/ir", "projector/match"},
	// The compiler knows no API: package apis has them.
	"projector/compile":         {"ledger", "projector", "projector/compile/...", "projector/write/bound", "projector/internal/...", "projector/routing", "projector/bind/tenancy"},
	"projector/compile/objects": {"ledger", "projector", "projector/internal/...", "projector/routing", "projector/bind/tenancy"},
	"projector/write/bound":     {"ledger", "projector", "projector/compile/objects", "projector/write/envoy", "projector/internal/...", "projector/write/ir", "projector/routing", "projector/bind/tenancy", "projector/match"},
	"projector/internal/report": {"ledger", "projector", "projector/internal/incr", "projector/routing"},
	"projector/bind/tenancy":    {"internal/spell", "ledger", "projector", "projector/write/envoy", "projector/internal/...", "projector/write/ir", "projector/routing", "projector/match"},

	"projector/bind/policies": {"api/chancery/...", "ledger", "projector", "projector/compile/...", "projector/write/bound", "projector/read/gateway", "projector/read/policy", "projector/internal/...", "projector/write/ir", "projector/routing", "projector/match"},
	"projector/bind/gateways": {"projector/bind/policies", "projector/read/policy", "api/chancery/...", "ledger", "projector", "projector/compile/...", "projector/write/bound", "projector/read/gateway", "projector/internal/...", "projector/write/ir", "projector/routing", "projector/bind/tenancy", "projector/match"},

	"projector/bind/hosts":      {"projector/bind/policies", "ledger", "projector", "projector/compile", "projector/compile/...", "projector/write/bound", "projector/internal/...", "projector/write/ir", "projector/routing", "projector/bind/tenancy", "projector/match"},
	"projector/analyse/explain": {"api/chancery/policies", "ledger", "projector", "projector/internal/...", "projector/write/ir", "projector/write/envoy", "projector/read/kinds", "projector/match"},
	"projector/analyse/diff":    {"ledger", "projector", "projector/write/ir", "projector/write/envoy", "projector/analyse/explain", "projector/read/kinds"},
	"projector/match":           {"projector/write/ir"},
	"projector/message":         {"ledger"},
	"projector/analyse/effect":  {"projector/analyse/explain", "ledger", "projector", "projector/write/ir", "projector/write/envoy", "projector/analyse/diff"},
	"projector/analyse/plan":    {"projector/analyse/diff", "projector/internal/...", "projector/write/ir", "ledger", "projector", "projector/compile", "projector/read/kinds", "projector/apis", "projector/write/envoy", "projector/analyse/explain", "projector/routing", "api/..."},
	"projector/snapshots":       {"internal/boltfile", "internal/disk", "projector", "projector/write/ir", "ledger"},

	"federation/decision":        {"federation/breakglass", "federation/rollout", "ledger", "projector", "projector/analyse/effect", "projector/read/kinds"},
	"federation":                 {"federation/decision", "federation/breakglass", "federation/rollout", "federation/traffic", "ledger", "projector", "projector/analyse/effect", "projector/write/ir", "api/...", "projector/read/kinds"},
	"federation/breakglass":      {"ledger", "projector"},
	"federation/fleet":           {"federation/breakglass", "federation/rollout", "federation/selection", "federation/traffic", "federation", "federation/decision", "ledger", "projector", "projector/compile", "projector/analyse/effect", "projector/routing", "projector/read/multicluster", "projector/apis", "projector/bind/tenancy", "api/...", "projector/read/kinds"},
	"federation/install":         {"federation", "federation/decision", "federation/fleet", "ledger", "projector", "projector/compile", "projector/read/multicluster", "projector/read/kinds"},
	"federation/command":         {"projector/analyse/diff", "federation", "federation/decision", "federation/rollout", "federation/fleet", "federation/history", "federation/install", "ledger", "projector", "projector/compile", "projector/analyse/effect", "projector/analyse/explain", "projector/read/kinds"},
	"federation/hub":             {"internal/spell", "federation/health", "federation/command", "federation/breakglass", "federation/rollout", "federation/traffic", "federation", "federation/decision", "federation/fleet", "federation/install", "federation/history", "federation/history/archive", "ledger/...", "projector/...", "api/...", "projector/write/envoy"},
	"federation/hub/otlp":        {"federation/hub"},
	"federation/health":          {"federation/traffic"},
	"federation/rollout":         {"federation/traffic", "ledger", "projector"},
	"federation/selection":       {"federation", "federation/decision", "ledger", "projector"},
	"federation/traffic":         {"ledger", "projector", "projector/analyse/effect", "projector/write/envoy"},
	"federation/history":         {"federation", "federation/decision", "federation/traffic", "projector/analyse/diff", "projector/analyse/explain", "federation/selection", "federation/fleet", "ledger", "projector", "projector/compile", "projector/match", "projector/apis", "projector/read/kinds"},
	"federation/history/archive": {"federation/history", "internal/disk", "ledger"},

	"xds/live":          {"internal/safex509", "ledger", "projector", "projector/write/ir", "api/..."},
	"xds/live/files":    {"xds/live", "projector/write/ir"},
	"xds/live/provider": {"xds/live", "projector/write/envoy", "projector/write/ir"},
	"xds/live/consul":   {"xds/live", "projector/write/ir"},
	"xds/live/kube":     {"xds/live", "internal/kube"},

	"xds":          {"federation/breakglass", "xds/cache", "internal/disk", "ledger", "projector", "projector/write/ir", "projector/write/envoy", "projector/snapshots"},
	"xds/cache":    {"ledger", "projector", "projector/write/envoy", "projector/write/ir"},
	"xds/edge":     {"federation/health", "projector/analyse/effect", "federation/breakglass", "federation/traffic", "federation", "federation/decision", "xds/live", "xds/live/provider", "internal/pki", "internal/disk", "ledger", "ledger/natsbus", "projector", "projector/write/envoy", "projector/write/ir", "xds", "xds/cache", "xds/gossip", "xds/process", "xds/tunnel"},
	"xds/process":  {"internal/disk"},
	"xds/validate": {"xds", "xds/cache", "xds/process", "ledger", "projector", "projector/write/ir", "projector/write/envoy"},
	"xds/gossip":   {"federation/breakglass", "internal/pki", "ledger", "projector", "xds"},

	"httpapi":               {"collector", "federation", "federation/command", "federation/decision", "federation/history", "federation/rollout", "internal/pki", "internal/spell", "ledger", "projector", "projector/analyse/diff", "projector/analyse/explain", "projector/analyse/plan", "projector/write/envoy"},
	"httpapi/access/door":   {"httpapi"},
	"app/cli/show":          {"app/standalone", "projector/read/nginx", "federation/command", "federation/decision", "federation/history", "httpapi", "ledger", "projector", "projector/analyse/diff", "projector/analyse/explain", "projector/analyse/plan"},
	"httpapi/server":        {"app/standalone", "federation", "federation/command", "federation/decision", "federation/health", "federation/history", "federation/hub", "federation/install", "federation/query", "federation/traffic", "httpapi", "httpapi/access", "internal/pki", "ledger", "ledger/backup", "ledger/boltstore", "ledger/consensus", "projector", "projector/analyse/diff", "projector/analyse/effect", "projector/analyse/explain", "projector/analyse/plan", "projector/compile", "projector/match", "projector/read/kinds", "projector/snapshots", "projector/write/envoy"},
	"httpapi/access":        {"federation", "federation/command", "federation/decision", "federation/history", "federation/hub", "federation/install", "federation/query", "federation/rollout", "federation/traffic", "httpapi", "internal/pki", "ledger", "projector", "projector/analyse/diff", "projector/analyse/explain", "projector/analyse/plan", "projector/match"},
	"federation/query":      {"federation", "federation/decision", "federation/fleet", "federation/history", "federation/hub", "federation/install", "federation/rollout", "httpapi", "ledger", "ledger/consensus", "projector", "projector/read/kinds", "api/..."},
	"console":               {"federation/decision", "federation/history", "httpapi", "ledger", "projector", "projector/analyse/explain", "projector/read/kinds"},
	"httpapi/access/signin": {"federation", "federation/decision", "httpapi", "httpapi/access", "internal/pki"},

	"chaos":     {"..."},
	"chaos/...": {"..."},

	"cmd/chancery-sim": {"chaos"},
	"cmd/chancery":     {"app/cli"},
	"app/cli":          {"..."},
	"app/node": {
		"collector/...", "console", "httpapi", "httpapi/...", "federation/...", "ledger/...", "projector", "projector/write/envoy", "projector/snapshots", "xds/...",
		"app/datadir", "internal/disk", "internal/kube", "internal/pki/...",
	},
	"app/datadir": {
		"httpapi", "httpapi/access", "httpapi/server", "federation/history/...", "federation/hub", "ledger", "ledger/backup", "ledger/boltstore",
		"projector", "projector/snapshots", "internal/disk", "internal/pki",
	},

	// A module of its own, which does not require the main one.
	"cmd/chancery-install/...": {"charts", "cmd/chancery-install/..."},

	"api/...":      {"internal/spell", "api/..."},
	"internal/...": {"internal/..."},
	"internal/test/corpus": {
		"federation", "federation/decision", "internal/loopback", "internal/test/testbed", "ledger", "projector", "projector/write/envoy", "projector/write/ir", "xds",
	},
	"internal/test/hubtest": {
		"federation", "federation/decision", "federation/hub", "federation/install", "httpapi", "httpapi/server", "ledger", "ledger/boltstore", "ledger/ledgertest", "projector", "projector/snapshots",
	},
	"internal/pki":         {"internal/disk"},
	"internal/pki/secrets": {"internal/pki"},
	"app/demo":             {"examples", "internal/loopback"},
	"app/standalone": {
		"projector/analyse/diff", "projector/read/nginx", "projector/routing",
		"api/getambassador", "api/manifest", "projector/read/kinds", "collector", "collector/dir", "xds/live", "ledger", "projector", "projector/compile", "projector/write/envoy", "projector/analyse/explain", "projector/write/ir", "projector/analyse/plan", "projector/apis",
	},
}

// belowMessages lists the packages that may not import projector/message. All others may.
var belowMessages = []string{"ledger/...", "api/...", "projector/write/ir"}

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
	if imported == "internal/lazyregexp" || imported == "projector/message" && !matches(belowMessages, pkg) {
		return true
	}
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
