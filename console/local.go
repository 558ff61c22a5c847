package console

import (
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"net/http"
	"sync/atomic"

	"github.com/chancery-dev/chancery/httpapi"
)

// Local is the console of one person on their own machine, as chancery open serves it. It acts with that person's client,
// so other users of the machine must be kept out: only the browser that brings the ticket is signed in, and the ticket
// works once.
type Local struct {
	http.Handler
	client *httpapi.Client
	first  string // the page that the ticket leads to

	// The cookie's name is random too, because browsers share cookies between the ports of a host.
	ticket, cookie, session string
	used, ended             atomic.Bool
	done                    chan struct{}
}

// NewLocal returns a console that acts with client. Its ticket leads to the path first; see PathOf.
func NewLocal(client *httpapi.Client, first string) *Local {
	l := &Local{
		client: client, first: first, done: make(chan struct{}),
		ticket: rand.Text(), cookie: "chancery-" + rand.Text()[:8], session: rand.Text(),
	}
	mux := http.NewServeMux()
	mux.Handle("/", New(Config{Client: l.clientOf}))
	mux.HandleFunc("GET /auth/open", l.signIn)
	mux.Handle("POST /auth/logout", secure(http.HandlerFunc(l.signOut)))
	l.Handler = mux
	return l
}

// Ticket returns the path and query that sign a browser in.
func (l *Local) Ticket() string { return "/auth/open?ticket=" + l.ticket }

// Done returns a channel that is closed when the person has signed out.
func (l *Local) Done() <-chan struct{} { return l.done }

func (l *Local) clientOf(r *http.Request) (*httpapi.Client, error) {
	cookie, err := r.Cookie(l.cookie)
	if err != nil || !equalSecrets(cookie.Value, l.session) || l.ended.Load() {
		return nil, errors.New("this browser is not signed in, and the address that chancery open prints works only once")
	}
	return l.client, nil
}

func (l *Local) signIn(w http.ResponseWriter, r *http.Request) {
	if equalSecrets(r.FormValue("ticket"), l.ticket) && !l.used.Swap(true) {
		http.SetCookie(w, &http.Cookie{Name: l.cookie, Value: l.session, Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode})
	}
	http.Redirect(w, r, l.first, http.StatusSeeOther)
}

func (l *Local) signOut(w http.ResponseWriter, r *http.Request) {
	if _, err := l.clientOf(r); err == nil && !l.ended.Swap(true) {
		close(l.done)
	}
	http.SetCookie(w, &http.Cookie{Name: l.cookie, Path: "/", MaxAge: -1})
	_, _ = w.Write([]byte("You are signed out. To return, run chancery open again.\n")) // the browser is gone
}

func equalSecrets(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
