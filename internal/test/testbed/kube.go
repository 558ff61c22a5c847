package testbed

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// A Part is one server process of a cluster, by its name.
type Part string

// The parts of a cluster. Controllers exist in a lab only.
const (
	PartEtcd        Part = "etcd"
	PartAPIServer   Part = "kube-apiserver"
	PartControllers Part = "controllers"
)

const (
	kubeTimeout = 5 * time.Minute // for what should take seconds, on a busy machine
	kubePoll    = 20 * time.Millisecond
)

// Kube is one cluster as a test sees it: a real API server on a real etcd, as processes that the test can break.
// It is safe for use by several goroutines, except for the methods that break things.
type Kube struct {
	// Kubeconfig is the path of the administrator's kubeconfig, whose only context is Context.
	Kubeconfig string
	// Context is the name of the context in Kubeconfig.
	Context string
	// Dir is where the processes keep their files: etcd.log, kube-apiserver.log and so on.
	Dir string

	source string // the address that Config speaks from; empty for any
}

// Config returns a new client configuration of the administrator, without client-side rate limits. In a lab it
// speaks from the cluster's own node, whatever is cut.
func (k *Kube) Config() *rest.Config {
	cfg, err := clientcmd.BuildConfigFromFlags("", k.Kubeconfig)
	if err != nil {
		panic(fmt.Sprintf("read %s, which the testbed wrote: %v", k.Kubeconfig, err))
	}
	cfg.QPS = -1
	if k.source != "" {
		cfg.Dial = k.Dialer().DialContext
	}
	return cfg
}

// Dialer returns a dialer that speaks from the cluster's own node: what it reaches, pods of that cluster reach.
// Outside a lab it is an ordinary one.
func (k *Kube) Dialer() *net.Dialer {
	d := &net.Dialer{Timeout: 10 * time.Second}
	if k.source != "" {
		d.LocalAddr = &net.TCPAddr{IP: net.ParseIP(k.source)}
	}
	return d
}

// Kill ends a part at once, as a crash does, and keeps it away until Start. It returns when the process is dead.
func (k *Kube) Kill(tb testing.TB, part Part) {
	tb.Helper()
	pid, err := k.pid(part)
	if err == nil {
		err = os.WriteFile(k.path(part, "down"), nil, 0o600)
	}
	if err == nil {
		err = syscall.Kill(pid, syscall.SIGKILL)
	}
	if err != nil && !errors.Is(err, syscall.ESRCH) {
		tb.Fatalf("kill %s of %s: %v", part, k.Context, err)
	}
	k.wait(tb, fmt.Sprintf("%s is dead", part), func() error {
		if pid, err := k.pid(part); !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("process %d is there", pid)
		}
		return nil
	})
}

// Start brings back what Kill took away. It waits until the process runs, and, if all parts that it needs are there,
// until the API server is ready.
func (k *Kube) Start(tb testing.TB, part Part) {
	tb.Helper()
	if err := os.Remove(k.path(part, "down")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		tb.Fatalf("start %s of %s: %v", part, k.Context, err)
	}
	k.wait(tb, fmt.Sprintf("%s runs", part), func() error {
		_, err := k.pid(part)
		return err
	})
	for _, needed := range []Part{PartEtcd, PartAPIServer} {
		if _, err := os.Stat(k.path(needed, "down")); err == nil {
			return
		}
	}
	k.WaitReady(tb)
}

// Freeze stops a part where it stands (SIGSTOP): its connections stay open and nothing answers. It returns when all of
// its threads stand still.
func (k *Kube) Freeze(tb testing.TB, part Part) {
	tb.Helper()
	pid, err := k.pid(part)
	if err == nil {
		err = Freeze(outlive(tb), pid)
	}
	if err != nil {
		tb.Fatalf("freeze %s of %s: %v", part, k.Context, err)
	}
}

// Unfreeze lets a frozen part go on.
func (k *Kube) Unfreeze(tb testing.TB, part Part) {
	tb.Helper()
	k.signal(tb, part, syscall.SIGCONT)
}

// WaitReady waits until the API server says that it is ready.
func (k *Kube) WaitReady(tb testing.TB) {
	tb.Helper()
	cfg := k.Config()
	cfg.Timeout = 10 * time.Second
	client, err := rest.UnversionedRESTClientFor(unversioned(cfg))
	if err != nil {
		tb.Fatalf("client of %s: %v", k.Context, err)
	}
	k.wait(tb, "the API server is ready", func() error {
		return client.Get().AbsPath("/readyz").Do(outlive(tb)).Error()
	})
}

// A Backup is the state of an etcd at one time.
type Backup struct{ dir string }

// Backup copies the state of etcd, which stands still meanwhile. The copy lives as long as the test.
func (k *Kube) Backup(tb testing.TB) Backup {
	tb.Helper()
	b := Backup{dir: filepath.Join(tb.TempDir(), "etcd")}
	k.Freeze(tb, PartEtcd)
	err := os.CopyFS(b.dir, os.DirFS(k.dataDir()))
	k.Unfreeze(tb, PartEtcd)
	if err != nil {
		tb.Fatalf("copy etcd of %s: %v", k.Context, err)
	}
	return b
}

// Restore takes etcd back to an older state, with the API server down meanwhile as Kubernetes asks for: resource
// versions go back, and what was written since the backup never was. Controllers are started anew with it, as they must
// be; other clients are on their own.
func (k *Kube) Restore(tb testing.TB, b Backup) {
	tb.Helper()
	if _, err := k.pid(PartControllers); err == nil {
		k.Kill(tb, PartControllers)
		defer k.Start(tb, PartControllers)
	}
	k.Kill(tb, PartAPIServer)
	k.Kill(tb, PartEtcd)
	err := os.RemoveAll(k.dataDir())
	if err == nil {
		err = os.CopyFS(k.dataDir(), os.DirFS(b.dir))
	}
	if err == nil { // etcd insists on a folder of its own
		err = os.Chmod(k.dataDir(), 0o700)
	}
	if err != nil {
		tb.Fatalf("restore etcd of %s: %v", k.Context, err)
	}
	k.Start(tb, PartEtcd)
	k.Start(tb, PartAPIServer)
}

func (k *Kube) dataDir() string { return filepath.Join(k.Dir, "etcd") }

func (k *Kube) path(part Part, ext string) string {
	return filepath.Join(k.Dir, string(part)+"."+ext)
}

func (k *Kube) pid(part Part) (int, error) {
	raw, err := os.ReadFile(k.path(part, "pid"))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(raw))
}

func (k *Kube) signal(tb testing.TB, part Part, sig syscall.Signal) {
	tb.Helper()
	pid, err := k.pid(part)
	if err == nil {
		err = syscall.Kill(pid, sig)
	}
	if err != nil {
		tb.Fatalf("send %v to %s of %s: %v", sig, part, k.Context, err)
	}
}

// wait polls until check returns nil.
func (k *Kube) wait(tb testing.TB, what string, check func() error) {
	tb.Helper()
	if err := poll(outlive(tb), check); err != nil {
		tb.Fatalf("wait until %s (%s): %v", what, k.Context, err)
	}
}

// poll calls check until it returns nil, for at most kubeTimeout, and returns its last error.
func poll(ctx context.Context, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, kubeTimeout)
	defer cancel()
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		case <-time.After(kubePoll):
		}
	}
}

// outlive returns a context that is still good while the test cleans up. What uses it has a limit of its own.
func outlive(tb testing.TB) context.Context { return context.WithoutCancel(tb.Context()) }
