package raftstore

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/raftstore/internal/latest"
)

// Config configures a [Log]. Fields left at zero use their defaults.
type Config struct {
	// MaxEntryBytes limits the total size of the commands in an entry. If a command's weight (see
	// Log.SubmitWeighted) exceeds its length, the weight is used as its size. A command that exceeds
	// the limit gets its own entry. The default is 512 KiB.
	MaxEntryBytes int

	// MaxUncommittedBytes limits the memory used by queued and in-flight commands. The default is 64
	// MiB.
	MaxUncommittedBytes int

	// AppendTimeout is the timeout for replicating an entry. If it expires, the entry's outcome is
	// unknown and the Log stops leading. The same timeout applies to the leadership check in
	// Log.Confirm. The default is 10 s.
	AppendTimeout time.Duration

	// TracerProvider and MeterProvider default to the global OpenTelemetry providers.
	TracerProvider trace.TracerProvider
	MeterProvider  metric.MeterProvider

	// Barrier optionally supplies a command for a new leader's first entry.
	Barrier Barrier
}

// A Barrier supplies a command for the barrier entry, which is a new leader's first entry. The command
// is therefore applied before any other command from that leader.
type Barrier interface {
	// Command returns the command, or nil to leave the entry empty. The Log does not start leading
	// until Command returns.
	Command(ctx context.Context) []byte
}

func (c Config) withDefaults() Config {
	if c.MaxEntryBytes <= 0 {
		c.MaxEntryBytes = 512 << 10
	}
	if c.MaxUncommittedBytes <= 0 {
		c.MaxUncommittedBytes = 64 << 20
	}
	if c.AppendTimeout <= 0 {
		c.AppendTimeout = 10 * time.Second
	}
	return c
}

// Leadership describes the current leader, as seen by this node.
type Leadership struct {
	Term     uint64
	LeaderID string // empty if no leader is known

	// Leading is true if this node is the leader and has applied its barrier entry (see Barrier). At
	// that point, its state machine reflects every acknowledged command.
	Leading bool
}

// A Log batches commands into entries and replicates them through an [Engine]. It must be the only
// caller of the engine's Append method.
type Log struct {
	engine          Engine
	cfg             Config
	telemetry       *telemetry.Log
	leadership      *latest.Value[Leadership]
	pendingProposes sync.Pool     // holds *pendingPropose values
	wake            chan struct{} // wakes the proposer; capacity 1
	cancel          context.CancelFunc
	running         sync.WaitGroup // the proposer

	mu               sync.Mutex
	phase            phase
	asleep           bool  // the proposer is blocked on the wake channel
	wakeAt           int   // queue length at which to wake the proposer
	tickRequested    bool  // propose an entry even if no commands are queued
	ahead            queue // commands with urgency Ahead
	background       queue // commands from ProposeBackground
	queue            fairQueue
	uncommittedBytes int // total size of queued and in-flight commands

	rounds      *roundQueue  // serves Confirm; nil when not leading
	entryWaiter chan<- error // receives the outcome of the next entry; may be nil
	appending   bool         // an entry is in flight, or has failed and the rounds have not stopped yet
	inFlight    *round       // the outcome of that entry; nil unless a ReadBarrier waits for it
}

// A phase determines whether the Log accepts commands.
type phase uint8

const (
	phaseFollowing phase = iota + 1 // commands are rejected with ErrNotLeader
	phaseLeading                    // commands are accepted
	phaseClosed                     // commands are rejected with ErrClosed
)

// NewLog starts a Log that uses the given engine. Close the Log before closing the engine.
func NewLog(engine Engine, cfg Config) *Log {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Log{
		engine:     engine,
		cfg:        cfg.withDefaults(),
		telemetry:  telemetry.NewLog(cfg.TracerProvider, cfg.MeterProvider),
		leadership: latest.New(Leadership{}),
		wake:       make(chan struct{}, 1),
		cancel:     cancel,
		phase:      phaseFollowing,
	}
	l.pendingProposes.New = func() any { return newPendingPropose() }
	p := &proposer{log: l, engine: engine, cfg: l.cfg}
	p.throttle.pacer, _ = engine.(Pacer)
	l.running.Go(func() { p.run(ctx) })
	return l
}

// Propose appends a command to the log and blocks until this node has applied it. It returns the
// entry's index and the command's result. The Log retains cmd, so the caller must not modify it.
//
// The command is guaranteed not to take effect if the error is [ErrNotLeader], [ErrOverloaded] or
// [ErrClosed]. The same is true if ctx was already done before the call. If the command might still
// take effect, the error wraps [ErrUnknown]. This can happen when ctx is cancelled during the call.
//
// If ctx carries a trace span, Propose adds the child spans described in [Log.Submit].
func (l *Log) Propose(ctx context.Context, cmd []byte) (index uint64, result any, err error) {
	return l.ProposeWeighted(ctx, cmd, 0)
}

// ProposeWeighted is like [Log.Propose], but assigns the command a weight. See [Log.SubmitWeighted].
func (l *Log) ProposeWeighted(ctx context.Context, cmd []byte, weight int) (index uint64, result any, err error) {
	if ctx.Err() != nil {
		return 0, nil, fmt.Errorf("propose: %w", context.Cause(ctx))
	}
	p, _ := l.pendingProposes.Get().(*pendingPropose)
	c := command{data: cmd, weight: weight, done: p.done, traced: l.telemetry.StartProposal(trace.SpanContextFromContext(ctx))}
	if err := l.enqueue(c, 0, Ordinary); err != nil {
		c.traced.End(nil, err)
		l.pendingProposes.Put(p)
		return 0, nil, err
	}
	select {
	case <-p.ready:
		index, result, err = p.index, p.result, p.err
		p.result, p.err = nil, nil
		l.pendingProposes.Put(p)
		return index, result, err
	case <-ctx.Done():
		// The proposer is still using p, so do not return it to the pool.
		return 0, nil, fmt.Errorf("propose: %w: %w", ErrUnknown, context.Cause(ctx))
	}
}

// A pendingPropose receives the result of a Propose call. Instances are pooled.
type pendingPropose struct {
	ready  chan struct{} // buffered, so that the done callback never blocks
	done   func(uint64, any, error)
	index  uint64
	result any
	err    error
}

func newPendingPropose() *pendingPropose {
	p := &pendingPropose{ready: make(chan struct{}, 1)}
	p.done = func(index uint64, result any, err error) {
		p.index, p.result, p.err = index, result, err
		p.ready <- struct{}{}
	}
	return p
}

// Submit is the asynchronous form of [Log.Propose]. The Log retains cmd, so the caller must not modify
// it.
//
// The optional done callback is called exactly once with the outcome, and must not block. It normally
// runs on the Log's goroutine. If the command is rejected immediately, the callback runs before Submit
// returns.
//
// If one goroutine submits several commands for the same source, they are appended in order. Commands
// with urgency [Ahead] are an exception. If a command fails, all subsequent commands also fail until
// the Log resumes acting as the leader.
//
// The optional parents argument lists the trace spans to which the command belongs. For each sampled
// parent, Submit starts a child span named coord.propose, which ends when the command completes. A
// nested span named coord.commit measures replication.
func (l *Log) Submit(cmd []byte, source Source, u Urgency, done func(index uint64, result any, err error), parents ...trace.SpanContext) {
	l.SubmitWeighted(cmd, 0, source, u, done, parents...)
}

// SubmitWeighted is like [Log.Submit], but is meant for commands that are short yet slow to apply. The
// weight expresses the command's cost as an equivalent number of bytes. If it exceeds the actual
// length, the Log uses it as the command's size. Fewer such commands then fit in an entry (see
// Config.MaxEntryBytes) or in a source's round-robin turn.
//
// Keep weight well below MaxEntryBytes, so that the command fits in an entry alongside any [Ahead]
// commands.
func (l *Log) SubmitWeighted(
	cmd []byte, weight int, source Source, u Urgency, done func(index uint64, result any, err error), parents ...trace.SpanContext,
) {
	c := command{data: cmd, weight: weight, done: done, traced: l.telemetry.StartProposal(parents...)}
	if err := l.enqueue(c, source, u); err != nil {
		c.answer(nil, nil, err)
	}
}

// Tick advances the cluster clock by requesting an entry, even if no commands are queued. Multiple
// calls before the next entry are coalesced.
func (l *Log) Tick() {
	l.mu.Lock()
	wake := false
	if l.phase == phaseLeading {
		l.tickRequested = true
		wake = l.shouldWake()
	}
	l.mu.Unlock()
	l.wakeProposer(wake)
}

// Leadership returns the current leadership status and a channel that is closed when it changes.
func (l *Log) Leadership() (Leadership, <-chan struct{}) { return l.leadership.Get() }

// Engine returns the underlying engine, which provides access to state, membership and snapshots.
func (l *Log) Engine() Engine { return l.engine }

// Close stops the Log and waits for its goroutine to exit. Queued commands fail with [ErrClosed], and
// in-flight commands fail with [ErrUnknown].
func (l *Log) Close() error {
	l.mu.Lock()
	l.phase = phaseClosed
	l.mu.Unlock()
	l.cancel()
	l.running.Wait()
	return nil
}

// enqueue adds a command to the appropriate queue, or returns an error if the command is rejected.
func (l *Log) enqueue(c command, source Source, u Urgency) error {
	l.mu.Lock()
	err := l.admit(c, u)
	wake := false
	if err == nil {
		switch u {
		case Ahead:
			l.ahead.push(c)
		case background:
			l.background.push(c)
		default:
			l.queue.push(source, c)
		}
		l.uncommittedBytes += c.size()
		wake = l.shouldWake()
	}
	l.mu.Unlock()
	l.wakeProposer(wake)
	return err
}

// admit returns an error if the Log cannot currently accept c. The caller must hold l.mu.
func (l *Log) admit(c command, u Urgency) error {
	switch {
	case l.phase == phaseClosed:
		return ErrClosed
	case l.phase == phaseFollowing:
		return ErrNotLeader
	case u == Ordinary && l.uncommittedBytes+c.size() > l.cfg.MaxUncommittedBytes:
		l.telemetry.Refusals.Add(telemetry.LimitLoad, 1)
		return ErrOverloaded
	}
	return nil
}

// shouldWake reports whether the caller must wake the proposer. Once it has returned true, it returns
// false until the proposer goes back to sleep. This avoids redundant wakeups, which are the most
// expensive part of handling a command. The caller must hold l.mu.
func (l *Log) shouldWake() bool {
	wake := l.asleep && l.queue.len() >= l.wakeAt
	if wake {
		l.asleep = false
	}
	return wake
}

func (l *Log) wakeProposer(wake bool) {
	if !wake {
		return
	}
	select {
	case l.wake <- struct{}{}:
	default: // a wakeup is already pending
	}
}
