package show

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/app/standalone"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/nginx"
)

// verdictText writes whether the hostnames of ingress-nginx can move, and how to begin.
func verdictText(b *strings.Builder, v *standalone.Verdict) {
	if b.Len() > 0 {
		b.WriteByte('\n')
	}
	fmt.Fprintf(b, "Hostnames that work as they are: %d of %d\n", len(v.Ready), len(v.Ready)+len(v.NotReady))
	for _, hostname := range slices.Sorted(maps.Keys(v.NotReady)) {
		obstacles, state := v.NotReady[hostname], "differs"
		if slices.ContainsFunc(obstacles, func(o standalone.Obstacle) bool { return o.Severity == projector.Error }) {
			state = "does not work"
		}
		fmt.Fprintf(b, "%s %s:\n", Clean(hostname), state)
		for _, o := range obstacles {
			fmt.Fprintf(b, "    %s: %s\n", Clean(strings.TrimSpace(o.Object+" "+o.Path)), Clean(o.Message))
		}
	}
	for _, class := range slices.Sorted(maps.Keys(v.Classes)) {
		annotation := strings.ReplaceAll(nginx.ClassAnnotation+"="+v.Classes[class], "'", `'\''`)
		fmt.Fprintf(b, "To hand class %[1]s over:\n    kubectl annotate ingressclass %[1]s '%s'\n", Clean(class), Clean(annotation))
	}
	for _, note := range v.Notes {
		b.WriteString(Clean(note) + "\n")
	}
}
