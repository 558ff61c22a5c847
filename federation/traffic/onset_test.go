package traffic_test

import (
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation/traffic"
)

func TestOnset(t *testing.T) {
	type sample struct {
		first, last uint64
		traffic.Answers
	}
	good := func(first, last, requests uint64) sample {
		return sample{first, last, traffic.Answers{Requests: requests}}
	}
	failing := func(first, last, requests, errors uint64) sample {
		return sample{first, last, traffic.Answers{Requests: requests, ServerErrors: errors}}
	}
	for name, c := range map[string]struct {
		samples   []sample
		good, bad uint64
	}{
		"a sample vouches for its first revision": {[]sample{good(1, 2, 10)}, 1, 0},
		"and for none that was not proved":        {[]sample{good(1, 1, 10), good(0, 2, 10)}, 1, 0},
		"errors begin with a revision":            {[]sample{good(1, 1, 10), failing(1, 2, 10, 3), failing(2, 3, 10, 10)}, 1, 2},
		"a few errors are usual":                  {[]sample{failing(1, 1, 100, 2)}, 1, 0},
		"so are many 4xx":                         {[]sample{{1, 1, traffic.Answers{Requests: 10, ClientErrors: 4}}}, 1, 0},
		"but 5xx after them are a new failure":    {[]sample{good(1, 1, 10), {2, 2, traffic.Answers{Requests: 9, ClientErrors: 9}}, failing(3, 3, 10, 5)}, 1, 3},
		"half fail, and one request is lucky":     {[]sample{good(1, 1, 10), failing(2, 2, 10, 5), good(2, 2, 1)}, 1, 2},
		"half fail, and then none":                {[]sample{failing(2, 2, 10, 5), good(2, 3, 4), good(3, 3, 4)}, 3, 0},
		"half fail, but not the first two":        {[]sample{good(1, 1, 50), good(2, 2, 2), failing(2, 2, 10, 5)}, 1, 2},
		"half fail, long after the change":        {[]sample{good(1, 1, 50), good(2, 2, 50), failing(2, 2, 10, 5)}, 2, 2},
		"a quiet route, among many revisions":     {[]sample{good(1, 1, 10), good(2, 2, 10), good(3, 3, 10), good(4, 4, 2), failing(4, 4, 10, 5)}, 3, 4},
		"half fail, with a lucky run":             {[]sample{good(1, 1, 50), failing(2, 2, 10, 5), good(2, 2, 20), failing(2, 2, 4, 2)}, 1, 2},
		"half fail again after a change":          {[]sample{good(1, 1, 50), failing(2, 2, 10, 5), good(3, 3, 20), failing(3, 4, 4, 2)}, 3, 4},
		"a route slows down":                      {[]sample{good(1, 1, 50), {2, 2, traffic.Answers{Requests: 10, Slower: [3]uint64{10}}}}, 1, 2},
		"all fail, and then one succeeds":         {[]sample{failing(2, 2, 100, 100), good(2, 3, 1)}, 3, 0},
	} {
		var onsets traffic.Onsets
		for i, s := range c.samples {
			onsets.Add(map[string]traffic.Answers{"route": s.Answers}, s.first, s.last, time.Unix(int64(1+i), 0))
		}
		if got, _ := onsets.Of("route"); got.Good != c.good || got.Bad != c.bad || got.Failing() != (c.bad > 0) {
			t.Errorf("%s: %+v, want good r%d and bad r%d", name, got, c.good, c.bad)
		}
	}
}

func TestAnOnsetRemembersTheLastFailure(t *testing.T) {
	var onsets traffic.Onsets
	for i, errors := range []uint64{0, 10, 10, 0, 0} {
		revision := uint64(1 + i)
		onsets.Add(map[string]traffic.Answers{"route": {Requests: 10, ServerErrors: errors}}, revision, revision, time.Unix(int64(1+i), 0))
	}
	if got, _ := onsets.Of("route"); got.Failed != 2 || got.Recovered != 4 || got.Failing() {
		t.Errorf("%+v, want a failure from r2 to r4", got)
	}
}

func TestARouteKeepsItsUsualPaceWhenAnotherCopyServesIt(t *testing.T) {
	var onsets traffic.Onsets
	slow := traffic.Answers{Requests: 10, Slower: [3]uint64{10}}
	onsets.Add(map[string]traffic.Answers{"west/shop/cart": {Requests: 50}}, 1, 1, time.Unix(1, 0))
	onsets.Add(map[string]traffic.Answers{"east/shop/cart": slow, "east/shop/new": slow}, 2, 2, time.Unix(2, 0))
	if got, _ := onsets.Of("east/shop/cart"); !got.Slow || got.Good != 1 || got.Bad != 2 {
		t.Errorf("%+v, want a route that is slow since r2", got)
	}
	if got, _ := onsets.Of("east/shop/new"); got.Slow {
		t.Errorf("a route without a past is called slow: %+v", got)
	}
}
