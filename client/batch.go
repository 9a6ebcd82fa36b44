package client

import (
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
)

// A batch is one hold on several prefetched elements (rule E16). Each element that starts becomes a member: a hold
// that exists only in the client, and is lost together with the batch. The op that would end an ordinary hold is
// instead sent for the batch, with the member's index.
//
// A batch is guarded by session.mu. Its methods leave it to the caller to call applyEvents.
type batch struct {
	hold    *hold
	ahead   *prefetcher
	arrived chan struct{}    // closed when outcome is set, or the prefetcher has dropped the batch
	outcome *coordv1.Outcome // nil until the cluster has responded
	overdue *time.Timer      // requeues the elements that have not started in time
	awaited bool             // a consumer had to wait for the response
	asked   time.Time        // when the request was queued

	size    int     // number of elements requested, and then received
	members []*hold // one per started element; nil once its outcome has been reported

	open      int     // elements whose outcome the cluster has not confirmed
	acks      []int32 // finished elements whose acknowledgement has not been sent
	leftovers bool    // the cluster has rejected an outcome, so only End can release that element
}

// A membership is the place of a member in its batch.
type membership struct {
	batch    *batch // nil unless the hold is a member
	index    int32
	reported bool // the member's final op has been sent or queued
}

// startMember returns a hold on the next element.
func (b *batch) startMember() (h *hold, data []byte, attempt int) {
	i, s := len(b.members), b.hold.session
	h = &hold{
		session: s, request: b.hold.request, from: b.hold.from, call: call{id: b.hold.call.id},
		lease: b.hold.lease, token: b.hold.token + Token(i), since: b.hold.since, id: b.hold.id,
		member: membership{batch: b, index: int32(i)},
	}
	b.members = append(b.members, h)
	s.holds.add()
	data, b.outcome.Batch[i] = b.outcome.GetBatch()[i], nil
	return h, data, int(b.outcome.GetAttempts()[i])
}

// report sends an op that ends n elements. It calls c.finished with the op's final event.
func (b *batch) report(n int, body *coordv1.Op, c *call) {
	s := b.hold.session
	if n == b.open && !b.leftovers {
		c.id = s.protocol.StartEndingHold(b.hold.call.id, body)
	} else {
		c.id = s.protocol.StartOnHold(b.hold.call.id, body)
	}
	s.calls[c.id] = c
	s.wakeSender()
}

// reportFinally is like report, but gives up the elements even if the op fails. It then calls finished.
func (b *batch) reportFinally(n int, body *coordv1.Op, finished func(clientsession.Event)) {
	if b.hold.session.isEnding { // Close has released the batch
		return
	}
	b.report(n, body, &call{finished: func(e clientsession.Event) {
		b.leftovers = b.leftovers || e.Status != clientsession.Done
		b.confirm(n)
		finished(e)
	}})
}

// confirm records that n more elements have ended, and releases the batch after the last one.
func (b *batch) confirm(n int) {
	if b.open -= n; b.open == 0 {
		b.hold.session.protocol.End(b.hold.call.id) // usually the last op has already ended the hold
	}
}

// requeueRest returns the elements that have not started, without counting an attempt.
func (b *batch) requeueRest() {
	if len(b.members) == 0 {
		b.hold.session.protocol.EndUnused(b.hold.call.id)
		b.hold.session.wakeSender()
		return
	}
	nack := &coordv1.Nack{Unused: true}
	for i := len(b.members); i < b.size; i++ {
		nack.Indexes = append(nack.Indexes, int32(i))
	}
	b.reportFinally(len(nack.GetIndexes()), nackOp(nack), func(clientsession.Event) {})
}

// endMember implements session.sendEnd for a member.
func (b *batch) endMember(h *hold, used bool) {
	if m := &h.member; !m.reported {
		m.reported = true
		b.reportFinally(1, nackOp(&coordv1.Nack{Indexes: []int32{m.index}, Unused: !used}), func(clientsession.Event) {
			b.removeMember(h)
		})
	}
}

// endMemberWith implements session.startOnHold for a member. If the cluster rejects the op, the member remains.
func (b *batch) endMemberWith(h *hold, body *coordv1.Op, c *call) {
	m, s := &h.member, h.session
	if nack := body.GetNack(); nack != nil {
		nack.Indexes = []int32{m.index}
	} else {
		body.GetAcknowledge().Indexes = []int32{m.index}
	}
	m.reported = true
	c.finished = func(e clientsession.Event) {
		if e.Status == clientsession.Refused {
			if m.reported = false; h.end.Load() != nil { // it was released or lost in the meantime
				b.endMember(h, !s.interrupts(h))
			}
			return
		}
		if e.Status != clientsession.Done {
			b.leftovers = true
			s.loseHold(h, e.Reason)
		}
		b.confirm(1)
		b.removeMember(h)
	}
	b.report(1, body, c)
}

// removeMember ends a member whose outcome has been reported.
func (b *batch) removeMember(h *hold) {
	if b.members[h.member.index] = nil; h.setReleased() {
		h.session.holds.done()
	}
	h.releaseDone()
}

// acknowledgeMember queues the acknowledgement of a finished job.
func (s *session) acknowledgeMember(h *hold) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, b := &h.member, h.member.batch
	if err := h.endError(); m.reported || err != nil && (s.isEnding || !endedByClose(err)) {
		s.sendEnd(h, true)
		return err
	}
	m.reported, b.acks = true, append(b.acks, m.index)
	if b.removeMember(h); len(b.acks) == 1 {
		b.ahead.delayAcks(b)
	}
	return nil
}

// sendAcks sends the queued acknowledgements.
func (b *batch) sendAcks() {
	acks := b.acks
	b.acks = nil
	b.reportFinally(len(acks), acknowledgeOp(acks...), func(e clientsession.Event) {
		if _, err := b.hold.resultOf("acknowledge", e); err != nil {
			b.ahead.open.add() // the worker waits for the warning
			go b.warnUnacknowledged(len(acks), err)
		}
	})
}

// warnUnacknowledged runs without session.mu, because the user's logger might call back into the client.
func (b *batch) warnUnacknowledged(jobs int, err error) {
	s := b.hold.session
	s.cfg.network.Logger.Warn(mayRunAgain, "channel", b.hold.request.ref.Name, "jobs", jobs, "err", err)
	s.mu.Lock()
	defer s.mu.Unlock()
	b.ahead.open.done()
}

// lose tells the running members that the batch is lost.
func (b *batch) lose(r clientsession.Reason) {
	for _, h := range b.members {
		if h != nil {
			h.session.loseHold(h, r)
		}
	}
	b.ahead.requeue()
}
