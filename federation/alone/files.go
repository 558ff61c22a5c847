package alone

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/chancery-dev/chancery/internal/disk"
	"github.com/chancery-dev/chancery/ledger"
)

// The files are described in docs/format/edge.md.
const (
	baseFile    = "excerpt.base"
	excerptFile = "excerpt.json"
	branchFile  = "branch.json"
)

// savedExcerpt is an excerpt without its base, which is large and changes rarely.
type savedExcerpt struct {
	Excerpt
	BaseDigest ledger.Digest `json:"baseDigest"`
}

type savedBranch struct {
	progress
	Core []byte `json:"core"` // like Excerpt.Base
}

func (r *Runner) path(name string) string { return filepath.Join(r.cfg.Dir, name) }

func (r *Runner) read(name string, v any) error {
	b, err := os.ReadFile(r.path(name))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("%s: %w", r.path(name), err)
	}
	return nil
}

func (r *Runner) write(name string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return disk.Replace(r.path(name), b)
}

func (r *Runner) loadExcerpt() (err error) {
	var saved savedExcerpt
	if err := r.read(excerptFile, &saved); err != nil {
		return err
	}
	if saved.Base, err = os.ReadFile(r.path(baseFile)); err != nil {
		return err
	}
	if ledger.DigestOf(saved.Base) != saved.BaseDigest || saved.Events == nil {
		return errors.New(r.path(baseFile) + " does not belong to " + excerptFile)
	}
	r.excerpt, r.savedBase = &saved.Excerpt, saved.BaseDigest
	return nil
}

func (r *Runner) saveExcerpt() error {
	saved := savedExcerpt{*r.excerpt, ledger.DigestOf(r.excerpt.Base)}
	if saved.BaseDigest != r.savedBase {
		if err := disk.Replace(r.path(baseFile), saved.Base); err != nil {
			return err
		}
		r.savedBase = saved.BaseDigest
	}
	saved.Base = nil
	return r.write(excerptFile, saved)
}

func (r *Runner) saveBranch() error {
	core, err := compress(r.branch.core.Export())
	if err != nil {
		return err
	}
	return r.write(branchFile, savedBranch{r.branch.progress, core})
}
