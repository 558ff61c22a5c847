package e2e_test

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	otlp "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// receiver collects spans by OTLP, over gRPC and over HTTP. If CHANCERY_OTLP names the program of tools/otlp, as in
// make test-tracing, they go through the receiver of the OpenTelemetry Collector.
type receiver struct {
	otlp.UnimplementedTraceServiceServer
	grpc, http string // addresses

	mu  sync.Mutex
	all otlp.ExportTraceServiceRequest // guarded by mu
}

func startReceiver(t *testing.T) *receiver {
	ip := testbed.Loopback(t).IP(1)
	r := &receiver{grpc: ip + ":4317", http: ip + ":4318"}
	if program := os.Getenv("CHANCERY_OTLP"); program != "" {
		r.runProgram(t, program)
		return r
	}
	listen := func(address string) net.Listener {
		l, err := net.Listen("tcp", address)
		must(t, err)
		return l
	}
	overGRPC := grpc.NewServer()
	otlp.RegisterTraceServiceServer(overGRPC, r)
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/traces", func(_ http.ResponseWriter, req *http.Request) {
		if body, err := io.ReadAll(req.Body); err == nil {
			r.decode(t, body)
		}
	})
	overHTTP := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
	grpcListener, httpListener := listen(r.grpc), listen(r.http)
	var servers sync.WaitGroup
	servers.Go(func() { _ = overGRPC.Serve(grpcListener) }) // both end when they are closed
	servers.Go(func() { _ = overHTTP.Serve(httpListener) })
	t.Cleanup(func() {
		overGRPC.Stop()
		_ = overHTTP.Close() // the test is over
		servers.Wait()
	})
	return r
}

func (r *receiver) runProgram(t *testing.T, program string) {
	cmd := exec.Command(program, r.grpc, r.http)
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	var reader sync.WaitGroup
	reader.Go(func() {
		lines := bufio.NewScanner(out)
		lines.Buffer(nil, 16<<20)
		for lines.Scan() {
			batch, err := base64.StdEncoding.DecodeString(lines.Text())
			if err != nil {
				t.Error(err)
			}
			r.decode(t, batch)
		}
	})
	t.Cleanup(func() {
		must(t, in.Close())
		reader.Wait()
		must(t, cmd.Wait())
	})
}

func (r *receiver) decode(t *testing.T, batch []byte) {
	var request otlp.ExportTraceServiceRequest
	if err := proto.Unmarshal(batch, &request); err != nil {
		t.Error(err)
	}
	_, _ = r.Export(t.Context(), &request) // never fails
}

func (r *receiver) Export(_ context.Context, request *otlp.ExportTraceServiceRequest) (*otlp.ExportTraceServiceResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	proto.Merge(&r.all, request)
	return &otlp.ExportTraceServiceResponse{}, nil
}

// text returns everything that was received.
func (r *receiver) text() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return prototext.Format(&r.all)
}

// trace returns the root of a trace, which is nil until it has arrived, and the other spans in the order of their arrival.
func (r *receiver) trace(id string) (root *tracepb.Span, steps []*tracepb.Span) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, resource := range r.all.GetResourceSpans() {
		for _, scope := range resource.GetScopeSpans() {
			for _, s := range scope.GetSpans() {
				switch {
				case hex.EncodeToString(s.GetTraceId()) != id:
				case len(s.GetParentSpanId()) == 0:
					root = s
				default:
					steps = append(steps, s)
				}
			}
		}
	}
	return root, steps
}

func attributeOf(s *tracepb.Span, key string) string {
	for _, a := range s.GetAttributes() {
		if a.GetKey() == "chancery."+key {
			return a.GetValue().GetStringValue()
		}
	}
	return ""
}

// traced is an install that sends its traces to a receiver.
type traced struct {
	*System
	*receiver
	client *httpapi.Client
	seen   []string // IDs of the traces that were checked
}

// expect waits for the trace of an object's newest change, whose ID it takes from history. want is
// "OUTCOME: STEPS", with the ring for a wave and an exclamation mark after what failed. reason is part of the reason.
func (s *traced) expect(object, want, reason string) {
	s.TB.Helper()
	var root *tracepb.Span
	var steps []*tracepb.Span
	var id string
	name := func(name string, span *tracepb.Span) string {
		if span.GetStatus().GetCode() == tracepb.Status_STATUS_CODE_ERROR && span.GetStatus().GetMessage() != "" {
			return name + "!"
		}
		return name
	}
	s.Eventually("the trace of "+object, func() error {
		events, err := s.client.History(s.TB.Context(), url.Values{"object": {object}})
		newest := slices.IndexFunc(events.Items, func(e httpapi.Event) bool { return e.Trace != "" })
		if newest < 0 || slices.Contains(s.seen, events.Items[newest].Trace) {
			return fmt.Errorf("history has no new trace: %w", err)
		}
		id = events.Items[newest].Trace
		root, steps = s.trace(id)
		got := name(attributeOf(root, "outcome"), root) + ":"
		for _, step := range steps {
			got += " " + name(cmp.Or(attributeOf(step, "ring"), step.GetName()), step)
		}
		if got != want {
			return fmt.Errorf("got %q (%s), want %q", got, attributeOf(root, "reason"), want)
		}
		return nil
	})
	s.seen = append(s.seen, id)
	if got := attributeOf(root, "reason"); !strings.Contains(got, reason) {
		s.TB.Errorf("%s: the reason is %q, want %q in it", object, got, reason)
	}
	for _, step := range steps {
		times := []uint64{root.GetStartTimeUnixNano(), step.GetStartTimeUnixNano(), step.GetEndTimeUnixNano(), root.GetEndTimeUnixNano()}
		// A deletion here returns to a snapshot that was validated before.
		mustLast := step.GetName() == "wave" || step.GetName() == "validated" && attributeOf(root, "operation") == "put"
		if mustLast && times[1] == times[2] {
			s.TB.Errorf("%s: the span %v takes no time", object, step)
		}
		if !slices.IsSorted(times) || !bytes.Equal(step.GetParentSpanId(), root.GetSpanId()) {
			s.TB.Errorf("%s: the span %v is no part of %v", object, step, root)
		}
	}
}

func TestTracesOfServe(t *testing.T) {
	s := &traced{receiver: startReceiver(t), System: newSystem(t, "east")}
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://"+s.http)
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "20")
	t.Setenv("OTEL_SERVICE_NAME", "gateway-under-test")
	const host, served = "web.example.com", "served: observed recorded compiled validated served"
	backend := s.Backend("web") + ":8080"
	cert, key, _ := s.roots.Issue(t, host, time.Hour)
	s.Write("east", "host.yaml", Documents(Listeners(), Host("web", host, "web"), TLSSecret("web", cert, key)))
	s.Start()
	s.Ready()
	s.InSync()
	var err error
	s.client, err = s.Client()
	must(t, err)
	s.expect("secret/default/web", served, "")

	s.Write("east", "web.yaml", Mapping("web", host, "/", backend))
	s.expect("mapping/default/web", served, "")
	if out, _, _ := s.Run("history", "mapping/default/web", "-o", "wide"); !strings.Contains(out, s.seen[1]) {
		t.Errorf("history -o wide lacks the trace %s:\n%s", s.seen[1], out)
	}
	s.Remove("east", "web.yaml")
	s.expect("mapping/default/web", served, "")
	s.Write("east", "bad.yaml", Mapping("bad", host, "/(", backend, "prefix_regex: true"))
	s.expect("mapping/default/bad", "rejected!: observed recorded compiled", "prefix")
	if _, talk, code := s.Run("freeze", "--reason", "the sale"); code != 0 {
		t.Fatal(talk)
	}
	s.Write("east", "late.yaml", Mapping("late", host, "/late/", backend))
	s.expect("mapping/default/late", "held!: observed recorded compiled", "the sale")

	all := s.text()
	if !strings.Contains(all, "gateway-under-test") {
		t.Error("OTEL_SERVICE_NAME has no effect")
	}
	for _, pem := range [][]byte{cert, key} {
		if strings.Contains(all, string(pem[40:70])) || strings.Contains(all, base64.StdEncoding.EncodeToString(pem[39:69])) {
			t.Errorf("the traces have data of the Secret:\n%s", all)
		}
	}
}

// TestTracesOfWaves runs the parts apart, with three rings.
func TestTracesOfWaves(t *testing.T) {
	s := &traced{receiver: startReceiver(t)}
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://"+s.grpc)
	t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "20")
	g := startGated(t, 3, "east")
	s.System, s.client = g.System, g.client
	web := Route{Name: "web", Host: "web.example.com", Path: "/"}
	good, other := g.Backend("good")+":8080", g.Backend("other")+":8080"
	g.writeIn("shop", "host.yaml", Host("web", web.Host, ""))
	g.writeIn("shop", "web.yaml", Mapping("web", web.Host, "/", good))
	loads := g.send(20, web, g.edges...)
	g.Eventually("the route is served", func() error { return answerAll(loads, web, "good") })
	patience := "--timeout=" + Patience.String()
	g.operate("wait", "-f", g.ClusterPath("east", ""), patience)
	g.Write("east", "fleet.yaml", `apiVersion: chancery.dev/v1alpha1
kind: Fleet
metadata: {name: east, namespace: platform}
spec:
  rollout:
    rings: [{name: canary, share: 1}, {name: early, share: 50}]
    soak: 200ms
    minRequests: 3
    onNoData: wait
`)
	g.operate("wait", "-f", g.ClusterPath("east", "fleet.yaml"), patience)

	g.writeIn("shop", "web.yaml", Mapping("web", web.Host, "/", other))
	s.expect("mapping/shop/web", "served: observed recorded compiled validated canary early served", "")
	g.writeIn("shop", "web.yaml", Mapping("web", web.Host, "/", g.IP(99)+":8080"))
	s.expect("mapping/shop/web", "held!: observed recorded compiled validated canary!", "hold")
}
