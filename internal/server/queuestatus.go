package server

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/protocol"
)

// A queueReader describes the queues in one view of the state to one caller.
type queueReader struct {
	view        machine.View
	admission   *admission.Controller
	deadLetters map[string]map[string]int64 // counts by dead-letter channel, which many channels may share, and by source
}

func (s *Server) readQueues(view machine.View) queueReader {
	return queueReader{view, s.admission, map[string]map[string]int64{}}
}

// status returns the status of an object, or nil if it is not a buffered channel. It reads all of the channel's
// elements and dead letters.
func (r queueReader) status(ctx context.Context, on core.Object) *coordv1.QueueStatus {
	traits := r.view.Traits(on)
	if on.Kind != core.Channel || traits.Limit == 0 {
		return nil
	}
	q := r.view.Queue(on)
	ago := func(unixMilli int64) *durationpb.Duration {
		if unixMilli == 0 {
			return nil
		}
		return durationpb.New(time.Duration(max(q.Now-unixMilli, 0)) * time.Millisecond) // an earlier leader's clock may have been ahead
	}
	out := &coordv1.QueueStatus{
		Running: q.Running, Ready: q.Ready, Delayed: q.Delayed, SetAside: q.SetAside, Failed: q.Failed,
		WaitingReceivers: q.Receivers, BackingOff: q.BackingOff, WaitingSenders: q.Senders,
		Capacity: q.Capacity, Size: q.Size, SizeLimit: q.SizeLimit, ReceivedDeadLetters: q.DeadLetters,
		OldestAge: ago(q.Oldest), LastFinished: ago(q.Finished),
	}
	if q.Running > 0 {
		out.LongestRunning = protocol.Duration(q.LongestRunning)
	}
	if f := q.LastFailure; f.Reason != "" {
		out.LastFailure = &coordv1.JobFailure{Reason: f.Reason, Ago: ago(f.Time), SessionId: uint64(f.Session)}
		if worker, live := r.view.Session(f.Session); live {
			out.LastFailure.Who = protocol.DecodeWho(worker.Metadata)
		}
	}
	if dead := traits.Policy.DeadLetter; dead != "" && r.admission.MayRead(ctx, channel.Named(dead)) {
		if r.deadLetters[dead] == nil {
			r.deadLetters[dead] = r.view.CountDeadLetters(channel.Named(dead))
		}
		out.DeadLetter, out.DeadLetters = dead, r.deadLetters[dead][on.Name]+q.SetAside
	}
	return out
}
