package e2e_test

import (
	"bytes"
	"strconv"
	"testing"
	"time"
)

// The functions in this file record the attributes from which internal/test/e2e/drill makes its table.

// drill gives the test a row in the table. Name the test in that command too.
func drill(t *testing.T, fault string) {
	t.Attr("fault", fault)
}

// recovered records that the system works again, and since when it was able to recover.
func recovered(t *testing.T, since time.Time) {
	t.Attr("recovery_ms", strconv.FormatInt(time.Since(since).Milliseconds(), 10))
}

// eventsLost returns and records how many events of the earlier ledger are not at their position in the later one.
func eventsLost(t *testing.T, before, now Record) int {
	lost := 0
	for i, e := range before.Entries {
		if i >= len(now.Entries) || !bytes.Equal(e.Record.Leaf(), now.Entries[i].Record.Leaf()) {
			lost++
		}
	}
	t.Attr("events_compared", strconv.Itoa(len(before.Entries)))
	t.Attr("events_lost", strconv.Itoa(lost))
	return lost
}
