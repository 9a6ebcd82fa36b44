package machine_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of bulk sends, and their generator.

func TestBatchesAgainstModel(t *testing.T) {
	seen, histories := map[string]int{}, *seeds/2
	missing := []string{
		"batch sent", "batch cut by a full channel", "batch cut by a rejection", "batch rejected", "batch met a receiver",
		"notified", "wanted at the grant", "notification refused",
	}
	if testing.Short() {
		histories, missing = 4, nil
	}
	for seed := uint64(0); seed < histories || seed < 3000 && len(missing) > 0; seed++ { // some states are rare
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newHistory(t, rand.New(rand.NewPCG(seed, 10)).IntN, seen)
			h.batches, h.focus = true, []focus{0, onQuotas, 0, onRetries, 0, onTimes, 0, onKeys}[seed%8]
			h.run(150)
		})
		missing = slices.DeleteFunc(missing, func(state string) bool { return seen[state] > 0 })
	}
	if len(missing) > 0 {
		t.Errorf("no history has reached these states: %q", missing)
	}
}

func (h *history) drawBatch() *machine.Batch {
	on := h.drawObject(core.Channel)
	b := &machine.Batch{Channel: on.Name, Priority: oneOf[int32](h, 0, 0, 1, -1), After: oneOf[int64](h, 0, 0, 0, 0, 500*ms)}
	b.Capacity, b.Codec = h.drawChannelProperties(on)
	for range h.intn(6) {
		b.Elements = append(b.Elements, fmt.Sprint("b ", h.intn(1000)))
	}
	if h.intn(10) == 0 {
		b.Elements = slices.Insert(b.Elements, h.intn(len(b.Elements)+1), strings.Repeat("v", 65537))
	}
	return b
}

func (m *model) sendAll(s *modelSession, seq core.Seq, b *machine.Batch) {
	if len(b.Elements) == 0 {
		m.answer(s, seq, core.Invalid, 1024)
		return
	}
	m.ticket++
	c := &modelCall{s: s, seq: seq, state: closed, prio: b.Priority, ticket: m.ticket}
	sent, state := 0, "batch sent"
	for ; sent < len(b.Elements); sent++ {
		a := b.Arm(b.Elements[sent])
		code, value := m.admitChan(core.CommitAny, a)
		if code == 0 && !m.chanReady(c, a) {
			state = "batch cut by a full channel"
			break
		}
		if code == 0 && m.findChannel(a.On).closed {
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

func (m *model) sendElement(c *modelCall, a core.Arm) {
	ch := m.findChannel(a.On)
	if ch.capacity == 0 {
		m.reached["batch met a receiver"]++
		p := m.partner(c, a)
		m.leaveGroups(p)
		m.finish(p, slices.IndexFunc(p.arms, func(b core.Arm) bool { return b.On == a.On && b.Side == core.SideRecv }), a.Value)
		return
	}
	m.addElement(ch, c, a)
}
