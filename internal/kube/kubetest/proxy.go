// Package kubetest helps to test clients of an API server. Proxy stands in front of a real server
// and injects faults into the answers for a resource.
package kubetest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/rest"
)

// Request is one request as a Fault sees it.
type Request struct {
	*http.Request
	Resource string // "mappings"
	Watch    bool
	Stream   bool // a watch that begins with the initial objects
	Serve    http.HandlerFunc
}

// Fault answers a request in place of the API server. It may call Serve, with a ResponseWriter of its own, for what
// the API server answers.
type Fault func(w http.ResponseWriter, r Request)

// Proxy stands before an API server. It is safe for concurrent use.
type Proxy struct {
	server *httptest.Server

	gate sync.RWMutex // locked while answers are held back

	mu       sync.Mutex
	faults   map[string]Fault                      // by resource, "*" for all
	watches  map[string]map[int]context.CancelFunc // open, by resource
	n        int
	requests map[string]int // by resource
}

// NewProxy returns a proxy before the API server that cfg names, which ends with the test.
func NewProxy(tb testing.TB, cfg *rest.Config) *Proxy {
	tb.Helper()
	transport, err := rest.TransportFor(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	target, err := url.Parse(cfg.Host)
	if err != nil {
		tb.Fatal(err)
	}
	p := &Proxy{faults: map[string]Fault{}, watches: map[string]map[int]context.CancelFunc{}, requests: map[string]int{}}
	forward := &httputil.ReverseProxy{
		Rewrite:       func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport:     transport,
		FlushInterval: -1,
		ErrorLog:      log.New(io.Discard, "", 0),
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) {
			panic(http.ErrAbortHandler) // what the client sees is a connection that breaks
		},
	}
	p.server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { p.serve(w, r, forward) }))
	p.server.Config.ErrorLog = log.New(io.Discard, "", 0)
	p.server.Start()
	tb.Cleanup(func() {
		p.CloseWatches("*")
		p.server.CloseClientConnections()
		p.server.Close()
	})
	return p
}

// Config returns the configuration of a client of the proxy. It has the rights that the proxy's own has.
func (p *Proxy) Config() *rest.Config { return &rest.Config{Host: p.server.URL, QPS: -1} }

// Set makes a fault of the answers for a resource, "mappings", or for all, "*", and breaks off its open watches. A nil
// fault ends it.
func (p *Proxy) Set(resource string, f Fault) {
	p.mu.Lock()
	p.faults[resource] = f
	p.mu.Unlock()
	p.CloseWatches(resource)
}

// CloseWatches breaks off the open watches of a resource, or all.
func (p *Proxy) CloseWatches(resource string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, watches := range p.watches {
		if resource == "*" || resource == name {
			for _, cancel := range watches {
				cancel()
			}
		}
	}
}

// Hold holds back all that the API server says, until what it returns is called: what happens meanwhile is heard at once.
func (p *Proxy) Hold() (release func()) {
	p.gate.Lock()
	return p.gate.Unlock
}

// Requests returns how many requests were made for a resource.
func (p *Proxy) Requests(resource string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.requests[resource]
}

func (p *Proxy) serve(w http.ResponseWriter, r *http.Request, forward http.Handler) {
	q := r.URL.Query()
	req := Request{Resource: resourceOf(r.URL.Path), Watch: q.Get("watch") != "", Stream: q.Get("sendInitialEvents") == "true"}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	p.mu.Lock()
	p.n++
	n := p.n
	p.requests[req.Resource]++
	f := p.faults[req.Resource]
	if f == nil {
		f = p.faults["*"]
	}
	if req.Watch {
		if p.watches[req.Resource] == nil {
			p.watches[req.Resource] = map[int]context.CancelFunc{}
		}
		p.watches[req.Resource][n] = cancel
	}
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		delete(p.watches[req.Resource], n)
		p.mu.Unlock()
	}()
	req.Request = r.WithContext(ctx)
	req.Serve = func(w http.ResponseWriter, r *http.Request) { forward.ServeHTTP(&gated{w, &p.gate}, r) }
	if f == nil {
		f = func(w http.ResponseWriter, r Request) { r.Serve(w, r.Request) }
	}
	f(w, req)
}

func resourceOf(path string) string {
	parts := strings.Split(strings.Trim(path, "/"), "/")
	switch {
	case len(parts) >= 3 && parts[0] == "api":
		parts = parts[2:]
	case len(parts) >= 4 && parts[0] == "apis":
		parts = parts[3:]
	default:
		return ""
	}
	if len(parts) >= 3 && parts[0] == "namespaces" {
		parts = parts[2:]
	}
	return parts[0]
}

// Status answers with a Status object, as an API server does: 403 with the reason Forbidden, say.
func Status(code int, reason, message string) Fault {
	return func(w http.ResponseWriter, _ Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(code)
		_ = json.NewEncoder(w).Encode(map[string]any{
			"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": reason, "message": message, "code": code,
		})
	}
}

// Body answers with the same text whatever is asked.
func Body(contentType, text string) Fault {
	return func(w http.ResponseWriter, _ Request) {
		w.Header().Set("Content-Type", contentType)
		_, _ = io.WriteString(w, text)
	}
}

// Silent answers a watch with a header only, and with nothing for ever. Other requests are served.
func Silent(w http.ResponseWriter, r Request) {
	if !r.Watch {
		r.Serve(w, r.Request)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	_ = http.NewResponseController(w).Flush()
	<-r.Context().Done()
}

// Hang answers nothing.
func Hang(_ http.ResponseWriter, r Request) {
	_, _ = io.Copy(io.Discard, r.Body) // a server sees that its client is gone once it has read the body
	<-r.Context().Done()
}

// CloseAfter breaks every watch off after a time.
func CloseAfter(d time.Duration) Fault {
	return func(w http.ResponseWriter, r Request) {
		if r.Watch {
			ctx, cancel := context.WithTimeout(r.Context(), d)
			defer cancel()
			r.Request = r.WithContext(ctx)
		}
		r.Serve(w, r.Request)
	}
}

// Truncate ends every answer to a list in its middle, as if it were complete, and every event of a watch.
func Truncate(w http.ResponseWriter, r Request) {
	Edit(func(b []byte) []byte {
		if b = b[:len(b)/2]; r.Watch {
			b = append(b, '\n')
		}
		return b
	})(w, r)
}

// Edit changes what the API server answers: each event of a watch, which ends with a newline, or the body of another
// request. An event of which nothing is left is not sent.
func Edit(edit func(body []byte) []byte) Fault {
	return func(w http.ResponseWriter, r Request) {
		r.Header.Del("Accept-Encoding") // since 1.37, streams of the initial objects are compressed too
		if r.Watch {
			r.Serve(&lines{ResponseWriter: w, edit: edit}, r.Request)
			return
		}
		rec := httptest.NewRecorder()
		r.Serve(rec, r.Request)
		for k, v := range rec.Header() {
			if k != "Content-Length" {
				w.Header()[k] = v
			}
		}
		w.WriteHeader(rec.Code)
		_, _ = w.Write(edit(rec.Body.Bytes()))
	}
}

// NoInitialEnd leaves out the bookmark that says that a stream of the initial objects has ended.
var NoInitialEnd = Edit(func(b []byte) []byte {
	if bytes.Contains(b, []byte("k8s.io/initial-events-end")) {
		return nil
	}
	return b
})

// FailContinue refuses the second page of every list, and all streams of the initial objects. Pages are of two objects.
func FailContinue(w http.ResponseWriter, r Request) {
	q := r.URL.Query()
	switch {
	case r.Stream:
		Status(http.StatusBadRequest, "BadRequest", "no streams here")(w, r)
	case q.Get("continue") != "":
		Status(http.StatusInternalServerError, "InternalError", "no second page")(w, r)
	default:
		if q.Get("limit") != "" {
			q.Set("limit", "2")
			r.URL.RawQuery = q.Encode()
		}
		r.Serve(w, r.Request)
	}
}

// Forbid refuses everything as RBAC does.
func Forbid(user string) Fault {
	return func(w http.ResponseWriter, r Request) {
		verb := "list"
		if r.Watch {
			verb = "watch"
		}
		Status(http.StatusForbidden, "Forbidden", fmt.Sprintf("%s is forbidden: User %q cannot %s resource %q at the cluster scope",
			r.Resource, user, verb, r.Resource))(w, r)
	}
}

// gated writes nothing while its gate is locked.
type gated struct {
	http.ResponseWriter
	gate *sync.RWMutex
}

func (g *gated) Write(b []byte) (int, error) {
	g.gate.RLock()
	defer g.gate.RUnlock()
	return g.ResponseWriter.Write(b)
}

// Unwrap lets the answer be flushed.
func (g *gated) Unwrap() http.ResponseWriter { return g.ResponseWriter }

// lines edits what is written to it line by line.
type lines struct {
	http.ResponseWriter
	edit func([]byte) []byte
	rest []byte
}

func (l *lines) Write(b []byte) (int, error) {
	l.rest = append(l.rest, b...)
	for {
		line, rest, ok := bytes.Cut(l.rest, []byte("\n"))
		if !ok {
			return len(b), nil
		}
		out := l.edit(append(bytes.Clone(line), '\n'))
		l.rest = bytes.Clone(rest)
		if _, err := l.ResponseWriter.Write(out); err != nil {
			return 0, err
		}
	}
}

// Unwrap lets the answer be flushed.
func (l *lines) Unwrap() http.ResponseWriter { return l.ResponseWriter }
