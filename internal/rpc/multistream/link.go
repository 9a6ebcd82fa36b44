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
	// windowBytes is how many bytes of messages a stream may send before the other end reads them. The last
	// message sent may exceed the window.
	windowBytes = 1 << 20

	// batchBytes is the maximum size of a batch of parts. A part that exceeds this size is sent in its own batch, so
	// that gRPC's message size limits need no extra room for the parts of other streams.
	batchBytes = 256 << 10

	// maxQueueBytes limits the bytes that all streams together may queue. When it is reached, senders wait
	// until half of the queue has been sent. Without this limit, a client that opens many streams and does not
	// read them could exhaust a server's memory.
	maxQueueBytes = 4 << 20

	// partBytes is an upper bound on the overhead of wrapping a message in a part.
	partBytes = 16
)

// ErrClosed is the error of a stream whose Link was closed without a reason.
var ErrClosed = errors.New("connection closed")

// A Link is one end of the underlying stream. Its owner must run Write, and a single loop that passes received
// parts to Deliver.
type Link struct {
	wake chan struct{} // signalled when there may be something to send

	mu        sync.Mutex
	queue     []*coordv1.StreamPart // in sending order
	queued    int                   // bytes in queue
	ready     []*Stream             // streams whose SendWith callback may have something to send
	full      bool                  // senders must wait until the queue has drained by half
	streams   map[uint32]*Stream
	last      uint32 // id of the most recently opened stream
	finishing bool   // Finish was called
	err       error  // not nil after Close
	closed    chan struct{}
}

// New returns a Link without streams.
func New() *Link {
	return &Link{wake: make(chan struct{}, 1), streams: make(map[uint32]*Stream), closed: make(chan struct{})}
}

// Write sends the parts that the streams have queued, until Close is called or send fails. After Close, it
// flushes the rest of the queue. It returns the error from send, if any.
func (l *Link) Write(send func([]*coordv1.StreamPart) error) error {
	for open := true; open; {
		select {
		case <-l.wake:
		case <-l.closed:
			open = false
		}
		// Many streams often have something to send at the same time, such as the results of one log entry.
		// Yield to the goroutines that produce those messages, so that they end up in one batch.
		runtime.Gosched()
		for parts := l.nextBatch(); len(parts) > 0; parts = l.nextBatch() {
			if err := send(parts); err != nil {
				return err
			}
		}
	}
	return nil
}

// nextBatch runs the SendWith callbacks of ready streams until a batch is full or no ready stream is left. It then
// returns the batch.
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
		s.woken.Store(false) // clear the flag before the callback checks for work, so that no wakeup is lost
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

// takeBatch removes as many parts from the queue as fit in one batch. The caller must hold l.mu.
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

// push queues a part. The caller must hold l.mu.
func (l *Link) push(p *coordv1.StreamPart) {
	l.queue = append(l.queue, p)
	l.queued += sizeOf(p)
	l.full = l.full || l.queued >= maxQueueBytes
	signal(l.wake)
}

// Deliver passes received parts to their streams. If a part opens a new stream, Deliver calls accept with that
// stream, but never after Close has returned. accept must not block or use the Link. It is nil on the side that
// opens streams. Parts for streams that have ended are ignored.
func (l *Link) Deliver(parts []*coordv1.StreamPart, accept func(*Stream)) {
	for _, s := range l.route(parts, accept) {
		s.receiveAll()
	}
}

// route is the part of Deliver that holds l.mu. It returns the streams whose ReceiveWith callback must be called.
func (l *Link) route(parts []*coordv1.StreamPart, accept func(*Stream)) []*Stream {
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

// Open opens a stream. It notifies the other end immediately, so that streams are accepted there in the order
// of their ids.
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

// Close ends all streams with err, or with ErrClosed if err is nil. Later calls have no effect.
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
	close(l.closed)
	for id, s := range l.streams {
		s.end(l.err)
		delete(l.streams, id)
	}
}

func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

func sizeOf(p *coordv1.StreamPart) int { return partBytes + len(p.GetMessage()) + len(p.GetError()) }
