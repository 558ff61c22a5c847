package repo

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// neutral lists the packages that may not name a kind of Emissary, Ingress or Gateway API at all, not even in a message.
var neutral = []string{"projector/compile/...", "projector/write/bound", "projector/bind/tenancy/...", "federation/..."}

// aboutAnAPI lists the packages and files that may depend on those kinds. All others may only mention them
// in texts for people.
var aboutAnAPI = []string{
	"api/...", "projector/read/emissary/...", "projector/read/gateway/...", "projector/read/ingress/...", "projector/read/nginx", "projector/bind/gateways", "projector/apis", "projector/read/kinds",
	"projector/read/policy", "projector/bind/policies", "projector/bind/hosts/policies.go", // policies name their targets by kind
	// What is collected, from which resources, and what is said of kinds that only look alike.
	"collector/configmap.go", "collector/kinds.go", "collector/kube/kinds.go", "collector/unread.go",
	"collector/address",                                                                 // makes the Services of Gateways, and a GatewayClass
	"collector/status",                                                                  // writes the status of Mappings and Ingresses
	"httpapi/access/door/rbac.go",                                                       // asks RBAC who may read Mappings
	"app/standalone/position.go",                                                        // finds the annotation in a file
	"app/cli/lintcluster.go", "app/standalone/handover.go", "app/standalone/verdict.go", // a move from ingress-nginx
	"projector/analyse/explain", // credits listeners and filters to the objects that configure them
	"cmd/chancery-install/...",  // looks for Emissary in a cluster
	// These write objects for tests and demonstrations.
	"chaos/...", "collector/collectortest", "ledger/ledgertest", "app/demo", "internal/test/...",
}

// apiPackages are the packages that have the kinds.
var apiPackages = []string{"api/getambassador/...", "projector/bind/gateways", "projector/read/emissary/...", "projector/read/gateway/...", "projector/read/ingress/..."}

// commonKinds are kinds whose names are also words of our own model, and of Envoy's.
var commonKinds = []string{"Host", "Listener", "Module"}

const distinctKinds = `(?:TCP)?Mapping|Ingress(?:Class)?|TLSContext|(?:Auth|RateLimit|Log|Tracing)Service|` +
	`(?:Consul|KubernetesEndpoint|KubernetesService)Resolver|DevPortal|FilterPolicy|GatewayClass|HTTPRoute`

var (
	isKind       = regexp.MustCompile(`^(?:` + distinctKinds + `|\.?getambassador\.io(?:/.*)?|\.?networking\.k8s\.io(?:/.*)?)$`)
	mentionsKind = regexp.MustCompile(`\b(?:` + distinctKinds + `)(?:e?s)?\b|getambassador`)
	// kindInName matches a kind as a word of an identifier, such as mappingsOf or readIngress.
	kindInName = regexp.MustCompile(`(?:^mapping|^ingress|` + distinctKinds + `)(?:e?s)?(?:$|[A-Z0-9_])`)
)

// Kinds returns a problem for each place outside the readers that depends on a kind of Emissary, Ingress or Gateway API. Such
// code asks the table in projector/read/kinds.
func Kinds(files []File) []Problem {
	parsed, problems := parse(files)
	for _, f := range parsed {
		if f.isTest() || matches(aboutAnAPI, f.pkg()) || slices.Contains(aboutAnAPI, f.Path) {
			continue
		}
		strict := matches(neutral, f.pkg())
		found := func(at ast.Node, name string) {
			problems = append(problems, f.problem(at, "%s may not name %.60s; ask the table in projector/read/kinds", f.pkg(), name))
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ImportSpec:
				if ours, ok := strings.CutPrefix(importPath(n), Module+"/"); ok && matches(apiPackages, ours) {
					found(n, ours)
				}
				return false
			case *ast.Ident:
				if strict && kindInName.MatchString(n.Name) {
					found(n, n.Name)
				}
			case *ast.BasicLit:
				text, err := strconv.Unquote(n.Value)
				if n.Kind != token.STRING || err != nil {
					break
				}
				if isKind.MatchString(text) || slices.Contains(commonKinds, text) || strict && mentionsKind.MatchString(text) {
					found(n, n.Value)
				}
			}
			return true
		})
	}
	return problems
}
