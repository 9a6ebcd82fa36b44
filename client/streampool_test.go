package client_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// A limitedConn lowers the stream limit in a node's SETTINGS frame, as a proxy would.
type limitedConn struct {
	net.Conn
	limit  byte // 0 leaves the frame unchanged
	closed func()
}

func (c *limitedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if i := bytes.Index(b[:n], []byte{0, 3, 0, 0, 0x40, 0}); i >= 0 && c.limit != 0 {
		b[i+4], b[i+5], c.limit = 0, c.limit, 0
	}
	return n, err
}

func (c *limitedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

// limitStreams limits the streams per connection, and counts the open connections.
func limitStreams(limit byte, open *atomic.Int64) client.Option {
	return client.WrapConns(func(conn net.Conn) net.Conn {
		open.Add(1)
		return &limitedConn{conn, limit, sync.OnceFunc(func() { open.Add(-1) })}
	})
}

// observeMany starts n observers, and counts those that have received a response.
func observeMany(t *testing.T, c *client.Client, n int) (served *atomic.Int64, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	served = new(atomic.Int64)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			for _, err := range c.Election(fmt.Sprint("e", i)).Observe(ctx) {
				if err == nil {
					served.Add(1)
				}
			}
		})
	}
	synctest.Wait()
	return served, func() { cancel(); wg.Wait(); synctest.Wait() }
}

func TestWatchesDoNotStarveOtherCalls(t *testing.T) {
	many := testenv.Size(125, 1024)
	for _, tc := range []struct {
		limit          byte
		watches, conns int
	}{{0, 20, 1}, {1, 3, 5}, {2, 3, 3}, {100, many, 1 + (many-24+99)/100}} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			var open atomic.Int64
			c := cluster.Dial(limitStreams(tc.limit, &open), client.WithTTL(time.Second))
			h, before := must(c.Mutex("m").LockContext(t.Context()))(t), open.Load()
			served, stop := observeMany(t, c, tc.watches)
			defer stop()
			time.Sleep(2 * time.Second)
			testenv.Must(t, h.Unlock(within(t, time.Second)))
			wantEqual(t, "watches served", int(served.Load()), tc.watches)
			wantEqual(t, "connections", int(open.Load()), tc.conns)
			stop()
			wantEqual(t, "connections after the watches", open.Load(), before)
		})
	}
}

func TestRefusedOverflowConnectionKeepsLink(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		var refusing atomic.Bool
		c := cluster.Dial(limitStreams(4, new(atomic.Int64)), client.BeforeDial(func(context.Context) error {
			if refusing.Load() {
				return syscall.ECONNREFUSED
			}
			return nil
		}))
		link := c.Link()
		refusing.Store(true)
		served, stop := observeMany(t, c, 2)
		defer stop()
		refusing.Store(false)
		time.Sleep(2 * time.Second)
		wantEqual(t, "watches served", served.Load(), 2)
		wantEqual(t, "same link", c.Link() == link, true)
	})
}
