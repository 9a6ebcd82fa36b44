package node

import (
	"context"
	"fmt"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/platform/sleep"
)

const (
	// previousRelease is the first release that supports core.OldestServed.
	previousRelease = "0.5.0"

	releaseCheckInterval = time.Second
)

// checkReleases returns an error if a reachable member is older than the previous release. This node must not run
// beside it: as the leader, it would switch to a state machine version at which that member stops.
func (n *Node) checkReleases(ctx context.Context) error {
	old, found := n.mux.FindOlderMember(ctx, core.OldestServed)
	if !found {
		return nil
	}
	return fmt.Errorf("the node at %s runs a release older than %s, which cannot share a cluster with this one. Start this node with its "+
		"previous binary again. Then either upgrade all nodes to %[2]s first and finish that upgrade, or stop all nodes before you start "+
		"this release; see docs/upgrading.md", old, previousRelease)
}

// watchReleases finds the old members that were down or unreachable when this node started. It returns the error of
// checkReleases, or nil once ctx is cancelled. After the switch to core.OldestServed, it is the old member that exits.
func (n *Node) watchReleases(ctx context.Context) error {
	for sleep.For(ctx, releaseCheckInterval) && !n.replica.State().CanServe() {
		if err := n.checkReleases(ctx); err != nil {
			return err
		}
	}
	<-ctx.Done()
	return nil
}
