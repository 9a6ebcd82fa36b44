package redis

import (
	"bytes"
	"errors"
	"io"
	"sync"
)

// readSize is the maximum number of bytes in one read from a connection.
const readSize = 4 << 10

var errInputClosed = errors.New("the port has stopped reading commands")

// An input is a bounded queue of the bytes that a client has sent. One goroutine fills it, and another reads it.
//
// While the queue is full, a disconnect cannot be detected. A lock that is acquired during that time is treated
// as if its reply had been lost in transit: it is held until its TTL expires (rule R6).
type input struct {
	beforeWait func() // called by Read before it waits for the client

	mu      sync.Mutex
	changed sync.Cond
	queue   bytes.Buffer
	limit   int   // fill waits while the queue has this many bytes
	err     error // why no more bytes will come
}

func newInput(limit int, beforeWait func()) *input {
	in := &input{limit: limit, beforeWait: beforeWait}
	in.changed.L = &in.mu
	return in
}

// fill copies from r into the queue until a read fails, and returns that error, which may be io.EOF. After
// close is called, it discards what it reads.
func (in *input) fill(r io.Reader) error {
	buf := make([]byte, readSize)
	for {
		n, err := r.Read(buf)
		in.mu.Lock()
		if in.err == nil {
			in.queue.Write(buf[:n])
			in.err = err
			in.changed.Broadcast()
		}
		for in.err == nil && in.queue.Len() >= in.limit {
			in.changed.Wait()
		}
		in.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// Read implements io.Reader. It returns all queued bytes before an error.
func (in *input) Read(p []byte) (int, error) {
	if in.buffered() == 0 {
		in.beforeWait()
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	for in.queue.Len() == 0 {
		if in.err != nil {
			return 0, in.err
		}
		in.changed.Wait()
	}
	in.changed.Broadcast()
	return in.queue.Read(p)
}

func (in *input) buffered() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.queue.Len()
}

func (in *input) setLimit(limit int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.limit = limit
	in.changed.Broadcast()
}

// close makes Read fail instead of waiting for more bytes.
func (in *input) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.err == nil {
		in.err = errInputClosed
	}
	in.changed.Broadcast()
}
