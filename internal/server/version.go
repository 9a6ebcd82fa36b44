package server

import (
	"context"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
)

// firstUpgradeWait returns the maximum time for which awaitFirstUpgrade delays calls.
func (s *Server) firstUpgradeWait() time.Duration {
	wait := 3 * time.Second // enough for two membership checks, even if the first one times out
	if !s.proposedBootstrap.Load() && len(s.cfg.Log.Engine().Members()) > 1 {
		wait = time.Second // the callers may already have waited for the previous leader, and for an election
	}
	return wait + s.cfg.SetupAllowance()
}

// awaitFirstUpgrade delays a call on the leader if the cluster is about to switch to a newer state machine version, so
// that even the first call can use every feature that the members support. This applies to a new cluster, which starts
// at version 1, and to a single node that was restarted with a newer coordd.
//
// Calls never wait during a rolling or manual upgrade. If a member of a new cluster is down and Config.InitialVersion
// is unknown, calls proceed with the old version once firstUpgradeWait has passed since the first call.
func (s *Server) awaitFirstUpgrade(ctx context.Context) {
	state := s.cfg.Replica.State()
	if state.Version >= machine.Version || s.cfg.Ask == nil {
		return
	}
	isNew := state.Version == 1 && state.Counts.Sessions == 0
	if !isNew && (s.cfg.ManualUpgrade || len(s.cfg.Log.Engine().Members()) > 1) {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, s.upgradeDeadline())
	defer cancel()
	s.cfg.Replica.AwaitVersion(ctx, state.Version+1)
}

// FinishUpgrade implements coordv1.ClusterServiceServer.
func (c *cluster) FinishUpgrade(ctx context.Context, _ *coordv1.FinishUpgradeRequest) (*coordv1.FinishUpgradeResponse, error) {
	const action = "upgrade finish"
	if err := c.checkManaged(action); err != nil {
		return nil, err
	}
	from := c.cfg.Replica.State().Version
	to, err := c.members.NextVersion(ctx, from)
	if err != nil {
		return nil, apierror.Wrap(coordv1.Reason_REASON_UNFIT, action, err)
	}
	if to > from {
		result, err := c.propose(ctx, action, "it is safe to run the command again", &machine.Upgrade{Version: to})
		if err != nil {
			return nil, err
		}
		if result != core.Done {
			return nil, apierror.Unexpected(action, result)
		}
		c.cfg.Logger.InfoContext(ctx, "an operator switched the cluster to a newer state machine version", "version", to, "previous", from)
	}
	return &coordv1.FinishUpgradeResponse{PreviousMachineVersion: from, MachineVersion: to}, nil
}
