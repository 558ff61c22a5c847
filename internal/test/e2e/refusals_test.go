package e2e_test

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// site returns a Host with a Secret of its own name, and a Mapping to the Service web.
func site(name string, cert, key []byte) string {
	hostname := name + ".example.com"
	return join(TLSSecret(name, cert, key), Host(name, hostname, name), Mapping(name, hostname, "/", "web:8080"))
}

func siteRoute(name, backend string) Route {
	return Route{Name: name, Host: name + ".example.com", Path: "/", Expect: []string{backend}, TLS: true}
}

// noEdgeFindings waits until no edge has a finding about a secret or a proof.
func (s *System) noEdgeFindings() {
	s.TB.Helper()
	s.Eventually("the findings end", func() error {
		out, talk, _ := s.Run("get", "findings")
		if strings.Contains(out, "CHY1012") || strings.Contains(out, "CHY2015") {
			return fmt.Errorf("%s%s", out, talk)
		}
		return nil
	})
}

func TestARefusedRenewalStaysWithItsTeam(t *testing.T) {
	t.Parallel()
	n := startNeighbours(t)
	team := siteRoute("team", "team")
	n.Team("service.yaml", Service("web", n.Backend("team")))
	cert, key, _ := n.roots.Issue(t, team.Host, 12*time.Hour)
	n.Team("site.yaml", site("team", cert, key))
	n.Served(team)

	cert, key = testbed.OddCertificate(t, team.Host, testbed.MustStaple)
	n.Team("site.yaml", site("team", cert, key))
	if f := n.Finding("Secret/team/team", "CHY1012", "must-staple"); f.Severity != "error" {
		t.Errorf("the Secret has the finding %+v", f)
	}
	n.Unharmed()
	must(t, n.Get(team).Err)

	// The mend expires before the refused certificate.
	cert, key, serial := n.roots.Issue(t, team.Host, 24*time.Hour)
	n.Team("site.yaml", site("team", cert, key))
	n.Eventually("the mended certificate is shown", func() error {
		if got, err := n.Shown(team.Host); err != nil || got != serial {
			return fmt.Errorf("certificate %d is shown, error %w", got, err)
		}
		return nil
	})
	n.noEdgeFindings()
	n.Unharmed()
}

func TestCertificatesThatAreRefusedAtTheStart(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	s.Write("east", "platform.yaml", Listeners())
	shop := []string{Service("web", s.Backend("shop"))}
	var routes []Route
	for i := range 8 {
		name := fmt.Sprint("s", i+1)
		cert, key, _ := s.roots.Issue(t, name+".example.com", 12*time.Hour)
		shop, routes = append(shop, site(name, cert, key)), append(routes, siteRoute(name, "shop"))
	}
	s.Write("east", "shop.yaml", In("shop", shop...))
	oddities := []testbed.Oddity{testbed.MustStaple, testbed.SmallRSA, testbed.SmallCurve}
	team := []string{Service("web", s.Backend("team"))}
	for _, oddity := range oddities {
		cert, key := testbed.OddCertificate(t, string(oddity)+".example.com", oddity)
		team = append(team, site(string(oddity), cert, key))
	}
	s.Write("east", "team.yaml", In("team", team...))
	check := func() {
		t.Helper()
		s.Ready()
		for _, r := range routes {
			s.Served(r)
		}
		s.InSync()
		for _, oddity := range oddities {
			s.Finding("Secret/team/"+string(oddity), "CHY1012")
			s.Finding("Host.getambassador.io/team/"+string(oddity), "CHY1012")
		}
	}
	s.Start()
	check()
	must(t, syscall.Kill(s.EnvoyPID(), syscall.SIGKILL))
	check()
	s.Stop()
	s.Start()
	check()
}

func TestAHostThatCannotBeProvedStaysWithItsTeam(t *testing.T) {
	t.Parallel()
	n := startNeighbours(t)
	team := siteRoute("team", "team")
	cert, key, _ := n.roots.Issue(t, team.Host, 12*time.Hour)
	n.Team("site.yaml", TLSSecret("team", cert, key), Service("web", n.Backend("team")), Mapping("web", team.Host, "/", "web:8080"))
	for _, settings := range []string{
		"{min_tls_version: v1.0, max_tls_version: v1.1}",
		"{max_tls_version: v1.2, cipher_suites: [ECDHE-RSA-AES128-GCM-SHA256]}",
	} {
		n.Team("host.yaml", Host("team", team.Host, "team")+"  tls: "+settings+"\n")
		n.Finding("Host.getambassador.io/team/team", "CHY2015")
		n.Unharmed()
		n.InSync()
		if _, talk, code := n.Run("wait", "-f", n.ClusterPath("east", "team-host.yaml")); code == 0 || !strings.Contains(talk, "CHY2015") {
			t.Errorf("wait for the Host with %s ends with %d: %s", settings, code, talk)
		}
		n.Team("host.yaml", Host("team", team.Host, "team"))
		n.Served(team)
		n.noEdgeFindings()
	}
}

// Each handshake with this key takes Envoy about a tenth of a second.
func TestManySlowHandshakesDelayNoPromotion(t *testing.T) {
	n := startNeighbours(t)
	public, key := oddKey(t, "RSA 8192")
	authority, signer := newAuthority(t, time.Now().Add(time.Hour))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"*.team.example.com"}, NotAfter: authority.NotAfter}
	der, err := x509.CreateCertificate(rand.Reader, template, authority, public, signer)
	must(t, err)
	documents := []string{TLSSecret("slow", pemBlock("CERTIFICATE", der), key), Service("web", n.Backend("team"))}
	for i := range 600 {
		name := fmt.Sprint("h", i)
		documents = append(documents, Host(name, name+".team.example.com", "slow"))
	}
	n.Team("hosts.yaml", append(documents, Host("last", "last.example.com", ""), Mapping("web", "last.example.com", "/", "web:8080"))...)
	n.Served(Route{Name: "the team", Host: "last.example.com", Path: "/", Expect: []string{"team"}})

	began := time.Now()
	n.Unharmed()
	took := time.Since(began).Round(time.Second)
	t.Logf("the change of shop was promoted after %s", took)
	if took > stalled {
		t.Error("that is too late")
	}
	n.Eventually("the slow key is in use", func() error {
		conn, err := tls.Dial("tcp", n.address(true), &tls.Config{ServerName: "h0.team.example.com", InsecureSkipVerify: true}) //nolint:gosec // only the key matters
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }() // nothing was sent
		if !bytes.Equal(conn.ConnectionState().PeerCertificates[0].Raw, der) {
			return errors.New("another certificate is shown")
		}
		return nil
	})
}
