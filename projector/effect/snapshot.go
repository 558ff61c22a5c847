package effect

import (
	"strings"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/envoy"
	"github.com/chancery-dev/chancery/projector/ir"
)

// route is a decoded route, or a TCP chain, which matches all requests.
type route struct {
	counter  string
	requests requests
	encoded  envoy.EncodedRoute // nil for TCP
}

func (r *route) source() ir.Source { return r.encoded.Source() }

// decoder decodes each route once, however many lists and snapshots have it.
type decoder map[string]*route

// list returns the routes of a list, without those that nobody wrote, such as the answers to probes.
func (d decoder) list(encoded []envoy.EncodedRoute) []*route {
	out := make([]*route, 0, len(encoded))
	for _, e := range encoded {
		r, known := d[string(e)]
		if !known {
			r = decodeRoute(e)
			d[string(e)] = r
		}
		if r != nil {
			out = append(out, r)
		}
	}
	return out
}

func decodeRoute(e envoy.EncodedRoute) *route {
	if !e.HasSource() || e.Name() == ir.SpellingRoute { // that changes only with the route that it follows from
		return nil
	}
	m, conditions := e.Match()
	if m.Host == "" {
		m.Host = "*"
	}
	return &route{counter: e.Name(), requests: requests{m.Host, pathOf(m), conditions}, encoded: e}
}

// tcp returns the route that stands for a TCP chain.
func (d decoder) tcp(chain string) *route {
	counter := envoy.TCPCounter(chain)
	if d[counter] == nil {
		d[counter] = &route{counter: counter, requests: requests{host: "*"}}
	}
	return d[counter]
}

// reader finds routes in a snapshot as Envoy does. It remembers what it has read.
type reader struct {
	*projector.Snapshot
	decoder   decoder
	listeners map[string]listener
	tables    map[string]table
}

func newReader(s *projector.Snapshot, d decoder) *reader {
	return &reader{Snapshot: s, decoder: d, listeners: map[string]listener{}, tables: map[string]table{}}
}

type listener struct {
	chains   map[string]envoy.EncodedChain
	settings []byte
}

func (s *reader) listener(name string) listener {
	l, known := s.listeners[name]
	if !known {
		r, _ := s.Get(projector.Listeners, name)
		l.chains, l.settings = envoy.EncodedChains(r)
		s.listeners[name] = l
	}
	return l
}

// splitChain splits the name of a filter chain, which is also that of its route table. serverName is "" for cleartext.
func splitChain(chain string) (listener, serverName string) {
	listener, serverName, _ = strings.Cut(chain, "/")
	return listener, serverName
}

// hasRoutes reports whether the snapshot has an HTTP chain of the name.
func (s *reader) hasRoutes(chain string) bool {
	_, ok := s.Get(projector.Routes, chain)
	return ok || envoy.Divided(s.Snapshot, chain)
}

func (s *reader) hasChain(chain string) bool {
	listener, _ := splitChain(chain)
	return s.hasRoutes(chain) || s.listener(listener).chains[chain] != nil
}

// chainFor returns the chain that gets the connections that would be for the given one, or "".
func (s *reader) chainFor(chain string) string {
	listener, name := splitChain(chain)
	for !s.hasChain(chain) {
		if name == "" || name == "*" {
			return ""
		}
		_, parent, found := strings.Cut(strings.TrimPrefix(name, "*."), ".")
		name = "*"
		if found {
			name = "*." + parent
		}
		chain = listener + "/" + name
	}
	return chain
}

// table has virtual hosts by their domain.
type table struct {
	hosts     map[string]*host
	wildcards []string // the domains that have one
}

// table returns the virtual hosts of a chain, or if it is divided those of one shard.
func (s *reader) table(chain string, shard int) table {
	if chain == "" {
		return table{}
	}
	name := chain
	if envoy.Divided(s.Snapshot, chain) {
		name = envoy.Shard{Table: chain, Number: shard}.String()
	}
	t, known := s.tables[name]
	if known {
		return t
	}
	t.hosts = map[string]*host{}
	if r, ok := s.Get(projector.Routes, name); ok {
		for domain, encoded := range envoy.EncodedHosts(r) {
			t.hosts[domain] = &host{encoded: encoded, decoder: s.decoder}
		}
	} else {
		t.hosts["*"] = &host{tcp: s.decoder.tcp(chain)}
	}
	for domain := range t.hosts {
		if isWildcard(domain) {
			t.wildcards = append(t.wildcards, domain)
		}
	}
	s.tables[name] = t
	return t
}

// hostFor returns the virtual host that gets the requests for a hostname. Envoy prefers a name to the longest
// suffix, that to the longest prefix, and that to "*". The result is never nil.
func (t table) hostFor(hostname string) *host {
	if h := t.hosts[hostname]; h != nil {
		return h
	}
	rank := func(domain string) int {
		const longerThanAnyName = 1 << 16
		if len(domain) > 1 && domain[0] == '*' {
			return longerThanAnyName + len(domain)
		}
		return len(domain)
	}
	best := ""
	for _, domain := range t.wildcards {
		if hostCovers(domain, hostname) && rank(domain) > rank(best) {
			best = domain
		}
	}
	if best == "" {
		return &host{}
	}
	return t.hosts[best]
}

// host is a virtual host. The zero value has no routes.
type host struct {
	encoded envoy.EncodedHost
	tcp     *route
	decoder decoder
	read    map[string][]envoy.EncodedRoute // nil until lists is called
}

func (h *host) lists() map[string][]envoy.EncodedRoute {
	if h.read == nil {
		h.read = h.encoded.Lists()
	}
	return h.read
}

// encodedFor returns the list that Envoy tries for a path.
func (h *host) encodedFor(path string) []envoy.EncodedRoute {
	for {
		if list, ok := h.lists()[path]; ok {
			return list
		}
		path = path[:len(path)-1] // every host has a list for ""
	}
}

// routesFor returns the routes that Envoy tries for a path, in order.
func (h *host) routesFor(path string) []*route {
	if h.tcp != nil {
		return []*route{h.tcp}
	}
	return h.decoder.list(h.encodedFor(path))
}
