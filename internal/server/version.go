package server

import (
	"context"
	"time"

	"coordd.dev/internal/core/machine"
)

// firstUpgradeWait is how long the first calls wait for the first Upgrade. It is enough for two checks of
// the members, even if the first one gets no answer.
const firstUpgradeWait = 3 * time.Second

// awaitFirstUpgrade delays a call on the leader while the cluster is about to use a newer version of the
// machine, so that even the first call can use all that the members know. This concerns a new cluster,
// which begins with version 1, and a single node that was started with a newer coordd.
//
// A cluster in a rolling upgrade never waits. If a member of a new cluster is down, calls wait only
// until firstUpgradeWait after the first one, and then get the old version.
func (s *Server) awaitFirstUpgrade(ctx context.Context) {
	state := s.cfg.Replica.State()
	if state.Version >= machine.Version || s.cfg.Ask == nil {
		return
	}
	isNew := state.Version == 1 && state.Counts.Sessions == 0
	if !isNew && len(s.cfg.Log.Engine().Members()) > 1 {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, s.upgradeDeadline())
	defer cancel()
	s.cfg.Replica.AwaitVersion(ctx, state.Version+1)
}
