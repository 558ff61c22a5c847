package edge

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/xds/live"
	"github.com/chancery-dev/chancery/xds/process"
)

// Envoy limits each upstream by itself, so a tenant with many upstreams could have many times its
// allowance in flight. The edge adds them up. While a tenant has too much, the edge lowers the circuit
// breakers of all its upstreams through Envoy's runtime, which closes no connection.

const (
	// allowancePeriod is how often the edge counts. It counts less often if that would take more than
	// a twentieth of the time of Envoy's main thread, or a hundredth while no request is in flight.
	allowancePeriod = time.Second
	// pooledFor is how long a tenant pays for idle connections once it had too many: as long as Envoy
	// keeps one by default.
	pooledFor = time.Hour
	// fewInFlight is a load that is not worth dividing among the tenants that share a name in statistics.
	fewInFlight = 32
	// maxBusy is how many upstreams of a tenant get a finding.
	maxBusy = 20
)

// load counts the requests in flight and the open connections of some upstreams.
type load struct{ requests, connections int }

// add returns l plus the value n of one of Envoy's gauges, if that counts requests or connections. It ignores other
// gauges.
func (l load) add(gauge string, n int) load {
	switch strings.TrimPrefix(gauge, "upstream_") {
	case "rq_active", "rq_pending_active":
		l.requests += n
	case "cx_active":
		l.connections += n
	}
	return l
}

// tenantLoad is the load of all upstreams of one tenant, and the number of requests in flight that the tenant is allowed.
type tenantLoad struct {
	load
	allowance int
	busy      []string // upstreams that may have requests
}

// allowances tracks which tenants have too many requests or idle connections on the edge's Envoy, and the limits they get.
type allowances struct {
	snapshot  *projector.Snapshot
	upstreams map[string]envoy.Breakers // of the snapshot
	byStats   map[string][]string       // their names, by their name in statistics
	limited   int                       // how many of them count against an allowance
	limits    map[string]int            // by throttled tenant: the circuit-breaker limit of each of its upstreams
	pooled    map[string]time.Time      // by tenant, until when it pays for idle connections
}

// keepAllowances lowers the circuit breakers of tenants that have too many requests in flight, until ctx ends.
func (s *Server) keepAllowances(ctx context.Context) {
	a := &allowances{
		snapshot: projector.EmptySnapshot(), upstreams: map[string]envoy.Breakers{}, byStats: map[string][]string{},
		limits: map[string]int{}, pooled: map[string]time.Time{},
	}
	timer := time.NewTimer(allowancePeriod)
	defer timer.Stop()
	failing := false
	lowered := true // Envoy's runtime may have limits, at first those of an earlier process
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		if g, _ := s.Cache().Current(); g != nil {
			a.follow(g.Snapshot)
		}
		began := time.Now()
		loads, err := a.count(ctx, s.admin)
		pause := 20 * time.Since(began)
		if err == nil && len(a.limits) == 0 && !anyRequests(loads) {
			pause = max(pause, min(5*pause, 5*allowancePeriod))
		}
		timer.Reset(min(max(allowancePeriod, pause), 30*allowancePeriod))
		if err != nil {
			continue // an Envoy that does not answer is reported otherwise
		}
		a.adjust(loads)
		s.reportRequests(loads, a.limits)
		s.chargeIdle(ctx, a, loads)
		if !lowered && len(a.limits) == 0 {
			continue
		}
		err = s.admin.SetRuntime(ctx, envoy.BreakerKeys, a.runtime())
		lowered = err != nil || len(a.limits) > 0
		if err != nil && len(a.limits) > 0 && !failing && ctx.Err() == nil {
			s.cfg.Log.WarnContext(ctx, "cannot lower the circuit breakers of tenants beyond their budgets", slog.Any("err", err))
		}
		failing = err != nil && len(a.limits) > 0
	}
}

func anyRequests(loads map[string]*tenantLoad) bool {
	for _, t := range loads {
		if t.requests > 0 {
			return true
		}
	}
	return false
}

// follow updates a.upstreams with the circuit breakers of the upstreams that changed since the previous snapshot.
func (a *allowances) follow(s *projector.Snapshot) {
	for _, u := range projector.Diff(a.snapshot, s) {
		if u.Type != projector.Upstreams {
			continue
		}
		a.remove(u.Name)
		if u.Resource == nil {
			continue
		}
		if b, err := envoy.ReadBreakers(*u.Resource); err == nil { // otherwise Envoy refuses it, and says why
			a.add(u.Name, b)
		}
	}
	a.snapshot = s
}

func (a *allowances) add(name string, b envoy.Breakers) {
	a.upstreams[name] = b
	a.byStats[b.Stats] = append(a.byStats[b.Stats], name)
	if b.Requests > 0 {
		a.limited++
	}
}

func (a *allowances) remove(name string) {
	b, ok := a.upstreams[name]
	if !ok {
		return
	}
	delete(a.upstreams, name)
	a.byStats[b.Stats] = slices.DeleteFunc(a.byStats[b.Stats], func(other string) bool { return other == name })
	if len(a.byStats[b.Stats]) == 0 {
		delete(a.byStats, b.Stats)
	}
	if b.Requests > 0 {
		a.limited--
	}
}

// count asks Envoy for the requests and connections in flight, and returns their sums for each tenant with an allowance.
func (a *allowances) count(ctx context.Context, admin *process.Admin) (map[string]*tenantLoad, error) {
	out := map[string]*tenantLoad{}
	if a.limited == 0 {
		return out, nil
	}
	charge := func(l load, upstreams ...string) {
		b := a.upstreams[upstreams[0]]
		if b.Requests == 0 {
			return
		}
		if out[b.Tenant] == nil {
			requests, _ := live.DivideFiles(openFiles(), b.Requests)
			out[b.Tenant] = &tenantLoad{allowance: requests}
		}
		t := out[b.Tenant]
		t.requests += l.requests
		t.connections += l.connections
		if l.requests > 0 {
			t.busy = append(t.busy, upstreams...)
		}
	}
	loads, err := loadsByStats(ctx, admin)
	if err != nil {
		return nil, err
	}
	// Tenants choose their names in statistics, and must not be charged for each other.
	var ambiguous []string
	for stats, l := range loads {
		upstreams := a.byStats[stats]
		ofOther := func(name string) bool { return a.upstreams[name].Tenant != a.upstreams[upstreams[0]].Tenant }
		switch {
		case len(upstreams) == 0:
		case !slices.ContainsFunc(upstreams, ofOther):
			charge(l, upstreams...)
		case max(l.requests, l.connections) > fewInFlight:
			ambiguous = append(ambiguous, upstreams...)
		}
	}
	loads, err = loadsByName(ctx, admin, ambiguous)
	for name, l := range loads {
		charge(l, name)
	}
	return out, err
}

// loadsByStats asks Envoy for the load of all upstreams, and returns it by their names in statistics, which several may
// share.
func loadsByStats(ctx context.Context, admin *process.Admin) (map[string]load, error) {
	gauges, err := admin.Gauges(ctx, `^cluster\..*\.upstream_(cx|rq|rq_pending)_active$`)
	loads := map[string]load{}
	for name, n := range gauges {
		dot := strings.LastIndexByte(name, '.')
		stats := strings.TrimPrefix(name[:dot], "cluster.")
		loads[stats] = loads[stats].add(name[dot+1:], int(n))
	}
	return loads, err
}

// loadsByName asks Envoy for the load of each named upstream. That costs Envoy a line for each gauge of each endpoint.
func loadsByName(ctx context.Context, admin *process.Admin, upstreams []string) (map[string]load, error) {
	loads := map[string]load{}
	for some := range slices.Chunk(upstreams, 50) {
		text, err := admin.Get(ctx, "/clusters?filter="+filterFor(some))
		if err != nil {
			return nil, err
		}
		for line := range bytes.Lines(text) { // name::address::gauge::value, and a name may have "::" too
			if !bytes.Contains(line, []byte("_active::")) {
				continue
			}
			parts := strings.Split(strings.TrimSpace(string(line)), "::")
			n, _ := strconv.Atoi(parts[len(parts)-1]) // 0 for what is no gauge
			if i := slices.IndexFunc(some, func(name string) bool { return bytes.HasPrefix(line, []byte(name+"::")) }); i >= 0 {
				loads[some[i]] = loads[some[i]].add(parts[len(parts)-2], n)
			}
		}
	}
	return loads, nil
}

// filterFor returns the value of the parameter by which Envoy's /clusters lists only the named upstreams.
func filterFor(upstreams []string) string {
	quoted := make([]string, len(upstreams))
	for i, name := range upstreams {
		quoted[i] = regexp.QuoteMeta(name)
	}
	return url.QueryEscape("^(" + strings.Join(quoted, "|") + ")$")
}

// adjust sets or halves the circuit-breaker limit of each tenant with more requests in flight than its allowance. It doubles
// the limits of the others, and removes them once they reach the allowance.
func (a *allowances) adjust(loads map[string]*tenantLoad) {
	for tenant, limit := range a.limits {
		switch t := loads[tenant]; {
		case t == nil || t.requests <= t.allowance && 2*limit >= t.allowance:
			delete(a.limits, tenant)
		case t.requests <= t.allowance:
			a.limits[tenant] = 2 * limit
		default:
			a.limits[tenant] = max(1, limit/2)
		}
	}
	for tenant, t := range loads {
		if t.requests > t.allowance && a.limits[tenant] == 0 {
			a.limits[tenant] = max(1, t.allowance/len(t.busy))
		}
	}
}

// runtime returns the values of Envoy's runtime that apply the limits.
func (a *allowances) runtime() map[string]string {
	values := map[string]string{}
	for _, b := range a.upstreams {
		if limit := a.limits[b.Tenant]; limit > 0 {
			b.Lower(values, uint32(limit))
		}
	}
	return values
}

// chargeIdle counts idle connections against a tenant's endpoint budget for pooledFor, if they take over a quarter of
// Envoy's files. Each worker keeps one per endpoint used, despite circuit breakers, so only fewer endpoints help.
func (s *Server) chargeIdle(ctx context.Context, a *allowances, loads map[string]*tenantLoad) {
	now, files, before := time.Now(), openFiles(), len(a.pooled)
	maps.DeleteFunc(a.pooled, func(_ string, until time.Time) bool { return now.After(until) })
	changed := len(a.pooled) != before
	for tenant, t := range loads {
		if files > 0 && t.connections-t.requests > files/4 {
			changed = changed || a.pooled[tenant].IsZero()
			a.pooled[tenant] = now.Add(pooledFor)
		}
	}
	if !changed {
		return
	}
	sockets := map[string]int{}
	for tenant := range a.pooled {
		sockets[tenant] = max(1, s.cfg.Concurrency)
	}
	s.updateLive(ctx, func(d *live.Data) { d.SetPooled(sockets) })
}

// reportRequests sets the metric for the highest use of a request allowance, and the findings about throttled tenants.
func (s *Server) reportRequests(loads map[string]*tenantLoad, limits map[string]int) {
	most := 0.0
	var findings []federation.EdgeFinding
	for tenant, t := range loads {
		most = max(most, float64(t.requests)/float64(t.allowance))
		if limits[tenant] == 0 {
			continue
		}
		slices.Sort(t.busy)
		for _, upstream := range t.busy[:min(len(t.busy), maxBusy)] {
			findings = append(findings, federation.EdgeFinding{
				Type: projector.Upstreams, Resource: upstream, Namespace: path.Base(tenant),
				Code: projector.CodeAllowance, Severity: projector.Warning,
				Message: fmt.Sprintf("the upstreams of %s had more than %d requests and connections in flight on an Envoy, so further ones may get 503; "+
					"look for a slow Service, or have the operator raise --namespace-budget and Envoy's limit of files", tenant, t.allowance),
			})
		}
	}
	s.budgets.WithLabelValues(forRequests).Set(most)
	s.setFindings(forRequests, findings)
}
