package edge

import (
	"slices"
	"sync"
	"time"

	"github.com/chancery-dev/chancery/federation/traffic"
)

// answerCounts counts the responses of the edge's Envoy by route, for metrics and for the hub's summary of the last minute.
type answerCounts struct {
	metric *routeMetrics

	mu      sync.Mutex
	recent  []answerSpan // of the last traffic.SummaryWindow, oldest first; guarded by mu
	counted time.Time    // when a sample last had requests; guarded by mu
}

// answerSpan sums the responses, by route, of the samples that ended within idleSamplePeriod after first.
type answerSpan struct {
	first            time.Time
	routes, refusals map[string]traffic.Answers
}

func newAnswerCounts() *answerCounts { return &answerCounts{metric: newRouteMetrics()} }

// add adds the responses in a sample to the metrics and to the recent spans, and drops the spans that are too old.
func (c *answerCounts) add(sample traffic.Sample, now time.Time) {
	c.metric.add(sample.Routes, now)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recent = slices.DeleteFunc(c.recent, func(s answerSpan) bool { return now.Sub(s.first) >= traffic.SummaryWindow })
	if len(c.recent) == 0 || now.Sub(c.recent[len(c.recent)-1].first) >= idleSamplePeriod {
		c.recent = append(c.recent, answerSpan{now, map[string]traffic.Answers{}, map[string]traffic.Answers{}})
	}
	span := c.recent[len(c.recent)-1]
	traffic.AddAll(span.refusals, sample.Refusals)
	for counter, a := range sample.Routes {
		a = a.Reported()
		if a.Requests > 0 {
			c.counted = now
		}
		span.routes[counter] = span.routes[counter].Plus(a)
	}
}

// due reports whether it is time to send the hub another summary of responses, given when the last was sent. The hub should
// learn soon that a route has become busy, but a large summary is sent less often.
func (c *answerCounts) due(sent time.Time) bool {
	const perRoute = 10 * time.Millisecond
	c.mu.Lock()
	defer c.mu.Unlock()
	period := idleSamplePeriod
	if c.counted.After(sent) {
		period = min(period, time.Duration(len(c.recent[len(c.recent)-1].routes))*perRoute)
	}
	return time.Since(sent) >= period
}

// summary returns the recent answers by route.
func (c *answerCounts) summary() traffic.Summary {
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := traffic.Summary{Routes: map[string]traffic.Answers{}, Refusals: map[string]traffic.Answers{}}
	for _, span := range c.recent {
		traffic.AddAll(sum.Routes, span.routes)
		traffic.AddAll(sum.Refusals, span.refusals)
	}
	return sum
}

// summary returns the recent responses of each route and since when it has been failing, bounded to fit into the edge's
// status.
func (s *Server) summary() *traffic.Summary {
	summary := s.answers.summary()
	s.mu.Lock()
	summary.Troubles = s.onsets.Troubles(summary, time.Now())
	s.mu.Unlock()
	return new(summary.Bounded())
}
