package collector

import (
	"context"
	"time"
)

// A backlog, such as a first list, is published in portions, each once the hub has reached the
// previous one. The backlog therefore waits in its own outbox, not in the stream, where it would
// delay decisions and other clusters' changes.
const (
	minPortion = 100
	maxPortion = 500
	// quickRound is the time within which a portion must be reached for the next to be larger.
	quickRound = time.Second
	// maxPause bounds the wait. If a portion was lost, only the next one makes the hub ask for it.
	maxPause = 10 * time.Second
)

// pace waits until the hub has acknowledged the first event of a portion, whose publishing began at
// started, and sets the size of the next. It returns false if ctx ends.
func (p *publisher) pace(ctx context.Context, first Number, started time.Time) bool {
	limit := time.After(maxPause)
	for waiting := p.Control != nil; waiting && !p.acknowledged(first); {
		select {
		case <-ctx.Done():
			return false
		case <-p.wake:
		case <-limit:
			waiting = false
		}
	}
	if time.Since(started) < quickRound {
		p.portion = min(2*p.portion, maxPortion)
	} else {
		p.portion = max(p.portion/2, minPortion)
	}
	return true
}

func (p *publisher) acknowledged(n Number) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.trimmed.Compare(n) >= 0
}
