package admission

import (
	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/capacity"
)

// admitWatch returns an error if the nodes have no room for another watch. Followers run this check too, because
// forwarding a watch also uses memory. If the client stops reading, the follower keeps the watch's buffers, even after
// a leader change.
func (s *Stream) admitWatch(req *coordv1.WatchRequest) error {
	c := s.controller
	if s.forwarding {
		s.charge(capacity.Serving, capacity.RelayCost)
	}
	if c.connectionOf(s.ctx) == c.gateway {
		s.charge(capacity.Serving, capacity.JSONCost)
	}
	err := c.checkRoom(CallerOf(s.ctx), &capacity.Request{Class: capacity.Serving, Resumes: req.After != nil}, "watch", telemetry.LimitStreams)
	if err != nil {
		c.cfg.ReclaimWatchBuffers(req.After != nil)
	}
	return err
}
