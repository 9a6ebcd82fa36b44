package etcdlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

// Embedded represents an etcd cluster that is embedded in coordd, with one etcd member in each node's
// process.
//
// With embedded etcd, the coordd cluster uses etcd's membership, so a node remains a member while it
// is down.
//
// To minimize commit latency, the coordd leader runs on the same node as the etcd leader. When etcd
// elects a new leader, that node immediately becomes the coordd leader too. It does not wait for the
// old leader's lease to expire. This is safe because etcd rejects all writes from a deposed leader
// (see steps 2 and 4 of the protocol in the package documentation).
type Embedded interface {
	// Members, SetMember and RemoveMember behave like the raftstore.Engine methods of the same names,
	// but work on any node, not just the leader.
	Members() []raftstore.Member
	SetMember(ctx context.Context, m raftstore.Member) error
	RemoveMember(ctx context.Context, id string) error

	// Leads reports whether the local etcd member is the etcd leader. The returned channel is closed
	// when the result may have changed.
	Leads() (bool, <-chan struct{})
	// Transfer transfers etcd leadership to the given node, or to any other node if id is empty.
	Transfer(ctx context.Context, id string) error

	// Failed and Err behave like the raftstore.Engine methods of the same names. A failure of the
	// local etcd member is fatal to the node.
	Failed() <-chan struct{}
	Err() error
}

// failWithEtcd makes this node fail if its embedded etcd member fails. It runs until ctx is cancelled.
func (e *Engine) failWithEtcd(ctx context.Context) {
	select {
	case <-e.cfg.Embedded.Failed():
		e.fail(e.cfg.Embedded.Err())
	case <-ctx.Done():
	}
}

// replaying reports whether the embedded member may still be applying its old entries after the node has started. This
// lasts until the node's first lease request, which etcd applies after those entries, has succeeded or run out of retries.
//
// Timeouts are normal during the replay, and linearizable reads must wait until it ends. etcd resends a pending read
// for each term that it replays, and the surplus responses block its Raft loop for a second or more.
func (e *Engine) replaying() bool {
	select {
	case <-e.replayed:
		return false
	default:
		return e.replayed != nil
	}
}

// leadsEtcd calls Embedded.Leads. With an external etcd, it returns false and a nil channel.
func (e *Engine) leadsEtcd() (leads bool, changed <-chan struct{}) {
	if e.cfg.Embedded == nil {
		return false, nil
	}
	return e.cfg.Embedded.Leads()
}

// demotionInterval is how often a leader checks that its etcd member is still the etcd leader. Polling is necessary
// because etcd announces a new leader, but not the loss of leadership. The leader resigns only after two consecutive
// checks fail, which gives a leadership transfer time to end the term gracefully.
const demotionInterval = 200 * time.Millisecond

var errDemoted = errors.New("this node's etcd member is no longer the leader")

// whenDemoted calls resign if the local member loses the etcd leadership before stop is called. Without this check, a
// partitioned leader would keep its clients waiting until its lease expired, long after another node had taken over.
func (e *Engine) whenDemoted(ctx context.Context, resign func(error)) (stop func()) {
	if e.cfg.Embedded == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	led, _ := e.leadsEtcd()
	var polling sync.WaitGroup
	polling.Go(func() {
		for demoted := false; ctx.Err() == nil; sleep.For(ctx, demotionInterval) {
			leads, _ := e.leadsEtcd()
			if demoted && !leads {
				resign(errDemoted)
			}
			led = led || leads
			demoted = led && !leads
		}
	})
	return func() {
		cancel()
		polling.Wait()
	}
}

// embeddedCampaignDelay implements campaignDelay for embedded etcd. The node that hosts the etcd leader
// campaigns immediately, and the others wait for successorGrace.
func (v *leadershipView) embeddedCampaignDelay(now time.Time) time.Duration {
	leads, _ := v.engine.leadsEtcd()
	isVoter := func(m raftstore.Member) bool { return m.ID == v.engine.cfg.Self.ID && m.Voter }
	switch {
	case leads:
		return 0
	case v.leader != leaderRecord{} || !slices.ContainsFunc(v.engine.Members(), isVoter):
		return -1
	}
	return max(0, v.vacantSince.Add(successorGrace).Sub(now))
}

// changeEtcdMembers runs the given membership change if this node is the leader. Otherwise, it returns ErrNotLeader.
func (e *Engine) changeEtcdMembers(do func() error) error {
	if state, _ := e.state.Get(); !state.Leader {
		return raftstore.ErrNotLeader
	}
	return do()
}

// transferEtcd implements Transfer for embedded etcd. It transfers the etcd leadership before it ends this node's
// term, because a node that still hosted the etcd leader would immediately win the next term. The new leader may
// depose this node between the two steps, which counts as success.
func (e *Engine) transferEtcd(ctx context.Context, id string) error {
	other := func(m raftstore.Member) bool { return m.Voter && m.ID != e.cfg.Self.ID && (id == "" || m.ID == id) }
	switch state, _ := e.state.Get(); {
	case !state.Leader:
		return raftstore.ErrNotLeader
	case id == e.cfg.Self.ID:
		return nil
	case !slices.ContainsFunc(e.Members(), other):
		return fmt.Errorf("to %q: %w", id, raftstore.ErrNoVoter)
	}
	if err := e.cfg.Embedded.Transfer(ctx, id); err != nil {
		return fmt.Errorf("%w: %w", raftstore.ErrUnknown, err) // the target may still take over
	}
	err := e.runOnLeader(ctx, func(ctx context.Context, l *leader) error { return l.transfer(ctx, id) })
	if errors.Is(err, errDeposed) || errors.Is(err, raftstore.ErrNotLeader) {
		return nil
	}
	return err
}
