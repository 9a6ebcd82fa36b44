package clientport

import (
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// A burstConn has data as soon as readable is closed.
type burstConn struct {
	net.Conn
	readable <-chan struct{}
}

func (c burstConn) Read(p []byte) (int, error) {
	<-c.readable
	return len(p), nil
}

func TestOtherWorkRunsDuringABurstOfReads(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		const clients = 5000
		g, readable := newGate(), make(chan struct{})
		var served atomic.Int64
		for range clients {
			c := &conn{Conn: burstConn{readable: readable}, gate: g}
			go func() {
				_, _ = c.Read(make([]byte, 1))
				served.Add(1)
			}()
		}
		synctest.Wait()
		close(readable)
		for before := int64(0); before < clients; {
			runtime.Gosched()
			now := served.Load()
			if now-before > clients/10 {
				t.Errorf("a runnable goroutine waited for %d of %d clients", now-before, clients)
			}
			before = now
		}
	})
}
