package pki

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Keeper has a part's current credentials and replaces them without interrupting connections. It is
// safe for concurrent use.
type Keeper struct {
	// Revoked lists identities, as ROLE/NAME, that are refused as peers and as signers of orders. Set it
	// before use.
	Revoked []string

	now  func() time.Time
	next func(have *parsed, now time.Time) (Credentials, error)

	checking sync.Mutex   // held by Check
	raw      *Credentials // as current was made of; nil before the first
	current  atomic.Pointer[parsed]
}

// Keep returns a keeper for credentials that the authority stores in its own directory. It issues
// them if necessary, and renews them in time. It reissues a certificate at once if it lacks one of
// the names.
func (a *Authority) Keep(role Role, name string, sans []string, lifetime time.Duration) (*Keeper, error) {
	return a.KeepIn(filepath.Join(a.dir, dirIssued, string(role)+"-"+name), role, name, sans, lifetime)
}

// KeepIn is like Keep, for credentials in another directory.
func (a *Authority) KeepIn(dir string, role Role, name string, sans []string, lifetime time.Duration) (*Keeper, error) {
	id := Identity{Install: a.install, Role: role, Name: name}
	if err := id.validate(); err != nil {
		return nil, fmt.Errorf("keep certificate: %w", err)
	}
	k := &Keeper{now: a.Now}
	k.next = func(have *parsed, now time.Time) (Credentials, error) {
		if have != nil && !old(have.cert.Leaf, now) {
			return *k.raw, nil
		}
		c, err := a.Issue(role, name, sans, lifetime)
		if err != nil {
			return Credentials{}, err
		}
		return c, c.Save(dir)
	}
	if c, err := Load(dir); err == nil {
		p, err := c.parse()
		if err == nil && p.id == id && string(c.CA) == string(a.caPEM) && hasNames(p.cert.Leaf, sans) {
			k.raw = &c
			k.current.Store(p)
		}
	} else if errors.Is(err, ErrTooOpen) {
		return nil, err
	}
	if _, err := k.Check(); err != nil {
		return nil, err
	}
	return k, nil
}

// Watch returns a keeper for credentials in a directory that another process writes. It reads them
// again when they change.
func Watch(dir string, now func() time.Time) (*Keeper, error) {
	k := &Keeper{now: now}
	k.next = func(*parsed, time.Time) (Credentials, error) { return Load(dir) }
	if _, err := k.Check(); err != nil {
		return nil, err
	}
	return k, nil
}

// Renew asks for a new certificate if the current one is due, and saves it in the directory of the
// credentials. ask gets the current certificate as PEM and returns the answer of Authority.Renew.
func (k *Keeper) Renew(dir string, ask func(cert []byte) ([]byte, error)) error {
	k.checking.Lock()
	have, c := k.current.Load(), *k.raw
	k.checking.Unlock()
	if !old(have.cert.Leaf, k.now()) {
		return nil
	}
	var err error
	if c.Cert, err = ask(c.Cert); err != nil {
		return err
	}
	p, err := c.parse()
	if err != nil {
		return err
	}
	if p.id != have.id {
		return fmt.Errorf("%w: the new certificate is for %s", ErrIdentity, p.id)
	}
	if err := writeFile(filepath.Join(dir, fileCert), c.Cert); err != nil {
		return err
	}
	_, err = k.Check()
	return err
}

// Overdue reports whether less than a quarter of the certificate's lifetime is left: by then it
// should have been renewed.
func (k *Keeper) Overdue() bool {
	c := k.current.Load().cert.Leaf
	return c.NotAfter.Sub(k.now()) < c.NotAfter.Sub(c.NotBefore)/4
}

// old reports whether less than a third of the certificate's life is left.
func old(c *x509.Certificate, now time.Time) bool {
	return c.NotAfter.Sub(now) < c.NotAfter.Sub(c.NotBefore)/3
}

func hasNames(c *x509.Certificate, sans []string) bool {
	want := &x509.Certificate{}
	if addSANs(want, sans) != nil {
		return false // Issue says what is wrong with them
	}
	for _, n := range want.DNSNames {
		if !slices.Contains(c.DNSNames, n) {
			return false
		}
	}
	for _, ip := range want.IPAddresses {
		if !slices.ContainsFunc(c.IPAddresses, ip.Equal) {
			return false
		}
	}
	return true
}

// Check loads new credentials, if there are any, and reports whether it did. After an error the old
// ones stay in use.
func (k *Keeper) Check() (bool, error) {
	k.checking.Lock()
	defer k.checking.Unlock()
	have := k.current.Load()
	c, err := k.next(have, k.now())
	if err != nil {
		return false, err
	}
	if have != nil && c.equal(*k.raw) {
		return false, nil
	}
	p, err := c.parse()
	if err != nil {
		return false, err
	}
	if have != nil && p.id != have.id {
		return false, fmt.Errorf("%w: the new certificate is for %s, this process is %s; restart it to change its identity", ErrIdentity, p.id, have.id)
	}
	k.raw = &c
	k.current.Store(p)
	return true, nil
}

// Run calls Check at the given interval until ctx ends.
func (k *Keeper) Run(ctx context.Context, every time.Duration, log *slog.Logger) {
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		switch changed, err := k.Check(); {
		case err != nil:
			log.ErrorContext(ctx, "certificate was not renewed", slog.String("identity", k.Identity().String()),
				slog.Time("valid_until", k.NotAfter()), slog.Any("error", err))
		case changed:
			log.InfoContext(ctx, "certificate renewed", slog.String("identity", k.Identity().String()), slog.Time("valid_until", k.NotAfter()))
		}
	}
}

// Format writes only the identity, whatever the verb.
func (k *Keeper) Format(f fmt.State, _ rune) {
	fmt.Fprintf(f, "credentials of %s (redacted)", k.Identity())
}

// Identity returns the identity in the credentials.
func (k *Keeper) Identity() Identity { return k.current.Load().id }

// NotAfter returns the time at which the current certificate expires.
func (k *Keeper) NotAfter() time.Time { return k.current.Load().cert.Leaf.NotAfter }

// ServerTLS returns a configuration for a server that accepts only the given roles of its own
// install, with TLS 1.3 and a client certificate. Each connection uses the current credentials.
func (k *Keeper) ServerTLS(allowed ...Role) *tls.Config {
	base := &tls.Config{
		MinVersion: tls.VersionTLS13,
		ClientAuth: tls.RequireAndVerifyClientCert,
		Time:       k.now,
		// A resumed session would outlive its certificate.
		SessionTicketsDisabled: true,
		VerifyConnection:       func(s tls.ConnectionState) error { return k.admit(s, allowed) },
		NextProtos:             []string{"h2", "http/1.1"},
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &k.current.Load().cert, nil },
		ClientCAs:              k.current.Load().roots,
	}
	base.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		c := base.Clone()
		c.GetConfigForClient = nil
		c.ClientCAs = k.current.Load().roots
		return c, nil
	}
	return base
}

// PeerTLS returns a configuration for both ends of connections between servers of one role.
func (k *Keeper) PeerTLS(role Role) *tls.Config {
	c, client := k.ServerTLS(role), k.ClientTLS(role)
	c.ServerName, c.RootCAs, c.GetClientCertificate = client.ServerName, client.RootCAs, client.GetClientCertificate
	return c
}

// WebhookTLS returns a configuration for a server that API servers call. These have no certificate
// of the install, so it requests none and cannot identify clients. Each connection uses the current
// credentials.
func (k *Keeper) WebhookTLS() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Time:                   k.now,
		SessionTicketsDisabled: true,
		NextProtos:             []string{"h2", "http/1.1"},
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &k.current.Load().cert, nil },
	}
}

// Serves reports whether the current certificate can be used by a server. A collector's certificate
// can if it was issued with names.
func (k *Keeper) Serves() bool {
	return slices.Contains(k.current.Load().cert.Leaf.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
}

// ClientTLS returns a configuration for a client that connects to a server with the given role in
// the same install, at any address. It uses the trust anchors at the time of the call.
func (k *Keeper) ClientTLS(server Role) *tls.Config {
	return &tls.Config{
		MinVersion:       tls.VersionTLS13,
		ServerName:       server.serverName(),
		RootCAs:          k.current.Load().roots,
		Time:             k.now,
		VerifyConnection: func(s tls.ConnectionState) error { return k.admit(s, []Role{server}) },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &k.current.Load().cert, nil
		},
	}
}

// admit checks who a verified peer is.
func (k *Keeper) admit(s tls.ConnectionState, allowed []Role) error {
	if len(s.PeerCertificates) == 0 {
		return fmt.Errorf("%w: no certificate", ErrIdentity)
	}
	id, err := IdentityOf(s.PeerCertificates[0])
	if err != nil {
		return err
	}
	switch {
	case id.Install != k.Identity().Install:
		return fmt.Errorf("%w: %s belongs to a different install from %s", ErrIdentity, id, k.Identity())
	case !slices.Contains(allowed, id.Role):
		return fmt.Errorf("%w: %s has role %s, and this is for %v; use a certificate of that role: chancery pki issue", ErrIdentity, id, id.Role, allowed)
	}
	return k.checkRevoked(id.Role, id.Name)
}

func (k *Keeper) checkRevoked(role Role, name string) error {
	if slices.Contains(k.Revoked, string(role)+"/"+name) {
		return fmt.Errorf("%w: %s/%s is revoked; issue a certificate for another name", ErrIdentity, role, name)
	}
	return nil
}

// PeerOf returns the identity of the peer of a connection that used one of the configurations in
// this package.
func PeerOf(s tls.ConnectionState) (Identity, error) {
	if len(s.PeerCertificates) == 0 || len(s.VerifiedChains) == 0 {
		return Identity{}, fmt.Errorf("%w: no verified certificate", ErrIdentity)
	}
	return IdentityOf(s.PeerCertificates[0])
}
