package federation

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// ingressWith returns an Ingress from rules such as "host /path=service /path=service", separated by commas.
func ingressWith(text string) *projector.Object {
	var rules []string
	for rule := range strings.SplitSeq(text, ",") {
		words := strings.Fields(rule)
		var paths []string
		for _, word := range words[1:] {
			path, service, _ := strings.Cut(word, "=")
			pathType := "Prefix"
			if exact, ok := strings.CutSuffix(path, "$"); ok {
				path, pathType = exact, "Exact"
			}
			paths = append(paths, fmt.Sprintf(`{"path":%q,"pathType":%q,"backend":{"service":{"name":%q}}}`, path, pathType, service))
		}
		rules = append(rules, fmt.Sprintf(`{"host":%q,"http":{"paths":[%s]}}`, words[0], strings.Join(paths, ",")))
	}
	raw := fmt.Appendf(nil, `{"spec":{"rules":[%s]}}`, strings.Join(rules, ","))
	k := ledger.ObjectKey{Cluster: "east", Group: "networking.k8s.io", Kind: "Ingress", Namespace: "default", Name: "r"}
	return &projector.Object{Key: k, Raw: raw, Digest: ledger.DigestOf(raw)}
}

func TestHoldsOnElementsOfLists(t *testing.T) {
	good := ingressWith("r /=web /api=api")
	for _, c := range []struct {
		change, fields string
		held, fixed    []string
	}{
		{
			"r /=canary /api=api", "spec.rules[r].http.paths[/].backend.service.name",
			[]string{
				"r /=canary /api=api /docs=docs", "r /api=other /=canary", "a /=web, r /=canary", "r /docs=docs, r /=canary",
				"r /$=web /=canary", "r /=canary /=web",
			},
			[]string{"r /=web /api=api /docs=docs", "r /=next /api=api", "r /api=api", "a /=canary, r /=web"},
		},
		{"r /=web", "spec.rules[r].http.paths[/api]", []string{"r /=web /docs=docs"}, []string{"r /=web /api=next"}},
		{
			"r /=web /api=api, a /=canary", "spec.rules[a].http.paths[/]",
			[]string{"r /=web /api=api, a /docs=docs /=canary"},
			[]string{"r /=web /api=api, a /=web"},
		},
		{"r /=web /apj=api", "spec.rules[r].http.paths[/apj].path", []string{"r /=next /apj=api"}, []string{"r /=web /v2=api"}},
		{"r /$=web /api=api", "spec.rules[r].http.paths[/ Exact].pathType", []string{"r /$=web"}, []string{"r /=web"}},
		{"s /=web /api=api", "spec.rules[s].host", []string{"s /=web /api=api /docs=docs"}, []string{"t /=web /api=api"}},
		{"r /api=api /=web", "spec.rules[r].http.paths", []string{"r /api=api /=web, a /=web"}, nil},
	} {
		hold, fields, err := BadChange(good.Key, good, ingressWith(c.change), nil)
		if err != nil || len(fields) != 1 || fields[0].Path != c.fields {
			t.Errorf("%s: fields %s, %v; want %s", c.change, fields, err, c.fields)
		}
		for want, sources := range map[judgement][]string{bad: c.held, clean: c.fixed} {
			for _, source := range sources {
				was, _ := kinds.All.MeaningOf(good, nil)
				is, _ := kinds.All.MeaningOf(ingressWith(source), nil)
				if got := hold.judge(is, was); got != want {
					t.Errorf("%s, then %s: judged %d, want %d", c.change, source, got, want)
				}
			}
		}
	}
}
