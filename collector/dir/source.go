package dir

import (
	"context"
	"log/slog"
	"os"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/ledger"
)

// Source makes a directory the source of a collector.
type Source struct {
	Logger *slog.Logger // says what cannot be read; may be nil

	root   string
	normal collector.Normaliser
	timing Timing
}

// NewSource returns a source for the directory root.
func NewSource(root string, n collector.Normaliser, t Timing) *Source {
	return &Source{root: root, normal: n, timing: t}
}

// Run implements collector.Source. It watches the directory until ctx ends.
func (s *Source) Run(ctx context.Context, emit func(collector.Update)) error {
	return watch(ctx, s.root, s.timing, filter{object: s.accept}, func(c Change) {
		if c.Report != nil && s.Logger != nil {
			for _, f := range c.Report.Findings {
				s.Logger.WarnContext(ctx, "cannot read a file; its objects stay as they were", slog.String("where", f.Where), slog.String("why", f.Message))
			}
		}
		u := collector.Update{Full: c.Full, Report: c.Report}
		for _, o := range c.Put {
			u.Put = append(u.Put, o.normal)
		}
		for _, id := range c.Gone {
			u.Delete = append(u.Delete, ledger.ObjectKey{
				Cluster: s.normal.Cluster, Group: id.Group, Kind: id.Kind, Namespace: id.Namespace, Name: id.Name,
			})
		}
		emit(u)
	})
}

// accept normalises an object where it is parsed, so that one that cannot be is a finding about its document.
func (s *Source) accept(o *Object) (wanted bool, err error) {
	o.normal, err = s.normal.Normalise(o.Raw, o.Where, o.Owner)
	o.Raw = nil
	return o.normal != nil, err
}

func unwatched(why string) ledger.ClusterFinding {
	return ledger.ClusterFinding{Where: ".", Message: "some directories are not watched (" + why + "), so that changes are seen only every half minute; raise fs.inotify.max_user_watches"}
}

// placed reports whether the file at the path was put there whole.
func (w *watcher) placed(full string) bool {
	info, err := os.Stat(full)
	return err == nil && stampOf(info).placed()
}
