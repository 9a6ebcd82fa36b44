package machine_test

import (
	"math"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// These are the random ops and commands for failing jobs (rules E15 to E17).

func TestJobsAgainstModel(t *testing.T) {
	compareWithModel(t, *seeds/3, []string{
		"refused before version 12", "Fresh on an unsuitable arm", "skipped a failed element", "overtook a receive of fresh elements",
		"nothing fresh, one attempt false", "nothing fresh, one attempt true", "returned behind its priority",
		"fresh after a failure before the upgrade", "a dead letter without its reason", "a shortened reason",
		"postponed, version 11, backoff false", "postponed, version 12, backoff false", "postponed, version 12, backoff true",
		"unresponsive, ending 2", "unresponsive, ending 3", "unresponsive, ending 7",
		"removed in state 0", "removed in state 1", "removed in state 2", "removed in state 3", "removed in state 4",
		"a removed element was dropped", "listed a failed element behind a fresh one",
	}, onJobs)
}

func TestPrefetchAgainstModel(t *testing.T) {
	compareWithModel(t, *seeds/3, []string{
		"an invalid prefetch", "prefetched several", "prefetched a retry", "a batch ended before an unfit element",
		"nothing to prefetch in a buffer", "a batch again, with gaps", "unsuitable indexes", "an index that is not held",
		"settled a part of a batch, ending 1", "settled a part of a batch, ending 8",
		"a batch ended early, unused true", "a batch ended early, unused false",
		"several elements failed together", "delivered a suspect", "only suspects are left", "a suspect outlasted its isolation",
	}, onBatches)
}

// drawBatchOp is like drawJobOp, but often prefetches, and keeps the channels from running empty.
func (h *history) drawBatchOp(s core.SessionID) machine.Op {
	op := h.drawJobOp(s)
	switch {
	case op.Type == machine.OpAck, op.Type == machine.OpNack:
		if c := h.model.Call(h.model.Session(s), op.Target); c != nil {
			op.Slots = h.model.Indexes(c)
		}
		if len(op.Slots) > 0 {
			first := h.intn(len(op.Slots))
			op.Slots = oneOf(h, op.Slots[first:], op.Slots[first:first+1], op.Slots[:1])
		}
		op.Slots = mostly(h, op.Slots, nil, []int64{0}, []int64{1, 0}, []int64{0, 0}, []int64{0, 9})
		op.Unused = op.Type == machine.OpNack && h.intn(3) == 0
	case op.Type == machine.OpSetPolicy && op.Policy.MaxAttempts > 0:
		op.Policy.MaxAttempts = mostly(h, oneOf[int64](h, 2, 2, 5), 1)
	case op.Type != machine.OpWait:
	case op.Wait.Arms[0].Side == core.SideSend:
		a := op.Wait.Arms[0]
		elements := []string{a.Value, a.Value + "b", a.Value + "c", a.Value + "d"}
		return machine.Op{Type: machine.OpSendAll, Batch: &machine.Batch{Channel: a.On.Name, Capacity: a.Limit, Codec: a.Codec, Elements: elements}}
	case h.intn(2) == 0:
		a := &op.Wait.Arms[0]
		a.Prefetch, a.Fresh = mostly(h, oneOf[uint16](h, 1, 3, 1024), 1025), mostly(h, false, a.Fresh)
		op.Wait.Try, op.Wait.LockDelay = mostly(h, true, false), mostly(h, 0, op.Wait.LockDelay)
	}
	return op
}

// drawJobOp is like drawRetryOp, but often uses the options of version 12.
func (h *history) drawJobOp(s core.SessionID) machine.Op {
	op := h.drawRetryOp(s)
	switch {
	case op.Type == machine.OpNack:
		op.OverLimit, op.OmitReason = h.intn(6) == 0, h.intn(6) == 0
		op.Value = oneOf(h, op.Value, op.Value, "the cluster is low on memory", strings.Repeat("r", 100+h.intn(100)))
	case op.Type == machine.OpSetPolicy && op.Policy.MaxAttempts > 0:
		op.Policy.MaxAttempts = oneOf[int64](h, 1, 2, 3, 5)
	case op.Type == machine.OpWait:
		a := &op.Wait.Arms[0]
		a.Fresh = a.Ack && len(op.Wait.Arms) == 1 && h.intn(2) == 0 || h.intn(60) == 0
		op.Wait.Priority = mostly(h, op.Wait.Priority, math.MinInt32)
	}
	return op
}

// drawJobCommand mostly removes an element that has been listed.
func (h *history) drawJobCommand() machine.Command {
	if len(h.model.Channels) == 0 || h.intn(4) == 0 {
		return &machine.WallTime{Now: restoreTime + int64(h.intn(1000))}
	}
	ch := oneOf(h, h.model.Channels...)
	if len(ch.Elements) == 0 {
		return &machine.RemoveJob{Name: ch.On.Name}
	}
	return &machine.RemoveJob{Name: mostly(h, ch.On.Name, "a"), ID: oneOf(h, ch.Elements...).ID}
}
