package dir_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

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

// TestLargeFilesDelayNoOthers replaces large files, and then a small one, while the receiver is busy.
func TestLargeFilesDelayNoOthers(t *testing.T) {
	const large = 12
	root := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	busy, names, ended := make(chan struct{}), make(chan string, 2*large), make(chan error, 1)
	go func() {
		ended <- dir.Watch(ctx, root, dir.Timing{Rescan: time.Hour}, anyKind, func(c dir.Change) {
			if c.Full {
				busy <- struct{}{}
				<-busy
			}
			for _, o := range c.Put {
				names <- o.ID.Name
			}
		})
	}()
	<-busy
	for i := range large {
		replace(t, root, fmt.Sprint("large-", i), 600<<10)
	}
	replace(t, root, "small", 1)
	busy <- struct{}{}
	for i := range large + 1 {
		if name := <-names; name == "small" && i > large/2 {
			t.Errorf("the small file waited for %d large ones", i)
		}
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// TestARescanLeavesLargeFilesTheirTurn rescans all the time while large files wait to be read.
func TestARescanLeavesLargeFilesTheirTurn(t *testing.T) {
	const large = 12
	root := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	changes, ended := make(chan dir.Change), make(chan error, 1)
	proceed := make(chan struct{})
	go func() {
		ended <- dir.Watch(ctx, root, dir.Timing{Rescan: time.Millisecond}, anyKind, func(c dir.Change) {
			changes <- c
			<-proceed
		})
	}()
	<-changes
	for i := range large {
		replace(t, root, fmt.Sprint("large-", i), 600<<10)
	}
	close(proceed)
	for read := 0; read < large; {
		c := <-changes
		read += len(c.Put)
		if len(c.Put) > large/2 {
			t.Errorf("%d large files were read at once", len(c.Put))
		}
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// replace renames a file with a Service of about the size, in bytes, into place.
func replace(t *testing.T, root, name string, size int) {
	t.Helper()
	text := fmt.Sprintf("{apiVersion: v1, kind: Service, metadata: {name: %s}, spec: {note: %s}}", name, strings.Repeat("x", size))
	put(t, filepath.Join(root, ".new"), text)
	if err := os.Rename(filepath.Join(root, ".new"), filepath.Join(root, name+".yaml")); err != nil {
		t.Fatal(err)
	}
}

// TestADeletionLeavesLargeFilesTheirTurn removes a file while large files wait to be read. One of its two
// objects has moved to the last of them.
func TestADeletionLeavesLargeFilesTheirTurn(t *testing.T) {
	const large = 12
	root := t.TempDir()
	put(t, filepath.Join(root, "old.yaml"), mapping("deleted", "/")+"---\n{apiVersion: v1, kind: Service, metadata: {name: moved}}")
	ctx, cancel := context.WithCancel(t.Context())
	changes, ended := make(chan dir.Change, 100), make(chan error, 1)
	proceed := make(chan struct{})
	go func() {
		ended <- dir.Watch(ctx, root, dir.Timing{Removal: 20 * time.Millisecond, Rescan: time.Hour}, anyKind, func(c dir.Change) {
			changes <- c
			<-proceed
			time.Sleep(10 * time.Millisecond) // a slow receiver, so that the deletion is due before the files are read
		})
	}()
	<-changes
	for i := range large - 1 {
		replace(t, root, fmt.Sprint("large-", i), 600<<10)
	}
	replace(t, root, "moved", 700<<10)
	if err := os.Remove(filepath.Join(root, "old.yaml")); err != nil {
		t.Fatal(err)
	}
	close(proceed)
	for deleted := false; !deleted; {
		c := <-changes
		if len(c.Put) > large/2 {
			t.Errorf("%d large files were read at once", len(c.Put))
		}
		deleted = len(c.Gone) > 0
		if deleted && (len(c.Gone) > 1 || c.Gone[0].Name != "deleted") {
			t.Errorf("%v are gone, want only the deleted object", c.Gone)
		}
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// A watch does not parse large documents of other kinds, but finds a wanted kind however it is spelt.
func TestLargeDocumentsOfOtherKindsAreSkipped(t *testing.T) {
	root, padding := t.TempDir(), strings.Repeat("x", 100<<10)
	for name, kind := range map[string]string{
		"plain": "Secret", "escaped": `"\x53ecret"`, "tagged": "!!binary U2VjcmV0", "broken": "Mapping, [",
	} {
		put(t, filepath.Join(root, name+".yaml"), fmt.Sprintf("{apiVersion: v1, kind: %s, metadata: {name: %s}, note: %s}", kind, name, padding))
	}
	put(t, filepath.Join(root, "truncated.yaml"), "apiVersion: v1\ndata:\n  tls.crt: "+padding)
	ctx, cancel := context.WithCancel(t.Context())
	err := dir.Watch(ctx, root, dir.Timing{}, func(kind string) bool { return kind == "Secret" }, func(c dir.Change) {
		cancel()
		if len(c.Put) != 3 {
			t.Errorf("found %d Secrets, want 3", len(c.Put))
		}
		if c.Report == nil || len(c.Report.Unknown) != 1 || c.Report.Unknown[0].Where != "truncated.yaml" {
			t.Errorf("the report is %+v, want only truncated.yaml", c.Report)
		}
	})
	if err != nil {
		t.Error(err)
	}
}
