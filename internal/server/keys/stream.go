package keys

import (
	"context"
	"errors"
	"runtime"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
)

// maxFrameOps limits the number of ops in a frame. Even if they all have the maximum size, the frame stays
// below the message size limit.
const maxFrameOps = 48

// errStale ends a stream whose session was lost before the Attach response arrived.
var errStale = errors.New("the stream has no session")

// A stream implements Stream. The leader's stream handler or the forwarder calls its methods directly, so that
// an op does not have to pass through a goroutine in this package.
type stream struct {
	owner      *session
	attach     clientsession.Attach
	ctx        context.Context //nolint:containedctx // streams of gRPC have one
	cancel     context.CancelFunc
	unanswered *time.Timer   // cancels the stream if the Attach response does not arrive in time
	wake       chan struct{} // signaled when there may be a frame to send

	attachSent bool   // Recv has returned the Attach frame; used only by Recv
	session    uint64 // 0 until the Attach response arrives; guarded by owner.mu
}

func newStream(ctx context.Context, owner *session, attach clientsession.Attach) *stream {
	st := &stream{owner: owner, attach: attach, wake: make(chan struct{}, 1)}
	st.ctx, st.cancel = context.WithCancel(ctx)
	st.unanswered = time.AfterFunc(attachLimit, st.cancel)
	return st
}

// Context implements Stream.
func (st *stream) Context() context.Context { return st.ctx }

// Recv implements Stream. It returns the Attach, and then waits for frames.
func (st *stream) Recv() (*coordv1.AttachRequest, error) {
	if !st.attachSent {
		st.attachSent = true
		return st.encodeAttach(), nil
	}
	for {
		if frame, ok := st.nextFrame(); ok {
			return encodeFrame(frame), nil
		}
		select {
		case <-st.wake:
			if len(st.owner.link.window) > 1 {
				runtime.Gosched() // let other runnable connections add their ops to the same frame
			}
		case <-st.ctx.Done():
			return nil, context.Cause(st.ctx)
		}
	}
}

func (st *stream) nextFrame() (clientsession.Frame, bool) {
	s := st.owner
	s.mu.Lock()
	defer s.mu.Unlock()
	if st.ctx.Err() != nil { // this stream has ended, so leave any frames for the next one
		return clientsession.Frame{}, false
	}
	return s.state.NextFrame(maxFrameOps)
}

// Send implements Stream.
func (st *stream) Send(response *coordv1.AttachResponse) error {
	s := st.owner
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.dispatch()
	a := response.GetAttached()
	if a == nil {
		s.state.Receive(s.now(), st.attach.Epoch, parseAnswers(response.GetOutcomes().GetOutcomes()))
		return nil
	}
	st.unanswered.Stop()
	st.session, s.refusal = a.GetSessionId(), nil
	if !s.state.Attached(s.now(), st.attach.Epoch, clientsession.Attached{
		Session: a.GetSessionId(), Last: a.GetLastSeq(),
		ReplacedLast: a.GetReplacedLastSeq(), ReplacedGone: a.GetReplacedGone(), Replaced: parseAnswers(a.GetReplaced()),
	}) {
		return errStale
	}
	return nil
}

func (st *stream) encodeAttach() *coordv1.AttachRequest {
	a := &st.attach
	out := &coordv1.Attach{
		SessionId: a.Session, Secret: a.Secret[:], Instance: st.owner.instance, Epoch: a.Epoch, Wanted: encodeRanges(a.Wanted),
		ReplacesId: a.Replaces, ReplacesSecret: a.ReplacesSecret[:],
	}
	if a.Session == 0 {
		out.Ttl = durationpb.New(sessionTTL)
		out.Who = &coordv1.Who{Name: "Redis port of node " + st.owner.link.service.cfg.NodeName}
	}
	return &coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Attach{Attach: out}}
}

func encodeFrame(f clientsession.Frame) *coordv1.AttachRequest {
	ops := &coordv1.Ops{Acknowledged: encodeRanges(f.Acks), Ops: make([]*coordv1.Op, 0, len(f.Ops))}
	for _, op := range f.Ops {
		out := &coordv1.Op{Seq: op.Seq}
		switch op.Type {
		case clientsession.OpCall:
			out.Op = &coordv1.Op_Key{Key: op.Body.([]byte)}
		case clientsession.OpEnd:
			out.Op = &coordv1.Op_End{End: &coordv1.End{Target: op.Target}}
		case clientsession.OpNoop:
			out.Op = &coordv1.Op_Noop{Noop: &coordv1.Noop{}}
		case clientsession.OpLeave:
			out.Op = &coordv1.Op_Leave{Leave: &coordv1.Leave{}}
		}
		ops.Ops = append(ops.Ops, out)
	}
	return &coordv1.AttachRequest{Frame: &coordv1.AttachRequest_Ops{Ops: ops}}
}

func encodeRanges(ranges []clientsession.Range) (out []*coordv1.SeqRange) {
	for _, r := range ranges {
		out = append(out, &coordv1.SeqRange{First: r.First, Last: r.Last})
	}
	return out
}

func parseAnswers(outcomes []*coordv1.Outcome) []clientsession.Answer {
	answers := make([]clientsession.Answer, len(outcomes))
	for i, o := range outcomes {
		answers[i] = clientsession.Answer{Seq: o.GetSeq(), Body: o}
		switch o.GetCode() {
		case coordv1.Code_CODE_DONE:
			answers[i].Status = clientsession.Done
		case coordv1.Code_CODE_OVER:
			answers[i].Status = clientsession.NoResult
		case coordv1.Code_CODE_UNSPECIFIED:
			answers[i].Status = clientsession.Unknown
		default:
			answers[i].Status = clientsession.Refused
		}
	}
	return answers
}
