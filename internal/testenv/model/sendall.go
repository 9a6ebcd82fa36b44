package model

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of bulk sends.

func (m *Model) sendAll(s *Session, seq core.Seq, b *machine.Batch) {
	if len(b.Elements) == 0 {
		m.answer(s, seq, core.Invalid, 1024)
		return
	}
	if b.Bytes() > 256<<10 {
		m.answer(s, seq, core.Invalid, 256<<10)
		return
	}
	m.Ticket++
	c := &Call{Session: s, Seq: seq, State: Closed, prio: b.Priority, ticket: m.Ticket}
	sent, state := 0, "batch sent"
	for ; sent < len(b.Elements); sent++ {
		a := b.Arm(b.Elements[sent])
		code, value := m.admitChan(core.CommitAny, a)
		if code == 0 && !m.chanReady(c, a) {
			state = "batch cut by a full channel"
			break
		}
		if code == 0 && m.FindChannel(a.On).Closed {
			code = core.Closed
		}
		if code != 0 && sent == 0 {
			m.reached["batch rejected"]++
			m.answer(s, seq, code, value)
			return
		}
		if code != 0 {
			state = "batch cut by a rejection"
			break
		}
		m.sendElement(c, a)
		m.grantWaiters()
	}
	m.reached[state]++
	m.answerAndStore(s, seq, core.Done, int64(sent))
}

func (m *Model) sendElement(c *Call, a core.Arm) {
	ch := m.FindChannel(a.On)
	if ch.Capacity == 0 {
		m.reached["batch met a receiver"]++
		p := m.partner(c, a)
		m.leaveGroups(p)
		m.finish(p, slices.IndexFunc(p.Arms, func(b core.Arm) bool { return b.On == a.On && b.Side == core.SideRecv }), a.Value)
		return
	}
	m.addElement(ch, c, a)
}
