package etcdlog

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/raftstore"
)

// With an external etcd, the members are the running nodes. Each node stores its member record in a key that etcd
// deletes when the node's lease expires. A node becomes a member simply by starting. A node that the leader has
// removed does not rejoin until its process is restarted or the leader adds it again.

// Members implements [raftstore.Engine].
func (e *Engine) Members() []raftstore.Member {
	if e.cfg.Embedded != nil {
		return e.cfg.Embedded.Members()
	}
	return *e.members.Load()
}

// register makes this node a member. If the node is already a member, its voter status is preserved.
func (e *Engine) register(ctx context.Context, lease clientv3.LeaseID) error {
	for done := e.removed || e.cfg.Embedded != nil; !done; {
		res, err := e.read(ctx, memberKey(e.cfg.Self.ID))
		if err != nil {
			return fmt.Errorf("read this node's record: %w", err)
		}
		me, revision := e.cfg.Self, int64(0)
		for _, kv := range res.Kvs {
			var old raftstore.Member
			if err := decode(kv, &old); err != nil {
				return err
			}
			me.Voter, revision = old.Voter, kv.ModRevision
			done = clientv3.LeaseID(kv.Lease) == lease
		}
		if done {
			return nil
		}
		if done, err = e.claimRecord(ctx, lease, me, revision); err != nil {
			return err
		}
	}
	return nil
}

// claimRecord attaches this node's member record to the given lease. It returns false if the record has changed since
// the given revision. That can happen after a restart, if the previous process's lease has just expired.
func (e *Engine) claimRecord(ctx context.Context, lease clientv3.LeaseID, me raftstore.Member, revision int64) (done bool, err error) {
	key := memberKey(me.ID)
	res, err := e.commit(ctx, txn{
		when: []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(key), "=", revision)},
		then: []clientv3.Op{clientv3.OpPut(key, encode(me), clientv3.WithLease(lease))},
	})
	return err == nil && res.Succeeded, err
}

// followOwnRecord handles changes that others make to this node's record. If the leader has written
// the record, this node claims it. If the leader has deleted it, this node marks itself as removed.
func (v *leadershipView) followOwnRecord(ctx context.Context, events []*clientv3.Event) error {
	e := v.engine
	for _, ev := range events {
		switch {
		case string(ev.Kv.Key) != memberKey(e.cfg.Self.ID):
		case ev.Type == mvccpb.Event_DELETE:
			try, cancel := context.WithTimeout(ctx, requestTimeout)
			left, err := e.cfg.Client.TimeToLive(try, v.lease)
			cancel()
			if err != nil || left.TTL < 0 {
				return errors.Join(errLease, err) // etcd deleted the record because the lease expired
			}
			e.removed = true
			e.cfg.Logger.Warn("this node was removed from its cluster: it cannot lead until it is added again or restarted")
		case clientv3.LeaseID(ev.Kv.Lease) != v.lease:
			e.removed = false
			me := v.members[e.cfg.Self.ID]
			// If the record has changed again, the watch reports that too.
			if _, err := e.claimRecord(ctx, v.lease, me, ev.Kv.ModRevision); err != nil {
				return err
			}
		}
	}
	return nil
}

// SetMember implements [raftstore.Engine].
func (e *Engine) SetMember(ctx context.Context, m raftstore.Member) error {
	if e.cfg.Embedded != nil {
		return e.changeEtcdMembers(func() error { return e.cfg.Embedded.SetMember(ctx, m) })
	}
	err := e.runOnLeader(ctx, func(ctx context.Context, l *leader) error {
		old, exists := l.view.members[m.ID]
		if m.Voter = m.Voter || old.Voter; exists && m == old {
			return nil
		}
		return l.changeMember(ctx, clientv3.OpPut(memberKey(m.ID), encode(m)))
	})
	if err != nil {
		return fmt.Errorf("set member %s: %w", m.ID, err)
	}
	return nil
}

// RemoveMember implements [raftstore.Engine].
func (e *Engine) RemoveMember(ctx context.Context, id string) error {
	if e.cfg.Embedded != nil {
		return e.changeEtcdMembers(func() error { return e.cfg.Embedded.RemoveMember(ctx, id) })
	}
	err := e.runOnLeader(ctx, func(ctx context.Context, l *leader) error {
		if _, exists := l.view.members[id]; !exists {
			return nil
		}
		return l.changeMember(ctx, clientv3.OpDelete(memberKey(id)))
	})
	if err != nil {
		return fmt.Errorf("remove member %s: %w", id, err)
	}
	return nil
}

// changeMember modifies a member's record. When it returns, Members reflects the change, provided
// that this node is still the leader.
func (l *leader) changeMember(ctx context.Context, op clientv3.Op) error {
	res, err := l.write(ctx, txn{then: []clientv3.Op{op}})
	if err != nil {
		return err
	}
	if op.IsDelete() && res.Responses[0].GetResponseDeleteRange().Deleted == 0 {
		// The record is already gone, because an earlier attempt deleted it or its lease expired. The watch reports
		// that deletion at an older revision, and never reports this transaction's revision. Update the view
		// directly, because awaitRevision would wait forever.
		l.view.dropKey(string(op.KeyBytes()))
	} else {
		l.awaitRevision(ctx, res.Header.Revision)
	}
	if l.ended == nil {
		l.view.publish(true)
	}
	return nil // the record has been changed, even if the term has since ended
}

// awaitRevision waits until the view reflects the given revision, or until the term ends.
func (l *leader) awaitRevision(ctx context.Context, revision int64) {
	for l.leadershipRevision < revision && l.ended == nil {
		select {
		case news, ok := <-l.leadership.responses:
			l.ended = l.applyLeadershipChange(ctx, news, ok)
		case <-ctx.Done():
			l.ended = context.Cause(ctx)
		}
	}
}

func memberKey(id string) string { return keyMembers + id }
