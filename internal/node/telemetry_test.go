package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"go.opentelemetry.io/otel"
	"google.golang.org/grpc/metadata"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/platform/buildinfo"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/otlp"
)

// families returns the metrics of a node by name.
func (p *process) families(t *testing.T) map[string]*dto.MetricFamily {
	t.Helper()
	code, body := p.get(t, "/metrics")
	if code != http.StatusOK {
		t.Fatalf("metrics: %d: %s", code, body)
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	all, err := parser.TextToMetricFamilies(strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// value returns the value of a metric with one series, or its count if it is a histogram.
func value(t *testing.T, all map[string]*dto.MetricFamily, name string) float64 {
	t.Helper()
	series := all[name].GetMetric()
	if len(series) != 1 {
		t.Errorf("%s has %d series", name, len(series))
		return -1
	}
	switch m := series[0]; {
	case m.Histogram != nil:
		return float64(m.GetHistogram().GetSampleCount())
	case m.Counter != nil:
		return m.GetCounter().GetValue()
	default:
		return m.GetGauge().GetValue()
	}
}

// Prometheus can read a node's metrics, and no label contains text that a user chose.
func TestMetrics(t *testing.T) {
	cfg, ports := localConfig(t, "n1")
	p := startNode(t, cfg, ports)
	p.awaitReady(t)
	const chosen = "chosen-by-a-user"
	cl, err := client.Dial(t.Context(), p.clientAddress, client.WithTTL(time.Hour),
		client.WithName("name-"+chosen), client.WithMetadata("key-"+chosen, "value-"+chosen))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	mu := cl.Mutex("mutex-"+chosen, client.WithNote("note-"+chosen))
	if _, err := mu.LockContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	conn := p.dial(t)
	for _, method := range []string{"/coord.v1.SessionService/method-" + chosen, "/service-" + chosen + "/x"} {
		if err := conn.Invoke(t.Context(), method, &coordv1.StatusRequest{}, &coordv1.StatusResponse{}); err == nil {
			t.Errorf("%s was served", method)
		}
	}
	_, body := p.get(t, "/metrics")
	all := p.families(t)
	for name, want := range map[string]float64{
		"coord_sessions": 1, "coord_holds": 1, "coord_waiters": 0, "coord_streams": 1,
		"coord_raft_leading": 1, "coord_raft_leader_changes_total": 1, "coord_node_ready": 1, "coord_raft_leader_known": 1,
		"coord_members": 1, "coord_members_voting": 1, "coord_members_unreachable": 0,
	} {
		if got := value(t, all, name); got != want {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
	for _, name := range []string{
		"coord_raft_commit_duration_seconds", "coord_raft_batch_commands", "coord_raft_apply_duration_seconds", "go_goroutines", "process_start_time_seconds",
	} {
		if got := value(t, all, name); got <= 0 {
			t.Errorf("%s is %v", name, got)
		}
	}
	if len(all["rpc_server_call_duration_seconds"].GetMetric()) == 0 {
		t.Error("calls are not measured")
	}
	for _, fault := range findLabels(all, chosen) {
		t.Error(fault)
	}
	if strings.Contains(body, chosen) {
		t.Error("the metrics name what a user chose")
	}
}

// findLabels returns a message for each label that contains the text.
func findLabels(all map[string]*dto.MetricFamily, text string) (faults []string) {
	for name, family := range all {
		for _, m := range family.GetMetric() {
			for _, l := range m.GetLabel() {
				if strings.Contains(l.GetValue(), text) {
					faults = append(faults, fmt.Sprintf("%s has the label %s=%q", name, l.GetName(), l.GetValue()))
				}
			}
		}
	}
	return faults
}

// findLabels would find such a label.
func TestFindLabels(t *testing.T) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	all, err := parser.TextToMetricFamilies(strings.NewReader("m{a=\"b\",name=\"mutex-x\"} 1\n"))
	if err != nil {
		t.Fatal(err)
	}
	if got := findLabels(all, "x"); !slices.Equal(got, []string{`m has the label name="mutex-x"`}) {
		t.Errorf("faults %q", got)
	}
}

// Several nodes in one process, as in coordd dev, have their own metrics.
func TestMetricsOfSeveralNodes(t *testing.T) {
	cfgs, ports := threeConfigs(t)
	nodes := make([]*process, 3)
	for i := range nodes {
		nodes[i] = startNode(t, cfgs[i], ports[i])
	}
	for _, n := range nodes {
		n.awaitReady(t)
	}
	testenv.Eventually(t, func() error {
		leading, led := 0.0, -1
		for i, n := range nodes {
			all, status := n.families(t), n.status(t)
			if v := value(t, all, "coord_raft_leading"); v > 0 {
				leading, led = leading+v, i
			}
			instance := ""
			for _, l := range all["target_info"].GetMetric()[0].GetLabel() {
				if l.GetName() == "service_instance_id" {
					instance = l.GetValue()
				}
			}
			if instance != status.GetNodeId() {
				t.Errorf("metrics of %s are said to be of %s", status.GetNodeId(), instance)
			}
		}
		if leading != 1 {
			return fmt.Errorf("%v nodes lead", leading)
		}
		if !nodes[led].status(t).GetLeading() {
			return errors.New("another node leads by now")
		}
		return nil
	})
}

// startCollector starts a collector, and sets the environment so that this process exports to it.
func startCollector(t *testing.T) *otlp.Collector {
	t.Helper()
	testenv.System(t)
	c := otlp.New(t)
	for _, kv := range c.Environ() {
		name, value, _ := strings.Cut(kv, "=")
		t.Setenv(name, value)
	}
	return c
}

// When a node stops, it exports the spans that were not exported yet.
func TestStopExportsLastSpans(t *testing.T) {
	collector := startCollector(t)
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "3600000") // ms
	tel, err := openTelemetry(t.Context(), "n1", "test", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	_, span := tel.tracers.Tracer("test").Start(t.Context(), "last")
	span.End()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	if err := tel.stop(ctx); err != nil {
		t.Fatal(err)
	}
	if got := otlp.Named(collector.Spans(), "last"); len(got) != 1 {
		t.Errorf("spans %v", collector.Spans())
	}
}

// With OpenTelemetry's variables a node exports spans for a traced call, with its own id.
func TestTraces(t *testing.T) {
	collector := startCollector(t)
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "deployment.environment.name=test")
	cfg, ports := localConfig(t, "n1")
	p := startNode(t, cfg, ports)
	p.awaitReady(t)
	node := p.status(t).GetNodeId()
	conn := p.dial(t)
	const traceID, parent = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	ctx := metadata.AppendToOutgoingContext(t.Context(), "traceparent", "00-"+traceID+"-"+parent+"-01")
	if _, err := coordv1.NewInspectServiceClient(conn).GetWaitGraph(ctx, &coordv1.GetWaitGraphRequest{}); err != nil {
		t.Fatal(err)
	}
	names := []string{"coord.v1.InspectService/GetWaitGraph", "coord.propose", "coord.commit"}
	collector.Await(func(all []otlp.Span) error {
		last := parent
		for _, name := range names {
			spans := slices.DeleteFunc(otlp.Named(all, name), func(s otlp.Span) bool { return s.TraceID != traceID })
			if len(spans) != 1 {
				return fmt.Errorf("%d spans %s", len(spans), name)
			}
			s := spans[0]
			if s.Parent != last || s.End.Before(s.Start) {
				t.Errorf("%s of %s: %v", name, s.Parent, s)
			}
			for key, want := range map[string]string{
				"service.name": "coordd", "service.version": buildinfo.Version(), "service.instance.id": node, "deployment.environment.name": "test",
			} {
				if s.Resource[key] != want {
					t.Errorf("%s has %s %q, not %q", name, key, s.Resource[key], want)
				}
			}
			last = s.ID
		}
		return nil
	})
}

// A collector that cannot be reached neither delays the stop of a node nor makes it fail.
func TestUnreachableCollectorDoesNotDelayStop(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1")
	t.Setenv("OTEL_METRICS_EXPORTER", "otlp")
	cfg, ports := localConfig(t, "n1")
	p := startNode(t, cfg, ports)
	p.awaitReady(t)
	p.status(t) // creates a span
	p.stop(t)   // fails if the node stops with an error
	if log := p.log.String(); !strings.Contains(log, "some traces or metrics were dropped") {
		t.Errorf("log:\n%s", log)
	}
}

// No variable of OpenTelemetry keeps a node from starting. The log names those that it cannot use.
func TestTelemetrySettings(t *testing.T) {
	for _, tt := range []struct {
		environ string
		traces  bool
		warning string
	}{
		{"", false, ""},
		{"OTEL_TRACES_EXPORTER=none", false, ""},
		{"OTEL_TRACES_EXPORTER=none OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:1", false, ""},
		{"OTEL_TRACES_EXPORTER=otlp", true, ""},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:1", true, ""},
		{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://127.0.0.1:1", true, ""},
		{"OTEL_TRACES_EXPORTER=pigeon", false, "OTEL_TRACES_EXPORTER"},
		{"OTEL_TRACES_EXPORTER=None", false, ""},
		{"OTEL_TRACES_EXPORTER=OTLP,console,", true, ""},
		{"OTEL_TRACES_EXPORTER=zipkin,otlp", true, "zipkin"},
		{"OTEL_TRACES_EXPORTER=otlp OTEL_EXPORTER_OTLP_PROTOCOL=http/json", true, "OTEL_EXPORTER_OTLP_PROTOCOL"},
		{"OTEL_TRACES_EXPORTER=otlp OTEL_SDK_DISABLED=True", false, ""},
		{"OTEL_TRACES_EXPORTER=otlp OTEL_RESOURCE_ATTRIBUTES=team=shop,", true, "OTEL_RESOURCE_ATTRIBUTES"},
		{"OTEL_METRICS_EXPORTER=pigeon,prometheus", false, "OTEL_METRICS_EXPORTER"},
		{"OTEL_METRICS_EXPORTER=none", false, ""},
		{"OTEL_METRICS_EXPORTER=prometheus OTEL_EXPORTER_PROMETHEUS_PORT=no-port", false, ""},
	} {
		t.Run(tt.environ, func(t *testing.T) {
			for _, kv := range strings.Fields(tt.environ) {
				name, value, _ := strings.Cut(kv, "=")
				t.Setenv(name, value)
			}
			var log bytes.Buffer
			tel, err := openTelemetry(t.Context(), "n1", "test", slog.New(slog.NewTextHandler(&log, nil)))
			if err != nil || (log.Len() > 0) != (tt.warning != "") || !strings.Contains(log.String(), tt.warning) {
				t.Fatalf("got %v and the log %q", err, &log)
			}
			defer tel.close()
			_, span := tel.tracers.Tracer("test").Start(t.Context(), "x")
			if span.IsRecording() != tt.traces {
				t.Errorf("records %v", span.IsRecording())
			}
		})
	}
}

// Errors of exports are logged, without repetitions.
func TestTelemetryErrors(t *testing.T) {
	var log bytes.Buffer
	logTelemetryErrors((&Config{LogFormat: "text"}).Logger(&log))
	defer otel.SetErrorHandler(otel.ErrorHandlerFunc(func(error) {}))
	otel.Handle(errors.New("no collector"))
	otel.Handle(errors.New("no collector"))
	otel.Handle(errors.New("another"))
	if n := strings.Count(log.String(), "level=WARN msg=telemetry err="); n != 2 {
		t.Errorf("log:\n%s", &log)
	}
}

// A node reports its state from the start, also while it has no cluster.
func TestMetricsWithoutCluster(t *testing.T) {
	cfgs, ports := threeConfigs(t)
	for _, p := range ports[1:] {
		closePorts(t, p) // the other nodes do not run
	}
	p := startNode(t, cfgs[0], ports[0])
	all := p.families(t)
	for _, name := range []string{"coord_node_ready", "coord_raft_leader_known", "coord_members", "coord_raft_log_entries", "coord_raft_behind"} {
		if got := value(t, all, name); got != 0 {
			t.Errorf("%s is %v, want 0", name, got)
		}
	}
	if free, size := value(t, all, "coord_disk_available_bytes"), value(t, all, "coord_disk_size_bytes"); free <= 0 || size < free {
		t.Errorf("%v of %v bytes are free", free, size)
	}
	if len(all["coord_refusals_total"].GetMetric()) == 0 {
		t.Error("there are no refusals that could increase")
	}
}
