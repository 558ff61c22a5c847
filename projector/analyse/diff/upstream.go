package diff

import (
	"cmp"
	"fmt"
	"strings"

	clusterv3 "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// side is one of the snapshots of a comparison.
type side struct {
	*projector.Snapshot
	upstreams map[string]*upstream
}

// upstream is a decoded Envoy cluster. Upstreams are compared by their facets, as the name makes no difference to requests.
type upstream struct {
	Backend
	facets  facets
	unknown string
}

var upstreamFields = schemaOf(&clusterv3.Cluster{}, map[Facet]string{
	ignored:  "name alt_stat_name metadata",
	handled:  "load_assignment eds_cluster_config",
	Timeouts: "connect_timeout",
	Balancing: `type cluster_type lb_policy common_lb_config ring_hash_lb_config least_request_lb_config round_robin_lb_config
		outlier_detection circuit_breakers health_checks ignore_health_on_host_removal`,
	BackendTLS:     "transport_socket transport_socket_matches",
	BackendOptions: "typed_extension_protocol_options upstream_connection_options per_connection_buffer_limit_bytes",
})

func (s *side) upstream(name string) *upstream {
	if u := s.upstreams[name]; u != nil {
		return u
	}
	u := &upstream{Backend: Backend{Upstream: name, Service: name}, facets: facets{}}
	if parts := strings.Split(name, "/"); len(parts) > 1 {
		u.Service = parts[1] // the compiler names an upstream CLUSTER/SERVICE, and then its settings
	}
	r, _ := s.Get(projector.Upstreams, name)
	u.unknown = upstreamFields.distribute(r.Bytes, u.facets, func(field string, f wireField) {
		const serviceNameField, clusterNameField = 2, 1
		if field == "eds_cluster_config" {
			s.readEndpoints(u, cmp.Or(string(first(f.value, serviceNameField)), name))
			return
		}
		for part := range fieldsOf(f.value) {
			if part.number != clusterNameField {
				u.facets[Backends] += string(part.whole)
			}
		}
	})
	s.upstreams[name] = u
	return u
}

// readEndpoints adds to u's facets the source and the slow start of the snapshot's endpoint set with the given name.
func (s *side) readEndpoints(u *upstream, name string) {
	need, _ := s.Get(projector.EndpointNeeds, name)
	set, err := envoy.ReadEndpointNeed(need)
	if err != nil {
		u.facets[Backends] += name + string(need.Bytes)
		return
	}
	u.facets[Balancing] += fmt.Sprint(set.SlowStart)
	set.Name, set.SlowStart, set.Charge = "", 0, ir.Charge{}
	if len(set.Localities) > 0 && set.ClusterIP == "" {
		set.Cluster, set.PortName = "", "" // the localities alone decide, so the copies of a shared route have one backend
	}
	u.facets[Backends] += fmt.Sprintf("%+v", set)
}

// contentKey returns u's facets concatenated, as a key that is equal for upstreams that behave alike.
func (u *upstream) contentKey() string {
	return u.facets[Backends] + u.facets[Timeouts] + u.facets[Balancing] + u.facets[BackendTLS] + u.facets[BackendOptions] + u.facets[unknown]
}
