package server_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
	"coordd.dev/table"
)

// recordSpans configures a node to record its spans, with the id of the node.
func recordSpans(recorder sdktrace.SpanProcessor) func(*server.Config, *raftstore.Config) {
	return func(cfg *server.Config, logCfg *raftstore.Config) {
		node := resource.NewSchemaless(attribute.String("node", cfg.NodeID))
		tp := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder), sdktrace.WithResource(node))
		cfg.TracerProvider, logCfg.TracerProvider = tp, tp
		cfg.Propagator = propagation.TraceContext{}
	}
}

const (
	parentID    = "00f067aa0ba902b7"
	traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-" + parentID + "-01"
)

// spanAncestry returns a span of the trace above and its ancestors, each as "node kind name". It ends
// with "client" if the last one is a child of the client's span.
func spanAncestry(spans []sdktrace.ReadOnlySpan, name string) (ancestry []string) {
	byID := map[string]sdktrace.ReadOnlySpan{}
	var last sdktrace.ReadOnlySpan
	for _, s := range spans {
		if s.SpanContext().TraceID().String() == traceparent[3:35] {
			byID[s.SpanContext().SpanID().String()] = s
			if s.Name() == name {
				last = s
			}
		}
	}
	for s := last; s != nil; s = byID[s.Parent().SpanID().String()] {
		ancestry = append(ancestry, fmt.Sprintf("%s %v %s", nodeOfSpan(s), s.SpanKind(), s.Name()))
		if s.Parent().SpanID().String() == parentID {
			return append(ancestry, "client")
		}
	}
	return ancestry
}

func nodeOfSpan(s sdktrace.ReadOnlySpan) string {
	node, _ := s.Resource().Set().Value("node")
	return node.AsString()
}

// The spans of a forwarded call form one chain: client, follower, leader, commit.
func TestTraceOfForwardedCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spans := tracetest.NewSpanRecorder()
		c := startClusterWith(t, recordSpans(spans))
		leader := c.leader()
		follower := (leader + 1) % 3
		ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(t.Context(), "traceparent", traceparent))
		if _, err := coordv1.NewInspectServiceClient(c.conns[follower]).GetWaitGraph(ctx, &coordv1.GetWaitGraphRequest{}); err != nil {
			t.Fatal(err)
		}
		stream, err := c.sessions(follower).Attach(ctx)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		cancel()
		if _, err := stream.Recv(); err == nil {
			t.Error("the stream continues after its context was canceled")
		}
		synctest.Wait()
		from, to := c.nodes[follower].id, c.nodes[leader].id
		chain := func(method string) []string {
			return []string{to + " server " + method, from + " client " + method, from + " server " + method, "client"}
		}
		fromLeader := func(s sdktrace.ReadOnlySpan) bool { return nodeOfSpan(s) == to }
		ended := slices.DeleteFunc(spans.Ended(), fromLeader)
		ended = append(ended, slices.DeleteFunc(spans.Ended(), func(s sdktrace.ReadOnlySpan) bool { return !fromLeader(s) })...) // the leader's last
		const graph, attach = "coord.v1.InspectService/GetWaitGraph", "coord.v1.SessionService/Attach"
		for _, method := range []string{graph, attach} {
			if got := spanAncestry(ended, method); !slices.Equal(got, chain(method)) {
				t.Errorf("the spans of %s are %q, want %q", method, got, chain(method))
			}
		}
		want := append([]string{to + " internal coord.commit", to + " internal coord.propose"}, chain(graph)...)
		if got := spanAncestry(ended, "coord.commit"); !slices.Equal(got, want) {
			t.Errorf("the spans of the commit are %q, want %q", got, want)
		}
	})
}

// A hold keeps the trace of the call that acquired it, so that waiters can find it.
func TestTraceOfHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderWith(t, recordSpans(tracetest.NewSpanRecorder()))
		p := n.newUnaryClient()
		ctx := metadata.AppendToOutgoingContext(t.Context(), "traceparent", traceparent)
		if _, err := p.lock(ctx, "1", "x"); err != nil {
			t.Fatal(err)
		}
		_, err := p.tryLock("2", "x")
		d, _ := errorDetail[*coordv1.Description](err)
		if h := d.GetHolders(); len(h) != 1 || "00-"+h[0].GetTraceId() != traceparent[:35] {
			t.Errorf("the holders are %v, want one with the trace %s", h, traceparent)
		}
	})
}

// Health checks and unknown methods have no spans.
func TestCallsWithoutSpans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spans := tracetest.NewSpanRecorder()
		n := startLeaderWith(t, recordSpans(spans))
		ctx := metadata.AppendToOutgoingContext(t.Context(), "traceparent", traceparent)
		if _, err := healthv1.NewHealthClient(n.conn).Check(ctx, &healthv1.HealthCheckRequest{}); err != nil {
			t.Fatal(err)
		}
		if err := n.conn.Invoke(ctx, "/strange.Service/"+strings.Repeat("x", 100), &coordv1.StatusRequest{}, &coordv1.StatusResponse{}); err == nil {
			t.Error("the server accepted an unknown method")
		}
		if _, err := n.cluster.Status(ctx, &coordv1.StatusRequest{}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if all := spans.Started(); len(all) != 1 || all[0].Name() != "coord.v1.ClusterService/Status" {
			t.Errorf("the spans are %v, want only Status", all)
		}
	})
}

func TestMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader := sdkmetric.NewManualReader()
		n := startNode(t, func(cfg *server.Config, _ *raftstore.Config) {
			cfg.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
		})
		synctest.Wait() // until the node knows that it has caught up
		n.engine.lead()
		synctest.Wait()
		c := n.newStreamClient(1)
		c.mustLock("x")
		c.send(lockOp("x"), lockOp("x"))
		awaitWaiters(t, n.replica, lockObject("x"), 2)
		synctest.Wait()
		got := metricValues(t, reader)
		for name, want := range map[string]int64{
			"coord.sessions": 1, "coord.holds": 1, "coord.waiters": 2, "coord.streams": 1,
			"coord.raft.leading": 1, "coord.raft.leader.changes": 1,
			"coord.raft.apply.duration": 6, // barrier, Upgrade, Bootstrap, Attach, two frames
		} {
			if got[name] != want {
				t.Errorf("%s is %d, want %d", name, got[name], want)
			}
		}
		n.engine.follow("n2")
		synctest.Wait()
		got = metricValues(t, reader)
		if got["coord.raft.leading"] != 0 || got["coord.raft.leader.changes"] != 2 {
			t.Errorf("after the leader changed the metrics are %v", got)
		}
	})
}

// refusalsOf returns how many refusals were counted for each limit.
func refusalsOf(t *testing.T, r sdkmetric.Reader) map[string]int64 {
	t.Helper()
	var all metricdata.ResourceMetrics
	if err := r.Collect(t.Context(), &all); err != nil {
		t.Fatal(err)
	}
	counts := map[string]int64{}
	for _, s := range all.ScopeMetrics {
		for _, m := range s.Metrics {
			if d, ok := m.Data.(metricdata.Sum[int64]); ok && m.Name == "coord.refusals" {
				for _, p := range d.DataPoints {
					limit, _ := p.Attributes.Value("coord.limit")
					counts[limit.AsString()] = p.Value
				}
			}
		}
	}
	return counts
}

// Each refusal is counted once, by the limit that caused it.
func TestRefusalsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader := sdkmetric.NewManualReader()
		n := startLeaderWith(t, func(cfg *server.Config, _ *raftstore.Config) {
			cfg.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
		})
		want := map[string]int64{"connections": 0, "streams": 0, "calls": 0, "sessions": 0, "objects": 0, "size": 0, "load": 0}
		if got := refusalsOf(t, reader); !maps.Equal(got, want) {
			t.Fatalf("at the start the refusals are %v", got)
		}
		p := n.newUnaryClient()
		large := &coordv1.LockRequest{Names: []string{strings.Repeat("x", 3<<20)}}
		if _, err := coordv1.NewLockServiceClient(n.conn).Lock(t.Context(), large); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("a message of 3 MiB: %v", err)
		}
		want["size"]++
		for i := range table.MaxBytes / table.MaxValue { // the keys make it too much
			_, err := p.update(fmt.Sprint(i), coordv1.MapVerb_MAP_VERB_STORE, fmt.Sprint(i), strings.Repeat("x", table.MaxValue), "")
			if err != nil {
				wantReason(t, err, coordv1.Reason_REASON_LIMIT)
				want["objects"]++
			}
		}
		synctest.Wait()
		if got := refusalsOf(t, reader); want["objects"] != 1 || !maps.Equal(got, want) {
			t.Errorf("the refusals are %v, want %v", got, want)
		}
	})
}

// The leader counts the members that do not answer.
func TestUnreachableMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startManagedCluster(t)
		leader := c.leader()
		time.Sleep(time.Minute)
		srv := c.nodes[leader].server
		if got := srv.UnreachableMembers(); got != 0 {
			t.Errorf("all members answer, but %d count as unreachable", got)
		}
		c.removePeer(c.nodes[(leader+1)%3].id + ":7601")
		time.Sleep(time.Minute)
		if got := srv.UnreachableMembers(); got != 1 {
			t.Errorf("one member does not answer, but %d count as unreachable", got)
		}
		if got := c.nodes[(leader+2)%3].server.UnreachableMembers(); got != 0 {
			t.Errorf("a follower reports %d unreachable members", got)
		}
	})
}

// A node that starts applies old entries again. They do not count.
func TestReplayedEntriesAreNotMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader := sdkmetric.NewManualReader()
		n := startNodeInState(t, raftstore.State{}, func(cfg *server.Config, _ *raftstore.Config) {
			cfg.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
		})
		n.engine.lead()
		synctest.Wait()
		if got := metricValues(t, reader)["coord.raft.apply.duration"]; got != 0 || n.engine.numEntries() == 0 {
			t.Errorf("before the node has caught up, %d of %d entries are measured, want 0", got, n.engine.numEntries())
		}
		n.engine.setState(func(s *raftstore.State) { s.CaughtUp = true })
		synctest.Wait()
		n.log.Tick()
		synctest.Wait()
		if got := metricValues(t, reader)["coord.raft.apply.duration"]; got != 1 {
			t.Errorf("after the node has caught up, %d entries are measured, want 1", got)
		}
	})
}

// metricValues returns the values of gauges and sums, and the counts of histograms.
func metricValues(t *testing.T, r sdkmetric.Reader) map[string]int64 {
	t.Helper()
	var all metricdata.ResourceMetrics
	if err := r.Collect(t.Context(), &all); err != nil {
		t.Fatal(err)
	}
	values := map[string]int64{}
	for _, s := range all.ScopeMetrics {
		for _, m := range s.Metrics {
			switch d := m.Data.(type) {
			case metricdata.Gauge[int64]:
				values[m.Name] = d.DataPoints[0].Value
			case metricdata.Sum[int64]:
				values[m.Name] = d.DataPoints[0].Value
			case metricdata.Histogram[float64]:
				for _, p := range d.DataPoints {
					values[m.Name] += int64(p.Count)
				}
			}
		}
	}
	return values
}

// Log records about a call have its context, and so its trace.
func TestLogHasTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log traceLog
		n := startNode(t, func(cfg *server.Config, logCfg *raftstore.Config) {
			recordSpans(tracetest.NewSpanRecorder())(cfg, logCfg)
			cfg.Logger = slog.New(&log)
		})
		n.engine.follow("n2")
		synctest.Wait()
		ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), "traceparent", traceparent), time.Minute)
		defer cancel()
		if _, err := n.sessions.ListSessions(ctx, &coordv1.ListSessionsRequest{}); err == nil {
			t.Error("the call succeeded without a leader")
		}
		if want := "forward " + traceparent[3:35]; !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, log.String())
		}
	})
}

// A traceLog writes the message of each record and the trace id of its context.
type traceLog struct {
	slog.Handler
	testenv.Log
}

func (*traceLog) Enabled(context.Context, slog.Level) bool { return true }

func (l *traceLog) Handle(ctx context.Context, r slog.Record) error {
	_, err := fmt.Fprintln(&l.Log, r.Message, trace.SpanContextFromContext(ctx).TraceID())
	return err
}
