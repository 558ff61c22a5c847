package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/console/show"
	"github.com/chancery-dev/chancery/federation/history"
	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
)

// compactCommand writes a ledger anew.
func compactCommand() *cobra.Command {
	var into, before string
	var shred []string
	var yes bool
	cmd := &cobra.Command{
		Use: "compact --data DIR [--into FILE]", Short: "Write the ledger anew, without free space or without old payloads",
		Long: `Write the ledger of a data directory that nobody holds to a new file, verify it,
and put it in place of the old one.

With --into FILE the old one stays and the new one is FILE.

--drop-before leaves out the payloads of versions of objects that a later one had
replaced before a time, an age or an event. What stays is what the hub starts from,
what holds serve, and all that revisions with labels were made of: state
checkpoints of what is needed of the time before are made in DIR/checkpoints first,
and belong to the ledger then. What was left out cannot be looked at or replayed,
and is gone for good: it is asked for on a terminal, and scripts say --yes.

--shred leaves out all that the ledger holds of an object, only with --into: a hub
starts on such a ledger where it has a checkpoint of after the last of it, and
checkpoints of before hold the object still.

Every record keeps its hash: the root, the checkpoints and all proofs stay as they
are, and chancery verify tells a payload that was left out from one that was
changed.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			data, err := g.needData("compact")
			if err != nil {
				return err
			}
			if before != "" && into == "" && !yes && !isTerminal(os.Stdin) {
				return usageError("there is no terminal to ask on: say --yes if old payloads may go for good, or keep the old file with --into FILE")
			}
			if into == "" && len(shred) > 0 {
				return usageError("--shred needs --into FILE: the state checkpoints of the data directory hold the object still")
			}
			c := boltstore.Compaction{}
			for _, name := range shred {
				k, err := ledger.ParseObjectKey(name)
				if err != nil {
					return usageError(fmt.Sprintf("--shred: %v", err))
				}
				c.Shred = append(c.Shred, k)
			}
			s, err := holdStored(data)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, s.close()) }()
			if s.key == nil {
				return fmt.Errorf("%s has only the public key; compact needs the folder pki of the install", data)
			}
			for _, k := range c.Shred {
				if found, err := s.store.Object(k, 1); err != nil {
					return err
				} else if len(found) == 0 {
					return fmt.Errorf("--shred: nothing is recorded of %s; chancery history --offline --data %s -o wide lists what is", k, data)
				}
			}
			if before != "" {
				if c.Before, err = s.positionOf(data, before); err != nil {
					return err
				}
				if err := s.retain(data, &c); err != nil {
					return err
				}
				if into == "" && !yes {
					if err := askToDrop(cmd, s.store, c); err != nil {
						return err
					}
				}
			}
			done, err := compact(cmd, s.store, into, c)
			if err != nil {
				return err
			}
			if g.show.Format == show.JSON {
				e := json.NewEncoder(cmd.OutOrStdout())
				e.SetIndent("", "  ")
				return e.Encode(done)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "Compacted %d events: %d bytes, before %d; payloads left out: %d\nroot: %s\n",
				done.Size, done.BytesAfter, done.BytesBefore, done.Dropped, done.Root)
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&into, "into", "", "new file, instead of the ledger's place")
	f.StringVar(&before, "drop-before", "", "leave out payloads that were replaced before this: a time (RFC 3339), an age (90d) or an event's position")
	f.BoolVar(&yes, "yes", false, "do not ask")
	f.StringSliceVar(&shred, "shred", nil, "leave out all payloads of the object CLUSTER:KIND.GROUP/NAMESPACE/NAME; repeat it for more")
	return cmd
}

// compact writes the ledger anew into a file or, without one, into its own
// place.
func compact(cmd *cobra.Command, s *boltstore.Store, into string, c boltstore.Compaction) (boltstore.Compacted, error) {
	if into != "" {
		return s.Compact(cmd.Context(), into, c)
	}
	place, err := filepath.EvalSymlinks(s.Path())
	if err != nil {
		return boltstore.Compacted{}, err
	}
	dense := place + ".compacted"
	if err := os.RemoveAll(dense); err != nil { // of a compaction that did not end
		return boltstore.Compacted{}, err
	}
	done, err := s.Compact(cmd.Context(), dense, c)
	if err != nil {
		return done, err
	}
	// The file that is open is the old one until it is closed; nobody writes it.
	if err := os.Rename(dense, place); err != nil {
		return done, err
	}
	d, err := os.Open(filepath.Dir(place))
	if err != nil {
		return done, err
	}
	return done, errors.Join(d.Sync(), d.Close())
}

// retain has what must stay kept by a compaction, and makes the checkpoints that
// stand for what goes.
func (s *stored) retain(data string, c *boltstore.Compaction) error {
	checkpoints, err := s.archive(data)
	if err != nil {
		return err
	}
	need, err := checkpoints.Retain(c.Before)
	if err != nil {
		return fmt.Errorf("what must stay of the ledger: %w", err)
	}
	c.Before, c.Keep = need.Before, need.Payloads
	return nil
}

// askToDrop says what goes for good, and asks whether it may.
func askToDrop(cmd *cobra.Command, s *boltstore.Store, c boltstore.Compaction) error {
	n, err := s.Leaving(c)
	if n == 0 || err != nil {
		return err
	}
	var last ledger.Event
	if err := ledger.EachHeader(s, c.Before-1, c.Before-1, func(_ ledger.Entry, e ledger.Event) error { last = e; return nil }); err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "The contents of %d versions of objects go for good: of those that another had replaced by event %d of %s UTC.\n",
		n, c.Before-1, last.Time.UTC().Format(time.DateTime))
	return (&asker{cmd: cmd}).agreed("Proceed?")
}

// positionOf reads a position below which payloads may go: an event's position, or that
// up to which all was recorded before a time.
func (s *stored) positionOf(data, text string) (ledger.Position, error) {
	if n, err := strconv.ParseUint(text, 10, 63); err == nil {
		if size := s.store.Size(); ledger.Position(n) > size {
			return 0, usageError(fmt.Sprintf("--drop-before %d: the ledger has %d events", n, size))
		}
		return ledger.Position(n), nil
	}
	now := time.Now()
	t, err := parseTime(text, now)
	if err != nil {
		return 0, usageError("--drop-before " + err.Error() + ", or an event's position")
	}
	if t.After(now) {
		return 0, usageError(fmt.Sprintf("--drop-before %s: that is to come", text))
	}
	checkpoints, err := s.archive(data)
	if err != nil {
		return 0, err
	}
	state, err := history.Decisions(s.store, "", s.store.Size(), checkpoints.Base)
	if err != nil {
		return 0, err
	}
	pos, err := hub.RecordedBefore(s.store, state.Revisions(), t)
	return pos + 1, err
}
