package natsbus_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// TestOtherServers: a collector publishes and reads back through a server that does not have the
// stream, as docs/platform/external-nats.md describes.
func TestOtherServers(t *testing.T) {
	const accounts = "accounts { CHANCERY { jetstream: enabled, users: [{user: u}] }, SYS {} }\nsystem_account: SYS\nno_auth_user: u\n"
	const domain = "default_js_domain: {CHANCERY: \"\"}\n"
	at := func() string { return fmt.Sprint("127.0.0.1:", testbed.FreePort(t, "127.0.0.1")) }
	leaves, gateways := []string{at(), at()}, []string{at(), at()}
	core := testbed.NATS(t, testbed.NATSOptions{Nodes: 2, Config: func(i int) string {
		return accounts + domain + fmt.Sprintf("leafnodes { listen: %q }\ngateway { name: test, listen: %q }", leaves[i], gateways[i])
	}})
	hub := connect(t, natsbus.ConnectOptions{Name: "hub", URLs: core.URLs(), Logger: quiet})
	if _, err := ensure(t, hub, natsbus.StreamOptions{MaxBytes: 1 << 24}); err != nil {
		t.Fatal(err)
	}
	east := ledgertest.NewCollector("east")
	for name, config := range map[string]string{
		"leaf node":    domain + fmt.Sprintf("leafnodes { remotes: [{url: \"nats://u@%s\", account: CHANCERY}] }", leaves[0]),
		"supercluster": fmt.Sprintf("gateway { name: far, listen: %q, gateways: [{name: test, url: \"nats://%s\"}] }", at(), gateways[0]),
	} {
		t.Run(name, func(t *testing.T) {
			far := testbed.NATS(t, testbed.NATSOptions{NoJetStream: true, Config: func(int) string { return accounts + "server_name: far\n" + config }})
			conn := connect(t, natsbus.ConnectOptions{Name: "east", Cluster: "east", URLs: far.URLs(), Logger: quiet})
			until(t, "a batch is published and read back", func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				var batch []natsbus.Message
				for range 2 {
					m := east.Put("web", name)
					batch = append(batch, natsbus.Message{Record: m.Record, Subject: m.Subject, MsgID: nats.NewInbox()})
				}
				if _, err := natsbus.NewPublisher(conn, patience).PublishBatch(ctx, batch); err != nil {
					return false
				}
				answer, err := conn.RequestWithContext(ctx, "$JS.API.STREAM.MSG.GET."+natsbus.StreamName, []byte(`{"seq":1}`))
				return err == nil && bytes.Contains(answer.Data, []byte(batch[0].Subject))
			})
		})
	}
}
