package natsbus_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

var update = flag.Bool("update", false, "write examples/nats/users.conf anew")

// userOf returns the user for a part, which is named as in chancery pki nats-users.
func userOf(t *testing.T, install, part string) natsbus.ServerUser {
	t.Helper()
	user, fleet, _ := strings.Cut(part, "=")
	role, name, _ := strings.Cut(user, "/")
	id, err := natsbus.IdentityFor(role, name, ledger.FleetName(fleet))
	noError(t, err)
	return natsbus.ServerUser{Name: "chancery://" + install + "/" + user, Identity: id}
}

// startExternal starts three nats-servers with the configuration of examples/nats.
func startExternal(t *testing.T, a *pki.Authority) *testbed.NATSCluster {
	t.Helper()
	var users []natsbus.ServerUser
	for _, part := range parts {
		users = append(users, userOf(t, a.Install(), part))
	}
	usersConf, err := natsbus.ServerConfig("chancery://"+a.Install()+"/nats/main", users)
	noError(t, err)
	return testbed.NATS(t, testbed.NATSOptions{Nodes: 3, TLS: true, Whole: func(n testbed.NATSNode) (string, []string) {
		c, err := a.Issue(pki.NATS, "main", []string{n.Bind}, time.Hour)
		noError(t, err)
		noError(t, c.Save(filepath.Join(n.Dir, "tls")))
		noError(t, os.WriteFile(filepath.Join(n.Dir, "users.conf"), []byte(usersConf), 0o600))
		return n.Example(t)
	}})
}

// TestExternal: on a cluster with the configuration of examples/nats each part may do what it must, and
// nothing else.
func TestExternal(t *testing.T) {
	a, stranger := newAuthority(t), newAuthority(t)
	e := startExternal(t, a)
	t.Run("accounts", func(t *testing.T) { testAccounts(t, a, e.URLs()) })

	t.Run("let in", func(t *testing.T) {
		plain := natsbus.ConnectOptions{Name: "plain", URLs: []string{strings.Replace(e.URLs()[0], "tls://", "nats://", 1)}, Logger: quiet}
		bare := as(t, a, "collector/east", e.URLs()[0])
		bare.TLS.GetClientCertificate = nil
		other := as(t, a, "collector/east", e.URLs()[0])
		other.TLS.GetClientCertificate = keeper(t, stranger, "collector/east").ClientTLS(pki.NATS).GetClientCertificate
		untrusting := as(t, a, "collector/east", e.URLs()[0])
		untrusting.TLS = keeper(t, stranger, "collector/east").ClientTLS(pki.NATS)
		for name, c := range map[string]struct {
			o    natsbus.ConnectOptions
			want string
		}{
			"anonymous, in the clear":               {plain, "from a different authority"},
			"without a certificate":                 {bare, "does not accept this part's certificate"},
			"another install's":                     {other, "does not accept this part's certificate"},
			"a server of an authority not known":    {untrusting, "from a different authority"},
			"a cluster that is not in users.conf":   {as(t, a, "collector/north", e.URLs()[0]), "it does not know this part"},
			"a server as a client":                  {as(t, a, "nats/main", e.URLs()[0]), "it does not know this part"},
			"an operator":                           {as(t, a, "operator/me", e.URLs()[0]), "it does not know this part"},
			"an operator with a hub's names":        {as(t, a, "operator/hub-1", e.URLs()[0], "hub.chancery", "hub-1"), "it does not know this part"},
			"an edge that is called as a hub":       {as(t, a, "edge/hub-1", e.URLs()[0]), "it does not know this part"},
			"a collector that is called as an edge": {as(t, a, "collector/other-edge", e.URLs()[0]), "it does not know this part"},
		} {
			conn, err := natsbus.Connect(c.o)
			if err == nil {
				conn.Close()
				t.Errorf("%s: let in", name)
			} else if !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), c.o.URLs[0]) {
				t.Errorf("%s: %v; want the URL and %q", name, err, c.want)
			}
		}
	})

	t.Run("as a server", func(t *testing.T) {
		// A hub's certificate, in good order, is none of a server.
		c, err := a.Issue(pki.Hub, "hub-1", []string{"127.0.0.1"}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		if err := c.Save(dir); err != nil {
			t.Fatal(err)
		}
		tls := fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q, verify: true }", dir+"/tls.crt", dir+"/tls.key", dir+"/ca.crt")
		intruder := testbed.NATS(t, testbed.NATSOptions{Config: func(int) string {
			return fmt.Sprintf("cluster { name: chancery, listen: \"127.0.0.1:-1\", routes: [%q], %s }", "nats://"+e.Routes()[0], tls)
		}})
		until(t, "a server refuses the intruder", func() bool {
			return intruder.Said(t, 0, "Route Error 'Authorization Violation'") && e.Said(t, 0, "authentication error")
		})
	})

	t.Run("in the clear", func(t *testing.T) {
		c, err := net.Dial("tcp", strings.TrimPrefix(e.URLs()[0], "tls://"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := c.SetDeadline(time.Now().Add(patience)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write([]byte("CONNECT {}\r\nPING\r\n")); err != nil {
			t.Fatal(err)
		}
		said, err := io.ReadAll(c) // until the server closes
		var timeout net.Error
		if bytes.Contains(said, []byte("PONG")) || !bytes.Contains(said, []byte(`"tls_required":true`)) || errors.As(err, &timeout) && timeout.Timeout() {
			t.Errorf("the server says %q, %v", said, err)
		}
	})
}

// TestServerConfig: examples/nats/users.conf is what ServerConfig writes, and nobody gets in by another name than a
// certificate's URI.
func TestServerConfig(t *testing.T) {
	const install = "chancery://0123456789abcdef/"
	var users []natsbus.ServerUser
	for _, part := range []string{"hub/hub-1", "hub/hub-2", "collector/east", "edge/east=prod"} {
		users = append(users, userOf(t, "0123456789abcdef", part))
	}
	got, err := natsbus.ServerConfig(install+"nats/main", users)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(testbed.ModuleRoot(t), "examples", "nats", "users.conf")
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(string(want), got); d != "" {
		t.Errorf("users.conf (-want +got):\n%s", d)
	}
	hub := natsbus.Identity{Hub: true}
	for name, bad := range map[string][]natsbus.ServerUser{
		"a DNS name":            {{Name: "hub.chancery", Identity: hub}},
		"a quote":               {{Name: install + `hub/a" }`, Identity: hub}},
		"a line":                {{Name: install + "hub/a\n", Identity: hub}},
		"the same twice":        {users[0], users[1], users[0]},
		"a server":              {{Name: install + "nats/main", Identity: hub}},
		"nobody":                {{Name: install + "hub/a"}},
		"two at once":           {{Name: install + "hub/a", Identity: natsbus.Identity{Hub: true, Edge: "e"}}},
		"a cluster by wildcard": {{Name: install + "collector/x", Identity: natsbus.Identity{Cluster: "*"}}},
		"a fleet by wildcard":   {{Name: install + "edge/x", Identity: natsbus.Identity{Edge: "x", Fleet: ">"}}},
	} {
		if _, err := natsbus.ServerConfig(install+"nats/main", bad); err == nil {
			t.Errorf("%s: it is configured", name)
		}
	}
	for _, s := range [][2]string{{"operator", "me"}, {"nats", "main"}, {"envoy", "e"}, {"", "x"}, {"edge", ""}, {"collector", ""}} {
		if id, err := natsbus.IdentityFor(s[0], s[1], ""); !errors.Is(err, natsbus.ErrStranger) {
			t.Errorf("%v is %+v, %v; want ErrStranger", s, id, err)
		}
	}
	for _, cluster := range []string{"*", "east.west", "a>", "East"} {
		if id, err := natsbus.IdentityFor("collector", cluster, ""); err == nil {
			t.Errorf("a collector %q is %+v", cluster, id)
		}
	}
}
