package hub

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

const (
	// progressPeriod is how often control messages are repeated, because they may be lost.
	progressPeriod = 2 * time.Second
	// A collector whose list does not agree with the ledger is asked to report everything after
	// firstRetry, and then after twice as long each time, up to lastRetry.
	firstRetry = 2 * time.Second
	lastRetry  = 5 * time.Minute
	// admitLimit bounds the wait for the collectors' keys to be recorded.
	admitLimit = time.Minute
)

// Collectors sends control messages to the collectors of an install: how far their events are
// acknowledged, and which events to publish again.
type Collectors struct {
	Ledger *boltstore.Store
	// Clusters are the clusters in the hub's configuration. Others join later.
	Clusters []ledger.ClusterAddedData
	// Send sends a control message, which may be lost.
	Send   func(ledger.ClusterName, natsbus.Control) error
	Logger *slog.Logger

	mu       sync.Mutex                          // also keeps the messages about progress in order
	reported map[ledger.ClusterName]natsbus.Trim // guarded by mu; a zero Trim stands for the first Claim
}

// Progress returns how far events are acknowledged, and whether this replica should report that to the
// collectors. replica.Replica implements it.
type Progress interface {
	Leading() bool
	Trims() map[ledger.ClusterName]natsbus.Trim
	// Changed returns a channel that is closed when either may have changed.
	Changed() <-chan struct{}
}

func (c *Collectors) send(cluster ledger.ClusterName, m natsbus.Control) {
	if err := c.Send(cluster, m); err != nil {
		c.Logger.Debug("cannot send a control message; it will be repeated", slog.String("cluster", string(cluster)), slog.Any("err", err))
	}
}

// Resend asks a collector to publish its events again, beginning with the next one that the ledger
// would append. It is used as natsbus.FollowerOptions.OnGap.
func (c *Collectors) Resend(cluster ledger.ClusterName, epoch, n uint64) {
	if cluster == ledger.InstallScope {
		return // the hub publishes its own decisions again
	}
	if n == 0 {
		c.send(cluster, natsbus.Control{Claim: &natsbus.Claim{Epoch: epoch}})
		return
	}
	p, _ := c.Ledger.Admission().Progress(cluster)
	c.send(cluster, natsbus.Control{Resend: &natsbus.Resend{Epoch: epoch, Instance: p.Instance, N: n}})
}

// Admitted waits until the ledger admits the events of every cluster. A collector that lost its disk
// has a new key, which must be recorded first.
func (c *Collectors) Admitted(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, admitLimit)
	defer cancel()
	for {
		updated := c.Ledger.Updated()
		admission := c.Ledger.Admission()
		unrecorded := func(s ledger.ClusterAddedData) bool { return !s.Key.Equal(admission.Key(s.Cluster)) }
		if !slices.ContainsFunc(c.Clusters, unrecorded) {
			return nil
		}
		select {
		case <-updated:
		case <-limited.Done():
			if ctx.Err() != nil {
				return nil
			}
			return errors.New("the clusters are not recorded after a minute: the stream does not accept decisions; see the warnings above")
		}
	}
}

// Report sends each collector the number of its last acknowledged event, until ctx ends. It does so on every
// change, and again every progressPeriod.
func (c *Collectors) Report(ctx context.Context, p Progress) {
	tick := time.NewTicker(progressPeriod)
	defer tick.Stop()
	for repeat := false; ; {
		changed, updated := p.Changed(), c.Ledger.Updated()
		c.report(c.progress(p), repeat)
		repeat = false
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-updated:
		case <-tick.C:
			repeat = true
		}
	}
}

// progress returns what to report to each cluster, which is nothing unless this replica leads.
func (c *Collectors) progress(p Progress) map[ledger.ClusterName]natsbus.Trim {
	if !p.Leading() {
		return nil
	}
	trims := maps.Collect(maps.All(p.Trims()))
	maps.DeleteFunc(trims, func(_ ledger.ClusterName, t natsbus.Trim) bool { return t.Epoch == 0 })
	admission := c.Ledger.Admission()
	for _, cluster := range admission.Clusters() {
		if recorded, _ := admission.Progress(cluster); recorded.Epoch == 0 {
			trims[cluster] = natsbus.Trim{}
		}
	}
	return trims
}

func (c *Collectors) report(trims map[ledger.ClusterName]natsbus.Trim, repeat bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for cluster, t := range trims {
		if last, ok := c.reported[cluster]; repeat || !ok || last != t {
			c.sendProgress(cluster, t)
		}
	}
	c.reported = trims
}

// Repeat sends a collector its last report again. A collector that starts needs one to learn its epoch.
func (c *Collectors) Repeat(cluster ledger.ClusterName) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t, ok := c.reported[cluster]; ok {
		c.sendProgress(cluster, t)
	}
}

func (c *Collectors) sendProgress(cluster ledger.ClusterName, t natsbus.Trim) {
	if t.Epoch == 0 {
		c.send(cluster, natsbus.Control{Claim: &natsbus.Claim{Epoch: 1}})
		return
	}
	c.send(cluster, natsbus.Control{Trim: &t})
}

// Reconcile asks collectors to begin a new epoch and report all their objects, until ctx ends. It asks those
// whose list does not match the ledger: collectors report only changes, and a ledger that was set back may
// have lost some. After a loss of records it also asks those whose list a fleet waits for, because a
// collector that lost no event does not notice the loss.
func (c *Collectors) Reconcile(ctx context.Context, h *Hub) {
	type retry struct {
		next time.Time
		wait time.Duration
	}
	asked := map[ledger.ClusterName]retry{}
	for now := range ticks(ctx, time.Second) {
		wrong := map[ledger.ClusterName]uint64{} // the epoch of each cluster that has to list again
		if err := h.Inspect(ctx, func(i Inside) {
			for i := range i.Each() {
				for _, s := range i.Objects.Clusters() {
					lost := i.Fleet.Lost
					awaited := lost != nil && lost.Open && s.Synced <= lost.After
					needsList := s.Problem != "" || awaited
					if needsList && !s.Syncing && i.Deciding {
						wrong[s.Cluster] = s.Epoch
					}
				}
			}
		}); err != nil {
			continue // ctx has ended, or the next tick tries again
		}
		for cluster, epoch := range wrong {
			r := asked[cluster]
			if now.Before(r.next) {
				continue
			}
			r.wait = min(max(2*r.wait, firstRetry), lastRetry)
			r.next = now.Add(r.wait)
			asked[cluster] = r
			c.Logger.WarnContext(ctx, "a cluster's list does not match the ledger; asking its collector to send all objects",
				slog.String("cluster", string(cluster)), slog.Uint64("epoch", epoch))
			c.send(cluster, natsbus.Control{Claim: &natsbus.Claim{Epoch: epoch + 1}})
		}
		for cluster, r := range asked {
			if _, still := wrong[cluster]; !still && now.Sub(r.next) > lastRetry {
				delete(asked, cluster)
			}
		}
	}
}

// collectorSilence is the time without a heartbeat after which a cluster counts as silent. Another
// collector takes over within half of it.
const collectorSilence = 35 * time.Second

// heartbeats has the time of the last heartbeat from each cluster's collector.
type heartbeats struct {
	since time.Time
	last  sync.Map // time.Time by ledger.ClusterName; NATS accepts only clusters with a certificate
}

// Listen records the heartbeats of collectors, and calls heard for each, until ctx ends.
func (h *Hub) Listen(ctx context.Context, conn *natsbus.Conn, heard func(ledger.ClusterName)) error {
	b := &heartbeats{since: h.cfg.Now()}
	sub, err := natsbus.SubscribeHeartbeats(conn, func(c ledger.ClusterName) {
		b.last.Store(c, h.cfg.Now())
		heard(c)
	})
	if err != nil {
		return err
	}
	h.heartbeats.Store(b)
	<-ctx.Done()
	_ = sub.Unsubscribe() // the connection ends with the process
	return nil
}

// Silent returns when a cluster's collectors went silent, or zero if one is active or the hub is not listening.
func (i Inside) Silent(cluster ledger.ClusterName) time.Time {
	if i.heartbeats == nil {
		return time.Time{}
	}
	since := i.heartbeats.since
	if last, ok := i.heartbeats.last.Load(cluster); ok {
		since = last.(time.Time)
	}
	if i.Now.Sub(since) < collectorSilence {
		return time.Time{}
	}
	return since
}
