package xds_test

import (
	"fmt"
	"net"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	clusterv3 "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	gcp "github.com/envoyproxy/go-control-plane/pkg/cache/v3"
	"github.com/envoyproxy/go-control-plane/pkg/resource/v3"
	"github.com/envoyproxy/go-control-plane/pkg/server/delta/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/xds"
	"github.com/chancery-dev/chancery/xds/cache"
)

const comparedResources = 10_000

// BenchmarkCaches changes one of 10,000 upstreams in several servers in turn, and measures how long it
// takes until each client has it. Each server has clients of its own, on a Unix socket.
func BenchmarkCaches(b *testing.B) {
	for _, clients := range []int{1, 100, 1000} {
		b.Run(fmt.Sprint("clients=", clients), func(b *testing.B) {
			ours, stalled, raw := ourServer(b, "ours"), ourServer(b, "stalled"), rawServer(b)
			linear, snapshot := linearServer(b), snapshotServer(b)
			all := []*rival{ours, stalled, raw, linear, snapshot}
			for _, r := range all {
				r.connect(clients)
			}
			stalled.subscribe() // and never read
			for b.Loop() {
				linear.round()
				snapshot.round()
				runtime.GC() // of their garbage
				for i := range 120 {
					all[i%3].round()
				}
			}
			for _, r := range all {
				b.ReportMetric(quantile(r.last, 0.5), r.name+"-ms")
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(quantile(linear.last, 0.5)/quantile(ours.last, 0.5), "linear/ours")
			b.ReportMetric(quantile(ours.last, 0.5)/quantile(raw.last, 0.5), "ours/raw")
			b.ReportMetric(quantile(stalled.each, 0.99)/quantile(ours.each, 0.99), "stalled/ours-p99")
		})
	}
}

// quantile returns milliseconds.
func quantile(all []time.Duration, q float64) float64 {
	slices.Sort(all)
	return all[int(q*float64(len(all)))].Seconds() * 1000
}

// rival is a server with its clients.
type rival struct {
	*testing.B
	name     string
	listener net.Listener
	change   func(*clusterv3.Cluster)
	running  sync.WaitGroup
	arrived  chan time.Time // a client has a response
	idle     chan struct{}  // the server has processed its acknowledgement
	clients  int

	each, last []time.Duration // until each client had a change, and the last one
}

func newRival(b *testing.B, name string) *rival {
	r := &rival{B: b, name: name, arrived: make(chan time.Time, 1000), idle: make(chan struct{}, 1000)}
	var err error
	r.listener, err = net.Listen("unix", fmt.Sprint("@chancery-bench-", name, time.Now().UnixNano()))
	r.must(err)
	b.Cleanup(r.running.Wait)
	return r
}

func (r *rival) must(err error) {
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rival) serve(ads discovery.AggregatedDiscoveryServiceServer) {
	g := grpc.NewServer()
	discovery.RegisterAggregatedDiscoveryServiceServer(g, ads)
	r.running.Go(func() { _ = g.Serve(r.listener) })
	r.Cleanup(g.Stop)
}

func (r *rival) subscribe() grpc.ClientStream {
	conn, err := grpc.NewClient("unix-abstract:"+r.listener.Addr().String()[1:], grpc.WithTransportCredentials(insecure.NewCredentials()))
	r.must(err)
	r.Cleanup(func() { _ = conn.Close() })
	str, err := discovery.NewAggregatedDiscoveryServiceClient(conn).DeltaAggregatedResources(r.Context())
	r.must(err)
	r.must(str.Send(&discovery.DeltaDiscoveryRequest{TypeUrl: resource.ClusterType, Node: &corev3.Node{Id: "envoy"}}))
	return str
}

// connect adds clients that acknowledge everything, and decode only the nonce.
func (r *rival) connect(clients int) {
	for ; r.clients < clients; r.clients++ {
		str := r.subscribe()
		r.running.Go(func() {
			for m := new(emptypb.Empty); str.RecvMsg(m) == nil; m = new(emptypb.Empty) {
				r.arrived <- time.Now()
				ack := &discovery.DeltaDiscoveryRequest{TypeUrl: resource.ClusterType}
				for b := m.ProtoReflect().GetUnknown(); ack.ResponseNonce == ""; {
					field, _, n := protowire.ConsumeField(b)
					if field == 5 {
						ack.ResponseNonce, _ = protowire.ConsumeString(b[1:])
					}
					b = b[n:]
				}
				_ = str.SendMsg(ack) // then RecvMsg fails too
			}
		})
		<-r.arrived
		<-r.idle
	}
}

func (r *rival) round() {
	changed, begin := comparedUpstream(0, len(r.last)+1), time.Now()
	r.change(changed)
	for range r.clients {
		r.each = append(r.each, (<-r.arrived).Sub(begin))
	}
	r.last = append(r.last, slices.Max(r.each[len(r.each)-r.clients:]))
	for range r.clients {
		<-r.idle
	}
}

func comparedUpstream(i, version int) *clusterv3.Cluster {
	return &clusterv3.Cluster{
		Name: fmt.Sprintf("east/default/service-%05d/80", i), AltStatName: fmt.Sprintf("service_%05d_%d", i, version), ConnectTimeout: durationpb.New(time.Second),
	}
}

func ourServer(b *testing.B, name string) *rival {
	r := newRival(b, name)
	c := cache.New(cache.Options{WarmLimit: time.Hour, OnResult: func(projector.EnvoyResult) { r.idle <- struct{}{} }})
	var updates []projector.Update
	for i := range comparedResources {
		u := comparedUpstream(i, 0)
		updates = append(updates, put(b, u.Name, u))
	}
	s := projector.EmptySnapshot().With(updates)
	c.Offer(target(1, s), s)
	r.change = func(u *clusterv3.Cluster) {
		s = s.With([]projector.Update{put(b, u.Name, u)})
		c.Offer(target(uint64(len(r.last)+2), s), s)
	}
	r.running.Go(func() { _ = xds.Serve(b.Context(), xds.Endpoint{Listener: r.listener, Registry: xds.Only(c, "")}) })
	return r
}

// watched serves a cache of go-control-plane, and says when it has processed an acknowledgement.
type watched struct {
	discovery.UnimplementedAggregatedDiscoveryServiceServer
	gcp.Cache
	idle chan<- struct{}
}

func (w watched) DeltaAggregatedResources(str discovery.AggregatedDiscoveryService_DeltaAggregatedResourcesServer) error {
	return delta.NewServer(str.Context(), w, nil).DeltaStreamHandler(str, resource.AnyType)
}

func (w watched) CreateDeltaWatch(req *gcp.DeltaRequest, sub gcp.Subscription, out chan gcp.DeltaResponse) (func(), error) {
	cancel, err := w.Cache.CreateDeltaWatch(req, sub, out)
	if req.GetResponseNonce() != "" {
		w.idle <- struct{}{}
	}
	return cancel, err
}

func linearServer(b *testing.B) *rival {
	r, all := newRival(b, "linear"), map[string]types.Resource{}
	for i := range comparedResources {
		u := comparedUpstream(i, 0)
		all[u.Name] = u
	}
	c := gcp.NewLinearCache(resource.ClusterType, gcp.WithInitialResources(all))
	r.change = func(u *clusterv3.Cluster) { r.must(c.UpdateResource(u.Name, u)) }
	r.serve(watched{Cache: c, idle: r.idle})
	return r
}

// snapshotServer has one snapshot for all clients, which is the best case.
func snapshotServer(b *testing.B) *rival {
	r, c := newRival(b, "snapshot"), gcp.NewSnapshotCache(true, gcp.IDHash{}, nil)
	var all []types.Resource
	for i := range comparedResources {
		all = append(all, comparedUpstream(i, 0))
	}
	r.change = func(u *clusterv3.Cluster) {
		all[0] = u
		s, err := gcp.NewSnapshot(u.AltStatName, map[string][]types.Resource{resource.ClusterType: all})
		r.must(err)
		r.must(c.SetSnapshot(b.Context(), "envoy", s))
	}
	r.change(comparedUpstream(0, 0))
	r.serve(watched{Cache: c, idle: r.idle})
	return r
}

// broadcaster sends the same bytes to all streams, and knows nothing of them.
type broadcaster struct {
	discovery.UnimplementedAggregatedDiscoveryServiceServer
	streams sync.Map
	idle    chan<- struct{}
}

func (s *broadcaster) DeltaAggregatedResources(str discovery.AggregatedDiscoveryService_DeltaAggregatedResourcesServer) error {
	_, _ = str.Recv() // an error shows below
	_ = str.Send(&discovery.DeltaDiscoveryResponse{Nonce: "1"})
	s.streams.Store(str, nil)
	for {
		if _, err := str.Recv(); err != nil {
			return err
		}
		s.idle <- struct{}{}
	}
}

func rawServer(b *testing.B) *rival {
	r := newRival(b, "raw")
	s := &broadcaster{idle: r.idle}
	r.change = func(u *clusterv3.Cluster) {
		body, err := anypb.New(u)
		r.must(err)
		wire, err := proto.Marshal(&discovery.DeltaDiscoveryResponse{
			SystemVersionInfo: fmt.Sprintf("%012d", 0), TypeUrl: resource.ClusterType, Nonce: "100",
			Resources: []*discovery.Resource{{Name: u.Name, Version: fmt.Sprintf("%032d", 0), Resource: body}},
		})
		r.must(err)
		m := &emptypb.Empty{}
		m.ProtoReflect().SetUnknown(wire)
		for str := range s.streams.Range {
			r.must(str.(grpc.ServerStream).SendMsg(m))
		}
	}
	r.serve(s)
	return r
}
