package client_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/testenv"
)

// A detour can lead all connections of a client to a node of another cluster.
type detour struct {
	lis  *bufconn.Listener
	says atomic.Pointer[coordv1.StatusResponse] // nil while the connections reach the client's cluster

	mu    sync.Mutex
	conns []net.Conn
}

func newDetour(t *testing.T) *detour {
	d := &detour{lis: bufconn.Listen(1 << 16)}
	srv := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(s); method == coordv1.ClusterService_Status_FullMethodName {
			return s.SendMsg(d.says.Load())
		}
		return apierror.New(coordv1.Reason_REASON_WRONG_CLUSTER, "call", "another cluster", "", nil)
	}))
	go func() { _ = srv.Serve(d.lis) }() // until Stop
	t.Cleanup(srv.Stop)
	return d
}

func (d *detour) wrap(conn net.Conn) net.Conn {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.says.Load() != nil {
		_ = conn.Close()
		if other, err := d.lis.Dial(); err == nil {
			conn = other
		}
	}
	d.conns = append(d.conns, conn)
	return conn
}

// leadTo closes the connections. New ones reach a node with the given status, or the client's cluster if that is nil.
func (d *detour) leadTo(says *coordv1.StatusResponse) {
	synctest.Wait()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, conn := range d.conns {
		_ = conn.Close()
	}
	d.conns = nil
	d.says.Store(says)
}

// firstError skips unknown outcomes, because Chan.All continues after them.
func firstError[T any](seq iter.Seq2[T, error]) error {
	for _, err := range seq {
		if err != nil && !errors.Is(err, client.ErrUnknown) {
			return err
		}
	}
	return nil
}

// startLoops starts every kind of long-running call, and waits until each is established.
func startLoops(t *testing.T, c *client.Client) map[string]<-chan error {
	ctx, results := t.Context(), make(map[string]<-chan error)
	lead := func(ctx context.Context, _ client.Token) error { <-ctx.Done(); return ctx.Err() }
	own := func(ctx context.Context, _ int, term client.Token) error { return lead(ctx, term) }
	work := func(ctx context.Context, _ *client.Delivery[int]) error { return lead(ctx, 0) }
	ch := func(name string) *client.Chan[int] { return client.NewChan[int](c, name, 1) }
	ch("busy").Send(1)
	for name, loop := range map[string]func() error{
		"an idle worker":   func() error { return ch("idle").Work(ctx, 2, work) },
		"a busy worker":    func() error { return ch("busy").Work(ctx, 1, work) },
		"All":              func() error { return firstError(ch("all").All(ctx)) },
		"Deliveries":       func() error { return firstError(ch("deliveries").Deliveries(ctx)) },
		"a candidate":      func() error { return c.Election("e").Run(ctx, "a", lead) },
		"its rival":        func() error { return c.Election("e").Run(ctx, "b", lead) },
		"an observer":      func() error { return firstError(c.Election("e").Observe(ctx)) },
		"a shard worker":   func() error { return c.Shards("s", 2).Run(ctx, "a", own) },
		"a shard observer": func() error { return firstError(c.Shards("s", 2).Observe(ctx)) },
		"a watch":          func() error { return firstError(client.NewMap[string, int](c, "m").Watch(ctx, 0)) },
	} {
		results[name] = begin(loop)
	}
	time.Sleep(5 * time.Second)
	return results
}

func wantRunning(t *testing.T, loops map[string]<-chan error) {
	t.Helper()
	synctest.Wait()
	for name, result := range loops {
		if len(result) > 0 {
			t.Fatalf("%s has ended: %v", name, <-result)
		}
	}
}

func TestLoopsEndWhenTheClusterIsReplaced(t *testing.T) {
	restored := with(leads("new"), func(s *coordv1.StatusResponse) { s.RestoredFrom = []string{"coordtest"} })
	for name, tt := range map[string]struct {
		says *coordv1.StatusResponse
		opt  client.Option
	}{
		"a short lease":                 {leads("new"), client.WithTTL(10 * time.Second)},
		"a long lease":                  {leads("new"), client.WithTTL(time.Hour)},
		"a restore of a pinned cluster": {restored, client.WithCluster("coordtest")},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
				d := newDetour(t)
				c := cluster.Dial(client.WrapConns(d.wrap), tt.opt)
				loops := startLoops(t, c)
				d.leadTo(tt.says)
				time.Sleep(29 * time.Second)
				wantRunning(t, loops)
				time.Sleep(11 * time.Second)
				for name, result := range loops {
					if len(result) == 0 {
						t.Errorf("%s is still running", name)
						continue
					}
					err := <-result
					wantErr(t, err, client.ErrWrongCluster)
					wantEqual(t, name+" gives advice", strings.Contains(fmt.Sprint(err), "restart this program"), true)
				}
				wantErr(t, errOf(c.Mutex("m").LockContext(t.Context())), client.ErrWrongCluster)
				wantErr(t, c.Ping(t.Context()), client.ErrWrongCluster)
				err, _ := panicOf(func() { c.Mutex("m").TryLock() }).(error)
				wantErr(t, err, client.ErrWrongCluster)

				d.leadTo(nil)
				time.Sleep(5 * time.Second)
				testenv.Must(t, errOf(c.Mutex("m").LockContext(t.Context())))
			})
		})
	}
}

func TestLoopsOutlastAClusterThatIsNoReplacement(t *testing.T) {
	notReady := with(leads("new"), func(s *coordv1.StatusResponse) { s.Ready = false })
	for name, phases := range map[string][]*coordv1.StatusResponse{
		"not ready":       {notReady, notReady, notReady},
		"an empty node":   {{ProcessId: "p"}, {ProcessId: "p"}, {ProcessId: "p"}},
		"twice, briefly":  {leads("new"), nil, leads("new")},
		"ready, at times": {leads("new"), notReady, leads("new")},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				d := newDetour(t)
				loops := startLoops(t, cluster.Dial(client.WrapConns(d.wrap)))
				for _, says := range append(phases, nil) {
					d.leadTo(says)
					time.Sleep(25 * time.Second)
				}
				wantRunning(t, loops)
			})
		})
	}
}

// An endpoint that does not respond might still belong to the client's cluster.
func TestOneStrayEndpointIsNoReplacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{}
		f.start(t, one, leads("a"))
		c := must(f.dial(t, one+","+two))(t)
		f.start(t, two, leads("b"))
		f.stop(one)
		wantErr(t, errOf(c.Mutex("m").LockContext(within(t, 5*time.Minute))), context.DeadlineExceeded)
	})
}

// The old cluster might have applied a change that was in flight.
func TestChangeInAReplacedClusterHasAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{}
		f.start(t, one, leads("a"))
		c := must(f.dial(t, one))(t)
		sent := begin(func() error { return client.NewChan[int](c, "c", 1).SendContext(within(t, time.Minute), 1) })
		synctest.Wait()
		f.stop(one)
		f.start(t, one, leads("b")).attach = func() error {
			return apierror.New(coordv1.Reason_REASON_WRONG_CLUSTER, "attach", "another cluster", "", nil)
		}
		start := time.Now()
		wantErr(t, <-sent, client.ErrUnknown)
		wantEqual(t, "the deadline has passed", time.Since(start) >= time.Minute, false)
	})
}
