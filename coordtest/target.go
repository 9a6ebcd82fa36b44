package coordtest

import (
	"context"
	"io"
	"net"
	"sync"
)

// Target returns a loopback TCP address that forwards connections to the leader. Use it to connect
// external programs such as coordctl. It does not work in a testing/synctest bubble.
func (c *Cluster) Target() string {
	c.t.Helper()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		c.t.Fatalf("coordtest: target: %v", err)
	}
	ctx, stop := context.WithCancel(context.Background())
	p := &proxy{cluster: c, lis: lis, stop: stop, conns: make(map[net.Conn]struct{})}
	p.running.Go(func() { p.accept(ctx) })
	c.t.Cleanup(p.close)
	return lis.Addr().String()
}

// A proxy bridges a real TCP port to the in-memory network.
type proxy struct {
	cluster *Cluster
	lis     net.Listener
	stop    context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	closed bool
	conns  map[net.Conn]struct{} // open connections on both sides of the proxy
}

func (p *proxy) accept(ctx context.Context) {
	for {
		conn, err := p.lis.Accept()
		if err != nil {
			return // the listener was closed
		}
		if p.add(conn) {
			p.running.Go(func() { p.forward(ctx, conn) })
		}
	}
}

// forward copies data between conn and the leader until one of them closes the connection.
func (p *proxy) forward(ctx context.Context, conn net.Conn) {
	defer p.remove(conn)
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	leader := p.cluster.findLeader(ctx)
	if leader == nil {
		return
	}
	node, err := p.cluster.clients.Dial(ctx, "target", leader.name+clientPort)
	if err != nil || !p.add(node) {
		return
	}
	defer p.remove(node)
	var upstream sync.WaitGroup
	upstream.Go(func() {
		_, _ = io.Copy(node, conn) // an error is handled like io.EOF
		_ = node.Close()
	})
	_, _ = io.Copy(conn, node)
	_ = conn.Close()
	upstream.Wait()
}

// add registers conn for cleanup. If the proxy is already closed, add closes conn and returns false.
func (p *proxy) add(conn net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		_ = conn.Close()
		return false
	}
	p.conns[conn] = struct{}{}
	return true
}

func (p *proxy) remove(conn net.Conn) {
	p.mu.Lock()
	delete(p.conns, conn)
	p.mu.Unlock()
	_ = conn.Close()
}

func (p *proxy) close() {
	p.stop()
	_ = p.lis.Close()
	p.mu.Lock()
	p.closed = true
	for conn := range p.conns {
		_ = conn.Close()
	}
	p.mu.Unlock()
	p.running.Wait()
}
