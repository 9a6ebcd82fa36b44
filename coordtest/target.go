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
	var running sync.WaitGroup
	running.Go(func() {
		for {
			conn, err := lis.Accept()
			if err != nil {
				return // the listener was closed
			}
			running.Go(func() { c.forward(ctx, conn) })
		}
	})
	c.t.Cleanup(func() {
		stop()
		_ = lis.Close()
		running.Wait()
	})
	return lis.Addr().String()
}

// forward copies data between conn and the leader until one of them closes the connection or ctx is done.
func (c *Cluster) forward(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	dialing, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	leader := c.findLeader(dialing)
	if leader == nil {
		return
	}
	node, err := c.clients.Dial(dialing, "target", leader.name+clientPort)
	if err != nil {
		return
	}
	defer context.AfterFunc(ctx, func() {
		_ = conn.Close()
		_ = node.Close()
	})()
	var upstream sync.WaitGroup
	upstream.Go(func() {
		_, _ = io.Copy(node, conn) // an error is handled like io.EOF
		_ = node.Close()
	})
	_, _ = io.Copy(conn, node)
	_ = conn.Close()
	upstream.Wait()
}
