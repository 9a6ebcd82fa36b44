// Package multistream multiplexes many logical streams over a single gRPC stream. It also batches
// messages that are sent at about the same time. Without batching, a client with hundreds of sessions
// makes the leader spend half its time in gRPC.
//
// Both ends of a connection use the same types. A [Link] is the underlying stream, and a [Stream] is
// one of its substreams. As in HTTP/2, each substream has its own flow-control window, so a slow
// reader blocks only its own sender.
package multistream

import (
	"errors"
	"runtime"
	"slices"
	"sync"

	coordv1 "coordd.dev/api/coord/v1"
)

const (
	// windowBytes is how many bytes of messages a stream may send that the other end has not read. One
	// message may exceed it.
	windowBytes = 1 << 20

	// batchBytes is the size at which a message gets no more parts. A single part may be larger, and then is
	// the only one, so that the limits for messages need no allowance for other streams.
	batchBytes = 256 << 10

	// maxQueueBytes is how many bytes of messages all streams together may queue. Then they wait until the
	// connection has taken half of them. Without this limit, a client with many streams that does not read could
	// fill the memory of a server.
	maxQueueBytes = 4 << 20

	// partBytes is at least what surrounds a message in a part.
	partBytes = 16
)

// ErrClosed is the error of a stream whose Link was closed without a reason.
var ErrClosed = errors.New("connection closed")

// A Link is one end of the stream that carries the others. The user of a Link runs Write and one loop that
// calls Deliver with what it receives.
type Link struct {
	wake chan struct{} // has a token if there may be something to send

	mu        sync.Mutex
	queue     []*coordv1.StreamPart // in the order in which they are sent
	queued    int                   // bytes in queue
	ready     []*Stream             // whose function of SendWith may have something to send
	full      bool                  // the streams wait until queued has fallen
	streams   map[uint32]*Stream
	last      uint32 // id of the last stream that Open has made
	finishing bool   // Finish was called
	err       error  // not nil after Close
	over      chan struct{}
}

// New returns a Link without streams.
func New() *Link {
	return &Link{wake: make(chan struct{}, 1), streams: make(map[uint32]*Stream), over: make(chan struct{})}
}

// Write sends what the streams have queued, until Close is called or send fails. After Close it sends the
// rest of the queue. It returns the error of send.
func (l *Link) Write(send func([]*coordv1.StreamPart) error) error {
	for open := true; open; {
		select {
		case <-l.wake:
		case <-l.over:
			open = false
		}
		// Many streams often have something to send at the same time, such as the answers of one log entry. Let the
		// goroutines that bring it run first, so that it shares a message.
		runtime.Gosched()
		for parts := l.nextBatch(); len(parts) > 0; parts = l.nextBatch() {
			if err := send(parts); err != nil {
				return err
			}
		}
	}
	return nil
}

// nextBatch has ready streams queue what they have to send until that fills a message, and returns its parts.
func (l *Link) nextBatch() []*coordv1.StreamPart {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.ready) > 0 && l.queued < batchBytes {
		s := l.ready[0]
		if l.ready[0] = nil; len(l.ready) > 1 {
			l.ready = l.ready[1:]
		} else {
			l.ready = l.ready[:0]
		}
		s.woken.Store(false) // before send looks for something to send
		switch {
		case s.send == nil || s.err != nil:
		case s.credit <= 0:
			s.starved = true
		default:
			s.runSend()
		}
	}
	return l.takeBatch()
}

// takeBatch removes as many parts from the queue as one message may have. mu is held.
func (l *Link) takeBatch() []*coordv1.StreamPart {
	n, size := 0, 0
	for n < len(l.queue) && (n == 0 || size+sizeOf(l.queue[n]) <= batchBytes) {
		size += sizeOf(l.queue[n])
		n++
	}
	if n == 0 {
		return nil
	}
	if l.queued -= size; l.full && l.queued <= maxQueueBytes/2 {
		l.full = false
		for _, s := range l.streams {
			signal(s.writable)
		}
	}
	parts := slices.Clone(l.queue[:n])
	if n == len(l.queue) {
		clear(l.queue)
		l.queue = l.queue[:0]
	} else {
		l.queue = l.queue[n:]
	}
	return parts
}

// push queues a part. mu is held.
func (l *Link) push(p *coordv1.StreamPart) {
	l.queue = append(l.queue, p)
	l.queued += sizeOf(p)
	l.full = l.full || l.queued >= maxQueueBytes
	signal(l.wake)
}

// Deliver passes received parts to their streams. If a part begins a stream, Deliver calls accept with it, but
// not after Close has returned. accept must not block or use the Link, and is nil at the end that opens the
// streams. Parts of streams that have ended are ignored.
func (l *Link) Deliver(parts []*coordv1.StreamPart, accept func(*Stream)) {
	for _, s := range l.sort(parts, accept) {
		s.receiveAll()
	}
}

// sort is the part of Deliver that needs mu. It returns the streams whose function of ReceiveWith has to be called.
func (l *Link) sort(parts []*coordv1.StreamPart, accept func(*Stream)) []*Stream {
	receivers := make([]*Stream, 0, len(parts))
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range parts {
		s := l.streams[p.GetStream()]
		if s == nil && accept != nil && p.GetStream() > l.last && l.err == nil {
			l.last = p.GetStream()
			s = l.add(l.last)
			accept(s)
		}
		if s != nil && s.deliver(p) {
			receivers = append(receivers, s)
		}
	}
	return receivers
}

// Open opens a stream. It tells the other end at once, so that the streams begin there in the order of their
// numbers.
func (l *Link) Open() (*Stream, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return nil, l.err
	}
	l.last++
	l.push(&coordv1.StreamPart{Stream: l.last})
	return l.add(l.last), nil
}

func (l *Link) add(id uint32) *Stream {
	s := &Stream{
		link: l, id: id, credit: windowBytes,
		readable: make(chan struct{}, 1), writable: make(chan struct{}, 1),
	}
	l.streams[id] = s
	return s
}

// Close ends all streams with err, or with ErrClosed if err is nil. Only the first call counts.
func (l *Link) Close(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.close(err)
}

// Finish closes the Link as soon as it has no streams.
func (l *Link) Finish() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.finishing = true
	l.closeIfFinished()
}

func (l *Link) closeIfFinished() {
	if l.finishing && len(l.streams) == 0 {
		l.close(nil)
	}
}

func (l *Link) close(err error) {
	if l.err != nil {
		return
	}
	if l.err = err; err == nil {
		l.err = ErrClosed
	}
	close(l.over)
	for id, s := range l.streams {
		s.end(l.err)
		delete(l.streams, id)
	}
}

// NumStreams returns the number of streams that have not ended.
func (l *Link) NumStreams() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.streams)
}

func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

func sizeOf(p *coordv1.StreamPart) int { return partBytes + len(p.GetMessage()) + len(p.GetError()) }
