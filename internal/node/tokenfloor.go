package node

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

const (
	// maxClockSpread is how far apart two clocks may be and still be considered to agree.
	maxClockSpread = time.Minute

	// clockTimeout limits how long a node waits for the other members to report their time after a cold start.
	clockTimeout = 2 * time.Second
)

// A tokenFloor advances the fencing tokens to a value based on the wall clock after a cold start of the cluster
// (rule C1). No node can tell whether all storage was rolled back while the cluster was down. Without the
// floor, such a rollback would make tokens repeat.
type tokenFloor struct {
	node *Node
	warm atomic.Bool // this process has seen the log grow while the cluster served clients
}

// Command implements raftstore.Barrier.
func (f *tokenFloor) Command(ctx context.Context) []byte {
	if f.warm.Load() {
		return nil
	}
	offset, agreed := f.askClocks(ctx)
	now := time.Now().Add(offset).UnixMilli()
	if !agreed || now <= 0 || now > int64(machine.MaxTokenFloor>>replica.TokensPerMilli) {
		select {
		case <-f.node.stopping: // no warning: the shutdown interrupted askClocks, and the next leader will retry
		default:
			f.node.logger.Warn("cannot find a majority of members whose clocks agree, so fencing tokens are not " +
				"protected against a storage rollback; synchronize the clocks")
		}
		return nil
	}
	return machine.AppendCommand(nil, &machine.Bootstrap{Cluster: f.node.identity.ClusterID(), Floor: core.Token(now) << replica.TokensPerMilli})
}

// askClocks returns how far the clocks of a majority are ahead of this node's clock. A majority must agree on the time,
// because one wrong clock would otherwise have a permanent effect: fencing tokens never decrease.
func (f *tokenFloor) askClocks(ctx context.Context) (offset time.Duration, agreed bool) {
	n := f.node
	others := slices.DeleteFunc(slices.Clone(n.members()), func(m raftstore.Member) bool { return !m.Voter || m.ID == n.identity.NodeID() })
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(ctx, clockTimeout+n.mux.SetupAllowance())
	defer cancel()
	clocks := make(chan int64, len(others))
	for _, m := range others {
		asking.Go(func() {
			info, _ := n.mux.NodeInfo(ctx, m.Address, m.ID) // after an error, info.Clock is 0
			clocks <- info.Clock
		})
	}
	offsets, voters := []time.Duration{0}, len(others)+1
	for range others {
		if clock := <-clocks; clock != 0 {
			offsets = append(offsets, time.Until(time.UnixMilli(clock)))
		} else if n.cfg.usesExternalEtcd() {
			// Do not count a node that does not respond. With an external etcd, only running nodes are members, but a
			// restored etcd still lists stopped nodes for a while.
			voters--
		}
		if _, agreed := agreedOffset(offsets, voters); agreed {
			break
		}
	}
	return agreedOffset(offsets, voters)
}

// agreedOffset looks for a majority of the voters whose offsets are within maxClockSpread of each other, and
// returns the highest offset in that majority. It sorts offsets in place.
func agreedOffset(offsets []time.Duration, voters int) (offset time.Duration, agreed bool) {
	slices.Sort(offsets)
	for high := len(offsets) - 1; high >= voters/2; high-- {
		if offsets[high]-maxClockSpread <= offsets[high-voters/2] {
			return offsets[high], true
		}
	}
	return 0, false
}
