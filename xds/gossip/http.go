package gossip

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
)

const (
	// answerLimit is how long a peer may take to begin its answer, and transferLimit to finish it.
	answerLimit   = 2 * time.Second
	transferLimit = 10 * time.Second
	// maxPerPeer bounds the requests in progress from one address.
	maxPerPeer = 16
	// maxRelayBytes bounds a relayed message, as NATS does.
	maxRelayBytes = 1 << 20
	// maxRelays is how many peers are asked to relay one message.
	maxRelays = 3
)

// contentAddress returns where the member at an address serves snapshots.
func contentAddress(member netip.AddrPort) string {
	return netip.AddrPortFrom(member.Addr(), member.Port()+1).String()
}

// checkPeer returns an error unless the other end of a connection belongs to the keeper's pool.
func checkPeer(k *pki.Keeper, state tls.ConnectionState) error {
	id, err := pki.PeerOf(state)
	if err == nil && id != k.Identity() {
		err = fmt.Errorf("%w: %s is not in the pool of %s", pki.ErrIdentity, id, k.Identity())
	}
	return err
}

func newClient(k *pki.Keeper, from netip.Addr) *http.Client {
	config := k.ClientTLS(pki.Edge)
	config.VerifyConnection = func(s tls.ConnectionState) error { return checkPeer(k, s) }
	return &http.Client{
		Timeout:       transferLimit,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			TLSClientConfig: config, ForceAttemptHTTP2: true, DisableCompression: true, MaxConnsPerHost: 1,
			DialContext: (&net.Dialer{Timeout: answerLimit, LocalAddr: &net.TCPAddr{IP: from.AsSlice()}}).DialContext, TLSHandshakeTimeout: answerLimit,
			ResponseHeaderTimeout: answerLimit, IdleConnTimeout: time.Minute,
			HTTP2: &http.HTTP2Config{SendPingTimeout: transferLimit, PingTimeout: answerLimit},
		},
	}
}

// call sends a request to a peer and returns the decompressed answer.
func (p *Pool) call(ctx context.Context, to peer, method, path string, body []byte) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, method, "https://"+contentAddress(to.address)+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := p.client.Do(r)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }() // what was read counts
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxPieceBytes))
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("peer %s: %s: %.200q", to.name, resp.Status, bytes.TrimSpace(b))
	}
	return pieceDecoder.DecodeAll(b, nil)
}

// Relay has a peer pass a message on to the hub, with its Config.Relay, and returns the answer. It
// asks the peer that did so last, and then a few others.
func (p *Pool) Relay(ctx context.Context, kind string, body []byte) (answer []byte, err error) {
	peers := p.others()
	slices.SortFunc(peers, func(a, b peer) int { return b.relayed.Compare(a.relayed) })
	err = errors.New("there is no other edge in the pool")
	for _, to := range peers[:min(len(peers), maxRelays)] {
		if answer, err = p.call(ctx, to, http.MethodPost, "/v1/relay/"+kind, body); err == nil {
			p.update(to.name, func(peer *peer) { peer.relayed = time.Now() })
			break
		}
		p.update(to.name, func(peer *peer) { peer.relayed = time.Time{} })
	}
	return answer, err
}

// serve answers peers until ctx ends.
func (p *Pool) serve(ctx context.Context) error {
	mux := http.NewServeMux()
	for _, kind := range []string{manifests, chunks} {
		mux.Handle("GET /v1/"+kind+"/{digest}", p.handler(func(r *http.Request) ([]byte, error) {
			d, err := ledger.ParseDigest(r.PathValue("digest"))
			if err != nil {
				return nil, err
			}
			return p.provide(r.Context(), piece{kind, d})
		}))
	}
	mux.Handle("GET "+ordersPath, p.handler(p.provideOrders))
	mux.Handle("POST /v1/relay/{kind}", p.handler(func(r *http.Request) ([]byte, error) {
		b, err := io.ReadAll(r.Body)
		if err != nil {
			return nil, err
		}
		return p.cfg.Relay(r.Context(), r.PathValue("kind"), b)
	}))
	server := &http.Server{
		Handler: http.MaxBytesHandler(mux, maxRelayBytes), ReadTimeout: transferLimit, WriteTimeout: transferLimit, IdleTimeout: 2 * time.Minute,
		ErrorLog: slog.NewLogLogger(p.cfg.Log.Handler(), slog.LevelDebug),
	}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() }) // Serve returns the error that counts
	defer stop()
	if err := server.Serve(tls.NewListener(p.listener, p.cfg.Keeper.ServerTLS(pki.Edge))); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("gossip: %w", err)
	}
	return nil
}

// handler wraps answer: it admits only edges of the pool, limits each to maxPerPeer requests, and compresses the response.
func (p *Pool) handler(answer func(*http.Request) ([]byte, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := checkPeer(p.cfg.Keeper, *r.TLS)
		if err == nil && time.Now().After(r.TLS.PeerCertificates[0].NotAfter) {
			err = errors.New("the certificate of this connection has expired")
		}
		if err != nil {
			w.Header().Set("Connection", "close")
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		defer p.count(host, -1)
		if p.count(host, +1) > maxPerPeer {
			http.Error(w, "too many concurrent requests", http.StatusTooManyRequests)
			return
		}
		b, err := answer(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Encoding", "zstd")
		_, _ = w.Write(appendCompressed(nil, b)) // the peer is gone
	})
}

// count adds by to the number of requests in progress from a host, and returns the new number.
func (p *Pool) count(host string, by int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.serving[host] += by; p.serving[host] == 0 {
		delete(p.serving, host)
	}
	return p.serving[host]
}
