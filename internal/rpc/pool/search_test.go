package pool

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/rpcerror"
)

// A witness is a node that only answers Status calls.
type witness struct {
	coordv1.UnimplementedClusterServiceServer
	says func() *coordv1.StatusResponse
}

func (w witness) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	return w.says(), nil
}

// startWitness starts a witness that runs until the test ends.
func startWitness(t *testing.T, says func() *coordv1.StatusResponse) *bufconn.Listener {
	lis, srv := bufconn.Listen(1<<16), grpc.NewServer()
	coordv1.RegisterClusterServiceServer(srv, witness{says: says})
	go func() { _ = srv.Serve(lis) }() // until Stop
	t.Cleanup(srv.Stop)
	return lis
}

func newTestClock() func() time.Duration {
	start := time.Now()
	return func() time.Duration { return time.Since(start) }
}

// The client waits for a leader that is just founding its cluster. If it used a follower instead,
// it would stay with that one.
func TestFoundingLeaderIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const leader, follower = "127.0.0.1:1", "127.0.0.1:2"
		var asked atomic.Bool
		at := make(map[string]*bufconn.Listener)
		for addr, says := range map[string]func() *coordv1.StatusResponse{
			leader: func() *coordv1.StatusResponse {
				if asked.CompareAndSwap(false, true) {
					return &coordv1.StatusResponse{Leading: true, LeaderAddress: leader}
				}
				return &coordv1.StatusResponse{ClusterId: "c", Leading: true, LeaderAddress: leader}
			},
			follower: func() *coordv1.StatusResponse {
				time.Sleep(time.Millisecond) // the leader answers last
				return &coordv1.StatusResponse{ClusterId: "c", LeaderAddress: leader}
			},
		} {
			at[addr] = startWitness(t, says)
		}
		dial := func(ctx context.Context, addr string) (net.Conn, error) { return at[addr].DialContext(ctx) }
		p := New(Config{Endpoints: []string{leader, follower}, Dial: dial, Logger: slog.Default(), Now: newTestClock()})
		defer p.Close()
		r, err := p.AwaitRoute(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if r.link.addr != leader || !r.leads {
			t.Errorf("the client found %s; whether that leads is %v", r.link.addr, r.leads)
		}
	})
}

// A name with several addresses may lead to several clusters. The client must notice this, because
// each client would use another one.
func TestAddressesOfANameAreCompared(t *testing.T) {
	const one, two, silent = "127.0.0.1:1", "127.0.0.2:1", "127.0.0.3:1"
	for name, tc := range map[string]struct {
		second string // cluster of the second node
		want   error
	}{
		"one cluster":  {"a", nil},
		"two clusters": {"b", rpcerror.ErrWrongCluster},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				at := make(map[string]*bufconn.Listener)
				for addr, cluster := range map[string]string{one: "a", two: tc.second} {
					at[addr] = startWitness(t, func() *coordv1.StatusResponse {
						return &coordv1.StatusResponse{ClusterId: cluster, NodeId: addr, ProcessId: addr, Leading: addr == one || cluster != "a"}
					})
				}
				dial := func(ctx context.Context, addr string) (net.Conn, error) {
					switch addr {
					case "nodes:1":
						addr = one
					case silent:
						<-ctx.Done()
						return nil, ctx.Err()
					}
					return at[addr].DialContext(ctx)
				}
				lookup := func(context.Context, string) ([]string, error) {
					return []string{"127.0.0.3", "127.0.0.1", "127.0.0.2"}, nil
				}
				p := New(Config{Endpoints: []string{"nodes:1"}, Dial: dial, Lookup: lookup, Logger: slog.Default(), Now: newTestClock()})
				defer p.Close()
				began := time.Now()
				_, err := p.AwaitRoute(t.Context())
				if !errors.Is(err, tc.want) {
					t.Errorf("got %v, want %v", err, tc.want)
				}
				if took := time.Since(began); took > minCompareTime {
					t.Errorf("it took %v", took)
				}
			})
		})
	}
}

// A remoteConn reports the address that was dialled.
type remoteConn struct {
	net.Conn
	addr string
}

func (c remoteConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.addr))
}

// A cluster loses its quorum, and is restored on another machine that takes over a node's name. The old node keeps
// responding on the client's connection, so only a new connection can end the outage.
func TestNameThatMovesToARestoredClusterIsRedialled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name, oldIP, newIP = "n1:1", "127.0.0.1", "127.0.0.2"
		var lost, moved atomic.Bool
		members := []*coordv1.Member{{Id: "n1", ClientAddress: name}}
		at := map[string]*bufconn.Listener{
			oldIP: startWitness(t, func() *coordv1.StatusResponse {
				return &coordv1.StatusResponse{ClusterId: "old", NodeId: "n1", Members: members, Leading: !lost.Load()}
			}),
			newIP: startWitness(t, func() *coordv1.StatusResponse {
				return &coordv1.StatusResponse{ClusterId: "new", RestoredFrom: []string{"old"}, NodeId: "n1", Members: members, Leading: true}
			}),
		}
		ip := func() string {
			if moved.Load() {
				return newIP
			}
			return oldIP
		}
		var dials atomic.Int64
		p := New(Config{
			Endpoints: []string{name}, Logger: slog.New(slog.DiscardHandler), Now: newTestClock(),
			Lookup: func(context.Context, string) ([]string, error) { return []string{ip()}, nil },
			Dial: func(ctx context.Context, _ string) (net.Conn, error) {
				dials.Add(1)
				conn, err := at[ip()].DialContext(ctx)
				return remoteConn{conn, ip() + ":1"}, err
			},
		})
		defer p.Close()
		if _, err := p.AwaitRoute(t.Context()); err != nil {
			t.Fatal(err)
		}

		lost.Store(true)
		time.Sleep(time.Minute)
		if _, err := p.AwaitRoute(t.Context()); !errors.Is(err, rpcerror.ErrNoLeader) || dials.Load() != 1 {
			t.Errorf("before the name moves: got %v after %d dials, want no leader after one", err, dials.Load())
		}

		moved.Store(true)
		time.Sleep(5 * time.Second)
		if _, err := p.AwaitRoute(t.Context()); err != nil || p.ClusterID() != "new" {
			t.Errorf("after the name has moved: got %v in cluster %s, want a route to the new cluster", err, p.ClusterID())
		}
	})
}
