package ledger

import "fmt"

// Reader reads the records of a ledger.
type Reader interface {
	// Read returns up to limit records in order, beginning at position from.
	Read(from Position, limit int) ([]Entry, error)
}

// eachBatch is the number of records that Each reads at once.
const eachBatch = 1000

// Each calls use for each record from position from to position to, in order, with its decoded
// event. It stops at the first error that use returns.
func Each(l Reader, from, to Position, use func(Entry, Event) error) error {
	return each(l, from, to, Entry.Event, use)
}

// EachHeader is like Each, but also accepts events whose payload was dropped. These have no data.
func EachHeader(l Reader, from, to Position, use func(Entry, Event) error) error {
	return each(l, from, to, Entry.Header, use)
}

func each(l Reader, from, to Position, decode func(Entry) (Event, error), use func(Entry, Event) error) error {
	for from <= to {
		entries, err := l.Read(from, int(min(to-from+1, eachBatch)))
		if err != nil {
			return err
		}
		if len(entries) == 0 {
			return fmt.Errorf("record %d of the ledger cannot be read; run chancery verify", from)
		}
		for _, entry := range entries {
			e, err := decode(entry)
			if err != nil {
				return fmt.Errorf("event %d: %w", entry.Position, err)
			}
			if err := use(entry, e); err != nil {
				return err
			}
		}
		from += Position(len(entries))
	}
	return nil
}

// EntryAt returns the record at a position.
func EntryAt(l Reader, pos Position) (Entry, error) {
	entries, err := l.Read(pos, 1)
	switch {
	case err != nil:
		return Entry{}, err
	case len(entries) == 0 || entries[0].Position != pos:
		return Entry{}, fmt.Errorf("event %d cannot be read; run chancery verify", pos)
	}
	return entries[0], nil
}

// EventAt returns the event at a position. The error wraps ErrDropped if its payload was dropped.
func EventAt(l Reader, pos Position) (Event, error) {
	entry, err := EntryAt(l, pos)
	if err != nil {
		return Event{}, err
	}
	return entry.Event()
}
