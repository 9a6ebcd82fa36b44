package etcdlog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/raftstore"
)

// successorGrace is how long other nodes wait for the chosen successor before they campaign themselves.
const successorGrace = time.Second

// A nodeState holds the values from which Engine.State computes its result.
type nodeState struct {
	raftstore.State        // as stored in etcd
	unreachableTerm uint64 // see SetUnreachable
}

// A leadershipView is what this node knows about the leader, the chosen successor and the members. It is
// owned by the run goroutine.
type leadershipView struct {
	engine      *Engine
	lease       clientv3.LeaseID // this node's lease
	term        uint64           // term of the most recent leader
	leader      leaderRecord     // the zero value if there is no leader
	vacantSince time.Time        // when the "leader" key was last deleted, or when the view was created
	successor   string           // "" if none was chosen
	members     map[string]raftstore.Member
	registered  map[string]int64 // the revision at which each member's key was created
}

// newLeadershipView returns the view at the revision of s.
func newLeadershipView(e *Engine, lease clientv3.LeaseID, s logState) (*leadershipView, error) {
	v := &leadershipView{
		engine: e, lease: lease, vacantSince: time.Now(),
		members: make(map[string]raftstore.Member), registered: make(map[string]int64),
	}
	for _, kv := range s.leadershipKeys {
		if err := v.putKey(kv); err != nil {
			return nil, err
		}
	}
	return v, nil
}

// watchLeadership watches the keys of a leadershipView for changes after the given revision.
func (e *Engine) watchLeadership(ctx context.Context, revision int64) watch {
	return e.watch(ctx, revision+1, keySuccessor, clientv3.WithRange(clientv3.GetPrefixRangeEnd(keyMembers)))
}

func (v *leadershipView) applyEvents(events []*clientv3.Event) error {
	for _, ev := range events {
		if ev.Type == mvccpb.Event_DELETE {
			v.dropKey(string(ev.Kv.Key))
		} else if err := v.putKey(ev.Kv); err != nil {
			return err
		}
	}
	return nil
}

func (v *leadershipView) putKey(kv *mvccpb.KeyValue) error {
	key := string(kv.Key)
	switch id, isMember := strings.CutPrefix(key, keyMembers); {
	case isMember:
		var m raftstore.Member
		if err := decode(kv, &m); err != nil {
			return err
		}
		v.members[id], v.registered[id] = m, kv.CreateRevision
	case key == keyLeader:
		v.leader, v.term = leaderRecord{}, uint64(kv.CreateRevision)
		return decode(kv, &v.leader)
	case key == keySuccessor:
		v.successor = string(kv.Value)
	}
	return nil
}

func (v *leadershipView) dropKey(key string) {
	switch id, isMember := strings.CutPrefix(key, keyMembers); {
	case isMember:
		delete(v.members, id)
		delete(v.registered, id)
	case key == keyLeader:
		v.leader, v.vacantSince = leaderRecord{}, time.Now()
	case key == keySuccessor:
		v.successor = ""
	}
}

// publish updates the values that Engine.State and Engine.Members return.
func (v *leadershipView) publish(leading bool) {
	changed := false
	v.engine.state.Update(func(old nodeState) nodeState {
		state := raftstore.State{
			Term: v.term, Leader: leading, LeaderID: v.leader.NodeID,
			CaughtUp: v.engine.freshness.caughtUpSince == v.engine.freshness.pauses.Load(),
		}
		changed = old.State != state
		return nodeState{state, old.unreachableTerm}
	})
	if changed {
		v.engine.cfg.Logger.Debug("leadership", "term", v.term, "leader", v.leader.NodeID, "successor", v.successor, "members", len(v.members))
	}
	members := slices.SortedFunc(maps.Values(v.members), func(a, b raftstore.Member) int { return cmp.Compare(a.ID, b.ID) })
	v.engine.members.Store(&members)
}

// campaignDelay returns how long this node has to wait before it campaigns. A negative delay means that it
// must not campaign.
func (v *leadershipView) campaignDelay(now time.Time) time.Duration {
	self := v.engine.cfg.Self.ID
	switch {
	case v.leader == leaderRecord{self, v.lease}:
		return 0 // this node is already the leader, and only needs to reread the log
	case v.engine.cfg.Embedded != nil:
		return v.embeddedCampaignDelay(now)
	case !v.members[self].Voter:
		return -1
	case v.leader == leaderRecord{self, v.engine.campaigned}:
		return 0 // the key belongs to an old lease that this node could not revoke
	case v.leader != leaderRecord{}:
		return -1
	case v.successor == self || !v.members[v.successor].Voter: // the second condition also holds if no successor was chosen
		return 0
	}
	return max(0, v.vacantSince.Add(successorGrace).Sub(now))
}

// deposeLeader ends the term of another leader, if there is one.
func (v *leadershipView) deposeLeader(ctx context.Context) error {
	if v.leader.NodeID == "" || v.leader.Lease == v.lease {
		return nil
	}
	v.engine.cfg.Logger.Info("taking over leadership", "from", v.leader.NodeID, "term", v.term)
	return v.engine.Depose(ctx, v.term)
}

// SetUnreachable records that this node cannot reach the leader of the given term, even though both may reach
// etcd. During that term, State reports no leader. A term of 0 clears the record.
func (e *Engine) SetUnreachable(term uint64) {
	e.state.Update(func(s nodeState) nodeState { return nodeState{s.State, term} })
}

// Depose ends the given term without waiting for its leader's lease to expire, and makes this node the
// preferred successor. It does nothing if the term has already ended. Use it when the leader is known to be
// dead or unreachable. It is safe even if the leader is healthy, because etcd rejects all later writes of
// that term.
func (e *Engine) Depose(ctx context.Context, term uint64) error {
	_, err := e.commit(ctx, txn{
		when: []clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(keyLeader), "=", int64(term))},
		then: []clientv3.Op{clientv3.OpDelete(keyLeader), clientv3.OpPut(keySuccessor, e.cfg.Self.ID)},
	})
	if err != nil {
		return fmt.Errorf("depose the leader of term %d: %w", term, err)
	}
	return nil
}
