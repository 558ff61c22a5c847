package collector

// The size of a Window. The rest of a backlog, such as a first list, waits in the outbox, where it delays no
// other cluster.
const (
	windowEvents = 500
	windowBytes  = 4 << 20
)

// Window chooses the items of the outbox to publish: each once, in order, and only as many as may be
// unacknowledged. Like Core it is pure. The zero value begins with the oldest item.
type Window struct {
	next     Number // the next item to publish is at or after it
	inFlight []sent // published and not yet acknowledged, in order
	bytes    int    // of inFlight
}

type sent struct {
	at    Number
	bytes int
}

// Update applies the effects of a step, once their Persist is durable.
func (w *Window) Update(out Effects) {
	switch {
	case out.Persist.Reset:
		*w = Window{}
	case out.Republish != nil:
		*w = Window{next: *out.Republish}
	}
	trim := out.Persist.Trim
	for trim != nil && len(w.inFlight) > 0 && w.inFlight[0].at.Compare(*trim) <= 0 {
		w.bytes -= w.inFlight[0].bytes
		w.inFlight = w.inFlight[1:]
	}
}

// Fill returns the items to publish now, and counts them as published. read is Outbox.Read.
func (w *Window) Fill(read func(from Number, n, maxBytes int) ([]Item, error)) ([]Item, error) {
	if len(w.inFlight) == windowEvents {
		return nil, nil
	}
	items, err := read(w.next, windowEvents-len(w.inFlight), windowBytes-w.bytes)
	if err != nil {
		return nil, err
	}
	for i, item := range items {
		size := len(item.Record.Event)
		if w.bytes+size > windowBytes {
			return items[:i], nil // read returns one item even if it is too large
		}
		w.inFlight = append(w.inFlight, sent{item.At, size})
		w.bytes += size
		w.next = Number{item.At.Epoch, item.At.N + 1}
	}
	return items, nil
}
