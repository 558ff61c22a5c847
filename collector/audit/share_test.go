package audit_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/collector/audit"
	"github.com/chancery-dev/chancery/collector/collectortest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

var quiet = slog.New(slog.DiscardHandler)

func server(t testing.TB) *natsbus.Server {
	t.Helper()
	srv, err := natsbus.StartServer(natsbus.ServerOptions{Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(srv.Shutdown)
	return srv
}

func connect(t testing.TB, srv *natsbus.Server) *natsbus.Conn {
	t.Helper()
	conn, err := natsbus.Connect(natsbus.ConnectOptions{Name: "collector", Server: srv, Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}

func subscribe(t testing.TB, conn *natsbus.Conn, from string, bad func(error)) *audit.Book {
	t.Helper()
	b := audit.NewBook()
	stop, err := audit.Subscribe(conn, collectortest.Cluster, from, b, time.Now, bad)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	if err := conn.FlushTimeout(patience); err != nil {
		t.Fatal(err)
	}
	return b
}

// TestShare: what one collector notes the others know, and garbage does no harm.
func TestShare(t *testing.T) {
	srv := server(t)
	one, two := connect(t, srv), connect(t, srv)
	bad := make(chan error, 10)
	own := subscribe(t, one, "one", nil)
	others := subscribe(t, two, "two", func(err error) { bad <- err })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	share := audit.Share(one, collectortest.Cluster, "one")

	o := mapping(v3, "/1", 1, nil)
	if err := share(ctx, put("alice", v3, o)); err != nil {
		t.Fatal(err)
	}
	until(t, "the other one knows", func() bool {
		user, _ := others.Changed(o, time.Now())
		return user == "alice"
	})
	if err := one.FlushTimeout(patience); err != nil {
		t.Fatal(err)
	}
	if own.Len() != 0 {
		t.Errorf("it notes %d times what it said itself", own.Len())
	}

	hub, err := natsbus.Connect(natsbus.ConnectOptions{Name: "hub", Server: srv, Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(hub.Close)
	for _, text := range []string{
		"", "garbage", "null", "{}", `{"from":"x"}`, `{"from":"x","note":{"user":"mallory","uid":"u1"}}`, `{"note":{"user":"mallory","uid":"u1","delete":true}}`,
		`{"from":"x","note":{"user":"mallory","delete":true}}`, `{"from":"x","note":{"user":"mallory","uid":"u1","delete":true,"generation":-1}}`,
		`{"from":"x","note":{"user":"` + strings.Repeat("m", audit.MaxNoteBytes) + `","uid":"u1","delete":true}}`,
	} {
		if err := hub.Publish(natsbus.AuditSubject(collectortest.Cluster), []byte(text)); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-bad:
			if !errors.Is(err, audit.ErrNote) {
				t.Errorf("%.60q: %v", text, err)
			}
		case <-time.After(patience):
			t.Errorf("%.60q is taken for a note", text)
		}
	}
	if others.Len() != 1 {
		t.Errorf("%d notes, want one", others.Len())
	}
}

// TestShareAway: without NATS the webhook answers all the same, at once, and knows itself.
func TestShareAway(t *testing.T) {
	srv := server(t)
	conn := connect(t, srv)
	b := audit.NewBook()
	h, err := audit.Handler(audit.Config{Normaliser: collectortest.Normaliser(), Book: b, Token: token, Share: audit.Share(conn, collectortest.Cluster, "one")})
	if err != nil {
		t.Fatal(err)
	}
	srv.Shutdown()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, audit.Path+token, strings.NewReader(review("CREATE", "alice", `,"object":`+object("/1", 1, "")))))
	allowed(t, w)
	if user, _ := b.Changed(mapping(v3, "/1", 1, nil), time.Now()); user != "alice" {
		t.Errorf("it is by %q, want alice", user)
	}
}

// TestShareHangs: an answer waits for others no longer than it says, when nothing comes of telling them.
func TestShareHangs(t *testing.T) {
	h, err := audit.Handler(audit.Config{
		Normaliser: collectortest.Normaliser(), Book: audit.NewBook(), Token: token,
		Share: func(ctx context.Context, _ audit.Note) error {
			at, ok := ctx.Deadline()
			if left := time.Until(at); !ok || left > 200*time.Millisecond {
				t.Errorf("others are told within %s, %v; want 200ms at most", left, ok)
			}
			<-ctx.Done()
			return ctx.Err()
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, audit.Path+token, strings.NewReader(review("CREATE", "alice", `,"object":`+object("/1", 1, "")))))
	allowed(t, w)
}
