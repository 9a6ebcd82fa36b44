package client_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
)

// A node answers the first of two frames and then nothing. The client then asks for its status. It
// asks only once while a call waits for its lock.
func TestSilenceAfterAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		asked := 0
		frames, release := make(chan *coordv1.Ops, 9), make(chan struct{})
		n := &scripted{
			status: func() {
				mu.Lock()
				defer mu.Unlock()
				asked++
			},
			stream: func(_ *coordv1.Attach, s coordv1.SessionService_AttachServer) error {
				for i := 0; ; i++ {
					req, err := s.Recv()
					if err != nil {
						return err
					}
					frames <- req.GetOps()
					if i != 1 {
						continue
					}
					<-release
					if err := s.Send(&coordv1.AttachResponse{Frame: &coordv1.AttachResponse_Outcomes{Outcomes: &coordv1.Outcomes{
						Outcomes: []*coordv1.Outcome{{Seq: 1, Code: coordv1.Code_CODE_GRANTED, Token: 7}},
					}}}); err != nil {
						return err
					}
				}
			},
		}
		times := func() int {
			mu.Lock()
			defer mu.Unlock()
			return asked
		}
		c := n.dial(t)
		before := times()
		ctx, cancel := context.WithCancel(t.Context())
		var calls sync.WaitGroup
		defer calls.Wait()
		defer cancel()
		for _, name := range []string{"granted", "parked"} {
			calls.Go(func() { _, _ = c.Mutex(name, client.WithNote(name)).LockContext(ctx) })
			if ops := <-frames; len(ops.GetOps()) != 1 {
				t.Fatalf("a frame has %d ops", len(ops.GetOps()))
			}
		}
		time.Sleep(400 * time.Millisecond) // less than stallTimeout after the frames
		close(release)
		time.Sleep(450 * time.Millisecond) // less than stallTimeout after the answer
		if n := times() - before; n != 0 {
			t.Errorf("the client asked for the status %d times too early", n)
		}
		time.Sleep(9 * time.Second) // less than the interval at which the client checks an idle link
		if n := times() - before; n != 1 {
			t.Errorf("the client asked for the status %d times, not once", n)
		}
	})
}

// A dam holds back the answers on all connections that exist when it closes. Later connections are
// not affected.
type dam struct {
	mu    sync.Mutex
	conns []*dammed
	total bool // the dam also holds back later connections
}

type dammed struct {
	net.Conn
	dam  *dam
	open chan struct{} // closed when answers may pass; nil if they may pass now
	gone chan struct{}
	once sync.Once
}

func (d *dam) wrap(conn net.Conn) net.Conn {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := &dammed{Conn: conn, dam: d, gone: make(chan struct{})}
	if d.total {
		c.open = make(chan struct{})
	}
	d.conns = append(d.conns, c)
	return c
}

// closeAll is like close, but also affects later connections.
func (d *dam) closeAll() {
	d.close()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.total = true
}

func (d *dam) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range d.conns {
		c.open = make(chan struct{})
	}
}

func (d *dam) lift() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.total = false
	for _, c := range d.conns {
		if c.open != nil {
			close(c.open)
			c.open = nil
		}
	}
}

func (c *dammed) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.dam.mu.Lock()
	open := c.open
	c.dam.mu.Unlock()
	if open == nil {
		return n, err
	}
	select {
	case <-open:
		return n, err
	case <-c.gone:
		return 0, net.ErrClosed
	}
}

func (c *dammed) Close() error {
	c.once.Do(func() { close(c.gone) })
	return c.Conn.Close()
}

// The client keeps its connection to a slow node, although a new connection to the same node would
// be answered at once. Otherwise all sessions would have to attach again.
func TestSlowNodeKeepsItsLink(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		var d dam
		c := cluster.Dial(client.WrapConns(d.wrap), client.WithTTL(time.Hour))
		must(c.Mutex("before").LockContext(t.Context()))(t)
		link := c.Link()
		synctest.Wait()
		d.close()
		time.AfterFunc(3*time.Second, d.lift)
		start := time.Now()
		must(c.Mutex("slow").LockContext(t.Context()))(t)
		if took := time.Since(start); took < 3*time.Second {
			t.Errorf("the lock came after %v, and so not over the slow connection", took)
		}
		if synctest.Wait(); c.Link() != link {
			t.Error("the client uses another link")
		}
	})
}

// The client replaces a connection that stays silent.
func TestSilentLinkIsReplaced(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		var d dam
		c := cluster.Dial(client.WrapConns(d.wrap), client.WithTTL(time.Hour))
		before := c.Session().ID
		link := c.Link()
		synctest.Wait()
		d.close()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		must(c.Mutex("m").LockContext(ctx))(t)
		if c.Link() == link {
			t.Error("the client still uses the silent connection")
		}
		if c.Session().ID != before {
			t.Error("the client has opened another session")
		}
	})
}
