package xds_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"

	"github.com/chancery-dev/chancery/xds"
	"github.com/chancery-dev/chancery/xds/cache"
)

func heapBytes() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// TestNodesComeAndGo has ids so long that whatever remembers them shows in the heap.
func TestNodesComeAndGo(t *testing.T) {
	const nodes, idBytes = 1000, 32 << 10
	h, s, f := newHub(t), probed(t, raw(upstreams, "a", "1")), serve(t, cache.Options{})
	h.publish(s)
	e := runEdge(t, t.TempDir(), h, func(o *xds.EdgeOptions) { o.Prober = &xds.Prober{} })
	e.offer(t, h.target(t, 1, s))
	f.stop()
	f.Cache = e.Cache()
	f.start(t)
	before := heapBytes()
	for i := range nodes {
		t.Run("", func(t *testing.T) { // which lets go of the client
			c := dial(t, f.socket)
			if err := c.str.Send(&discovery.DeltaDiscoveryRequest{TypeUrl: cache.TypeURL(upstreams), Node: &corev3.Node{Id: fmt.Sprint(i, strings.Repeat("x", idBytes))}}); err != nil {
				t.Fatal(err)
			}
			c.expect("upstreams +a")
			e.served(t, 1)
		})
	}
	waitFor(t, "the memory to return", func() bool { return heapBytes() < before+nodes*idBytes/4 })
}

func TestSubscriptionsToWhatDoesNotExist(t *testing.T) {
	f, s := serve(t, cache.Options{}), probed(t)
	f.Offer(target(1, s), s)
	unknown := func(round int) (names []string) {
		for i := range 100_000 {
			names = append(names, fmt.Sprint(round, "/", i))
		}
		return names
	}
	c := dial(t, f.socket)
	c.ask(secrets, "probe")
	c.ask(routes, unknown(0)...)
	c.quiet(f)
	s = probed(t, raw(routes, "0/7", "1"))
	f.Offer(target(2, s), s)
	c.expect("routes +0/7")

	for round := range cache.MaxSubscribed / 100_000 {
		c.ask(routes, unknown(round+1)...)
	}
	waitFor(t, "the end of a stream with too many names", func() bool { return len(f.Nodes()) == 0 })

	c = dial(t, f.socket)
	c.ask(upstreams)
	c.expect("upstreams")
	for i := range 100 {
		_ = c.str.Send(&discovery.DeltaDiscoveryRequest{TypeUrl: fmt.Sprint("type/", i)}) // until it has ended
	}
	waitFor(t, "the end of a stream with too many types", func() bool { return len(f.Nodes()) == 0 })
}
