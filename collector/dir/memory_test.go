package dir_test

import (
	"context"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/dir"
)

func liveHeap() float64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

// TestCopiesOfObjects counts how often a watch and its receiver keep large objects in memory, after their
// file was read twice.
func TestCopiesOfObjects(t *testing.T) {
	const objects, size = 16, 512 << 10
	watchOf := func(wanted string) func(context.Context, string, func(any)) error {
		return func(ctx context.Context, root string, emit func(any)) error {
			wants := func(kind string) bool { return kind == wanted || kind == "Service" }
			return dir.Watch(ctx, root, dir.Timing{}, wants, func(c dir.Change) { emit(c) })
		}
	}
	for name, c := range map[string]struct {
		copies float64
		run    func(ctx context.Context, root string, emit func(any)) error
	}{
		"a watch of other kinds": {0, watchOf("Secret")},
		"a watch of their kind":  {1, watchOf("Mapping")},
		"a collector": {1, func(ctx context.Context, root string, emit func(any)) error {
			return dir.NewSource(root, collector.Normaliser{Cluster: "east"}, dir.Timing{}).Run(ctx, func(u collector.Update) { emit(u) })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			write := func(service string) {
				var b strings.Builder
				for i := range objects {
					fmt.Fprintf(&b, "{apiVersion: getambassador.io/v3alpha1, kind: Mapping, metadata: {name: m%d}, spec: {note: %s}}\n---\n",
						i, strings.Repeat("x", size))
				}
				fmt.Fprintf(&b, "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {externalName: %s}}\n", service)
				put(t, filepath.Join(root, "all.yaml"), b.String())
			}
			write("first")
			before := liveHeap()

			ctx, cancel := context.WithCancel(t.Context())
			changes, ended := make(chan any, 10), make(chan error, 1)
			go func() { ended <- c.run(ctx, root, func(change any) { changes <- change }) }()
			first := <-changes
			write("second")
			second := <-changes
			if copies := (liveHeap() - before) / (objects * size); copies > c.copies+0.4 {
				t.Errorf("%.1f copies are in memory, want %.0f", copies, c.copies)
			}
			runtime.KeepAlive([]any{first, second})
			cancel()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
	}
}
