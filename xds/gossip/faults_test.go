package gossip_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/xds/gossip"
)

// TestADividedPoolHeals gives half of a pool another key, so that nothing passes between the halves, until
// each has given the other up.
func TestADividedPoolHeals(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	edges := w.pool(4)
	divide := func(key []byte, members int) {
		for _, m := range edges[2:] {
			m.keys.Store(&[][]byte{key})
		}
		for _, m := range edges {
			w.until(fmt.Sprint("an edge sees ", members), func() bool { return m.Members() == members })
		}
	}
	divide(newKey, 2)
	target := w.target("east")
	w.take(edges[0], target)
	w.down.Store(true)
	divide(oldKey, 4)
	for _, m := range edges[1:] {
		w.hears(m, target)
		w.take(m, target)
	}
}

// TestAMemberReturns with an old target, at another address. By the hubs' clocks, the old target is a week
// newer than the new one.
func TestAMemberReturns(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	edges, old := w.pool(2), w.target("east")
	edges[1].stop()
	w.until("it has left", func() bool { return edges[0].Members() == 1 })
	w.skew, w.author.NextN = -7*24*time.Hour, 10_000
	target := w.target("east")
	w.take(edges[0], target)
	w.down.Store(true)
	back := w.addAs("east", 2, oldKey)
	back.Accept(old)
	w.hears(back, target)
	w.take(back, target)
	w.hears(edges[0], target)
}

// TestAMemberSendsTooMuch has the pool's key.
func TestAMemberSendsTooMuch(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	m, c := w.add("east", oldKey), memberlist.DefaultLANConfig()
	c.Label, c.BindAddr, c.SecretKey, c.LogOutput = w.authority.Install()+"/east", w.network.IP(9), oldKey, io.Discard
	rogue, err := memberlist.Create(c)
	w.must(err)
	defer func() { w.must(rogue.Shutdown()) }()
	w.until("it has joined", func() bool { n, _ := rogue.Join([]string{w.network.IP(1)}); return n == 1 })
	noise, target := make([]byte, 1<<20), w.target("east")
	rand.Read(noise)
	send := func(b []byte) {
		for _, n := range rogue.Members() {
			if n.Name == "east/1" {
				_ = rogue.SendReliable(n, b) // it is sent again
			}
		}
	}
	for _, b := range [][]byte{noise, make([]byte, 8<<20), gossip.Accepted(string(make([]byte, 1<<20)), target)} {
		before := m.counter("invalid")
		w.until("a message is refused", func() bool { send(b); return m.counter("invalid") > before })
	}
	if m.Heard().Position != 0 {
		t.Error("a bomb was taken")
	}
	w.until("a valid message is taken", func() bool { send(gossip.Accepted("rogue", target)); return m.Heard().Position > 0 })
}

// TestAPeerAsksTooMuch keeps requests open. Only its own further requests are refused.
func TestAPeerAsksTooMuch(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.add("east", oldKey)
	keeper := w.keeper("east")
	post := func(ctx context.Context, from int, kind string) int {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(w.network.IP(from))}}
		client := http.Client{Transport: &http.Transport{TLSClientConfig: keeper.ClientTLS(pki.Edge), DialContext: dialer.DialContext, DisableKeepAlives: true}}
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+w.network.IP(1)+":7947/v1/relay/"+kind, nil)
		resp, err := client.Do(r)
		if err != nil {
			return 0
		}
		_ = resp.Body.Close()
		return resp.StatusCode
	}
	var open sync.WaitGroup
	ctx, giveUp := context.WithCancel(t.Context())
	defer open.Wait()
	defer giveUp()
	for range gossip.MaxPerPeer {
		open.Go(func() {
			for ctx.Err() == nil { // the server ends a request after some seconds
				post(ctx, 2, "endless")
			}
		})
	}
	w.until("the peer is refused", func() bool { return post(ctx, 2, "status") == http.StatusTooManyRequests })
	if got := post(ctx, 3, "status"); got != http.StatusOK {
		t.Errorf("another peer gets status %d", got)
	}
	giveUp()
	w.until("the peer is served again", func() bool { return post(t.Context(), 2, "status") == http.StatusOK })
}

// TestAPeersCertificateExpires while its connection is open.
func TestAPeersCertificateExpires(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.add("east", oldKey)
	var client http.Client
	post := func() int {
		resp, err := client.Post("https://"+w.network.IP(1)+":7947/v1/relay/status", "", nil)
		if err != nil {
			return 0
		}
		defer resp.Body.Close()
		_, _ = io.Copy(io.Discard, resp.Body) // so that the connection is kept
		return resp.StatusCode
	}
	w.until("the peer is served", func() bool {
		c, err := w.authority.Issue(pki.Edge, "east", nil, 10*time.Second)
		w.must(err)
		k, err := pki.Hold(c, time.Now)
		if err != nil {
			return false // it has expired already
		}
		client.Transport = &http.Transport{TLSClientConfig: k.ClientTLS(pki.Edge)}
		return post() == http.StatusOK
	})
	w.until("the peer is refused", func() bool { return post() != http.StatusOK })
}
