package testbed

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// APIServer starts etcd and an API server on loopback for one test, which takes about three seconds and half a
// gigabyte, and ends them with it. There are no controllers and no pods: namespaces never finish their deletion,
// nothing collects garbage, objects are what the test writes.
func APIServer(tb testing.TB) *Kube {
	tb.Helper()
	NeedsKubernetes(tb)
	k, stop, err := startAPIServer(Kubernetes(tb))
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := stop(); err != nil {
			tb.Errorf("end the API server: %v", err)
		}
	})
	return k
}

var shared = struct {
	sync.Mutex
	kube    *Kube
	applied map[string]bool // files
}{applied: map[string]bool{}}

// SharedAPIServer returns the one API server that all tests of a package share: the first call starts it, and it ends
// with the test binary. The files, of definitions, are applied as by ApplyFiles, once. Use Namespace to keep out of each
// other's way, and APIServer to break things.
func SharedAPIServer(tb testing.TB, files ...string) *Kube {
	tb.Helper()
	NeedsKubernetes(tb)
	bin := Kubernetes(tb)
	shared.Lock()
	defer shared.Unlock()
	if shared.kube == nil {
		// Nobody calls stop: the process ends when this one does, and removes its folder.
		k, _, err := startAPIServer(bin)
		if err != nil {
			tb.Fatal(err)
		}
		shared.kube = k
	}
	for _, f := range files {
		if !shared.applied[f] {
			shared.kube.ApplyFiles(tb, f)
			shared.applied[f] = true
		}
	}
	return shared.kube
}

// NeedsKubernetes leaves a test to make test-kubernetes when make test runs, which is go test -short.
func NeedsKubernetes(tb testing.TB) {
	tb.Helper()
	if testing.Short() {
		tb.Skip("it needs a Kubernetes API server: make test-kubernetes")
	}
}

// startAPIServer runs the child that runs etcd and the API server, and waits until they are ready. The child ends when
// its standard input does, at the latest with this process; stop does it and waits for it.
func startAPIServer(bin string) (*Kube, func() error, error) {
	dir, err := os.MkdirTemp("", "chancery-apiserver-")
	if err != nil {
		return nil, nil, err
	}
	logFile := filepath.Join(dir, "testbed.log")
	log, err := os.Create(logFile)
	if err != nil {
		return nil, nil, err
	}
	defer log.Close()
	cmd := exec.Command(filepath.Join(bin, "testbed"), "apiserver", "-dir", dir, "-bin", bin, "-remove")
	cmd.Stdout, cmd.Stderr = log, log
	cmd.WaitDelay = 10 * time.Second
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return nil, nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, nil, fmt.Errorf("start an API server: %w; run make kubernetes", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()

	deadline := time.After(kubeTimeout)
	for {
		if _, err := os.Stat(filepath.Join(dir, "ready")); err == nil {
			break
		}
		select {
		case err := <-ended:
			// The child has removed its folder; what it wrote is still readable.
			return nil, nil, errors.Join(fmt.Errorf("the API server did not start: %w: %s", err, readAll(log)), os.RemoveAll(dir))
		case <-deadline:
			last := readAll(log)
			_ = cmd.Process.Kill()
			<-ended //nolint:errcheck // that it was killed
			return nil, nil, fmt.Errorf("the API server was not ready within %v: %s; see %s", kubeTimeout, last, dir)
		case <-time.After(kubePoll):
		}
	}
	stop := func() error {
		_ = stdin.Close()
		select {
		case err := <-ended:
			return err
		case <-time.After(kubeTimeout):
			_ = cmd.Process.Kill()
			return fmt.Errorf("it was killed, since it had not ended within %v", kubeTimeout)
		}
	}
	return &Kube{Kubeconfig: filepath.Join(dir, "kubeconfig"), Context: "apiserver", Dir: dir}, stop, nil
}

func readAll(f *os.File) []byte {
	var b bytes.Buffer
	if _, err := f.Seek(0, io.SeekStart); err == nil {
		_, _ = io.Copy(&b, f)
	}
	return bytes.TrimSpace(b.Bytes())
}
