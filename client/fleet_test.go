package client_test

import (
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// holdInFleet returns a client that holds a lock and believes that it is one of 5,000.
func holdInFleet(t *testing.T, cluster *coordtest.Cluster, name string, opts ...client.Option) (*client.Client, *client.Hold) {
	t.Helper()
	c := cluster.Dial(opts...)
	h := must(c.Mutex(name).LockContext(t.Context()))(t)
	synctest.Wait()
	c.JoinFleet(5000)
	return c, h
}

func TestSpreadFollowsTheNumberOfClients(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial(client.WithTTL(time.Hour))
		for range 265 {
			s := must(c.NewSession(t.Context()))(t)
			defer s.Close()
		}
		time.Sleep(11 * time.Second)
		wantEqual(t, "spread of one client with many sessions", c.Spread(), 0)
		var others []*client.Client
		for range 265 {
			others = append(others, cluster.Dial(client.WithTTL(time.Hour)))
		}
		time.Sleep(11 * time.Second)
		wantEqual(t, "spread", c.Spread(), 50*time.Millisecond)
		for _, other := range others {
			testenv.Must(t, other.Close())
		}
		time.Sleep(30 * time.Second)
		wantEqual(t, "spread of a small fleet", c.Spread(), 0)
	})
}

func TestOnlyIdleSessionsWaitToAttach(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		holder, held := holdInFleet(t, cluster, "held")
		waiter, _ := holdInFleet(t, cluster, "other")
		_, revoked := holdInFleet(t, cluster, "revoked")
		granted := make(chan error)
		go func() {
			_, err := waiter.Mutex("held").LockContext(within(t, 2*time.Second))
			granted <- err
		}()
		cluster.AwaitWaiters(client.KindLock, "held", 1)
		cluster.KillLeader()
		time.Sleep(time.Second)
		wantEqual(t, "the holder is attached", holder.Attached(), false)
		wantEqual(t, "the waiter is attached", waiter.Attached(), true)
		testenv.Must(t, held.Unlock(within(t, 100*time.Millisecond)))
		testenv.Must(t, <-granted)

		revokeHold(t, waiter, coordv1.Kind_KIND_LOCK, "revoked", false)
		time.Sleep(8500 * time.Millisecond)
		wantEqual(t, "the revocation has arrived", revoked.Err() != nil, true)
	})
}

func TestFleetReconnectsGradually(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		const clients = 20
		var conns atomic.Int64
		for i := range clients {
			holdInFleet(t, cluster, fmt.Sprint(i), countConns(&conns))
		}
		time.Sleep(3 * time.Second)
		conns.Store(0)
		cluster.KillLeader().Restart()
		time.Sleep(6 * time.Second)
		if n := conns.Load(); n > clients/2 {
			t.Errorf("%d clients have reconnected already", n)
		}
		time.Sleep(21 * time.Second)
		wantEqual(t, "connections", conns.Load(), clients)
	})
}

// In a rolling restart, the connection to one node must not delay that to the next.
func TestFleetReconnectsToEveryRestartedNode(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		time.Sleep(time.Second) // until all nodes know their cluster
		var conns atomic.Int64
		holdInFleet(t, cluster, "m", countConns(&conns))
		conns.Store(0)
		for i := range 3 {
			if n := cluster.Node(i); n != cluster.Leader() {
				n.Kill()
				n.Restart()
				time.Sleep(time.Second)
			}
		}
		time.Sleep(25 * time.Second)
		wantEqual(t, "connections", conns.Load(), 2)
	})
}

func TestSlowRenewalsDelayOtherWork(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		time.Sleep(time.Second) // until all nodes know their cluster
		c, _ := holdInFleet(t, cluster, "m")
		cluster.KillLeader()
		for i := range 19 {
			time.Sleep(time.Second)
			if c.Strain(); i == 9 {
				wantEqual(t, "attached after 10 s", c.Attached(), false)
			}
		}
		wantEqual(t, "attached in spite of slow renewals", c.Attached(), true)
	})
}

// A writeCounter counts the writes to a connection.
type writeCounter struct {
	net.Conn
	n *atomic.Int64
}

func (c writeCounter) Write(b []byte) (int, error) {
	c.n.Add(1)
	return c.Conn.Write(b)
}

func TestBusyLeaderGetsNoExtraCalls(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		var d dam
		var writes atomic.Int64
		time.Sleep(time.Second) // a follower that does not know its cluster yet would be probed again
		holdInFleet(t, cluster, "m", client.WithTTL(10*time.Second), client.WrapConns(func(conn net.Conn) net.Conn { return writeCounter{d.wrap(conn), &writes} }))
		d.close()
		defer d.lift()
		writes.Store(0)
		time.Sleep(3400 * time.Millisecond)
		wantEqual(t, "a renewal was sent", writes.Swap(0) > 0, true)
		time.Sleep(2 * time.Second)
		wantEqual(t, "further writes", writes.Load(), 0)
	})
}

func TestPatienceCostsNoLock(t *testing.T) {
	for name, fault := range map[string]func(*coordtest.Cluster, *dam){
		"all links are silent": func(_ *coordtest.Cluster, d *dam) { d.close() },
		"the next leader hangs": func(c *coordtest.Cluster, _ *dam) {
			c.KillLeader().Restart()
			time.Sleep(2 * time.Second)
			c.Leader().Pause()
		},
		"each node restarts, and the leader last": func(c *coordtest.Cluster, _ *dam) {
			for i := range 3 {
				if n := c.Node(i); n != c.Leader() {
					n.Kill()
					n.Restart()
					time.Sleep(100 * time.Millisecond)
				}
			}
			c.KillLeader()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
				var d dam
				var holds []*client.Hold
				for _, ttl := range []time.Duration{7 * time.Second, 8 * time.Second, 9 * time.Second, 10 * time.Second} {
					_, h := holdInFleet(t, cluster, ttl.String(), client.WithTTL(ttl), client.WrapConns(d.wrap))
					holds = append(holds, h)
				}
				time.Sleep(time.Second)
				fault(cluster, &d)
				time.Sleep(12 * time.Second)
				for _, h := range holds {
					testenv.Must(t, h.Unlock(within(t, time.Second)))
				}
			})
		})
	}
}

// A NAT gateway or firewall forgets all connections, but new ones work.
func TestCallsSurviveForgottenConnections(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		inBubble(t, nodes, func(t *testing.T, cluster *coordtest.Cluster) {
			for _, sessions := range []int64{1, 5000} {
				forgotten := func() *client.Client {
					var d dam
					c := cluster.Dial(client.WrapConns(d.wrap), slowDial(func() time.Duration { return time.Millisecond }))
					time.Sleep(time.Second)
					c.JoinFleet(sessions)
					d.close()
					return c
				}
				_, _, err := forgotten().Election("e").LeaderStale(within(t, 1200*time.Millisecond))
				testenv.Must(t, err)
				testenv.Must(t, forgotten().Ping(t.Context()))
			}
		})
	}
}

func TestCallLearnsOfASecondFailover(t *testing.T) {
	inBubble(t, 5, func(t *testing.T, cluster *coordtest.Cluster) {
		time.Sleep(time.Second) // until all nodes know their cluster
		_, h := holdInFleet(t, cluster, "m")
		cluster.KillLeader()
		time.Sleep(2 * time.Second)
		cluster.Leader().Pause()
		cluster.Leader()
		testenv.Must(t, h.Unlock(within(t, 200*time.Millisecond)))
	})
}

func TestCallRetriesANewLeaderThatWasNotReady(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		time.Sleep(time.Second) // until all nodes know their cluster
		c, h := holdInFleet(t, cluster, "m")
		cluster.Leader().Pause()
		cluster.Leader()
		synctest.Wait()
		c.Reject()
		testenv.Must(t, h.Unlock(within(t, 100*time.Millisecond)))
	})
}

// exceptTo puts all connections behind the dam, apart from those to n.
func (d *dam) exceptTo(n *coordtest.Node) client.Option {
	return client.WrapConns(func(conn net.Conn) net.Conn {
		if strings.HasPrefix(conn.RemoteAddr().String(), n.Name()) {
			return conn
		}
		return d.wrap(conn)
	})
}

// A NAT gateway or firewall forgets the connections to the followers, and then the leader fails.
func TestFailoverWithForgottenConnections(t *testing.T) {
	for name, fault := range map[string]func(*coordtest.Node){"killed": (*coordtest.Node).Kill, "paused": (*coordtest.Node).Pause} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
				time.Sleep(time.Second) // until all nodes know their cluster
				var d dam
				leader := cluster.Leader()
				holds := make(map[string]*client.Hold)
				for _, sessions := range []int64{1, 5000} {
					for _, ttl := range []time.Duration{3 * time.Second, 5 * time.Second, 8 * time.Second, 10 * time.Second} {
						name := fmt.Sprintf("TTL %v among %d sessions", ttl, sessions)
						c, h := holdInFleet(t, cluster, name, client.WithTTL(ttl), d.exceptTo(leader))
						c.JoinFleet(sessions)
						holds[name] = h
					}
				}
				time.Sleep(2900 * time.Millisecond) // most renewals are about to be due
				d.close()
				fault(leader)
				time.Sleep(12 * time.Second)
				for name, h := range holds {
					if err := h.Unlock(within(t, time.Second)); err != nil {
						t.Errorf("%s: %v", name, err)
					}
				}
			})
		})
	}
}

func TestSmallFleetReplacesForgottenConnectionsDuringAFailover(t *testing.T) {
	for _, tc := range []struct {
		name   string
		fault  func(*coordtest.Node)
		within time.Duration
	}{
		{"killed", (*coordtest.Node).Kill, 500 * time.Millisecond},
		{"paused", (*coordtest.Node).Pause, time.Second}, // includes 500 ms until the call is overdue
	} {
		t.Run(tc.name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
				time.Sleep(time.Second) // until all nodes know their cluster
				var d dam
				leader := cluster.Leader()
				h := must(cluster.Dial(d.exceptTo(leader)).Mutex("m").LockContext(t.Context()))(t)
				time.Sleep(3 * time.Second)
				d.close()
				tc.fault(leader)
				testenv.Must(t, h.Unlock(within(t, tc.within)))
			})
		})
	}
}

func TestFailoverWithOneForgottenConnection(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		time.Sleep(time.Second) // until all nodes know their cluster
		var d dam
		var clients []*client.Client
		for i := range 3 { // one of these nodes will be the next leader
			clients = append(clients, cluster.Dial(client.WrapConns(func(conn net.Conn) net.Conn {
				if n := cluster.Node(i); n != cluster.Leader() && strings.HasPrefix(conn.RemoteAddr().String(), n.Name()) {
					return d.wrap(conn)
				}
				return conn
			})))
		}
		time.Sleep(time.Second)
		d.close()
		cluster.KillLeader()
		cluster.Leader()
		for i, c := range clients {
			must(c.Mutex(fmt.Sprint(i)).LockContext(within(t, 100*time.Millisecond)))(t)
		}
	})
}

func TestFleetReturnsAfterAFullRestart(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		const clients = 30
		var d dam
		var conns atomic.Int64
		var fleet []*client.Client
		for i := range clients {
			c, _ := holdInFleet(t, cluster, fmt.Sprint(i), client.WrapConns(d.wrap), countConns(&conns))
			fleet = append(fleet, c)
		}
		for i := range 3 {
			cluster.Node(i).Kill()
		}
		time.Sleep(12 * time.Second)
		wantEqual(t, "the sessions have expired", fleet[0].Session().Context().Err() != nil, true)
		conns.Store(0)
		d.closeAll() // the nodes accept connections, but are too busy to respond
		for i := range 3 {
			cluster.Node(i).Restart()
		}
		time.Sleep(15 * time.Second)
		wantEqual(t, "connections while the nodes are busy", conns.Load(), 3*clients)
		d.lift()
		time.Sleep(5 * time.Second)
		for i, c := range fleet { // an idle session might still be waiting to move from a follower to the leader
			testenv.Must(t, c.Session().Context().Err())
			must(c.Mutex(fmt.Sprint("new/", i)).LockContext(within(t, time.Millisecond)))(t)
		}
	})
}

// A paused node accepts connections, but never responds.
func TestPausedNodeDoesNotKeepAFleetFromTheOthers(t *testing.T) {
	for paused := range 3 {
		inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
			time.Sleep(time.Second) // until all nodes know their cluster
			var proxy restartingProxy
			var holds []*client.Hold
			for i := range 30 {
				_, h := holdInFleet(t, cluster, fmt.Sprint(i), client.WrapConns(proxy.wrap))
				holds = append(holds, h)
			}
			time.Sleep(time.Second)
			cluster.Node(paused).Pause()
			proxy.restart(0)
			ctx := within(t, 4*time.Second)
			for _, h := range holds {
				testenv.Must(t, h.Unlock(ctx))
			}
		})
	}
}

func TestFleetKeepsItsLocksThroughALongOutage(t *testing.T) {
	for _, connect := range []time.Duration{0, 6 * time.Second} {
		inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
			var d dam
			var holds []*client.Hold
			for i := range 20 {
				_, h := holdInFleet(t, cluster, fmt.Sprint(i), client.WithTTL(time.Minute), client.WrapConns(d.wrap))
				holds = append(holds, h)
			}
			for i := range 3 {
				cluster.Node(i).Kill()
			}
			time.Sleep(49*time.Second - connect) // the holds last for 54 s
			d.closeAll()
			time.AfterFunc(connect, d.lift)
			for i := range 3 {
				cluster.Node(i).Restart()
			}
			time.Sleep(20 * time.Second)
			for _, h := range holds {
				testenv.Must(t, h.Unlock(within(t, time.Second)))
			}
		})
	}
}

func TestSlowConnectMakesALargeFleetPatient(t *testing.T) {
	for _, tc := range []struct {
		sessions  int64
		connect   time.Duration
		reconnect bool
	}{{5000, 4 * time.Second, false}, {5000, 0, true}, {1, 4 * time.Second, true}} {
		inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
			time.Sleep(time.Second) // until all nodes know their cluster
			var d dam
			var conns atomic.Int64
			d.closeAll()
			time.AfterFunc(tc.connect, d.lift)
			c, _ := holdInFleet(t, cluster, "m", client.WrapConns(d.wrap), countConns(&conns))
			c.JoinFleet(tc.sessions)
			conns.Store(0)
			d.close()
			defer d.lift()
			time.Sleep(16 * time.Second)
			wantEqual(t, fmt.Sprintf("new connections with %+v", tc), conns.Load() > 0, tc.reconnect)
		})
	}
}
