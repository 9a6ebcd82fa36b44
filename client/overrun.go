package client

import (
	"fmt"
	"time"
)

// Methods such as Lock give the program neither a context nor a Hold, so its work cannot be told about
// a loss. If that work is still running just before the cluster can grant the hold to someone else, the
// client ends the process (rule A10). Nothing here costs a timer or a goroutine per acquisition.

// beginUse records that the program's work depends on the newly granted h. Jobs are exempt, because they
// may run twice anyway. The caller must hold s.mu.
func (s *session) beginUse(h *hold) {
	if h.inUse = h.request.ref.Kind != KindChan && !s.isClosing; h.inUse {
		s.inUse.add()
	}
}

// endUse undoes beginUse and cancels the stop deadline of h. It is idempotent. The caller must hold s.mu.
func (s *session) endUse(h *hold) {
	if !h.inUse {
		return
	}
	h.inUse = false
	s.inUse.done()
	if len(s.stopBy) == 0 {
		return
	}
	if delete(s.stopBy, h); len(s.stopBy) == 0 {
		s.protocol.WorkStopped()
		notify(s.mayBeDue)
	}
}

// setStopDeadline is called when the cluster has ended h, or is about to. That is not yet the case for a
// revoked hold, which the cluster keeps until it is released or its lease expires. The caller must hold
// s.mu.
func (s *session) setStopDeadline(h *hold) {
	if !h.inUse || !h.from.syncStyle || s.cfg.onLost != nil {
		s.endUse(h)
		return
	}
	s.stopBy[h] = s.protocol.AwaitWork(time.Duration(h.lease.deadline.Load()), h.request.lockDelay())
	notify(s.mayBeDue)
}

// checkOverruns ends the process if the work under a lost hold has reached its deadline.
func (s *session) checkOverruns() {
	var overruns []*hold
	s.mu.Lock()
	now := s.clock.now()
	for h, at := range s.stopBy {
		if at <= now {
			overruns = append(overruns, h)
			s.endUse(h)
		}
	}
	s.mu.Unlock()
	for _, h := range overruns {
		s.cfg.onOverrun(h.overrunError())
	}
}

func (h *hold) overrunError() error {
	site := h.from.callSite()
	if site != "" {
		site = " at " + site
	}
	return fmt.Errorf("client: %w; ending the process, because the code that acquired it%s is still running and cannot be cancelled; "+
		"to handle a loss, use a Do method that takes a context, or client.WithOnLost", h.endError(), site)
}

// endProcess panics in a new goroutine, where nothing can recover.
func endProcess(err error) {
	go func() { panic(err) }()
}
