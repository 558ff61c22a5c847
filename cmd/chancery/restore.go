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

	"github.com/chancery-dev/chancery/internal/pki"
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
		Use: "restore FILE|s3://BUCKET/KEY|- --data DIR", Short: "Verify and restore a backup of the ledger",
		Long: `Restore the ledger from a backup into a data directory that has no ledger and is not
in use. The whole backup is verified first, including every signature. The install's
key for this comes from the pki directory of the data directory, which you must
restore first, or from the credentials of a hub (--credentials DIR). If you only want
to read the ledger with --offline, it is enough to copy decision.pub from any part's
credentials into the data directory.

--identity FILE names the age key that decrypts a sealed backup.
--checkpoint FILE compares the ledger with a signed checkpoint that was kept elsewhere.
A checkpoint older than the ledger must match the start of the ledger. A newer one
means that records are missing; --older then restores the backup anyway and reports
how many.

On its next start, the hub waits a few seconds for edges to report what they have seen,
begins a higher term, and fetches missing records from the stream, other replicas and
collectors. Records that none of them has are lost; chancery status and chancery history
report the loss. Edges keep their configuration until the hub compiles the same one
again, or until you run chancery resume.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			if g.data == "" {
				return usageError("restore needs --data DIR, the directory to restore into")
			}
			hub, err := hubKey(g.data, credentials)
			if err != nil {
				return err
			}
			by := boltstore.Evidence{}
			if older && against == "" {
				return usageError("--older needs --checkpoint FILE, which shows how much is missing")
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
				fmt.Fprintf(cmd.ErrOrStderr(), "The backup is incomplete: %v\n", err)
				// All but the comparison, which comes last, was in order.
				return verifyWith(hub, boltstore.Evidence{Covered: true}, checkpointsPath(g.data))(ctx, path)
			}); err != nil {
				return errors.Join(err, unmarkRestored(path))
			}
			return showBackup(cmd.OutOrStdout(), g, "Restored", place.String(), r.Info, len(with))
		},
	}
	f := cmd.Flags()
	f.StringSliceVarP(&identities, "identity", "i", nil, "file with the age key that decrypts the backup; can be repeated")
	f.StringVar(&against, "checkpoint", "", "signed checkpoint from elsewhere to compare with; a file")
	f.BoolVar(&older, "older", false, "restore the ledger even if it ends before --checkpoint")
	f.StringVar(&credentials, "credentials", "", "directory written by chancery pki issue, or a Secret with its files; a hub's credentials, used instead of the pki directory")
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
		return nil, fmt.Errorf("%w; restore the install's pki directory first, or name the credentials of a hub with --credentials DIR", err)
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
