package multistream

import (
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
)

// Nearly all of a session's messages request, grant or release a lock. This file and decode.go encode and
// decode those messages by hand, because the protobuf library's reflection costs more than all other work on a
// message. Any other message falls back to the library. The tests compare the two implementations.

// Field keys, which combine a field number and a wire type.
const (
	varint = uint64(protowire.VarintType)
	nested = uint64(protowire.BytesType) // also used for strings and bytes

	requestOps = 2<<3 | nested
	opsOps     = 1<<3 | nested

	opSeq  = 1<<3 | varint
	opWait = 2<<3 | nested
	opEnd  = 3<<3 | nested

	endTarget = 1<<3 | varint
	endUnused = 2<<3 | varint

	waitArms   = 1<<3 | nested
	waitCommit = 2<<3 | varint
	waitTry    = 3<<3 | varint

	armKind      = 1<<3 | varint
	armName      = 2<<3 | nested
	armShared    = 3<<3 | varint
	armDelegated = 11<<3 | varint

	responseOutcomes = 2<<3 | nested
	outcomesOutcomes = 1<<3 | nested

	outcomeSeq       = 1<<3 | varint
	outcomeCode      = 2<<3 | varint
	outcomeToken     = 3<<3 | varint
	outcomeArm       = 4<<3 | varint
	outcomeValue     = 5<<3 | varint
	outcomeDelegated = 11<<3 | varint
)

// MarshalRequest encodes a message that has no unknown fields.
func MarshalRequest(m *coordv1.AttachRequest) ([]byte, error) {
	if ops := m.GetOps(); ops != nil && len(ops.GetAcknowledged()) == 0 {
		b, start := begin(make([]byte, 0, 32+64*len(ops.GetOps())), requestOps)
		known := true
		for _, op := range ops.GetOps() {
			if b, known = appendOp(b, op); !known {
				break
			}
		}
		if known {
			return end(b, start), nil
		}
	}
	return proto.Marshal(m)
}

// appendOp appends an op to b. It returns false if the protobuf library must encode the message.
func appendOp(b []byte, op *coordv1.Op) ([]byte, bool) {
	b, start := begin(b, opsOps)
	b = appendUint(b, opSeq, op.GetSeq())
	switch op := op.GetOp().(type) {
	case *coordv1.Op_End:
		b, body := begin(b, opEnd)
		b = appendUint(b, endTarget, op.End.GetTarget())
		b = appendBool(b, endUnused, op.End.GetUnused())
		return end(end(b, body), start), true
	case *coordv1.Op_Wait:
		b, body := begin(b, opWait)
		b, known := appendWait(b, op.Wait)
		return end(end(b, body), start), known
	}
	return b, false
}

func appendWait(b []byte, w *coordv1.Wait) ([]byte, bool) {
	if len(w.GetArms()) != 1 || w.GetPriority() != 0 || w.GetLockDelay() != nil || w.GetWaitLimit() != nil ||
		w.GetNote() != "" || len(w.GetTrace()) > 0 || len(w.GetLineage()) > 0 || w.GetSite() != "" ||
		w.GetGroup() != "" || w.GetMinHold() != nil || w.GetFailFast() || w.GetIdleTimeout() != nil {
		return b, false
	}
	arm := w.GetArms()[0]
	if arm.GetCount() != 0 || arm.GetLimit() != 0 || arm.GetValue() != "" || arm.GetSide() != 0 || arm.GetAcknowledge() ||
		len(arm.GetElement()) > 0 || arm.GetCodec() != "" || arm.GetBucket() != nil || arm.GetDelay() != nil ||
		arm.GetNotify() || arm.GetFreshOnly() || !utf8.ValidString(arm.GetName()) {
		return b, false
	}
	b, start := begin(b, waitArms)
	b = appendUint(b, armKind, uint64(arm.GetKind()))
	if name := arm.GetName(); name != "" {
		b = protowire.AppendString(protowire.AppendVarint(b, armName), name)
	}
	b = appendBool(b, armShared, arm.GetShared())
	b = end(appendBool(b, armDelegated, arm.GetDelegated()), start)
	b = appendUint(b, waitCommit, uint64(w.GetCommit()))
	return appendBool(b, waitTry, w.GetTry()), true
}

// MarshalResponse encodes a message that has no unknown fields.
func MarshalResponse(m *coordv1.AttachResponse) ([]byte, error) {
	if outcomes := m.GetOutcomes(); outcomes != nil {
		b, start := begin(make([]byte, 0, 32+32*len(outcomes.GetOutcomes())), responseOutcomes)
		known := true
		for _, o := range outcomes.GetOutcomes() {
			if known = o.GetDescription() == nil && len(o.GetWaitedFor()) == 0 && len(o.GetData()) == 0 &&
				o.GetEntries() == nil && len(o.GetCycle()) == 0 && len(o.GetSlots()) == 0 &&
				o.GetDeadLetter() == nil && o.GetExpiresIn() == nil; !known {
				break
			}
			var element int
			b, element = begin(b, outcomesOutcomes)
			b = appendUint(b, outcomeSeq, o.GetSeq())
			b = appendUint(b, outcomeCode, uint64(o.GetCode()))
			b = appendUint(b, outcomeToken, o.GetToken())
			b = appendUint(b, outcomeArm, uint64(o.GetArm()))
			b = appendUint(b, outcomeValue, uint64(o.GetValue()))
			b = end(appendBool(b, outcomeDelegated, o.GetDelegated()), element)
		}
		if known {
			return end(b, start), nil
		}
	}
	return proto.Marshal(m)
}

func appendUint(b []byte, key, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendVarint(b, key), v)
}

func appendBool(b []byte, key uint64, v bool) []byte {
	return appendUint(b, key, protowire.EncodeBool(v))
}

// begin appends the key of a nested message, and reserves one byte for the message's length. It also returns the
// offset at which the message's content starts.
func begin(b []byte, key uint64) (_ []byte, start int) {
	b = append(protowire.AppendVarint(b, key), 0)
	return b, len(b)
}

// end completes a nested message by filling in the length that begin reserved.
func end(b []byte, start int) []byte {
	size := len(b) - start
	more := protowire.SizeVarint(uint64(size)) - 1
	if more > 0 {
		b = append(b, make([]byte, more)...)
		copy(b[start+more:], b[start:start+size])
	}
	protowire.AppendVarint(b[:start-1], uint64(size))
	return b
}
