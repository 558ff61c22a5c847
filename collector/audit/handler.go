package audit

import (
	"cmp"
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	admissionv1 "k8s.io/api/admission/v1"
	kubejson "k8s.io/apimachinery/pkg/util/json"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/internal/fair"
	"github.com/chancery-dev/chancery/internal/lazyregexp"
)

// Path is the beginning of the webhook's path. The token follows it.
const Path = "/who/"

// Limits of requests.
const (
	MaxBody    = 3 << 20                // size of a request in bytes
	shareLimit = 200 * time.Millisecond // how long an answer waits until others are told
	bodyLimit  = 2 * time.Second        // for a request to arrive; the API server waits for one
	// More requests at once are answered with 503, which the API server ignores. The namespace of a
	// request is unknown until it is read, so large ones are counted apart and cannot crowd out the rest.
	maxLarge  = 16
	maxSmall  = 256
	smallBody = 64 << 10
)

// Notes that are sent to other collectors count against the cluster's budget in NATS, and a cluster
// that exceeds it is blocked. These are the limits, in notes per second.
const (
	sharesPerNamespace = 100
	sharesInAll        = 250
	shareSeconds       = 100 // of both can be saved up
)

// Config configures Handler. Normaliser, Book and Token are required.
type Config struct {
	// Normaliser must be the collector's, so that the digests are the same.
	Normaliser collector.Normaliser
	Book       *Book
	// Token is the end of the path: 16 to 128 letters, digits, hyphens and underscores.
	Token string
	// Share sends a note to the cluster's other collectors. It must return when its context ends.
	// Nil means that there are no others.
	Share   func(context.Context, Note) error
	Now     func() time.Time // nil means time.Now
	Logger  *slog.Logger     // nil means no logs
	Metrics *Metrics         // nil means no metrics
}

var tokenPattern = lazyregexp.New(`^[A-Za-z0-9_-]{16,128}$`)

func (c *Config) validate() error {
	switch {
	case c.Book == nil:
		return fmt.Errorf("webhook of %s: Book is required", c.Normaliser.Cluster)
	case !tokenPattern.MatchString(c.Token):
		return fmt.Errorf("webhook of %s: the token has %d bytes; want 16 to 128 letters, digits, hyphens and underscores", c.Normaliser.Cluster, len(c.Token))
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Metrics == nil {
		c.Metrics = NewMetrics(nil, c.Book)
	}
	return nil
}

// handler is a webhook.
type handler struct {
	Config
	small, large chan struct{} // one for each request that is read
	perNamespace *fair.Limiter
	inAll        *rate.Limiter
	alone        atomic.Bool // the last note could not be shared
}

// Handler returns an admission webhook that serves AdmissionReview v1 at Path plus the token. It
// allows every request that it can read, unchanged, and notes who made it. It ignores dry runs,
// subresources, kinds that are not collected, and updates that change nothing. The error names an
// invalid field of the configuration.
func Handler(c Config) (http.Handler, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	return &handler{
		Config: c, small: make(chan struct{}, maxSmall), large: make(chan struct{}, maxLarge),
		perNamespace: fair.NewLimiter(sharesPerNamespace, sharesPerNamespace*shareSeconds),
		inAll:        rate.NewLimiter(sharesInAll, sharesInAll*shareSeconds),
	}, nil
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	token, ok := strings.CutPrefix(r.URL.Path, Path)
	if !ok || subtle.ConstantTimeCompare([]byte(token), []byte(h.Token)) != 1 {
		h.Metrics.review(h.Normaliser.Cluster, "unknown_path")
		http.NotFound(w, r)
		return
	}
	if r.Method != http.MethodPost {
		h.Metrics.review(h.Normaliser.Cluster, "malformed")
		w.Header().Set("Allow", http.MethodPost)
		http.Error(w, "this is an admission webhook: POST an AdmissionReview", http.StatusMethodNotAllowed)
		return
	}
	slots := h.large
	if r.ContentLength > 0 && r.ContentLength <= smallBody {
		slots = h.small
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	default:
		h.Metrics.review(h.Normaliser.Cluster, "busy")
		http.Error(w, "too many concurrent requests", http.StatusServiceUnavailable)
		return
	}
	request, code, err := readReview(w, r)
	if err != nil {
		h.Metrics.review(h.Normaliser.Cluster, "malformed")
		http.Error(w, err.Error(), code)
		return
	}
	n, outcome := h.note(request)
	h.Metrics.review(h.Normaliser.Cluster, outcome)
	if outcome == noted {
		h.Book.Add(n, h.Now())
		h.share(r.Context(), request.Namespace, n)
	}
	answer := admissionv1.AdmissionReview{Response: &admissionv1.AdmissionResponse{UID: request.UID, Allowed: true}}
	answer.SetGroupVersionKind(admissionv1.SchemeGroupVersion.WithKind("AdmissionReview"))
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer) // who does not wait for the answer needs none
}

// readReview decodes the AdmissionReview in a request's body. With an error it returns the HTTP status to answer with.
func readReview(w http.ResponseWriter, r *http.Request) (*admissionv1.AdmissionRequest, int, error) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyLimit)) // only a recorder in a test has none
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, MaxBody))
	var large *http.MaxBytesError
	switch {
	case errors.As(err, &large):
		return nil, http.StatusRequestEntityTooLarge, fmt.Errorf("more than %d bytes", MaxBody)
	case err != nil:
		return nil, http.StatusBadRequest, errors.New("the request did not arrive")
	}
	var review admissionv1.AdmissionReview
	if err := json.Unmarshal(body, &review); err != nil {
		return nil, http.StatusBadRequest, errors.New("not an AdmissionReview: the body does not decode as one")
	}
	if review.Kind != "AdmissionReview" || review.APIVersion != admissionv1.SchemeGroupVersion.String() || review.Request == nil || review.Request.UID == "" {
		return nil, http.StatusBadRequest, errors.New("not an AdmissionReview of admission.k8s.io/v1 with a request")
	}
	return review.Request, http.StatusOK, nil
}

// What became of a request, as metrics name it.
const (
	noted     = "noted"
	unchanged = "unchanged" // an update that changes nothing
	skipped   = "skipped"   // nothing that could become an event, or that can be read
)

// note returns the note that a request makes, if it makes one.
func (h *handler) note(q *admissionv1.AdmissionRequest) (n Note, outcome string) {
	if q.DryRun != nil && *q.DryRun || q.SubResource != "" || q.UserInfo.Username == "" {
		return n, skipped
	}
	switch q.Operation {
	case admissionv1.Create, admissionv1.Update:
		o := h.normalise(q.Object.Raw)
		if o == nil {
			return n, skipped
		}
		if before := h.normalise(q.OldObject.Raw); before != nil && before.Digest == o.Digest && before.Facts.UID == o.Facts.UID {
			return n, unchanged
		}
		version, _ := readVersion(o)
		n = Note{UID: o.Facts.UID, Generation: o.Facts.Generation, APIVersion: version, Digest: o.Digest}
	case admissionv1.Delete:
		uid, generation, ok := identity(q.OldObject.Raw)
		if !ok {
			return n, skipped
		}
		n = Note{UID: uid, Generation: generation, Delete: true}
	case admissionv1.Connect: // makes no note, as whatever operation there may be besides
	}
	n.User = cutUser(q.UserInfo.Username)
	if n.validate() != nil {
		return Note{}, skipped
	}
	return n, noted
}

// normalise returns an object as the collector will read it, nil for one that it does not collect or cannot read.
func (h *handler) normalise(raw []byte) *collector.Object {
	obj := decode(raw)
	if obj == nil {
		return nil
	}
	o, err := h.Normaliser.Normalise(obj, "", "")
	if err != nil {
		return nil // it is a finding once it is read
	}
	return o
}

// identity returns the uid and the generation of an object that is being deleted. ok is false unless its kind is
// collected.
func identity(raw []byte) (uid string, generation int64, ok bool) {
	obj := decode(raw)
	if obj == nil {
		return "", 0, false
	}
	gk, _, _, err := collector.Identity(obj)
	if err != nil || !gk.Collected() {
		return "", 0, false
	}
	meta, _ := obj["metadata"].(map[string]any)
	uid, _ = meta["uid"].(string)
	generation, _ = meta["generation"].(int64)
	return uid, generation, uid != ""
}

// decode reads an object with the numbers that a watch gives.
func decode(raw []byte) map[string]any {
	var obj map[string]any
	if len(raw) == 0 || kubejson.Unmarshal(raw, &obj) != nil {
		return nil
	}
	return obj
}

// share sends a note to the cluster's other collectors, within the rate limits, and waits for at most shareLimit.
func (h *handler) share(ctx context.Context, namespace string, n Note) {
	if h.Share == nil {
		return
	}
	if now := h.Now(); !h.perNamespace.Allow(namespace, now) || !h.inAll.AllowN(now, 1) {
		h.Metrics.unshared(h.Normaliser.Cluster)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, shareLimit)
	defer cancel()
	err := h.Share(ctx, n)
	if err != nil {
		h.Metrics.unshared(h.Normaliser.Cluster)
	}
	switch wasAlone := h.alone.Swap(err != nil); {
	case err != nil && !wasAlone:
		h.Logger.WarnContext(ctx, "cannot send notes about who requested changes to the cluster's other collectors",
			slog.String("cluster", string(h.Normaliser.Cluster)), slog.Any("error", err))
	case err == nil && wasAlone:
		h.Logger.InfoContext(ctx, "notes about who requested changes reach the cluster's other collectors again",
			slog.String("cluster", string(h.Normaliser.Cluster)))
	}
}
