// Command otlp runs the OTLP receiver of the OpenTelemetry Collector, for the test of Chancery's traces.
//
//	otlp GRPC_ADDRESS HTTP_ADDRESS
//
// It writes each batch of spans to standard output as a line of protobuf in base64, and runs until standard input is closed.
package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"log"
	"os"
	"sync"

	"go.opentelemetry.io/collector/component"
	"go.opentelemetry.io/collector/component/componenttest"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/consumer"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/receiver"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: otlp GRPC_ADDRESS HTTP_ADDRESS")
	}
	if err := run(context.Background(), os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, grpcAddress, httpAddress string) error {
	factory := otlpreceiver.NewFactory()
	cfg := factory.CreateDefaultConfig()
	protocols := map[string]any{"grpc": map[string]any{"endpoint": grpcAddress}, "http": map[string]any{"endpoint": httpAddress}}
	if err := confmap.NewFromStringMap(map[string]any{"protocols": protocols}).Unmarshal(cfg); err != nil {
		return err
	}
	var stdout sync.Mutex
	printer, err := consumer.NewTraces(func(_ context.Context, traces ptrace.Traces) error {
		batch, err := new(ptrace.ProtoMarshaler).MarshalTraces(traces)
		if err != nil {
			return err
		}
		stdout.Lock()
		defer stdout.Unlock()
		_, err = fmt.Println(base64.StdEncoding.EncodeToString(batch))
		return err
	})
	if err != nil {
		return err
	}
	settings := receiver.Settings{ID: component.NewID(factory.Type()), TelemetrySettings: componenttest.NewNopTelemetrySettings()}
	r, err := factory.CreateTraces(ctx, settings, cfg, printer)
	if err != nil {
		return err
	}
	if err := r.Start(ctx, componenttest.NewNopHost()); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		return err
	}
	return r.Shutdown(ctx)
}
