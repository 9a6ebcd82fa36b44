package app

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/clitest"
)

// slowAccepts is a [stats.Handler] that delays and counts a server's connections.
type slowAccepts struct {
	delay time.Duration
	count atomic.Int64
}

func (s *slowAccepts) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context {
	s.count.Add(1)
	time.Sleep(s.delay)
	return ctx
}

func (*slowAccepts) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }
func (*slowAccepts) HandleRPC(context.Context, stats.RPCStats)                       {}
func (*slowAccepts) HandleConn(context.Context, stats.ConnStats)                     {}

// A call reuses the connection that checked the cluster, and gets extra time in case it must fail over.
func TestSlowConnectionIsReused(t *testing.T) {
	accepts := &slowAccepts{delay: 50 * time.Millisecond}
	var node watchedNode
	node.cluster.Store("c")
	live := clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterClusterServiceServer(s, &node) }, grpc.StatsHandler(accepts))
	a := &App{Endpoints: strings.Join([]string{clitest.UnusedAddress(t), live}, ","), Timeout: Duration(time.Minute)}
	err := a.WithNodes(func(n *Nodes) error {
		return n.Call(t.Context(), "test", func(ctx context.Context, conn grpc.ClientConnInterface) error {
			if got, least := n.timeout(), time.Minute+2*accepts.delay; got < least {
				t.Errorf("the timeout is %v, want at least %v", got, least)
			}
			_, err := coordv1.NewClusterServiceClient(conn).Status(ctx, &coordv1.StatusRequest{})
			return err
		})
	})
	if err != nil || accepts.count.Load() != 1 {
		t.Errorf("got %d connections and error %v, want one connection", accepts.count.Load(), err)
	}
}

func TestTimeOfAnAttempt(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		name                string
		explicit, responded bool
		connectTime, want   time.Duration
	}{
		{"equal share", false, false, 0, s},
		{"live node", false, true, 0, 2 * s},
		{"slow connections", false, false, 5 * s, 6 * s},
		{"explicit timeout", true, false, 5 * s, s},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := &App{Timeout: Duration(4 * s), TimeoutSet: c.explicit}
			n := (&Route{app: a, targets: []string{"a:1", "b:1", "c:1", "d:1"}, connectTime: c.connectTime}).OpenNodes()
			defer n.Close()
			var deadline time.Time
			call := func(ctx context.Context, _ grpc.ClientConnInterface) error {
				deadline, _ = ctx.Deadline()
				return nil
			}
			if c.responded {
				_ = n.Call(t.Context(), "test", call)
			}
			if err := n.Call(t.Context(), "test", call); err != nil || time.Until(deadline) != c.want {
				t.Errorf("%s: got %v and error %v, want %v", c.name, time.Until(deadline), err, c.want)
			}
		})
	}
}
