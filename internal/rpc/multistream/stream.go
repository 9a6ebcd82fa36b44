package multistream

import (
	"context"
	"io"
	"sync/atomic"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
)

// errWindow ends a stream whose peer ignores the flow-control window. Such a peer could otherwise exhaust memory.
var errWindow = status.Error(codes.ResourceExhausted, "the stream has too many unread messages; wait until they are read")

// A Stream is one of the streams of a [Link]. One goroutine may send while another one receives.
//
// With Send and Recv, every message wakes one of the stream's goroutines. A busy stream can avoid this cost by
// registering callbacks with ReceiveWith and SendWith. The Link's goroutines then do the work for all streams.
type Stream struct {
	link *Link
	id   uint32

	// Each of these channels buffers one signal.
	readable, writable chan struct{}

	woken atomic.Bool // the stream is in link.ready

	// The following fields are guarded by link.mu.
	inbox    [][]byte    // messages that have been received but not read
	consumed int64       // bytes that have been read but not yet acknowledged to the other end
	held     int64       // bytes that have been received but not yet acknowledged
	credit   int64       // bytes that may still be sent
	finished bool        // the other end has finished sending
	err      error       // why the stream ended; nil while it is open
	receive  func() bool // the ReceiveWith callback, or nil
	// The receiving flag is set while the receive callback is running or about to run. If there is a callback and
	// the flag is not set, the inbox is empty.
	receiving bool
	send      func() bool // the SendWith callback, or nil
	sending   bool        // the send callback is running
	starved   bool        // the send callback must be called when credit is available again
}

// deliver handles a part for the stream, and reports whether the ReceiveWith callback must be called. The caller must
// hold s.link.mu.
func (s *Stream) deliver(p *coordv1.StreamPart) (receives bool) {
	if m := p.GetMessage(); len(m) > 0 && s.err == nil {
		if s.held >= windowBytes {
			s.close(errWindow)
			return false
		}
		s.held += int64(len(m))
		s.inbox = append(s.inbox, m)
		if receives = s.receive != nil && !s.receiving; receives {
			s.receiving = true
		} else if s.receive == nil {
			signal(s.readable)
		}
	}
	if n := p.GetReadBytes(); n > 0 {
		if s.credit += n; s.send == nil {
			signal(s.writable)
		} else if s.starved && s.credit > 0 {
			s.starved = false
			s.wake()
		}
	}
	switch {
	case len(p.GetError()) > 0:
		s.end(errorFrom(p.GetError()))
	case p.GetEnd():
		s.finished = true
		signal(s.readable)
	}
	return receives
}

// end ends the stream with an error. Messages that were already received can still be read. The caller must
// hold s.link.mu.
func (s *Stream) end(err error) {
	if s.err == nil {
		s.err = err
	}
	signal(s.readable)
	signal(s.writable)
}

// Send queues a message. It blocks while the stream's window is exhausted or the Link's queue is full, until ctx is
// done. When called from a SendWith callback, it never blocks, but the callback may send at most one message.
//
// The message must not be empty, and must not be modified afterwards.
func (s *Stream) Send(ctx context.Context, message []byte) error {
	for {
		s.link.mu.Lock()
		err, sends := s.err, s.err == nil && (s.sending || s.credit > 0 && !s.link.full)
		if sends {
			s.credit -= int64(len(message))
			s.link.push(&coordv1.StreamPart{Stream: s.id, Message: message})
		}
		s.link.mu.Unlock()
		if err != nil || sends {
			return err
		}
		select {
		case <-s.writable:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// SendWith registers send as a callback. The goroutine that runs [Link.Write] calls it once initially and again
// after each Wake, as soon as the window has room. send must not block, and may queue one message with Send.
// SendWith blocks until send returns false, and then returns nil. If the stream ends first, SendWith returns
// the stream's error. send is not called after SendWith returns.
func (s *Stream) SendWith(send func() bool) error { return s.sendWhile(send, func() {}) }

// Serve is like SendWith, but also calls read while it waits, so that a stream needs only one goroutine. When
// send returns false, read sees the end of the stream.
func (s *Stream) Serve(send func() bool, read func()) error {
	return s.sendWhile(func() bool {
		if send() {
			return true
		}
		s.link.mu.Lock()
		defer s.link.mu.Unlock()
		s.finished = true
		signal(s.readable)
		return false
	}, read)
}

func (s *Stream) sendWhile(send func() bool, meanwhile func()) error {
	mu := &s.link.mu
	mu.Lock()
	s.send = send
	mu.Unlock()
	s.Wake()
	meanwhile()
	for {
		mu.Lock()
		stopped, err := s.send == nil, s.err
		done := !s.sending && (stopped || err != nil)
		if done {
			s.send = nil
		}
		mu.Unlock()
		switch {
		case done && stopped:
			return nil
		case done:
			return err
		}
		<-s.writable
	}
}

// runSend calls the SendWith callback. The caller must hold s.link.mu, which is released during the call.
func (s *Stream) runSend() {
	send := s.send
	s.sending = true
	s.link.mu.Unlock()
	more := send()
	s.link.mu.Lock()
	s.sending = false
	if !more {
		s.send = nil
	}
	if !more || s.err != nil {
		signal(s.writable)
	}
}

// Wake signals that the SendWith callback may have something to send. It does not block.
func (s *Stream) Wake() {
	if s.woken.Load() {
		return
	}
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	s.wake()
}

// wake is like Wake, but the caller must hold s.link.mu.
func (s *Stream) wake() {
	if !s.woken.Swap(true) {
		s.link.ready = append(s.link.ready, s)
		signal(s.link.wake)
	}
}

// Recv returns the next message. After the last message, it returns io.EOF if the other end finished normally,
// and otherwise the error that ended the stream.
func (s *Stream) Recv(ctx context.Context) ([]byte, error) {
	for {
		s.link.mu.Lock()
		if len(s.inbox) > 0 {
			message := s.inbox[0]
			s.inbox[0] = nil
			if len(s.inbox) > 1 {
				s.inbox = s.inbox[1:]
			} else {
				s.inbox = s.inbox[:0] // to reuse the memory
			}
			s.read(int64(len(message)))
			s.link.mu.Unlock()
			return message, nil
		}
		err := s.ended()
		s.link.mu.Unlock()
		if err != nil {
			return nil, err
		}
		select {
		case <-s.readable:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// ReceiveWith registers receive as a callback. The goroutine that runs [Link.Deliver] calls it whenever a
// message is available to Recv. receive must not block. ReceiveWith blocks until receive returns false, and
// then returns nil. If the stream ends first, ReceiveWith returns the same error as Recv would. receive is not
// called after ReceiveWith returns.
func (s *Stream) ReceiveWith(receive func() bool) error {
	mu := &s.link.mu
	mu.Lock()
	s.receive, s.receiving = receive, true
	mu.Unlock()
	s.receiveAll() // handle the messages that have already arrived
	for {
		mu.Lock()
		stopped, err := s.receive == nil, s.ended()
		done := !s.receiving && (stopped || err != nil)
		if done {
			s.receive = nil
		}
		mu.Unlock()
		switch {
		case done && stopped:
			return nil
		case done:
			return err
		}
		<-s.readable
	}
}

// receiveAll calls the ReceiveWith callback until the callback has read all messages. The caller must have set
// s.receiving.
func (s *Stream) receiveAll() {
	for more := true; ; {
		s.link.mu.Lock()
		if !more {
			s.receive = nil
		}
		receive := s.receive
		if s.receiving = more && len(s.inbox) > 0; !s.receiving {
			if !more || s.ended() != nil {
				signal(s.readable)
			}
			s.link.mu.Unlock()
			return
		}
		s.link.mu.Unlock()
		more = receive()
	}
}

// ended returns the reason why no more messages will arrive, or nil if more may arrive. The caller must hold
// s.link.mu.
func (s *Stream) ended() error {
	if s.err == nil && s.finished {
		return io.EOF
	}
	return s.err
}

// read records that n bytes were read, and periodically acknowledges them to the other end. The caller must
// hold s.link.mu.
func (s *Stream) read(n int64) {
	if s.consumed += n; s.consumed < windowBytes/4 || s.err != nil {
		return
	}
	s.link.push(&coordv1.StreamPart{Stream: s.id, ReadBytes: s.consumed})
	s.held -= s.consumed
	s.consumed = 0
}

// Close closes the stream at both ends. The other end receives err, or io.EOF if err is nil.
func (s *Stream) Close(err error) {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	s.close(err)
}

// close is like Close, but the caller must hold s.link.mu.
func (s *Stream) close(err error) {
	l := s.link
	if l.streams[s.id] != s {
		return
	}
	delete(l.streams, s.id)
	if s.err == nil {
		l.push(&coordv1.StreamPart{Stream: s.id, End: true, Error: errorBytes(err)})
	}
	s.end(io.EOF)
	l.closeIfFinished()
}

// errorBytes encodes an error as a gRPC status. It returns nil if err is nil.
func errorBytes(err error) []byte {
	if err == nil {
		return nil
	}
	b, merr := proto.Marshal(status.Convert(err).Proto())
	if merr != nil || len(b) == 0 {
		b, _ = proto.Marshal(status.New(codes.Internal, "cannot encode the stream's error").Proto())
	}
	return b
}

func errorFrom(b []byte) error {
	p := new(spb.Status)
	if err := proto.Unmarshal(b, p); err != nil {
		return status.Error(codes.Internal, "cannot decode the stream's error")
	}
	return status.ErrorProto(p)
}
