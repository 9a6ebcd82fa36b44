package client

import (
	"context"
	"errors"
	"io"
	"iter"
	"log/slog"
	"sync"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/pool"
	"coordd.dev/internal/rpc/rpcerror"
)

// watchTimeout is how long a watch can be silent before it is checked. Nodes send a heartbeat every five seconds.
const watchTimeout = 8 * time.Second

// An Event describes a change to a [Map].
type Event[K comparable, V any] struct {
	Type EventType
	Entry[K, V]
}

// An EventType indicates what happened to a map entry.
type EventType uint8

// Event types. The values are stable across releases.
const (
	EventStored  EventType = iota + 1 // the entry was stored, or already existed when Watch started
	EventDeleted                      // the entry was deleted; Value is its last value
	EventSynced                       // all initial entries have been reported; only Revision is set
)

// Watch returns an iterator over changes to the map, in order. It resumes automatically after a
// reconnect. Iteration stops when ctx is done, the client is closed, or a permanent error occurs.
//
// If the starting revision is 0, Watch first yields every existing entry, followed by an [EventSynced]
// event. Otherwise it starts with the first change after that revision. If the cluster has already
// discarded some of those changes, Watch yields [ErrSkipped]. To recover, start over from revision 0.
func (m *Map[K, V]) Watch(ctx context.Context, from Revision) iter.Seq2[Event[K, V], error] {
	return func(yield func(Event[K, V], error) bool) {
		w := &mapWatcher[K, V]{watched: m, watcher: newWatcher(m.session, m.ref), yield: yield}
		w.onResponse, w.onHistoryLost = w.handleResponse, func() error { return ErrSkipped }
		w.revision, w.hasRevision = uint64(from), from != 0
		err := m.session.runWatch(ctx, "watch "+m.ref.String(), func(ctx context.Context) error {
			if err := w.yieldSnapshot(ctx); err != nil || w.stopped {
				return err
			}
			return w.run(ctx)
		})
		if err != nil {
			yield(Event[K, V]{}, err)
		}
	}
}

// runWatch calls the given function with a child of ctx that is cancelled when the client shuts down.
// It returns the error to yield, or nil if the user broke out of the loop.
func (s *session) runWatch(ctx context.Context, op string, run func(context.Context) error) error {
	inner, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel(context.Canceled)
	refusal := s.refusal(ctx)
	wg.Go(func() {
		select {
		case <-refusal:
			cancel(ErrClientClosed)
		case <-inner.Done():
		}
	})
	err := run(inner)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return contextEnded(ctx, op, nil)
	case inner.Err() != nil:
		return opError(op, context.Cause(inner))
	}
	return opError(op, err)
}

// A watcher streams changes to an object, resuming after reconnects and leader changes.
type watcher struct {
	ref      Ref
	isPrefix bool // watch all objects whose names start with ref.Name
	conn     *conn
	loop     *loop
	route    *pool.Route // used by the most recent stream
	outage   outageLog
	timeout  time.Duration // for the next response

	revision    uint64 // last revision handled
	hasRevision bool   // whether revision is set; 0 is a valid revision
	stopped     bool   // the user has stopped the loop

	// onResponse is called for each response, before the watcher advances its revision. Its errors are subject to the
	// error policy. onHistoryLost is called if the watcher's revision is missing from the cluster's history, for
	// example after a restore. If it returns an error, the watcher stops.
	onResponse    func(*coordv1.WatchResponse) error
	onHistoryLost func() error
	onRetry       func() // may be nil
}

func newWatcher(s *session, ref Ref) watcher {
	return watcher{
		ref: ref, conn: s.conn, timeout: watchTimeout, loop: s.newLoop("watch " + ref.String()),
		outage: outageLog{logger: s.cfg.network.Logger.With(ref.Kind.String(), ref.Name)},
	}
}

// startOver makes the next stream start from the current state.
func (w *watcher) startOver() error {
	w.revision, w.hasRevision = 0, false
	return nil
}

// run watches until the error policy ends the call. It returns nil if the user breaks out of the loop.
func (w *watcher) run(ctx context.Context) error {
	defer w.outage.stop()
	w.conn.pool.Refresh()
	for b := new(backOff); ; {
		received, err := w.watchOnce(ctx)
		if received {
			w.loop.Establish()
			w.loop.reloaded.Store(false)
			b.reset()
		}
		switch r, _ := errors.AsType[*rpcerror.CallError](err); {
		case w.stopped:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case r == nil:
		case r.Reason == coordv1.Reason_REASON_INVALID && w.revision > 0:
			if err := w.onHistoryLost(); err != nil {
				return err
			}
			continue
		case r.Reason == coordv1.Reason_REASON_WRONG_CLUSTER, errors.Is(r, io.EOF):
			err = ErrUnavailable // only this link is unusable; the leader search detects a wrong cluster
		}
		if !errors.Is(err, ErrForbidden) {
			w.outage.begin()
		}
		if err := w.loop.retry(ctx, b, err); err != nil {
			return err
		}
		if w.onRetry != nil {
			w.onRetry()
		}
	}
}

// watchOnce opens a stream and handles its responses until it ends. It reports whether it handled any
// response successfully.
func (w *watcher) watchOnce(ctx context.Context) (received bool, err error) {
	via, err := w.conn.pool.AwaitRoute(ctx)
	if err != nil {
		return false, err
	}
	w.route = via
	ctx, cancel := via.Bind(ctx)
	defer cancel()
	req := &coordv1.WatchRequest{Kind: coordv1.Kind(w.ref.Kind), Name: w.ref.Name}
	if w.isPrefix {
		req.Name, req.Prefix = "", w.ref.Name
	}
	if w.hasRevision {
		req.After = new(w.revision)
	}
	monitor := &streamMonitor{conn: w.conn, route: via, abort: cancel}
	stream, err := coordv1.NewInspectServiceClient(via).Watch(ctx, req)
	for err == nil && !w.stopped {
		var resp *coordv1.WatchResponse
		if resp, err = w.receive(ctx, stream, monitor); err == nil {
			w.timeout = watchTimeout
			w.outage.end()
			if err := w.onResponse(resp); err != nil {
				return received, err
			}
			received = true
			w.revision, w.hasRevision = max(w.revision, resp.GetRevision()), true
		}
	}
	if err == nil {
		return received, nil
	}
	if ctx.Err() != nil && via.IsOpen() { // aborted; a node responds to a new watch at once, unless it is overloaded
		if w.timeout = min(2*w.timeout, maxSilencePeriod); received {
			w.timeout = silencePeriod
		}
	}
	r := rpcerror.Decode(err)
	if ctx.Err() == nil && !r.IsPermanent() {
		w.conn.pool.CallFailed(via.Link(), via, r)
	}
	return received, r
}

// receive returns the next response. It aborts the stream if it is dead; see silence.go.
func (w *watcher) receive(ctx context.Context, stream coordv1.InspectService_WatchClient, m *streamMonitor) (*coordv1.WatchResponse, error) {
	next, timeout := m.responses.Load()+1, m.scale(w.timeout)
	due := time.Now().Add(timeout * 2 / 3)
	defer m.responses.Add(1)
	defer time.AfterFunc(timeout, func() {
		// A watch needs no call of its own to test the link, because the pool probes an idle link anyway.
		for ctx.Err() == nil && m.route.Link().LastActivity().Before(due) {
			sleep.For(ctx, time.Second)
		}
		m.abortIfDead(ctx, next, m.scale(silencePeriod), func(time.Duration) bool { return true })
	}).Stop()
	return stream.Recv()
}

// outageLogDelay is how long a watcher must be disconnected before it logs a warning.
const outageLogDelay = time.Second

// An outageLog logs when a watcher loses contact with the cluster and when it reconnects.
type outageLog struct {
	logger *slog.Logger
	cancel context.CancelFunc // nil if there is no outage
	logged bool
	wg     sync.WaitGroup
}

// begin schedules a warning to be logged after outageLogDelay, unless end is called first. It is
// idempotent.
func (o *outageLog) begin() {
	if o.cancel != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	o.cancel = cancel
	o.wg.Go(func() {
		if sleep.For(ctx, outageLogDelay) {
			o.logged = true
			o.logger.Warn("observer disconnected from the cluster", "connected", false)
		}
	})
}

func (o *outageLog) end() {
	if o.cancel == nil {
		return
	}
	o.stop()
	if o.logged {
		o.logged = false
		o.logger.Info("observer reconnected to the cluster", "connected", true)
	}
}

func (o *outageLog) stop() {
	if o.cancel != nil {
		o.cancel()
		o.cancel = nil
	}
	o.wg.Wait()
}

// A mapWatcher turns the changes of a map into events.
type mapWatcher[K comparable, V any] struct {
	watcher
	watched *Map[K, V]
	yield   func(Event[K, V], error) bool
}

// yieldSnapshot yields the entries of the map, unless the user has given a revision.
func (w *mapWatcher[K, V]) yieldSnapshot(ctx context.Context) error {
	if err := checkName(w.ref.Name); err != nil || w.hasRevision {
		return err
	}
	var entries []Entry[K, V]
	var at Revision
	err := w.loop.do(ctx, func() (err error) {
		entries, at, err = w.watched.snapshot(ctx)
		return err
	})
	if err != nil {
		return err
	}
	for _, e := range entries {
		w.yieldEvent(Event[K, V]{Type: EventStored, Entry: e})
	}
	w.yieldEvent(Event[K, V]{Type: EventSynced, Entry: Entry[K, V]{Revision: at}})
	w.revision, w.hasRevision = uint64(at), true
	return nil
}

func (w *mapWatcher[K, V]) handleResponse(resp *coordv1.WatchResponse) error {
	if resp.GetSkipped() > 0 {
		return ErrSkipped
	}
	for _, c := range resp.GetChanges() {
		kind := EventStored
		switch c.GetType() {
		case coordv1.ChangeType_CHANGE_TYPE_STORED:
		case coordv1.ChangeType_CHANGE_TYPE_DELETED:
			kind = EventDeleted
		default: // the map itself was deleted; its entries have already been deleted
			continue
		}
		e, err := w.watched.entry(string(c.GetKey()), c.GetData(), Revision(c.GetRevision()))
		if err != nil {
			return err
		}
		w.yieldEvent(Event[K, V]{Type: kind, Entry: e})
	}
	return nil
}

func (w *mapWatcher[K, V]) yieldEvent(e Event[K, V]) {
	w.stopped = w.stopped || !w.yield(e, nil)
}
