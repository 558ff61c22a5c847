package hub

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsbus"
	"github.com/chancery-dev/chancery/projector"
)

// livePeriod is how often the hub checks that the stream for endpoints exists.
const livePeriod = 10 * time.Second

// KeepLive maintains the stream in which clusters store their endpoints, and answers edges' requests from it,
// until ctx ends. The stream exists only if a fleet has several clusters.
func (e *Edges) KeepLive(ctx context.Context, h *Hub, replicas int) error {
	stop, err := natsbus.AnswerLive(ctx, e.Conn)
	if err != nil {
		return err
	}
	var due time.Time
	for now := range ticks(ctx, time.Second/4) {
		all := h.forEdges.Load()
		needed := all != nil && all.clusters.Settings != nil && len(all.clusters.Settings.Compile.Fleets) > 0
		if !needed || now.Before(due) {
			continue
		}
		due = now.Add(livePeriod)
		if err := natsbus.EnsureLive(ctx, e.Conn, replicas); err != nil && ctx.Err() == nil {
			e.Logger.WarnContext(ctx, "cannot store endpoints; edges that start will wait until other clusters publish them again", slog.Any("err", err))
		}
	}
	return stop()
}

// SendLeft sends the NATS servers the list of clusters that have left, until ctx ends. The servers need it
// because the certificates of these clusters stay valid.
func (h *Hub) SendLeft(ctx context.Context, conn *natsbus.Conn) {
	for range ticks(ctx, progressPeriod) {
		var left []ledger.ClusterName
		var deciding bool
		err := h.Inspect(ctx, func(i Inside) {
			deciding = i.Deciding
			for name, c := range i.State.Clusters {
				if c.Left {
					left = append(left, name)
				}
			}
		})
		if err == nil && deciding {
			_ = natsbus.SendLeft(conn, left) // it is repeated
		}
	}
}

// SendProfiles sends the state of all clusters to the collector of the home cluster, until ctx
// ends.
func (h *Hub) SendProfiles(ctx context.Context, conn *natsbus.Conn) {
	home := h.cfg.Settings.Compile.Home
	if home.Cluster == "" {
		return
	}
	for now := range ticks(ctx, federation.AskPeriod) {
		m := natsbus.Profiles{Namespace: home.Namespace}
		err := h.Inspect(ctx, func(i Inside) { m.Clusters = i.profiles(now) })
		if err != nil || len(m.Clusters) == 0 {
			continue
		}
		if b, err := json.Marshal(m); err == nil {
			_ = conn.Publish(natsbus.ProfilesSubject(home.Cluster), b) // it is repeated
		}
	}
}

// profiles returns the clusters that have not left, if this replica decides.
func (i Inside) profiles(now time.Time) (out []natsbus.Profile) {
	if !i.Deciding {
		return nil
	}
	serving := map[ledger.ClusterName]bool{}
	for i := range i.Each() {
		for name, e := range i.Edges {
			if e.Working(now) {
				serving[projector.ClusterOfEdge(name)] = true
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(i.State.Clusters)) {
		if c := i.State.Clusters[name]; !c.Left {
			out = append(out, natsbus.Profile{
				Cluster: name, Fleet: i.State.FleetOf(name), State: federation.StateOfCluster(c), Joined: !c.Pending, Serving: serving[name],
			})
		}
	}
	return out
}
