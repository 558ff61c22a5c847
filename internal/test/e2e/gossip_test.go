package e2e_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestAnEdgeIsServedThroughAPeer: an edge that reaches neither hub nor NATS gets changes, also of a
// hub that restarted, and the hub learns that they are served.
func TestAnEdgeIsServedThroughAPeer(t *testing.T) {
	t.Parallel()
	drill(t, "hub killed while an edge reaches only a peer")
	f := startFar(t)
	f.startPeer(1, f.relays[0].to, f.relays[1].to)
	load := f.StartLoad(50, 2, f.steady)
	f.end(syscall.SIGTERM)
	f.cutOff(true)
	f.args = append(f.args, f.gossipFlags(2)...)
	f.run()

	f.Write("east", "changed.yaml", committed("c2", "v2"))
	f.Served(expecting(f.changed, "v2"))
	f.Kill()
	restarted := time.Now()
	f.Start()
	f.Write("east", "changed.yaml", committed("c3", "v1"))
	f.Served(f.changed)
	recovered(t, restarted)
	f.proved()
	f.Eventually("status names the edge", func() error {
		if out, _, _ := f.Run("status"); !strings.Contains(out, "only through another edge") {
			return errors.New(out)
		}
		return nil
	})
	load.Stop()
}

// gossipFlags are those of the n-th edge of a pool.
func (f *far) gossipFlags(n int) []string {
	return []string{"--instance", fmt.Sprint(n), "--gossip", f.IP(n), "--gossip-seed", f.IP(1), "--break-glass", f.IP(n) + ":7948", "--good-after", "1ms"}
}

// startPeer starts an edge without an Envoy.
func (f *far) startPeer(n int, nats, hub string) {
	peer := &far{story: f.story, log: f.log, args: append([]string{
		"edge", "--data", filepath.Join(f.dir, fmt.Sprint("peer-", n)), "--credentials", f.args[slices.Index(f.args, "--credentials")+1],
		"--nats", "tls://" + nats, "--hub", "https://" + hub, "--xds", "", "--probes", "", "--metrics", "",
	}, f.gossipFlags(n)...)}
	peer.run()
	f.TB.Cleanup(func() { peer.end(syscall.SIGTERM) })
}
