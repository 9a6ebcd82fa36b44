package machine

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
)

func oppositeSide(s core.Side) core.Side {
	if s == core.SideSend {
		return core.SideRecv
	}
	return core.SideSend
}

// rendezvousPeer returns the first waiter on the opposite side of an arm's channel. ok is false if
// there is none, or if the arm can proceed without a rendezvous.
func (m *Machine) rendezvousPeer(id core.ID, a *core.Arm) (peer core.ID, w waitqueue.Waiter, ok bool) {
	if m.objects(a.On.Kind).Ready(*a) != core.Rendezvous {
		return core.ID{}, waitqueue.Waiter{}, false
	}
	if peer, ok = m.queues.HeadExcept(a.On, oppositeSide(a.Side), id); ok {
		w, _ = m.queues.Get(peer)
	}
	return peer, w, ok
}

// rendezvous commits an arm together with an arm of the first waiter on the opposite side. This is how an
// unbuffered channel passes an element from a sender to a receiver. rendezvous delivers the result of the
// opposite waiter, and returns the result of the given arm.
//
// Only the heads of the queues need to be tried, because a new call that can pair with a waiter does so
// immediately. An unbuffered channel therefore has waiters on both sides only if a single select both
// sends and receives, and that select pairs with the next call to arrive. The exception is a channel that
// is created while calls are already waiting for it. In that case, the heads are paired until one side is
// empty or only one waiter remains.
func (m *Machine) rendezvous(id core.ID, w *waitqueue.Waiter, arm int) core.Result {
	a := w.Arms[arm]
	peerID, peer, ok := m.rendezvousPeer(id, &a)
	if !ok {
		panic("machine: a rendezvous without a peer")
	}
	peerArm := slices.IndexFunc(peer.Arms, func(b core.Arm) bool { return b.On == a.On && b.Side == oppositeSide(a.Side) })
	b := peer.Arms[peerArm]
	m.unpark(peerID)
	channels := m.objects(a.On.Kind)
	result := channels.Commit(id, a, w.Priority, &b)
	peerResult := channels.Commit(peerID, b, peer.Priority, &a)
	m.deliver(peerID, &peer, peerArm, peerResult, true)
	return result
}

// channelCreated must be called when an op may have created a channel. Calls that accept any capacity may
// already be waiting for that channel. channelCreated rejects those that are incompatible with the new
// channel, and marks the others as runnable.
func (m *Machine) channelCreated(on core.Object) {
	if m.queues.NumArmsOn(on) == 0 {
		return
	}
	fits := func(a core.Arm) bool {
		code, _ := m.channels.Misfit(a)
		return code == 0
	}
	for _, id := range m.queues.Unfit(on, fits) {
		w, _ := m.queues.Get(id)
		for _, a := range w.Arms {
			if a.On != on {
				continue
			}
			if code, value := m.channels.Misfit(a); code != 0 {
				m.cancelWait(id)
				m.answer(id, code, value)
				break
			}
		}
	}
	m.markAllRunnable(on)
}

// closeChannel closes a channel. Waiting senders are rejected, and receivers get the remaining elements.
// Because closing frees resources, the limit on the session's open calls is raised to twice MaxOpenCalls.
func (m *Machine) closeChannel(id core.ID, on core.Object, capacity int64, codec string) {
	if m.tooManyCalls(id, 2*session.MaxOpenCalls) {
		return
	}
	channels := m.channels.Len()
	code, value := m.channels.Close(on, capacity, codec)
	if code != core.Done {
		m.answer(id, code, value)
		return
	}
	if m.channels.Len() > channels {
		m.channelCreated(on)
	}
	m.addChange(ChangeClosed, id, core.Arm{On: on})
	m.markAllRunnable(on)
	m.answerAndStore(id, session.StoredResult{Code: core.Done})
}

// resizeChannel changes a channel's capacity, which may unblock senders. It does nothing and
// returns false if the object is not a channel, or if the state machine version does not support
// resizing channels.
func (m *Machine) resizeChannel(id core.ID, on core.Object, capacity int64) bool {
	if on.Kind != core.Channel || m.version < core.VersionOfChannels {
		return false
	}
	if code, value := m.channels.Resize(on, capacity); code != core.Done {
		m.answer(id, code, value)
		return true
	}
	m.addChange(ChangeResized, id, core.Arm{On: on, N: capacity})
	m.markRunnable(on, core.SideSend)
	m.markChanged(on)
	m.answerAndStore(id, session.StoredResult{Code: core.Done, Value: capacity})
	return true
}
