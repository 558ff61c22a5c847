package installer

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"slices"
	"time"
)

// ErrTimeout means that a cluster was not done in time.
var ErrTimeout = errors.New("timed out")

// Options are what the commands have in common.
type Options struct {
	// Config must be valid.
	Config Config
	// Kubeconfig is the path of the kubeconfig. The default is kubectl's.
	Kubeconfig string
	// Clusters restricts the command to the clusters with these names or contexts.
	Clusters []string
	// Only and Skip select checks by code or category.
	Only, Skip []string
	// Timeout bounds the work on each cluster.
	Timeout time.Duration
	// DryRun stops after the checks, and reports what would change.
	DryRun bool
	// ForceConflicts overwrites fields that somebody else has set.
	ForceConflicts bool
	// Progress gets a line for each step.
	Progress io.Writer
}

// Validate returns the first mistake that can be found without a cluster.
func (o Options) Validate() error {
	if err := o.Config.Validate(); err != nil {
		return err
	}
	if o.Timeout <= 0 {
		return fmt.Errorf("--timeout %s: want a positive duration", o.Timeout)
	}
	for _, name := range o.Clusters {
		if !slices.ContainsFunc(o.Config.Clusters, func(c Cluster) bool { return name != "" && c.in([]string{name}) }) {
			return fmt.Errorf("--cluster %s: no such cluster is listed; add it with --context", name)
		}
	}
	for _, name := range slices.Concat(o.Only, o.Skip) {
		if !slices.ContainsFunc(Checks, func(k Check) bool { return k.in([]string{name}) }) {
			return fmt.Errorf("%q is neither the code nor the category of a check; docs/platform/install.md lists them", name)
		}
	}
	return nil
}

func (c Cluster) in(names []string) bool {
	return slices.Contains(names, c.Name) || slices.Contains(names, c.Context)
}

type command string

const (
	install   command = "install"
	upgrade   command = "upgrade"
	uninstall command = "uninstall"
	check     command = "check"
	move      command = "hub move"
	restore   command = "hub restore"
)

// run is one execution of a command.
type run struct {
	Options
	command  command
	identity string // in Leases
	progress *log.Logger
	report   Report

	hub     *cluster
	hubURL  string     // by its load balancer, or "" if not known or not needed
	members []*cluster // that the command is about
	chosen  []*cluster // the members, after the hub if the command is about it too
}

// begin reads the clusters.
func begin(ctx context.Context, command command, o Options) *run {
	host, _ := os.Hostname() // it only helps people to find the run
	r := &run{
		Options: o, command: command, progress: log.New(o.Progress, "", log.Ltime), report: Report{Command: string(command)},
		identity: fmt.Sprintf("%s/%d/%.6s", host, os.Getpid(), rand.Text()),
	}
	for i, one := range o.Config.Clusters {
		c := &cluster{run: r, index: i, name: cmp.Or(one.Name, one.Context)}
		c.report = &ClusterReport{Name: c.name, Context: one.Context, Role: "member", Checks: []Finding{}}
		chosen := len(o.Clusters) == 0 || one.in(o.Clusters)
		switch {
		case c.isHub():
			r.hub, c.report.Role = c, "hub"
		case chosen:
			r.members = append(r.members, c)
		default:
			continue
		}
		r.report.Clusters = append(r.report.Clusters, c.report)
		if chosen {
			r.chosen = append(r.chosen, c)
		}
		if chosen && command != check {
			c.report.Result = NotStarted
		}
	}
	each(r.all(), func(c *cluster) {
		c.say("checking")
		if !c.require(checkAPI, c.inspect(ctx)) {
			c.client = nil
		}
	})
	r.Config.Clusters = slices.Clone(o.Config.Clusters)
	for _, c := range r.all() {
		r.Config.Clusters[c.index].Name = c.name // it may be installed under another than its context's
	}
	if r.hub.client != nil && len(o.Config.Clusters) > 1 {
		_ = r.findHub(ctx) // there is no load balancer before the first install
	}
	return r
}

// all returns the hub, whether or not the command is about it, and the members.
func (r *run) all() []*cluster { return append([]*cluster{r.hub}, r.members...) }

func (r *run) hubChosen() bool { return r.chosen[0] == r.hub }

// findHub sets hubURL, if the hub has a load balancer.
func (r *run) findHub(ctx context.Context) error {
	host, err := r.hub.address(ctx, hubName)
	if host != "" {
		r.hubURL = "https://" + net.JoinHostPort(host, "7443")
	}
	return err
}

// work does a command's work on one cluster within the time limit, and reports whether it succeeded.
func (c *cluster) work(ctx context.Context, do func(context.Context) error) bool {
	ctx, cancel := context.WithTimeoutCause(ctx, c.run.Timeout, ErrTimeout)
	defer cancel()
	err := do(ctx)
	if err != nil {
		c.report.Result, c.report.Message = Failed, err.Error()
		if errors.Is(err, ErrTimeout) {
			c.report.Result = TimedOut
		}
	}
	c.say("%s", c.report.Result)
	return err == nil
}

// proceed reports whether the run may write. In a dry run it reports the changes instead.
func (r *run) proceed(ctx context.Context) bool {
	if r.report.Count(Fail) > 0 {
		return false
	}
	if r.DryRun {
		each(r.chosen, func(c *cluster) { c.work(ctx, c.compare) })
	}
	return !r.DryRun
}
