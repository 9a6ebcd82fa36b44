package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/core/wire"
	"coordd.dev/table"
)

// flagOption is set in an op's encoded type if the op has an optional field. For OpEnd, it means
// Unused, and for OpAdd, Unfinished. For OpComplete, it means that Keep follows, and for OpAck and OpNack, that
// Slots follows. For other ops, it means that IdleTimeout follows.
const flagOption = 1 << 6

func appendOp(b []byte, op *Op) []byte {
	b = wire.AppendUint(b, op.Seq)
	switch {
	case op.Type == OpEnd && op.Unused, op.Type == OpAdd && op.Unfinished:
		b = wire.AppendUint(b, op.Type|flagOption)
	case op.hasIndexes():
		b = appendSlots(wire.AppendUint(b, op.Type|flagOption), op.Slots)
	case op.Type == OpComplete && op.Keep != 0:
		b = wire.AppendInt(wire.AppendUint(b, op.Type|flagOption), op.Keep)
	case (op.Type == OpWait || op.Type == OpMap) && op.IdleTimeout != 0:
		b = wire.AppendInt(wire.AppendUint(b, op.Type|flagOption), op.IdleTimeout)
	default:
		b = wire.AppendUint(b, op.Type)
	}
	switch op.Type {
	case OpWait:
		return appendWait(b, &op.Wait)
	case OpCondWait:
		return appendWait(wire.AppendUint(b, op.Target), &op.Wait)
	case OpEnd, OpAck:
		return wire.AppendUint(b, op.Target)
	case OpRelease:
		return wire.AppendInt(wire.AppendUint(b, op.Target), op.N)
	case OpResize, OpAdd, OpSignal:
		return wire.AppendInt(op.On.Append(b), op.N)
	case OpDescribe, OpDelete:
		return op.On.Append(b)
	case OpComplete:
		return wire.AppendInt(wire.AppendString(wire.AppendUint(b, op.Target), op.Value), op.N)
	case OpClose:
		return wire.AppendString(wire.AppendInt(op.On.Append(b), op.N), op.Codec)
	case OpMap:
		return appendTable(op.On.Append(b), op.MapOp)
	case OpProclaim:
		return wire.AppendString(wire.AppendUint(b, op.Target), op.Value)
	case OpTransfer:
		return wire.AppendUint(wire.AppendUint(b, op.Target), op.NewLeader)
	case OpRefuse:
		return wire.AppendInt(b, op.N)
	case OpLimiter:
		return appendLimiterOp(op.On.Append(b), op.LimiterOp)
	case OpReleaseSlots:
		return appendSlots(wire.AppendUint(b, op.Target), op.Slots)
	case OpNack:
		return wire.AppendUint(wire.AppendString(wire.AppendUint(b, op.Target), op.Value), op.nackFlags())
	case OpSetPolicy:
		return op.Policy.Append(wire.AppendString(wire.AppendInt(op.On.Append(b), op.N), op.Codec))
	case OpRedrive:
		return wire.AppendInt(wire.AppendString(op.On.Append(b), op.Value), op.N)
	case OpSendAll:
		return appendBatch(b, op.Batch)
	case OpKey:
		return op.KeyOp.Append(b)
	case OpNoop, OpLeave:
		return b
	}
	panic("machine: unknown op")
}

func appendSlots(b []byte, slots []int64) []byte {
	b = wire.AppendUint(b, uint64(len(slots)))
	for _, n := range slots {
		b = wire.AppendInt(b, n)
	}
	return b
}

func decodeSlots(d *wire.Decoder) (slots []int64) {
	for n := d.Len(); n > 0 && !d.Failed(); n-- {
		slots = append(slots, d.Int())
	}
	return slots
}

func appendWait(b []byte, w *Wait) []byte {
	b = core.AppendArms(b, w.Arms)
	b = wire.AppendUint(b, w.Commit)
	b = wire.AppendUint(b, w.flags())
	b = wire.AppendInt(b, w.Priority)
	b = wire.AppendInt(b, w.LockDelay)
	b = wire.AppendInt(b, w.TimeLimit)
	b = wire.AppendString(b, w.Note)
	if w.Trace != "" {
		b = wire.AppendString(b, w.Trace)
	}
	if !w.Lineage.Empty() {
		b = waitqueue.AppendLineage(b, w.Lineage)
	}
	return waitqueue.AppendWaitOptions(b, w.Group, w.MinHold)
}

// These flags are part of an encoded OpNack.
const (
	flagPermanent = 1 << iota
	flagOverLimit
	flagOmitReason
	flagUnused
)

func (op *Op) nackFlags() (f uint8) {
	if op.Permanent {
		f |= flagPermanent
	}
	if op.OverLimit {
		f |= flagOverLimit
	}
	if op.OmitReason {
		f |= flagOmitReason
	}
	if op.Unused {
		f |= flagUnused
	}
	return f
}

func decodeNack(d *wire.Decoder, op *Op) {
	op.Target, op.Value = core.Seq(d.Uint(maxUint)), d.String()
	f := d.Uint(flagPermanent | flagOverLimit | flagOmitReason | flagUnused)
	op.Permanent, op.OverLimit, op.OmitReason = f&flagPermanent != 0, f&flagOverLimit != 0, f&flagOmitReason != 0
	op.Unused = f&flagUnused != 0
}

func appendTable(b []byte, op *table.Op) []byte {
	b = wire.AppendString(wire.AppendUint(b, op.Verb), op.Key)
	return wire.AppendString(wire.AppendString(wire.AppendString(b, op.Value), op.Old), op.Codec)
}

// These flags are part of an encoded Wait. Some of them indicate that optional fields follow.
const (
	flagTry         = 1 << iota
	flagTrace       // a trace follows
	flagLineage     // a lineage follows
	flagWaitOptions // a group and a minimum hold follow
	flagFailFast
	allFlags = flagTry | flagTrace | flagLineage | flagWaitOptions | flagFailFast
)

func (w *Wait) flags() (f uint8) {
	if w.Try {
		f |= flagTry
	}
	if w.Trace != "" {
		f |= flagTrace
	}
	if !w.Lineage.Empty() {
		f |= flagLineage
	}
	if w.Group != "" || w.MinHold != 0 {
		f |= flagWaitOptions
	}
	if w.FailFast {
		f |= flagFailFast
	}
	return f
}

// decodeType decodes an op's type and its optional field.
func decodeType(d *wire.Decoder, op *Op) {
	switch op.Type = OpType(d.Uint(255)); op.Type {
	case OpEnd | flagOption:
		op.Type, op.Unused = OpEnd, true
	case OpAdd | flagOption:
		op.Type, op.Unfinished = OpAdd, true
	case OpAck | flagOption, OpNack | flagOption:
		if op.Type, op.Slots = op.Type&^flagOption, decodeSlots(d); len(op.Slots) == 0 {
			d.Fail("an op without the indexes that it announces")
		}
	case OpComplete | flagOption:
		if op.Type, op.Keep = OpComplete, d.Int(); op.Keep == 0 {
			d.Fail("an op without the time that it announces")
		}
	case OpWait | flagOption, OpMap | flagOption:
		if op.Type, op.IdleTimeout = op.Type&^flagOption, d.Int(); op.IdleTimeout == 0 {
			d.Fail("an op without the time that it announces")
		}
	default:
	}
}

func decodeOp(d *wire.Decoder, op *Op) {
	op.Seq = core.Seq(d.Uint(maxUint))
	switch decodeType(d, op); op.Type {
	case OpWait:
		op.Wait = decodeWait(d)
	case OpCondWait:
		op.Target, op.Wait = core.Seq(d.Uint(maxUint)), decodeWait(d)
	case OpEnd, OpAck:
		op.Target = core.Seq(d.Uint(maxUint))
	case OpRelease:
		op.Target, op.N = core.Seq(d.Uint(maxUint)), d.Int()
	case OpResize, OpAdd, OpSignal:
		op.On, op.N = core.DecodeObject(d), d.Int()
	case OpDescribe, OpDelete:
		op.On = core.DecodeObject(d)
	case OpComplete:
		op.Target, op.Value, op.N = core.Seq(d.Uint(maxUint)), d.String(), d.Int()
	case OpClose:
		op.On, op.N, op.Codec = core.DecodeObject(d), d.Int(), d.String()
	case OpMap:
		op.On, op.MapOp = core.DecodeObject(d), decodeTable(d)
	case OpProclaim:
		op.Target, op.Value = core.Seq(d.Uint(maxUint)), d.String()
	case OpTransfer:
		op.Target, op.NewLeader = core.Seq(d.Uint(maxUint)), core.SessionID(d.Uint(maxUint))
	case OpRefuse:
		op.N = d.Int()
	case OpLimiter:
		op.On, op.LimiterOp = core.DecodeObject(d), decodeLimiterOp(d)
	case OpReleaseSlots:
		op.Target, op.Slots = core.Seq(d.Uint(maxUint)), decodeSlots(d)
	case OpNack:
		decodeNack(d, op)
	case OpSetPolicy:
		op.On, op.N, op.Codec, op.Policy = core.DecodeObject(d), d.Int(), d.String(), new(core.DecodeRetryPolicy(d))
	case OpRedrive:
		op.On, op.Value, op.N = core.DecodeObject(d), d.String(), d.Int()
	case OpSendAll:
		op.Batch = decodeBatch(d)
	case OpKey:
		op.KeyOp = keyop.DecodeOp(d)
	case OpNoop, OpLeave:
	default:
		d.Fail("unknown op")
	}
}

func decodeWait(d *wire.Decoder) Wait {
	w := Wait{Arms: core.DecodeArms(d), Commit: core.Commit(d.Uint(255))}
	f := d.Uint(allFlags)
	w.Try, w.FailFast = f&flagTry != 0, f&flagFailFast != 0
	w.Priority, w.LockDelay, w.TimeLimit, w.Note = d.Int32(), d.Int(), d.Int(), d.String()
	if f&flagTrace != 0 {
		w.Trace = d.Text()
	}
	if f&flagLineage != 0 {
		w.Lineage = waitqueue.DecodeLineage(d)
	}
	if f&flagWaitOptions != 0 {
		w.Group, w.MinHold = waitqueue.DecodeWaitOptions(d)
	}
	return w
}

func decodeTable(d *wire.Decoder) *table.Op {
	return &table.Op{
		Verb: table.Verb(d.Uint(255)), Key: d.String(), Value: d.String(), Old: d.String(), Codec: d.String(),
	}
}

func appendLimiterOp(b []byte, op *LimiterOp) []byte {
	b = wire.AppendInt(wire.AppendUint(wire.AppendUint(b, op.Verb), op.Rate), op.Burst)
	b = wire.AppendString(wire.AppendInt(b, op.Tokens), op.Reservation)
	if b = wire.AppendBool(b, op.NewRate != nil); op.NewRate != nil {
		b = wire.AppendUint(b, *op.NewRate)
	}
	if b = wire.AppendBool(b, op.NewBurst != nil); op.NewBurst != nil {
		b = wire.AppendInt(b, *op.NewBurst)
	}
	return b
}

func decodeLimiterOp(d *wire.Decoder) *LimiterOp {
	op := &LimiterOp{
		Verb: LimiterVerb(d.Uint(255)), Rate: core.Rate(d.Uint(maxUint)), Burst: d.Int(), Tokens: d.Int(), Reservation: d.String(),
	}
	if d.Bool() {
		op.NewRate = new(core.Rate(d.Uint(maxUint)))
	}
	if d.Bool() {
		op.NewBurst = new(d.Int())
	}
	return op
}

func appendBatch(b []byte, batch *Batch) []byte {
	b = wire.AppendString(wire.AppendInt(wire.AppendString(b, batch.Channel), batch.Capacity), batch.Codec)
	b = wire.AppendInt(wire.AppendInt(b, batch.Priority), batch.After)
	b = wire.AppendUint(b, uint64(len(batch.Elements)))
	for _, e := range batch.Elements {
		b = wire.AppendString(b, e)
	}
	return b
}

func decodeBatch(d *wire.Decoder) *Batch {
	b := &Batch{Channel: d.String(), Capacity: d.Int(), Codec: d.String(), Priority: d.Int32(), After: d.Int()}
	for n := d.Len(); n > 0 && !d.Failed(); n-- {
		b.Elements = append(b.Elements, d.String())
	}
	return b
}
