package console

import (
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/chancery-dev/chancery/httpapi"
)

const localCookie = "chancery-session"

// Local is the console of one person on their own machine, as chancery open serves it. It acts with that person's client,
// so other users of the machine must be kept out: only the browser that brings the ticket is signed in, and the ticket
// works once.
//
// Browsers send a cookie to every port of its host, where anybody may listen. So the console answers only under a random
// name below localhost, which it tells nobody who does not know it already.
type Local struct {
	pages  http.Handler
	client *httpapi.Client
	first  string // the page that the ticket leads to

	host, ticket, session string
	used, ended           atomic.Bool
	done                  chan struct{}
}

// NewLocal returns a console that acts with client. Its ticket leads to the path first; see PathOf.
func NewLocal(client *httpapi.Client, first string) *Local {
	l := &Local{
		client: client, first: first, done: make(chan struct{}),
		host: strings.ToLower(rand.Text()[:16]) + ".localhost", ticket: rand.Text(), session: rand.Text(),
	}
	mux := http.NewServeMux()
	mux.Handle("/", New(Config{Client: l.clientOf}))
	mux.HandleFunc("GET /auth/open", l.signIn)
	mux.Handle("POST /auth/logout", secure(http.HandlerFunc(l.signOut)))
	l.pages = mux
	return l
}

// Ticket returns the address that signs a browser in, if the console listens on a port of 127.0.0.1 and ::1.
func (l *Local) Ticket(port int) string {
	return fmt.Sprintf("http://%s:%d/auth/open?ticket=%s", l.host, port, l.ticket)
}

// ServeHTTP implements http.Handler.
func (l *Local) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if host, _, _ := strings.Cut(r.Host, ":"); !equalSecrets(host, l.host) {
		http.Error(w, "Use the address that chancery open printed.", http.StatusMisdirectedRequest)
		return
	}
	l.pages.ServeHTTP(w, r)
}

// Done returns a channel that is closed when the person has signed out.
func (l *Local) Done() <-chan struct{} { return l.done }

func (l *Local) clientOf(r *http.Request) (*httpapi.Client, error) {
	cookie, err := r.Cookie(localCookie)
	if err != nil || !equalSecrets(cookie.Value, l.session) || l.ended.Load() {
		return nil, errors.New("this browser is not signed in, and the address that chancery open prints works only once")
	}
	return l.client, nil
}

func (l *Local) signIn(w http.ResponseWriter, r *http.Request) {
	if equalSecrets(r.FormValue("ticket"), l.ticket) && !l.used.Swap(true) {
		http.SetCookie(w, &http.Cookie{Name: localCookie, Value: l.session, Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode})
	}
	http.Redirect(w, r, l.first, http.StatusSeeOther)
}

func (l *Local) signOut(w http.ResponseWriter, r *http.Request) {
	if _, err := l.clientOf(r); err == nil && !l.ended.Swap(true) {
		close(l.done)
	}
	http.SetCookie(w, &http.Cookie{Name: localCookie, Path: "/", MaxAge: -1})
	_, _ = w.Write([]byte("You are signed out. To return, run chancery open again.\n")) // the browser is gone
}

func equalSecrets(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
