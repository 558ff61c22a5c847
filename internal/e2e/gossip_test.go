package e2e_test

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// TestAnEdgeIsServedThroughAPeer: an edge that reaches neither hub nor NATS gets changes, also of a
// hub that restarted, and the hub learns that they are served.
func TestAnEdgeIsServedThroughAPeer(t *testing.T) {
	t.Parallel()
	f := startFar(t)
	peer := &far{story: f.story, log: f.log, args: []string{
		"edge", "--data", filepath.Join(f.dir, "peer"), "--credentials", f.args[slices.Index(f.args, "--credentials")+1],
		"--nats", "tls://" + f.relays[0].to, "--hub", "https://" + f.relays[1].to,
		"--instance", "peer", "--gossip", f.IP(1), "--xds", "", "--probes", "", "--metrics", "",
	}}
	peer.run()
	t.Cleanup(func() { peer.end(syscall.SIGTERM) })
	load := f.StartLoad(50, 2, f.steady)
	f.end(syscall.SIGTERM)
	f.cutOff(true)
	f.args = append(f.args, "--instance", "cut", "--gossip", f.IP(2), "--gossip-seed", f.IP(1))
	f.run()

	f.Write("east", "changed.yaml", committed("c2", "v2"))
	f.Served(expecting(f.changed, "v2"))
	f.Kill()
	f.Start()
	f.Write("east", "changed.yaml", committed("c3", "v1"))
	f.Served(f.changed)
	f.proved()
	f.Eventually("status names the edge", func() error {
		if out, _, _ := f.Run("status"); !strings.Contains(out, "only through another edge") {
			return errors.New(out)
		}
		return nil
	})
	load.Stop()
}
