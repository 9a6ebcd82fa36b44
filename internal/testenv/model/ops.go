package model

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of op dispatch.

func (m *Model) execute(s *Session, op *machine.Op) {
	if n := len(machine.AppendCommand(nil, &machine.Frame{Ops: []machine.Op{*op}})) - len(machine.AppendCommand(nil, &machine.Frame{})); n > op.SizeBound() {
		m.record("an op of type %d has %d bytes, more than its bound of %d", op.Type, n, op.SizeBound())
	}
	m.caller, m.refusal, m.idleTimeout = s.client, "", op.IdleTimeout
	switch {
	case m.Version < 12 && (op.OverLimit || op.OmitReason || usesBatches(op) || slices.ContainsFunc(op.Wait.Arms, isFresh)):
		m.reached["refused before version 12"]++
		m.answer(s, op.Seq, core.Invalid, 0)
	case op.IdleTimeout != 0 && (op.IdleTimeout < 1_000*ms || op.IdleTimeout > 10*year):
		m.reached["an invalid idle timeout"]++
		m.answer(s, op.Seq, core.Invalid, 10*year)
	default:
		m.dispatch(s, op)
	}
}

func (m *Model) dispatch(s *Session, op *machine.Op) {
	switch op.Type {
	case machine.OpWait:
		m.wait(s, op)
	case machine.OpSendAll:
		m.sendAll(s, op.Seq, op.Batch)
	case machine.OpEnd:
		m.end(s, op)
	case machine.OpRelease, machine.OpReleaseSlots:
		m.answerOp(s, op, m.releasePart(s, op))
	case machine.OpLimiter:
		m.answerOp(s, op, m.applyLimiterOp(s, op))
	case machine.OpAck, machine.OpNack:
		m.answerOp(s, op, m.settle(s, op))
	case machine.OpSetPolicy:
		m.answerOp(s, op, m.setPolicy(op))
	case machine.OpRedrive:
		m.answerOp(s, op, m.redrive(op))
	case machine.OpResize:
		m.resize(s, op)
	case machine.OpNoop:
		m.answer(s, op.Seq, core.Done, 0)
	case machine.OpRefuse:
		code := core.Limit
		if op.N == 0 {
			code = core.Forbidden
		}
		m.answer(s, op.Seq, code, op.N)
	case machine.OpDescribe:
		m.describe(s, op)
	case machine.OpProclaim:
		m.proclaim(s, op)
	case machine.OpTransfer:
		m.transfer(s, op)
	case machine.OpAdd:
		m.add(s, op)
	case machine.OpComplete:
		m.complete(s, op)
	case machine.OpClose:
		m.closeChan(s, op)
	case machine.OpCondWait:
		m.condWait(s, op)
	case machine.OpSignal:
		m.signal(s, op)
	case machine.OpMap:
		m.applyMapOp(s, op)
	case machine.OpKey:
		m.applyKeyOp(s, op.Seq, op.KeyOp)
	case machine.OpDelete:
		m.deleteObject(s, op)
	case machine.OpLeave:
		m.answer(s, op.Seq, core.Done, 0)
		m.endSession(s, machine.EndLeft)
	}
}

func (m *Model) end(s *Session, op *machine.Op) {
	if op.Target == 0 || op.Target >= op.Seq {
		m.answer(s, op.Seq, core.Invalid, 0)
		return
	}
	switch c := m.Call(s, op.Target); {
	case c == nil:
	case c.State == Held:
		c.unused = op.Unused
		m.letGo(c, machine.EndReleased)
	case c.State == Parked:
		m.cancelWait(c, "a cancel")
	}
	m.answer(s, op.Seq, core.Done, 0)
}
