package hraft

import (
	"context"
	"errors"
	"fmt"
	"math"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/internal/latest"
)

const (
	// enqueueTimeout is how long to wait for raft's main loop to accept an entry.
	enqueueTimeout = time.Second

	// closeGrace is how long Close waits for in-flight entries. If the leader cannot reach a majority, it steps down
	// within its lease timeout, and raft then completes the entries' futures.
	closeGrace = 2 * time.Second
)

var (
	errClosed      = errors.New("engine closed")
	errStaleLogEnd = errors.New("a snapshot replaced a log that was longer; restart this node (no data was lost)")
	errOtherTerm   = errors.New("the term changed before the proposed entry was appended")
)

// An Engine implements [raftstore.Engine] for one node of a Raft cluster.
type Engine struct {
	cfg       Config
	raft      *raft.Raft
	fsm       *fsm
	log       *overlappedLog
	transport *checkedTransport
	started   atomic.Bool // true once the raft field is set
	state     *latest.Value[raftstore.State]
	failure   *failure
	catchUp   *catchUpTracker
	timeouts  *adaptiveTimeouts
	writes    writeTimes

	// Each of these channels has a buffer of one, and is used to wake a goroutine.
	observations chan raft.Observation // the leadership may have changed
	progress     chan struct{}         // this node may have caught up
	logGrew      chan struct{}         // a snapshot may be due
	snapshotDue  chan struct{}         // the latest snapshot is unreadable
	roomUsed     chan struct{}         // the disk may be full
	connClosed   chan struct{}         // another node has closed a connection; its process may have exited

	dead atomic.Pointer[deadLeader] // the most recently detected dead leader, or nil
	// The isAhead channel is signaled when this node has entries that a would-be candidate lacks; see consents.
	isAhead chan struct{}

	snapshotSize atomic.Int64  // size of the latest snapshot, as last read by needsSnapshot
	wasLoading   bool          // the Machine was loading after the previous entry; only checkLogSize uses it
	unchecked    int64         // bytes applied since roomUsed was signaled; only checkRoom uses it
	committed    atomic.Uint64 // the last entry that a leader has reported as committed

	cancel     context.CancelFunc // stops the background goroutines
	background sync.WaitGroup
	shutdown   func() raft.Future // shuts raft down once; all callers get the same future

	closing      sync.Once
	closeStarted chan struct{} // closed by Close
	raftEnded    chan struct{} // closed by Close once raft's goroutines have exited

	// shutdownFields caches the index of the ShutdownCh field for each future type, because looking it up takes
	// microseconds. See Engine.result.
	shutdownFields sync.Map

	calls     gate // admits calls to raft; closed by drain
	proposals gate // admits entries and configuration changes; closed during a leadership transfer

	mu               sync.Mutex
	confirmsInFlight map[raft.Server]chan struct{} // see askVoter
}

var _ raftstore.Engine = (*Engine)(nil)

// Open starts a node. It returns once the persistent state has been loaded, without waiting for a
// leader to be elected.
func Open(cfg Config) (*Engine, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("open raft: %w", err)
	}
	e := &Engine{
		cfg:          cfg,
		state:        latest.New(raftstore.State{}),
		failure:      newFailure(),
		catchUp:      new(catchUpTracker),
		timeouts:     newAdaptiveTimeouts(cfg),
		observations: make(chan raft.Observation, 1),
		progress:     make(chan struct{}, 1),
		logGrew:      make(chan struct{}, 1),
		snapshotDue:  make(chan struct{}, 1),
		roomUsed:     make(chan struct{}, 1),
		connClosed:   make(chan struct{}, 1),
		isAhead:      make(chan struct{}, 1),
		closeStarted: make(chan struct{}),
		raftEnded:    make(chan struct{}),
	}
	if cfg.Stream != nil {
		stream := &trackedStream{StreamLayer: cfg.Stream, onClosed: func() { signal(e.connClosed) }}
		e.cfg.Transport = newTransport(stream, cfg.rpcTimeout(), cfg.Logger)
	}
	e.fsm = newFSM(cfg.Machine, e.failure)
	e.fsm.onApplied, e.fsm.isUrgent, e.fsm.unthrottled = e.onApplied, e.snapshotIsUrgent, e.closeStarted
	if err := e.start(); err != nil {
		return nil, fmt.Errorf("open raft: %w", err)
	}
	e.raft.RegisterObserver(raft.NewObserver(e.observations, false, isLeadershipChange))
	e.shutdown = sync.OnceValue(e.raft.Shutdown)
	ctx, cancel := context.WithCancel(context.Background())
	e.cancel = cancel
	e.background.Go(func() { e.updateState(ctx) })
	e.background.Go(func() { e.takeSnapshots(ctx) })
	if _, ok := cfg.LogStore.(BoundedStore); ok {
		e.background.Go(func() { e.handOverWhenFull(ctx) })
	}
	if cfg.Stream != nil {
		e.background.Go(func() { e.replaceDeadLeaders(ctx) })
	}
	if cfg.Stream != nil && e.raft.CurrentTerm() > 1 { // this node has seen an election before
		e.background.Go(func() { e.electAfterColdStart(ctx) })
	}
	return e, nil
}

// start wraps the stores and the transport, and starts raft on them.
func (e *Engine) start() (err error) {
	defer func() {
		if err != nil {
			_ = closeTransport(e.cfg.Transport) // err is the more important error
		}
	}()
	cached, err := newCachedLog(e.cfg.LogStore, cacheEntries, int(min(e.cfg.CacheBytes, math.MaxInt)))
	if err != nil {
		return err
	}
	log := checksumLog{cached}
	if err := bootstrap(e.cfg, log); err != nil {
		return err
	}
	e.fsm.log, e.fsm.onPersisted = log, func() { e.limitTrailing(cached) }
	unreadable := newFailure() // captures why a snapshot cannot be restored at startup, which raft does not report
	e.fsm.onUnreadable = unreadable.report
	snapshots := positionedStore{e.cfg.SnapshotStore, func(err error) {
		unreadable.report(err)
		signal(e.snapshotDue) // a leader needs a readable snapshot to send to followers
	}}
	if err := deleteStaleLog(log, snapshots); err != nil {
		return err
	}
	w := storeWriter{e.failure, e.cfg.StallLimit, &e.writes, e.toleratesStall}
	e.log = newOverlappedLog(failStopLog{log, w}, e.failure, e.numVoters)
	space := &spaceGate{log: e.cfg.LogStore, snapshots: e.cfg.SnapshotStore, logger: e.cfg.Logger, onReject: e.fellBehind}
	e.transport = newCheckedTransport(e.cfg.Transport, e.log, e.timeouts, space, e.onAppendEntries)
	if err := e.startRaft(lazyLog{e.log}, timedStable{failStopStable{e.cfg.StableStore, w}, e.timeouts}, snapshots); err != nil {
		e.log.close()
		if reason := unreadable.get(); reason != nil {
			err = fmt.Errorf("%w: %w", err, reason)
		}
		return err
	}
	e.started.Store(true)
	e.timeouts.start(e.raft)
	e.transport.serve(raftState{raft.ServerID(e.cfg.LocalID), e.raft, log, snapshots}, e.failure.report, e.consents)
	return nil
}

// startRaft starts raft on a separate goroutine, because the stores call runtime.Goexit after an
// error, and because raft panics if its log has a gap.
func (e *Engine) startRaft(logs raft.LogStore, stable raft.StableStore, snapshots raft.SnapshotStore) (err error) {
	var started sync.WaitGroup
	started.Go(func() {
		defer func() {
			if r := recover(); r != nil {
				err = fmt.Errorf("start: %v", r)
			}
		}()
		e.raft, err = raft.NewRaft(e.cfg.raft(), e.fsm, logs, stable, snapshots, e.transport)
	})
	started.Wait()
	if e.raft == nil && err == nil {
		err = e.failure.get()
	}
	return err
}

// numVoters returns the number of voters in the latest configuration, or 0 while raft starts.
func (e *Engine) numVoters() int {
	if !e.started.Load() {
		return 0
	}
	n := 0
	for _, s := range servers(e.raft) {
		if s.Suffrage == raft.Voter {
			n++
		}
	}
	return n
}

// toleratesStall reports whether the node should keep running despite a stalled disk. It returns true
// if there are fewer than three voters. Stopping the node does not help in that case, because the
// remaining nodes cannot form a quorum.
func (e *Engine) toleratesStall(stall error) bool {
	if e.numVoters() >= 3 {
		return false
	}
	e.cfg.Logger.Warn("waiting for the disk, because no other node can take over", "err", stall)
	return true
}

// Name implements [raftstore.Engine].
func (e *Engine) Name() string { return "raft" }

// Append implements [raftstore.Engine].
func (e *Engine) Append(ctx context.Context, data []byte) (uint64, []any, error) {
	var future raft.ApplyFuture
	err := e.propose(ctx, func() raft.Future {
		future = e.raft.Apply(data, enqueueTimeout)
		return future
	})
	if err != nil {
		return 0, nil, fmt.Errorf("append: %w", err)
	}
	applied, ok := future.Response().(applyResult)
	switch {
	case !ok:
		return 0, nil, fmt.Errorf("append: %w: raft returned no result", raftstore.ErrUnknown)
	case errors.Is(applied.err, errOtherTerm):
		return 0, nil, fmt.Errorf("append: %w: %w", raftstore.ErrNotLeader, applied.err)
	case applied.err != nil:
		return 0, nil, fmt.Errorf("append: %w: %w", raftstore.ErrUnknown, applied.err)
	}
	return future.Index(), applied.results, nil
}

// Snapshot implements [raftstore.Engine]. Log compaction retains the entries allowed by
// Config.TrailingEntries and Config.TrailingBytes.
func (e *Engine) Snapshot(ctx context.Context) error {
	err := e.await(ctx, func() raft.Future {
		// raft.Snapshot itself blocks while another snapshot is in progress.
		return futureFunc(func() error { return e.result(e.raft.Snapshot()) })
	})
	if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return fmt.Errorf("take snapshot: %w", err)
	}
	return nil
}

// propose is like await, but for operations that append to the log. It rejects these operations during
// a leadership transfer.
func (e *Engine) propose(ctx context.Context, call func() raft.Future) error {
	if !e.proposals.enter() {
		return fmt.Errorf("%w: %w", raftstore.ErrNotLeader, errTransferring)
	}
	defer e.proposals.leave()
	return e.await(ctx, call)
}

// await runs the given function and waits for the resulting future. Because raft never completes some
// futures, await also returns when ctx is done or the node fails.
func (e *Engine) await(ctx context.Context, call func() raft.Future) error {
	if !e.calls.enter() {
		return fmt.Errorf("%w: %w", raftstore.ErrNotLeader, errClosed)
	}
	var err error
	answered := make(chan struct{})
	future := call()
	go func() { // Close waits for this goroutine
		defer e.calls.leave()
		err = e.result(future)
		close(answered)
	}()
	select {
	case <-answered:
		return translateError(err)
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", raftstore.ErrUnknown, context.Cause(ctx))
	case <-e.failure.failed:
		return fmt.Errorf("%w: %w", raftstore.ErrUnknown, e.failure.get())
	}
}

// result waits until a future completes or raft shuts down. On shutdown, raft abandons queued futures,
// which can block their callers forever (fault 7). Futures have a ShutdownCh field to prevent this,
// but raft sets it only for internal calls. This method therefore sets the field itself. It uses
// reflection because the future types are unexported.
func (e *Engine) result(f raft.Future) error {
	v := reflect.ValueOf(f)
	if v.Kind() != reflect.Pointer { // f has already failed or is a futureFunc
		return f.Error()
	}
	index, ok := e.shutdownFields.Load(v.Type())
	if !ok {
		field, _ := v.Type().Elem().FieldByName("ShutdownCh")
		index = field.Index
		e.shutdownFields.Store(v.Type(), index)
	}
	path, _ := index.([]int)
	v.Elem().FieldByIndex(path).Set(reflect.ValueOf(e.raftEnded))
	return f.Error()
}

// A futureFunc adapts a function to raft.Future. The function runs when Error is called.
type futureFunc func() error

func (f futureFunc) Error() error { return f() }

// translateError wraps a raft error in ErrNotLeader if the call is guaranteed to have had no effect.
// It wraps all other errors in ErrUnknown, because the entry may already be on some node's disk.
func translateError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: %w", raftstore.ErrNotLeader, err)
	}
	return fmt.Errorf("%w: %w", raftstore.ErrUnknown, err)
}

// spawn runs f on a goroutine that Close waits for. It returns false if the engine is closing.
func (e *Engine) spawn(f func()) bool {
	if !e.calls.enter() {
		return false
	}
	defer e.calls.leave()
	e.background.Go(f)
	return true
}

// Failed implements [raftstore.Engine].
func (e *Engine) Failed() <-chan struct{} { return e.failure.failed }

// Err implements [raftstore.Engine].
func (e *Engine) Err() error { return e.failure.get() }

// Close implements [raftstore.Engine]. It does not close the stores.
func (e *Engine) Close() error {
	var err error
	e.closing.Do(func() { err = e.close() })
	if err != nil {
		return fmt.Errorf("close raft: %w", err)
	}
	return nil
}

func (e *Engine) close() error {
	close(e.closeStarted)
	e.drain()
	// Close the connections before waiting for raft to shut down, because raft waits for its outgoing RPCs.
	shutdown := e.shutdown()
	err := e.transport.Close()
	err = errors.Join(err, shutdown.Error())
	close(e.raftEnded)
	drained, _ := e.calls.close()
	<-drained
	e.cancel()
	e.background.Wait()
	e.transport.sending.Wait()
	e.timeouts.stop()
	e.log.close()
	return err
}

// drain rejects further calls to raft, and waits up to closeGrace for the pending ones.
func (e *Engine) drain() {
	drained, _ := e.calls.close()
	grace := time.NewTimer(closeGrace)
	defer grace.Stop()
	select {
	case <-drained:
	case <-grace.C:
	}
}
