package edge

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/federation/traffic"
	"github.com/chancery-dev/chancery/projector/envoy"
	"github.com/chancery-dev/chancery/xds/process"
)

// Sampler turns the statistics of an Envoy into samples of its traffic. It is not safe for concurrent use.
type Sampler struct {
	admin *process.Admin
	// at is the time of the last reading, and complete that of the last one that included unused statistics.
	at, complete time.Time
	counters     map[string]reading
	durations    map[string][]bucket
}

// reading is the value of a counter when it was last seen.
type reading struct {
	value uint64
	at    time.Time
}

// bucket counts the requests of a histogram up to a duration.
type bucket struct {
	Bound float64 `json:"upper_bound"`
	Count uint64  `json:"cumulative"`
}

// NewSampler returns a Sampler for the Envoy with an admin interface.
func NewSampler(admin *process.Admin) *Sampler {
	return &Sampler{admin: admin, counters: map[string]reading{}}
}

var sampledStats = `^(` + regexp.QuoteMeta(envoy.AnswersPrefix) + `.*|http\..*\.(downstream_rq_(completed|4xx|5xx|time)|no_route)|` +
	`listener\..*\.(downstream_cx_total|no_filter_chain_match|ssl\.connection_error)|` +
	`cluster\..*\.(upstream_cx_(total|connect_fail)|membership_healthy))$`

// completePeriod is how often unused statistics are read too, which takes Envoy much longer. It marks all counters of
// answers as unused now and then, and their last requests must be read before it evicts them.
const completePeriod = envoy.EvictionInterval / 2

// Next returns what Envoy has counted since the last call that succeeded. The first sample is empty.
func (s *Sampler) Next(ctx context.Context) (traffic.Sample, error) {
	path := "/stats?format=json&histogram_buckets=cumulative&filter=" + url.QueryEscape(sampledStats)
	complete := time.Since(s.complete) >= completePeriod
	if !complete {
		path += "&usedonly"
	}
	b, err := s.admin.Get(ctx, path)
	if err != nil {
		return traffic.Sample{}, err
	}
	var answer struct {
		Stats []struct {
			Name       string
			Value      uint64
			Histograms []struct {
				Name    string
				Buckets []bucket
			}
		}
	}
	if err := json.Unmarshal(b, &answer); err != nil {
		return traffic.Sample{}, fmt.Errorf("envoy's statistics: %w", err)
	}

	now, durations := time.Now(), map[string][]bucket{}
	sample := traffic.Sample{Routes: map[string]traffic.Answers{}, Whole: traffic.Counts{Millis: uint64(now.Sub(s.at).Milliseconds())}}
	for _, stat := range answer.Stats {
		a, isAnswers := envoy.ParseAnswers(stat.Name)
		switch {
		case isAnswers:
			addAnswers(sample.Routes, a, s.growth(stat.Name, stat.Value, now, complete))
		case stat.Name == "" || !aboutUsers(stat.Name):
		case strings.HasSuffix(stat.Name, ".membership_healthy"):
			sample.Whole.Healthy += stat.Value
		default:
			addCount(&sample.Whole, stat.Name, s.growth(stat.Name, stat.Value, now, complete))
		}
		for _, h := range stat.Histograms {
			if aboutUsers(h.Name) && len(h.Buckets) > 0 {
				durations[h.Name] = h.Buckets
				addDurations(&sample.Whole, h.Buckets, s.durations[h.Name])
			}
		}
	}
	if complete {
		s.complete = now
		maps.DeleteFunc(s.counters, func(_ string, r reading) bool { return !r.at.Equal(now) })
	}
	if s.at.IsZero() {
		sample = traffic.Sample{}
	}
	s.at, s.durations = now, durations
	return sample, nil
}

// growth notes the value of a counter, and returns by how much it has grown. A counter begins at zero again when Envoy
// restarts or has evicted it.
func (s *Sampler) growth(name string, value uint64, now time.Time, complete bool) uint64 {
	last := s.counters[name]
	s.counters[name] = reading{value, now}
	usedAgain := !complete && !last.at.Equal(s.at) // so it has grown
	if value < last.value || value == last.value && usedAgain {
		return value
	}
	return value - last.value
}

// aboutUsers reports whether a statistic is about the traffic of users, and is not a part of another statistic.
func aboutUsers(name string) bool {
	perWorker := strings.HasPrefix(name, "listener.") && strings.Contains(name, ".worker_")
	return !perWorker && !slices.ContainsFunc([]string{"http.admin.", "http.async-client.", "listener.admin."}, func(prefix string) bool {
		return strings.HasPrefix(name, prefix)
	})
}

func addAnswers(routes map[string]traffic.Answers, a envoy.Answers, n uint64) {
	if n == 0 {
		return
	}
	counts := routes[a.Route]
	if !a.Again {
		counts.Requests += n
	}
	if a.ClientError {
		counts.ClientErrors += n
	}
	if a.ServerError {
		counts.ServerErrors += n
	}
	routes[a.Route] = counts
}

func addCount(c *traffic.Counts, name string, n uint64) {
	switch name[strings.LastIndexByte(name, '.')+1:] {
	case "downstream_rq_completed":
		c.Requests += n
	case "downstream_rq_4xx":
		c.ClientErrors += n
	case "downstream_rq_5xx":
		c.ServerErrors += n
	case "no_route":
		c.NoRoute += n
	case "downstream_cx_total":
		c.Connections += n
	case "no_filter_chain_match", "connection_error":
		c.TLSFailures += n
	case "upstream_cx_total":
		c.Connects += n
	case "upstream_cx_connect_fail":
		c.ConnectFailures += n
	}
}

// addDurations adds the requests that a histogram has gained. before may be nil.
func addDurations(c *traffic.Counts, now, before []bucket) {
	grown := func(i int) uint64 {
		if i >= len(before) {
			return now[i].Count
		}
		return now[i].Count - min(now[i].Count, before[i].Count)
	}
	all := grown(len(now) - 1)
	c.Timed += all
	for i, b := range now {
		if j := slices.Index(traffic.SlowBounds[:], b.Bound); j >= 0 {
			c.Slower[j] += all - min(all, grown(i))
		}
	}
}
