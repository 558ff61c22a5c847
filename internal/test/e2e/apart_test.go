package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// parts is a system whose parts are processes of their own.
type parts struct{ *System }

func newParts(tb testing.TB, clusters ...string) parts {
	s := parts{newSystem(tb, clusters...)}
	must(tb, exec.Command(testbed.Chancery(tb), "pki", "init", "--data", s.at("pki")).Run())
	return s
}

func (s parts) at(name string) string { return filepath.Join(s.dir, name) }

// issue issues the credentials of a part, and returns what a hub needs to know of a collector.
func (s parts) issue(role, name string, more ...string) (collector string) {
	t := s.TB
	t.Helper()
	var issued struct{ Collector string }
	args := append([]string{"pki", "issue", "--data", s.at("pki"), "--role", role, "--name", name, "--out", s.at(role + "-" + name), "-o", "json"}, more...)
	out, err := exec.Command(testbed.Chancery(t), args...).Output()
	must(t, err)
	must(t, json.Unmarshal(out, &issued))
	return issued.Collector
}

// start runs a part until the test ends.
func (s parts) start(role, name string, args ...string) *exec.Cmd {
	t := s.TB
	t.Helper()
	part := role + "-" + name
	log, err := os.OpenFile(s.at(part+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	must(t, err)
	defer func() { _ = log.Close() }() // the process has its own descriptor
	cmd := exec.Command(testbed.Chancery(t), append([]string{
		role, "--data", s.at("data-" + part), "--credentials", s.at(part), "--probes", "", "--metrics", "",
	}, args...)...)
	cmd.Stderr = log
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may be gone
		_ = cmd.Wait()                          // likewise
		if b, err := os.ReadFile(s.at(part + ".log")); t.Failed() && err == nil {
			t.Logf("the end of the log of %s:\n%s", part, tail(string(b), 4<<10))
		}
	})
	return cmd
}

// operate runs a command with the credentials of the operator "test", and returns its output. It must succeed.
func (s parts) operate(args ...string) string {
	s.TB.Helper()
	out, err := exec.Command(s.program(), append(args, "--client", s.at("operator-test/client.yaml"))...).CombinedOutput()
	if err != nil {
		s.TB.Fatalf("chancery %q: %v\n%s", args, err, out)
	}
	return string(out)
}

// TestApart runs every part as a process of its own, with one replica of each,
// crashes the NATS server, and waits until the certificates are renewed.
func TestApart(t *testing.T) {
	drill(t, "NATS killed during a change")
	s := newParts(t, "east")
	nats, api := s.IP(3)+":4222", s.IP(3)+":7443"
	// The certificates are to be renewed during the test.
	s.issue("nats", "main", "--lifetime", "30s")
	s.issue("hub", "hub", "--lifetime", "30s")
	s.issue("edge", "east", "--lifetime", "30s")
	collector := s.issue("collector", "east", "--lifetime", "30s")
	certificates := func() (all []string) {
		for _, part := range []string{"nats-main", "hub-hub", "edge-east", "collector-east"} {
			b, err := os.ReadFile(filepath.Join(s.at(part), "tls.crt"))
			must(t, err)
			all = append(all, string(b))
		}
		return all
	}
	issued := certificates()
	server := s.start("nats", "main", "--listen", nats)
	s.start("hub", "hub", "--nats", "tls://"+nats, "--api", api, "--authority", s.at("pki"), "--soak", "200ms", "--bind", s.IP(1), "--allow-upstream", "127.0.0.0/8", "--collector", collector)
	s.start("collector", "east", "--nats", "tls://"+nats, "--cluster", "east=dir:"+s.ClusterPath("east", ""))
	edge := s.start("edge", "east", "--nats", "tls://"+nats, "--hub", "https://"+api, "--cluster", "east=dir:"+s.ClusterPath("east", ""), "--xds", "",
		"--envoy", s.Envoy, "--concurrency", "1", "--stop-envoy", "--probes", s.IP(2)+":8081", "--drain-min", "1h", "--drain-max", "1h")
	t.Cleanup(func() { _ = edge.Process.Kill() }) // it would drain for the hour

	first, second := Route{Name: "first", Host: "first.example.com", Path: "/", Expect: []string{"first"}}, Route{Name: "second", Host: "second.example.com", Path: "/", Expect: []string{"second"}}
	s.Write("east", "first.yaml", Documents(Listeners(), Host("first", first.Host, ""), Mapping("first", first.Host, "/", s.Backend("first")+":8080")))
	s.Served(first)

	// What changes while the server is gone is served when it is back.
	load := s.StartLoad(100, 1, first)
	must(t, server.Process.Kill())
	_ = server.Wait() // it was killed
	s.Write("east", "second.yaml", Documents(Host("second", second.Host, ""), Mapping("second", second.Host, "/", s.Backend("second")+":8080")))
	load.More(50)
	restarted := time.Now()
	s.start("nats", "main", "--listen", nats)
	s.Served(second)
	recovered(t, restarted)
	load.Stop()

	s.Eventually("all certificates are renewed", func() error {
		for i, now := range certificates() {
			if now == issued[i] {
				return fmt.Errorf("number %d is not", i)
			}
		}
		return nil
	})

	// An edge that is told to stop turns load balancers away first, and its Envoy serves on.
	ready := func(want int) {
		s.Eventually(fmt.Sprint("/readyz has status ", want), func() error {
			resp, err := http.Get("http://" + s.IP(2) + ":8081/readyz")
			if err == nil && resp.Body.Close() == nil && resp.StatusCode != want {
				err = errors.New(resp.Status)
			}
			return err
		})
	}
	ready(http.StatusOK)
	must(t, edge.Process.Signal(syscall.SIGTERM))
	ready(http.StatusServiceUnavailable)
	if first.Fresh = true; s.Get(first).Err != nil {
		t.Error("a draining Envoy refuses new connections at once")
	}
}
