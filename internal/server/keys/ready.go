package keys

import (
	"context"
	"errors"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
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
	case s.cfg.Replica.State().Version < core.VersionOfKeys:
		return errTooOld(core.VersionOfKeys)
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

// checkUsable returns an error while the cluster cannot execute op. In a new cluster, it waits for the initial
// version upgrade.
func (s *Service) checkUsable(ctx context.Context, op *keyop.Op) error {
	state, needed := s.cfg.Replica.State(), (&machine.Op{Type: machine.OpKey, KeyOp: op}).Version()
	if state.Version < needed && s.cfg.Replica.AwaitVersion(ctx, needed) < needed {
		if l, _ := s.cfg.Log.Leadership(); l.LeaderID == "" {
			return ErrUnavailable
		}
		return errTooOld(needed)
	}
	if err := state.RestoreWait(); err != nil {
		return refuse(ErrUnavailable, "%v", err)
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return ErrUnavailable
	}
	return nil
}

func errTooOld(needed uint64) error {
	return refuse(ErrUnavailable, "this command needs version %d of the state machine, which the cluster does not use yet; "+
		"upgrade and start all members", needed)
}
