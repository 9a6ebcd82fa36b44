package telemetry

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"coordd.dev/internal/core"
)

// scope is the instrumentation scope of all metrics and spans.
const scope = "coordd.dev"

func tracer(tp trace.TracerProvider) trace.Tracer {
	if tp == nil {
		tp = otel.GetTracerProvider()
	}
	return tp.Tracer(scope)
}

func meter(mp metric.MeterProvider) metric.Meter {
	if mp == nil {
		mp = otel.GetMeterProvider()
	}
	return mp.Meter(scope)
}

// instrument returns i even if the meter reported an error, because i is still usable. The error goes to
// OpenTelemetry's handler, because a telemetry problem must not stop a node.
func instrument[T any](i T, err error) T {
	if err != nil {
		otel.Handle(err)
	}
	return i
}

// A Log records the metrics and spans of the replicated log.
type Log struct {
	tracer trace.Tracer
	commit metric.Float64Histogram
	batch  metric.Int64Histogram

	Refusals *Refusals
}

// NewLog returns a Log. If a provider is nil, it uses OpenTelemetry's global provider.
func NewLog(tp trace.TracerProvider, mp metric.MeterProvider) *Log {
	m := meter(mp)
	return &Log{
		tracer: tracer(tp),
		commit: instrument(m.Float64Histogram("coord.raft.commit.duration",
			metric.WithUnit("s"),
			metric.WithDescription("Time from proposing a log entry until it is applied on this node."),
			metric.WithExplicitBucketBoundaries(commitSeconds()...))),
		batch: instrument(m.Int64Histogram("coord.raft.batch.commands",
			metric.WithUnit("{command}"),
			metric.WithDescription("Number of commands per log entry. The value is 0 for entries that only advance the cluster clock."),
			metric.WithExplicitBucketBoundaries(batchCommands()...))),
		Refusals: NewRefusals(mp),
	}
}

// An Entry describes a log entry that this node proposed to the engine.
type Entry struct {
	ProposedAt time.Time
	ReturnedAt time.Time // when the engine reported the outcome
	Index      uint64    // 0 if the outcome is unknown
	Commands   int
}

// RecordCommit records an entry that was committed.
func (l *Log) RecordCommit(e Entry) {
	ctx := context.Background()
	l.commit.Record(ctx, e.ReturnedAt.Sub(e.ProposedAt).Seconds())
	l.batch.Record(ctx, int64(e.Commands))
}

// A Proposal traces a command on its way through the log. A command can belong to several traces, because it
// can contain waits from several callers. A nil Proposal represents an untraced command.
type Proposal struct {
	tracer    trace.Tracer
	parents   []trace.SpanContext
	submitted time.Time
}

// StartProposal returns a Proposal for the parents that are sampled, or nil if none is.
func (l *Log) StartProposal(parents ...trace.SpanContext) *Proposal {
	for i, sc := range parents {
		if !sampled(sc) {
			continue
		}
		p := &Proposal{tracer: l.tracer, submitted: time.Now()}
		for _, sc := range parents[i:] {
			if sampled(sc) {
				p.parents = append(p.parents, sc)
			}
		}
		return p
	}
	return nil
}

// End creates a coord.propose span for each parent, covering the time since StartProposal. Each has a
// coord.commit child span for the entry. e is nil if the command finished without being added to an entry.
func (p *Proposal) End(e *Entry, err error) {
	if p == nil {
		return
	}
	for _, sc := range p.parents {
		ctx := trace.ContextWithSpanContext(context.Background(), sc)
		ctx, propose := p.tracer.Start(ctx, "coord.propose", trace.WithTimestamp(p.submitted))
		if e != nil {
			_, commit := p.tracer.Start(ctx, "coord.commit", trace.WithTimestamp(e.ProposedAt),
				trace.WithAttributes(attribute.Int("coord.raft.batch.commands", e.Commands)))
			if err == nil {
				commit.SetAttributes(indexAttribute(e.Index))
			}
			setError(commit, err)
			commit.End(trace.WithTimestamp(e.ReturnedAt))
		}
		setError(propose, err)
		propose.End()
	}
}

// setError marks a span as failed, unless err is nil.
func setError(s trace.Span, err error) {
	if err != nil {
		s.SetStatus(codes.Error, err.Error())
	}
}

func indexAttribute(index uint64) attribute.KeyValue {
	return attribute.Int64("coord.raft.index", int64(index))
}

// Gauges are values that are read each time the metrics are collected.
type Gauges struct {
	Sessions, Holds, Waiters int64 // counted in this node's replica
	Streams                  int64 // session streams that this node serves

	Quotas []Quota
	Queues *Queues // nil unless this node is the leader
}

// A Server records a node's metrics and spans. It is safe for concurrent use.
type Server struct {
	tracer     trace.Tracer
	wait       metric.Float64Histogram
	hold       metric.Float64Histogram
	apply      metric.Float64Histogram
	expired    metric.Int64Counter
	changes    metric.Int64Counter
	gauges     metric.Registration
	attributes attributes
	leading    atomic.Bool

	Refusals *Refusals
}

// NewServer returns a Server that calls read on each metrics collection, until Close is called. If a provider
// is nil, it uses OpenTelemetry's global provider.
func NewServer(tp trace.TracerProvider, mp metric.MeterProvider, read func() Gauges) *Server {
	m := meter(mp)
	s := &Server{
		tracer:     tracer(tp),
		attributes: newAttributes(),
		Refusals:   NewRefusals(mp),
		wait: instrument(m.Float64Histogram("coord.lock.wait.duration",
			metric.WithUnit("s"),
			metric.WithDescription("Time that a call waited for its grant, measured by the cluster clock. Recorded only by the leader."),
			metric.WithExplicitBucketBoundaries(lockSeconds()...))),
		hold: instrument(m.Float64Histogram("coord.lock.hold.duration",
			metric.WithUnit("s"),
			metric.WithDescription("Time from a grant until the hold ends, measured by the cluster clock. Recorded only by the leader."),
			metric.WithExplicitBucketBoundaries(lockSeconds()...))),
		apply: instrument(m.Float64Histogram("coord.raft.apply.duration",
			metric.WithUnit("s"),
			metric.WithDescription("Time taken to apply a log entry and pass its results to the session streams."),
			metric.WithExplicitBucketBoundaries(applySeconds()...))),
		expired: instrument(m.Int64Counter("coord.sessions.expired",
			metric.WithUnit("{session}"),
			metric.WithDescription("Number of sessions whose lease expired. Counted only by the leader."))),
		changes: instrument(m.Int64Counter("coord.raft.leader.changes",
			metric.WithUnit("{change}"),
			metric.WithDescription("Number of leader changes seen by this node."))),
	}
	s.gauges = s.observe(m, read)
	// Without an initial value, these counters would not be exported, and their first increase would be invisible.
	s.expired.Add(context.Background(), 0)
	s.changes.Add(context.Background(), 0)
	return s
}

// observe registers the gauges with a single callback, so that all values are read at the same time.
func (s *Server) observe(m metric.Meter, read func() Gauges) metric.Registration {
	sessions := instrument(m.Int64ObservableGauge("coord.sessions",
		metric.WithUnit("{session}"), metric.WithDescription("Number of live sessions in the cluster, as seen by this node.")))
	holds := instrument(m.Int64ObservableGauge("coord.holds",
		metric.WithUnit("{hold}"), metric.WithDescription("Number of holds in the cluster, as seen by this node.")))
	waiters := instrument(m.Int64ObservableGauge("coord.waiters",
		metric.WithUnit("{waiter}"), metric.WithDescription("Number of waiting calls in the cluster, as seen by this node.")))
	streams := instrument(m.Int64ObservableUpDownCounter("coord.streams",
		metric.WithUnit("{stream}"), metric.WithDescription("Number of session streams served by this node.")))
	leading := instrument(m.Int64ObservableGauge("coord.raft.leading",
		metric.WithUnit("{node}"), metric.WithDescription("1 if this node is the leader, otherwise 0.")))
	usage, observeUsage := usageGauges(m)
	return instrument(m.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		g := read()
		o.ObserveInt64(sessions, g.Sessions)
		o.ObserveInt64(holds, g.Holds)
		o.ObserveInt64(waiters, g.Waiters)
		o.ObserveInt64(streams, g.Streams)
		o.ObserveInt64(leading, oneIf(s.Leading()))
		observeUsage(o, g)
		return nil
	}, append(usage, sessions, holds, waiters, streams, leading)...))
}

// Close unregisters the gauges. After it returns, the function passed to NewServer is no longer called.
func (s *Server) Close() error {
	if err := s.gauges.Unregister(); err != nil {
		return fmt.Errorf("unregister gauges: %w", err)
	}
	return nil
}

// SetLeading tells s whether this node is the leader. Only the leader records cluster-wide events.
func (s *Server) SetLeading(leading bool) { s.leading.Store(leading) }

// Leading returns the last value passed to SetLeading. While it is false, callers can skip the work
// of collecting what only a leader records.
func (s *Server) Leading() bool { return s.leading.Load() }

// RecordLeaderChange records that this node learned of a new leader.
func (s *Server) RecordLeaderChange() { s.changes.Add(context.Background(), 1) }

// RecordApply records how long it took to apply an entry.
func (s *Server) RecordApply(d time.Duration) { s.apply.Record(context.Background(), d.Seconds()) }

// RecordExpired records that sessions expired, if this node is the leader.
func (s *Server) RecordExpired(sessions int) {
	if sessions > 0 && s.Leading() {
		s.expired.Add(context.Background(), int64(sessions))
	}
}

// RecordWait records the end of a wait, if this node is the leader.
func (s *Server) RecordWait(k core.Kind, m Mode, d time.Duration) {
	if s.Leading() {
		attributes := s.attributes.waits[index(k, numKinds)][index(m, modes)]
		s.wait.Record(context.Background(), d.Seconds(), attributes...)
	}
}

// RecordHold records the end of a hold, if this node is the leader.
func (s *Server) RecordHold(k core.Kind, m Mode, e End, d time.Duration) {
	if s.Leading() {
		attributes := s.attributes.holds[index(k, numKinds)][index(m, modes)][index(e, ends)]
		s.hold.Record(context.Background(), d.Seconds(), attributes...)
	}
}

// TraceApply creates a coord.apply span for the log entry that contained a traced command.
func (s *Server) TraceApply(parent trace.SpanContext, index uint64, start, end time.Time) {
	if !sampled(parent) {
		return
	}
	ctx := trace.ContextWithSpanContext(context.Background(), parent)
	_, span := s.tracer.Start(ctx, "coord.apply", trace.WithTimestamp(start), trace.WithAttributes(indexAttribute(index)))
	span.End(trace.WithTimestamp(end))
}

// commitSeconds returns the bucket boundaries for commits.
func commitSeconds() []float64 {
	return []float64{
		0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10,
	}
}

// lockSeconds returns the bucket boundaries for wait times and hold times. The boundaries range from the duration of
// a commit to one hour.
func lockSeconds() []float64 {
	return append(commitSeconds(), 30, 60, 300, 900, 3600)
}

// applySeconds returns the bucket boundaries for applying an entry, which can contain anywhere from one command
// to thousands.
func applySeconds() []float64 {
	return append([]float64{0.000001, 0.0000025, 0.000005, 0.00001, 0.000025, 0.00005}, commitSeconds()...)
}

// batchCommands returns the bucket boundaries for the number of commands in an entry.
func batchCommands() []float64 {
	return []float64{0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048, 4096, 8192}
}

// Attributes of the coord.lock.* metrics.
const (
	keyKind    = attribute.Key("coord.kind")
	keyMode    = attribute.Key("coord.mode")
	keyOutcome = attribute.Key("coord.outcome")
	keyEnd     = attribute.Key("coord.end")
)

// A Mode specifies whether others can hold an object at the same time.
type Mode uint8

// Modes. Holds of a semaphore are always Shared.
const (
	Exclusive Mode = iota + 1
	Shared
	modes // one above the last mode
)

func (m Mode) String() string { return nameOf(uint8(m), "exclusive", "shared") }

// An End describes how a hold ended.
type End uint8

// The values of End match those that package machine reports.
const (
	Released     End = iota + 1
	Expired          // the session's lease expired
	Replaced         // the client lost the session and opened another
	Revoked          // by an operator
	Left             // the client closed its session without releasing the hold
	Transferred      // a leader handed over to another candidate
	DelayOver        // the lock-delay after a hold is over; this is not recorded as the end of a hold
	Acknowledged     // a channel element was acknowledged
	Completed        // a once's function completed
	ends
)

func (e End) String() string {
	return nameOf(uint8(e), "released", "expired", "replaced", "revoked", "left", "transferred", "delay_over", "acknowledged", "completed")
}

// nameOf returns names[i-1], or "other" if this version does not know the value i. Events with unknown values are
// therefore still counted, in a separate series.
func nameOf(i uint8, names ...string) string {
	if i == 0 || int(i) > len(names) {
		return "other"
	}
	return names[i-1]
}

// numKinds is one greater than the last kind. Index 0 of each array below is used for unknown values.
const numKinds = core.Kind(core.NumKinds + 1)

// attributes holds the precomputed attribute set for each combination of values, because creating a set takes
// longer than recording a value.
type attributes struct {
	waits [numKinds][modes][]metric.RecordOption
	holds [numKinds][modes][ends][]metric.RecordOption
}

func newAttributes() (a attributes) {
	for k := range numKinds {
		for m := range modes {
			a.waits[k][m] = newOptions(k, m, keyOutcome.String("granted")) // only such waits are recorded
			for e := range ends {
				a.holds[k][m][e] = newOptions(k, m, keyEnd.String(e.String()))
			}
		}
	}
	return a
}

func newOptions(k core.Kind, m Mode, last attribute.KeyValue) []metric.RecordOption {
	kind := "other"
	if k.Valid() {
		kind = k.String()
	}
	return []metric.RecordOption{metric.WithAttributeSet(attribute.NewSet(
		keyKind.String(kind), keyMode.String(m.String()), last,
	))}
}

// index returns the array index for the enum value v, given n values. Unknown values map to index 0.
func index[T ~uint8](v, n T) T {
	if v < n {
		return v
	}
	return 0
}
