package etcdlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog/etcderr"
)

// errDeposed means that the "leader" key was deleted or belongs to another term.
var errDeposed = errors.New("another term has begun")

// A leader holds this node's state for a term that it has won. It is owned by the run goroutine.
type leader struct {
	engine             *Engine
	view               *leadershipView
	term               uint64
	tail               uint64 // index of the last entry; only this node can append
	first              uint64
	ended              error // why the term ended; nil while this node considers it current
	leadership         watch
	leadershipRevision int64 // the etcd revision up to which the view field is current

	manifest        manifest
	writing         *snapshotJob // the snapshot that is being written, or nil
	snapshotWaiters []chan error // callers waiting for the next snapshot

	snapshotsBegun uint64    // number of snapshots started in this term, used for unique names
	tidied         bool      // a job has tried to make room in etcd since the last successful snapshot
	spaceChanged   time.Time // when the term began or the last snapshot job ended; earlier measurements are outdated
}

// campaign tries to win a term. It returns nil if another node is the leader.
func (e *Engine) campaign(ctx context.Context, lease clientv3.LeaseID) (*leader, error) {
	me := leaderRecord{NodeID: e.cfg.Self.ID, Lease: lease}
	e.campaigned = lease
	res, err := e.commit(ctx, txn{
		when: []clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(keyLeader), "=", 0)},
		then: append([]clientv3.Op{
			clientv3.OpPut(keyLeader, encode(me), clientv3.WithLease(lease)),
			clientv3.OpDelete(keySuccessor),
		}, logStateReads()...),
		orelse: logStateReads(),
	})
	if err != nil {
		return nil, fmt.Errorf("campaign: %w", err)
	}
	reads := res.Responses[len(res.Responses)-len(logStateReads()):]
	s, err := parseLogState(res.Header.Revision, reads)
	if err != nil {
		e.fail(err)
		return nil, err
	}
	v, err := newLeadershipView(e, lease, s)
	if err != nil || v.leader != me {
		return nil, err
	}
	// This node is the leader. It won in this attempt of the transaction, in an earlier attempt, or in an earlier
	// campaign. In all three cases, no append can still change the tail: other nodes cannot append, and this node
	// always waits for the results of its own appends.
	l := &leader{engine: e, view: v, term: v.term, tail: s.tail, first: s.first, manifest: s.manifest, leadershipRevision: s.revision}
	if e.termStart.term != l.term {
		e.termStart = position{l.tail, l.term}
	}
	return l, e.catchUp(ctx, s)
}

// lead runs the leader's event loop until the term ends.
func (l *leader) lead(ctx context.Context) error {
	e := l.engine
	ctx, end := context.WithCancel(ctx)
	l.leadership = e.watchLeadership(ctx, l.leadershipRevision)
	defer func() {
		l.view.publish(false)
		end()
		l.leadership.close()
		l.abandonSnapshots()
	}()
	e.cfg.Logger.Info("became the leader", "term", l.term, "entry", l.tail)
	l.remeasure()
	for l.ended == nil && e.Err() == nil {
		l.view.publish(true)
		if err := l.handleNext(ctx); err != nil {
			return err
		}
	}
	return l.ended
}

// handleNext waits for the next job or event and handles it.
func (l *leader) handleNext(ctx context.Context) error {
	l.startSnapshot(ctx)
	select {
	case do := <-l.engine.jobs:
		do(ctx, l)
	case res, ok := <-l.leadership.responses:
		return l.applyLeadershipChange(ctx, res, ok)
	case <-l.engine.freshness.resumed:
		return l.confirmLeadership(ctx)
	case <-l.engine.tracker.measured: // a snapshot may be due or possible now
	case <-l.writing.finished():
		l.finishSnapshot()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return nil
}

// applyLeadershipChange updates the view when the leader, the successor or the members change.
func (l *leader) applyLeadershipChange(ctx context.Context, res clientv3.WatchResponse, ok bool) error {
	err := watchError(res, ok)
	if errors.Is(err, errReadAgain) {
		err = l.reloadView(ctx)
	} else if err == nil {
		l.leadershipRevision, err = res.Header.Revision, l.view.applyEvents(res.Events)
	}
	if err == nil && (l.view.leader == (leaderRecord{}) || l.view.term != l.term) {
		return errDeposed
	}
	return err
}

// reloadView reloads the view and restarts the watch after etcd has compacted the watch's revision. The term
// continues. Because the watched keys rarely change, the revision has often been compacted by the time a watch
// resumes on another connection.
func (l *leader) reloadView(ctx context.Context) error {
	s, err := l.engine.readLogState(ctx)
	if err != nil {
		return err
	}
	view, err := newLeadershipView(l.engine, l.view.lease, s)
	if err != nil {
		return err
	}
	l.leadership.close()
	l.view, l.leadership, l.leadershipRevision = view, l.engine.watchLeadership(ctx, s.revision), s.revision
	return nil
}

// stillLeads returns the condition that guards all of a leader's writes: the "leader" key must still belong to this
// leader's term.
func (l *leader) stillLeads() clientv3.Cmp {
	return clientv3.Compare(clientv3.CreateRevision(keyLeader), "=", int64(l.term))
}

// write commits a transaction if this node is still the leader. Otherwise, the error wraps ErrUnknown,
// because an earlier attempt of the transaction may have been committed.
func (l *leader) write(ctx context.Context, t txn) (*clientv3.TxnResponse, error) {
	t.when = append([]clientv3.Cmp{l.stillLeads()}, t.when...)
	res, err := l.engine.commit(ctx, t)
	if err == nil && !res.Succeeded {
		err = fmt.Errorf("%w: %w", raftstore.ErrUnknown, errDeposed)
	}
	return res, err
}

// An appendResult holds the return values of Append.
type appendResult struct {
	index   uint64
	results []any
	err     error
}

// append writes the next entry to the log and applies it. If the write fails, the node gives up its term,
// so that a delayed attempt cannot take the place of a later entry. The node keeps its term if the entry
// is merely too large, because the entry would fail on the next leader too.
func (l *leader) append(ctx context.Context, data []byte) appendResult {
	next := l.tail + 1
	res, err := l.engine.commit(ctx, txn{
		when: []clientv3.Cmp{l.stillLeads(), clientv3.Compare(clientv3.Value(keyTail), "=", number(l.tail))},
		then: []clientv3.Op{
			clientv3.OpPut(entryKey(next), entryValue(l.term, data)),
			clientv3.OpPut(keyTail, number(next)),
		},
		orelse: []clientv3.Op{clientv3.OpGet(keyLeader), clientv3.OpGet(keyFirst), clientv3.OpGet(entryKey(next))},
	})
	if err == nil && !res.Succeeded {
		err = l.resolveAppend(next, res)
	}
	if errors.Is(err, raftstore.ErrNotLeader) && etcderr.TooLarge(err) {
		l.engine.cfg.Logger.Error("etcd rejected a log entry", "bytes", len(data), "err", err)
		return appendResult{err: err}
	}
	if err != nil {
		l.ended = err
		return appendResult{err: err}
	}
	l.tail = next
	results, err := l.engine.apply(record{next, l.term, data})
	switch {
	case errors.Is(err, errOtherTerm):
		err = fmt.Errorf("%w: %w", raftstore.ErrNotLeader, err)
	case err != nil:
		err = fmt.Errorf("%w: %w", raftstore.ErrUnknown, err)
	}
	return appendResult{next, results, err}
}

// resolveAppend determines the outcome of an append whose transaction conditions failed. It returns nil if
// an earlier attempt wrote the entry.
func (l *leader) resolveAppend(index uint64, res *clientv3.TxnResponse) error {
	leader, first, entry := res.Responses[0].GetResponseRange(), res.Responses[1].GetResponseRange(), res.Responses[2].GetResponseRange()
	if len(entry.Kvs) > 0 {
		stored, err := parseEntry(entry.Kvs[0])
		if err != nil || stored.term == l.term {
			return err
		}
		return fmt.Errorf("%w: %w", raftstore.ErrNotLeader, errDeposed)
	}
	if len(leader.Kvs) > 0 && uint64(leader.Kvs[0].CreateRevision) == l.term || len(first.Kvs) == 0 {
		err := fmt.Errorf("%w: the log no longer ends at entry %d, although only this node is allowed to append", errNotOurs, l.tail)
		l.engine.fail(err)
		return fmt.Errorf("%w: %w", raftstore.ErrUnknown, err)
	}
	firstIndex, err := parseNumber(first.Kvs[0])
	if err != nil || index < firstIndex {
		return fmt.Errorf("%w: %w, and the log was truncated past the entry", raftstore.ErrUnknown, errors.Join(errDeposed, err))
	}
	return fmt.Errorf("%w: %w", raftstore.ErrNotLeader, errDeposed)
}

// transfer ends the term and chooses the next leader. If successor is empty, it chooses the longest-running voter.
// During a rolling restart, clients might still be reconnecting to the voters that started more recently.
func (l *leader) transfer(ctx context.Context, successor string) error {
	if successor == l.engine.cfg.Self.ID {
		return nil
	}
	candidates := slices.DeleteFunc(slices.Clone(l.engine.Members()), func(m raftstore.Member) bool {
		return !m.Voter || m.ID == l.engine.cfg.Self.ID || successor != "" && m.ID != successor
	})
	if len(candidates) == 0 {
		return fmt.Errorf("to %q: %w", successor, raftstore.ErrNoVoter)
	}
	next := slices.MinFunc(candidates, func(a, b raftstore.Member) int {
		return cmp.Compare(l.view.registered[a.ID], l.view.registered[b.ID])
	})
	_, err := l.write(ctx, txn{then: []clientv3.Op{clientv3.OpDelete(keyLeader), clientv3.OpPut(keySuccessor, next.ID)}})
	l.ended = errDeposed
	return err
}
