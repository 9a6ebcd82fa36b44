package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	promexporter "go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/propagation"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"coordd.dev/internal/platform/diskspace"
	"coordd.dev/internal/platform/telemetry"
)

// flushTimeout limits the final export, so that an unresponsive collector cannot delay the shutdown.
const flushTimeout = 2 * time.Second

// An exporter exports a node's traces and metrics. Each node has its own exporter, because coordd dev runs
// several nodes in one process. The libraries read their OTEL_ variables from the process's environment.
type exporter struct {
	logger     *slog.Logger
	tracers    trace.TracerProvider
	meters     *sdkmetric.MeterProvider
	propagator propagation.TextMapPropagator
	metrics    *metricsHandler
	refusals   *telemetry.Refusals
	stops      []func(context.Context) error
}

// openTelemetry sets up the exporters. If an OpenTelemetry environment variable has an unsupported
// value, openTelemetry logs a warning and ignores the variable, as the specification requires.
// Platforms often set these variables for every program, so the value might not be meant for coordd.
func openTelemetry(ctx context.Context, nodeID, version string, logger *slog.Logger) (*exporter, error) {
	t := &exporter{
		logger:     logger,
		propagator: propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{}),
	}
	res, err := resource.New(ctx,
		resource.WithTelemetrySDK(),
		resource.WithAttributes(
			attribute.String("service.name", "coordd"),
			attribute.String("service.version", version),
			attribute.String("service.instance.id", nodeID),
		),
		resource.WithFromEnv(), // overrides the attributes above
	)
	if err != nil {
		logger.Warn("part of OTEL_RESOURCE_ATTRIBUTES is ignored; use key=value,key=value", "err", err)
	}
	if err := t.openMetrics(ctx, res); err != nil {
		return nil, fmt.Errorf("open metrics: %w", err)
	}
	t.openTraces(ctx, res)
	return t, nil
}

// openTraces exports traces only if the environment names a collector or an exporter.
func (t *exporter) openTraces(ctx context.Context, res *resource.Resource) {
	t.tracers = noop.NewTracerProvider()
	fallback := ""
	if anySet("OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") {
		fallback = "otlp"
	}
	var options []sdktrace.TracerProviderOption
	for _, spans := range openExporters(ctx, t.logger, "TRACES", fallback, newSpanExporter) {
		options = append(options, sdktrace.WithBatcher(spans))
	}
	if len(options) > 0 {
		tp := sdktrace.NewTracerProvider(append(options, sdktrace.WithResource(res))...)
		t.tracers, t.stops = tp, append(t.stops, tp.Shutdown)
	}
}

// openMetrics sets up the Prometheus handler for the admin port, and any metric exporters that the environment
// configures.
func (t *exporter) openMetrics(ctx context.Context, res *resource.Resource) error {
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	reader, err := promexporter.New(promexporter.WithRegisterer(registry), promexporter.WithoutScopeInfo())
	if err != nil {
		return err
	}
	options := []sdkmetric.Option{sdkmetric.WithReader(reader), sdkmetric.WithResource(res)}
	for _, metrics := range openExporters(ctx, t.logger, "METRICS", "", newMetricExporter) {
		options = append(options, sdkmetric.WithReader(sdkmetric.NewPeriodicReader(metrics)))
	}
	t.meters = sdkmetric.NewMeterProvider(options...)
	t.stops = append(t.stops, t.meters.Shutdown)
	t.refusals = telemetry.NewRefusals(t.meters)
	t.metrics = newMetricsHandler(registry)
	return nil
}

// observe registers the node's metrics. Each collection calls read to get their values.
func (t *exporter) observe(read func() telemetry.NodeState) *telemetry.Node {
	return telemetry.NewNode(t.meters, read)
}

// anySet reports whether any of the environment variables has a non-empty value.
func anySet(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return os.Getenv(name) != "" })
}

// close flushes the remaining data. It only logs errors, because they should not make the shutdown fail.
func (t *exporter) close() {
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if err := t.stop(ctx); err != nil {
		t.logger.Warn("some traces or metrics were dropped", "err", err)
	}
}

// stop flushes the remaining data, and gives up when ctx is done.
func (t *exporter) stop(ctx context.Context) error {
	var errs []error
	for _, stop := range t.stops {
		errs = append(errs, stop(ctx))
	}
	return errors.Join(errs...)
}

// LogTelemetryErrors sends export errors to this node's log. OpenTelemetry's error handler is global, so a
// program that runs several nodes should call this method on only one of them.
func (n *Node) LogTelemetryErrors() { logTelemetryErrors(n.logger) }

// logTelemetryErrors installs a global handler that logs export errors and suppresses duplicates.
func logTelemetryErrors(logger *slog.Logger) {
	limited := slog.New(newLimitedHandler(logger.Handler(), nil))
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { limited.Warn("telemetry", "err", err) }))
}

// metricState returns the values of the node's own metrics. It must not wait for other nodes. It is called for
// every collection, including those during startup and shutdown.
func (n *Node) metricState() telemetry.NodeState {
	s := telemetry.NodeState{Ready: n.health.ready() == nil, IssuerKeys: make(map[string]time.Time), RejectedFiles: n.fileRejections()}
	for _, issuer := range n.issuers() {
		s.IssuerKeys[issuer.Name] = issuer.Fetched
	}
	for port, source := range n.tls.certificates {
		v := source.Validity()
		s.Certificates = append(s.Certificates, telemetry.Certificate{Port: port, Expiry: v.NotAfter, Lifetime: v.Lifetime()})
	}
	if n.log != nil {
		s.DroppedLogLines = n.log.Dropped()
	}
	disk := diskspace.Of(n.cfg.DataDir)
	s.DiskAvailable, s.DiskSize = disk.Free, disk.Size
	backups := n.backups.Status()
	s.BackupInterval, s.BackupTime, s.BackupFailing = backups.Interval, backups.Last, backups.Failure != ""
	if srv := n.server.Load(); srv != nil {
		s.Unreachable = srv.UnreachableMembers()
	}
	engine := n.engine.Load()
	if engine == nil {
		return s
	}
	state, _ := (*engine).State()
	s.LeaderKnown = state.LeaderID != ""
	log, applied := (*engine).Stats(), n.replica.Progress().Applied
	for _, m := range (*engine).Members() {
		s.Members++
		if m.Voter {
			s.Voters++
		}
		// While a node waits for a snapshot, only the other nodes' applied indexes show how far behind it is.
		if seen := n.identity.LastSeen(m.ID); seen > applied {
			log.Behind = max(log.Behind, seen-applied)
		}
	}
	if log.Last > 0 && log.First > 0 {
		s.LogEntries = int64(log.Last + 1 - log.First)
	}
	s.EntriesBehind, s.EtcdMember = int64(log.Behind), log.EtcdMember
	s.StorageBytes, s.SnapshotBytes, s.SnapshotTime = log.Bytes, log.SnapshotBytes, log.SnapshotTime
	return s
}
