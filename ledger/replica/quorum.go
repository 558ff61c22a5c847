package replica

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
)

// Reports has the newest report of each replica, by the replica's name.
type Reports map[string]Report

// Majority returns the number of replicas that are a majority of n.
func Majority(n int) int { return n/2 + 1 }

// Quorum returns the largest size at which a majority of the members report the same root. A member
// without a report agrees with nobody. ok is false if there is no such size, not even 0.
func Quorum(members []string, reports Reports) (best Mark, ok bool) {
	counts := map[Mark]int{}
	for _, name := range members {
		r, reported := reports[name]
		if !reported {
			continue
		}
		seen := map[Mark]bool{}
		for _, m := range r.all() {
			if !seen[m] {
				seen[m] = true
				counts[m]++
			}
		}
	}
	for m, n := range counts {
		if n >= Majority(len(members)) && (!ok || m.Size > best.Size) {
			best, ok = m, true
		}
	}
	return best, ok
}

// Acknowledged returns how many records of a replica's ledger are acknowledged: the largest size at
// which a majority of the members, including that replica, has the same root. If the replica's
// ledger diverges from the majority's, the result does not go beyond the point where they diverge.
//
// A replica has no vote until the incarnation that it reads has begun in its ledger. Base may have counted
// it already, and the records that it has fetched from a peer since may lie beyond that base. A single
// member has no peer, and always votes.
func Acknowledged(members []string, self string, reports Reports) ledger.Position {
	own := reports[self]
	agreeing := Reports{}
	for name, r := range reports {
		if len(members) > 1 && r.Stream != r.Begun {
			continue
		}
		kept := Report{Replica: name}
		for _, m := range r.all() {
			if own.has(m) {
				kept.Marks = append(kept.Marks, m)
			}
		}
		if len(kept.Marks) > 0 {
			kept.Mark = kept.Marks[0]
			agreeing[name] = kept
		}
	}
	m, _ := Quorum(members, agreeing)
	return m.Size
}

// Divergence is a size at which two replicas have different roots. One of them has records that do
// not belong to the install.
type Divergence struct {
	Size ledger.Position
	A, B string // A < B
	// RootA and RootB are their roots at that size.
	RootA, RootB ledger.Digest
}

// String names both sides.
func (d Divergence) String() string {
	return fmt.Sprintf("at size %d replica %s has root %s and replica %s has root %s", d.Size, d.A, d.RootA.Short(), d.B, d.RootB.Short())
}

// Diverged returns, for each pair of replicas that report different roots, the smallest size at
// which they do. The result is sorted by name.
func Diverged(reports Reports) []Divergence {
	var out []Divergence
	names := slices.Sorted(maps.Keys(reports))
	for i, a := range names {
		for _, b := range names[i+1:] {
			marks := reports[a].all()
			slices.SortFunc(marks, func(x, y Mark) int { return cmp.Compare(x.Size, y.Size) })
			for _, m := range marks {
				if root, ok := reports[b].At(m.Size); ok && root != m.Root {
					out = append(out, Divergence{Size: m.Size, A: a, B: b, RootA: m.Root, RootB: root})
					break
				}
			}
		}
	}
	return out
}

// outvoted returns a majority of the members that agrees on a root where self has another, or nil if
// there is none. A member without a report has no vote.
func outvoted(members []string, self string, reports Reports) (majority []string) {
	own := reports[self]
	voters := map[Mark][]string{}
	for _, name := range members {
		r, reported := reports[name]
		if !reported || name == self {
			continue
		}
		seen := map[Mark]bool{}
		for _, m := range r.all() {
			if own.contradicts(m) && !seen[m] {
				seen[m] = true
				voters[m] = append(voters[m], name)
			}
		}
	}
	var at Mark
	for m, names := range voters {
		if len(names) >= Majority(len(members)) && (majority == nil || m.Size > at.Size) {
			at, majority = m, names
		}
	}
	return majority
}

// Base returns the size at which an incarnation of the stream may begin, and the root there. No
// acknowledged record is beyond it. With all members present it is the largest size that a majority
// has.
//
// A member may have had any record, together with others, if it cannot be asked, if it has not seen
// the incarnation and so may still append, or if it lost its ledger. Each such member raises the
// base to the next larger known size. missing names these members.
//
// The root is the one that most members agree with, including members with shorter ledgers, because
// a majority has everything that is acknowledged. ok is false if a majority is unknown, or if the
// ledgers have diverged and either a member is unknown, which could settle the question, or no
// majority agrees with one root.
func Base(members []string, reports Reports, incarnation string) (base Mark, missing []string, ok bool) {
	var known []Report
	for _, name := range members {
		r, reported := reports[name]
		if !reported || r.Joining || r.Stream != incarnation {
			missing = append(missing, name)
			continue
		}
		known = append(known, r)
	}
	need := Majority(len(members)) - len(missing)
	diverged := anyDiverged(known)
	if need < 1 || diverged && len(missing) > 0 {
		return Mark{}, missing, false
	}
	slices.SortFunc(known, func(a, b Report) int { return cmp.Compare(b.Size, a.Size) })
	size := known[need-1].Size
	votes := map[ledger.Digest]int{}
	for _, r := range known {
		if root, has := r.At(size); has {
			votes[root] = 0
		}
	}
	for root := range votes {
		for _, r := range known {
			if slices.ContainsFunc(known, func(o Report) bool { return r.supports(o, Mark{Size: size, Root: root}) }) {
				votes[root]++
			}
		}
	}
	most := slices.MaxFunc(slices.Collect(maps.Keys(votes)), func(a, b ledger.Digest) int {
		return cmp.Or(cmp.Compare(votes[a], votes[b]), bytes.Compare(a[:], b[:]))
	})
	return Mark{Size: size, Root: most}, missing, !diverged || votes[most] >= Majority(len(members))
}

// settled reports whether each report has its root at every smaller size at which another ledger ends. Only
// then is every divergence visible.
func (r Reports) settled() bool {
	for _, a := range r {
		for _, b := range r {
			if !a.answers(b) {
				return false
			}
		}
	}
	return true
}

// anyDiverged reports whether two of the replicas have different roots at the same size.
func anyDiverged(known []Report) bool {
	for i, a := range known {
		for _, b := range known[i+1:] {
			if slices.ContainsFunc(a.all(), b.contradicts) {
				return true
			}
		}
	}
	return false
}

// contradicts reports whether the report has another root at the mark's size.
func (r Report) contradicts(m Mark) bool {
	root, ok := r.At(m.Size)
	return ok && root != m.Root
}

// has reports whether the report has the mark's root at the mark's size.
func (r Report) has(m Mark) bool {
	root, ok := r.At(m.Size)
	return ok && root == m.Root
}

// supports reports whether a ledger has the mark, or is a prefix of the other ledger, which has it.
func (r Report) supports(other Report, m Mark) bool {
	if r.Size >= m.Size {
		return r.has(m)
	}
	return other.has(m) && other.has(r.Mark)
}

// joinGoal returns the size at which a replica with a new ledger is sure to have all records that it ever
// acknowledged. That is the largest size among enough other members that every majority includes one of them.
// ok is false while too few of them have reported.
func joinGoal(members []string, self string, reports Reports) (goal ledger.Position, ok bool) {
	heard := 0
	for _, name := range members {
		if r, reported := reports[name]; reported && name != self {
			heard++
			goal = max(goal, r.Size)
		}
	}
	return goal, heard >= len(members)-Majority(len(members))+1 || len(members) == 1
}
