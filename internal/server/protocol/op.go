package protocol

import (
	"math"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/channel"
	"coordd.dev/election"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/latch"
	"coordd.dev/table"
)

// This file converts the ops in a frame. The state machine validates their arguments.

// parseOp converts one op. If the op waits for one or more objects, parseOp appends a core.Arm for
// each object to the arms slice. (An arm is like a case in a select statement.) It returns the
// extended slice.
func parseOp(out *machine.Op, in *coordv1.Op, arms []core.Arm) []core.Arm {
	out.Seq = core.Seq(in.GetSeq())
	switch op := in.GetOp().(type) {
	case *coordv1.Op_Wait:
		out.Type, out.IdleTimeout = machine.OpWait, Nanos(op.Wait.GetIdleTimeout())
		start := len(arms)
		arms = appendArms(arms, op.Wait.GetArms())
		parseWaitOptions(&out.Wait, op.Wait)
		out.Wait.Arms = arms[start:len(arms):len(arms)]
	case *coordv1.Op_CondWait:
		arms = parseCondWait(out, op.CondWait, arms)
	case *coordv1.Op_Noop:
		out.Type = machine.OpNoop
	case *coordv1.Op_Leave:
		out.Type = machine.OpLeave
	case *coordv1.Op_Key:
		key, err := ParseKeyOp(op.Key)
		if out.Type, out.KeyOp = machine.OpKey, key; err != nil {
			*out = invalidOp(out.Seq)
		}
	case *coordv1.Op_RequireVersion:
		parseRequireVersion(out, op.RequireVersion)
	default:
		if !parseOpOnCall(out, in) && !parseOpOnObject(out, in) {
			*out = invalidOp(out.Seq) // the op is missing or comes from a newer version
		}
	}
	return arms
}

// parseOpOnCall converts an op that refers to an earlier call. For example, a release op refers to the
// call that acquired the lock. It returns false for other ops.
func parseOpOnCall(out *machine.Op, in *coordv1.Op) bool {
	switch op := in.GetOp().(type) {
	case *coordv1.Op_End:
		out.Type, out.Target = machine.OpEnd, core.Seq(op.End.GetTarget())
		out.Unused = op.End.GetUnused()
	case *coordv1.Op_Release:
		out.Type, out.Target, out.N = machine.OpRelease, core.Seq(op.Release.GetTarget()), op.Release.GetCount()
	case *coordv1.Op_ReleaseSlots:
		out.Type, out.Target = machine.OpReleaseSlots, core.Seq(op.ReleaseSlots.GetTarget())
		slots := op.ReleaseSlots.GetSlots()
		out.Slots = slots[:min(len(slots), core.MaxSlots+1)]
	case *coordv1.Op_Proclaim:
		out.Type, out.Target = machine.OpProclaim, core.Seq(op.Proclaim.GetTarget())
		out.Value = Clip(op.Proclaim.GetValue(), election.MaxValue)
	case *coordv1.Op_Transfer:
		out.Type, out.Target = machine.OpTransfer, core.Seq(op.Transfer.GetTarget())
		out.NewLeader = core.SessionID(op.Transfer.GetToSessionId())
	case *coordv1.Op_Complete:
		out.Type, out.Target = machine.OpComplete, core.Seq(op.Complete.GetTarget())
		out.Value, out.N = clipBytes(op.Complete.GetResult(), latch.MaxResult), int64(op.Complete.GetEnd())
		out.Keep = Nanos(op.Complete.GetKeep())
	case *coordv1.Op_Acknowledge:
		out.Type, out.Target = machine.OpAck, core.Seq(op.Acknowledge.GetTarget())
		out.Slots = ParseIndexes(op.Acknowledge.GetIndexes())
	case *coordv1.Op_Nack:
		out.Type, out.Target = machine.OpNack, core.Seq(op.Nack.GetTarget())
		out.Value, out.Permanent = Clip(op.Nack.GetReason(), core.MaxReason), op.Nack.GetPermanent()
		out.OverLimit, out.Unused, out.Slots = op.Nack.GetOverLimit(), op.Nack.GetUnused(), ParseIndexes(op.Nack.GetIndexes())
	default:
		return false
	}
	return true
}

// parseOpOnObject converts an op that names an object and never waits. It returns false for other ops.
func parseOpOnObject(out *machine.Op, in *coordv1.Op) bool {
	switch op := in.GetOp().(type) {
	case *coordv1.Op_Resize:
		out.Type, out.N = machine.OpResize, op.Resize.GetLimit()
		out.On = Object(core.Semaphore, op.Resize.GetName())
	case *coordv1.Op_ResizeChannel:
		out.Type, out.N = machine.OpResize, op.ResizeChannel.GetCapacity()
		out.On = Object(core.Channel, op.ResizeChannel.GetName())
	case *coordv1.Op_Describe:
		out.Type, out.On = machine.OpDescribe, Object(ParseKind(op.Describe.GetKind()), op.Describe.GetName())
	case *coordv1.Op_Add:
		out.Type, out.N, out.Unfinished = machine.OpAdd, op.Add.GetDelta(), op.Add.GetUnfinished()
		out.On = Object(core.WaitGroup, op.Add.GetName())
	case *coordv1.Op_CloseChannel:
		out.Type, out.N = machine.OpClose, op.CloseChannel.GetCapacity()
		out.On = Object(core.Channel, op.CloseChannel.GetName())
		out.Codec = Clip(op.CloseChannel.GetCodec(), channel.MaxCodec)
	case *coordv1.Op_SendAll:
		out.Type, out.Batch = machine.OpSendAll, parseBatch(op.SendAll)
	case *coordv1.Op_Signal:
		out.Type, out.N = machine.OpSignal, 1
		if op.Signal.GetAll() {
			out.N = math.MaxInt64
		}
		out.On = Object(core.Cond, op.Signal.GetName())
	case *coordv1.Op_MapOp:
		out.Type, out.On = machine.OpMap, Object(core.Map, op.MapOp.GetName())
		out.MapOp, out.IdleTimeout = ParseMapOp(op.MapOp), Nanos(op.MapOp.GetIdleTimeout())
	case *coordv1.Op_Delete:
		out.Type, out.On = machine.OpDelete, Object(ParseKind(op.Delete.GetKind()), op.Delete.GetName())
	case *coordv1.Op_LimiterOp:
		ParseLimiterOp(out, op.LimiterOp)
	case *coordv1.Op_SetRetryPolicy:
		out.Type, out.On = machine.OpSetPolicy, Object(core.Channel, op.SetRetryPolicy.GetName())
		out.N, out.Codec = op.SetRetryPolicy.GetCapacity(), Clip(op.SetRetryPolicy.GetCodec(), channel.MaxCodec)
		out.Policy = ParseRetryPolicy(op.SetRetryPolicy.GetPolicy())
	case *coordv1.Op_Redrive:
		out.Type, out.On = machine.OpRedrive, Object(core.Channel, op.Redrive.GetName())
		out.N, out.Value = op.Redrive.GetCount(), Clip(op.Redrive.GetDeadLetter(), core.MaxName)
	default:
		return false
	}
	return true
}

// Object returns the object with the given kind and name. If the name is too long, [Clip] truncates it
// to a length that the state machine still rejects.
func Object(kind core.Kind, name string) core.Object {
	return core.Object{Kind: kind, Name: Clip(name, core.MaxName)}
}

// parseCondWait converts an op that waits on a condition variable. The lock name is stored in the
// arm's Value field.
func parseCondWait(out *machine.Op, in *coordv1.CondWait, arms []core.Arm) []core.Arm {
	out.Type, out.Target = machine.OpCondWait, core.Seq(in.GetTarget())
	arms = append(arms, core.Arm{
		On: Object(core.Cond, in.GetName()), N: 1, Value: Clip(in.GetLock(), core.MaxName),
	})
	out.Wait = machine.Wait{
		Arms: arms[len(arms)-1 : len(arms) : len(arms)], Commit: core.CommitAny,
		TimeLimit: Nanos(in.GetWaitLimit()), Note: Clip(in.GetNote(), core.MaxNote), Trace: parseTrace(in.GetTrace()),
		Lineage: parseLineage(in.GetLineage(), in.GetSite()),
	}
	return arms
}

// ParseMapOp converts an op on a map.
func ParseMapOp(in *coordv1.MapOp) *table.Op {
	verb := in.GetVerb()
	if verb < 0 || verb > math.MaxUint8 {
		verb = coordv1.MapVerb_MAP_VERB_UNSPECIFIED
	}
	return &table.Op{
		Verb: table.Verb(verb), Key: clipBytes(in.GetKey(), table.MaxKey), Value: clipBytes(in.GetValue(), table.MaxValue),
		Old: clipBytes(in.GetOld(), table.MaxValue), Codec: Clip(in.GetCodec(), table.MaxCodec),
	}
}

func parseWaitOptions(out *machine.Wait, in *coordv1.Wait) {
	out.Commit = parseCommit(in.GetCommit())
	out.Try = in.GetTry()
	out.Priority = in.GetPriority()
	out.LockDelay = Nanos(in.GetLockDelay())
	out.TimeLimit = Nanos(in.GetWaitLimit())
	out.Note = Clip(in.GetNote(), core.MaxNote)
	out.Group = Clip(in.GetGroup(), core.MaxName)
	out.MinHold = Nanos(in.GetMinHold())
	out.FailFast = in.GetFailFast()
	out.Trace = parseTrace(in.GetTrace())
	out.Lineage = parseLineage(in.GetLineage(), in.GetSite())
}

// parseLineage converts the holds that the caller keeps while it waits, or returns nil if there are
// none.
func parseLineage(holds []*coordv1.NamedHold, site string) *waitqueue.Lineage {
	if len(holds) == 0 {
		return nil
	}
	out := &waitqueue.Lineage{Site: clipSite(site), Holds: make([]waitqueue.NamedHold, 0, min(len(holds), core.MaxLineage+1))}
	for _, h := range holds[:min(len(holds), core.MaxLineage+1)] {
		out.Holds = append(out.Holds, waitqueue.NamedHold{
			ID:   core.ID{Session: core.SessionID(h.GetSessionId()), Seq: core.Seq(h.GetSeq())},
			Site: clipSite(h.GetSite()),
		})
	}
	return out
}

// clipSite truncates a source location. It keeps the end, which is the more informative part.
func clipSite(site string) string {
	return strings.ToValidUTF8(site[len(site)-min(len(site), waitqueue.MaxSite):], "")
}

// parseTrace returns the trace context, or "" if it is malformed. A bad trace context never causes an
// op to be rejected.
func parseTrace(trace []byte) string {
	if len(trace) != traceSize {
		return ""
	}
	return string(trace)
}

func appendArms(arms []core.Arm, in []*coordv1.Arm) []core.Arm {
	for _, arm := range in[:min(len(in), core.MaxArms+1)] {
		n := arm.GetCount()
		kind := ParseKind(arm.GetKind())
		if kind != core.Semaphore && kind != core.Limiter && n == 0 {
			n = 1 // locks and elections have no count in the API
		}
		value := Clip(arm.GetValue(), election.MaxValue) // an election candidate's value
		if kind == core.Channel {
			value = clipBytes(arm.GetElement(), channel.MaxElement)
		}
		rate, limit := parseBucket(arm.GetBucket())
		if kind != core.Limiter {
			limit = arm.GetLimit()
		}
		arms = append(arms, core.Arm{
			On:     Object(kind, arm.GetName()),
			Side:   parseSide(arm.GetSide()),
			Shared: arm.GetShared(),
			Ack:    arm.GetAcknowledge(),
			Fresh:  arm.GetFreshOnly(),
			N:      n,
			Limit:  limit,
			Rate:   rate,
			After:  Nanos(arm.GetDelay()),
			Value:  value,
			Codec:  Clip(arm.GetCodec(), channel.MaxCodec),

			Delegated: arm.GetDelegated(),
			Notify:    arm.GetNotify(),
			Prefetch:  uint16(min(uint32(arm.GetPrefetch()), core.MaxBatch+1)), // the machine rejects a count that is out of range
		})
	}
	return arms
}

func parseSide(s coordv1.Side) core.Side {
	switch s {
	case coordv1.Side_SIDE_UNSPECIFIED:
		return core.SideNone
	case coordv1.Side_SIDE_SEND:
		return core.SideSend
	case coordv1.Side_SIDE_RECEIVE:
		return core.SideRecv
	default:
		return unknownSide
	}
}
