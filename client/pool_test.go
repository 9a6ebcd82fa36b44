package client_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// countConns counts the connections that a client establishes.
func countConns(n *atomic.Int64) client.Option {
	return client.WrapConns(func(conn net.Conn) net.Conn {
		n.Add(1)
		return conn
	})
}

// dialThrough dials the endpoints, and lets choose decide which node each connection reaches, if any.
func dialThrough(t *testing.T, cluster *coordtest.Cluster, endpoints string, choose func(addr string) *coordtest.Node, opts ...client.Option) *client.Client {
	t.Helper()
	dial, port := cluster.Dial(client.WithTTL(time.Hour)).Dialer()
	opts = append([]client.Option{client.WithInsecure(), new(logBook).option(), client.WithDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		if n := choose(addr); n != nil {
			return dial(ctx, net.JoinHostPort(n.Name(), port))
		}
		return nil, syscall.EHOSTUNREACH
	})}, opts...)
	c := must(client.Dial(t.Context(), endpoints, opts...))(t)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// roundRobin is a load balancer at "lb:1" without health checks. The nodes are not reachable directly.
func roundRobin(cluster *coordtest.Cluster, first int) func(string) *coordtest.Node {
	var turn atomic.Int64
	return func(addr string) *coordtest.Node {
		if addr != "lb:1" {
			return nil
		}
		return cluster.Node((first + int(turn.Add(1)) - 1) % 3)
	}
}

// partitionFromPeers leaves n reachable for clients only.
func partitionFromPeers(cluster *coordtest.Cluster, n *coordtest.Node) {
	var others []*coordtest.Node
	for i := range 3 {
		if cluster.Node(i) != n {
			others = append(others, cluster.Node(i))
		}
	}
	cluster.Partition([]*coordtest.Node{n}, others)
}

func TestFaultsNeedNoNewConnections(t *testing.T) {
	for name, fault := range map[string]func(*coordtest.Cluster){
		"leader killed":      func(c *coordtest.Cluster) { c.KillLeader() },
		"leader paused":      func(c *coordtest.Cluster) { c.Leader().Pause() },
		"leader partitioned": func(c *coordtest.Cluster) { partitionFromPeers(c, c.Leader()) },
		"no quorum":          func(c *coordtest.Cluster) { c.Partition() },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
				var conns atomic.Int64
				c := cluster.Dial(countConns(&conns), client.WithTTL(30*time.Second))
				h := must(c.Mutex("m").LockContext(t.Context()))(t)
				_, stop := observeMany(t, c, 1)
				defer stop()
				fault(cluster)
				for range 6 {
					_ = c.Ping(within(t, time.Second)) // fails without a quorum
					_, _, err := c.Election("e").LeaderStale(t.Context())
					testenv.Must(t, err)
					time.Sleep(time.Second)
				}
				cluster.Heal()
				testenv.Must(t, h.Unlock(t.Context()))
				wantEqual(t, "connections", conns.Load(), 3)
			})
		})
	}
}

func TestOneConnectionPerNode(t *testing.T) {
	for _, endpoints := range []string{"alias-0:1", "alias-0:1,alias-1:1,alias-2:1"} {
		inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
			var open atomic.Int64
			dialThrough(t, cluster, endpoints, func(addr string) *coordtest.Node {
				for i, alias := range []string{"alias-0:1", "alias-1:1", "alias-2:1"} {
					if n := cluster.Node(i); addr == alias || strings.HasPrefix(addr, n.Name()+":") {
						return n
					}
				}
				return nil
			}, limitStreams(0, &open))
			time.Sleep(2 * time.Second)
			wantEqual(t, "connections to "+endpoints, open.Load(), 3)
			cluster.KillLeader().Restart()
			time.Sleep(5 * time.Second)
			wantEqual(t, "connections after a restart", open.Load(), 3)
		})
	}
}

// The lease would expire before the session gives up on the leader's link.
func TestRenewalsBypassASilentLink(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		var d dam
		leader := cluster.Leader().Name()
		c := cluster.Dial(client.WithTTL(4*time.Second), client.WrapConns(func(conn net.Conn) net.Conn {
			if strings.HasPrefix(conn.RemoteAddr().String(), leader) {
				return d.wrap(conn)
			}
			return conn
		}))
		h := must(c.Mutex("m").LockContext(t.Context()))(t)
		synctest.Wait()
		wantEqual(t, "connections to the leader", len(d.conns), 1)
		d.close()
		time.Sleep(6 * time.Second)
		testenv.Must(t, h.Unlock(within(t, time.Second)))
	})
}

func TestSlowHandshakesAreNotAbandoned(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		var conns atomic.Int64
		cluster.Dial(countConns(&conns), client.WrapConns(func(conn net.Conn) net.Conn {
			d := new(dam)
			defer d.close()
			time.AfterFunc(9500*time.Millisecond, d.lift)
			return d.wrap(conn)
		}))
		wantEqual(t, "connections, including one spare", conns.Load(), 4)
	})
}

// A restartingProxy drops its connections when it restarts, and never serves those that it accepts meanwhile.
type restartingProxy struct {
	working, hanging dam
	restarting       atomic.Bool
}

func (p *restartingProxy) wrap(conn net.Conn) net.Conn {
	if p.restarting.Load() {
		return p.hanging.wrap(conn)
	}
	return p.working.wrap(conn)
}

func (p *restartingProxy) restart(duration time.Duration) {
	p.hanging.closeAll()
	p.restarting.Store(duration > 0)
	time.AfterFunc(duration, func() { p.restarting.Store(false) })
	p.working.mu.Lock()
	defer p.working.mu.Unlock()
	for _, conn := range p.working.conns {
		_ = conn.Close()
	}
}

// dial connects through the proxy, which has either one address for all nodes or one for each.
func (p *restartingProxy) dial(t *testing.T, cluster *coordtest.Cluster, balanced bool, opts ...client.Option) *client.Client {
	t.Helper()
	opts = append(opts, client.WrapConns(p.wrap))
	if balanced {
		return dialThrough(t, cluster, "lb:1", roundRobin(cluster, 0), opts...)
	}
	return cluster.Dial(opts...)
}

func TestClientReplacesConnectionsThatHang(t *testing.T) {
	for _, balanced := range []bool{false, true} {
		inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
			var proxy restartingProxy
			hold := must(proxy.dial(t, cluster, balanced).Mutex("held").LockContext(t.Context()))(t)
			time.Sleep(3 * time.Second) // the first renewal is almost due
			proxy.restart(3500 * time.Millisecond)
			must(proxy.dial(t, cluster, balanced).Mutex("new").LockContext(within(t, time.Second)))(t)
			time.Sleep(10 * time.Second)
			testenv.Must(t, hold.Unlock(within(t, time.Second)))
		})
	}
}

func TestSmallFleetRecoversWithinASecondOfAHang(t *testing.T) {
	for _, setup := range []struct {
		nodes    int
		balanced bool
	}{{1, false}, {3, false}, {3, true}} {
		inBubble(t, setup.nodes, func(t *testing.T, cluster *coordtest.Cluster) {
			var proxy restartingProxy
			c := proxy.dial(t, cluster, setup.balanced, client.WithTTL(time.Hour))
			for hang := 1300 * time.Millisecond; hang < time.Minute; hang *= 2 {
				hold := must(c.Mutex("m").LockContext(t.Context()))(t)
				time.Sleep(5 * time.Second)
				proxy.restart(hang)
				time.Sleep(hang)
				start := time.Now()
				testenv.Must(t, hold.Unlock(t.Context()))
				if took := time.Since(start); took > 1100*time.Millisecond {
					t.Errorf("%+v: Unlock took %v after a hang of %v", setup, took, hang)
				}
			}
		})
	}
}

func TestQueuedHandshakesDoNotTimeOutTogether(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		const clients, links = 30, 4 * 30 // including one spare each
		var d dam
		var conns atomic.Int64
		d.closeAll()
		defer d.lift()
		for range clients {
			cluster.Dial(client.WithLazyConnect(), countConns(&conns), client.WrapConns(d.wrap))
		}
		time.Sleep(25 * time.Second)
		if n := conns.Load() - links; n > links/2 {
			t.Errorf("%d of %d connections were replaced after 25 s", n, links)
		}
		time.Sleep(40 * time.Second)
		if n := conns.Load() - links; n < links {
			t.Errorf("only %d of %d connections were replaced after 65 s", n, links)
		}
	})
}

func TestClientBehindLoadBalancerLeavesAFailedNode(t *testing.T) {
	for name, fault := range map[string]func(*coordtest.Cluster, *coordtest.Node){
		"killed":      func(_ *coordtest.Cluster, n *coordtest.Node) { n.Kill() },
		"paused":      func(_ *coordtest.Cluster, n *coordtest.Node) { n.Pause() },
		"partitioned": partitionFromPeers,
	} {
		t.Run(name, func(t *testing.T) {
			for first := range 3 { // the leader, and each follower
				inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
					c := dialThrough(t, cluster, "lb:1", roundRobin(cluster, first))
					h := must(c.Mutex("m").LockContext(t.Context()))(t)
					fault(cluster, cluster.Node(first))
					time.Sleep(10 * time.Second)
					testenv.Must(t, h.Unlock(within(t, time.Second)))
					dialThrough(t, cluster, "lb:1", roundRobin(cluster, first))
				})
			}
		})
	}
}

func TestLoadBalancerIsRedialledWithBackoff(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		var conns, open atomic.Int64
		c := dialThrough(t, cluster, "lb:1", roundRobin(cluster, 0), countConns(&conns), limitStreams(0, &open))
		cluster.Partition()
		time.Sleep(20 * time.Second)
		synctest.Wait()
		if n := conns.Load(); n < 3 || n > 14 { // at least 2 s apart after the first four
			t.Errorf("the client connected %d times", n)
		}
		wantEqual(t, "open connections", open.Load(), 1)
		cluster.Heal()
		cluster.Leader()
		testenv.Must(t, must(c.Mutex("m").LockContext(within(t, 2*time.Second)))(t).Unlock(t.Context()))
	})
}
