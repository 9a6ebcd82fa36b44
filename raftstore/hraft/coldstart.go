package hraft

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/platform/sleep"
)

// coldStartInterval is the shortest time between two polls of electAfterColdStart. Jitter makes it up to five times as
// long, so that nodes that start together rarely campaign together.
const coldStartInterval = 10 * time.Millisecond

// electAfterColdStart shortens the restart of a whole cluster, in which raft would wait a full heartbeat timeout for a
// leader that does not exist. Until this node hears from a leader or a candidate, it polls the other voters with
// pre-votes, which they deny while they know a leader. Once a majority would vote for it, it lets the timeout expire.
// The election that follows is an ordinary one.
func (e *Engine) electAfterColdStart(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.HeartbeatTimeout)
	defer cancel()
	for sleep.For(ctx, coldStartInterval+rand.N(4*coldStartInterval)) {
		all := voters(e.raft)
		others := slices.DeleteFunc(slices.Clone(all), func(s raft.Server) bool { return string(s.ID) == e.cfg.LocalID })
		if len(others) == len(all) || e.raft.State() != raft.Follower || !e.raft.LastContact().IsZero() {
			return
		}
		if 1+e.countPreVotes(e.header(), e.raft.CurrentTerm()+1, others) > len(all)/2 {
			e.timeouts.checkHeartbeatNow()
			return
		}
	}
}
