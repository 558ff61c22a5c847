package ingress

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/projector/read/nginx"
)

var update = flag.Bool("update", false, "write docs/reference/ingress-annotations.md anew")

const referenceIntroduction = `# Annotations of other ingress controllers

Look up what Chancery does with an annotation before you move an Ingress to it. "Closes" means that the requests
[are answered 503](ingress.md#annotations-of-other-controllers), unless the annotation's value turns the protection off.
An annotation that has one of these prefixes and is not listed counts as a protection. A name that ends in ` + "`*`" + ` stands
for all that begin the same way.

*This page is generated from the tables in ` + "`projector/read/ingress` and `projector/read/nginx`. To change it, change the source and run `make golden`.*\n"

var effectTexts = map[effect]string{
	tunes:            "Ignored, with a warning",
	informs:          "Ignored; it is not a setting",
	redirects:        "Works: redirects to HTTPS",
	redirectsWithTLS: "Works: redirects to HTTPS if the hostname has TLS",
	makesCanary:      "The Ingress is not served",
	makesRegex:       "Not supported: paths are compared literally, and passed on unchanged",
	addsAliases:      "Not supported: the aliases are not served",
	setsProtocol:     "Works: sets the protocol of the backends",
	usesAddress:      "Works: sends requests to the address of the Service",
}

func describeEffect(a annotation) string {
	if a.effect != protects {
		return effectTexts[a.effect]
	}
	closed := map[scope]string{ownPaths: "paths", wholeHosts: "hostnames"}[a.scope]
	return fmt.Sprintf("Closes the %s, because it %s; %s", closed, a.protection.what, a.protection.remedy)
}

// describeHandedOver writes what the annotations of ingress-nginx do in a class that was handed over.
func describeHandedOver(page *strings.Builder) {
	quoted := func(names string) string { return "`" + strings.Join(strings.Fields(names), "`, `") + "`" }
	fmt.Fprintf(page, "\n## ingress-nginx, in a class that was handed over\n\nSee [Move from ingress-nginx](../platform/ingress-nginx.md). "+
		"The sections after this one are for all other classes.\n\nPrefix: `%s`\n\n| Annotations | Effect |\n|---|---|\n", nginx.Prefix)
	for _, f := range nginx.Served {
		fmt.Fprintf(page, "| %s | Works: %s |\n", quoted(f.Names), f.Effect)
	}
	fmt.Fprintf(page, "| %s | Ignored: %s |\n", quoted(nginx.Needless.Names), nginx.Needless.Effect)
	for _, f := range nginx.Ignored {
		fmt.Fprintf(page, "| %s | Ignored, with a warning: %s |\n", quoted(f.Names), f.Effect)
	}
	fmt.Fprintf(page, "| %s | As in other classes |\n", quoted(nginx.Others))
	fmt.Fprintf(page, "\nThese keys of the ConfigMap work: %s.\n", quoted(nginx.ServedKeys))
}

func TestTheDocumentationListsTheAnnotations(t *testing.T) {
	var page strings.Builder
	page.WriteString(referenceIntroduction)
	describeHandedOver(&page)
	for _, c := range controllers {
		names := map[string][]string{} // by effect
		for _, name := range slices.Sorted(maps.Keys(c.table)) {
			text := describeEffect(c.table[name])
			if text == "" {
				t.Errorf("the effect of %s has no description", name)
			}
			names[text] = append(names[text], name)
		}
		heading := strings.Replace(c.name, "another controller", "Older controllers", 1)
		fmt.Fprintf(&page, "\n## %s\n\nPrefix: `%s`\n\n| Annotations | Effect |\n|---|---|\n", heading, strings.Join(c.prefixes, "`, `"))
		for _, text := range slices.Backward(slices.Sorted(maps.Keys(names))) { // what works comes first
			fmt.Fprintf(&page, "| `%s` | %s |\n", strings.Join(names[text], "`, `"), text)
		}
	}
	const path = "../../../docs/reference/ingress-annotations.md"
	if *update {
		if err := os.WriteFile(path, []byte(page.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	has, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(has), page.String()); diff != "" {
		t.Errorf("%s is out of date; run make golden (-file +generated):\n%s", path, diff)
	}
}
