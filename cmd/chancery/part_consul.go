package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/xds/live"
	"github.com/chancery-dev/chancery/xds/live/consul"
)

// consulConfig says how an edge asks the Consuls that ConsulResolvers name.
type consulConfig struct {
	// ConsulTokens are ADDRESS=FILE, the address as a ConsulResolver has it.
	ConsulTokens []string
	ConsulCA     string // file of trust anchors for https:// addresses, "" for the machine's
}

func (c *consulConfig) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringArrayVar(&c.ConsulTokens, "consul-token", nil, "ADDRESS=FILE with the token for the Consul at an address used in ConsulResolvers; can be repeated")
	f.StringVar(&c.ConsulCA, "consul-ca", "", "file with trust anchors for Consuls at https:// addresses; default: the machine's")
}

// source returns what asks Consul.
func (c consulConfig) source(log *slog.Logger) (live.ConsulSource, error) {
	o := consul.Options{HostIP: os.Getenv("HOST_IP"), Tokens: map[string]string{}, Log: log}
	for _, t := range c.ConsulTokens {
		address, file, ok := strings.Cut(t, "=")
		if !ok || address == "" || file == "" {
			return nil, fmt.Errorf("--consul-token %q: want ADDRESS=FILE", t)
		}
		o.Tokens[address] = file
	}
	if c.ConsulCA != "" {
		b, err := os.ReadFile(c.ConsulCA)
		if err != nil {
			return nil, fmt.Errorf("--consul-ca: %w", err)
		}
		pool := x509.NewCertPool()
		if !pool.AppendCertsFromPEM(b) {
			return nil, fmt.Errorf("--consul-ca %s: the file has no PEM certificate", c.ConsulCA)
		}
		o.TLS = &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
	}
	return consul.New(o), nil
}
