package installer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
)

const (
	// maxSkew is the difference between clocks beyond which a cluster cannot join.
	maxSkew = 5 * time.Minute
	// abandonedAfter is the age from which a pending revision of the helm command, which holds no
	// Lease, counts as abandoned. It is twice Helm's default timeout.
	abandonedAfter = 10 * time.Minute
)

// Preflight runs the checks that precede an install. It changes nothing.
func Preflight(ctx context.Context, o Options) Report {
	r := begin(ctx, check, o)
	r.preflight(ctx)
	return r.report
}

func (r *run) preflight(ctx context.Context) {
	var s *status
	if hub := r.hub; hub.client != nil {
		if !r.hubChosen() {
			s = r.checkHub(ctx)
		} else if now, err := r.status(ctx); err == nil { // otherwise this run is to start it
			s = &now
		}
		hub.checkIdentity(s)
		valid := hub.require(checkValues, hub.plan(ctx))
		if len(r.Config.Clusters) > 1 {
			hub.require(checkAddress, r.addressable())
		}
		if fleets := lookup[Values](hub.values, "hub.fleets"); s != nil && len(fleets) > 0 {
			hub.check(checkFleets, func() error { return cmp.Or(s.keepFleets(fleets), r.hubLearns(fleets)) })
		}
		if r.hubChosen() {
			hub.check(checkStorage, func() error { return hub.storage(ctx) })
		}
		if r.hubChosen() && valid {
			hub.preflight(ctx)
		}
	}
	each(r.members, func(c *cluster) {
		if c.client == nil {
			return
		}
		c.checkIdentity(s)
		c.checkClock(ctx)
		if c.require(checkValues, c.plan(ctx)) {
			c.preflight(ctx)
		}
	})
}

// preflight runs the checks that need a plan.
func (c *cluster) preflight(ctx context.Context) {
	c.check(checkVersion, func() error {
		if is, want := c.capabilities.KubeVersion.Version, c.want.metadata.KubeVersion; !chartutil.IsCompatibleRange(want, is) {
			return fmt.Errorf("it is %s, and the chart needs %s", is, want)
		}
		return nil
	})
	c.check(checkOwner, func() error {
		if c.owner != "" {
			return warn(errors.New(c.owner + " owns it"))
		}
		return nil
	})
	if c.check(checkPermissions, func() error { return c.mayApply(ctx) }) {
		c.check(checkObjects, func() error { _, err := c.dryRun(ctx); return err })
	}
	if c.owner != "" {
		return
	}
	c.check(checkIdle, c.idle)
	if c.run.command == upgrade {
		c.require(checkDeployed, c.installed())
	} else {
		c.check(checkImages, func() error { return c.sameImages(ctx) })
	}
}

func (c *cluster) installed() error {
	if c.installedAs == "" {
		return fmt.Errorf("there is no release %s in the namespace %s", releaseName, c.namespace)
	}
	return nil
}

// addressable returns an error if the hub has no address for members, and gets none in this run.
func (r *run) addressable() error {
	if r.needsURL() && (!r.hubChosen() || r.hub.owner != "" || r.command == upgrade || lookup[string](r.hub.values, "hub.service.type") != "LoadBalancer") {
		return fmt.Errorf("the Service %s has no load balancer", hubName)
	}
	return nil
}

// keepFleets returns an error for each cluster that hub.fleets would move. The hub would not start.
func (s status) keepFleets(fleets Values) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(fleets)) {
		for _, m := range s.Clusters {
			if has := s.fleetOf(m.Cluster).Fleet; has != name && slices.Contains(lookup[[]any](fleets, name), any(m.Cluster)) {
				errs = append(errs, fmt.Errorf("%s is in the fleet %s, and cannot move to %s", m.Cluster, has, name))
			}
		}
	}
	return errors.Join(errs...)
}

// hubLearns returns an error if members would join before the hub knows their fleets.
func (r *run) hubLearns(fleets Values) error {
	if have := r.hub.release; !r.hubChosen() && have != nil && !reflect.DeepEqual(fleets, lookup[Values](have.Config, "hub.fleets")) {
		return fmt.Errorf("the hub has other hub.fleets; add --cluster %s", r.hub.name)
	}
	return nil
}

// checkIdentity guards against contexts that were mixed up. s is nil if the hub does not answer.
func (c *cluster) checkIdentity(s *status) {
	c.check(checkIdentity, func() error {
		for _, other := range c.run.all() {
			switch {
			case other.index >= c.index:
			case other.uid == c.uid:
				return fmt.Errorf("the context %s is the same cluster, or a copy of it", other.report.Context)
			case other.name == c.name:
				return fmt.Errorf("the cluster of the context %s is called %s too", other.report.Context, c.name)
			}
		}
		hub := c.run.hub
		switch {
		case c.hasHub && !c.isHub():
			return errors.New("it has a hub, and is listed as a member")
		case c.hasAuthority && !c.isHub():
			return errors.New("it keeps the certificate authority of a hub, and is listed as a member")
		case c.isHub() && !c.hasHub && c.installedAs != "":
			return errors.New("it is a member, and is listed as the hub")
		case c.installedAs != "" && c.installedAs != c.name:
			return fmt.Errorf("it is installed as %s", c.installedAs)
		case c.isHub():
			return nil
		case c.authority != "" && hub.client != nil && c.authority != hub.authority:
			return errors.New("it has the certificates of another hub")
		case s == nil || c.run.command == uninstall:
			return nil
		}
		for _, m := range s.Clusters {
			switch {
			case !m.joined():
			case m.Cluster == c.name && m.UID != c.uid:
				return fmt.Errorf("another cluster is a member as %s; if it is gone, run: chancery clusters leave %[1]s", c.name)
			case m.Cluster != c.name && m.UID == c.uid && !strings.HasPrefix(m.Cluster, c.name+"--"): // not its name in a further fleet
				return fmt.Errorf("the hub knows it as %s", m.Cluster)
			}
		}
		return nil
	})
}

func (c *cluster) checkClock(ctx context.Context) {
	if c.isHub() || c.run.hub.client == nil {
		return
	}
	c.check(checkClock, func() error {
		own, err := c.clockOffset(ctx)
		hubs, hubErr := c.run.hub.clockOffset(ctx)
		if err := errors.Join(err, hubErr); err != nil {
			return warn(err)
		}
		if skew := (own - hubs).Abs(); skew > maxSkew {
			return fmt.Errorf("the clocks of the API servers differ by %s", skew.Round(time.Minute))
		}
		return nil
	})
}

// clockOffset returns how far the API server's clock is ahead of ours.
func (c *client) clockOffset(ctx context.Context) (time.Duration, error) {
	web, err := rest.HTTPClientFor(c.config)
	if err != nil {
		return 0, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.discovery.RESTClient().Get().AbsPath("/version").URL().String(), nil)
	if err != nil {
		return 0, err
	}
	resp, err := web.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	now, err := http.ParseTime(resp.Header.Get("Date"))
	return time.Until(now), err
}

func (c *cluster) storage(ctx context.Context) error {
	want := lookup[string](c.values, "hub.storage.className")
	if want == "-" { // a volume without a class
		return nil
	}
	claims, err := c.CoreV1().PersistentVolumeClaims(c.namespace).List(ctx, metav1.ListOptions{LabelSelector: ofRelease})
	if err == nil && len(claims.Items) > 0 && claims.Items[0].Spec.VolumeName != "" {
		return nil
	}
	classes, err := c.StorageV1().StorageClasses().List(ctx, metav1.ListOptions{})
	if apierrors.IsForbidden(err) {
		return warn(err)
	}
	if err != nil {
		return err
	}
	for _, class := range classes.Items {
		if class.Name == want || want == "" && class.Annotations["storageclass.kubernetes.io/is-default-class"] == "true" {
			return nil
		}
	}
	if want == "" {
		return errors.New("no StorageClass is the default")
	}
	return fmt.Errorf("there is no StorageClass %s", want)
}

// idle returns an error if the helm command may be changing the release. For other runs of the
// installer there is the Lease.
func (c *cluster) idle() error {
	r := c.release
	if r == nil || !r.Info.Status.IsPending() || r.Labels[labelRevision] == strconv.Itoa(r.Version) {
		return nil
	}
	if age := time.Since(r.Info.LastDeployed); age < abandonedAfter {
		return fmt.Errorf("revision %d has been %s for %s", r.Version, r.Info.Status, age.Round(time.Second))
	}
	return nil
}

// sameImages keeps an install from being an upgrade of all clusters at once, without a replay.
// Images that never ran, such as misspelt ones, may change.
func (c *cluster) sameImages(ctx context.Context) error {
	pods, err := c.pods(ctx, "")
	if err != nil {
		return err
	}
	for _, o := range c.want.objects {
		running := slices.ContainsFunc(pods, func(p corev1.Pod) bool {
			return isReady(p) && p.Labels[labelComponent] == o.GetLabels()[labelComponent]
		})
		if !running || len(imagesOf(o)) == 0 {
			continue
		}
		r, err := c.resource(o)
		if err != nil {
			return err
		}
		live, err := optional(r.Get(ctx, o.GetName(), metav1.GetOptions{}))
		if err != nil {
			return err
		}
		if live != nil && !slices.Equal(imagesOf(live), imagesOf(o)) {
			return fmt.Errorf("%s runs %v, and would run %v", nameOf(o), imagesOf(live), imagesOf(o))
		}
	}
	return nil
}

func imagesOf(workload *object) []string {
	var images []string
	for _, container := range lookup[[]any](workload.Object, "spec.template.spec.containers") {
		fields, _ := container.(map[string]any)
		images = append(images, lookup[string](fields, "image"))
	}
	slices.Sort(images)
	return slices.Compact(images)
}
