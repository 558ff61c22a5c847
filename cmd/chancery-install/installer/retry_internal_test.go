package installer

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// restarting is an API server that is away until a time, and then echoes requests.
type restarting struct {
	until time.Time
	err   error // nil stands for a proxy's 502
}

func (s restarting) RoundTrip(req *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(req.Body)
	switch {
	case !time.Now().Before(s.until):
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(string(body)))}, err
	case s.err != nil:
		return nil, s.err
	}
	return &http.Response{StatusCode: http.StatusBadGateway, Body: http.NoBody}, nil
}

func TestRetrier(t *testing.T) {
	for _, tt := range []struct {
		name, method      string
		err               error
		away              time.Duration
		answered, arrives bool
	}{
		{"behind a proxy", http.MethodPatch, nil, 6 * time.Second, true, true},
		{"connection lost", http.MethodPut, io.EOF, 6 * time.Second, true, true},
		{"a POST that did not arrive", http.MethodPost, syscall.ECONNREFUSED, 6 * time.Second, true, true},
		{"a POST that may have arrived", http.MethodPost, io.EOF, time.Second, true, false},
		{"never there", http.MethodGet, syscall.ECONNREFUSED, time.Second, false, false},
		{"gone for good", http.MethodPatch, nil, time.Hour, true, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := retrier{restarting{time.Now().Add(tt.away), tt.err}, new(atomic.Bool)}
				r.answered.Store(tt.answered)
				req, err := http.NewRequestWithContext(t.Context(), tt.method, "https://cluster", strings.NewReader("object"))
				if err != nil {
					t.Fatal(err)
				}
				var body []byte
				if resp, err := r.RoundTrip(req); err == nil {
					body, _ = io.ReadAll(resp.Body)
					_ = resp.Body.Close()
				}
				if arrived := string(body) == "object"; arrived != tt.arrives {
					t.Errorf("arrived = %t, want %t", arrived, tt.arrives)
				}
			})
		})
	}
}
