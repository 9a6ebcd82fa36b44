package pool

import (
	"context"
	"encoding/binary"
	"math"
	"net"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
)

// A streamPool spreads a link's long-lived streams over several connections, so that they never block other calls.
//
// Proxies allow only about 100 concurrent streams per connection, and gRPC queues any further call, even a lease
// renewal. Watches may therefore use only a quarter of the stream limit of the link's own connection, and session
// streams only half. Additional streams use overflow connections to the same address. An overflow connection closes
// when its last stream ends. A node's own limit is so high that direct connections never overflow.
type streamPool struct {
	limit streamLimit // of the link's own connection

	mu       sync.Mutex
	own      int64           // streams on the link's own connection
	overflow map[*Link]int64 // streams per overflow connection
	closed   bool
}

// NewStream implements [grpc.ClientConnInterface]. It chooses the stream's connection, and the stream counts
// against that connection until ctx is done.
func (l *Link) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	carrier, err := l.streams.reserve(l, method)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { l.streams.release(l, carrier) })
	stream, err := carrier.cc.NewStream(l.withCluster(ctx, method), desc, method, opts...)
	if carrier != l && status.Code(err) == codes.Unavailable { // returning Unavailable would end the route
		return nil, status.Errorf(codes.ResourceExhausted, "open another connection to %s: %v", l.addr, carrier.fault(err))
	}
	return stream, err
}

// reserve returns the link that carries the next stream: the pool's owner or an overflow connection.
func (p *streamPool) reserve(owner *Link, method string) (*Link, error) {
	limit := p.limit.get()
	share := limit / 2
	if method == coordv1.InspectService_Watch_FullMethodName {
		share = limit / 4
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.own < share || p.closed { // a closed owner rejects the stream
		p.own++
		return owner, nil
	}
	for l, streams := range p.overflow {
		if streams < min(limit, l.streams.limit.get()) {
			p.overflow[l]++
			return l, nil
		}
	}
	l, err := openLink(owner.cfg, owner.addr) // does not block
	if err == nil {
		p.overflow[l], l.activity.partial = 1, owner.activity.partial
	}
	return l, err
}

// hasRoomForPoll reports whether the stream limit is high enough for a long poll to run without blocking other calls.
func (p *streamPool) hasRoomForPoll() bool { return p.limit.get() > 2 }

// release undoes reserve.
func (p *streamPool) release(owner, carrier *Link) {
	p.mu.Lock()
	last := p.overflow[carrier] == 1
	switch {
	case carrier == owner:
		p.own--
	case last:
		delete(p.overflow, carrier)
	case !p.closed:
		p.overflow[carrier]--
	}
	p.mu.Unlock()
	if last {
		carrier.close()
	}
}

// close closes the overflow connections.
func (p *streamPool) close() {
	p.mu.Lock()
	overflow := p.overflow
	p.overflow, p.closed = nil, true
	p.mu.Unlock()
	for l := range overflow {
		l.close()
	}
}

// A streamLimit is the number of concurrent streams that the peer of a connection allows.
type streamLimit struct{ announced atomic.Uint32 }

func (s *streamLimit) get() int64 {
	if n := s.announced.Load(); n != 0 {
		return int64(n)
	}
	return math.MaxUint32
}

// parse reads the limit from the first bytes that the peer has sent, which must be a SETTINGS frame
// (RFC 9113, sections 3.4 and 6.5). It returns false if the frame is incomplete. gRPC closes the
// connection if the frame is invalid or too large.
func (s *streamLimit) parse(b []byte) bool {
	const headerSize, settingSize, maxConcurrentStreams = frameHeaderBytes, 6, 0x3
	if len(b) < headerSize {
		return false
	}
	end := headerSize + int(binary.BigEndian.Uint32(b)>>8) // a 24-bit length
	if len(b) < end {
		return false
	}
	for b = b[headerSize:end]; len(b) >= settingSize; b = b[settingSize:] {
		if binary.BigEndian.Uint16(b) == maxConcurrentStreams {
			s.announced.Store(binary.BigEndian.Uint32(b[2:]))
		}
	}
	return true
}

// limitCredentials observe the peer's stream limit, which gRPC does not expose. Transport credentials
// are the only hook that sees a connection's decrypted bytes.
type limitCredentials struct {
	credentials.TransportCredentials
	link *Link
}

func (c limitCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	// Use the current certificates, because a link can outlive them.
	conn, info, err := transportCredentials(c.link.cfg.currentTLS()).ClientHandshake(ctx, authority, raw)
	if err != nil {
		return nil, nil, err
	}
	return &limitConn{Conn: conn, link: c.link, partial: c.link.activity.partial}, info, nil
}

func (c limitCredentials) Clone() credentials.TransportCredentials {
	return limitCredentials{c.TransportCredentials.Clone(), c.link}
}

// A limitConn passes the first frame that it reads to a link's streamLimit. That frame completes the
// handshake, so it also counts as activity. A limitConn also counts the bytes that it transfers.
type limitConn struct {
	net.Conn
	link     *Link // nil after the first frame
	received []byte
	partial  *atomic.Int64 // see activity
}

func (c *limitConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.partial.Add(int64(n))
	return n, err
}

func (c *limitConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.partial.Add(int64(n))
	if c.link != nil {
		if c.received = append(c.received, b[:n]...); c.link.streams.limit.parse(c.received) {
			c.link.activity.touch()
			c.link, c.received = nil, nil
		}
	}
	return n, err
}
