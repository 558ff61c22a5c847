package gossip

import "github.com/chancery-dev/chancery/projector"

// Merge takes a message as if a peer had sent it.
func (p *Pool) Merge(b []byte) error { return p.merge(b) }

// Accepted returns the broadcast for a target.
func Accepted(from string, t projector.SignedTarget) []byte {
	return message{From: from, Accepted: recordOf(t)}.encode()
}

// Queued returns the number of broadcasts that are still being sent.
func (p *Pool) Queued() int { return p.queue.NumQueued() }

// MaxPerPeer bounds the requests in progress from one address.
const MaxPerPeer = maxPerPeer
