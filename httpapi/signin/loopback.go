package signin

import (
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
)

const (
	// TicketLifetime is how long the address from Loopback.Entry can be used, once.
	TicketLifetime = 10 * time.Minute
	// LoopbackLifetime is how long the browser that used it stays signed in.
	LoopbackLifetime = 12 * time.Hour

	ticketPath = "/auth/ticket"
)

// Loopback lets one browser on this machine use the credentials of a client of the API. Other users of the machine
// can reach the port, but have neither the ticket nor the cookie. It is safe for concurrent use.
type Loopback struct {
	// Now is the clock. NewLoopback sets it to time.Now.
	Now func() time.Time

	client *httpapi.Client
	cookie string // its name: browsers share cookies between the ports of a host

	mu      sync.Mutex
	ticket  secret
	session secret
}

// secret is a random text that is valid for some time. The zero secret is never valid.
type secret struct {
	text  string
	until time.Time
}

func (s secret) is(text string, now time.Time) bool {
	return now.Before(s.until) && subtle.ConstantTimeCompare([]byte(s.text), []byte(text)) == 1
}

// NewLoopback returns a Loopback that no browser has entered yet.
func NewLoopback(client *httpapi.Client) *Loopback {
	return &Loopback{Now: time.Now, client: client, cookie: "chancery-" + rand.Text()[:8]}
}

// Entry returns a path with a new ticket, which signs a browser in and leads it to next.
func (l *Loopback) Entry(next string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ticket = secret{rand.Text(), l.Now().Add(TicketLifetime)}
	query := url.Values{"ticket": {l.ticket.text}}
	if next != "/" {
		query.Set("next", next)
	}
	return ticketPath + "?" + query.Encode()
}

// Guard lets only the browser that has used the ticket reach the pages.
func (l *Loopback) Guard(pages http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+ticketPath, func(w http.ResponseWriter, r *http.Request) {
		if session, ok := l.redeem(r.URL.Query().Get("ticket")); ok {
			http.SetCookie(w, &http.Cookie{
				Name: l.cookie, Value: session, Path: "/", MaxAge: int(LoopbackLifetime.Seconds()), HttpOnly: true, SameSite: http.SameSiteLaxMode,
			})
		} else if !l.signedIn(r) {
			notice(w, http.StatusUnauthorized, "This address was used before, or is too old. Run chancery open again.", "")
			return
		}
		http.Redirect(w, r, localPath(r.URL.Query().Get("next")), http.StatusSeeOther)
	})
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !l.signedIn(r):
			notice(w, http.StatusUnauthorized, "You are not signed in. Run chancery open, and use the address that it prints.", "")
		case r.Method == http.MethodPost && r.URL.Path == logoutPath:
			l.signOut()
			notice(w, http.StatusOK, "You are signed out. Run chancery open to sign in again.", "")
		default:
			pages.ServeHTTP(w, withClient(r, l.client))
		}
	})
	return http.NewCrossOriginProtection().Handler(mux)
}

// redeem uses the ticket up, and returns the session that it begins.
func (l *Loopback) redeem(ticket string) (session string, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.ticket.is(ticket, l.Now()) {
		return "", false
	}
	l.ticket, l.session = secret{}, secret{rand.Text(), l.Now().Add(LoopbackLifetime)}
	return l.session.text, true
}

func (l *Loopback) signedIn(r *http.Request) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.session.is(cookieOf(r, l.cookie), l.Now())
}

func (l *Loopback) signOut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.session = secret{}
}
