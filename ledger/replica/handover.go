package replica

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"

	"github.com/chancery-dev/chancery/internal/disk"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// Primary is the replica that carries the ledger over a change of the members (ADR 11). While there
// is one, only it leads, and no record is acknowledged without it. The zero value means that there
// is none.
type Primary struct {
	Name string `json:"name"`
	// Handover identifies the request that made it the primary. It is empty for a replica that has
	// always been alone.
	Handover string `json:"handover,omitempty"`
	// Complete means that it has every acknowledged record, and may run alone. Only the primary
	// itself sets it.
	Complete bool `json:"complete,omitempty"`
}

// accepted returns what the other replicas report once they have accepted p.
func (p Primary) accepted() Primary { return Primary{Name: p.Name, Handover: p.Handover} }

// membership is what a replica records beside its ledger.
type membership struct {
	Members []string `json:"members"`
	Primary Primary  `json:"primary,omitzero"`
}

func (r *Replica) membershipPath() string { return r.cfg.Store.Path() + ".members" }

// loadMembership compares the configured members with those of the last start.
func (r *Replica) loadMembership() error {
	var last membership
	b, err := os.ReadFile(r.membershipPath())
	if err == nil {
		err = json.Unmarshal(b, &last)
	}
	alone := len(r.cfg.Members) == 1
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case missing && alone && !r.cfg.Shared:
		return nil
	case err != nil && !missing:
		return fmt.Errorf("%s: %w; remove the file if the replicas are the same as before", r.membershipPath(), err)
	case len(r.cfg.Members) < len(last.Members) && !last.Primary.Complete:
		return fmt.Errorf("this ledger is one of the replicas %q and may lack records that the others acknowledged; start all of them again and run: chancery hub handover %s. If the others are lost, remove %s",
			last.Members, r.cfg.Name, r.membershipPath())
	case alone, last.Primary.Complete && !r.joining:
		r.primary = Primary{Name: r.cfg.Name, Handover: last.Primary.Handover, Complete: true}
		r.growing = !alone
	case last.Primary.Name != r.cfg.Name && slices.Contains(r.cfg.Members, last.Primary.Name):
		r.primary = last.Primary.accepted()
	}
	if r.primary == last.Primary && slices.Equal(r.cfg.Members, last.Members) {
		return nil // the disk may be full
	}
	return r.saveMembership(r.primary)
}

func (r *Replica) saveMembership(p Primary) error {
	b, err := json.Marshal(membership{Members: r.cfg.Members, Primary: p})
	if err != nil {
		return err
	}
	return disk.Replace(r.membershipPath(), b)
}

// updatePrimary replaces the primary with the result of next. It writes the change to disk before any report
// has it. next is called with mu held.
func (r *Replica) updatePrimary(next func() Primary) error {
	r.primaryMu.Lock()
	defer r.primaryMu.Unlock()
	r.mu.Lock()
	old, p := r.primary, next()
	r.mu.Unlock()
	if p == old {
		return nil
	}
	if err := r.saveMembership(p); err != nil {
		return fmt.Errorf("record the primary replica: %w", err)
	}
	r.log.Info("the primary replica changed", slog.String("primary", p.Name), slog.Bool("complete", p.Complete))
	r.change(func() { r.primary = p })
	r.wake()
	return nil
}

// Handover makes this replica the primary, so that the others can be removed. It returns when all
// of them have agreed and this one has their records. If ctx ends first, nothing is changed. The
// replicas are equals again after the primary is restarted with other members beside it.
func (r *Replica) Handover(ctx context.Context) error {
	if len(r.cfg.Members) == 1 {
		return nil
	}
	err := r.updatePrimary(func() Primary {
		r.growing = false
		if r.primary.Name != "" {
			return r.primary
		}
		return Primary{Name: r.cfg.Name, Handover: rand.Text()}
	})
	for err == nil {
		r.mu.Lock()
		p, changed, waiting := r.primary, r.changed, r.without(r.handedOver)
		r.mu.Unlock()
		switch {
		case p.Complete:
			return nil
		case p.Name == "":
			return errors.New("another request canceled the handover; try again")
		case p.Name != r.cfg.Name:
			return fmt.Errorf("the ledger was handed over to %s; restart that replica to undo it", p.Name)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			err = fmt.Errorf("replicas %q have not handed over their records; all replicas must be running, see chancery status", waiting)
		}
	}
	return errors.Join(err, r.updatePrimary(func() Primary {
		if r.primary.Name == r.cfg.Name && !r.primary.Complete {
			return Primary{}
		}
		return r.primary
	}))
}

// without returns the other members that have no report for which ok holds. The caller holds mu.
func (r *Replica) without(ok func(Report) bool) []string {
	return slices.DeleteFunc(slices.Clone(r.cfg.Members), func(name string) bool {
		rep, heard := r.reports[name]
		return name == r.cfg.Name || heard && ok(rep)
	})
}

// agrees reports whether a replica has accepted the primary of this one. The caller holds mu.
func (r *Replica) agrees(rep Report) bool { return rep.Primary == r.primary.accepted() }

// handedOver reports whether a replica agrees and has no record that this one lacks. The caller
// holds mu.
func (r *Replica) handedOver(rep Report) bool {
	root, ok := r.reports[r.cfg.Name].At(rep.Size)
	return r.agrees(rep) && ok && root == rep.Root
}

// nextPrimary returns the primary that follows from the reports. The caller holds mu.
func (x *exchange) nextPrimary() Primary {
	p := x.primary
	if p.Name == x.cfg.Name {
		return x.nextAsPrimary()
	}
	empty := x.joining || x.cfg.Store.Size() == 0
	if h, ok := x.heard[p.Name]; ok { // the primary's own report decides
		switch {
		case h.Primary.Name != p.Name:
			return Primary{}
		case h.Primary.Complete && !empty:
			return p // if it reports another handover, it has lost the ledger that was handed to it
		}
		return h.Primary.accepted()
	}
	if p.Name != "" {
		return p
	}
	for name, h := range x.heard {
		if h.Primary.Name == "" || h.Primary.Name == x.cfg.Name {
			continue
		}
		fromPrimary := h.Primary.Name == name
		_, primaryReports := x.heard[h.Primary.Name]
		asksForHandover := fromPrimary && !h.Primary.Complete
		// A replica without records accepts any primary. It believes a third replica only while the primary is silent.
		credible := fromPrimary || !primaryReports
		if asksForHandover || empty && credible {
			return h.Primary.accepted()
		}
	}
	return p
}

// nextAsPrimary is nextPrimary for the replica that is the primary. The caller holds mu.
func (x *exchange) nextAsPrimary() Primary {
	p := x.primary
	hasLedger := func(rep Report) bool { return rep.Begun == x.stream && !rep.Joining }
	switch {
	case !p.Complete:
		p.Complete = len(x.without(x.handedOver)) == 0
	case x.growing && x.begun && len(x.without(hasLedger)) == 0:
		return Primary{}
	}
	return p
}

// voters returns the members whose ledgers determine where a stream begins. The caller holds mu.
func (r *Replica) voters() []string {
	if r.primary.Complete {
		return []string{r.cfg.Name}
	}
	return r.cfg.Members
}

// dropStream deletes the stream before a primary with new members reads it. The stream may date from before
// the primary ran alone, and it has no acknowledged record that the primary lacks. dropStream waits for all
// members, because any of them may have a ledger that the primary does not know of.
func (r *Replica) dropStream(ctx context.Context) error {
	for {
		r.mu.Lock()
		changed, missing := r.changed, r.without(r.agrees)
		for _, name := range missing {
			if rep := r.reports[name]; rep.Size > 0 && !rep.Joining {
				r.mu.Unlock()
				return fmt.Errorf("replica %s ran alone, and %s has a ledger that it did not hand over; empty the data directory of the one that is out of date", r.cfg.Name, name)
			}
		}
		r.mu.Unlock()
		if len(missing) == 0 && r.Leading() {
			err := natsbus.DeleteStream(ctx, r.cfg.Conn)
			if err == nil || !sleep(ctx, r.cfg.Every) {
				return ctx.Err()
			}
			r.log.WarnContext(ctx, "the stream of the former replicas has not been deleted yet", slog.Any("err", err))
			continue
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}
