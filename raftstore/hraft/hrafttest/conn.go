package hrafttest

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

const (
	// pipeSize is the maximum number of bytes in flight in one direction.
	pipeSize = 1 << 20

	// keepAlive is how long a TCP connection in Go can be idle before a keepalive probe is sent.
	keepAlive = 15 * time.Second
)

// A conn is one end of a connection.
type conn struct {
	network       *Network
	local, remote string
	in, out       *pipe
	dialler       *conn // the end that dialled; the network uses it as the connection's key
}

var _ net.Conn = (*conn)(nil)

// Read implements [net.Conn].
func (c *conn) Read(p []byte) (int, error) { return c.in.read(p) }

// Write implements [net.Conn].
func (c *conn) Write(p []byte) (int, error) {
	written := 0
	for {
		n, again, err := c.out.tryWrite(p[written:], c.in.endHasArrived())
		written += n
		if again.changed == nil {
			return written, err
		}
		again.do()
	}
}

// Close implements [net.Conn]. Data that has already been written is still delivered.
func (c *conn) Close() error {
	c.network.mu.Lock()
	delete(c.network.conns, c.dialler)
	c.network.mu.Unlock()
	c.in.closeReader()
	c.out.closeWriter(io.EOF)
	return nil
}

func (c *conn) reset() {
	c.in.closeWriter(syscall.ECONNRESET)
	c.out.closeWriter(syscall.ECONNRESET)
}

// LocalAddr implements [net.Conn].
func (c *conn) LocalAddr() net.Addr { return addr(c.local) }

// RemoteAddr implements [net.Conn].
func (c *conn) RemoteAddr() net.Addr { return addr(c.remote) }

// SetDeadline implements [net.Conn].
func (c *conn) SetDeadline(t time.Time) error {
	c.in.reader.set(c.in, t)
	c.out.writer.set(c.out, t)
	return nil
}

// SetReadDeadline implements [net.Conn].
func (c *conn) SetReadDeadline(t time.Time) error { c.in.reader.set(c.in, t); return nil }

// SetWriteDeadline implements [net.Conn].
func (c *conn) SetWriteDeadline(t time.Time) error { c.out.writer.set(c.out, t); return nil }

// A pipe is one direction of a connection. During a partition neither end notices what the other end
// does.
type pipe struct {
	network  *Network
	from, to string

	mu             sync.Mutex
	buf            []byte    // data that has been written but not yet read
	delayed        []segment // the writes at the end of buf that are still in transit
	readerClosed   bool      // the reader has closed the connection
	writerClosed   error     // the error that the reader gets at the end of the data; nil until the writer closes the connection
	endArrives     time.Time // when the reader can observe writerClosed
	vanished       bool      // the writer has lost power, and the reader has not sent anything since
	reader, writer deadline
	changed        chan struct{} // closed when one of the fields above changes; nil if no goroutine is waiting
}

// A segment is a write that is still in transit.
type segment struct {
	size    int
	arrives time.Time
}

// A wait value holds the events after which a blocked read or write should be retried.
type wait struct {
	changed, linked <-chan struct{} // closed when the pipe's state or the network's partitions change, respectively
	until           time.Time       // when to retry at the latest; zero if there is no timeout
}

func (w wait) do() {
	var arrived <-chan time.Time
	if !w.until.IsZero() {
		arrived = time.After(time.Until(w.until))
	}
	select {
	case <-w.changed:
	case <-w.linked:
	case <-arrived:
	}
}

// A deadline holds the state of a read or write deadline. Operations fail once it has passed.
type deadline struct {
	timer  *time.Timer
	passed bool
}

// change wakes all goroutines that are waiting for the pipe. The caller must hold mu.
func (p *pipe) change() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// waitFor returns a [wait] whose do method blocks until the pipe's state changes, the linked channel is closed, or
// the given time is reached. The caller must hold mu.
func (p *pipe) waitFor(linked <-chan struct{}, until time.Time) wait {
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return wait{p.changed, linked, until}
}

func (d *deadline) stop() {
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
}

func (d *deadline) set(p *pipe, t time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	d.stop()
	if d.passed {
		d.passed = false
		p.change()
	}
	if t.IsZero() || p.readerClosed && d == &p.reader || p.writerClosed != nil && d == &p.writer {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(time.Until(t), func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if d.timer == timer { // ignore this timer if the deadline has been reset since it was started
			d.passed = true
			p.change()
		}
	})
	d.timer = timer
}

func (p *pipe) read(b []byte) (int, error) {
	for {
		n, again, err := p.tryRead(b)
		if again.changed == nil {
			return n, err
		}
		again.do()
	}
}

// tryRead reads without blocking. If there is nothing to read, it returns a [wait] that tells the caller when to
// retry. It holds mu from the partition check until the read. Otherwise, a partition could begin after the check, and
// the reader could receive data that was written during the partition.
func (p *pipe) tryRead(b []byte) (n int, again wait, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	up, linked := p.network.link(p.from, p.to)
	switch arrived := p.arrived(); {
	case p.readerClosed:
		return 0, wait{}, net.ErrClosed
	case p.reader.passed:
		return 0, wait{}, os.ErrDeadlineExceeded
	case len(b) == 0:
		return 0, wait{}, nil
	case !up:
		return 0, p.waitFor(linked, time.Time{}), nil
	case arrived > 0:
		n = copy(b, p.buf[:arrived])
		if p.buf = p.buf[n:]; len(p.buf) == 0 {
			p.buf = nil
		}
		p.change()
		return n, wait{}, nil
	case len(p.delayed) > 0:
		return 0, p.waitFor(nil, p.delayed[0].arrives), nil
	case p.writerClosed != nil && !time.Now().Before(p.endArrives):
		return 0, wait{}, p.writerClosed
	}
	return 0, p.waitFor(nil, p.endArrives), nil
}

// arrived returns how many bytes of buf have arrived. The caller must hold mu.
func (p *pipe) arrived() int {
	for len(p.delayed) > 0 && !time.Now().Before(p.delayed[0].arrives) {
		p.delayed = p.delayed[1:]
	}
	n := len(p.buf)
	for _, s := range p.delayed {
		n -= s.size
	}
	return n
}

// tryWrite writes without blocking. If it cannot write everything, it returns a [wait] that tells the caller when to
// retry. The informed argument is true if the writer could have learned by now that the reader has closed the
// connection.
func (p *pipe) tryWrite(b []byte, informed bool) (n int, again wait, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.writerClosed != nil && (informed || errors.Is(p.writerClosed, io.EOF)):
		return 0, wait{}, net.ErrClosed
	case p.writer.passed:
		return 0, wait{}, os.ErrDeadlineExceeded
	case p.readerClosed && informed:
		return 0, wait{}, syscall.EPIPE
	case p.readerClosed, p.writerClosed != nil:
		return len(b), wait{}, nil // the data is lost
	}
	n = min(len(b), pipeSize-len(p.buf))
	if n > 0 {
		p.buf = append(p.buf, b[:n]...)
		if d := p.network.latency(p.from, p.to); d > 0 || len(p.delayed) > 0 {
			p.delayed = append(p.delayed, segment{n, time.Now().Add(d)})
		}
		p.change()
	}
	if n == len(b) {
		return n, wait{}, nil
	}
	return n, p.waitFor(nil, time.Time{}), nil
}

func (p *pipe) closeReader() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.readerClosed {
		p.readerClosed, p.buf, p.delayed = true, nil, nil
		p.reader.stop()
		p.change()
	}
}

// closeWriter closes the write side of the pipe. If end is io.EOF, the reader still receives the data
// in transit. Otherwise, the connection is reset and that data is lost.
func (p *pipe) closeWriter(end error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.writerClosed != nil {
		return
	}
	p.writerClosed = end
	if d := p.network.latency(p.from, p.to); d > 0 {
		p.endArrives = time.Now().Add(d)
	}
	if !errors.Is(end, io.EOF) {
		p.buf, p.delayed = nil, nil
	}
	p.writer.stop()
	p.change()
}

// vanish closes the pipe for a writer that has lost power. The reader notices only when it next sends
// a packet, either data or a keepalive probe.
func (p *pipe) vanish() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.writerClosed == nil {
		p.writerClosed, p.endArrives, p.vanished = syscall.ECONNRESET, time.Now().Add(keepAlive), true
		p.buf, p.delayed = nil, nil
		p.writer.stop()
		p.change()
	}
}

// endHasArrived reports whether the reader could have learned by now that the writer has closed the connection. It is
// called when the reader sends data in the opposite direction, to decide whether that write fails. The write must not
// fail sooner than a read would. If it did, gRPC would retry its calls in a busy loop until the read failed too.
func (p *pipe) endHasArrived() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.readerClosed || p.writerClosed == nil {
		return p.readerClosed
	}
	if p.vanished {
		p.vanished, p.endArrives = false, time.Now()
		p.change()
	}
	up, _ := p.network.link(p.from, p.to)
	return up && p.arrived() == len(p.buf) && !time.Now().Before(p.endArrives)
}
