package secrets_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/pki/secrets"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// hub certifies whoever asks.
type hub struct {
	*pki.Authority
	lifetime     time.Duration
	away, forgot bool
	asked        []secrets.Request
}

func (h *hub) Join(_ context.Context, r secrets.Request) (collector, edge pki.Credentials, err error) {
	if h.asked = append(h.asked, r); h.away {
		return collector, edge, errors.New("the answer is lost")
	}
	collector = pki.Credentials{CA: h.CA(), Decision: h.DecisionPublic()}
	edge = collector
	if collector.Cert, err = h.Certify(pki.Collector, "east", r.Collector, h.lifetime); err == nil {
		edge.Cert, err = h.Certify(pki.Edge, "east", r.Edge, h.lifetime)
	}
	return collector, edge, err
}

func (h *hub) Knows(context.Context, pki.Pin, string) (bool, error) {
	if h.away {
		return false, errors.New("no answer")
	}
	return !h.forgot, nil
}

func TestAMemberKeepsItsCredentials(t *testing.T) {
	k := testbed.SharedAPIServer(t)
	authority, err := pki.Init(filepath.Join(t.TempDir(), "authority"))
	if err != nil {
		t.Fatal(err)
	}
	h, namespace := &hub{Authority: authority, lifetime: 10 * time.Second, away: true}, k.Namespace(t)
	start := func() *secrets.Member {
		return secrets.NewMember(secrets.Options{Client: k.Dynamic(t), Namespace: namespace, Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, "east", "chancery", h)
	}
	asks := func(m *secrets.Member) bool {
		t.Helper()
		before := len(h.asked)
		if _, err := m.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		return len(h.asked) > before
	}

	m := start()
	if _, err := m.Sync(t.Context()); err == nil {
		t.Fatal("it has joined without an answer")
	}
	h.away = false
	asks(m)

	h.lifetime = 90 * 24 * time.Hour
	deadline := time.Now().Add(time.Minute)
	for now := range time.Tick(100 * time.Millisecond) {
		if asks(m) {
			break
		} else if now.After(deadline) {
			t.Fatal("the certificates are not renewed")
		}
	}
	if asks(start()) {
		t.Error("a restart renews certificates that are not due")
	}
	if h.away = true; asks(start()) {
		t.Error("a hub that is away is taken to have forgotten the cluster")
	}
	if h.away, h.forgot = false, true; !asks(start()) {
		t.Fatal("it does not join a hub that has lost its ledger")
	}
	last := h.asked[len(h.asked)-1]
	if id, err := authority.Member(last.Cert, last.Collector); err != nil || id.Name != "east" {
		t.Errorf("it asks as %s: %v", id, err)
	}
	for i, r := range h.asked {
		if r.UID == "" || r.UID != last.UID || !bytes.Equal(r.Key, last.Key) {
			t.Errorf("request %d has another UID or key", i)
		}
	}
}
