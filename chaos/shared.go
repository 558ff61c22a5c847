package chaos

import (
	"maps"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/ledger"
)

// shared is a namespace that all clusters of a fleet have, with a Host and a hostname of its own. Its team commits to one
// repository, which each cluster syncs after a delay.
const shared = "shared"

// everyCluster stands for the cluster in the key of a shared route. Its copies are one route, so the checks do not ask
// from which of them a snapshot has it.
const everyCluster ledger.ClusterName = shared

// sharedSlots lists the files of the repository.
var sharedSlots = []slot{{shared, "host"}, {shared, "secret"}, {shared, anchor}, {shared, "service"}, {shared, "mapping-0"}, {shared, "mapping-1"}}

// asOne returns the key that all copies of a shared object have in the checks. It returns any other key as it is.
func asOne(k ledger.ObjectKey) ledger.ObjectKey {
	if k.Namespace == shared {
		k.Cluster = everyCluster
	}
	return k
}

// copiesOf returns the keys of all copies of an object. One that is not shared is its own only copy.
func (f *fleetModel) copiesOf(k ledger.ObjectKey) (keys []ledger.ObjectKey) {
	if k.Namespace != shared {
		return []ledger.ObjectKey{k}
	}
	for _, s := range f.members {
		k.Cluster = s.cluster
		keys = append(keys, k)
	}
	return keys
}

// teams lists the namespaces of the fleet besides the platform's.
func (f *fleetModel) teams() []string {
	if f.shares {
		return append(slices.Clip(teams), shared)
	}
	return teams
}

// tree is the content of a repository's files at one commit.
type tree map[slot]map[string]any

// repository has the manifests of the shared namespace.
type repository struct {
	f       *fleetModel
	commits []tree
	synced  map[*cluster]int // the index of the commit that each cluster has
}

// newRepository makes the first commit, which all members of the fleet have.
func newRepository(f *fleetModel) *repository {
	first := tree{}
	for _, slot := range sharedSlots {
		first[slot] = f.w.object(everyCluster, slot, true)
	}
	r := &repository{f: f, commits: []tree{first}, synced: map[*cluster]int{}}
	for _, s := range f.members {
		r.sync(s, 0)
	}
	return r
}

// edit makes a commit, and schedules the next.
func (r *repository) edit() {
	w := r.f.w
	if w.calm {
		return
	}
	next := maps.Clone(r.commits[len(r.commits)-1])
	mapping := slot{shared, []string{"mapping-0", "mapping-1"}[w.rng.IntN(2)]}
	switch n := w.rng.IntN(100); {
	case n < 55:
		next[mapping] = w.object(everyCluster, mapping, false)
	case n < 65:
		delete(next, mapping)
	case n < 80:
		next = r.commits[max(0, len(r.commits)-2)] // a revert
	default:
		next[slot{shared, "host"}] = w.object(everyCluster, slot{shared, "host"}, false)
	}
	r.commits = append(r.commits, next)
	for _, s := range r.f.members {
		lag := w.between(0, time.Second)
		if w.rng.IntN(4) == 0 {
			lag = w.between(time.Second, 20*time.Second)
		}
		commit := len(r.commits) - 1
		w.after(lag, "sync "+string(s.cluster), func() { r.sync(s, commit) })
	}
	w.after(w.pace(w.between(100*time.Millisecond, 2*time.Second)), "commit", r.edit)
}

// sync brings a cluster to a commit, unless it has a later one. So a cluster that lags skips some commits.
func (r *repository) sync(s *cluster, commit int) {
	if commit < r.synced[s] {
		return
	}
	r.synced[s] = commit
	for _, slot := range sharedSlots {
		if content := r.commits[commit][slot]; content != nil {
			s.put(slot, content)
		} else {
			delete(s.files, slot)
		}
	}
	for _, other := range r.f.members {
		if r.synced[other] < commit {
			s.w.stats.Lagged++
			s.w.note("%s has commit %d, and %s has %d", s.cluster, commit, other.cluster, r.synced[other])
		}
	}
	s.look(false)
}

// mend is like cluster.mend. Afterwards all clusters have the last commit.
func (r *repository) mend() {
	last := maps.Clone(r.commits[len(r.commits)-1])
	for _, slot := range sharedSlots {
		// No cluster may have synced the commit yet, so the files of clusters do not tell.
		wasExotic := func(commit tree) bool {
			spec, _ := commit[slot]["spec"].(map[string]any)
			return spec["rewrite"] == string(exotic)
		}
		if slices.ContainsFunc(r.commits, wasExotic) {
			last[slot] = r.f.w.object(everyCluster, slot, true)
		}
	}
	r.commits = append(r.commits, last)
	for _, s := range r.f.members {
		r.sync(s, len(r.commits)-1)
	}
}
