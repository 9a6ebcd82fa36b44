package admission

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/telemetry"
)

// admitWatch returns an error if the nodes have no room for another watch. A follower checks too, because
// it retains the buffers of a watch that nobody reads, even after the leader has changed.
func (s *Stream) admitWatch(on machine.Filter) error {
	err := s.controller.checkRoom(CallerOf(s.ctx), capacity.Serving, "watch", telemetry.LimitStreams)
	if err == nil && (on.Kind == core.Map || on.Kind == protocol.UnknownKind) {
		s.charge(capacity.Serving, capacity.MapWatchCost)
	}
	return err
}
