package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
)

// A Batch is a list of elements to send to one channel, in order (rule E14).
type Batch struct {
	Channel  string
	Capacity int64 // or core.AnyCapacity
	Codec    string
	Priority int32
	After    int64 // delay of each element, in nanoseconds
	Elements []string
}

// Arm returns the arm that sends one element of the batch.
func (b *Batch) Arm(element string) core.Arm {
	return core.Arm{
		On: core.Object{Kind: core.Channel, Name: b.Channel}, Side: core.SideSend, N: 1,
		Limit: b.Capacity, Codec: b.Codec, After: b.After, Value: element,
	}
}

// Bytes returns the total size of the elements.
func (b *Batch) Bytes() (n int) {
	for _, e := range b.Elements {
		n += len(e)
	}
	return n
}

// sendAll sends the longest prefix of a batch that can be sent now, and stores the number of elements sent
// as the call's result. The call is rejected only if its first element is rejected.
func (m *Machine) sendAll(id core.ID, b *Batch) {
	switch {
	case m.tooManyCalls(id, m.maxCallsForResult()):
		return
	case len(b.Elements) == 0 || len(b.Elements) > core.MaxBatch:
		m.answer(id, core.Invalid, core.MaxBatch)
		return
	case b.Bytes() > core.MaxBatchBytes:
		m.answer(id, core.Invalid, core.MaxBatchBytes)
		return
	}
	w := m.newWaiter(&Wait{Arms: []core.Arm{b.Arm("")}, Commit: core.CommitAny, Priority: b.Priority})
	sent := int64(0)
	for _, element := range b.Elements {
		w.Arms[0].Value = element
		code, value := m.sendNow(id, &w)
		if code != core.Done && code != core.Busy && sent == 0 {
			m.answer(id, code, value)
			return
		}
		if code != core.Done {
			break // even if a later, smaller element would fit
		}
		if sent++; m.queues.NumArmsOn(w.Arms[0].On) == 0 { // nobody has to be served between the remaining elements
			sent += m.channels.SendMore(id, w.Arms[0], b.Priority, b.Elements[sent:])
			break
		}
	}
	m.markChanged(w.Arms[0].On)
	m.answerAndStore(id, session.StoredResult{Code: core.Done, Value: sent})
}

// sendNow sends the element in w's only arm, and serves any receiver that is waiting for it. It
// returns Done, Busy if the send would have to wait, or a rejection.
func (m *Machine) sendNow(id core.ID, w *waitqueue.Waiter) (core.Code, int64) {
	a := &w.Arms[0]
	if code, value := m.admitArm(id.Session, *a); code != 0 {
		return code, value
	}
	ok := m.canProceed(id, w, 0)
	for ok && m.refuseOverQuota(id, w, 0) {
		ok = m.canProceed(id, w, 0)
	}
	var r core.Result
	switch {
	case !ok:
		return core.Busy, 0
	case m.channels.Ready(*a) == core.Rendezvous:
		r = m.rendezvous(id, w, 0)
	default:
		r = m.channels.Commit(id, *a, w.Priority, nil)
	}
	m.markRunnable(a.On, core.SideRecv)
	m.grantRunnable()
	return r.Code, r.Value
}
