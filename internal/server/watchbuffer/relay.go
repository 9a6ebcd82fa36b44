package watchbuffer

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	coordv1 "coordd.dev/api/coord/v1"
)

var errOverflow = errors.New("a response was discarded")

// Throttle wraps the connection that carries relayed watches, so that reading pauses while the pool's
// mutex is held. Otherwise, gRPC would fill every stream's window while the watches wait for the mutex.
func (p *Pool) Throttle(conn net.Conn) net.Conn { return throttledConn{conn, p} }

type throttledConn struct {
	net.Conn
	pool *Pool
}

// Read implements net.Conn.
func (c throttledConn) Read(b []byte) (int, error) {
	c.pool.mu.Lock()
	c.pool.mu.Unlock() //nolint:staticcheck,gocritic // only the wait matters
	return c.Conn.Read(b)
}

// Relay forwards a watch to the leader, and writes the responses to ss until either side fails. Whenever
// it has to discard a response, it updates req and resumes the watch from that response.
func (q *Queue) Relay(ctx context.Context, ss grpc.ServerStream, leader grpc.ClientConnInterface, req *coordv1.WatchRequest) error {
	for {
		switch err := q.relayStream(ctx, ss, leader, req); {
		case errors.Is(err, io.EOF):
			return nil
		case !errors.Is(err, errOverflow):
			return err
		}
		if err := q.awaitRoom(ctx); err != nil {
			return err
		}
	}
}

func (q *Queue) relayStream(ctx context.Context, ss grpc.ServerStream, leader grpc.ClientConnInterface, req *coordv1.WatchRequest) error {
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	up, err := coordv1.NewInspectServiceClient(leader).Watch(ctx, req, grpc.ForceCodecV2(Codec()))
	if err != nil {
		return err
	}
	var readErr error
	added := make(chan struct{}, 1) // closed after readErr is set
	reading.Go(func() {
		readErr = q.read(up, added)
		cancel()
		close(added)
	})
	for open := true; ; {
		r, overflowed := q.peek()
		switch {
		case r != nil:
			if err := q.write(ss, r); err != nil {
				return err
			}
			req.After = new(varintField(r.data, revisionField))
		case overflowed:
			if after, ok := q.resumePoint(); ok {
				req.After = &after
			}
			return errOverflow
		case !open:
			return readErr
		default:
			_, open = <-added
		}
	}
}

// read queues the leader's responses, and stops when the queue overflows and discards one. To keep up with the
// connection, read does not decode the responses.
func (q *Queue) read(up grpc.ClientStream, added chan<- struct{}) error {
	ok := true
	receive := receiver(func(data mem.BufferSlice) { ok = q.addEncoded(data) })
	for {
		if err := up.RecvMsg(receive); err != nil {
			return err
		}
		if !ok {
			return errOverflow
		}
		select {
		case added <- struct{}{}:
		default:
		}
	}
}

func (q *Queue) addEncoded(data mem.BufferSlice) bool {
	size, p := data.Len(), q.pool
	if size <= SmallBytes {
		return q.addSmall(data.Materialize())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.scratch = slices.Grow(p.scratch[:0], size)[:size]
	data.CopyTo(p.scratch)
	return q.add(p.scratch)
}

// resumePoint returns the revision just before the first discarded change. Resuming after the last
// written response would be less reliable: that response can be seconds older, and a busy leader's
// journal might not reach back that far.
func (q *Queue) resumePoint() (after uint64, ok bool) {
	q.pool.mu.Lock()
	defer q.pool.mu.Unlock()
	return q.firstDiscarded - 1, q.firstDiscarded > 0
}

// These are field numbers of WatchResponse and ObjectChange.
const (
	changesField        = 1
	revisionField       = 4
	changeRevisionField = 1
)

// firstChange returns the revision of the first change in an encoded WatchResponse, or 0.
func firstChange(response []byte) uint64 {
	change, _ := protowire.ConsumeBytes(field(response, changesField))
	return varintField(change, changeRevisionField)
}

func varintField(message []byte, number protowire.Number) uint64 {
	value, _ := protowire.ConsumeVarint(field(message, number))
	return value
}

// field returns the encoded value of the first field with the given number, or nil.
func field(message []byte, number protowire.Number) []byte {
	for {
		found, _, n := protowire.ConsumeField(message)
		switch {
		case n < 0: // end of the message
			return nil
		case found == number:
			return message[protowire.SizeTag(number):n]
		}
		message = message[n:]
	}
}
