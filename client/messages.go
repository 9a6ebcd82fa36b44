package client

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
)

// This file converts between clientsession types and protobuf messages.

// Nodes accept messages of up to 2 MiB.
const (
	maxFrameBytes = 512 << 10 // total size of the ops in one message
	maxFrameAcks  = 16 << 10  // ack ranges per message, up to 16 bytes each
)

func (s *session) attachMessage(a clientsession.Attach) *coordv1.Attach {
	out := &coordv1.Attach{
		SessionId: a.Session,
		Secret:    a.Secret[:],
		Instance:  s.instance,
		Epoch:     a.Epoch,
		Wanted:    seqRanges(a.Wanted),
	}
	if a.Session == 0 {
		out.Ttl = durationpb.New(s.cfg.ttl)
		out.Who = &coordv1.Who{Name: s.cfg.name, Metadata: s.cfg.metadata}
	}
	if a.Replaces != 0 {
		out.ReplacesId = a.Replaces
		out.ReplacesSecret = a.ReplacesSecret[:]
	}
	return out
}

func attachedFrom(a *coordv1.Attached) clientsession.Attached {
	return clientsession.Attached{
		Session:      a.GetSessionId(),
		Last:         a.GetLastSeq(),
		ReplacedLast: a.GetReplacedLastSeq(),
		ReplacedGone: a.GetReplacedGone(),
		Replaced:     answersFrom(nil, a.GetReplaced()),

		UnloggedReads: a.GetVersion() >= core.VersionOfUnloggedReads,
	}
}

func seqRanges(rs []clientsession.Range) []*coordv1.SeqRange {
	out := make([]*coordv1.SeqRange, 0, len(rs))
	for _, r := range rs {
		out = append(out, &coordv1.SeqRange{First: r.First, Last: r.Last})
	}
	return out
}

// answersFrom converts protobuf outcomes to their clientsession form and appends them to the given
// slice.
func answersFrom(answers []clientsession.Answer, outcomes []*coordv1.Outcome) []clientsession.Answer {
	for _, o := range outcomes {
		answers = append(answers, clientsession.Answer{
			Seq: o.GetSeq(), Status: statusOf(o.GetCode()), Delegated: o.GetDelegated(),
			DataBytes: len(o.GetData()), Body: o,
		})
	}
	return answers
}

func statusOf(c coordv1.Code) clientsession.Status {
	switch c {
	case coordv1.Code_CODE_GRANTED:
		return clientsession.Granted
	case coordv1.Code_CODE_DONE:
		return clientsession.Done
	case coordv1.Code_CODE_OVER:
		return clientsession.NoResult
	case coordv1.Code_CODE_RECALLED:
		return clientsession.Recalled
	case coordv1.Code_CODE_REVOKED:
		return clientsession.Lost
	case coordv1.Code_CODE_ENDED:
		return clientsession.Ended
	default:
		return clientsession.Refused
	}
}

// An endMessage groups the structs that make up an End message, so that all End messages in a frame
// can be allocated at once.
type endMessage struct {
	op   coordv1.Op
	body coordv1.Op_End
	end  coordv1.End
}

// frameMessages converts a frame to a request. If the frame exceeds the message size limit, it is
// split into several requests.
func frameMessages(f clientsession.Frame) []*coordv1.AttachRequest {
	numEnds := 0
	for i := range f.Ops {
		if f.Ops[i].Type == clientsession.OpEnd {
			numEnds++
		}
	}
	ends := make([]endMessage, numEnds)
	ops := make([]*coordv1.Op, 0, len(f.Ops))
	for i := range f.Ops {
		var op *coordv1.Op
		if f.Ops[i].Type == clientsession.OpEnd {
			e := &ends[0]
			ends = ends[1:]
			e.end.Target, e.end.Unused = f.Ops[i].Target, f.Ops[i].Unused
			e.body.End = &e.end
			e.op.Op = &e.body
			op = &e.op
		} else {
			op = opMessage(&f.Ops[i])
		}
		op.Seq = f.Ops[i].Seq
		ops = append(ops, op)
	}
	reqs := make([]*coordv1.AttachRequest, 0, 1)
	acks := seqRanges(f.Acks)
	for ; len(acks) > maxFrameAcks; acks = acks[maxFrameAcks:] {
		reqs = append(reqs, opsRequest(nil, acks[:maxFrameAcks]))
	}
	for {
		n := numOpsThatFit(ops)
		reqs = append(reqs, opsRequest(ops[:n], acks))
		acks, ops = nil, ops[n:]
		if len(ops) == 0 {
			return reqs
		}
	}
}

func opsRequest(ops []*coordv1.Op, acks []*coordv1.SeqRange) *coordv1.AttachRequest {
	return &coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Ops{Ops: &coordv1.Ops{Ops: ops, Acknowledged: acks}}}
}

// opMessage returns the protobuf message for any operation except End. It does not set the sequence
// number. For a call, opMessage modifies the original message instead of copying it. This is safe
// because only one stream sends that message at a time.
func opMessage(op *clientsession.Op) *coordv1.Op {
	switch op.Type {
	case clientsession.OpNoop:
		return noopOp()
	case clientsession.OpLeave:
		return &coordv1.Op{Op: &coordv1.Op_Leave{Leave: &coordv1.Leave{}}}
	case clientsession.OpCall, clientsession.OpEnd:
	}
	out := op.Body.(*coordv1.Op)
	switch call := out.GetOp().(type) { // operations on a hold must identify it
	case *coordv1.Op_Release:
		call.Release.Target = op.Target
	case *coordv1.Op_ReleaseSlots:
		call.ReleaseSlots.Target = op.Target
	case *coordv1.Op_Nack:
		call.Nack.Target = op.Target
	case *coordv1.Op_Proclaim:
		call.Proclaim.Target = op.Target
	case *coordv1.Op_Transfer:
		call.Transfer.Target = op.Target
	case *coordv1.Op_Complete:
		call.Complete.Target = op.Target
	case *coordv1.Op_Acknowledge:
		call.Acknowledge.Target = op.Target
	case *coordv1.Op_CondWait:
		call.CondWait.Target = op.Target
	}
	return out
}

// numOpsThatFit returns how many ops fit in one message. The first op is always included.
func numOpsThatFit(ops []*coordv1.Op) int {
	if len(ops) == 1 {
		return 1 // the common case; skipping proto.Size saves about 4% of client CPU time
	}
	size := 0
	for i, op := range ops {
		if size += proto.Size(op) + 8; size > maxFrameBytes && i > 0 {
			return i
		}
	}
	return len(ops)
}

func noopOp() *coordv1.Op { return &coordv1.Op{Op: &coordv1.Op_Noop{Noop: &coordv1.Noop{}}} }
