package edge

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/chancery-dev/chancery/federation/health"
	"github.com/chancery-dev/chancery/ledger/natsbus"
	"github.com/chancery-dev/chancery/xds/process"
)

const (
	// maxQuestions bounds the health questions that wait. Further ones get no answer.
	maxQuestions = 8
	// healthLimit bounds the wait for Envoy. The hub has stopped listening by then.
	healthLimit = 2 * time.Second
	// redialLimit bounds the time that one question spends on connecting to endpoints.
	redialLimit = 200 * time.Millisecond
)

// answerQuestions answers the health questions of hubs until ctx ends.
func (s *Server) answerQuestions(ctx context.Context, conn *natsbus.Conn, questions <-chan *nats.Msg) {
	for {
		select {
		case <-ctx.Done():
			return
		case m := <-questions:
			if err := s.answerQuestion(ctx, conn, m); err != nil {
				s.cfg.Log.DebugContext(ctx, "cannot answer a hub's question about endpoints", slog.Any("err", err))
			}
		}
	}
}

// answerQuestion sends the hub the health of the upstreams and routes that a question names, if the question is for this
// edge.
func (s *Server) answerQuestion(ctx context.Context, conn *natsbus.Conn, m *nats.Msg) error {
	var q health.Question
	if err := json.Unmarshal(m.Data, &q); err != nil {
		return err
	}
	if s.admin == nil || !slices.Contains(q.Edges, s.name) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, healthLimit)
	defer cancel()
	upstreams, err := UpstreamHealth(ctx, s.admin, q.Upstreams[:min(len(q.Upstreams), health.MaxUpstreams)])
	if err != nil {
		return err
	}
	routes := s.onsetsOf(ctx, q.Routes[:min(len(q.Routes), health.MaxRoutes)])
	b, err := json.Marshal(health.Report{Edge: s.name, Upstreams: upstreams, Routes: routes})
	if err != nil {
		return err
	}
	return conn.PublishMsg(&nats.Msg{Subject: natsbus.EdgeSubject(s.fleet(), s.cfg.Name), Header: m.Header, Data: b})
}

// hostStatus is an endpoint in the answer to /clusters.
type hostStatus struct {
	Address struct {
		Socket struct {
			Address string
			Port    int `json:"port_value"`
		} `json:"socket_address"`
	}
	Stats []struct {
		Name  string
		Value uint64 `json:",string"`
	}
	Health struct {
		FailedCheck bool   `json:"failed_active_health_check"`
		Ejected     bool   `json:"failed_outlier_check"`
		EDS         string `json:"eds_health_status"`
	} `json:"health_status"`
	Locality struct{ Region, Zone string }
}

// UpstreamHealth asks an Envoy about the endpoints of some upstreams. The result lacks those that it does not have.
func UpstreamHealth(ctx context.Context, admin *process.Admin, names []string) (map[string]health.Upstream, error) {
	b, err := admin.Get(ctx, "/clusters?format=json&filter="+filterFor(names))
	if err != nil {
		return nil, err
	}
	var answer struct {
		Clusters []struct {
			Name  string
			Hosts []hostStatus `json:"host_statuses"`
		} `json:"cluster_statuses"`
	}
	if err := json.Unmarshal(b, &answer); err != nil {
		return nil, fmt.Errorf("envoy's upstreams: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, redialLimit)
	defer cancel()
	out := map[string]health.Upstream{}
	for _, c := range answer.Clusters {
		if !slices.Contains(names, c.Name) {
			continue // an older Envoy ignores the filter
		}
		u := health.Upstream{Count: len(c.Hosts)}
		for _, h := range c.Hosts {
			e := h.endpoint()
			// Envoy's counts say so until its next connection, which takes a request.
			if e.State == health.Unreachable && accepts(ctx, e.Address) {
				e.State = health.Healthy
			}
			if e.State == health.Healthy || e.State == health.Draining {
				u.Usable++
			}
			u.Endpoints = append(u.Endpoints, e)
		}
		slices.SortFunc(u.Endpoints, func(a, b health.Endpoint) int {
			return cmp.Or(slices.Index(health.States, a.State)-slices.Index(health.States, b.State), strings.Compare(a.Address, b.Address))
		})
		u.Endpoints = u.Endpoints[:min(len(u.Endpoints), health.MaxEndpoints)]
		out[c.Name] = u
	}
	return out, nil
}

// accepts reports whether a TCP connection to an address succeeds.
func accepts(ctx context.Context, address string) bool {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	return err == nil && conn.Close() == nil
}

// endpoint converts Envoy's status of an endpoint to the form that the hub expects.
func (h hostStatus) endpoint() health.Endpoint {
	counts := map[string]uint64{}
	for _, s := range h.Stats {
		counts[s.Name] = s.Value
	}
	e := health.Endpoint{
		Address: net.JoinHostPort(h.Address.Socket.Address, strconv.Itoa(h.Address.Socket.Port)),
		Cluster: h.Locality.Region, Zone: h.Locality.Zone, State: health.Healthy,
		Requests: counts["rq_success"] + counts["rq_error"], Errors: counts["rq_error"], ConnectFailures: counts["cx_connect_fail"],
	}
	switch {
	case h.Health.FailedCheck:
		e.State = health.FailedCheck
	case h.Health.Ejected:
		e.State = health.Ejected
	case h.Health.EDS == "DRAINING":
		e.State = health.Draining
	case h.Health.EDS == "UNHEALTHY", h.Health.EDS == "TIMEOUT":
		e.State = health.Unhealthy
	case e.ConnectFailures > 0 && e.ConnectFailures >= counts["cx_total"]:
		e.State = health.Unreachable
	}
	return e
}
