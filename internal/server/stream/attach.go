package stream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/internal/rpc/multistream"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

const (
	// attachTimeout is how long a client may take to send its Attach frame.
	attachTimeout = 10 * time.Second

	// maxBytesInLog limits the total size of a stream's commands that have been proposed but not yet
	// applied. Above the limit, the server stops reading the stream, and flow control slows the client
	// down. The log's queue has room for about sixty streams at this limit.
	maxBytesInLog = 1 << 20
)

// errStreamEnded stops the reader goroutine after the server has closed the stream. It is used only
// internally: the client receives the error that was passed to outbox.cut.
var errStreamEnded = errors.New("stream has ended")

// Config configures a Server.
type Config struct {
	Log       *raftstore.Log
	Replica   *replica.Replica
	Leader    *replica.Leadership
	Renewals  *replica.Renewals
	Admission *admission.Controller
	NodeName  string
	MaxTTL    time.Duration // longest TTL for a new session; 0 means no limit
}

// A Server serves session streams.
type Server struct {
	cfg     Config
	hub     *Hub
	readers sync.WaitGroup
	parsers sync.Pool // pool of *protocol.FrameParser
}

// New returns a Server whose streams get their events from hub.
func New(cfg Config, hub *Hub) *Server {
	return &Server{cfg: cfg, hub: hub, parsers: sync.Pool{New: func() any { return new(protocol.FrameParser) }}}
}

// Wait blocks until all stream goroutines have exited. Call it after the handlers have returned.
func (s *Server) Wait() { s.readers.Wait() }

// Attach serves one session's stream. It sends responses from the calling goroutine and receives
// requests on a second goroutine. The second goroutine is needed because the only way to interrupt a
// blocked Recv is to return from the gRPC handler.
//
// If the session shares a multiplexed stream with other sessions, pass its substream as the "part"
// argument. Otherwise, pass nil. Once a multiplexed session is attached, the shared stream's
// goroutines take over reading and writing. The second goroutine then exits, and the first stays idle
// until the stream ends.
func (s *Server) Attach(ss grpc.BidiStreamingServer[coordv1.AttachRequest, coordv1.AttachResponse], part *multistream.Stream) error {
	a := &attachment{server: s, grpc: ss, part: part, stream: newStream(&s.hub.backlog)}
	a.admission, a.caller = s.cfg.Admission, admission.CallerOf(ss.Context())
	if part != nil {
		a.wakePart = part.Wake
	}
	a.window.freed = make(chan struct{}, 1)
	if !s.hub.add(a.stream) {
		return apierror.Stopping()
	}
	defer s.hub.remove(a.stream)
	s.readers.Go(func() {
		if err := a.attach(); err != nil {
			a.endReading(err)
		} else if part == nil {
			a.read()
		}
	})
	return a.write(ss.Context())
}

// An attachment is a stream that is being served.
type attachment struct {
	*stream
	server   *Server
	grpc     grpc.BidiStreamingServer[coordv1.AttachRequest, coordv1.AttachResponse]
	part     *multistream.Stream // nil unless the stream is multiplexed
	window   byteWindow          // bytes proposed but not yet applied
	commands commandCounter
	reasons  reasons
	filter   waiterFilter

	renewing atomic.Bool // a renewal is waiting to be committed

	// Owned by the writing goroutine.
	unsent contents           // taken from the outbox but not yet sent
	taken  []protocol.Outcome // backing array of unsent.outcomes, which the outbox reuses
}

// write sends messages from the outbox until the server closes the stream or the client disconnects.
func (a *attachment) write(ctx context.Context) error {
	limit := time.NewTimer(attachTimeout)
	defer limit.Stop()
	late := limit.C
	for {
		select {
		case <-a.ready:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-late:
			late = nil
			if !a.attachReceived() {
				return apierror.Invalid("stream", fmt.Sprintf("no Attach frame arrived within %v", attachTimeout), "send an Attach frame first")
			}
			continue
		}
		if a.part != nil && a.isBound() {
			limit.Stop()
			return a.serveShared()
		}
		for more := true; more; {
			var end func() error
			if more, end = a.sendNext(); end != nil {
				return end()
			}
		}
	}
}

// serveShared lets the connection's shared goroutines send and receive this stream's messages. It blocks
// until the stream ends.
func (a *attachment) serveShared() error {
	var end func() error
	err := a.part.Serve(func() bool {
		var more bool
		if more, end = a.sendNext(); more {
			a.part.Wake()
		}
		if end != nil {
			a.cut(end) // stops the reader, even if the client keeps sending
		}
		return end == nil
	}, a.read)
	if end != nil {
		return end()
	}
	return err
}

// sendNext sends the next message from the outbox, if any, and reports whether it should be called
// again. If the stream has ended, it also returns a function that builds the error for the client.
func (a *attachment) sendNext() (more bool, end func() error) {
	// Finish sending the previous batch before taking more outcomes from the outbox. Then tell the caller to call
	// sendNext again, because new outcomes might have arrived while that batch was being sent.
	continued := a.unsent.hasMessage()
	if !continued {
		a.takeOutbox()
	}
	if err := a.sendMessage(); err != nil {
		return false, func() error { return err }
	}
	if a.unsent.hasMessage() {
		return true, nil
	}
	clear(a.taken) // let the garbage collector free the outcomes' descriptions
	if a.unsent.outcomes = nil; cap(a.taken) > protocol.MaxFrameOutcomes {
		a.taken = nil // do not retain an unusually large buffer
	}
	return continued, a.unsent.end
}

// takeOutbox moves the outcomes from the outbox to a.unsent. Along the way, it adds an explanation to
// the outcomes of rejected ops and hides the parts of deadlock cycles that the client may not see.
func (a *attachment) takeOutbox() {
	a.unsent = a.drain(a.taken[:0])
	a.taken = a.unsent.outcomes
	a.filter.apply(a.taken)
	for i := range a.taken {
		switch o := &a.taken[i]; {
		case o.Code == core.Forbidden, o.Code == core.Invalid:
			o.Data = a.reasons.take(o.Seq)
		case o.Code == core.Limit:
			a.admission.ExplainLimit(a.caller, o)
		case len(o.Cycle) > 0:
			o.Cycle = a.admission.Redact(a.caller, o.Cycle)
		}
	}
}

func (a *attachment) sendMessage() error {
	if e := a.unsent.attached; e != nil {
		a.unsent.attached = nil
		failpoint.Here(failpoint.AttachUnanswered)
		return a.grpc.Send(protocol.EncodeAttached(e, a.server.cfg.NodeName, a.server.cfg.Replica.State().Version))
	}
	if r := a.unsent.renewal; r != 0 {
		a.unsent.renewal = 0
		return a.grpc.Send(&coordv1.AttachResponse{Frame: &coordv1.AttachResponse_Renewal{Renewal: coordv1.Renewal(r)}})
	}
	if len(a.unsent.outcomes) == 0 {
		return nil
	}
	var frame *coordv1.AttachResponse
	frame, a.unsent.outcomes = protocol.EncodeOutcomes(a.unsent.outcomes)
	failpoint.Here(failpoint.OutcomesUnsent)
	if err := a.grpc.Send(frame); err != nil {
		return err
	}
	failpoint.Here(failpoint.OutcomesSent)
	return nil
}

// attachReceived reports whether the client has sent its Attach frame.
func (a *attachment) attachReceived() bool {
	hub := a.server.hub
	hub.mu.Lock()
	defer hub.mu.Unlock()
	return a.term != 0
}

// read proposes the client's frames until the client half-closes the stream, a frame is invalid, or
// the stream ends. It then cuts the stream.
func (a *attachment) read() {
	var err error
	for err == nil {
		if a.part != nil {
			err = a.readShared()
		}
		if err == nil {
			err = a.readFrame()
		}
	}
	a.endReading(err)
}

func (a *attachment) endReading(err error) {
	if errors.Is(err, io.EOF) && a.awaitApplied() {
		err = nil
	}
	a.cut(func() error { return err })
}

// readShared lets the connection's shared goroutine read this stream. That goroutine must never block, because it also
// serves other sessions. Therefore, readShared returns when too much of this stream's data is waiting to be applied.
// The stream's own goroutine then waits for the backlog to shrink.
func (a *attachment) readShared() error {
	var invalid error
	err := a.part.ReceiveWith(func() bool {
		if a.window.used.Load() > maxBytesInLog {
			return false
		}
		invalid = a.readFrame()
		return invalid == nil
	})
	if invalid != nil {
		return invalid
	}
	return err
}

// awaitApplied blocks until all proposed frames are applied. This ensures that a client still receives
// its outcomes if it half-closes the stream right after sending ops. awaitApplied does not wait for
// queued calls to be granted.
func (a *attachment) awaitApplied() bool { return a.window.await(a.grpc.Context(), a.over, 0) }

// attach proposes the first frame and blocks until the state machine has accepted or rejected it.
func (a *attachment) attach() error {
	first, err := a.grpc.Recv()
	if err != nil {
		return err
	}
	if first.GetAttach() == nil {
		return apierror.Invalid("stream", "the first frame is not an Attach", "start the stream with an Attach frame")
	}
	attach, err := protocol.ParseAttach(first.GetAttach())
	if err != nil {
		return err
	}
	if err := protocol.CheckMaxTTL("attach", attach.TTL, a.server.cfg.MaxTTL); err != nil { // the TTL is 0 for an existing session
		return err
	}
	ctx := a.grpc.Context()
	if attach.Session == 0 && attach.Replaces == 0 {
		if err := a.admission.AdmitSession(ctx, "attach"); err != nil {
			return err
		}
	}
	if attach.Session == 0 {
		attach.Metadata = protocol.WithPrincipal(attach.Metadata, admission.PrincipalOf(ctx))
		attach.Client = a.admission.SessionClient(ctx)
	}
	attach.Secret, attach.ReplacesSecret = admission.BindSecret(ctx, attach.Secret), admission.BindSecret(ctx, attach.ReplacesSecret)
	if err := a.register(attachKey{attach.Instance, attach.Epoch}); err != nil {
		return err
	}
	// An existing session may attach even under overload, because it must be able to release its
	// holds.
	urgency := raftstore.Ordinary
	if attach.Session != 0 || attach.Replaces != 0 {
		urgency = raftstore.Urgent
	}
	a.submit(attach, urgency, capacity.Reservation{}, func(index uint64, _ any) { a.recordOpening(attach, index) })
	select {
	case <-a.bound:
		return nil
	case <-a.over:
		return errStreamEnded
	case <-a.grpc.Context().Done():
		return context.Cause(a.grpc.Context())
	}
}

// register subscribes the stream to the result of its Attach command. When the leader's term ends, the
// hub closes only the streams that are already registered. To catch a term that ends during
// registration, register checks the term both before and after subscribing.
func (a *attachment) register(key attachKey) error {
	term := a.server.cfg.Leader.ServingTerm()
	if term == 0 {
		return apierror.NoLeader("attach", a.server.cfg.Leader.LeaderAddress())
	}
	if !a.server.hub.register(a.stream, key, term) {
		return apierror.Invalid("attach", "another Attach has the same instance and epoch", "raise the epoch")
	}
	if a.server.cfg.Leader.ServingTerm() != term {
		return apierror.NoLeader("attach", a.server.cfg.Leader.LeaderAddress())
	}
	return nil
}

// readFrame proposes one frame, and starts the unlogged reads in it.
func (a *attachment) readFrame() error {
	if !a.window.await(a.grpc.Context(), a.over, maxBytesInLog) {
		return errStreamEnded
	}
	request, err := a.grpc.Recv()
	if err != nil {
		return err // gRPC has already reported a malformed or oversized frame to the client
	}
	if request.GetRenew() != nil {
		return a.renew()
	}
	ops := request.GetOps()
	if ops == nil {
		return apierror.Invalid("stream", "a frame has no ops", "send ops after the first frame")
	}
	a.filter.register(ops.GetOps())
	parser := a.server.parsers.Get().(*protocol.FrameParser)
	defer a.server.parsers.Put(parser)
	frame, err := parser.Parse(a.session, a.key.epoch, ops)
	if err != nil {
		return err
	}
	reads := takeReads(frame)
	if reads != nil && len(frame.Ops) == 0 && len(frame.Acked) == 0 {
		frame = nil
	}
	for frame != nil {
		rest := frame.Split()
		a.submitFrame(frame)
		frame = rest
	}
	if reads != nil {
		a.startReads(reads)
	}
	return nil
}

// submitFrame proposes a frame. It first replaces each op that is forbidden or exceeds a limit with
// an op that the state machine rejects.
func (a *attachment) submitFrame(frame *machine.Frame) {
	allowed := a.admission.PermitOps(a.caller, frame, a.reasons.add)
	// RestrictFrame must run after PermitOps, which would otherwise report the substituted ops as
	// forbidden.
	protocol.RestrictFrame(frame, a.server.cfg.Replica.State().Version, a.reasons.add)
	protocol.RestrictSelects(frame, a.server.cfg.Log.Engine().Name())
	urgency := protocol.FrameUrgency(frame)
	var room capacity.Reservation
	for i := range frame.Ops {
		a.admission.LimitGrowth(&room, frame.Session, "", &frame.Ops[i])
	}
	a.server.cfg.Renewals.Flush()
	applied := func(uint64, any) {}
	if len(allowed) > 0 {
		applied = func(index uint64, _ any) {
			a.admission.RecordAllowed(a.caller, coordv1.SessionService_Attach_FullMethodName, allowed, "", index)
		}
	}
	a.submit(frame, urgency, room, applied)
}

// source identifies a command's sender to the log. It returns the session id, or the client's instance
// id if there is no session yet.
func (a *attachment) source(c machine.Command) raftstore.Source {
	attach, ok := c.(*machine.Attach)
	switch {
	case !ok:
		return raftstore.Source(a.session)
	case attach.Session != 0:
		return raftstore.Source(attach.Session)
	}
	return raftstore.Source(attach.Instance)
}

// recordOpening writes an audit entry if the Attach command opened a new session. Call it after the
// command has been applied.
func (a *attachment) recordOpening(attach *machine.Attach, index uint64) {
	if a.isBound() && attach.Session == 0 {
		a.admission.RecordOpening(a.caller, coordv1.SessionService_Attach_FullMethodName, a.session, index)
	}
}

// submit proposes a command. On success, it calls the callback with the log index and the result. On failure,
// it closes the stream. Either way, it releases the reservation.
//
// To save memory, the callback must not keep a reference to the command. Many commands can be queued
// at once, and the log needs only their encoded form.
func (a *attachment) submit(c machine.Command, u raftstore.Urgency, room capacity.Reservation, applied func(index uint64, result any)) {
	data := machine.AppendCommand(make([]byte, 0, protocol.CommandSize(c)), c)
	if err := a.admission.AdmitProposal(a.caller, "stream", len(data), u == raftstore.Urgent); err != nil {
		a.admission.ReleaseGrowth(room)
		a.cut(func() error { return err })
		return
	}
	a.window.used.Add(int64(len(data)))
	a.commands.proposed++
	a.server.cfg.Log.SubmitWeighted(data, machine.Weight(c), a.source(c), u, func(index uint64, result any, err error) {
		defer a.commands.end() // after a failure has cut the stream
		defer a.window.release(len(data))
		a.admission.ProposalEnded(a.caller, len(data))
		a.admission.ReleaseGrowth(room)
		if err != nil {
			a.proposalFailed(err)
			return
		}
		applied(index, result)
	}, replica.TraceContexts(c)...)
}

func (a *attachment) proposalFailed(err error) {
	a.cut(func() error {
		return apierror.StreamFailed(a.server.cfg.Leader.LeaderAddress(), a.server.cfg.Leader.Addresses(), err)
	})
}
