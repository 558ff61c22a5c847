package otlp_test

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/federation/hub/otlp"
)

// open opens an exporter with variables, which are written as in a shell and without OTEL_.
func open(t *testing.T, variables string) (*otlp.Exporter, error) {
	t.Helper()
	for _, v := range strings.Fields(variables) {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv("OTEL_"+name, value)
	}
	return otlp.Open(t.Context(), otlp.Config{Build: "test", Instance: "a", Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()})
}

func change(reason string) hub.Trace {
	now := time.Now()
	return hub.Trace{
		Parent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
		Root:   hub.Span{Name: "change", Start: now, End: now, Error: reason},
	}
}

func TestVariables(t *testing.T) {
	const endpoint = "EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:1 "
	for variables, want := range map[string]string{
		"":                                "tracing is off",
		"SERVICE_NAME=a":                  "tracing is off",
		endpoint + "SDK_DISABLED=TRUE":    "tracing is off",
		endpoint + "TRACES_EXPORTER=none": "tracing is off",

		endpoint:               "",
		"TRACES_EXPORTER=otlp": "",
		"EXPORTER_OTLP_TRACES_ENDPOINT=https://127.0.0.1:1/traces":                       "",
		endpoint + "EXPORTER_OTLP_PROTOCOL=http/json EXPORTER_OTLP_TRACES_PROTOCOL=grpc": "",

		"TRACES_EXPORTER=zipkin":                      "OTEL_TRACES_EXPORTER",
		"EXPORTER_OTLP_ENDPOINT=tempo:4317":           "OTEL_EXPORTER_OTLP_ENDPOINT",
		endpoint + "EXPORTER_OTLP_PROTOCOL=http/json": "OTEL_EXPORTER_OTLP_PROTOCOL",
		endpoint + "RESOURCE_ATTRIBUTES=team":         "OTEL_RESOURCE_ATTRIBUTES",
	} {
		t.Run(variables, func(t *testing.T) {
			e, err := open(t, variables)
			if err == nil {
				e.Close()
			}
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("got the error %v, want %q", err, want)
			}
		})
	}
}

func TestWhatIsSent(t *testing.T) {
	invalid := change("")
	invalid.Parent = "none"
	for name, c := range map[string]struct {
		variables string
		traces    []hub.Trace
		spans     int64
	}{
		"a reason that is no UTF-8": {traces: []hub.Trace{change("\xff"), change("a" + strings.Repeat("é", 1<<20))}, spans: 2},
		"an invalid traceparent":    {traces: []hub.Trace{invalid, change("")}, spans: 1},
		"a sampler":                 {variables: " TRACES_SAMPLER=parentbased_traceidratio TRACES_SAMPLER_ARG=0", traces: []hub.Trace{change("")}},
	} {
		t.Run(name, func(t *testing.T) {
			var spans atomic.Int64
			receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				var request collector.ExportTraceServiceRequest
				body, err := io.ReadAll(r.Body)
				if err != nil || len(body) > 4096 || proto.Unmarshal(body, &request) != nil {
					t.Errorf("received %d bytes: %v", len(body), err)
					return
				}
				spans.Add(int64(len(request.GetResourceSpans()[0].GetScopeSpans()[0].GetSpans())))
			}))
			defer receiver.Close()
			e, err := open(t, "BSP_SCHEDULE_DELAY=1 EXPORTER_OTLP_ENDPOINT="+receiver.URL+c.variables)
			if err != nil {
				t.Fatal(err)
			}
			for _, trace := range c.traces {
				e.Export(trace)
			}
			for deadline := time.Now().Add(time.Minute); spans.Load() < c.spans && time.Now().Before(deadline); {
				<-time.After(5 * time.Millisecond)
			}
			e.Close()
			if got := spans.Load(); got != c.spans {
				t.Errorf("received %d spans, want %d", got, c.spans)
			}
		})
	}
}

// TestAReceiverThatHangs would never end if Export or Close waited for the receiver.
func TestAReceiverThatHangs(t *testing.T) {
	asked, release := make(chan struct{}, 1), make(chan struct{})
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		select {
		case asked <- struct{}{}:
		default:
		}
		<-release
	}))
	defer receiver.Close()
	defer close(release)
	e, err := open(t, "BSP_SCHEDULE_DELAY=1 BSP_EXPORT_TIMEOUT=86400000 EXPORTER_OTLP_TIMEOUT=86400000 EXPORTER_OTLP_ENDPOINT="+receiver.URL)
	if err != nil {
		t.Fatal(err)
	}
	e.Export(change(""))
	<-asked
	for range 20_000 { // more than the queue takes
		e.Export(change(""))
	}
	e.Close()
}
