package installer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"

	"helm.sh/helm/v4/pkg/action"
	"helm.sh/helm/v4/pkg/kube"
	"helm.sh/helm/v4/pkg/release/common"
	release "helm.sh/helm/v4/pkg/release/v1"
	"helm.sh/helm/v4/pkg/storage/driver"
)

const (
	// FieldManager is the name under which objects are applied. It is that of the helm command, so that
	// either can upgrade what the other installed. A program must set kube.ManagedFieldsManager to it.
	FieldManager = "helm"
	// labelRevision marks the revisions that the installer made. Its value is the revision's number,
	// because Helm copies labels to later revisions.
	labelRevision = "chancery.dev/installer-revision"
	// maxHistory is the number of revisions that are kept, as with the helm command.
	maxHistory = 10
)

// helm returns a configuration for one operation.
func (c *cluster) helm() (*action.Configuration, error) {
	cfg := action.NewConfiguration(action.ConfigurationSetLogger(slog.DiscardHandler))
	return cfg, cfg.Init(c.client, c.namespace, "secret")
}

// lastRelease returns the newest revision of the release, or nil if there is none.
func (c *cluster) lastRelease() (*release.Release, error) {
	cfg, err := c.helm()
	if err != nil {
		return nil, err
	}
	last, err := cfg.Releases.Last(releaseName)
	if errors.Is(err, driver.ErrReleaseNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	r, ok := last.(*release.Release)
	if !ok {
		return nil, fmt.Errorf("the release has the unknown format %T; use a newer chancery-install", last)
	}
	return r, nil
}

func revisionOf(r *release.Release) int {
	if r == nil {
		return 0
	}
	return r.Version
}

// resume clears up after an operation that was interrupted. The caller holds the Lease.
func (c *cluster) resume() error {
	last, err := c.lastRelease()
	if err != nil {
		return err
	}
	if revisionOf(last) != revisionOf(c.release) {
		return errors.New("somebody else changed the release after it was checked")
	}
	c.release = last
	switch {
	case last == nil:
	case last.Info.Status.IsPending():
		// Helm refuses to go on from a pending revision, but upgrades a failed one. A rollback would
		// replace the pods twice.
		c.say("revision %d was left %s; resuming", last.Version, last.Info.Status)
		last.SetStatus(common.StatusFailed, "Interrupted")
		cfg, err := c.helm()
		if err != nil {
			return err
		}
		return cfg.Releases.Update(last)
	case c.halfRemoved():
		c.say("finishing an interrupted uninstall")
		return c.removeRelease()
	}
	return nil
}

// apply brings the release up to date, and sets the report's result. It does not wait for pods, so
// that a revision is pending for a short time only. The caller holds the Lease.
func (c *cluster) apply(ctx context.Context) error {
	if c.owner == "" {
		if err := c.resume(); err != nil {
			return err
		}
	}
	if err := c.compare(ctx); err != nil || c.report.Result != WouldChange {
		return err
	}
	cfg, err := c.helm()
	if err != nil {
		return err
	}
	chart, err := loadChart()
	if err != nil {
		return err
	}
	revision := revisionOf(c.release) + 1
	labels := map[string]string{labelRevision: strconv.Itoa(revision)}
	c.say("applying revision %d of the release", revision)
	// The API server validates the objects, so Helm need not fetch its schemas.
	if c.release == nil {
		a := action.NewInstall(cfg)
		a.ReleaseName, a.Namespace, a.Labels = releaseName, c.namespace, labels
		a.WaitStrategy, a.Timeout, a.ForceConflicts, a.DisableOpenAPIValidation = kube.HookOnlyStrategy, c.run.Timeout, c.run.ForceConflicts, true
		_, err = a.RunWithContext(ctx, chart, c.values)
	} else {
		a := action.NewUpgrade(cfg)
		a.Namespace, a.Labels, a.ResetValues, a.MaxHistory = c.namespace, labels, true, maxHistory
		a.WaitStrategy, a.Timeout, a.ForceConflicts, a.DisableOpenAPIValidation = kube.HookOnlyStrategy, c.run.Timeout, c.run.ForceConflicts, true
		_, err = a.RunWithContext(ctx, releaseName, chart, c.values)
	}
	if err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	c.report.Result = Installed
	if c.run.command != install {
		c.report.Result = Upgraded
	}
	// Helm only logs that it could not record a success.
	if c.release, err = c.lastRelease(); err != nil {
		return err
	}
	return c.deployed()
}

// deployed returns an error unless the newest revision of the release was applied completely.
func (c *cluster) deployed() error {
	if r := c.release; r != nil && r.Info.Status != common.StatusDeployed {
		return fmt.Errorf("revision %d is %s: %s", r.Version, r.Info.Status, r.Info.Description)
	}
	return nil
}

// halfRemoved reports whether an uninstall of the release has begun.
func (c *cluster) halfRemoved() bool {
	return c.release != nil && (c.release.Info.Status == common.StatusUninstalling || c.release.Info.Status == common.StatusUninstalled)
}

func (c *cluster) removeRelease() error {
	cfg, err := c.helm()
	if err != nil {
		return err
	}
	a := action.NewUninstall(cfg)
	a.WaitStrategy, a.Timeout, a.DeletionPropagation = kube.HookOnlyStrategy, c.run.Timeout, "background"
	if _, err := a.Run(releaseName); err != nil && !errors.Is(err, driver.ErrReleaseNotFound) {
		return err
	}
	c.release = nil
	return nil
}
