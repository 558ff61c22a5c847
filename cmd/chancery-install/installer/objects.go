package installer

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	release "helm.sh/helm/v4/pkg/release/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// compare puts into the report what applying the chart would change.
func (c *cluster) compare(ctx context.Context) error {
	if c.release == nil && c.owner == "" && !c.run.DryRun { // everything is new
		c.report.Result = WouldChange
		return nil
	}
	objects, err := c.dryRun(ctx)
	if err != nil {
		return err
	}
	var changes []string
	switch {
	case c.release != nil:
		// Flux appends the commit to the version.
		if was, _, _ := strings.Cut(c.release.Chart.Metadata.Version, "+"); was != c.want.metadata.Version {
			changes = append(changes, fmt.Sprintf("~ chart: %s → %s", was, c.want.metadata.Version))
		}
		changes = slices.Concat(changes, diffValues(c.release.Config, c.values), objects)
		for _, o := range c.released {
			if c.want.find(nameOf(o)) == nil {
				changes = append(changes, "- "+nameOf(o))
			}
		}
	case c.owner != "" && len(objects) > 0: // its values are not in the cluster
		changes = slices.Concat([]string{"+ chart: " + c.want.metadata.Version}, diffValues(nil, c.values), objects)
	default:
		changes = objects
	}
	c.report.Changes, c.report.Result = changes, Unchanged
	switch {
	case c.owner != "" && len(changes) > 0:
		c.report.Result, c.report.Message = ChangeInGit, c.owner+" owns the release; make this change in Git"
	case c.owner == "" && (len(changes) > 0 || c.release == nil || c.deployed() != nil):
		c.report.Result = WouldChange
	}
	return nil
}

// dryRun lets the API server try each object, and returns a line for each that would change.
func (c *cluster) dryRun(ctx context.Context) ([]string, error) {
	var changes []string
	var errs []error
	for _, o := range c.want.objects {
		switch sign, err := c.try(ctx, o); {
		case err != nil:
			errs = append(errs, fmt.Errorf("%s: %w", nameOf(o), err))
		case sign != "":
			changes = append(changes, sign+" "+nameOf(o))
		}
	}
	return changes, errors.Join(errs...)
}

// try returns + if an object would be created, ~ if it would change, and else "".
func (c *cluster) try(ctx context.Context, o *object) (string, error) {
	r, err := c.resource(o)
	if err != nil {
		return "", err
	}
	live, err := optional(r.Get(ctx, o.GetName(), metav1.GetOptions{}))
	if err != nil {
		return "", err
	}
	if live != nil && c.owner == "" && !c.ownership().AsSelector().Matches(labels.Set(live.GetAnnotations())) {
		return "", errors.New("it exists and belongs to another release, or to none; delete it, or name that release's --namespace")
	}
	// Definitions do not depend on values, and to try one is more work than all other objects.
	if o.GetKind() == "CustomResourceDefinition" {
		if live == nil {
			return "+", nil
		}
		if slices.ContainsFunc(c.released, func(was *object) bool { return reflect.DeepEqual(was, o) }) {
			return "", nil
		}
	}
	// Only a server-side apply by Helm can meet a conflict.
	force := c.run.ForceConflicts || c.owner != "" || c.release != nil && c.release.ApplyMethod != string(release.ApplyMethodServerSideApply)
	next, err := r.Apply(ctx, o.GetName(), c.owned(o), metav1.ApplyOptions{FieldManager: FieldManager, Force: force, DryRun: []string{metav1.DryRunAll}})
	switch {
	case live == nil: // its namespace, or the role that it binds, may not exist yet
		return "+", ignoreNotFound(err)
	case apierrors.IsConflict(err):
		return "", fmt.Errorf("%w; --force-conflicts overwrites that", err)
	case err != nil:
		return "", err
	}
	for key, v := range next.Object {
		if key != "metadata" && key != "status" && !reflect.DeepEqual(v, live.Object[key]) {
			return "~", nil
		}
	}
	if !labels.SelectorFromValidatedSet(o.GetAnnotations()).Matches(labels.Set(live.GetAnnotations())) {
		return "~", nil
	}
	return "", nil
}

// ownership returns the annotations by which Helm knows the objects of the release.
func (c *cluster) ownership() labels.Set {
	return labels.Set{"meta.helm.sh/release-name": releaseName, "meta.helm.sh/release-namespace": c.namespace}
}

// owned returns an object as Helm applies it.
func (c *cluster) owned(o *object) *object {
	o = o.DeepCopy()
	o.SetAnnotations(labels.Merge(o.GetAnnotations(), c.ownership()))
	o.SetLabels(labels.Merge(o.GetLabels(), labels.Set{labelManagedBy: "Helm"}))
	return o
}
