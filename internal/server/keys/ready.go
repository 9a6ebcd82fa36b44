package keys

import (
	"context"
	"errors"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

const (
	probeLimit = time.Second            // timeout for one probe
	probePause = 250 * time.Millisecond // delay after each probe
)

// Ready returns nil if this node can execute ops, and otherwise ErrUnavailable with the reason. It does not wait.
func (s *Service) Ready() error {
	switch err := s.cfg.Leader.Ready(); {
	case err != nil:
		return refuse(ErrUnavailable, "%v", err)
	case s.unreached.Load():
		return refuse(ErrUnavailable, "this node cannot reach the leader")
	}
	return nil
}

// ProbeLeader starts a background check of whether this node can reach the leader. Later calls to Ready reflect
// the result. The client must be authenticated.
func (c *Client) ProbeLeader() { c.service.linkOf(c.Principal()).probeLeader() }

// probeLeader calls the leader in the background until it responds. The probe is needed because a node might
// receive messages from the leader and yet be unable to call it.
func (l *link) probeLeader() {
	s := l.service
	if s.probing.Swap(true) {
		return
	}
	s.start(func() {
		defer s.probing.Store(false)
		for {
			ctx, cancel := context.WithTimeout(l.context(""), probeLimit)
			_, err := s.cfg.Leader.CheckKeys(ctx, new(coordv1.CheckKeysRequest))
			cancel()
			s.unreached.Store(err != nil && refusalOf(err) == nil)
			select {
			case <-s.closing:
				return
			case <-time.After(probePause):
			}
			if !s.unreached.Load() {
				return
			}
		}
	})
}

// checkUsable returns an error while the cluster cannot execute ops.
func (s *Service) checkUsable(ctx context.Context) error {
	if err := s.cfg.Replica.State().RestoreWait(); err != nil {
		return refuse(ErrUnavailable, "%v", err)
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return ErrUnavailable
	}
	return nil
}
