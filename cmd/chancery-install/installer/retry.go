package installer

import (
	"io"
	"net/http"
	"sync/atomic"
	"time"

	utilnet "k8s.io/apimachinery/pkg/util/net"
)

const (
	// restartTime is how long a request waits for an API server to come back. It is less than requestTimeout.
	restartTime = 20 * time.Second
	retryPause  = 500 * time.Millisecond
)

// retrier repeats requests while an API server restarts, as managed ones do without notice. client-go
// would fail every write meanwhile, and Helm the whole revision.
type retrier struct {
	next http.RoundTripper
	// answered is shared by all clients of a cluster. A server that has never answered is not waited for.
	answered *atomic.Bool
}

func (r retrier) RoundTrip(req *http.Request) (*http.Response, error) {
	deadline := time.Now().Add(restartTime)
	for {
		resp, err := r.next.RoundTrip(req)
		if !isAway(resp, err) {
			if err == nil {
				r.answered.Store(true)
			}
			return resp, err
		}
		mayBeRestarting := r.answered.Load() && time.Now().Before(deadline)
		if !mayBeRestarting || !canRepeat(req, err) {
			return resp, err
		}
		if resp != nil {
			_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 4<<10))
			_ = resp.Body.Close()
		}
		select {
		case <-req.Context().Done():
			return nil, req.Context().Err()
		case <-time.After(retryPause):
		}
		if req.GetBody != nil {
			req = req.Clone(req.Context())
			if req.Body, err = req.GetBody(); err != nil {
				return nil, err
			}
		}
	}
}

// isAway reports whether the connection to the API server failed, here or at a proxy in front of it.
func isAway(resp *http.Response, err error) bool {
	if err == nil {
		return resp.StatusCode == http.StatusBadGateway
	}
	return utilnet.IsConnectionRefused(err) || utilnet.IsConnectionReset(err) || utilnet.IsProbableEOF(err)
}

// canRepeat reports whether a request that ended with err may be sent again. A POST may not if it might have arrived.
func canRepeat(req *http.Request, err error) bool {
	hasBody := req.Body != nil && req.Body != http.NoBody
	if hasBody && req.GetBody == nil {
		return false
	}
	return req.Method != http.MethodPost || utilnet.IsConnectionRefused(err)
}
