package telemetry

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
	"go.uber.org/goleak"

	"coordd.dev/internal/core"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestProposalSpans(t *testing.T) {
	tp, spans := newRecorder()
	l := NewLog(tp, nil)
	a, b := spanContext(trace.FlagsSampled), spanContext(trace.FlagsSampled).WithSpanID(trace.SpanID{7})
	proposed := time.Now().Add(time.Millisecond)
	e := Entry{ProposedAt: proposed, ReturnedAt: proposed.Add(time.Second), Index: 12, Commands: 3}
	l.StartProposal(spanContext(0), a, trace.SpanContext{}, b).End(&e, nil)
	ended := spans.Ended()
	if len(ended) != 4 {
		t.Fatalf("%d spans for two sampled parents, want 4", len(ended))
	}
	for i, parent := range []trace.SpanContext{a, b} {
		commit, propose := ended[2*i], ended[2*i+1]
		if propose.Name() != "coord.propose" || !propose.Parent().Equal(parent) || propose.SpanKind() != trace.SpanKindInternal {
			t.Errorf("outer span is %s with parent %v and kind %v", propose.Name(), propose.Parent(), propose.SpanKind())
		}
		if commit.Name() != "coord.commit" || commit.Parent().SpanID() != propose.SpanContext().SpanID() {
			t.Errorf("inner span is %s with parent %v", commit.Name(), commit.Parent())
		}
		if !commit.StartTime().Equal(e.ProposedAt) || !commit.EndTime().Equal(e.ReturnedAt) || propose.StartTime().After(e.ProposedAt) {
			t.Errorf("coord.propose starts at %v, coord.commit lasts from %v to %v", propose.StartTime(), commit.StartTime(), commit.EndTime())
		}
		got := attribute.NewSet(commit.Attributes()...)
		want := attribute.NewSet(attribute.Int("coord.raft.batch.commands", 3), attribute.Int("coord.raft.index", 12))
		if got != want {
			t.Errorf("coord.commit has the attributes %v", commit.Attributes())
		}
	}
}

// The first command fails before it is part of an entry, the second in an entry of unknown outcome.
func TestFailedProposalSpans(t *testing.T) {
	tp, spans := newRecorder()
	l := NewLog(tp, nil)
	l.StartProposal(spanContext(trace.FlagsSampled)).End(nil, errors.New("no leader"))
	l.StartProposal(spanContext(trace.FlagsSampled)).End(&Entry{ProposedAt: time.Now(), ReturnedAt: time.Now()}, errors.New("no leader"))
	ended := spans.Ended()
	if len(ended) != 3 {
		t.Fatalf("%d spans, want 3", len(ended))
	}
	for _, s := range ended {
		if s.Status().Code != codes.Error || s.Status().Description != "no leader" {
			t.Errorf("%s has the status %v", s.Name(), s.Status())
		}
		for _, a := range s.Attributes() {
			if a.Key == "coord.raft.index" {
				t.Errorf("%s has a log index, although the outcome is unknown", s.Name())
			}
		}
	}
}

func TestUntracedProposalDoesNotAllocate(t *testing.T) {
	l := NewLog(noop.NewTracerProvider(), nil)
	unsampled := spanContext(0)
	if n := testing.AllocsPerRun(100, func() {
		l.StartProposal().End(nil, nil)
		l.StartProposal(unsampled, trace.SpanContext{}).End(nil, nil)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// A follower records only its own events. The leader also records those of the whole cluster.
func TestServerMetrics(t *testing.T) {
	reader := sdkmetric.NewManualReader()
	mp := sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
	s := NewServer(nil, mp, func() Gauges { return Gauges{Sessions: 1, Holds: 2, Waiters: 3, Streams: 4} })
	record := func() {
		s.RecordWait(core.Lock, Exclusive, time.Second)
		s.RecordWait(core.Semaphore, Shared, 0)
		s.RecordHold(core.Lock, Shared, Revoked, time.Hour)
		s.RecordExpired(5)
		s.RecordLeaderChange()
	}
	record()
	got := collect(t, reader)
	for name, want := range map[string]int{"coord.lock.wait.duration": 0, "coord.lock.hold.duration": 0, "coord.sessions.expired": 0, "coord.raft.leader.changes": 1} {
		if n := total(got[name]); n != want {
			t.Errorf("follower: %s is %d, want %d", name, n, want)
		}
	}
	s.SetLeading(true)
	record()
	got = collect(t, reader)
	for name, want := range map[string]int{"coord.lock.wait.duration": 2, "coord.lock.hold.duration": 1, "coord.sessions.expired": 5, "coord.raft.leader.changes": 2, "coord.streams": 4} {
		if n := total(got[name]); n != want {
			t.Errorf("leader: %s is %d, want %d", name, n, want)
		}
	}
	for name, want := range map[string]int64{"coord.sessions": 1, "coord.holds": 2, "coord.waiters": 3, "coord.raft.leading": 1} {
		if g, ok := got[name].(metricdata.Gauge[int64]); !ok || len(g.DataPoints) != 1 || g.DataPoints[0].Value != want {
			t.Errorf("%s is %v, want %d", name, got[name], want)
		}
	}
	var series []string
	for _, p := range got["coord.lock.wait.duration"].(metricdata.Histogram[float64]).DataPoints {
		series = append(series, p.Attributes.Encoded(attributeEncoder{}))
		if b := p.Bounds; b[0] != 0.0001 || b[len(b)-1] != 3600 || !slices.IsSorted(b) {
			t.Errorf("bucket boundaries of coord.lock.wait.duration are %v", b)
		}
	}
	slices.Sort(series)
	want := []string{"coord.kind=lock coord.mode=exclusive coord.outcome=granted", "coord.kind=semaphore coord.mode=shared coord.outcome=granted"}
	if !slices.Equal(series, want) {
		t.Errorf("series of coord.lock.wait.duration are %q, want %q", series, want)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if got := collect(t, reader); got["coord.sessions"] != nil {
		t.Error("gauges are still read after Close")
	}
}

func TestApplySpan(t *testing.T) {
	tp, spans := newRecorder()
	s := NewServer(tp, nil, func() Gauges { return Gauges{} })
	start := time.Now()
	parent := spanContext(trace.FlagsSampled)
	s.TraceApply(trace.SpanContext{}, 1, start, start)
	s.TraceApply(parent, 9, start, start.Add(time.Millisecond))
	ended := spans.Ended()
	if len(ended) != 1 {
		t.Fatalf("%d spans for one traced command, want 1", len(ended))
	}
	span := ended[0]
	if span.Name() != "coord.apply" || !span.Parent().Equal(parent) || !span.StartTime().Equal(start) || span.EndTime().Sub(start) != time.Millisecond {
		t.Errorf("span is %s with parent %v, from %v to %v", span.Name(), span.Parent(), span.StartTime(), span.EndTime())
	}
	if a := span.Attributes(); len(a) != 1 || a[0] != indexAttribute(9) {
		t.Errorf("span has the attributes %v", a)
	}
}

// The leader records every wait and every hold of the cluster.
func TestRecordingDoesNotAllocate(t *testing.T) {
	mp := sdkmetric.NewMeterProvider(sdkmetric.WithReader(sdkmetric.NewManualReader()))
	s := NewServer(noop.NewTracerProvider(), mp, func() Gauges { return Gauges{} })
	s.SetLeading(true)
	if n := testing.AllocsPerRun(100, func() {
		s.RecordWait(core.Lock, Exclusive, time.Second)
		s.RecordHold(core.Lock, Exclusive, Released, time.Second)
		s.TraceApply(trace.SpanContext{}, 1, time.Time{}, time.Time{})
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkRecordWait(b *testing.B) {
	mp := sdkmetric.NewMeterProvider(sdkmetric.WithReader(sdkmetric.NewManualReader()))
	s := NewServer(nil, mp, func() Gauges { return Gauges{} })
	s.SetLeading(true)
	b.ReportAllocs()
	for b.Loop() {
		s.RecordWait(core.Lock, Exclusive, time.Millisecond)
	}
}

func TestEncodeContext(t *testing.T) {
	sc := spanContext(trace.FlagsSampled)
	b := EncodeContext(sc)
	want := []byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 0xf0, 0xf1, 0xf2, 0xf3, 0xf4, 0xf5, 0xf6, 0xf7, 1}
	if !bytes.Equal(b, want) || len(b) != ContextSize {
		t.Errorf("EncodeContext returned %x, want %x", b, want)
	}
	if got := DecodeContext(b); !got.Equal(sc) {
		t.Errorf("DecodeContext of bytes returned %v, want %v", got, sc)
	}
	if got := DecodeContext(string(b)); !got.Equal(sc) {
		t.Errorf("DecodeContext of a string returned %v, want %v", got, sc)
	}
	for name, sc := range map[string]trace.SpanContext{
		"unsampled": spanContext(0), "without ids": trace.NewSpanContext(trace.SpanContextConfig{TraceFlags: trace.FlagsSampled}),
	} {
		if b := EncodeContext(sc); b != nil {
			t.Errorf("%s context is encoded as %x, want nil", name, b)
		}
	}
}

func TestDecodeContextRejectsMalformedInput(t *testing.T) {
	good := EncodeContext(spanContext(trace.FlagsSampled))
	noTraceID, noSpanID, unsampled := bytes.Clone(good), bytes.Clone(good), bytes.Clone(good)
	clear(noTraceID[:spanIDOffset])
	clear(noSpanID[spanIDOffset:flagsOffset])
	unsampled[flagsOffset] = 0
	for _, b := range [][]byte{nil, good[:24], append(bytes.Clone(good), 0), noTraceID, noSpanID, unsampled} {
		if sc := DecodeContext(b); sc.IsValid() || sc.IsSampled() || sc.IsRemote() {
			t.Errorf("DecodeContext(%x) returned %v, want an invalid context", b, sc)
		}
	}
}

func TestContextEncodingDoesNotAllocate(t *testing.T) {
	b, unsampled := EncodeContext(spanContext(trace.FlagsSampled)), spanContext(0)
	text := string(b)
	n := testing.AllocsPerRun(100, func() {
		if EncodeContext(unsampled) != nil || !DecodeContext(b).IsValid() || !DecodeContext(text).IsValid() || DecodeContext("").IsValid() {
			t.Error("wrong result")
		}
	})
	if n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// newRecorder returns a provider and the recorder of its spans.
func newRecorder() (*sdktrace.TracerProvider, *tracetest.SpanRecorder) {
	r := tracetest.NewSpanRecorder()
	return sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(r)), r
}

func spanContext(flags trace.TraceFlags) trace.SpanContext {
	c := trace.SpanContextConfig{TraceFlags: flags, Remote: true}
	for i := range c.TraceID {
		c.TraceID[i] = byte(i + 1)
	}
	for i := range c.SpanID {
		c.SpanID[i] = byte(0xf0 + i)
	}
	return trace.NewSpanContext(c)
}

// collect returns the metrics by name.
func collect(t *testing.T, r sdkmetric.Reader) map[string]metricdata.Aggregation {
	t.Helper()
	var all metricdata.ResourceMetrics
	if err := r.Collect(t.Context(), &all); err != nil {
		t.Fatal(err)
	}
	byName := map[string]metricdata.Aggregation{}
	for _, s := range all.ScopeMetrics {
		for _, m := range s.Metrics {
			byName[m.Name] = m.Data
		}
	}
	return byName
}

// total adds up all series: the values of a counter, or the number of records of a histogram.
func total(a metricdata.Aggregation) (n int) {
	switch a := a.(type) {
	case metricdata.Sum[int64]:
		for _, p := range a.DataPoints {
			n += int(p.Value)
		}
	case metricdata.Histogram[float64]:
		for _, p := range a.DataPoints {
			n += int(p.Count)
		}
	}
	return n
}

// attributeEncoder writes attributes as key=value, separated by spaces.
type attributeEncoder struct{}

func (attributeEncoder) ID() attribute.EncoderID { return attribute.EncoderID{} }

func (attributeEncoder) Encode(i attribute.Iterator) string {
	var all []string
	for i.Next() {
		all = append(all, string(i.Attribute().Key)+"="+i.Attribute().Value.String())
	}
	return strings.Join(all, " ")
}
