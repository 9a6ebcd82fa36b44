package server

import (
	"context"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
)

// This file has the ways to make a linearizable read on the leader. The client can always retry a failed read.

// read commits a read-only command and returns its result.
func (s *Server) read(ctx context.Context, action string, c machine.Command) (any, error) {
	_, result, err := s.cfg.Log.ProposeWeighted(ctx, machine.AppendCommand(nil, c), machine.Weight(c))
	if err != nil {
		return nil, apierror.CallFailed(action, s.leadership.LeaderAddress(), err)
	}
	return result, nil
}

// readBarrier blocks until this node's state is up to date, without appending a log entry. It does not advance the
// cluster clock, so use linearizableView for anything that can expire.
func (s *Server) readBarrier(ctx context.Context, action string) error {
	if err := s.cfg.Log.ReadBarrier(ctx); err != nil {
		return apierror.CallFailed(action, s.leadership.LeaderAddress(), err)
	}
	return nil
}

// linearizableView returns an up-to-date copy of the state. It needs a log entry only if a deadline has just passed,
// in which case the run loop is about to propose one anyway.
func (s *Server) linearizableView(ctx context.Context, action string) (machine.View, error) {
	if err := s.readBarrier(ctx, action); err != nil {
		return nil, err
	}
	if view, ok := s.cfg.Replica.CurrentView(); ok {
		return view, nil
	}
	if _, err := s.read(ctx, action, &machine.Describe{}); err != nil {
		return nil, err
	}
	return s.cfg.Replica.View(false), nil
}
