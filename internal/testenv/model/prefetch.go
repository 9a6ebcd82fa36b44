package model

import (
	"cmp"
	"fmt"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of batches (rule E16), and of the ops that end deliveries.

func isPrefetch(a core.Arm) bool { return a.Prefetch != 0 }

// usesBatches reports whether an op needs the version that introduced batches.
func usesBatches(op *machine.Op) bool {
	settles := op.Type == machine.OpAck || op.Type == machine.OpNack
	return slices.ContainsFunc(op.Wait.Arms, isPrefetch) || settles && (len(op.Slots) > 0 || op.Unused)
}

func (ch *Channel) mayPrefetch(e *Element) bool {
	return !e.lost && e.Dead == nil && ch.Policy.MaxAttempts != 1
}

// prefetchable returns the elements that an unlimited prefetch would get. Tests are too small to reach its size limit.
func (ch *Channel) prefetchable() []*Element {
	all := slices.DeleteFunc(ch.Buffer(), ch.withholds)
	if end := slices.IndexFunc(all, func(e *Element) bool { return !ch.mayPrefetch(e) }); end >= 0 {
		return all[:end]
	}
	return all
}

func (m *Model) deliverBatch(ch *Channel, c *Call, arm int) {
	all := ch.prefetchable()
	batch := all[:min(len(all), int(c.Arms[arm].Prefetch))]
	for i, e := range batch {
		e.attempts++
		e.holder, e.index, e.failed = c, int64(i), e.failed || e.attempts > 1
		m.reachedIf(e.attempts > 1, "prefetched a retry")
	}
	m.reachedIf(len(batch) > 1, "prefetched several")
	m.reachedIf(len(batch) == len(all) && len(ch.Buffer()) > 0, "a batch ended before an unfit element")
	if len(batch) < len(all) {
		c.backlog = len(ch.Buffer())
	}
	m.keepArm(c, arm)
	m.grant(c, c.since)
}

// heldBy returns the elements that a call holds, by index, and their channel.
func (m *Model) heldBy(c *Call) (*Channel, []*Element) {
	for _, ch := range m.Channels {
		if held := ch.where(func(e *Element) bool { return e.holder == c }); len(held) > 0 {
			slices.SortFunc(held, func(a, b *Element) int { return cmp.Compare(a.index, b.index) })
			return ch, held
		}
	}
	return nil, nil
}

// Indexes returns the indexes of the elements that a call holds in a batch.
func (m *Model) Indexes(c *Call) (indexes []int64) {
	if _, held := m.heldBy(c); slices.ContainsFunc(c.Arms, isPrefetch) {
		for _, e := range held {
			indexes = append(indexes, e.index)
		}
	}
	return indexes
}

// elementText formats the elements of a grant, if there are any. Only the first answer has the backlog.
func (m *Model) elementText(c *Call) string {
	var r machine.Event
	r.Backlog, c.backlog = int32(c.backlog), 0
	switch _, held := m.heldBy(c); {
	case len(held) == 0:
	case isPrefetch(c.Arms[0]):
		batch := make([]core.Prefetched, held[len(held)-1].index+1)
		for _, e := range held {
			batch[e.index] = core.Prefetched{Data: e.Value, Attempt: e.attempts}
		}
		m.reachedIf(len(held) < len(batch), "a batch again, with gaps")
		r.Batch = &batch
	default:
		r.Value, r.Data, r.DeadLetter = held[0].attempts, held[0].Value, held[0].Dead
	}
	return formatElements(&r)
}

// settle executes an OpAck or OpNack.
func (m *Model) settle(s *Session, op *machine.Op) result {
	c := m.Call(s, op.Target)
	if c == nil || c.State != Held {
		m.reachedIf(op.Type == machine.OpAck, "acknowledged without a hold")
		return result{code: core.NotFound}
	}
	ch, held := m.heldBy(c)
	chosen := slices.DeleteFunc(slices.Clone(held), func(e *Element) bool { return len(op.Slots) > 0 && !slices.Contains(op.Slots, e.index) })
	switch {
	case ch == nil:
		m.reachedIf(op.Type == machine.OpAck, "acknowledged another kind")
		return invalid(0)
	case isPrefetch(c.Arms[0]) != (len(op.Slots) > 0), !slices.Equal(op.Slots, slices.Compact(slices.Sorted(slices.Values(op.Slots)))):
		m.reached["unsuitable indexes"]++
		return invalid(0)
	case len(chosen) < len(op.Slots):
		m.reached["an index that is not held"]++
		return result{code: core.NotFound}
	case len(op.Value) > 1024:
		return invalid(1024)
	case op.Permanent && ch.Policy.DeadLetter == "":
		m.reached["permanent without a dead-letter channel"]++
		return invalid(0)
	case op.Permanent && op.Unused:
		return invalid(0)
	}
	why := machine.EndReleased
	if op.Type == machine.OpAck {
		why = machine.EndAcked
	}
	report := *c
	report.reason, report.permanent, report.overLimit, report.omitReason, report.unused = op.Value, op.Permanent, op.OverLimit, op.OmitReason, op.Unused
	for _, e := range chosen {
		m.returnElement(ch, e, &report, why)
	}
	if m.reachedIf(len(chosen) < len(held), fmt.Sprint("settled a part of a batch, ending ", why)); len(chosen) == len(held) {
		m.release(c, why)
	}
	if op.Type == machine.OpAck {
		m.reached["acknowledged"]++
		m.reachedUnary(s, "unary acknowledged")
		return done(0)
	}
	dead := slices.ContainsFunc(chosen, func(e *Element) bool { return e.aside })
	m.reachedIf(len(chosen) > 1 && !op.Unused, "several elements failed together")
	m.reached[fmt.Sprintf("nack, permanent %v, dead %v", op.Permanent, dead)]++
	m.reachedUnary(s, "unary nack")
	return done(1 + boolValue(dead))
}

// abandonElements returns the elements that a call still has when its hold ends.
func (m *Model) abandonElements(c *Call, why machine.Ending) {
	ch, held := m.heldBy(c)
	for _, e := range held {
		report := *c
		if isPrefetch(c.Arms[0]) {
			m.reached[fmt.Sprint("a batch ended early, unused ", c.unused)]++
			e.lost, report.unused = !c.unused, true
		}
		m.returnElement(ch, e, &report, why)
	}
}
