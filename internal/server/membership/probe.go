package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

var errNoResponse = errors.New("not responding")

// Probe checks that members can store log entries. It returns the reason for each member that cannot, keyed by id.
// The leader itself always passes.
//
// A response alone proves nothing, because a node with a full or damaged disk still responds. Neither does readiness: a
// node notices a full disk only at its next write, and no node is ready during a restore. Probe therefore commits an
// entry, and waits for the members to apply it.
func (r *Reconciler) Probe(ctx context.Context, members ...raftstore.Member) map[string]error {
	members = slices.DeleteFunc(slices.Clone(members), func(m raftstore.Member) bool { return m.ID == r.cfg.NodeID })
	if len(members) == 0 {
		return nil
	}
	index, err := r.CommitEmpty(ctx)
	stores := func(p *Peer) bool { return p.Applied >= index }
	if err != nil {
		// The cluster may be stalled until a member is removed, so rely on what the members report.
		index = r.cfg.Replica.Index()
		stores = func(p *Peer) bool { return p.Applied >= index && p.NotReady == "" }
	}
	var mu sync.Mutex
	var polling sync.WaitGroup
	failures := make(map[string]error)
	for _, m := range members {
		polling.Go(func() {
			if err := r.poll(ctx, m, stores); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failures[m.ID] = err
			}
		})
	}
	polling.Wait()
	return failures
}

// CommitEmpty commits an entry that has no effect, and returns its index. All earlier configuration changes are
// then committed too.
func (r *Reconciler) CommitEmpty(ctx context.Context) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout+r.cfg.SetupAllowance())
	defer cancel()
	index, _, err = r.cfg.Log.Propose(ctx, machine.AppendCommand(nil, &machine.Describe{}))
	return index, err
}

// poll queries a member until its response shows that it stores entries, or until a query fails or times out.
func (r *Reconciler) poll(ctx context.Context, m raftstore.Member, stores func(*Peer) bool) error {
	// Allow for two queries, because the first often arrives before the member has learned of the commit.
	ctx, cancel := context.WithTimeout(ctx, askTimeout+2*r.cfg.SetupAllowance())
	defer cancel()
	failure := errNoResponse
	for {
		p, err := r.cfg.Ask(ctx, AddressOf(m))
		switch {
		case err != nil || p.NodeID != m.ID || p.ClusterID != r.cfg.ClusterID:
			return failure
		case stores(&p):
			return nil
		}
		failure = fmt.Errorf("not storing new log entries (%s)", cmp.Or(p.NotReady, "it is lagging"))
		if !sleep.For(ctx, askInterval) {
			return failure
		}
	}
}
