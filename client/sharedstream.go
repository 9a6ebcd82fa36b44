package client

import (
	"context"
	"errors"
	"fmt"
	"runtime"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/multistream"
	"coordd.dev/internal/rpc/pool"
)

// Sessions on a connection are multiplexed over one gRPC stream. This allows their messages to be
// batched, and one large message costs much less than many small ones. If the node is forwarding
// calls to the leader, each session uses its own stream instead.

// An opStream carries the ops and outcomes of a session.
type opStream interface {
	Send(request *coordv1.AttachRequest) error
	Recv() (*coordv1.AttachResponse, error)

	// receiveWith passes each response to the callback, which must not block. It returns the error
	// that ended the stream.
	receiveWith(receive func(*coordv1.AttachResponse)) error

	// sendWith invokes the send callback whenever s might have a frame ready. If the callback returns
	// true, it is invoked again immediately. sendWith returns when ctx is done or the stream ends.
	sendWith(ctx context.Context, s *session, send func() (more bool, err error))

	// monitor returns the monitor of the underlying gRPC stream.
	monitor() *streamMonitor
}

// A multiplexer is a gRPC stream that sessions share.
type multiplexer struct {
	*multistream.Link
	streamMonitor
}

// unlist makes sessions open another multiplexer from now on.
func (m *multiplexer) unlist() {
	m.conn.mu.Lock()
	defer m.conn.mu.Unlock()
	if m.conn.shared[m.route] == m {
		delete(m.conn.shared, m.route)
	}
}

// retire is like unlist, but also closes m when its last session leaves.
func (m *multiplexer) retire() {
	m.unlist()
	m.Finish()
}

// openStream opens a stream for one session. The cancel function must cancel ctx, which closes the stream.
func (c *conn) openStream(ctx context.Context, cancel func(error), r *pool.Route) (opStream, error) {
	if !r.Leads() {
		stream, err := coordv1.NewSessionServiceClient(r).Attach(ctx)
		return ownStream{stream, &streamMonitor{conn: c, route: r, abort: func() { cancel(errSilentStream) }}}, err
	}
	c.mu.Lock()
	if c.shared[r] == nil {
		c.shared[r] = c.startShared(r)
	}
	shared := c.shared[r]
	c.mu.Unlock()
	stream, err := shared.Open()
	if errors.Is(err, multistream.ErrClosed) { // it has just been retired
		return nil, errSilentStream
	} else if err != nil {
		return nil, err
	}
	s := sharedStream{ctx, stream, shared}
	context.AfterFunc(ctx, s.leave)
	return s, nil
}

func (c *conn) startShared(r *pool.Route) *multiplexer {
	ctx, cancel := context.WithCancel(r.Context())
	m := &multiplexer{Link: multistream.New(), streamMonitor: streamMonitor{conn: c, route: r}}
	m.abort = func() {
		m.retire()
		m.Close(errSilentStream)
		cancel()
	}
	c.wg.Go(func() { c.runShared(ctx, cancel, r, m) })
	return m
}

// runShared relays messages between the multiplexer and the node. It returns when one of them fails or
// the route ends.
func (c *conn) runShared(ctx context.Context, cancel func(), r *pool.Route, shared *multiplexer) {
	defer cancel()
	stream, err := coordv1.NewSessionServiceClient(r).AttachMany(ctx)
	if err == nil {
		c.wg.Go(func() {
			defer cancel()                                             // unblocks Recv
			_ = shared.Write(func(parts []*coordv1.StreamPart) error { // Recv reports the underlying error
				return stream.Send(&coordv1.AttachManyRequest{Parts: parts})
			})
		})
		for err == nil {
			var response *coordv1.AttachManyResponse
			if response, err = stream.Recv(); err == nil {
				shared.responses.Add(1)
				shared.Deliver(response.GetParts(), nil)
			}
		}
	}
	shared.unlist()
	shared.Close(err)
}

// An ownStream is a gRPC stream dedicated to one session.
type ownStream struct {
	grpc.BidiStreamingClient[coordv1.AttachRequest, coordv1.AttachResponse]
	health *streamMonitor
}

func (o ownStream) monitor() *streamMonitor { return o.health }

func (o ownStream) receiveWith(receive func(*coordv1.AttachResponse)) error {
	for {
		response, err := o.Recv()
		if err != nil {
			return err
		}
		o.health.responses.Add(1)
		receive(response)
	}
}

func (o ownStream) sendWith(ctx context.Context, s *session, send func() (bool, error)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.mayHaveFrame:
		}
		// One response can wake many goroutines. Yield to them so that their next calls are batched
		// into one frame. That is much cheaper than sending a frame per call.
		runtime.Gosched()
		for more := true; more; {
			var err error
			if more, err = send(); err != nil {
				return // receiveWith returns the reason
			}
		}
	}
}

// A sharedStream is one session's view of a multiplexed stream. Sending and receiving happen on the
// multiplexer's goroutines, which avoids waking a per-session goroutine for every frame.
type sharedStream struct {
	ctx    context.Context //nolint:containedctx // as in gRPC's streams
	stream *multistream.Stream
	shared *multiplexer
}

func (s sharedStream) monitor() *streamMonitor { return &s.shared.streamMonitor }

// leave closes the stream with the same error that gRPC uses for a cancelled context.
func (s sharedStream) leave() { s.stream.Close(status.FromContextError(context.Canceled).Err()) }

func (s sharedStream) Send(request *coordv1.AttachRequest) error {
	message, err := request.MarshalVT()
	if err != nil {
		return fmt.Errorf("encode a frame: %w", err)
	}
	return s.stream.Send(s.ctx, message)
}

func (s sharedStream) Recv() (*coordv1.AttachResponse, error) {
	message, err := s.stream.Recv(s.ctx)
	if err != nil {
		return nil, err
	}
	response := new(coordv1.AttachResponse)
	if err := response.UnmarshalVT(message); err != nil {
		return nil, fmt.Errorf("decode a response: %w", err)
	}
	return response, nil
}

func (s sharedStream) receiveWith(receive func(*coordv1.AttachResponse)) error {
	var invalid error
	err := s.stream.ReceiveWith(func() bool {
		var response *coordv1.AttachResponse
		if response, invalid = s.Recv(); invalid == nil {
			receive(response)
		}
		return invalid == nil
	})
	if invalid != nil {
		return invalid
	}
	return err
}

func (s sharedStream) sendWith(ctx context.Context, of *session, send func() (bool, error)) {
	defer context.AfterFunc(ctx, s.leave)()
	of.shared.Store(s.stream)
	defer of.shared.Store(nil)
	_ = s.stream.SendWith(func() bool { // receiveWith reports the underlying error
		more, err := send()
		if more {
			s.stream.Wake()
		}
		return err == nil
	})
}
