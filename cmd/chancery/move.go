package main

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"reflect"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/console"
	"github.com/chancery-dev/chancery/internal/disk"
)

// The installer runs the hidden commands of this file in pods, to move or restore a hub.

// volumeCommand opens the volume of a stopped hub to chancery backup --offline and chancery restore.
func volumeCommand() *cobra.Command {
	var empty bool
	cmd := &cobra.Command{
		Use: "volume VOLUME AUTHORITY PROBES", Short: "Keep the volume of a stopped hub open", Hidden: true, Args: cobra.ExactArgs(3),
		RunE: func(cmd *cobra.Command, args []string) error {
			authority, err := openAuthority(args[1])
			if err == nil && empty {
				err = setAsideHub(args[0])
			}
			if err != nil {
				return err
			}
			data := filepath.Join(args[0], "hub")
			if err := errors.Join(os.MkdirAll(data, 0o700), disk.Replace(filepath.Join(data, "decision.pub"), authority.DecisionPublic())); err != nil {
				return err
			}
			l, err := listen("probes", "PROBES", args[2])
			if err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			return serveHTTP(ctx, l, console.Probes(func() []console.Check { return nil }))
		},
	}
	cmd.Flags().BoolVar(&empty, "set-aside", false, "rename the directories of the hub and of NATS first")
	return cmd
}

func setAsideHub(volume string) error {
	suffix := time.Now().UTC().Format(".replaced-20060102-150405.000")
	for _, name := range []string{"hub", "nats"} {
		dir := filepath.Join(volume, name)
		if err := os.Rename(dir, dir+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return disk.SyncDir(volume)
}

// redirect has addresses that take precedence over an edge's --hub and --nats. To change these flags
// would replace the pod, and a restored hub needs to hear what the running edge has seen.
type redirect struct {
	Hub  []string `json:"hub"`
	NATS []string `json:"nats"`
}

func redirectPath(data string) string { return filepath.Join(data, "redirect.json") }

func redirectCommand() *cobra.Command {
	var to redirect
	cmd := &cobra.Command{
		Use: "redirect DATA --hub URL --nats URL", Short: "Send the hub's new address to a running edge", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if _, err := console.NewContent(to.Hub, nil); err != nil || len(to.NATS) == 0 {
				return usageError("redirect needs --hub https://host:7443 and --nats tls://host:4222")
			}
			b, err := json.Marshal(to)
			if err != nil {
				return err
			}
			return disk.Replace(redirectPath(args[0]), b)
		},
	}
	cmd.Flags().StringSliceVar(&to.Hub, "hub", nil, "API of a replica of the hub, https://host:7443")
	cmd.Flags().StringSliceVar(&to.NATS, "nats", nil, "URL of a NATS server, tls://host:4222")
	return cmd
}

// redirected returns the addresses of an edge's redirect or, if it has none that can be read, r.
func (r redirect) redirected(data string) redirect {
	var to redirect
	if b, err := os.ReadFile(redirectPath(data)); err != nil || json.Unmarshal(b, &to) != nil {
		return r
	}
	return to
}

// watch starts the program again, in this process, when it is redirected to other addresses than r.
// An orderly end would drain the Envoy. This one is like a crash, which no request notices.
func (r redirect) watch(ctx context.Context, p *process) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if reflect.DeepEqual(r, r.redirected(p.data)) {
			continue
		}
		p.log.InfoContext(ctx, "the hub has moved; restarting", slog.String("file", redirectPath(p.data)))
		err := syscall.Exec("/proc/self/exe", os.Args, os.Environ())
		p.log.ErrorContext(ctx, "the edge cannot switch to the hub's new address; restart it", slog.Any("err", err))
		return
	}
}
