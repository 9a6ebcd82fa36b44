package client_test

import (
	"context"
	"errors"
	"io"
	"net"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// A grpcProxy forwards each call to a node separately, as nginx does.
type grpcProxy struct {
	node *grpc.ClientConn

	unshared     bool                          // the node is a follower, so each session needs its own stream
	delay        func(bytes int) time.Duration // for each request; may be nil
	streams      atomic.Int64                  // session streams and watches opened so far
	dropUntil    atomic.Int64                  // streams up to this number are silently dropped
	dropRenewals atomic.Int64                  // Renew calls that are yet to be silently dropped
	requests     atomic.Int64                  // messages on session streams
}

// drop silently drops the open streams, and the given number of later ones.
func (p *grpcProxy) drop(later int64) {
	synctest.Wait()
	p.dropUntil.Store(p.streams.Load() + later)
}

func (p *grpcProxy) dial(t *testing.T, cluster *coordtest.Cluster, opts ...client.Option) *client.Client {
	dial, port := cluster.Dial().Dialer()
	node := cluster.Leader()
	if p.unshared {
		if node = cluster.Node(0); node.Name() == cluster.Leader().Name() {
			node = cluster.Node(1)
		}
	}
	p.node = must(grpc.NewClient("passthrough:///"+net.JoinHostPort(node.Name(), port),
		grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials())))(t)
	lis, srv := bufconn.Listen(4<<10), grpc.NewServer(grpc.UnknownServiceHandler(p.forward), grpc.InitialWindowSize(1<<20), grpc.MaxConcurrentStreams(128))
	var served sync.WaitGroup
	served.Go(func() { _ = srv.Serve(lis) })
	t.Cleanup(func() {
		srv.Stop()
		served.Wait()
		testenv.Must(t, p.node.Close())
	})
	viaProxy := client.WithDialer(func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) })
	return cluster.Dial(append([]client.Option{viaProxy}, opts...)...)
}

func (p *grpcProxy) forward(_ any, down grpc.ServerStream) error {
	ctx := down.Context()
	method, _ := grpc.Method(ctx)
	name, number := path.Base(method), int64(0)
	if strings.HasPrefix(name, "Attach") || name == "Watch" {
		number = p.streams.Add(1)
	}
	if name == "Renew" && p.dropRenewals.Add(-1) >= 0 {
		<-ctx.Done()
		return ctx.Err()
	}
	up, err := p.node.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}
	passes := func() bool { return number == 0 || number > p.dropUntil.Load() }
	go func() {
		for m := new(emptypb.Empty); down.RecvMsg(m) == nil; m = new(emptypb.Empty) {
			if number != 0 {
				p.requests.Add(1)
			}
			if p.delay != nil && name != "Status" {
				select {
				case <-time.After(p.delay(proto.Size(m))):
				case <-ctx.Done():
				}
			}
			if passes() && ctx.Err() == nil {
				_ = up.SendMsg(m) // RecvMsg reports the error
			}
		}
		if passes() {
			_ = up.CloseSend()
		}
	}()
	for {
		m := new(emptypb.Empty)
		switch err := up.RecvMsg(m); {
		case !passes():
			<-ctx.Done()
			return ctx.Err()
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		if err := down.SendMsg(m); err != nil {
			return err
		}
	}
}

// watchValue returns the latest value that c has seen in the map "m".
func watchValue(t *testing.T, c *client.Client) *atomic.Value {
	var latest atomic.Value
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		for e, err := range client.NewMap[string, string](c, "m").Watch(t.Context(), 0) {
			if err == nil {
				latest.Store(e.Value)
			}
		}
	})
	synctest.Wait()
	return &latest
}

func TestDroppedStreamIsReopened(t *testing.T) {
	for _, unshared := range []bool{false, true} {
		for _, ttl := range []time.Duration{10 * time.Second, time.Hour} {
			for later := range int64(2) {
				inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
					p := &grpcProxy{unshared: unshared}
					c := p.dial(t, cluster, client.WithTTL(ttl))
					kept, released := must(c.Mutex("kept").LockContext(t.Context()))(t), must(c.Mutex("m").LockContext(t.Context()))(t)
					p.drop(later)
					testenv.Must(t, released.Unlock(within(t, 10*time.Second+time.Duration(later)*30*time.Second)))
					testenv.Must(t, kept.Err())
				})
			}
		}
	}
}

func TestWaiterOnDroppedStreamKeepsItsPlace(t *testing.T) {
	for _, unshared := range []bool{false, true} {
		for _, batched := range []bool{false, true} {
			inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
				p := &grpcProxy{unshared: unshared}
				c := p.dial(t, cluster)
				if batched {
					defer must(c.NewSession(t.Context()))(t).Close()
				}
				h := must(cluster.Dial().Mutex("m").LockContext(t.Context()))(t)
				first := begin(func() error { return errOf(c.Mutex("m").LockContext(within(t, 80*time.Second))) })
				cluster.AwaitWaiters(client.KindLock, "m", 1)
				other := cluster.Dial()
				second := begin(func() error { return errOf(other.Mutex("m").LockContext(within(t, 90*time.Second))) })
				time.Sleep(time.Minute)
				p.drop(0)
				time.Sleep(15 * time.Second)
				testenv.Must(t, h.Unlock(t.Context()))
				testenv.Must(t, <-first)
				wantErr(t, <-second, context.DeadlineExceeded)
			})
		}
	}
}

// The proxy's idle connections to the node are dropped too, and each of them swallows a call.
func TestHoldSurvivesDroppedRenewals(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		p := new(grpcProxy)
		h := must(p.dial(t, cluster).Mutex("m").LockContext(t.Context()))(t)
		p.drop(0)
		p.dropRenewals.Store(3)
		time.Sleep(time.Minute)
		testenv.Must(t, h.Unlock(t.Context()))
	})
}

func TestDroppedWatchResumes(t *testing.T) {
	for later := range int64(2) {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			p := new(grpcProxy)
			latest := watchValue(t, p.dial(t, cluster, client.WithTTL(time.Hour)))
			p.drop(later)
			testenv.Must(t, client.NewMap[string, string](cluster.Dial(), "m").StoreContext(t.Context(), "k", "new"))
			time.Sleep(time.Duration(1+later) * 15 * time.Second)
			wantEqual(t, "value", latest.Load(), "new")
			p.dropUntil.Store(0)
		})
	}
}

func TestIdleStreamsAreLeftAlone(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		p := new(grpcProxy)
		c := p.dial(t, cluster, client.WithTTL(time.Hour))
		watchValue(t, c)
		h := must(cluster.Dial().Mutex("m").LockContext(t.Context()))(t)
		before := p.requests.Load()
		wantErr(t, errOf(c.Mutex("m").LockContext(within(t, 10*time.Minute))), context.DeadlineExceeded)
		synctest.Wait()
		wantEqual(t, "messages: the call, one RenewFrame and the cancellation", p.requests.Load()-before, 3)
		wantEqual(t, "streams", p.streams.Load(), 2)
		testenv.Must(t, h.Unlock(t.Context()))
	})
}

func TestSlowLeaderKeepsItsStreams(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		var delay atomic.Int64
		p := &grpcProxy{delay: func(int) time.Duration { return time.Duration(delay.Load()) }}
		c := p.dial(t, cluster, client.WithTTL(time.Hour))
		delay.Store(int64(25 * time.Second))
		must(c.Mutex("m").LockContext(t.Context()))(t)
		delay.Store(0)
		wantEqual(t, "streams", p.streams.Load(), 1)
	})
}

// A narrowConn transfers 40 KiB per second in each direction.
type narrowConn struct{ net.Conn }

func (c narrowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	time.Sleep(time.Duration(n) * time.Second / (40 << 10))
	return n, err
}

func (c narrowConn) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(len(b)) * time.Second / (40 << 10))
	return c.Conn.Write(b)
}

// storeLarge makes c send almost 1 MiB at once.
func storeLarge(t *testing.T, c *client.Client) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for range 16 {
		wg.Go(func() {
			err := client.NewMap[string, string](c, "m").StoreContext(within(t, 5*time.Minute), "k", strings.Repeat("x", 60<<10))
			if err != nil {
				t.Error(err)
			}
		})
	}
}

func TestSlowLinkKeepsItsStreams(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		p := new(grpcProxy)
		c := p.dial(t, cluster, client.WithTTL(time.Hour), client.WrapConns(func(c net.Conn) net.Conn { return narrowConn{c} }))
		watchValue(t, c)
		storeLarge(t, c)
		time.Sleep(time.Minute)
		wantEqual(t, "streams", p.streams.Load(), 2)
	})
}

func TestLargeSendPassesASlowProxy(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		p := &grpcProxy{delay: func(bytes int) time.Duration { return time.Duration(bytes>>14) * time.Second }}
		storeLarge(t, p.dial(t, cluster, client.WithTTL(time.Hour)))
	})
}
