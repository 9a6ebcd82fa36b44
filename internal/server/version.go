package server

import (
	"context"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
)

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
