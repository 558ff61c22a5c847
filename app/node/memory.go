package node

import (
	"context"
	"log/slog"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// limitMemory sets Go's soft memory limit to 90 % of the container's, unless GOMEMLIMIT is set. Without it,
// the heap grows well beyond the live data, and the kernel kills a process that would have fitted.
func limitMemory(log *slog.Logger, container memlimit.Provider) {
	limit, err := memlimit.Set(memlimit.WithProvider(container))
	switch {
	case err != nil:
		log.Debug("cannot read the container's memory limit", slog.Any("err", err))
	case limit < math.MaxInt64:
		log.Info("garbage is collected sooner near the memory limit", slog.Int64("bytes", limit))
	}
}

// gcPercent is how far the heap may grow beyond the live data, unless GOGC is set. Go does not move objects, so the garbage
// of a burst leaves holes between those that stay, which no trimming returns. With Go's default of 100 they are a third
// of the heap.
const gcPercent = 40

// saveMemory sets up Go's runtime for a process that runs for long, and is at rest most of the time.
func saveMemory(cfg Config) {
	limitMemory(cfg.Log, memlimit.FromCgroup)
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	if cfg.Profiles == "" {
		runtime.MemProfileRate = 0 // the samples would take megabytes
	}
}

const (
	// trimPeriod is how often trimMemory looks at the heap.
	trimPeriod = 10 * time.Second
	// leastTrimmed is the number of bytes below which a collection is not worth its time.
	leastTrimmed = 1 << 20
	// restingBytes is what any process may allocate in one trimPeriod, and still be at rest.
	restingBytes = 4 << 20
)

// trimMemory returns garbage to the operating system whenever the process is at rest, until stop is called. Go keeps room
// for more garbage. That saves processor time during a burst of changes, but a control plane is at rest most of the time.
func trimMemory() (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		var t trimmer
		tick := time.Tick(trimPeriod)
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick:
				t.look(readHeap, freeMemory)
			}
		}
	}()
	return stop
}

// freeMemory collects twice, because a sync.Pool gives up its buffers only at the second collection.
func freeMemory() {
	runtime.GC()
	debug.FreeOSMemory()
}

// heap describes Go's heap, in bytes.
type heap struct {
	allocated uint64 // since the process began
	retained  uint64 // what is in use or free, and was not returned to the operating system
}

func readHeap() heap {
	samples := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(samples)
	h := heap{allocated: samples[0].Value.Uint64()}
	for _, s := range samples[1:] {
		h.retained += s.Value.Uint64()
	}
	return h
}

// trimmer decides when the heap is trimmed.
type trimmer struct {
	allocated uint64 // at the last look
	needed    uint64 // the least that was retained since the last trim
	worked    uint64 // what was allocated since the last trim, except at rest
}

// look trims the heap if little was allocated since the last look, and the heap has grown by an eighth since the last trim.
// It also does so after much work, because the last trim may have come in a pause of that work, when the heap was even larger.
func (t *trimmer) look(read func() heap, trim func()) {
	h := read()
	recent := h.allocated - t.allocated
	t.allocated, t.needed = h.allocated, min(t.needed, h.retained)
	if recent >= max(h.retained/16, restingBytes) {
		t.worked += recent
		return
	}
	grown := h.retained-t.needed > max(t.needed/8, leastTrimmed)
	if grown || t.worked > h.retained/4 {
		trim()
		t.needed, t.worked = read().retained, 0
	}
}
