package edge_test

import (
	"path/filepath"
	"testing"

	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/xds/cache"
	"github.com/chancery-dev/chancery/xds/edge"
)

// TestReady checks that an Envoy which refuses a snapshot is ready only if it has an earlier one, and
// that one which has crashed is not.
func TestReady(t *testing.T) {
	for name, has := range map[string]map[string]string{"new": nil, "old": {"upstream": "earlier"}} {
		t.Run(name, func(t *testing.T) {
			var dir string
			h, e := start(t, func(c *edge.Config) { dir, c.Admin = c.Dir, filepath.Join(c.Dir, "admin.sock") })
			by := ledgertest.NewHub()
			by.TermBegun()
			h.until("a status", serves(0))
			h.announce(h.target(by, 1))
			h.until("the target", serves(1))

			conn, err := grpc.NewClient("unix:"+filepath.Join(dir, "xds.sock"), grpc.WithTransportCredentials(insecure.NewCredentials()))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			stream, err := discovery.NewAggregatedDiscoveryServiceClient(conn).DeltaAggregatedResources(t.Context(), grpc.WaitForReady(true))
			if err != nil {
				t.Fatal(err)
			}
			url := cache.TypeURL(projector.Upstreams)
			send := func(r *discovery.DeltaDiscoveryRequest) {
				if err := stream.Send(r); err != nil {
					t.Fatal(err)
				}
			}
			answer := func(refusal *statuspb.Status, want projector.ResultKind) {
				r, err := stream.Recv()
				if err != nil {
					t.Fatal(err)
				}
				send(&discovery.DeltaDiscoveryRequest{TypeUrl: url, ResponseNonce: r.GetNonce(), ErrorDetail: refusal})
				h.until("the result", func(s federation.EdgeStatus) bool { return len(s.Envoys) == 1 && s.Envoys[0].Kind == want })
			}
			send(&discovery.DeltaDiscoveryRequest{TypeUrl: url, InitialResourceVersions: has})
			answer(&statuspb.Status{Message: "no"}, projector.Nacked)
			if err := e.Ready(); (err == nil) != (has != nil) {
				t.Errorf("after a refusal, Ready returns %v", err)
			}
			h.announce(h.target(by, 2))
			answer(nil, projector.Acked)
			if err := e.Ready(); err != nil {
				t.Error(err)
			}
			if err := conn.Close(); err != nil {
				t.Fatal(err)
			}
			h.until("no Envoy", func(s federation.EdgeStatus) bool { return len(s.Envoys) == 0 })
			if e.Ready() == nil {
				t.Error("the edge is ready although its Envoy is gone")
			}
		})
	}
}
