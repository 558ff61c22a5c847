package e2e_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// padded adds an annotation to a document of the namespace default.
func padded(document, text string) string {
	return strings.Replace(document, "metadata: {", "metadata: {annotations: {note: "+text+"}, ", 1)
}

// TestAFloodStaysWithItsTeam rewrites large Mappings until 48 MB have been offered to the collector.
func TestAFloodStaysWithItsTeam(t *testing.T) {
	t.Parallel()
	n := startNeighbours(t)
	n.Team("base.yaml", Host("web", "team.example.com", ""), Service("web", n.Backend("web")))
	const objects, size, versions = 8, 240 << 10, 200
	padding := strings.Repeat("x", size)
	for i := range versions {
		name := fmt.Sprint("big-", i%objects)
		mapping := Mapping(name, "team.example.com", fmt.Sprintf("/%d/", i), "web:8080")
		n.Team(name+".yaml", padded(mapping, padding))
		// A change of shop behind each round shows that the collector has read them.
		if i%objects == objects-1 {
			path := fmt.Sprintf("/pace-%d/", i)
			n.Write("east", "z-shop.yaml", In("shop", Mapping("pace", "shop.example.com", path, "next:8080")))
			n.Served(Route{Name: "a change of shop", Host: "shop.example.com", Path: path, Expect: []string{"next"}})
		}
	}
	n.Unharmed()

	if recorded := n.gauge(`chancery_collector_events_total{cluster="east"}`); recorded > versions*3/4+versions/objects+20 {
		t.Fatalf("%.0f events were recorded: the team has no share", recorded)
	}
	if n.gauge(`chancery_collector_throttled_namespaces{cluster="east"}`) != 1 {
		t.Error("the metric does not show the namespace")
	}
	says := func(want string, args ...string) {
		t.Helper()
		if out, talk, _ := n.Run(args...); !strings.Contains(out+talk, want) {
			t.Errorf("chancery %s does not say %q:\n%s%s", strings.Join(args, " "), want, out, talk)
		}
	}
	says("CHY0023", "get", "findings", "-n", "team")
	says(`over the share, such as "team"`, "status")
	if _, talk, code := n.Run("wait", "-n", "shop"); code != 0 {
		t.Errorf("shop's wait fails: %s", talk)
	}

	// A large version takes 14 s of the share, so the last ones are small.
	for i := 2; i < objects; i++ {
		name := fmt.Sprint("big-", i)
		n.Team(name+".yaml", Mapping(name, "team.example.com", "/"+name+"/", "web:8080"))
	}
	n.Team("big-0.yaml", Mapping("big-0", "team.example.com", "/last/", "web:8080"))
	n.Remove("east", "team-big-1.yaml")
	n.Served(Route{Name: "the last version", Host: "team.example.com", Path: "/last/", Expect: []string{"web"}})
	n.Eventually("the deletion is recorded", func() error {
		if out, _, _ := n.Run("history", "mapping/team/big-1", "--type", "delete"); !strings.Contains(out, "delete") {
			return fmt.Errorf("history has %q", out)
		}
		return nil
	})
	// Versions were skipped before the last one or, if a large one had its turn just then, before that.
	out, _, _ := n.Run("history", "mapping/team/big-0")
	row := regexp.MustCompile(`(?m)^(\d+) .*skipped.*$`).FindStringSubmatch(out)
	if row == nil {
		t.Fatalf("history names no skipped versions:\n%s", out)
	}
	if blamed, _, _ := n.Run("blame", "mapping/team/big-0"); strings.Contains(blamed, "\n"+row[1]+" ") {
		says("skipped", "blame", "mapping/team/big-0")
	}
	says("skipped", "show", regexp.MustCompile(`\br\d+\b`).FindString(row[0]))
}
