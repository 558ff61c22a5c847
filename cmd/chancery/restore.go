package main

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/federation/pki"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/backup"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/replica"
)

// restoreCommand puts a backup back.
func restoreCommand() *cobra.Command {
	var identities []string
	var against, credentials string
	var older bool
	var s3 backup.S3
	cmd := &cobra.Command{
		Use: "restore FILE|s3://BUCKET/KEY|- --data DIR", Short: "Put a backup of the ledger in place, verified",
		Long: `Write the ledger of a backup into a data directory that has none, and that nobody
holds. The whole of it is verified first, every signature with the install's key:
that in the directory's own folder pki, which must be back before, or that in the
credentials of a hub (--credentials DIR). To read the ledger with --offline, it is enough
to put decision.pub, of any part's credentials, into the directory.

--identity FILE holds the age key that opens a sealed backup.
--checkpoint FILE compares the ledger with a signed checkpoint that was kept
elsewhere: an older one than the ledger must be its beginning. After a newer one
something is missing: --older restores what there is, and says how much.

When it is started next, the hub hears for some seconds what edges have seen, begins
a term above that, and gets from the stream, from other replicas and from collectors
what it lacks. What none of them has is lost: chancery status and chancery history
say what, and what edges serve stays until the same is compiled again, or until
chancery resume.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			if g.data == "" {
				return usageError("restore needs --data DIR, where the ledger is put")
			}
			hub, err := hubKey(g.data, credentials)
			if err != nil {
				return err
			}
			by := boltstore.Evidence{}
			if older && against == "" {
				return usageError("--older goes with --checkpoint FILE, which says how much is missing")
			}
			if against != "" {
				signed, err := readCheckpoint(against)
				if err != nil {
					return fmt.Errorf("--checkpoint: %w", err)
				}
				by.Against = []byte(signed)
			}
			with, err := ageIdentities(identities)
			if err != nil {
				return err
			}
			place, err := backup.PlaceOf(args[0], s3)
			if err != nil {
				return usageError(err.Error())
			}
			lock, err := lockData(g.data)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, lock.Close()) }()
			in := io.NopCloser(cmd.InOrStdin())
			if args[0] != "-" {
				if in, err = place.Open(cmd.Context()); err != nil {
					return err
				}
			}
			defer in.Close()
			r, err := backup.NewReader(in, with...)
			if errors.Is(err, backup.ErrSealed) {
				return fmt.Errorf("%w: --identity FILE", err)
			}
			if err != nil {
				return err
			}
			defer r.Close()
			path := ledgerPath(g.data)
			// Before anything is marked: a ledger that is there keeps its marks.
			if err := backup.Free(path); err != nil {
				return err
			}
			if err := errors.Join(markRestored(path), replica.MarkNew(path)); err != nil {
				return err
			}
			verify := verifyWith(hub, by, checkpointsPath(g.data))
			if err := backup.Restore(cmd.Context(), r, path, checkpointsPath(g.data), func(ctx context.Context, path string) (ledger.Position, ledger.Digest, error) {
				size, root, err := verify(ctx, path)
				switch {
				case !errors.Is(err, boltstore.ErrBehind):
					return size, root, err
				case !older:
					return size, root, fmt.Errorf("%w; without a newer backup, --older restores this one", err)
				}
				fmt.Fprintf(cmd.ErrOrStderr(), "Not everything is in this backup: %v\n", err)
				// All but the comparison, which comes last, was in order.
				return verifyWith(hub, boltstore.Evidence{Covered: true}, checkpointsPath(g.data))(ctx, path)
			}); err != nil {
				return errors.Join(err, unmarkRestored(path))
			}
			return showBackup(cmd.OutOrStdout(), g, "Restored", place.String(), r.Info, len(with))
		},
	}
	f := cmd.Flags()
	f.StringSliceVarP(&identities, "identity", "i", nil, "file with the age key that opens the backup; repeat it for more")
	f.StringVar(&against, "checkpoint", "", "signed checkpoint from elsewhere to compare with; a file")
	f.BoolVar(&older, "older", false, "restore a ledger that ends before that of --checkpoint, too")
	f.StringVar(&credentials, "credentials", "", "folder that chancery pki issue wrote, or a Secret with its files; of a hub, in place of the folder pki")
	s3Flags(cmd, &s3)
	return cmd
}

// restoredPath is the file beside a ledger that says that it was restored, and
// that no hub has begun a term on it since.
func restoredPath(ledger string) string { return ledger + ".restored" }

// markRestored makes the mark.
func markRestored(ledger string) error {
	f, err := os.OpenFile(restoredPath(ledger), os.O_WRONLY|os.O_CREATE, 0o600)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	if err != nil {
		return fmt.Errorf("mark a restored ledger: %w", err)
	}
	return nil
}

// unmarkRestored takes the mark away, if there is one.
func unmarkRestored(ledger string) error {
	if err := os.Remove(restoredPath(ledger)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("mark of a restored ledger: %w", err)
	}
	return nil
}

// verifyWith verifies a file in a process of its own, and that a hub can start from it
// with a folder of state checkpoints.
func verifyWith(hub ed25519.PublicKey, by boltstore.Evidence, checkpoints string) backup.Verify {
	return func(ctx context.Context, path string) (ledger.Position, ledger.Digest, error) {
		child, err := ledgerChild()
		if err != nil {
			return 0, ledger.Digest{}, err
		}
		v, err := boltstore.VerifyFile(ctx, path, boltstore.Options{Hub: hub, Child: child}, by, func(ledger.Position, ledger.Position) {})
		if err == nil && v.Dropped > 0 {
			err = startable(path, checkpoints, hub)
		}
		return v.Size, v.Root, err
	}
}

// hubKey returns the key that the decisions of the install are signed with.
func hubKey(data, credentials string) (ed25519.PublicKey, error) {
	if credentials != "" {
		c, err := pki.Load(credentials)
		if err != nil {
			return nil, err
		}
		return pki.DecodePublicKey(c.Decision)
	}
	hub, _, err := storedKeys(data)
	if err != nil {
		return nil, fmt.Errorf("%w; put the folder pki of the install back first, or name the credentials of a hub with --credentials DIR", err)
	}
	return hub, nil
}

func ageIdentities(files []string) ([]age.Identity, error) {
	var out []age.Identity
	for _, file := range files {
		err := withFile(file, func(r io.Reader) error {
			more, err := age.ParseIdentities(r)
			out = append(out, more...)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("--identity %s: %w", file, err)
		}
	}
	return out, nil
}
