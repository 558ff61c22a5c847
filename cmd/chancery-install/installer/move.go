package installer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	applycore "k8s.io/client-go/applyconfigurations/core/v1"
	"sigs.k8s.io/yaml"
)

// Backup says what a hub is restored from.
type Backup struct {
	// Place and Flags are arguments of "chancery restore", and Chancery is that program.
	Place    string
	Flags    []string
	Chancery string
	// Authority is a file with the authority's Secret, or "" if the hub's cluster still has it.
	Authority string
	// Replace allows an existing hub to be stopped.
	Replace bool
}

// annotationRestored, on the authority's Secret, names the backup that is on the hub's volumes while
// a restore is unfinished. The next run must not put it there again: the hub may have gone on.
const annotationRestored = "chancery.dev/restored-from"

// relocation starts the hub of a run from an existing ledger.
type relocation struct {
	*run
	dir       string            // private and temporary
	authority map[string][]byte // the data of its Secret
	former    []*cluster        // the members that have a hub, or its authority
	source    *cluster          // whose ledger is copied, or nil
	backup    string            // that is restored, or ""
	loaded    bool              // an earlier run has filled the hub's volumes
}

// Move moves the hub to the first cluster, from the one that has it. clientFile is as for Install.
func Move(ctx context.Context, o Options, clientFile string) Report {
	return relocate(ctx, move, o, clientFile, func(m *relocation) error { return m.findLedger(ctx) })
}

// Restore starts the hub in the first cluster from a backup.
func Restore(ctx context.Context, o Options, b Backup, clientFile string) Report {
	return relocate(ctx, restore, o, clientFile, func(m *relocation) error { return m.openBackup(ctx, b) })
}

func relocate(ctx context.Context, command command, o Options, clientFile string, find func(*relocation) error) Report {
	m := &relocation{run: begin(ctx, command, o)}
	if m.report.Count(Fail) > 0 {
		return m.report
	}
	m.former = slices.DeleteFunc(slices.Clone(m.members), func(c *cluster) bool { return !c.hasHub && !c.hasAuthority })
	var err error
	if m.dir, err = os.MkdirTemp("", "chancery-"); err == nil {
		defer func() { _ = os.RemoveAll(m.dir) }() // the outcome does not depend on it
		err = find(m)
	}
	if m.hub.require(checkLedger, err) {
		m.check(ctx)
	}
	if m.report.Count(Fail) > 0 {
		return m.report
	}
	for _, c := range m.all() {
		c.report.Result = NotStarted
	}
	if !m.hub.work(ctx, func(ctx context.Context) error {
		if err := m.startHub(ctx); err != nil || clientFile == "" {
			return err
		}
		return m.saveClient(ctx, clientFile) // the operator may have to resume a fleet
	}) {
		return m.report
	}
	// A fleet may wait for the collectors of all its clusters, so none waits for its Envoys yet.
	each(m.members, func(c *cluster) {
		c.work(ctx, func(ctx context.Context) error {
			return c.locked(ctx, func(ctx context.Context) error { return inOrder(ctx, c.applyOrAsk, c.forgetHub) })
		})
	})
	if m.report.Has(Failed, TimedOut) {
		return m.report
	}
	each(m.all(), func(c *cluster) {
		c.work(ctx, func(ctx context.Context) error { return inOrder(ctx, c.recovered, c.settle, c.synced) })
	})
	if m.backup != "" && !m.report.Has(Failed, TimedOut) {
		m.hub.work(ctx, func(ctx context.Context) error { return m.putAuthority(ctx, "") })
	}
	return m.report
}

func inOrder(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// ledger is the path of the backup, not sealed, that fills the hub's volumes.
func (m *relocation) ledger() string { return filepath.Join(m.dir, "backup") }

// findLedger finds the hub that is to move.
func (m *relocation) findLedger(ctx context.Context) error {
	from := m.hub
	switch m.loaded = m.hub.hasHub; {
	case m.loaded:
		if err := m.onlyHub(ctx); err != nil {
			return err
		}
	case len(m.former) != 1 || !m.former[0].hasHub:
		return errors.New("exactly one of the clusters must have the hub; if it is lost, run chancery hub restore")
	default:
		from, m.source = m.former[0], m.former[0]
	}
	secret, err := from.CoreV1().Secrets(from.namespace).Get(ctx, authorityName, metav1.GetOptions{})
	if err == nil {
		m.authority = secret.Data
	}
	return err
}

// onlyHub returns an error if a former hub has come back.
func (m *relocation) onlyHub(ctx context.Context) error {
	if err := noHubRuns(ctx, m.former); err != nil {
		return fmt.Errorf("%w, and so has %s; to abandon its ledger, delete its StatefulSet %s", err, m.hub.name, hubName)
	}
	return nil
}

func noHubRuns(ctx context.Context, clusters []*cluster) error {
	for _, c := range clusters {
		if set, err := c.hubSet(ctx); err != nil || set != nil {
			return cmp.Or(err, fmt.Errorf("%s has a hub", c.name))
		}
	}
	return nil
}

// openBackup verifies and unseals a backup.
func (m *relocation) openBackup(ctx context.Context, b Backup) error {
	secret, err := m.hub.secret(ctx, authorityName)
	if err != nil {
		return err
	}
	m.backup, m.loaded = b.Place, secret != nil && secret.Annotations[annotationRestored] == b.Place
	if b.Authority != "" {
		secret = &corev1.Secret{}
		text, err := os.ReadFile(b.Authority)
		if err = errors.Join(err, yaml.Unmarshal(text, secret)); err != nil {
			return fmt.Errorf("--authority: %w", err)
		}
	}
	if secret == nil || len(secret.Data["ca.key"]) == 0 {
		return fmt.Errorf("the install's keys are missing; give --authority a copy of the Secret %s, as kubectl get -o yaml wrote it", authorityName)
	}
	if m.authority = secret.Data; m.loaded {
		return m.onlyHub(ctx)
	}
	if err := noHubRuns(ctx, m.all()); err != nil && !b.Replace {
		return fmt.Errorf("%w; chancery hub move keeps its ledger, and --replace abandons it", err)
	}
	keys := filepath.Join(m.dir, "pki")
	err = os.Mkdir(keys, 0o700)
	for name, content := range m.authority {
		err = errors.Join(err, os.WriteFile(filepath.Join(keys, filepath.Base(name)), content, 0o600))
	}
	if err != nil {
		return err
	}
	m.hub.say("verifying %s", b.Place)
	local := Replay{Compiler: b.Chancery}
	if err := local.exec(ctx, io.Discard, append([]string{"restore", b.Place, "--data=" + m.dir}, b.Flags...)...); err != nil {
		return err
	}
	return local.exec(ctx, io.Discard, "backup", m.ledger(), "--unsealed", "--offline", "--data="+m.dir)
}

// check plans all clusters and runs their checks.
func (m *relocation) check(ctx context.Context) {
	if s := m.source; s != nil && s.release != nil && m.Config.Reuse {
		inherited := pick(s.release.Config, "hub.replicas", "hub.fleets", "hub.args", "hub.resources", "hub.nats", "hub.envoy", "hub.storage.size", "nats", "authority.lifetime")
		if m.hub.release == nil {
			inherited = merge(inherited, pick(s.release.Config, "image", "envoy", "imagePullSecrets"))
		}
		m.Config.Clusters[0].Values = merge(inherited, m.Config.Clusters[0].Values)
	}
	one := func(c *cluster) {
		c.check(checkIdentity, func() error { return m.belongs(ctx, c) })
		if err := m.mayStopHub(ctx, c); err != nil {
			c.require(checkOwner, err)
		} else if c.require(checkValues, c.plan(ctx)) {
			c.preflight(ctx)
		}
	}
	one(m.hub)
	each(m.members, one)
	if m.hub.owner != "" {
		m.hub.require(checkAddress, m.addressable())
	}
	m.hub.check(checkHome, func() error { return m.sameHome(ctx) })
	m.hub.check(checkStorage, func() error { return m.hub.storage(ctx) })
	if m.source != nil {
		m.source.check(checkOrphans, func() error {
			s, err := ask[status](ctx, m.source, "status")
			if err != nil {
				return warn(err) // an earlier run may have stopped it
			}
			return m.orphans(s)
		})
	}
}

// mayStopHub returns an error if the cluster has a hub that GitOps would start again while its volumes are in use.
func (m *relocation) mayStopHub(ctx context.Context, c *cluster) error {
	if c.owner == "" || m.loaded {
		return nil
	}
	if c == m.source {
		return fmt.Errorf("%s owns the hub, so it cannot be moved; back it up, and run chancery hub restore", c.owner)
	}
	set, err := c.hubSet(ctx)
	if set != nil {
		return fmt.Errorf("%s would restart the hub; suspend its sync, delete the StatefulSet %s, and repeat this command", c.owner, hubName)
	}
	return err
}

// applyOrAsk applies the release. If GitOps owns it, it asks the operator for the change, which the next steps wait for.
func (c *cluster) applyOrAsk(ctx context.Context) error {
	err := c.apply(ctx)
	if err == nil && c.report.Result == ChangeInGit {
		c.say("make sure that Git has the following, and then let %s sync:\n  %s", c.owner, strings.Join(c.report.Changes, "\n  "))
	}
	return err
}

// synced updates the report of a cluster for which applyOrAsk has asked.
func (c *cluster) synced(ctx context.Context) error {
	if c.report.Result != ChangeInGit {
		return nil
	}
	c.report.Message = ""
	return c.compare(ctx)
}

// sameHome returns an error for each Fleet and HostClaim that would cease to count. The hub takes them
// from its own cluster.
func (m *relocation) sameHome(ctx context.Context) error {
	var errs []error
	for _, c := range m.former {
		for _, resource := range []string{"fleets", "hostclaims"} {
			r := schema.GroupVersionResource{Group: "chancery.dev", Version: "v1alpha1", Resource: resource}
			list, err := optional(c.dynamic.Resource(r).Namespace(c.namespace).List(ctx, metav1.ListOptions{}))
			if list == nil {
				errs = append(errs, err)
				continue
			}
			for _, o := range list.Items {
				own, err := optional(m.hub.dynamic.Resource(r).Namespace(c.namespace).Get(ctx, o.GetName(), metav1.GetOptions{}))
				if own == nil || !reflect.DeepEqual(own.Object["spec"], o.Object["spec"]) {
					errs = append(errs, cmp.Or(err, fmt.Errorf("%s of %s is missing or differs", nameOf(&o), c.name)))
				}
			}
		}
	}
	return errors.Join(errs...)
}

// belongs returns an error unless a cluster is part of the install. The hub's may be new.
func (m *relocation) belongs(ctx context.Context, c *cluster) error {
	ca := string(m.authority["ca.crt"])
	secret, err := c.secret(ctx, authorityName)
	switch {
	case err != nil:
		return err
	case slices.ContainsFunc(m.all(), func(o *cluster) bool { return o != c && (o.uid == c.uid || o.name == c.name) }):
		return errors.New("it is listed twice, or another cluster has its name")
	case c.authority != "" && c.authority != ca, secret != nil && string(secret.Data["ca.crt"]) != ca:
		return errors.New("it has the certificates of another hub")
	case c.installedAs != "" && c.installedAs != c.name:
		return fmt.Errorf("it is installed as %s", c.installedAs)
	case c.isHub():
		return nil
	}
	return c.installed()
}

func (m *relocation) startHub(ctx context.Context) error {
	if err := m.hub.createNamespace(ctx); err != nil {
		return err
	}
	return m.hub.locked(ctx, func(ctx context.Context) error {
		return inOrder(ctx, m.address, m.load, m.redirect, m.hub.applyOrAsk, func(ctx context.Context) error {
			return m.hub.wait(ctx, "the hub", func() error {
				_, err := m.status(ctx)
				return err
			})
		})
	})
}

// address finds the hub's URL, and plans all clusters with it.
func (m *relocation) address(ctx context.Context) error {
	given := cmp.Or(m.Config.HubURL, lookup[string](m.Config.given(m.Config.Clusters[0]), "hub.url"))
	if given == "" && !m.hub.hasHub { // it has the URL of the former hub
		m.hub.values = merge(m.hub.values, value("hub.url", ""))
	}
	if err := m.hub.expose(ctx); err != nil {
		return err
	}
	url := cmp.Or(lookup[string](m.hub.values, "hub.url"), m.hubURL)
	if url == "" && len(m.members) > 0 {
		return errors.New("the hub gets no load balancer; set --hub-url to the address at which members reach it")
	}
	m.Config.Overrides = merge(m.Config.Overrides, value("hub.url", url))
	if given != "" {
		m.hub.say("%s must point to the Service %s of this cluster from now on", url, hubName)
	}
	for _, c := range m.all() {
		if err := c.plan(ctx); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

// load stops every hub, and fills the volumes of the new one. So two hubs never decide at once.
func (m *relocation) load(ctx context.Context) error {
	if m.loaded {
		return nil
	}
	if s := m.source; s != nil {
		if err := s.locked(ctx, func(ctx context.Context) error {
			return inOrder(ctx, s.handOver, s.stopHub, func(ctx context.Context) error { return s.readLedger(ctx, m.ledger()) })
		}); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	for _, c := range append([]*cluster{m.hub}, m.former...) {
		if err := c.stopHub(ctx); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	if err := m.putAuthority(ctx, ""); err != nil {
		return err
	}
	if err := m.hub.writeLedger(ctx, m.ledger()); err != nil {
		return err
	}
	if err := noHubRuns(ctx, m.all()); err != nil {
		return fmt.Errorf("%w, which was started while the ledger was written; suspend what started it, and repeat this command", err)
	}
	return m.putAuthority(ctx, m.backup)
}

// putAuthority gives the hub's cluster the authority. restored is the value of annotationRestored.
func (m *relocation) putAuthority(ctx context.Context, restored string) error {
	secret := applycore.Secret(authorityName, m.hub.namespace).WithData(m.authority).WithLabels(map[string]string{labelManagedBy: "chancery"})
	if restored != "" {
		secret.WithAnnotations(map[string]string{annotationRestored: restored})
	}
	_, err := m.hub.CoreV1().Secrets(m.hub.namespace).Apply(ctx, secret, metav1.ApplyOptions{FieldManager: "chancery-install", Force: true})
	return err
}

// redirect gives the running edges the addresses that their successors will have. They are the only
// ones who know what a backup lacks, so the hub has to hear them before they are replaced.
func (m *relocation) redirect(ctx context.Context) error {
	errs := make([]error, len(m.Config.Clusters))
	each(m.all(), func(c *cluster) {
		edges := cmp.Or(c.want.find("Deployment/"+edgeName), c.want.find("DaemonSet/"+edgeName))
		container, _ := lookup[[]any](edges.Object, "spec.template.spec.containers")[0].(map[string]any)
		args := []string{"edge", "redirect", "/data"}
		for _, arg := range lookup[[]any](container, "args") {
			if s := fmt.Sprint(arg); strings.HasPrefix(s, "--hub=") || strings.HasPrefix(s, "--nats=") {
				args = append(args, s)
			}
		}
		errs[c.index] = c.wait(ctx, "the edges of "+c.name, func() error {
			pods, err := c.pods(ctx, "edge")
			for _, p := range pods {
				if isReady(p) {
					err = errors.Join(err, c.execIn(ctx, p.Name, "edge", nil, io.Discard, args...))
				}
			}
			return err
		})
	})
	return errors.Join(errs...)
}

// forgetHub deletes the keys of a hub from a cluster that is a member now.
func (c *cluster) forgetHub(ctx context.Context) error {
	if !c.hasAuthority {
		return nil
	}
	if err := c.gone(ctx, "authority"); err != nil { // it would issue them again
		return err
	}
	for _, name := range []string{hubName, releaseName + "-nats", operatorName, authorityName} {
		if err := ignoreNotFound(c.CoreV1().Secrets(c.namespace).Delete(ctx, name, metav1.DeleteOptions{})); err != nil {
			return err
		}
	}
	c.report.Message = fmt.Sprintf("the volumes of its hub are kept; to delete them: kubectl --context %s -n %s delete pvc -l %s", c.report.Context, c.namespace, ofRelease)
	return nil
}

// recovered waits while changes wait because the ledger may lack what the cluster's fleet serves.
func (c *cluster) recovered(ctx context.Context) error {
	return c.wait(ctx, "the hub to compile what is served", func() error {
		s, err := c.run.status(ctx)
		if err != nil || !s.fleetOf(c.name).Recovering {
			return err
		}
		for _, d := range s.PendingDeletions {
			if d.Lost {
				return errors.New(d.Message)
			}
		}
		return errors.New("it has not heard from all edges and collectors yet")
	})
}
