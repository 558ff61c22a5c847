package tunnel_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/xds/tunnel"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestGateway(t *testing.T) {
	authority := must(pki.Init(filepath.Join(t.TempDir(), "pki")))
	keeper := func(name string) *pki.Keeper { return must(authority.Keep(pki.Edge, name, nil, time.Hour)) }
	server := func() string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "reached") }))
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	pod, other, log := server(), server(), slog.New(slog.DiscardHandler)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	g := tunnel.Gateway{
		TLS: keeper("west").ServerTLS(pki.Edge), Log: log, Leads: func(a netip.AddrPort) bool { return a.String() == pod },
		Admit: func(s tls.ConnectionState) error {
			if must(pki.PeerOf(s)).Name != "east" {
				return errors.New("a stranger")
			}
			return nil
		},
	}
	running.Go(func() { g.Serve(t.Context(), l) })
	for i, tt := range []struct{ edge, request string }{
		{"east", "CONNECT " + pod}, // only this one passes
		{"north", "CONNECT " + pod},
		{"east", "CONNECT " + other},
		{"east", "CONNECT " + strings.Replace(pod, "127.0.0.1", "localhost", 1)},
		{"east", "GET http://" + pod},
	} {
		k := keeper(tt.edge)
		f := &tunnel.Forwarder{Listener: must(net.Listen("tcp", "127.0.0.1:0")), Log: log, TLS: func() *tls.Config { return k.ClientTLS(pki.Edge) }}
		f.Gateway.Store(new(l.Addr().String()))
		running.Go(func() { f.Serve(t.Context()) })
		c := must(net.Dial("tcp", f.Listener.Addr().String()))
		fmt.Fprintf(c, "%s HTTP/1.1\r\n\r\nGET / HTTP/1.0\r\n\r\n", tt.request)
		answer, _ := io.ReadAll(c) // a refusal may reset the connection
		if strings.HasSuffix(string(answer), "reached") != (i == 0) {
			t.Errorf("%v: %q", tt, answer)
		}
		_ = c.Close()
	}
}
