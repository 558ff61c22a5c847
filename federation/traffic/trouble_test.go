package traffic_test

import (
	"slices"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation/traffic"
)

func TestTroubles(t *testing.T) {
	var (
		well    = traffic.Answers{Requests: 10}
		failing = traffic.Answers{Requests: 10, ServerErrors: 4}
		refused = traffic.Answers{Requests: 10, ClientErrors: 10}
		oneSlow = traffic.Answers{Requests: 10, Slower: [3]uint64{1, 1, 1}}
		slow    = traffic.Answers{Requests: 10, Slower: [3]uint64{9, 8, 0}}
		partly  = traffic.Answers{Requests: 10, Slower: [3]uint64{4, 4, 0}}
		none    = traffic.Answers{}
	)
	at := func(sample int) time.Time {
		return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(sample) * 25 * time.Second)
	}
	for name, test := range map[string]struct {
		samples []traffic.Answers
		want    traffic.Trouble
	}{
		"failures":                    {[]traffic.Answers{well, failing, failing}, traffic.Trouble{FailingSince: at(1)}},
		"failures that are over":      {[]traffic.Answers{failing, well, well}, traffic.Trouble{}},
		"failures after refusals":     {[]traffic.Answers{well, refused, failing}, traffic.Trouble{FailingSince: at(2)}},
		"refusals after failures":     {[]traffic.Answers{failing, refused, refused}, traffic.Trouble{}},
		"the clients have left":       {[]traffic.Answers{failing, none, none}, traffic.Trouble{}},
		"they come only now and then": {[]traffic.Answers{failing, none, failing, none, none}, traffic.Trouble{FailingSince: at(0)}},
		"failures long after others":  {[]traffic.Answers{failing, none, none, none, none, failing}, traffic.Trouble{FailingSince: at(5)}},
		"a single failure":            {[]traffic.Answers{{Requests: 1, ServerErrors: 1}}, traffic.Trouble{}},
		"refusals":                    {[]traffic.Answers{well, refused}, traffic.Trouble{}},
		"slowed down":                 {[]traffic.Answers{well, oneSlow, slow, slow}, traffic.Trouble{SlowSince: at(2), Bound: 1}},
		"slowed down within a sample": {[]traffic.Answers{well, partly, slow}, traffic.Trouble{SlowSince: at(2), Bound: 1}},
		"quick again":                 {[]traffic.Answers{well, slow, well}, traffic.Trouble{}},
		"always slow":                 {[]traffic.Answers{slow, slow, slow}, traffic.Trouble{}},
		"slow for over an hour":       {append([]traffic.Answers{well}, slices.Repeat([]traffic.Answers{slow}, 150)...), traffic.Trouble{}},
	} {
		t.Run(name, func(t *testing.T) {
			var onsets traffic.Onsets
			var sum traffic.Answers
			for i, a := range test.samples {
				onsets.Add(map[string]traffic.Answers{"cart": a}, 1, 1, at(i))
				sum = sum.Plus(a)
			}
			troubles := onsets.Troubles(traffic.Summary{Routes: map[string]traffic.Answers{"cart": sum}}, at(len(test.samples)-1))
			if got := troubles["cart"].ShownBy(sum); got != test.want {
				t.Errorf("got %+v, want %+v", got, test.want)
			}
		})
	}
}
