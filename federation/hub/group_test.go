package hub_test

import (
	"context"
	"crypto/rand"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/consensus"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// fixedMember is a hub.Member whose status never changes.
type fixedMember struct {
	store  *boltstore.Store
	status consensus.Status
}

func (m fixedMember) Status() consensus.Status { return m.status }
func (m fixedMember) Changed() <-chan struct{} { return nil }

func (m fixedMember) Append(ctx context.Context, records []ledger.Incoming) error {
	_, err := m.store.Append(ctx, records)
	return err
}

func startLeader(t *testing.T, server *natsbus.Server, name, group string, voters int, leads bool) (*hub.Leader, *boltstore.Store) {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	conn, err := natsbus.Connect(natsbus.ConnectOptions{Name: name, Server: server, Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	store, _, _ := openLedger(t)
	l := hub.NewLeader(hub.LeaderConfig{
		Member: fixedMember{store, consensus.Status{Group: group, Leading: leads, Leader: name, Voters: voters}},
		Ledger: store, Key: ledgertest.Key("hub"), Name: name, Instance: rand.Text(), Shared: conn, Logger: log,
	})
	var running sync.WaitGroup
	running.Go(func() {
		if err := l.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		running.Wait()
		conn.Close()
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	return l, store
}

func awaitLeader(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !done(); <-time.After(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

// TestTwoGroupsOnOneNATS starts a hub that believes that it is alone beside a group that runs.
func TestTwoGroupsOnOneNATS(t *testing.T) {
	for name, c := range map[string]struct {
		voters      int
		name, group string
		goesOn      bool
	}{
		"two hubs":            {voters: 1, name: "b", group: "second"},
		"a copy of the disk":  {voters: 1, name: "a", group: "first"},
		"a stray hub, beside": {voters: 3, name: "b", group: "second", goesOn: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, err := natsbus.StartServer(natsbus.ServerOptions{Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(server.Shutdown)
			first, store := startLeader(t, server, "a", "first", c.voters, true)
			awaitLeader(t, "the first to lead", first.Leading)
			if got := store.Admission().Incarnation(); got != "first" {
				t.Errorf("it leads in the incarnation %q", got)
			}

			second, _ := startLeader(t, server, c.name, c.group, 1, true)
			stopped := func(l *hub.Leader) func() bool {
				return func() bool { return !l.Leading() && strings.Contains(l.Status().Waiting, "uses this NATS") }
			}
			awaitLeader(t, "the second to stop", stopped(second))
			if !c.goesOn {
				awaitLeader(t, "the first to stop", stopped(first))
				return
			}
			// By the time a third has heard the others, the first has heard the second.
			third, _ := startLeader(t, server, "c", "third", 1, true)
			awaitLeader(t, "the third to stop", stopped(third))
			if !first.Leading() || first.Status().Waiting != "" {
				t.Errorf("the larger group has stopped: %s", first.Status().Waiting)
			}
		})
	}
}

// TestAStrayHubBesideAGroupWithoutALeader: it would acknowledge events that the group never gets.
func TestAStrayHubBesideAGroupWithoutALeader(t *testing.T) {
	t.Parallel()
	server, err := natsbus.StartServer(natsbus.ServerOptions{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Shutdown)
	startLeader(t, server, "a", "first", 3, false)
	stray, _ := startLeader(t, server, "b", "second", 1, true)
	awaitLeader(t, "the stray hub to stop", func() bool { return !stray.Leading() && strings.Contains(stray.Status().Waiting, "uses this NATS") })
}

// TestALoneHubAnnouncesItselfSeldom checks too that it hurries again for another hub, which listens for only a second.
func TestALoneHubAnnouncesItselfSeldom(t *testing.T) {
	t.Parallel()
	server, err := natsbus.StartServer(natsbus.ServerOptions{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Shutdown)
	conn, err := natsbus.Connect(natsbus.ConnectOptions{Name: "b", Server: server, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	var pause atomic.Int64 // before the hub's last announcement
	last := time.Now()
	if _, err := natsbus.SubscribeAnnouncements(conn, func(a natsbus.Announcement) {
		if a.Hub == "a" {
			pause.Store(int64(time.Since(last)))
			last = time.Now()
		}
	}); err != nil {
		t.Fatal(err)
	}
	startLeader(t, server, "a", "first", 1, true)
	awaitLeader(t, "a long pause", func() bool { return time.Duration(pause.Load()) > 2*time.Second })
	awaitLeader(t, "a short pause", func() bool {
		_ = natsbus.Announce(conn, natsbus.Announcement{Group: "first", Hub: "b", Instance: "b"}) // it is repeated
		return time.Duration(pause.Load()) < time.Second
	})
}
