package client_test

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/testenv"
)

// The addresses of the scripted nodes.
const one, two, three, silent = "127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3", "127.0.0.9:1"

// A fleet has scripted nodes, by address.
type fleet struct {
	mu    sync.Mutex
	nodes map[string]*fleetNode
}

type fleetNode struct {
	scripted
	lis      *bufconn.Listener
	srv      *grpc.Server
	says     atomic.Pointer[coordv1.StatusResponse]
	next     *coordv1.StatusResponse // the status from the second answer on; nil: no change
	named    sync.Map                // for each method, the cluster that the last call has named
	statuses atomic.Int64
}

func (n *fleetNode) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	if n.statuses.Add(1) > 1 && n.next != nil {
		return n.next, nil
	}
	return n.says.Load(), nil
}

// leads returns the status of a leader whose cluster has one node.
func leads(cluster string) *coordv1.StatusResponse {
	return &coordv1.StatusResponse{ClusterId: cluster, NodeId: "node-" + cluster, ProcessId: "process-" + cluster, Leading: true, Ready: true}
}

// start starts a node. It opens sessions, but never grants anything.
func (f *fleet) start(t *testing.T, addr string, says *coordv1.StatusResponse) *fleetNode {
	t.Helper()
	n := &fleetNode{lis: bufconn.Listen(1 << 16)}
	n.says.Store(says)
	n.stream = func(_ *coordv1.Attach, s coordv1.SessionService_AttachServer) error {
		<-s.Context().Done()
		return nil
	}
	note := func(ctx context.Context, method string) {
		method = strings.TrimSuffix(method, "Many") // AttachMany counts as Attach
		n.named.Store(method, strings.Join(metadata.ValueFromIncomingContext(ctx, "coord-cluster"), ","))
	}
	n.srv = grpc.NewServer(
		grpc.UnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
			note(ctx, info.FullMethod)
			return h(ctx, req)
		}),
		grpc.StreamInterceptor(func(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, h grpc.StreamHandler) error {
			note(ss.Context(), info.FullMethod)
			return h(srv, ss)
		}))
	coordv1.RegisterSessionServiceServer(n.srv, n)
	coordv1.RegisterClusterServiceServer(n.srv, n)
	go func() { _ = n.srv.Serve(n.lis) }() // until Stop
	t.Cleanup(n.srv.Stop)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.nodes == nil {
		f.nodes = make(map[string]*fleetNode)
	}
	f.nodes[addr] = n
	return n
}

// stop stops the node at the address.
func (f *fleet) stop(addr string) {
	f.mu.Lock()
	n := f.nodes[addr]
	delete(f.nodes, addr)
	f.mu.Unlock()
	n.srv.Stop()
}

func (f *fleet) dialer(ctx context.Context, addr string) (net.Conn, error) {
	f.mu.Lock()
	n := f.nodes[addr]
	f.mu.Unlock()
	switch {
	case n != nil:
		return n.lis.DialContext(ctx)
	case addr == silent:
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
}

func (f *fleet) dial(t *testing.T, target string, opts ...client.Option) (*client.Client, error) {
	c, err := client.Dial(t.Context(), target, append([]client.Option{client.WithDialer(f.dialer), client.WithTTL(time.Hour)}, opts...)...)
	if err == nil {
		t.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

func with(s *coordv1.StatusResponse, change func(*coordv1.StatusResponse)) *coordv1.StatusResponse {
	change(s)
	return s
}

// A new client refuses endpoints of several clusters. The error says which endpoint belongs to
// which.
func TestDialComparesEndpoints(t *testing.T) {
	etcd := func(id string) *coordv1.StatusResponse {
		return with(leads("a"), func(s *coordv1.StatusResponse) {
			s.NodeId, s.ProcessId, s.EngineClusterId = "n"+id, "p"+id, id
		})
	}
	for name, tc := range map[string]struct {
		nodes []*coordv1.StatusResponse
		want  []string // parts of the error; nil if there is none
	}{
		"one cluster": {nodes: []*coordv1.StatusResponse{leads("a"), with(leads("a"), func(s *coordv1.StatusResponse) {
			s.NodeId, s.ProcessId, s.Leading = "n2", "p2", false
		})}},
		"three clusters": {
			nodes: []*coordv1.StatusResponse{leads("a"), leads("b"), leads("c")},
			want:  []string{"3 clusters", "a at " + one, "b at " + two, "c at " + three, "--join"},
		},
		"a cluster and what was restored from it": {
			nodes: []*coordv1.StatusResponse{leads("a"), with(leads("b"), func(s *coordv1.StatusResponse) { s.RestoredFrom = []string{"a"} })},
			want:  []string{"2 clusters"},
		},
		"one etcd restored twice": {
			nodes: []*coordv1.StatusResponse{etcd("e1"), etcd("e2")},
			want:  []string{"a/e1 at " + one, "a/e2 at " + two},
		},
		"copies of a disk": {
			nodes: []*coordv1.StatusResponse{leads("a"), with(leads("a"), func(s *coordv1.StatusResponse) { s.ProcessId = "another" })},
			want:  []string{"the nodes at " + one + " and " + two + " are copies", "empty the data directories"},
		},
		"two addresses of one node":      {nodes: []*coordv1.StatusResponse{leads("a"), leads("a")}},
		"a node that has no cluster yet": {nodes: []*coordv1.StatusResponse{leads("a"), {NodeId: "n2", ProcessId: "p2"}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, addrs := &fleet{}, []string{one, two, three}[:len(tc.nodes)]
				for i, says := range tc.nodes {
					f.start(t, addrs[i], says)
				}
				_, err := f.dial(t, strings.Join(addrs, ","))
				if tc.want == nil {
					if err != nil {
						t.Error(err)
					}
					return
				}
				wantErr(t, err, client.ErrWrongCluster)
				for _, want := range tc.want {
					if err != nil && !strings.Contains(err.Error(), want) {
						t.Errorf("%q does not say %q", err, want)
					}
				}
			})
		})
	}
}

// A node that restarts during the search has two process ids. This does not make it a copy of
// another node.
func TestRestartedNodeIsNoCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{}
		restarted := with(leads("a"), func(s *coordv1.StatusResponse) { s.ProcessId = "another" })
		f.start(t, one, leads("a")).next = restarted
		f.start(t, two, restarted)
		if _, err := f.dial(t, one+","+two); err != nil {
			t.Error(err)
		}
	})
}

// An endpoint that does not answer delays Dial only by the time for which it waits to compare
// clusters.
func TestDeadEndpointHardlyDelaysDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{}
		f.start(t, one, leads("a"))
		start := time.Now()
		if _, err := f.dial(t, silent+","+one); err != nil {
			t.Fatal(err)
		}
		if d := time.Since(start); d > 100*time.Millisecond {
			t.Errorf("it took %v", d)
		}
	})
}

// If ctx ends while Dial waits for a silent endpoint, the error has the answers of the other
// endpoints.
func TestNoQuorumIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{}
		f.start(t, one, &coordv1.StatusResponse{ClusterId: "a", NodeId: "n1", ProcessId: "p1", NotReadyReason: "no leader is known"})
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		_, err := client.Dial(ctx, silent+","+one+","+two, client.WithDialer(f.dialer))
		wantErr(t, err, client.ErrUnavailable, client.ErrNoLeader, context.DeadlineExceeded)
		want := "no leader at " + silent + ": no answer, nor at " + one + ": no leader is known, nor at " + two + ": connection refused"
		if err == nil || err.Error() != want {
			t.Errorf("got  %v\nwant %s", err, want)
		}
	})
}

// With WithCluster, only endpoints of that cluster count.
func TestPinnedCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{}
		a := f.start(t, one, leads("a"))
		f.start(t, two, with(leads("b"), func(s *coordv1.StatusResponse) { s.RestoredFrom = []string{"a"} }))
		if _, err := f.dial(t, one+","+two, client.WithCluster("a")); err != nil {
			t.Fatal(err)
		}
		if named, _ := a.named.Load(coordv1.SessionService_Attach_FullMethodName); named != "a" {
			t.Errorf("the session was opened for cluster %v", named)
		}
		if named, _ := a.named.Load(coordv1.ClusterService_Status_FullMethodName); named != "" {
			t.Errorf("Status was asked for cluster %v", named)
		}
		_, err := f.dial(t, two, client.WithCluster("a"))
		wantErr(t, err, client.ErrWrongCluster)
		if err == nil || !strings.Contains(err.Error(), "set COORD_CLUSTER=b") {
			t.Errorf("%v does not say that the cluster was restored", err)
		}
		_, err = f.dial(t, one, client.WithCluster("a b"))
		wantErr(t, err, client.ErrInvalid)
	})
}

func TestClusterOfTheEnvironment(t *testing.T) {
	t.Setenv("COORD_CLUSTER", "a")
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{}
		f.start(t, one, leads("b"))
		_, err := f.dial(t, one)
		wantErr(t, err, client.ErrWrongCluster)
		if _, err := f.dial(t, one, client.WithCluster("")); err != nil {
			t.Error(err)
		}
	})
}

// An endpoint now belongs to another cluster. A running client ignores it, even if its own cluster
// does not answer.
func TestStrayEndpointIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, log := &fleet{}, &testenv.Log{}
		f.start(t, one, leads("a"))
		c, err := f.dial(t, one+","+two, client.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
		if err != nil {
			t.Fatal(err)
		}
		stray := f.start(t, two, leads("b"))
		f.stop(one)
		time.Sleep(time.Minute)
		if _, attached := stray.named.Load(coordv1.SessionService_Attach_FullMethodName); attached {
			t.Error("the client opened a session in another cluster")
		}
		if n := log.Count("endpoint ignored"); n != 1 {
			t.Errorf("the log has %d lines about the endpoint", n)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = c.Mutex("m").LockContext(ctx)
		if err == nil || !strings.Contains(err.Error(), "it belongs to cluster b, not a") {
			t.Errorf("%v", err)
		}
		back := f.start(t, one, leads("a"))
		time.Sleep(5 * time.Second)
		if _, attached := back.named.Load(coordv1.SessionService_Attach_FullMethodName); !attached {
			t.Error("the client did not go back to its cluster")
		}
	})
}

// A node that has not applied the log yet does not know its cluster. The client remembers what other nodes have said.
func TestClientRemembersMoreThanANodeSays(t *testing.T) {
	behind := &coordv1.StatusResponse{NodeId: "n2", ProcessId: "p2", LeaderAddress: "127.0.0.8:1"}
	for name, tc := range map[string]struct {
		first, less, stray *coordv1.StatusResponse // the status of the nodes, one after another; first may be nil
		opts               []client.Option
	}{
		"the client has found it": {first: leads("a"), less: behind, stray: leads("b")},
		"the user has named it":   {less: behind, stray: leads("b"), opts: []client.Option{client.WithCluster("a")}},
		"the user has named its etcd": {
			less:  leads("a"),
			stray: with(leads("a"), func(s *coordv1.StatusResponse) { s.EngineClusterId = "e2" }),
			opts:  []client.Option{client.WithCluster("a/e1")},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fleet{}
				if tc.first == nil {
					f.start(t, two, tc.less)
				} else {
					f.start(t, one, tc.first)
				}
				if _, err := f.dial(t, one+","+two+","+three, tc.opts...); err != nil {
					t.Fatal(err)
				}
				if tc.first != nil {
					f.start(t, two, tc.less)
					f.stop(one)
					time.Sleep(10 * time.Second)
				}
				stray := f.start(t, three, tc.stray)
				f.stop(two)
				time.Sleep(10 * time.Second)
				if _, attached := stray.named.Load(coordv1.SessionService_Attach_FullMethodName); attached {
					t.Error("the client opened a session in another cluster")
				}
			})
		})
	}
}

// Without the cluster ID, a client would create invalid hold IDs and could later connect to another cluster.
func TestDialWaitsForTheClusterID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{}
		follower := f.start(t, one, &coordv1.StatusResponse{LeaderAddress: two})
		time.AfterFunc(time.Second, func() { follower.says.Store(&coordv1.StatusResponse{ClusterId: "a", LeaderAddress: two}) })
		if _, err := f.dial(t, one); err != nil {
			t.Fatal(err)
		}
		if got, _ := follower.named.Load(coordv1.SessionService_Attach_FullMethodName); got != "a" {
			t.Errorf("the session was opened for cluster %q, want a", got)
		}
	})
}

// The address of the leader may lead to an unrelated machine from here. The client ignores it, even
// if the node that names the address does not know its cluster yet.
func TestLeaderOfAnotherClusterIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{}
		f.start(t, one, &coordv1.StatusResponse{NodeId: "n1", ProcessId: "p1", LeaderAddress: two})
		stray := f.start(t, two, leads("b"))
		if _, err := f.dial(t, one, client.WithCluster("a")); err != nil {
			t.Fatal(err)
		}
		if _, attached := stray.named.Load(coordv1.SessionService_Attach_FullMethodName); attached {
			t.Error("the client opened a session in another cluster")
		}
	})
}

// A running client goes on in the cluster that was restored from its own, unless there are two such
// clusters.
func TestClientFollowsARestore(t *testing.T) {
	restored := func(id string) *coordv1.StatusResponse {
		return with(leads(id), func(s *coordv1.StatusResponse) { s.RestoredFrom = []string{"a"} })
	}
	etcd := func(engine string) *coordv1.StatusResponse {
		return with(leads("a"), func(s *coordv1.StatusResponse) { s.NodeId, s.EngineClusterId = engine, engine })
	}
	for name, tc := range map[string]struct {
		old      *coordv1.StatusResponse
		restored []*coordv1.StatusResponse
	}{
		"a backup": {leads("a"), []*coordv1.StatusResponse{restored("b"), restored("c")}},
		"an etcd":  {etcd("e1"), []*coordv1.StatusResponse{etcd("e2"), etcd("e3")}},
	} {
		for _, n := range []int{1, 2} {
			synctest.Test(t, func(t *testing.T) {
				f, log := &fleet{}, &testenv.Log{}
				f.start(t, one, tc.old)
				c, err := f.dial(t, one+","+two+","+three, client.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
				if err != nil {
					t.Fatal(err)
				}
				f.stop(one)
				var nodes []*fleetNode
				for i, says := range tc.restored[:n] {
					nodes = append(nodes, f.start(t, []string{two, three}[i], says))
				}
				time.Sleep(10 * time.Second)
				attached := 0
				for _, n := range nodes {
					if _, ok := n.named.Load(coordv1.SessionService_Attach_FullMethodName); ok {
						attached++
					}
				}
				if n == 1 {
					if attached != 1 || log.Count("the cluster was restored") != 1 {
						t.Errorf("%s: the client did not follow", name)
					}
					return
				}
				if attached != 0 || log.Count("the endpoints no longer belong to this client's cluster") != 1 {
					t.Errorf("%s: the client chose one of two", name)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err = c.Mutex("m").LockContext(ctx)
				wantErr(t, err, client.ErrWrongCluster, context.DeadlineExceeded)
			})
		}
	}
}

// A node that is waiting to be added belongs to no cluster. Only a node of the old cluster keeps a client from switching.
func TestEmptyNodeDoesNotHideARestore(t *testing.T) {
	for cluster, want := range map[string]bool{"": true, "a": false} {
		synctest.Test(t, func(t *testing.T) {
			f := &fleet{}
			f.start(t, one, leads("a"))
			if _, err := f.dial(t, one+","+two+","+three); err != nil {
				t.Fatal(err)
			}
			f.stop(one)
			f.start(t, three, &coordv1.StatusResponse{ClusterId: cluster, NodeId: "n3", ProcessId: "p3"})
			restored := f.start(t, two, with(leads("b"), func(s *coordv1.StatusResponse) { s.RestoredFrom = []string{"a"} }))
			time.Sleep(10 * time.Second)
			if _, switched := restored.named.Load(coordv1.SessionService_Attach_FullMethodName); switched != want {
				t.Errorf("next to a node of cluster %q, switched is %t", cluster, switched)
			}
		})
	}
}

// A node refuses a session because it belongs to another cluster. The client then leaves it.
func TestWrongClusterEndsTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{}
		var refusals atomic.Int64
		n := f.start(t, one, leads("a"))
		n.attach = func() error {
			if refusals.Add(1) == 1 {
				return apierror.New(coordv1.Reason_REASON_WRONG_CLUSTER, "attach", "another cluster", "", map[string]string{"cluster": "b"})
			}
			return nil
		}
		if _, err := f.dial(t, one); err != nil {
			t.Fatal(err)
		}
		if n.statuses.Load() < 2 {
			t.Error("the client did not ask again which cluster it is")
		}
	})
}
