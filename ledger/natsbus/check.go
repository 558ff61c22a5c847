package natsbus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/mod/semver"

	"github.com/chancery-dev/chancery/ledger"
)

// The minimum versions of nats-server. Atomic batches need batchVersion. Versions before minVersion
// are not known to keep acknowledged messages after a power failure.
const (
	minVersion   = "2.15.2"
	batchVersion = "2.12.0"
)

// maxHeaderBytes is what an event's message has besides the event.
const maxHeaderBytes = 4 << 10

// streamsNeeded is how many streams an install has: the events and the lease.
const streamsNeeded = 2

// ErrServer means that the NATS server is not configured as Chancery needs it.
var ErrServer = errors.New("nats-server is not set up for chancery")

// Facts describes a server.
type Facts struct {
	Server, Version, Cluster string // names; Cluster is "" for a single server
	// Unverified lists important settings that a client cannot see.
	Unverified []string
}

// CheckServer checks whether the connected server can hold the stream: its version, JetStream in
// the account, the account's limits, and the maximum message size. Only the hub may call it. The
// error is an ErrServer that says what to change, or says that the server does not answer. The
// other servers of a cluster are checked only when the connection moves to them.
func CheckServer(ctx context.Context, conn *Conn, o StreamOptions) (Facts, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	facts := Facts{Server: conn.ConnectedServerName(), Version: conn.ConnectedServerVersion(), Cluster: conn.ConnectedClusterName()}
	if facts.Version == "" {
		return facts, fmt.Errorf("%w: no server is connected", ErrUnavailable)
	}
	if err := checkVersion(facts.Version); err != nil {
		return facts, fmt.Errorf("%s: %w", facts.Server, err)
	}
	if most, need := conn.MaxPayload(), int64(ledger.MaxEventBytes+maxHeaderBytes); most < need {
		return facts, fmt.Errorf("%w: %s: max_payload is %d, and an event needs up to %d; set max_payload: 1MB, the default", ErrServer, facts.Server, most, need)
	}
	js, err := jetstream.New(conn.Conn)
	if err != nil {
		return facts, err
	}
	const question = "$JS.API.INFO"
	ctx, done := conn.watchRefusal(ctx, question)
	defer done()
	info, err := js.AccountInfo(ctx)
	switch {
	case errors.Is(context.Cause(ctx), ErrRefused):
		return facts, fmt.Errorf("%w: %s: this user may not ask for %s; the user must be a hub's: it needs every subject of its account", ErrServer, facts.Server, question)
	case errors.Is(err, jetstream.ErrJetStreamNotEnabled), errors.Is(err, nats.ErrNoResponders):
		return facts, fmt.Errorf("%w: %s: JetStream is off; add a jetstream block to its configuration", ErrServer, facts.Server)
	case errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount):
		return facts, fmt.Errorf("%w: %s: JetStream is off in the account; add jetstream: enabled to it", ErrServer, facts.Server)
	case err != nil:
		return facts, fmt.Errorf("%w: %s does not report its limits: %w; a cluster without a majority has no leader", ErrUnavailable, facts.Server, err)
	}
	if err := checkLimits(info, o.config()); err != nil {
		return facts, fmt.Errorf("%w: %s: %w", ErrServer, facts.Server, err)
	}
	if conn.embedded {
		return facts, nil // its settings are ours
	}
	strict, err := strictJSON(ctx, conn)
	switch {
	case err != nil:
		return facts, fmt.Errorf("%w: %s does not report whether it accepts malformed requests: %w", ErrUnavailable, facts.Server, err)
	case !strict:
		return facts, fmt.Errorf("%w: %s: %s", ErrServer, facts.Server, notStrict)
	}
	facts.Unverified = []string{"jetstream.sync_interval: always"}
	return facts, nil
}

// notStrict says what is wrong with a server that is not strict.
const notStrict = "JetStream accepts requests with unknown fields; remove strict: false from its jetstream block"

// strictJSON reports whether JetStream refuses requests with fields that it does
// not know. Anybody who may ask something can have the answer sent to any
// subject; a server that is not strict takes such an answer on a subject of its
// own for a request, to purge the stream say. A cluster's leader answers; of the
// other servers CheckMonitor tells.
func strictJSON(ctx context.Context, conn *Conn) (bool, error) {
	reply, err := conn.RequestWithContext(ctx, "$JS.API.STREAM.NAMES", []byte(`{"chancery_looks_whether_json_is_strict":true}`))
	if err != nil {
		return false, err
	}
	var answer struct {
		Error *jetstream.APIError `json:"error"`
	}
	if err := json.Unmarshal(reply.Data, &answer); err != nil {
		return false, err
	}
	switch e := answer.Error; {
	case e == nil:
		return false, nil
	case int(e.ErrorCode) == codeInvalidJSON:
		return true, nil
	default:
		return false, e
	}
}

// checkVersion refuses a server that is too old.
func checkVersion(version string) error {
	v := "v" + strings.TrimPrefix(version, "v")
	switch {
	case !semver.IsValid(v):
		return fmt.Errorf("%w: its version %q cannot be read", ErrServer, version)
	case semver.Compare(v, "v"+batchVersion) < 0:
		return fmt.Errorf("%w: its version is %s, and atomic batches need %s; upgrade it to %s or later", ErrServer, version, batchVersion, minVersion)
	case semver.Compare(v, "v"+minVersion) < 0:
		return fmt.Errorf("%w: its version is %s; only %s and later are known to keep acknowledged messages after a power failure; upgrade it", ErrServer, version, minVersion)
	}
	return nil
}

// checkLimits says which limit of the account leaves no room for the stream.
// Limits of -1, and of 0 where accounts have tiers, are none.
func checkLimits(info *jetstream.AccountInfo, want jetstream.StreamConfig) error {
	tier := info.Tier
	if t, ok := info.Tiers[fmt.Sprintf("R%d", want.Replicas)]; ok {
		tier = t
	} else if len(info.Tiers) > 0 {
		return fmt.Errorf("the account may have no stream with %d replicas; give it a tier R%d", want.Replicas, want.Replicas)
	}
	var out []string
	limit := func(name string, have, need int64) {
		if have > 0 && have < need {
			out = append(out, fmt.Sprintf("%s of the account is %d, want %d or more", name, have, need))
		}
	}
	l := tier.Limits
	limit("max_streams", int64(l.MaxStreams), streamsNeeded)
	limit("max_store", l.MaxStore, want.MaxBytes)
	limit("max_stream_bytes", l.StoreMaxStreamBytes, want.MaxBytes)
	if len(out) > 0 {
		return errors.New(strings.Join(out, "; "))
	}
	return nil
}

// logUnverified tells an operator what nobody has looked at.
func logUnverified(log *slog.Logger, f Facts) {
	for _, setting := range f.Unverified {
		log.Info("a client cannot see a nats server setting; check the configuration of each server", slog.String("setting", setting),
			slog.String("server", f.Server), slog.String("version", f.Version), slog.String("nats_cluster", f.Cluster))
	}
}

// maxMonitorBytes bounds what is read of a server's monitoring.
const maxMonitorBytes = 1 << 20

// CheckMonitor checks settings that a client cannot see, through the monitoring endpoint of each
// server (http_port, such as http://host:8222). A server must acknowledge a publish only when it is
// on disk, and must parse requests strictly (strictJSON). The error is an ErrServer that names the
// servers.
//
// Without sync_interval: always, a server acknowledges messages that a power cut within the next
// two minutes destroys. If three servers lose power together, all copies may be lost.
func CheckMonitor(ctx context.Context, client *http.Client, monitors []string) error {
	var errs []error
	for _, m := range monitors {
		if err := checkMonitor(ctx, client, strings.TrimSuffix(m, "/")); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", m, err))
		}
	}
	return errors.Join(errs...)
}

func checkMonitor(ctx context.Context, client *http.Client, base string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/jsz", nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxMonitorBytes))
	if err != nil {
		return err
	}
	var said struct {
		Disabled bool `json:"disabled"`
		Config   struct {
			SyncAlways bool `json:"sync_always"`
			Strict     bool `json:"strict"`
		} `json:"config"`
	}
	if err := json.Unmarshal(b, &said); err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("no monitoring of a nats-server: status %d; name its http_port", resp.StatusCode)
	}
	switch {
	case said.Disabled:
		return fmt.Errorf("%w: JetStream is off; add a jetstream block to its configuration", ErrServer)
	case !said.Config.SyncAlways:
		return fmt.Errorf("%w: it acknowledges what is not on disk; set jetstream { sync_interval: always }", ErrServer)
	case !said.Config.Strict:
		return fmt.Errorf("%w: %s", ErrServer, notStrict)
	}
	return nil
}
