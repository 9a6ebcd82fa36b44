package testenv

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// A Relay forwards TCP connections from a loopback port to a target, until the test injects a network fault.
type Relay struct {
	Addr string // the address to dial instead of the target

	partitioned atomic.Bool
	disconnect  context.CancelFunc
}

// StartRelay starts a relay that runs until the end of the test. The target need not be listening yet.
func StartRelay(t testing.TB, target string) *Relay {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	Must(t, err)
	// Do not use t.Context. It is cancelled before the cleanup functions run, and some of them need the relay to shut
	// down servers.
	ctx, cancel := context.WithCancel(context.Background())
	r := &Relay{Addr: listener.Addr().String(), disconnect: cancel}
	var running sync.WaitGroup
	running.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			running.Go(func() { r.serve(ctx, conn, target) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		cancel()
		running.Wait()
	})
	return r
}

// Partition silently drops all further traffic. Neither end sees an error, even if the other one closes its
// connection.
func (r *Relay) Partition() { r.partitioned.Store(true) }

// Disconnect closes all current and future connections.
func (r *Relay) Disconnect() { r.disconnect() }

func (r *Relay) serve(ctx context.Context, client net.Conn, target string) {
	var copying sync.WaitGroup
	defer copying.Wait()
	defer client.Close()
	server, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	ctx, hangUp := context.WithCancel(ctx)
	defer hangUp()
	copying.Go(func() { r.forward(server, client, hangUp) })
	copying.Go(func() { r.forward(client, server, hangUp) })
	<-ctx.Done()
}

func (r *Relay) forward(dst, src net.Conn, hangUp func()) {
	buf := make([]byte, 32<<10)
	for n, err := src.Read(buf); err == nil; n, err = src.Read(buf) {
		if !r.partitioned.Load() {
			_, _ = dst.Write(buf[:n]) // if the write fails, the goroutine that reads from dst fails too
		}
	}
	if !r.partitioned.Load() {
		hangUp()
	}
}
