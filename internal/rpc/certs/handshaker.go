package certs

import (
	"container/list"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"sync"
	"time"
)

// handshakeTimeout limits the duration of a handshake, excluding the time that it spends in the queue. The limit is
// generous because a client that times out under overload reconnects, which adds to the load.
const handshakeTimeout = 30 * time.Second

// A Handshaker performs the server side of TLS handshakes on a limited number of CPUs. Go's scheduler has no
// priorities, so thousands of runnable handshakes would delay Raft's heartbeats by seconds.
//
// A handshake holds a slot only while it computes, so slow and idle clients occupy none:
//
//	read ClientHello │ queue │ key exchange, signature │ write, read │ queue │ verify the client
//	                         └───────── slot ──────────┘                     └───── slot ──────┘
//
// Handshakes in progress take precedence. New ones are taken alternately from both ends of their queue. Under
// overload, FIFO order alone would serve only clients that are about to time out, and LIFO order would starve some.
type Handshaker struct {
	mu             sync.Mutex
	free           int       // number of free slots; 0 unless both queues are empty
	started, fresh list.List // queues of chan struct{}; closing a channel grants a slot
	newestNext     bool
}

// NewHandshaker returns a Handshaker that lets at most the given number of handshakes use the CPU at a time.
func NewHandshaker(slots int) *Handshaker { return &Handshaker{free: slots} }

// Handshake secures a new connection. It also returns the ALPN protocols that the client offered. It replaces the
// connection's deadlines, and closes the connection if ctx is cancelled.
func (h *Handshaker) Handshake(ctx context.Context, raw net.Conn, conf *tls.Config) (_ *tls.Conn, offered []string, err error) {
	c := &slotConn{Conn: raw, handshaker: h, deadline: time.Now().Add(handshakeTimeout)}
	if err := raw.SetDeadline(c.deadline); err != nil {
		return nil, nil, err
	}
	secured := tls.Server(c, &tls.Config{
		SessionTicketsDisabled: true,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if err := c.begin(ctx); err != nil {
				_ = raw.Close() // close without a TLS alert: clients would treat it as a configuration error and not retry
				return nil, err
			}
			offered, hello.Conn = hello.SupportedProtos, raw // CloseOnExpiry needs to see the connection that it created
			if conf.GetConfigForClient == nil {
				return conf, nil
			}
			return conf.GetConfigForClient(hello)
		},
	})
	err = secured.HandshakeContext(ctx)
	if c.holding {
		c.holding = false
		h.release()
	}
	if err != nil {
		return nil, nil, err
	}
	return secured, offered, raw.SetDeadline(time.Time{})
}

// request takes a free slot and returns nil. If no slot is free, it joins the queue and returns the new
// queue element.
func (h *Handshaker) request(queue *list.List) *list.Element {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.free > 0 {
		h.free--
		return nil
	}
	return queue.PushBack(make(chan struct{}))
}

func granted(place *list.Element) chan struct{} { return place.Value.(chan struct{}) }

// withdraw removes an element from the queue of new handshakes. If the element was already granted a slot, withdraw
// releases the slot.
func (h *Handshaker) withdraw(place *list.Element) {
	h.mu.Lock()
	h.fresh.Remove(place)
	h.mu.Unlock()
	select {
	case <-granted(place):
		h.release()
	default:
	}
}

// release passes a slot to the next handshake.
func (h *Handshaker) release() {
	h.mu.Lock()
	defer h.mu.Unlock()
	queue, next := &h.started, h.started.Front()
	if next == nil {
		if queue, next = &h.fresh, h.fresh.Front(); next == nil {
			h.free++
			return
		}
		if h.newestNext {
			next = h.fresh.Back()
		}
		h.newestNext = !h.newestNext
	}
	queue.Remove(next)
	close(granted(next))
}

// A slotConn is a connection that releases its handshake's slot during each read and write. Its fields do not change
// after the handshake.
type slotConn struct {
	net.Conn
	handshaker *Handshaker
	deadline   time.Time
	holding    bool
	ahead      []byte // data that was read while the handshake was queued; Read returns it first
}

// begin waits for the handshake's first slot. It reads from the connection while it waits, to detect a
// client that disconnects.
func (c *slotConn) begin(ctx context.Context) error {
	place := c.handshaker.request(&c.handshaker.fresh)
	if place == nil {
		c.holding = true
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	remaining := time.Until(c.deadline)
	_ = c.SetReadDeadline(time.Time{})
	var reading sync.WaitGroup
	reading.Go(func() {
		first := make([]byte, 1)
		n, err := c.Conn.Read(first)
		if c.ahead = first[:n]; err != nil && !os.IsTimeout(err) {
			cancel()
		}
	})
	select {
	case <-granted(place):
	case <-ctx.Done():
	}
	_ = c.SetReadDeadline(time.Now())
	reading.Wait()
	_ = c.SetDeadline(time.Now().Add(remaining)) // fails only if the connection is closed, which the next read reports
	if err := ctx.Err(); err != nil {
		c.handshaker.withdraw(place)
		return fmt.Errorf("wait for other TLS handshakes: %w", err)
	}
	c.holding = true
	return nil
}

// resume reacquires a slot after a read or write. The wait is short, because handshakes in progress take
// precedence over new ones.
func (c *slotConn) resume() {
	if place := c.handshaker.request(&c.handshaker.started); place != nil {
		<-granted(place)
	}
}

// Read implements net.Conn.
func (c *slotConn) Read(p []byte) (int, error) {
	if len(c.ahead) > 0 {
		n := copy(p, c.ahead)
		c.ahead = c.ahead[n:]
		return n, nil
	}
	if c.holding {
		c.handshaker.release()
		defer c.resume()
	}
	return c.Conn.Read(p)
}

// Write implements net.Conn.
func (c *slotConn) Write(p []byte) (int, error) {
	if c.holding {
		c.handshaker.release()
		defer c.resume()
	}
	return c.Conn.Write(p)
}
