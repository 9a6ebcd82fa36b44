package etcdlog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/internal/latest"
	"coordd.dev/raftstore/internal/trigger"
)

var (
	// errReadAgain means that there is a gap between the applied entries and those received from etcd.
	// The node then rereads the log.
	errReadAgain = errors.New("the log must be read again")

	// errNotOurs means that another program has written or deleted one of the log's keys.
	errNotOurs = errors.New("unexpected data in etcd")
)

// An Engine implements [raftstore.Engine] for one node, storing the log in etcd.
type Engine struct {
	cfg     Config
	kv      clientv3.KV // kv and watcher add the prefix to all keys
	watcher clientv3.Watcher

	state   *latest.Value[nodeState]
	members atomic.Pointer[[]raftstore.Member]
	failing sync.Once
	failure error                  // why this node cannot continue; set before failed is closed
	failed  chan struct{}          // closed when the node fails
	trouble atomic.Pointer[string] // the last etcd error; nil while requests succeed
	reached atomic.Uint64          // a copy of Engine.applied, so that Stats can read it concurrently
	latency atomic.Int64           // moving average latency of successful attempts, in nanoseconds
	free    atomic.Int64           // free disk space, as last reported by Config.Disk

	measurement atomic.Pointer[measurement] // the latest measurement; never nil
	tracker     spaceTracker
	replayed    chan struct{} // see replaying; nil with an external etcd

	jobs      chan job // read by the run goroutine while this node is the leader
	freshness *freshness
	stop      context.CancelFunc
	running   sync.WaitGroup

	// The following fields are owned by the run goroutine.
	applied    uint64           // index of the last applied entry
	grown      trigger.Growth   // log growth since the last snapshot
	trailing   trailingEntries  // the entries to retain when the log is truncated
	termStart  position         // where the log ended when this node won its latest term
	campaigned clientv3.LeaseID // the lease of this node's latest campaign
	removed    bool             // the leader removed this node from the cluster while it was running
}

var _ raftstore.Engine = (*Engine)(nil)

// A job is a function that the run goroutine executes while this node is the leader. ctx is
// cancelled when the term ends, but the job runs even if ctx is already cancelled.
type job func(ctx context.Context, l *leader)

// Open starts a node in a cluster that was created by [Found]. It does not wait for etcd to become
// available.
func Open(cfg Config) (*Engine, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("open log in etcd: %w", err)
	}
	ctx, stop := context.WithCancel(context.Background())
	e := &Engine{
		cfg:       cfg,
		kv:        namespace.NewKV(cfg.Client.KV, cfg.Prefix),
		watcher:   namespace.NewWatcher(cfg.Client.Watcher, cfg.Prefix),
		state:     latest.New(nodeState{}),
		failed:    make(chan struct{}),
		trailing:  trailingEntries{maxEntries: cfg.TrailingEntries, maxBytes: cfg.SnapshotBytes / 2},
		tracker:   spaceTracker{request: make(chan struct{}, 1), measured: make(chan struct{}, 1)},
		jobs:      make(chan job),
		freshness: newFreshness(),
		stop:      stop,
	}
	e.members.Store(new([]raftstore.Member))
	e.measurement.Store(&measurement{space: space{quota: cfg.Quota}})
	if cfg.Embedded != nil {
		e.replayed = make(chan struct{})
		e.running.Go(func() { e.failWithEtcd(ctx) })
	}
	e.running.Go(func() { e.run(ctx) })
	e.running.Go(func() { e.updateStats(ctx) })
	e.running.Go(func() { e.watchForPauses(ctx) })
	return e, nil
}

// Name implements [raftstore.Engine].
func (e *Engine) Name() string { return "etcd" }

// State implements [raftstore.Engine].
func (e *Engine) State() (raftstore.State, <-chan struct{}) {
	// If the process has just resumed from a pause, watchForPauses may not have noticed the pause yet.
	e.noticePause()
	s, changed := e.state.Get()
	if s.Term == s.unreachableTerm {
		s.LeaderID = ""
	}
	return s.State, changed
}

// Failed implements [raftstore.Engine].
func (e *Engine) Failed() <-chan struct{} { return e.failed }

// Err implements [raftstore.Engine].
func (e *Engine) Err() error {
	select {
	case <-e.failed:
		return e.failure
	default:
		return nil
	}
}

// fail stops this node because of an unrecoverable error.
func (e *Engine) fail(err error) {
	e.failing.Do(func() {
		e.failure = err
		close(e.failed)
		e.cfg.Logger.Error("this node cannot continue", "err", err)
	})
}

// Trouble implements [raftstore.Engine].
func (e *Engine) Trouble() error {
	if why := e.trouble.Load(); why != nil {
		return errors.New("etcd: " + *why)
	}
	return nil
}

// Close implements [raftstore.Engine]. If etcd is reachable, Close revokes the node's lease so that
// another node can take over immediately.
func (e *Engine) Close() error {
	e.stop()
	e.running.Wait()
	return nil
}

// run acquires an etcd lease and acts as a follower or leader, starting over whenever the lease is
// lost. It returns when ctx is cancelled or the node fails.
func (e *Engine) run(ctx context.Context) {
	for ctx.Err() == nil && e.Err() == nil {
		err := e.runWithLease(ctx)
		if ctx.Err() != nil || errors.Is(err, errReadAgain) {
			continue
		}
		if err != nil {
			e.reportTrouble(err)
		}
		waitToRetry(ctx)
	}
}

// reportTrouble stores an etcd error for Trouble. It logs the error, unless it is the same as the last one or the
// embedded member is still replaying its log.
func (e *Engine) reportTrouble(err error) {
	why := err.Error()
	if before := e.trouble.Swap(&why); (before == nil || *before != why) && !e.replaying() {
		e.cfg.Logger.Warn("etcd request failed; retrying", "err", err)
	}
}

// clearTrouble is called after a successful request.
func (e *Engine) clearTrouble() {
	if e.trouble.Load() != nil && e.trouble.Swap(nil) != nil {
		e.cfg.Logger.Info("etcd requests are succeeding again")
	}
}

// runOnLeader executes the given function on the run goroutine and waits for it to return. It fails if this node is
// not the leader.
func (e *Engine) runOnLeader(ctx context.Context, do func(ctx context.Context, l *leader) error) error {
	var err error
	done := make(chan struct{})
	if refused := e.submitJob(ctx, func(term context.Context, l *leader) {
		defer close(done)
		err = do(term, l)
	}); refused != nil {
		return refused
	}
	select {
	case <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", raftstore.ErrUnknown, context.Cause(ctx))
	}
}

// submitJob passes a job to the run goroutine. The error wraps ErrNotLeader if the job will not run.
func (e *Engine) submitJob(ctx context.Context, j job) error {
	for {
		state, changed := e.state.Get()
		if !state.Leader {
			return raftstore.ErrNotLeader
		}
		select {
		case e.jobs <- j:
			return nil
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: the operation was not started: %w", raftstore.ErrNotLeader, context.Cause(ctx))
		}
	}
}

// Append implements [raftstore.Engine].
func (e *Engine) Append(ctx context.Context, data []byte) (index uint64, results []any, err error) {
	var out appendResult
	err = e.runOnLeader(ctx, func(ctx context.Context, l *leader) error {
		out = l.append(ctx, data)
		return out.err
	})
	if err != nil {
		return 0, nil, fmt.Errorf("append: %w", err)
	}
	return out.index, out.results, nil
}

// Snapshot implements [raftstore.Engine]. Because all nodes share one log, only the leader takes
// snapshots. On a follower, Snapshot does nothing.
func (e *Engine) Snapshot(ctx context.Context) error {
	taken := make(chan error, 1)
	err := e.runOnLeader(ctx, func(_ context.Context, l *leader) error {
		l.snapshotWaiters = append(l.snapshotWaiters, taken)
		return nil
	})
	switch {
	case errors.Is(err, raftstore.ErrNotLeader):
		return nil
	case err != nil:
		return fmt.Errorf("take snapshot: %w", err)
	}
	select {
	case err = <-taken:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		return fmt.Errorf("take snapshot: %w", err)
	}
	return nil
}

// Transfer implements [raftstore.Engine].
func (e *Engine) Transfer(ctx context.Context, id string) error {
	transfer := e.transferEtcd
	if e.cfg.Embedded == nil {
		transfer = func(ctx context.Context, id string) error {
			return e.runOnLeader(ctx, func(ctx context.Context, l *leader) error { return l.transfer(ctx, id) })
		}
	}
	if err := transfer(ctx, id); err != nil {
		return fmt.Errorf("transfer leadership: %w", err)
	}
	return nil
}
