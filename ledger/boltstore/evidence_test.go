package boltstore_test

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/boltstore"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
)

// sign returns the signed checkpoint of a ledger at a size.
func sign(t *testing.T, s *boltstore.Store, size ledger.Position) []byte {
	t.Helper()
	root, err := s.Root(size)
	if err != nil {
		t.Fatal(err)
	}
	return signRoot(t, s.Install(), size, root)
}

func signRoot(t *testing.T, install string, size ledger.Position, root ledger.Digest) []byte {
	t.Helper()
	signed, err := ledger.SignCheckpoint(ledger.Checkpoint{Origin: ledger.CheckpointOrigin(install), Size: size, Root: root}, ledgertest.Key("hub"))
	if err != nil {
		t.Fatal(err)
	}
	return signed
}

// TestEvidence: a ledger is verified with checkpoints from elsewhere, in this
// process and in a child, with the same answers.
func TestEvidence(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "ledger.db")
	story := ledgertest.Story(80)
	s := open(t, path)
	ledgertest.MustAppend(t, s, story[:50]...)
	longer := open(t, filepath.Join(dir, "longer.db"))
	ledgertest.MustAppend(t, longer, story...)
	size, more := s.Size(), longer.Size()
	proof, err := longer.ConsistencyProof(more, size-3)
	if err != nil {
		t.Fatal(err)
	}
	stranger, err := ledger.SignCheckpoint(checkpoint(t, s), ledgertest.Key("stranger"))
	if err != nil {
		t.Fatal(err)
	}
	wrong := ledger.DigestOf([]byte("another"))
	cases := map[string]struct {
		by   boltstore.Evidence
		want error
		says string
	}{
		"nothing":                        {},
		"since a checkpoint":             {by: boltstore.Evidence{Since: sign(t, s, 20)}},
		"since the last record":          {by: boltstore.Evidence{Since: sign(t, s, size)}},
		"since another root":             {boltstore.Evidence{Since: signRoot(t, "test", 20, wrong)}, ledger.ErrOtherRoot, "at 20"},
		"since a stranger's":             {boltstore.Evidence{Since: stranger}, ledger.ErrCheckpoint, "verify since"},
		"against a shorter":              {by: boltstore.Evidence{Against: sign(t, s, 10)}},
		"against an equal":               {by: boltstore.Evidence{Against: sign(t, longer, size)}},
		"against another root":           {boltstore.Evidence{Against: signRoot(t, "test", size, wrong)}, ledger.ErrOtherRoot, "rewritten"},
		"against a longer":               {boltstore.Evidence{Against: sign(t, longer, more)}, boltstore.ErrBehind, "is not proven"},
		"against a longer, proven":       {boltstore.Evidence{Against: sign(t, longer, more), Older: size - 3, Proof: proof}, boltstore.ErrBehind, "it agrees with"},
		"against a longer, other":        {boltstore.Evidence{Against: signRoot(t, "test", more, wrong), Older: size - 3, Proof: proof}, ledger.ErrOtherRoot, "two histories"},
		"against a longer, of elsewhere": {boltstore.Evidence{Against: sign(t, longer, more), Older: more, Proof: proof}, boltstore.ErrRange, "a proof from"},
		"against another install":        {boltstore.Evidence{Against: signRoot(t, "elsewhere", 5, wrong)}, ledger.ErrCheckpoint, "verify against"},
		"against garbage":                {boltstore.Evidence{Against: []byte("garbage")}, ledger.ErrCheckpoint, "verify against"},
	}
	check := func(t *testing.T, err, want error, says string) {
		t.Helper()
		if !errors.Is(err, want) || want == nil && err != nil {
			t.Errorf("%v, want %v", err, want)
		}
		if err != nil && !strings.Contains(err.Error(), says) {
			t.Errorf("%q does not say %q", err, says)
		}
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) { check(t, s.VerifyBy(t.Context(), c.by, nil), c.want, c.says) })
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	o := options()
	o.Child = childAs(t, "read")
	for name, c := range cases {
		t.Run(name+", in a child", func(t *testing.T) {
			_, err := verifyFile(t, path, "read", c.by)
			check(t, err, c.want, c.says)
		})
	}
	if s, err = boltstore.Open(path, o); err != nil {
		t.Fatal(err)
	}
	for name, c := range cases {
		t.Run(name+", in a child of who holds it", func(t *testing.T) { check(t, s.VerifyBy(t.Context(), c.by, nil), c.want, c.says) })
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	t.Run("what is found", func(t *testing.T) {
		v, err := verifyFile(t, path, "read", boltstore.Evidence{})
		if err != nil || v.Size != size || v.Install != "test" || v.Root.IsZero() || v.Checkpoint != 0 {
			t.Errorf("%+v, %v", v, err)
		}
	})
	t.Run("a child that crashes", func(t *testing.T) {
		_, err := verifyFile(t, path, "crash", boltstore.Evidence{})
		check(t, err, boltstore.ErrCorrupt, "crashes")
	})
	t.Run("in use", func(t *testing.T) {
		open(t, path)
		_, err := verifyFile(t, path, "read", boltstore.Evidence{})
		check(t, err, boltstore.ErrInUse, "in use")
	})
}

// verifyFile verifies a file that nobody holds in a child process.
func verifyFile(t *testing.T, path, as string, by boltstore.Evidence) (boltstore.Verification, error) {
	t.Helper()
	o := options()
	o.Child = childAs(t, as)
	return boltstore.VerifyFile(t.Context(), path, o, by, func(ledger.Position, ledger.Position) {})
}

// TestVerifiedWhileWritten: a child process verifies the ledger as it is when it
// begins, while this one writes on. What becomes of the child is not felt.
func TestVerifiedWhileWritten(t *testing.T) {
	o := options()
	o.Child = childAs(t, "read")
	s, err := boltstore.Open(filepath.Join(t.TempDir(), "ledger.db"), o)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	a, first := resume(s)
	ledgertest.MustAppend(t, s, first...)
	for range 10 {
		ledgertest.MustAppend(t, s, a.batch(200, strings.Repeat("v", 900))...)
	}
	size := s.Size()
	for what, want := range map[string]error{"read": nil, "crash": boltstore.ErrCorrupt, "hang": context.DeadlineExceeded} {
		t.Run(what, func(t *testing.T) {
			t.Setenv(envChild, what)
			ctx := t.Context()
			if what == "hang" {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, 500*time.Millisecond)
				defer cancel()
			}
			verified, at := make(chan error, 1), ledger.Position(0)
			go func() {
				verified <- s.VerifyBy(ctx, boltstore.Evidence{}, func(pos ledger.Position) { at = pos })
			}()
			for ended := false; !ended; {
				ledgertest.MustAppend(t, s, a.batch(3, strings.Repeat("w", 900))...)
				select {
				case err := <-verified:
					if !errors.Is(err, want) {
						t.Errorf("%v, want %v", err, want)
					}
					if want == nil && at < size {
						t.Errorf("verified up to %d, want %d at least", at, size)
					}
					ended = true
				default:
				}
			}
			ledgertest.MustAppend(t, s, a.batch(3, "and on")...)
		})
	}
	if err := s.Verify(t.Context(), nil); err != nil {
		t.Error(err)
	}
}
