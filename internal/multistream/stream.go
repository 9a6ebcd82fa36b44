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

// errWindow ends a stream whose other end does not heed the window. It could fill the memory otherwise.
var errWindow = status.Error(codes.ResourceExhausted, "the stream has too many unread messages; wait until they are read")

// A Stream is one of the streams of a [Link]. One goroutine may send while another one receives.
//
// With Send and Recv, each message wakes a goroutine of its stream. A busy stream does without that: its user
// calls ReceiveWith and SendWith, and the goroutines of the Link then do the work for all streams.
type Stream struct {
	link *Link
	id   uint32

	// Each of these channels has room for one token.
	readable, writable chan struct{}

	woken atomic.Bool // the stream is in the ready list of the Link

	// Guarded by the mu of the Link.
	inbox     [][]byte    // messages that were received and not read
	unread    int64       // bytes that were read, and that the other end does not know of yet
	held      int64       // bytes that were received, without those that the other end knows to be read
	credit    int64       // bytes that may still be sent
	finished  bool        // the other end sends nothing more
	err       error       // why the stream has ended; nil before
	receive   func() bool // of ReceiveWith, or nil
	receiving bool        // receive runs, or is about to; if not, and there is one, the inbox is empty
	send      func() bool // of SendWith, or nil
	sending   bool        // send runs
	starved   bool        // send has to be called when there is credit again
}

// deliver handles a part for the stream. It reports whether receive has to be called. The mu of the Link is held.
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

// end ends the stream with an error. What was received before can still be read. The mu of the Link is held.
func (s *Stream) end(err error) {
	if s.err == nil {
		s.err = err
	}
	signal(s.readable)
	signal(s.writable)
}

// Send queues a message. It waits while the other end has too much to read, or the Link has too much to send,
// until ctx ends. A function that SendWith calls does not wait, and sends at most one message.
//
// The message must not be empty, and not change any more.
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

// SendWith has the goroutine of [Link.Write] call send soon, and again after each Wake, when the other end can
// take more. send must not block; it may queue one message with Send. SendWith returns nil once send has returned
// false, or the error with which the stream has ended. send does not run any more then.
func (s *Stream) SendWith(send func() bool) error { return s.sendWhile(send, func() {}) }

// Serve is like SendWith, but calls read meanwhile, so that a stream needs only one goroutine. When send returns
// false, the reader sees the end of the stream.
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

// runSend calls the function of SendWith. The mu of the Link is held, but not meanwhile.
func (s *Stream) runSend() {
	send := s.send
	s.sending = true
	s.link.mu.Unlock()
	goesOn := send()
	s.link.mu.Lock()
	s.sending = false
	if !goesOn {
		s.send = nil
	}
	if !goesOn || s.err != nil {
		signal(s.writable)
	}
}

// Wake says that there may be something to send for the function of SendWith. It does not block.
func (s *Stream) Wake() {
	if s.woken.Load() {
		return
	}
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	s.wake()
}

// wake is Wake with the mu of the Link held.
func (s *Stream) wake() {
	if !s.woken.Swap(true) {
		s.link.ready = append(s.link.ready, s)
		signal(s.link.wake)
	}
}

// Recv returns the next message. It returns io.EOF when the other end has sent its last one, and the error
// with which the stream has ended.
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

// ReceiveWith has the goroutine that calls [Link.Deliver] call receive whenever there is a message for Recv.
// receive must not block. ReceiveWith returns nil once receive has returned false, or the error that Recv would
// return at the end of the stream. receive does not run any more then.
func (s *Stream) ReceiveWith(receive func() bool) error {
	mu := &s.link.mu
	mu.Lock()
	s.receive, s.receiving = receive, true
	mu.Unlock()
	s.receiveAll() // what has come before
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

// receiveAll calls receive until it has read all messages. The caller has set receiving.
func (s *Stream) receiveAll() {
	for goesOn := true; ; {
		s.link.mu.Lock()
		if !goesOn {
			s.receive = nil
		}
		receive := s.receive
		if s.receiving = goesOn && len(s.inbox) > 0; !s.receiving {
			if !goesOn || s.ended() != nil {
				signal(s.readable)
			}
			s.link.mu.Unlock()
			return
		}
		s.link.mu.Unlock()
		goesOn = receive()
	}
}

// ended returns why no further messages come, or nil if they may. The mu of the Link is held.
func (s *Stream) ended() error {
	if s.err == nil && s.finished {
		return io.EOF
	}
	return s.err
}

// read tells the other end from time to time how much was read. The mu of the Link is held.
func (s *Stream) read(n int64) {
	if s.unread += n; s.unread < windowBytes/4 || s.err != nil {
		return
	}
	s.link.push(&coordv1.StreamPart{Stream: s.id, ReadBytes: s.unread})
	s.held -= s.unread
	s.unread = 0
}

// Close ends the stream at both ends. The other end gets err, or a normal end if it is nil.
func (s *Stream) Close(err error) {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	s.close(err)
}

// close is Close with the mu of the Link held.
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

// errorBytes encodes the status of an error. It returns nil for nil.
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
