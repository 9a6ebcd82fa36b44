package client

import (
	"context"
	"errors"
	"fmt"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
)

// initialVersion is the state machine version that a new cluster uses until its leader has contacted every member.
const initialVersion = 1

// errStillForming is transient, so long-running calls retry it.
var errStillForming = fmt.Errorf("%w: %w", errors.ErrUnsupported,
	unavailableError("the cluster is new, and enables this operation once all of its members are running"))

// largeCapacity names the feature of core.VersionOfBacklogs in errors.
const largeCapacity = " with a capacity above 65,536"

// requireCapacity returns an error if the cluster is too old for a channel with the given capacity.
func (s *session) requireCapacity(ctx context.Context, op string, capacity int) error {
	if capacity <= core.DefaultCapacity {
		return nil
	}
	return s.requireVersion(ctx, op+largeCapacity, core.VersionOfBacklogs, waitTimers{})
}

// requireVersion returns an error if the cluster's state machine version is lower than the given
// version. Call it before using a newer feature, because older nodes silently ignore unknown fields.
// Failures are not cached, since an upgrade might complete at any time.
func (s *session) requireVersion(ctx context.Context, op string, version uint64, timers waitTimers) error {
	if s.version.Load() >= version {
		return nil
	}
	c := &call{done: make(chan clientsession.Event, 1)}
	body := &coordv1.Op{Op: &coordv1.Op_RequireVersion{RequireVersion: &coordv1.RequireVersion{Version: version}}}
	if err := s.startCall(ctx, clientsession.ClassRead, body, c); err != nil {
		return opError(op, err)
	}
	e, err := s.awaitUntil(ctx, op, c, timers)
	if err != nil {
		s.endCall(c)
		return err
	}
	switch _, err = resultOf(op, e); {
	case errors.Is(err, ErrInvalid) && s.version.Load() == initialVersion:
		return opError(op, errStillForming)
	case errors.Is(err, ErrInvalid), errors.Is(err, ErrForbidden): // old nodes with access control reject unknown ops as forbidden
		return opError(op, fmt.Errorf("%w: the cluster has a node that is too old to support this operation; upgrade all nodes", errors.ErrUnsupported))
	case err == nil:
		s.version.Store(version)
	}
	return err
}
