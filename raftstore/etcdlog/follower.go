package etcdlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/raftstore"
)

const (
	// A node reads the log in pages. The first page has only minPage entries, because each entry can be almost 1 MiB.
	// The number of entries then doubles with each page, up to maxPage. It drops back to minPage whenever a page is
	// larger than pageBytes.
	minPage, maxPage = 16, 512
	pageBytes        = 1 << 20
)

var errOtherTerm = errors.New("the term changed before the proposed entry was appended")

// follow applies entries from other leaders until this node wins a term.
func (e *Engine) follow(ctx context.Context, lease clientv3.LeaseID) (*leader, error) {
	before := e.freshness.pauses.Load()
	s, err := e.readLogState(ctx)
	if err != nil {
		return nil, err
	}
	if err := e.catchUp(ctx, s); err != nil {
		return nil, err
	}
	e.freshness.caughtUpSince = before
	view, err := newLeadershipView(e, lease, s)
	if err != nil {
		return nil, err
	}
	leadership := e.watchLeadership(ctx, s.revision)
	defer leadership.close()
	entries := e.watch(ctx, s.revision+1, keyEntries, clientv3.WithPrefix(), clientv3.WithFilterDelete())
	defer entries.close()
	for {
		view.publish(false)
		_, etcdLeaderChanged := e.leadsEtcd()
		delay := view.campaignDelay(time.Now())
		if delay == 0 {
			if err := view.deposeLeader(ctx); err != nil {
				return nil, err
			}
			if l, err := e.campaign(ctx, lease); l != nil || err != nil {
				return l, err
			}
			delay = retryDelay // another node has won, and the watch will report it
		}
		if err := e.waitForChange(ctx, view, leadership, entries, delay, etcdLeaderChanged); err != nil {
			return nil, err
		}
	}
}

// waitForChange waits for the next event and updates the view and the Machine accordingly. It also
// returns when the campaign delay has passed.
func (e *Engine) waitForChange(ctx context.Context, view *leadershipView, leadership, entries watch, delay time.Duration,
	etcdLeaderChanged <-chan struct{}) error {
	var campaign <-chan time.Time
	if delay > 0 {
		campaign = time.After(delay)
	}
	select {
	case res, ok := <-leadership.responses:
		if err := watchError(res, ok); err != nil {
			return err
		}
		if err := view.applyEvents(res.Events); err != nil {
			return err
		}
		return view.followOwnRecord(ctx, res.Events)
	case res, ok := <-entries.responses:
		if err := watchError(res, ok); err != nil {
			return err
		}
		for _, ev := range res.Events {
			if err := e.applyNext(ev.Kv); err != nil {
				return err
			}
		}
		return nil
	case <-e.freshness.resumed:
		return errReadAgain
	case <-campaign:
		return nil
	case <-etcdLeaderChanged:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// A logState holds the values of a log's keys at one revision, except for the entries and snapshot chunks.
type logState struct {
	revision       int64
	truncatedAt    int64 // the revision of the latest truncation, or 0 if there was none
	first, tail    uint64
	manifest       manifest
	leadershipKeys []*mvccpb.KeyValue
}

// readLogState reads the log's current state. If the log's keys are missing or invalid, the node
// fails.
func (e *Engine) readLogState(ctx context.Context) (logState, error) {
	res, err := e.commit(ctx, txn{then: logStateReads()})
	if err != nil {
		return logState{}, fmt.Errorf("read the log's state: %w", err)
	}
	s, err := parseLogState(res.Header.Revision, res.Responses)
	if err != nil {
		e.fail(err) // the keys are missing or were not written by coordd
	}
	return s, err
}

// logStateReads returns the read operations whose responses parseLogState parses.
func logStateReads() []clientv3.Op {
	return []clientv3.Op{
		clientv3.OpGet(keyFirst),
		clientv3.OpGet(keyTail),
		clientv3.OpGet(keyManifest),
		clientv3.OpGet(keySuccessor, clientv3.WithRange(clientv3.GetPrefixRangeEnd(keyMembers))),
	}
}

// catchUp applies everything up to the revision of s. It first restores the snapshot if this node has
// no state yet, or if the entries that it needs have been truncated.
func (e *Engine) catchUp(ctx context.Context, s logState) error {
	if seen := max(e.applied, e.cfg.MinIndex); s.tail < seen {
		err := fmt.Errorf("the log ends at entry %d, but this node has applied entry %d: etcd was restored from a backup, "+
			"or its data was replaced, so held locks may appear free. Stop all nodes, start them with empty data directories, a new "+
			"--etcd-prefix and --await-restore, wait until all clients have stopped or their leases have expired, and run "+
			"coordctl snapshot restore. If you have no backup of coordd, see \"If your etcd was rolled back\" in docs/etcd.md", s.tail, seen)
		e.fail(err)
		return err
	}
	if e.applied+1 < s.first || e.applied == 0 && s.manifest.Index > 0 {
		if err := e.restore(ctx, s.manifest); err != nil {
			return err
		}
	}
	for page := int64(minPage); e.applied < s.tail; {
		res, err := e.read(ctx, entryKey(e.applied+1), clientv3.WithRange(entryKey(s.tail+1)),
			clientv3.WithLimit(page), clientv3.WithRev(s.revision))
		if errors.Is(err, rpctypes.ErrCompacted) || err == nil && len(res.Kvs) == 0 {
			return errReadAgain
		}
		if err != nil {
			return fmt.Errorf("read entries: %w", err)
		}
		bytes := 0
		for _, kv := range res.Kvs {
			bytes += len(kv.Value)
			if err := e.applyNext(kv); err != nil {
				return err
			}
		}
		if page = min(2*page, maxPage); bytes > pageBytes {
			page = minPage
		}
	}
	return nil
}

// applyNext applies an entry that was read from etcd. It skips entries that this node has already
// applied, and returns errReadAgain if there is a gap before the entry.
func (e *Engine) applyNext(kv *mvccpb.KeyValue) error {
	entry, err := parseEntry(kv)
	switch {
	case err != nil:
		e.fail(err)
		return err
	case entry.index <= e.applied:
		return nil
	case entry.index != e.applied+1:
		return errReadAgain
	}
	if _, err := e.apply(entry); err != nil && !errors.Is(err, errOtherTerm) {
		return err
	}
	return nil
}

// apply applies the next entry to the Machine. If the entry was proposed in one term but appended in another, every
// node skips it, and apply returns errOtherTerm.
func (e *Engine) apply(r record) ([]any, error) {
	entry, err := raftstore.DecodeEntry(r.data)
	if err == nil && entry.Term != r.term {
		e.recordApplied(r)
		return nil, errOtherTerm
	}
	var results []any
	if err == nil {
		began := time.Now()
		results, err = e.cfg.Machine.Apply(r.index, entry)
		e.grown.ApplyTime += time.Since(began)
	}
	if err != nil {
		err = fmt.Errorf("apply entry %d of term %d: %w", r.index, r.term, err)
		e.fail(err)
		return nil, err
	}
	e.recordApplied(r)
	return results, nil
}

func (e *Engine) recordApplied(r record) {
	e.applied = r.index
	e.reached.Store(r.index)
	e.grown.Entries++
	e.grown.Bytes += int64(len(r.data))
	e.trailing.add(len(r.data))
	e.recordWrite(len(r.data) + entryOverhead)
}

// parseLogState turns the responses to logStateReads into a logState.
func parseLogState(revision int64, responses []*pb.ResponseOp) (s logState, err error) {
	first, tail := responses[0].GetResponseRange().Kvs, responses[1].GetResponseRange().Kvs
	if len(first) == 0 || len(tail) == 0 {
		return s, fmt.Errorf("%w: the log's keys are missing; another etcd client must have deleted them", errNotOurs)
	}
	s.revision = revision
	if first[0].Version > 1 {
		s.truncatedAt = first[0].ModRevision
	}
	if s.first, err = parseNumber(first[0]); err != nil {
		return s, err
	}
	if s.tail, err = parseNumber(tail[0]); err != nil {
		return s, err
	}
	for _, kv := range responses[2].GetResponseRange().Kvs {
		if err := decode(kv, &s.manifest); err != nil {
			return s, err
		}
	}
	s.leadershipKeys = responses[3].GetResponseRange().Kvs
	return s, nil
}
