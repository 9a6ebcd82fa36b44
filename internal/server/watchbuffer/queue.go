package watchbuffer

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/quota"
)

const (
	// SmallBytes is the size up to which a watch can always send a response.
	SmallBytes = 4 << 10

	// These constants limit the total size and the number of responses in one queue, including responses that are
	// shared with other queues.
	maxQueueBytes  = 1 << 20
	maxQueueLength = 1_024

	// WindowBytes is the size of Link.Window. It is at least as large as the largest response.
	WindowBytes = 4 << 20

	// windowTime is how long a response may occupy Link.Window. Without the limit, a few streams that a
	// follower has stopped reading would block all others.
	windowTime = time.Second
)

// A Link describes the transport of a watch.
type Link struct {
	// Abort makes a blocked write fail, and frees what the transport has buffered. It must not block.
	Abort func()

	// Window, if not nil, limits the large responses in transit on the connection. gRPC interleaves
	// them, so a follower would otherwise hold a partial copy of a value for each of its watches.
	Window *semaphore.Weighted
}

// A Queue holds the responses of one watch until they are written. It belongs to the watch's goroutine.
type Queue struct {
	pool    *Pool
	client  quota.Client
	link    Link
	written chan struct{} // receives a token when the transport has released a Message

	// Guarded by the pool's mutex.
	responses      []*response
	bytes          int           // total size of responses
	writingSince   time.Time     // zero unless responses[0] is being written
	lacks          int64         // room needed by a discarded response; while nonzero, later responses are discarded too
	firstDiscarded uint64        // revision of the first change in that response, or 0
	granted        chan struct{} // closed when awaitRoom may return
	reserved       int64         // bytes reserved by awaitRoom for the next response
}

// NewQueue returns the queue for one of a client's watches. Call Close when the watch ends.
func (p *Pool) NewQueue(client quota.Client, link Link) *Queue {
	q := &Queue{pool: p, client: client, link: link, written: make(chan struct{}, 1)}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queues[q] = struct{}{}
	return q
}

// Close releases the queue's memory. By then, the transport no longer holds any of the responses, because a
// write returns early only if the stream has been reset or its connection is closed.
func (q *Queue) Close() {
	p := q.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.release(q.responses...)
	p.use(-q.reserved)
	if delete(p.queues, q); len(p.queues) == 0 && p.timer != nil {
		p.timer.Stop()
		p.timer = nil
	}
	p.grant()
}

// Add queues a response. If it returns false, there is no room. The caller must then drop all references to
// the response, and produce it again after Flush.
func (q *Queue) Add(r *coordv1.WatchResponse) (bool, error) {
	encoding := proto.MarshalOptions{Deterministic: true, UseCachedSize: true}
	size, p := encoding.Size(r), q.pool
	if size <= SmallBytes {
		data, err := encoding.MarshalAppend(make([]byte, 0, size), r)
		return err == nil && q.addSmall(data), err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	var err error
	p.scratch, err = encoding.MarshalAppend(p.scratch[:0], r)
	return err == nil && q.add(p.scratch), err
}

// addSmall queues an encoded response of at most SmallBytes. It takes ownership of data.
func (q *Queue) addSmall(data []byte) bool {
	q.pool.mu.Lock()
	defer q.pool.mu.Unlock()
	return q.add(data)
}

// add queues an encoded response, and copies data unless it is small. The caller must hold the pool's mutex.
func (q *Queue) add(data []byte) bool {
	p, first, reserved := q.pool, len(q.responses) == 0, q.reserved > 0
	if reserved {
		p.use(-q.reserved)
		q.reserved = 0
		defer p.grant()
	}
	switch {
	case q.lacks > 0:
		return false
	case first && len(data) <= SmallBytes:
		q.responses = append(q.responses, &response{data: data})
	case first && (reserved || p.shared[keyOf(data)] != nil || len(p.turns) == 0 && !p.isFull()),
		!first && q.bytes < maxQueueBytes && len(q.responses) < maxQueueLength && !p.isHalfFull():
		q.responses = append(q.responses, p.retain(data))
	default:
		q.noteDiscarded(data)
		p.scheduleReclaim()
		return false
	}
	q.bytes += len(data)
	return true
}

// noteDiscarded records that a response did not fit. The caller must hold the pool's mutex.
func (q *Queue) noteDiscarded(data []byte) {
	q.lacks = int64(len(data))*5/4 + responseOverhead // allocations are rounded up
	q.firstDiscarded = firstChange(data)
}

// discardBacklog drops the responses behind the one that is being written. The caller must hold the pool's mutex.
func (q *Queue) discardBacklog() {
	if len(q.responses) > 1 {
		q.noteDiscarded(q.responses[1].data)
		q.pool.release(q.responses[1:]...)
		q.responses, q.bytes = slices.Clone(q.responses[:1]), len(q.responses[0].data)
	}
}

// share returns the cost of the response that is being written, divided by the number of watches that refer to
// it. The caller must hold the pool's mutex.
func (q *Queue) share() int64 {
	r := q.responses[0]
	return r.cost / max(r.refs, 1)
}

// Flush writes the queued responses to a stream whose server uses [Codec]. If Add has returned false, Flush
// then waits until there is room for another response.
func (q *Queue) Flush(ss grpc.ServerStream) error {
	for {
		r, overflowed := q.peek()
		switch {
		case r != nil:
			if err := q.write(ss, r); err != nil {
				return err
			}
		case overflowed:
			return q.awaitRoom(ss.Context())
		default:
			return nil
		}
	}
}

// peek returns the first response, or nil.
func (q *Queue) peek() (first *response, overflowed bool) {
	q.pool.mu.Lock()
	defer q.pool.mu.Unlock()
	if len(q.responses) > 0 {
		first = q.responses[0]
	}
	return first, q.lacks > 0
}

// write writes r, which must be the first response in the queue, and removes it.
func (q *Queue) write(ss grpc.ServerStream, r *response) error {
	ctx, p := ss.Context(), q.pool
	if window, size := q.link.Window, int64(min(len(r.data), WindowBytes)); window != nil && size > SmallBytes {
		if err := window.Acquire(ctx, size); err != nil {
			return status.FromContextError(err).Err()
		}
		release := sync.OnceFunc(func() { window.Release(size) })
		defer release()
		defer time.AfterFunc(windowTime, release).Stop()
	}
	p.mu.Lock()
	q.writingSince = time.Now()
	p.mu.Unlock()
	if err := ss.SendMsg(newMessage(q, r)); err != nil {
		return err
	}
	select {
	case <-q.written:
	case <-ctx.Done(): // gRPC does not release the buffers of a closed connection
		return status.FromContextError(ctx.Err()).Err()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	q.writingSince, q.responses[0] = time.Time{}, nil
	if q.responses, q.bytes = q.responses[1:], q.bytes-len(r.data); len(q.responses) == 0 {
		q.responses = nil
	}
	p.release(r)
	p.grant()
	return nil
}

// awaitRoom waits until the pool has reserved room for the next response. The queue must be empty.
func (q *Queue) awaitRoom(ctx context.Context) (err error) {
	p, granted := q.pool, make(chan struct{})
	p.mu.Lock()
	q.granted = granted
	p.enqueue(q)
	p.grant()
	p.mu.Unlock()
	select {
	case <-granted:
	case <-ctx.Done():
		err = status.FromContextError(ctx.Err()).Err()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if q.lacks = 0; q.reserved == 0 {
		p.dequeue(q)
	}
	return err
}
