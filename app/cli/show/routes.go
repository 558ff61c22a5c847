package show

import (
	"cmp"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/message"
)

// Routes writes routes with their owners, backends and protections.
func Routes(w io.Writer, l httpapi.List[httpapi.Route], o Options) error {
	none := message.Text("No served routes match. For those that are waiting or rejected, see ‹chancery get objects›")
	return list(w, "RouteList", l, routeTable(l.Items), func(r httpapi.Route) string { return r.Host + r.Path }, none, o)
}

func routeTable(routes []httpapi.Route) Table {
	t := Table{Columns: columns("HOST", "PATH", "OWNER", "BACKEND", "PROTECTED BY", "REQUESTS", "5XX", "P95", "IF", "|", "4XX", "CLUSTER", "PORT", "FLEET")}
	for _, r := range routes {
		var requests, clientErrors, serverErrors, latency, port string
		if c := r.Traffic; c != nil {
			requests, latency = fmt.Sprintf("%d/min", c.Requests), c.Latency()
			clientErrors, serverErrors = strconv.FormatUint(c.ClientErrors, 10), strconv.FormatUint(c.ServerErrors, 10)
		}
		if r.Port != 0 {
			port = fmt.Sprint(r.Port)
		}
		t.Rows = append(t.Rows, []string{
			r.Host, pathOf(r), ownerOf(r), strings.Join(r.Targets(), ","), protectionsOf(r), requests, serverErrors, latency,
			strings.Join(r.Conditions, ", "), clientErrors, r.Cluster, port, r.Fleet,
		})
	}
	return t.byFleet(each(routes, func(r httpapi.Route) string { return r.Fleet }))
}

// Gateways writes Gateways with their addresses and listeners.
func Gateways(w io.Writer, l httpapi.List[httpapi.Gateway], o Options) error {
	t := Table{Columns: columns("CLUSTER", "KIND", "NAMESPACE", "NAME", "STATE", "ADDRESSES", "LISTENERS")}
	for _, g := range l.Items {
		listeners := each(g.Listeners, func(l httpapi.GatewayListener) string {
			return fmt.Sprintf("%s (%s %s:%d)", l.Name, l.Protocol, l.Hostname, l.Port)
		})
		t.Rows = append(t.Rows, []string{g.Cluster, g.Kind, g.Namespace, g.Name, g.State, strings.Join(g.Addresses, ","), strings.Join(listeners, ", ")})
	}
	name := func(g httpapi.Gateway) string { return g.Cluster + ":" + g.Kind + "/" + g.Namespace + "/" + g.Name }
	return list(w, "GatewayList", l, t, name, "No Gateway admits your routes; ask your platform team.", o)
}

// troubleText writes a route that fails or has slowed down, with its diagnosis.
func troubleText(b *strings.Builder, r httpapi.Route, now time.Time) {
	symptom, since := r.Symptom()
	requests := r.Host + r.Path
	if len(r.Conditions) > 0 {
		requests += " if " + strings.Join(r.Conditions, ", ")
	}
	fmt.Fprintf(b, "FAILING  %s of %s, for %s: %s\n", Clean(requests), Clean(ownerOf(r)), age(now, since), symptom)
	diagnosisText(b, r, now)
}

// diagnosisText writes why a route fails, and the command that comes next.
func diagnosisText(b *strings.Builder, r httpapi.Route, now time.Time) {
	line := func(word string, text message.Text) { fmt.Fprintf(b, "%9s%s\n", word+" ", cleanMessage(text)) }
	d := cmp.Or(r.Diagnosis, &httpapi.Diagnosis{})
	for _, t := range d.Backends {
		line("backend:", t.Message())
	}
	for _, t := range d.Policies {
		line("cause:", t.Message())
	}
	switch {
	case r.Trouble == nil, len(d.Policies) > 0:
	case d.Cause != nil:
		for _, e := range d.Cause.Changes {
			by := ""
			if e.By != "" {
				by = " by " + e.By
			}
			line("suspect:", message.Plain(fmt.Sprintf("%s, %s ago%s: %s", cmp.Or(shortName(e.Object), e.Type), age(now, e.Time), by, changeOf(e))))
		}
		line("undo:", cmp.Or(d.Cause.Undo.Command(), d.Cause.Undo.Advice()))
		if warning := d.Cause.Undo.Warning(); warning != "" {
			line("warning:", warning)
		}
	case d.Cleared:
		line("suspect:", "no change of the configuration")
	case r.ExampleURL() != "":
		line("next:", message.Sprintf("‹chancery blame %s›", r.ExampleURL()))
	default:
		line("next:", message.Sprintf("‹chancery history %s›", ownerOf(r))) // the reader may have only another cluster's copy
	}
}

// pathOf returns the path of a route, and how it is compared unless it is a prefix.
func pathOf(r httpapi.Route) string {
	if r.PathType == "prefix" || r.PathType == "element" {
		return r.Path
	}
	return strings.TrimSpace(r.Path + " (" + r.PathType + ")")
}

func ownerOf(r httpapi.Route) string { return shortName(r.Owner) }

// shortName names an object as commands take it, without its cluster and its group: httproute/shop/cart.
func shortName(key string) string {
	k, err := ledger.ParseObjectKey(key)
	if err != nil {
		return key
	}
	return path.Join(strings.ToLower(k.Kind), k.Namespace, k.Name)
}

// protectionsOf names the protections that every request for a route must pass, and those that are audited.
func protectionsOf(r httpapi.Route) string {
	var names []string
	for _, p := range r.Protections {
		name := string(p.Type)
		if p.Audit {
			name += "(audit)"
		}
		if (!p.Off || p.Audit) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}
