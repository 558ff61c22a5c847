package natsbus_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// patience bounds what should come soon, on a slow machine.
const patience = time.Minute

var quiet = slog.New(slog.DiscardHandler)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// until waits for a condition.
func until(t testing.TB, what string, is func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(patience)
	for !is() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func newAuthority(t *testing.T) *pki.Authority {
	t.Helper()
	a, err := pki.Init(filepath.Join(t.TempDir(), "pki"))
	noError(t, err)
	return a
}

// keeper returns the credentials of a part, ROLE/NAME or edge/NAME=FLEET.
func keeper(t *testing.T, a *pki.Authority, part string, sans ...string) *pki.Keeper {
	t.Helper()
	part, fleet, _ := strings.Cut(part, "=")
	role, name, _ := strings.Cut(part, "/")
	c, err := a.Issue(pki.Role(role), name, sans, time.Hour)
	if fleet != "" {
		c, err = a.IssueEdge(name, fleet, sans, time.Hour)
	}
	noError(t, err)
	k, err := pki.Hold(c, time.Now)
	noError(t, err)
	return k
}

// as returns the options with which a part connects to a server.
func as(t *testing.T, a *pki.Authority, part, url string, sans ...string) natsbus.ConnectOptions {
	t.Helper()
	k := keeper(t, a, part, sans...)
	o := natsbus.ConnectOptions{Name: part, URLs: []string{url}, TLS: k.ClientTLS(pki.NATS), Logger: quiet}
	if id := k.Identity(); id.Role == pki.Edge {
		o.Edge = id.Name
	}
	return o
}

func connect(t *testing.T, o natsbus.ConnectOptions) *natsbus.Conn {
	t.Helper()
	conn, err := natsbus.Connect(o)
	noError(t, err)
	t.Cleanup(conn.Close)
	return conn
}

func authorize(c *x509.Certificate) (natsbus.Identity, error) {
	id, err := pki.IdentityOf(c)
	if err != nil {
		return natsbus.Identity{}, err
	}
	return natsbus.IdentityFor(string(id.Role), id.Name, ledger.FleetName(id.Fleet))
}

// embedded is a server of this package.
type embedded struct {
	*natsbus.Server
	url    string
	inside *natsbus.Conn // within the process
}

func startServer(t *testing.T, a *pki.Authority, cluster *natsbus.ClusterOptions) embedded {
	t.Helper()
	srv, err := natsbus.StartServer(natsbus.ServerOptions{
		Listen: "127.0.0.1:0", Authorize: authorize, Cluster: cluster, Logger: quiet,
		TLS: keeper(t, a, "nats/main").ServerTLS(pki.Hub, pki.Collector, pki.Edge, pki.Operator),
	})
	noError(t, err)
	t.Cleanup(srv.Shutdown)
	return embedded{srv, "tls://" + srv.Addr().String(), connect(t, natsbus.ConnectOptions{Name: "inside", Server: srv, Logger: quiet})}
}

func TestServer(t *testing.T) {
	a := newAuthority(t)
	srv := startServer(t, a, nil)
	bare := as(t, a, "collector/east", srv.url)
	bare.TLS.GetClientCertificate = nil
	for _, o := range []natsbus.ConnectOptions{bare, as(t, a, "operator/me", srv.url)} {
		if conn, err := natsbus.Connect(o); err == nil {
			conn.Close()
			t.Errorf("%s is let in", o.Name)
		}
	}
	testAccounts(t, a, []string{srv.url})
}

// TestCluster has the parts on different servers, of which each knows only the accounts of its own clients.
func TestCluster(t *testing.T) {
	a := newAuthority(t)
	var routes, urls []string
	for range 3 {
		routes = append(routes, fmt.Sprint("nats://127.0.0.1:", testbed.FreePort(t, "127.0.0.1")))
	}
	var servers []embedded
	for _, route := range routes {
		srv := startServer(t, a, &natsbus.ClusterOptions{
			Listen: strings.TrimPrefix(route, "nats://"), Routes: routes, TLS: keeper(t, a, "nats/main").PeerTLS(pki.NATS),
		})
		servers, urls = append(servers, srv), append(urls, srv.url)
	}
	for _, srv := range servers {
		until(t, "the servers are connected", func() bool { return srv.Peers() == 2 })
	}
	testAccounts(t, a, urls)
}

func TestServerOptions(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	defer taken.Close()
	k := keeper(t, newAuthority(t), "nats/main")
	strict, open := k.ServerTLS(pki.Hub), k.ServerTLS(pki.Hub)
	open.ClientAuth = tls.NoClientCert
	const free = "127.0.0.1:0"
	for name, o := range map[string]natsbus.ServerOptions{
		"no certificate":           {Listen: free, Authorize: authorize},
		"no client certificates":   {Listen: free, TLS: open, Authorize: authorize},
		"nobody to say who is who": {Listen: free, TLS: strict},
		"no port":                  {Listen: "127.0.0.1", TLS: strict, Authorize: authorize},
		"port in use":              {Listen: taken.Addr().String(), TLS: strict, Authorize: authorize},
		"port for servers in use":  {Listen: free, TLS: strict, Authorize: authorize, Cluster: &natsbus.ClusterOptions{Listen: taken.Addr().String()}},
		"route without a port":     {Listen: free, TLS: strict, Authorize: authorize, Cluster: &natsbus.ClusterOptions{Listen: free, Routes: []string{"nats://a"}}},
	} {
		o.Logger = quiet
		if srv, err := natsbus.StartServer(o); err == nil {
			srv.Shutdown()
			t.Errorf("%s: the server starts", name)
		}
	}
}
