package machine_test

import (
	"math"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// These are the random ops and commands for failing jobs (rule E15).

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
