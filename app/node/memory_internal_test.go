package node

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestTheHeapIsTrimmedAtRest(t *testing.T) {
	const mib = 1 << 20
	var (
		trimmer trimmer
		now     heap
	)
	for _, step := range []struct {
		name                      string
		allocates, retained, live uint64 // in MiB
		want                      bool
	}{
		{"a burst", 500, 200, 100, false},
		{"rest after it", 1, 200, 100, true},
		{"more rest", 1, 101, 100, false},
		{"garbage that has gathered slowly", 5, 115, 100, true},
		{"the pause of a long task", 1, 150, 140, true},
		{"its end", 50, 140, 100, false},
		{"rest after that", 1, 140, 100, true},
		{"half of the objects are deleted", 300, 50, 50, false},
		{"garbage on the smaller heap", 3, 58, 50, true},
	} {
		now = heap{allocated: now.allocated + step.allocates*mib, retained: step.retained * mib}
		trimmed := false
		trimmer.look(func() heap { return now }, func() { trimmed, now.retained = true, step.live*mib })
		if trimmed != step.want {
			t.Errorf("%s: trimmed = %t, want %t", step.name, trimmed, step.want)
		}
	}
}

func TestReadHeapSeesWhatIsReturned(t *testing.T) {
	const size = 256 << 20
	garbage := make([]byte, size)
	before := readHeap()
	runtime.KeepAlive(garbage)
	debug.FreeOSMemory()
	if after := readHeap(); before.allocated < size || after.retained+size/2 > before.retained {
		t.Errorf("with %d bytes of garbage: %+v, and without: %+v", size, before, after)
	}
}
