package main

import (
	"fmt"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This file generates and checks bulk sends (rule E14).

func (g generator) sendAll(o *object) *request {
	b := &machine.Batch{Channel: o.on.Name, Capacity: o.limit, Priority: g.r.Int32N(2)}
	for range 1 + g.r.IntN(4) {
		g.w.sentElements++
		b.Elements = append(b.Elements, fmt.Sprint("e", g.w.sentElements))
	}
	return &request{opType: machine.OpSendAll, on: o.on, batch: b}
}

// An openBatch is a bulk send whose outcome the model has not read yet. The outcomes of the receivers
// that it serves come first.
type openBatch struct {
	*machine.Batch
	sender *waiter // queued until the outcome, so that the usual checks of queue order apply
	sent   int
}

func (m *logModel) beginBatch(id core.ID, b *machine.Batch) {
	wait := &machine.Wait{Arms: []core.Arm{b.Arm("")}, Commit: core.CommitAny, Priority: b.Priority}
	m.batch = &openBatch{Batch: b, sender: &waiter{id: id, wait: wait, cameStep: m.step}}
	m.addWait(m.batch.sender)
}

// advanceBatchFor sends the next element of the open batch if the success of another call implies it.
func (m *logModel) advanceBatchFor(w *world, a core.Arm, e *machine.Event) {
	switch b := m.batch; {
	case b == nil || b.sent == len(b.Elements) || a.On != b.Arm("").On || m.firstHalf.x != nil:
	case a.Side == core.SideRecv && e.Data == b.Elements[b.sent]:
		w.coverage.hit(reachedBatchReceived)
		m.advanceBatch(w)
	case a.Side == core.SideSend && b.sent == 0: // the first element has created the channel that this sender waited for
		m.advanceBatch(w)
	}
}

// isBetweenElements reports whether x is a batch in progress. Like a loop of sends, it has no place in the
// queue between two of its elements.
func (m *logModel) isBetweenElements(x *waiter) bool {
	return m.batch != nil && m.batch.sender == x && m.batch.sent > 0
}

func (m *logModel) advanceBatch(w *world) {
	a := m.batch.Arm(m.batch.Elements[m.batch.sent])
	m.batch.sent++
	m.checkElementMoved(w, m.state(a.On), m.batch.sender, a, &machine.Event{})
}

// checkBatch checks that a bulk send has sent as many elements as it reports, and could not send more.
func (m *logModel) checkBatch(w *world, e *machine.Event) {
	b, n := m.batch, int(e.Value)
	switch a := b.Arm(""); {
	case e.Code == core.Closed && b.sent == 0:
		m.state(a.On).checkClosed(w, b.sender, a)
	case e.Code != core.Done || n < b.sent || n > len(b.Elements):
		w.failf("chan: batch %v has the result %s %d after %d of its elements were received", b.sender.id, codeText(e.Code), n, b.sent)
	default:
		for b.sent < n {
			m.advanceBatch(w)
		}
		if n < len(b.Elements) && m.armCouldProceed(b.sender, a) {
			w.failf("chan: batch %v stops after %d elements, but could send more", b.sender.id, n)
		}
		w.coverage.hitIf(n > 0 && n < len(b.Elements), reachedBatchCut)
	}
	m.removeWait(b.sender)
	m.batch = nil
}
