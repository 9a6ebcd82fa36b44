package machine

import "encoding/binary"

// Split divides a frame that exceeds these limits, so that each part fits in a log entry together with renewals.
const (
	maxFrameWeight = 128 << 10
	maxFrameBytes  = 256 << 10 // total size of the frame's ops
	maxFrameAcks   = 4_096     // acknowledged ranges, each of which takes up to 20 bytes
)

// Split shortens a frame that is too heavy or too large, and returns the rest as another frame. It
// returns nil if the frame is within the limits. Applying the two frames in order is equivalent to
// applying the original. An op cannot be split, so one that exceeds a limit gets its own frame.
func (f *Frame) Split() (rest *Frame) {
	if len(f.Acked) > maxFrameAcks {
		rest = &Frame{Session: f.Session, Epoch: f.Epoch, Acked: f.Acked[maxFrameAcks:], Ops: f.Ops}
		f.Acked, f.Ops = f.Acked[:maxFrameAcks], nil
		return rest
	}
	if len(f.Ops) == 1 {
		return nil
	}
	weight, size := int64(0), 0
	for i := range f.Ops {
		weight += f.Ops[i].cost() * OpWeight
		size += f.Ops[i].SizeBound()
		if i > 0 && (weight > maxFrameWeight || size > maxFrameBytes) {
			rest = &Frame{Session: f.Session, Epoch: f.Epoch, Ops: f.Ops[i:]}
			f.Ops = f.Ops[:i]
			break
		}
	}
	return rest
}

// SizeBound returns an upper bound on the size of the encoded op. It avoids encoding the common ops.
func (op *Op) SizeBound() int {
	const fixed, perArm, perHold, perElement = 128, 64, 24, 4 // bytes for numbers, flags and string lengths
	switch op.Type {
	case OpEnd, OpAck, OpRelease, OpNoop:
		return fixed + binary.MaxVarintLen64*len(op.Slots)
	case OpWait, OpCondWait:
		w := &op.Wait
		n := fixed + len(w.Note) + len(w.Trace) + len(w.Group)
		for i := range w.Arms {
			a := &w.Arms[i]
			n += perArm + len(a.On.Name) + len(a.Codec) + len(a.Value)
		}
		if w.Lineage != nil {
			n += len(w.Lineage.Site)
			for _, h := range w.Lineage.Holds {
				n += perHold + len(h.Site)
			}
		}
		return n
	case OpMap:
		return fixed + len(op.On.Name) + len(op.MapOp.Key) + len(op.MapOp.Value) + len(op.MapOp.Old) + len(op.MapOp.Codec)
	case OpSendAll:
		return fixed + len(op.Batch.Channel) + len(op.Batch.Codec) + op.Batch.Bytes() + perElement*len(op.Batch.Elements)
	default:
		var buf [512]byte
		return len(appendOp(buf[:0], op))
	}
}
