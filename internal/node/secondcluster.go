package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

// If a member without --join loses its data directory, it bootstraps a second cluster, which could grant locks
// that are already held. A cluster refuses to grow while it has such a member, but a host can also lose its settings
// along with its data. The node can detect this because its former peers keep connecting to it; such a
// connection is called a claim. However, a stale node connects in the same way, and must not stop a cluster
// that is in use. Whether a single node yields to a claim therefore depends on both sides:
//
//	this node's cluster               the claimant has a leader  the claimant has none
//	never used                        yields                     yields
//	waiting for a restore             yields                     keeps running
//	used, younger than newClusterAge  yields                     keeps running
//	older, restored or grown          keeps running              keeps running
//
// A claim for a member that has since been removed is ignored.
//
// A node yields by exiting. It records the claim, so that a restart during a network fault cannot undo the decision.
const (
	// claimWait is how long a node listens for claims before it first serves clients. A leader redials a missing
	// member every 100 ms, and a node without a leader campaigns at least every 600 ms by default.
	claimWait = 750 * time.Millisecond

	newClusterAge = time.Minute
	claimInterval = time.Second // limits how often claims are checked
)

// bootstrapsAlone reports whether the node forms a single-node cluster when its data directory is empty.
func (n *Node) bootstrapsAlone() bool { return n.bootstrapsAloneWith(n.join, n.cfg.BootstrapExpect) }

// bootstrapsAloneWith is like bootstrapsAlone, for any node of this cluster with the given --join and --bootstrap-expect.
func (n *Node) bootstrapsAloneWith(join []string, expect int) bool {
	return !n.cfg.usesExternalEtcd() && (len(join) == 0 || expect == 1)
}

// awaitClaims delays the first start of a single-node cluster until the peer port has been open for claimWait.
// It returns an error if the node must exit.
func (n *Node) awaitClaims(ctx context.Context) error {
	// A node that is waiting for a restore serves no clients anyway.
	if !n.bootstrapsAlone() || !n.identity.IsOnlyMember() || n.identity.Phase() != peer.PhaseDecided || n.cfg.AwaitRestore {
		return nil
	}
	n.bootstrapped = time.Now()
	sleep.For(ctx, time.Until(n.peerPortOpened.Add(claimWait)))
	select {
	case claim := <-n.mux.Claims():
		return n.checkClaim(ctx, claim)
	default:
		return nil
	}
}

// watchClaims returns an error if the node must exit, and nil when ctx is cancelled.
func (n *Node) watchClaims(ctx context.Context, log *raftstore.Log) error {
	for {
		select {
		case claim := <-n.mux.Claims():
			if l, _ := log.Leadership(); !l.Leading {
				continue // until the log is applied, every cluster looks unused
			}
			if err := n.checkClaim(ctx, claim); err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		}
		sleep.For(ctx, claimInterval)
	}
}

// checkClaim returns an error if the node must yield to a claim.
func (n *Node) checkClaim(ctx context.Context, claim peer.Claim) error {
	if claim.Cluster == n.etcdClusterID || n.isEstablished() {
		return nil
	}
	if (n.replica.State().Used || n.cfg.AwaitRestore) && !n.mux.HasLeader(ctx, claim) {
		return nil
	}
	// While the claimant is being queried, a restore or a shutdown might begin.
	if n.mux.IsOutdated(ctx, claim) || n.isEstablished() || ctx.Err() != nil {
		return nil
	}
	return errors.Join(n.claimedError(claim.Address), n.identity.SetClaimedBy(claim.Address))
}

// isEstablished reports whether the node ignores all claims.
func (n *Node) isEstablished() bool {
	state := n.replica.State()
	return !n.bootstrapsAlone() || len(n.members()) > 1 || state.Restoring || state.Restored ||
		state.Used && time.Since(n.bootstrapped) > newClusterAge
}

func (n *Node) claimedError(by string) error {
	return fmt.Errorf("%w: %s has tried to reach its member at %s, but this node has bootstrapped a new cluster, which could grant locks that are held. "+
		"Empty the data directory %s. To rejoin, then start the node with --join %s, and run the coordctl member replace command shown in its log. "+
		"To start a new cluster instead, first stop all nodes of the old one, or pass --await-restore if you will restore a backup",
		peer.ErrAddressClaimed, by, n.peerAddress, n.cfg.DataDir, shell.Quote(by))
}
