// Package otlp collects OpenTelemetry traces in a test. Nodes and clients export their spans to it
// over OTLP/gRPC, and the test waits for those that it expects. The package does not collect
// metrics or logs.
package otlp

import (
	"context"
	"encoding/hex"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	collectorv1 "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonv1 "go.opentelemetry.io/proto/otlp/common/v1"
	tracev1 "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
)

// exportTimeout is how long Await waits for spans.
const exportTimeout = time.Minute

// A Collector stores the spans that are exported to it. It stops at the end of the test.
type Collector struct {
	collectorv1.UnimplementedTraceServiceServer

	t       testing.TB
	address string

	mu    sync.Mutex
	spans []Span
	added chan struct{} // closed at the next export
}

// A Span is a span that has ended. All ids are hexadecimal.
type Span struct {
	Name    string
	Kind    tracev1.Span_SpanKind
	TraceID string
	ID      string
	Parent  string // "" for a root
	Links   []Link
	Start   time.Time
	End     time.Time
	Error   string // the status message

	Attributes map[string]string
	Resource   map[string]string // attributes of the process that exported it
}

// A Link points to another span.
type Link struct{ TraceID, ID string }

// New starts a collector on loopback.
func New(t testing.TB) *Collector {
	t.Helper()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatalf("listen for traces: %v", err)
	}
	c := &Collector{t: t, address: lis.Addr().String(), added: make(chan struct{})}
	server := grpc.NewServer()
	collectorv1.RegisterTraceServiceServer(server, c)
	served := make(chan error, 1)
	go func() { served <- server.Serve(lis) }()
	t.Cleanup(func() {
		server.Stop()
		if err := <-served; err != nil {
			t.Errorf("collect traces: %v", err)
		}
	})
	return c
}

// Environ returns the environment variables that make a process export its spans to c promptly.
func (c *Collector) Environ() []string {
	return []string{
		"OTEL_TRACES_EXPORTER=otlp",
		"OTEL_EXPORTER_OTLP_PROTOCOL=grpc",
		"OTEL_EXPORTER_OTLP_ENDPOINT=http://" + c.address,
		"OTEL_BSP_SCHEDULE_DELAY=50", // in milliseconds
	}
}

// Export implements the OTLP trace service.
func (c *Collector) Export(_ context.Context, r *collectorv1.ExportTraceServiceRequest) (*collectorv1.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, rs := range r.GetResourceSpans() {
		resource := attributesOf(rs.GetResource().GetAttributes())
		for _, ss := range rs.GetScopeSpans() {
			for _, s := range ss.GetSpans() {
				c.spans = append(c.spans, spanOf(s, resource))
			}
		}
	}
	close(c.added)
	c.added = make(chan struct{})
	return &collectorv1.ExportTraceServiceResponse{}, nil
}

// Spans returns all spans so far, in the order in which they arrived.
func (c *Collector) Spans() []Span {
	spans, _ := c.snapshot()
	return spans
}

// snapshot returns all spans so far, and a channel that is closed when there are more.
func (c *Collector) snapshot() ([]Span, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.spans[:len(c.spans):len(c.spans)], c.added
}

// Await calls check with all spans received so far, and again after each export, until check returns nil. It
// then returns those spans. It fails the test after a minute.
func (c *Collector) Await(check func([]Span) error) []Span {
	c.t.Helper()
	limit := time.NewTimer(exportTimeout)
	defer limit.Stop()
	for {
		spans, added := c.snapshot()
		err := check(spans)
		if err == nil {
			return spans
		}
		select {
		case <-added:
		case <-limit.C:
			c.t.Fatalf("wait for spans: %v; after %v there are:\n%s", err, exportTimeout, list(spans))
		}
	}
}

// Named returns the spans with this name.
func Named(spans []Span, name string) (some []Span) {
	for _, s := range spans {
		if s.Name == name {
			some = append(some, s)
		}
	}
	return some
}

// list formats the spans, one per line.
func list(spans []Span) (text string) {
	for _, s := range spans {
		text += fmt.Sprintf("%s %s %s of %q: %s %v\n", s.TraceID, s.ID, s.Resource["service.name"], s.Parent, s.Name, s.Attributes)
	}
	return text
}

func spanOf(s *tracev1.Span, resource map[string]string) Span {
	out := Span{
		Name:       s.GetName(),
		Kind:       s.GetKind(),
		TraceID:    hex.EncodeToString(s.GetTraceId()),
		ID:         hex.EncodeToString(s.GetSpanId()),
		Parent:     hex.EncodeToString(s.GetParentSpanId()),
		Start:      time.Unix(0, int64(s.GetStartTimeUnixNano())),
		End:        time.Unix(0, int64(s.GetEndTimeUnixNano())),
		Error:      s.GetStatus().GetMessage(),
		Attributes: attributesOf(s.GetAttributes()),
		Resource:   resource,
	}
	for _, l := range s.GetLinks() {
		out.Links = append(out.Links, Link{hex.EncodeToString(l.GetTraceId()), hex.EncodeToString(l.GetSpanId())})
	}
	return out
}

func attributesOf(pairs []*commonv1.KeyValue) map[string]string {
	out := make(map[string]string, len(pairs))
	for _, p := range pairs {
		switch v := p.GetValue().GetValue().(type) {
		case *commonv1.AnyValue_StringValue:
			out[p.GetKey()] = v.StringValue
		default:
			out[p.GetKey()] = fmt.Sprint(plain(v))
		}
	}
	return out
}

// plain returns the value of an attribute that is not a string.
func plain(v any) any {
	switch v := v.(type) {
	case *commonv1.AnyValue_IntValue:
		return v.IntValue
	case *commonv1.AnyValue_BoolValue:
		return v.BoolValue
	case *commonv1.AnyValue_DoubleValue:
		return v.DoubleValue
	}
	return v
}
