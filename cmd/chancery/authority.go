package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/chancery-dev/chancery/console"
	"github.com/chancery-dev/chancery/internal/kube"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/pki/secrets"
)

const (
	// secretsPeriod is how often the Secrets are looked at, and secretsRetry how soon after an error.
	secretsPeriod = 30 * time.Second
	secretsRetry  = 2 * time.Second
)

// authorityCommand runs the certificate authority of an install in Kubernetes.
func authorityCommand() *cobra.Command {
	var a apart
	var secret, source string
	var issue []string
	var lifetime time.Duration
	cmd := &cobra.Command{
		Use:   "authority --data DIR --issue ROLE/NAME=SECRET…",
		Short: "Run the certificate authority of an install in Kubernetes",
		Long: `Keep the credentials of an install's parts in Secrets of a namespace. The first
start creates the authority, in a Secret of its own. Missing credentials are issued,
and certificates are renewed when a third of their lifetime is left; the parts use
the new ones without a restart. The chart runs this command.

In a pod it uses the service account, elsewhere the current context of KUBECONFIG.
Keep a backup of the authority's Secret. --data should be in memory.`,
		Example: "  chancery authority --data /data --issue hub/hub=chancery-hub --issue collector/east=chancery-collector",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			parts, err := parseIssue(issue)
			if err != nil {
				return usageError(err.Error())
			}
			o := secrets.Options{
				Namespace: g.namespace, Authority: secret, Source: source, Parts: parts, Server: g.server, Lifetime: lifetime, Log: a.logger(),
			}
			if o.Namespace == "" {
				o.Namespace = ownNamespace()
			}
			people := slices.ContainsFunc(parts, func(p secrets.Part) bool { return p.Role == pki.Operator || p.Role == pki.Viewer })
			switch {
			case g.data == "":
				return usageError("authority needs --data DIR, a directory in memory")
			case o.Namespace == "":
				return usageError("authority needs --namespace, where the Secrets are")
			case people && g.server == "":
				return usageError("an operator or viewer needs --server, the URL of the hub for client.yaml")
			}
			client, err := kube.Connect(kube.Options{
				InCluster: ownNamespace() != "", Part: "authority", Logger: o.Log,
			})
			if err != nil {
				return err
			}
			p, err := openProcess(g.data, buildVersion(), o.Log)
			if err != nil {
				return err
			}
			o.Client, o.Dir = client.Dynamic(), filepath.Join(p.data, "secrets")
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			group, ctx := errgroup.WithContext(ctx)
			var now atomic.Pointer[kept]
			now.Store(&kept{err: errors.New("the Secrets have not been checked yet")})
			for _, part := range parts {
				p.showExpiry(part.Role, part.Name, func() time.Time { return now.Load().expire[part] })
			}
			group.Go(func() error { p.keepSecrets(ctx, secrets.New(o).Sync, &now); return nil })
			err = p.serveProbes(ctx, group, a.probes, a.metrics, func() []console.Check {
				return []console.Check{{Name: "secrets", Err: now.Load().err}}
			})
			if err != nil {
				return errors.Join(stopped(group, err), p.close())
			}
			return errors.Join(group.Wait(), p.close())
		},
	}
	a.observeFlags(cmd)
	f := cmd.Flags()
	f.StringVar(&secret, "secret", "chancery-authority", "the Secret with the authority")
	f.StringVar(&source, "from-secret", "", "a TLS Secret with the certificate and key of the authority, as written by cert-manager; empty for a self-signed one")
	f.StringArrayVar(&issue, "issue", nil, "a part, or an operator or viewer, and the Secret for its credentials, ROLE/NAME=SECRET; can be repeated")
	f.DurationVar(&lifetime, "lifetime", certLifetime, "how long the certificate is valid")
	cmd.Flags().StringP("namespace", "n", "", "Kubernetes namespace; where the Secrets are; default: the pod's own")
	return cmd
}

// kept is what became of the Secrets.
type kept struct {
	expire map[secrets.Part]time.Time
	err    error
}

// keepSecrets keeps them up to date until ctx ends.
func (p *process) keepSecrets(ctx context.Context, sync func(context.Context) (map[secrets.Part]time.Time, error), now *atomic.Pointer[kept]) {
	for ctx.Err() == nil {
		expire, err := sync(ctx)
		now.Store(&kept{expire, err})
		wait := secretsPeriod
		if err != nil && ctx.Err() == nil {
			p.log.ErrorContext(ctx, "credentials are not up to date", slog.Any("err", err))
			wait = secretsRetry
		}
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
}

// parseIssue reads --issue ROLE/NAME=SECRET flags.
func parseIssue(flags []string) ([]secrets.Part, error) {
	if len(flags) == 0 {
		return nil, errors.New("authority needs --issue ROLE/NAME=SECRET, the credentials to maintain")
	}
	var out []secrets.Part
	for _, f := range flags {
		who, secret, _ := strings.Cut(f, "=")
		role, name, _ := strings.Cut(who, "/")
		switch {
		case name == "" || secret == "" || !slices.Contains(pki.Roles, pki.Role(role)) || pki.Role(role) == pki.Holder:
			return nil, fmt.Errorf("--issue %q: want ROLE/NAME=SECRET, such as hub/hub=chancery-hub", f)
		case slices.ContainsFunc(out, func(p secrets.Part) bool { return p.Secret == secret }):
			return nil, fmt.Errorf("--issue %q: the Secret %s is taken by another --issue", f, secret)
		}
		out = append(out, secrets.Part{Role: pki.Role(role), Name: name, Secret: secret})
	}
	return out, nil
}

// showExpiry adds the metric by which certificates are watched; without one it is 0.
func (p *process) showExpiry(role pki.Role, name string, expires func() time.Time) {
	p.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "chancery_certificate_expiration_timestamp_seconds", Help: "When a certificate of the install expires.",
		ConstLabels: prometheus.Labels{"role": string(role), "name": name},
	}, func() float64 { return float64(max(0, expires().Unix())) }))
}
