package raftstore

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"coordd.dev/internal/telemetry"
	"coordd.dev/raftstore/internal/latest"
)

// Config configures a Log. Zero values are the defaults.
type Config struct {
	// MaxEntryBytes limits the size of an entry; default 512 KiB. A larger command gets an entry of its
	// own. A command that is smaller than its weight counts with its weight; see Log.SubmitWeighted.
	MaxEntryBytes int

	// MaxUncommittedBytes limits the memory of all commands that wait or are in flight; default 64 MiB.
	MaxUncommittedBytes int

	// AppendTimeout limits the time to replicate an entry; default 10 s. After it the outcome of the
	// entry is unknown and the leadership ends. It also limits a round of Confirm.
	AppendTimeout time.Duration

	// TracerProvider and MeterProvider default to the global ones of OpenTelemetry.
	TracerProvider trace.TracerProvider
	MeterProvider  metric.MeterProvider

	// Barrier is optional.
	Barrier Barrier
}

// A Barrier adds a command to the entry that begins a leadership, and so precedes all other commands.
type Barrier interface {
	// Command returns the command, or nil. The leadership does not begin before it returns.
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

// A Leadership is what the rest of the system needs to know about the leader.
type Leadership struct {
	Term     uint64
	LeaderID string // empty if no leader is known

	// Leading is true if this node is the leader and has applied the barrier with which its leadership
	// began. Its machine then has every command that was ever acknowledged.
	Leading bool
}

// A Log replicates commands through an Engine, many in one entry. Only the Log may call
// Engine.Append.
type Log struct {
	engine          Engine
	cfg             Config
	telemetry       *telemetry.Log
	leadership      *latest.Value[Leadership]
	pendingProposes sync.Pool     // of *pendingPropose
	wake            chan struct{} // wakes the proposer; holds one value
	cancel          context.CancelFunc
	done            chan struct{} // closed when the proposer has ended

	mu               sync.Mutex
	phase            phase
	asleep           bool  // the proposer waits for wake
	wakeAt           int   // wake the proposer once queue has so many commands
	tickRequested    bool  // propose an entry even if no command waits
	ahead            queue // commands with the urgency Ahead
	background       queue // commands of ProposeBackground
	queue            fairQueue
	uncommittedBytes int // of all commands that were accepted and not answered yet

	rounds      *roundQueue  // of Confirm; nil between two leaderships
	entryWaiter chan<- error // gets the outcome of the next entry; may be nil
}

// A phase decides whether the log accepts commands.
type phase uint8

const (
	phaseFollowing phase = iota + 1 // refused with ErrNotLeader
	phaseLeading                    // accepted
	phaseClosed                     // refused with ErrClosed
)

// NewLog starts a Log on the engine. Close the Log before the engine.
func NewLog(engine Engine, cfg Config) *Log {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Log{
		engine:     engine,
		cfg:        cfg.withDefaults(),
		telemetry:  telemetry.NewLog(cfg.TracerProvider, cfg.MeterProvider),
		leadership: latest.New(Leadership{}),
		wake:       make(chan struct{}, 1),
		cancel:     cancel,
		done:       make(chan struct{}),
		phase:      phaseFollowing,
	}
	l.pendingProposes.New = func() any { return newPendingPropose() }
	p := &proposer{log: l, engine: engine, cfg: l.cfg}
	go func() {
		defer close(l.done)
		p.run(ctx)
	}()
	return l
}

// Propose adds a command to the log and waits until this node has applied it. It returns the index of
// the entry and the command's result. The log keeps cmd.
//
// The command certainly has no effect if the error is ErrNotLeader, ErrOverloaded or ErrClosed, or if
// ctx had ended before the call. The error is ErrUnknown if the command may have an effect, which
// includes a ctx that ends during the call. If ctx has a trace span, Propose adds child spans as Submit
// does.
func (l *Log) Propose(ctx context.Context, cmd []byte) (index uint64, result any, err error) {
	return l.ProposeWeighted(ctx, cmd, 0)
}

// ProposeWeighted is Propose for a command with a weight in bytes, as in SubmitWeighted.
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
		// The proposer still uses p, so p does not go back to the pool.
		return 0, nil, fmt.Errorf("propose: %w: %w", ErrUnknown, context.Cause(ctx))
	}
}

// A pendingPropose is a call of Propose that waits for its result. The pool reuses it.
type pendingPropose struct {
	ready  chan struct{} // holds one value, so that done does not block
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

// Submit is Propose without waiting. It calls done once with what Propose would return: from the
// proposer's goroutine, or before Submit returns if the log refuses the command. done must not block,
// and may be nil. The log keeps cmd.
//
// Commands that one goroutine submits for one source enter the log in that order, except for those with
// the urgency Ahead. If one of them fails, all later ones of the same leadership fail too.
//
// parents are the trace spans that the command belongs to, usually none. Each parent that is sampled
// gets a child span coord.propose, from Submit until done. It contains a span coord.commit for the time
// in which the engine replicates the entry.
func (l *Log) Submit(cmd []byte, source Source, u Urgency, done func(index uint64, result any, err error), parents ...trace.SpanContext) {
	l.SubmitWeighted(cmd, 0, source, u, done, parents...)
}

// SubmitWeighted is Submit for a command that may take long to apply. It takes up at least weight bytes of
// Config.MaxEntryBytes and of the turn of its source, so that an entry has only few such commands. Keep the
// weight well below MaxEntryBytes, because the command must fit beside those with the urgency Ahead.
func (l *Log) SubmitWeighted(
	cmd []byte, weight int, source Source, u Urgency, done func(index uint64, result any, err error), parents ...trace.SpanContext,
) {
	c := command{data: cmd, weight: weight, done: done, traced: l.telemetry.StartProposal(parents...)}
	if err := l.enqueue(c, source, u); err != nil {
		c.answer(nil, nil, err)
	}
}

// Tick proposes an entry even if no command waits, so that the cluster clock advances. Several calls
// before the next entry have the effect of one.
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

// Leadership returns the latest leadership, and a channel that is closed when it changes.
func (l *Log) Leadership() (Leadership, <-chan struct{}) { return l.leadership.Get() }

// Engine returns the engine, for its state, members and snapshots.
func (l *Log) Engine() Engine { return l.engine }

// Close stops the log and waits for its goroutine. Commands that wait fail with ErrClosed, those in
// flight with ErrUnknown.
func (l *Log) Close() error {
	l.mu.Lock()
	l.phase = phaseClosed
	l.mu.Unlock()
	l.cancel()
	<-l.done
	return nil
}

// enqueue adds a command to its queue, or returns why the log refuses it.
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

// admit returns an error if the log refuses a command now. It is called with mu held.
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

// shouldWake reports whether the caller has to wake the proposer. It returns true only once each time
// that the proposer falls asleep: waking it for every command would cost more than all other work for
// the command. It is called with mu held.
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
	default: // the proposer has not received the last value yet, and will
	}
}
