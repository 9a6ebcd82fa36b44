package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"

	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetricgrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetrichttp"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/exporters/stdout/stdoutmetric"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"coordd.dev/internal/platform/input"
)

// This file selects exporters based on OpenTelemetry's environment variables. It does not use the autoexport
// library, which exports to localhost by default, opens its own port for the value prometheus, and does not support
// lists, uppercase values or OTEL_SDK_DISABLED.

var errUnknownExporter = errors.New("coordd supports only the otlp and console exporters")

// openExporters returns the exporters for a signal, which is TRACES or METRICS. If the environment names no
// exporters, fallback is used instead. Prometheus metrics are always served on the admin port, regardless of
// this setting.
func openExporters[E any](ctx context.Context, logger *slog.Logger, signal, fallback string, open func(ctx context.Context, kind string) (E, error)) (all []E) {
	if lowerEnv("OTEL_SDK_DISABLED") == "true" {
		return nil
	}
	variable := "OTEL_" + signal + "_EXPORTER"
	for _, kind := range slices.Compact(slices.Sorted(slices.Values(input.List(cmp.Or(lowerEnv(variable), fallback))))) {
		switch {
		case kind == "none", kind == "prometheus" && signal == "METRICS":
			continue
		case kind == "otlp":
			kind += " " + otlpProtocol(logger, signal)
		}
		if e, err := open(ctx, kind); err != nil {
			logger.Warn("ignoring an exporter in "+variable, "exporter", kind, "err", err)
		} else {
			all = append(all, e)
		}
	}
	return all
}

// otlpProtocol returns grpc or http/protobuf.
func otlpProtocol(logger *slog.Logger, signal string) string {
	for _, variable := range []string{"OTEL_EXPORTER_OTLP_" + signal + "_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"} {
		switch protocol := lowerEnv(variable); protocol {
		case "grpc", "http/protobuf":
			return protocol
		case "":
		default:
			logger.Warn(variable+" is ignored; use grpc or http/protobuf", "value", protocol)
		}
	}
	return "http/protobuf"
}

func lowerEnv(name string) string { return strings.ToLower(strings.TrimSpace(os.Getenv(name))) }

func newSpanExporter(ctx context.Context, kind string) (sdktrace.SpanExporter, error) {
	switch kind {
	case "otlp grpc":
		return otlptracegrpc.New(ctx)
	case "otlp http/protobuf":
		return otlptracehttp.New(ctx)
	case "console":
		return stdouttrace.New()
	}
	return nil, errUnknownExporter
}

func newMetricExporter(ctx context.Context, kind string) (sdkmetric.Exporter, error) {
	switch kind {
	case "otlp grpc":
		return otlpmetricgrpc.New(ctx)
	case "otlp http/protobuf":
		return otlpmetrichttp.New(ctx)
	case "console":
		return stdoutmetric.New()
	}
	return nil, errUnknownExporter
}
