package client_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/testenv"
)

// This service starts even if the cluster is down, and reports that it is ready once it can use the
// cluster.
func ExampleClient_Ping() {
	c, stop := dial(client.WithLazyConnect())
	defer stop()

	ready := func(w http.ResponseWriter, r *http.Request) {
		if err := c.Ping(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	}

	for code := 0; code != http.StatusOK; { // poll, as an orchestrator would
		response := httptest.NewRecorder()
		ready(response, httptest.NewRequest(http.MethodGet, "/readyz", nil))
		code = response.Code
	}
	fmt.Println("ready")
	// Output: ready
}

func TestPingNeedsQuorum(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		testenv.Must(t, c.Ping(t.Context()))
		cluster.Partition([]*coordtest.Node{cluster.Node(0)}, []*coordtest.Node{cluster.Node(1)}, []*coordtest.Node{cluster.Node(2)})
		ctx := within(t, 5*time.Second)
		wantErr(t, c.Ping(ctx), client.ErrUnavailable)
		testenv.Must(t, ctx.Err())
		cluster.Heal()
		cluster.Leader()
		testenv.Must(t, c.Ping(t.Context()))

		cluster.Pause(c)
		wantErr(t, c.Ping(within(t, time.Millisecond)), client.ErrUnavailable, context.DeadlineExceeded)
		pending := begin(func() error { return c.Ping(t.Context()) })
		testenv.Must(t, c.Close())
		wantErr(t, <-pending, client.ErrClientClosed)
		wantErr(t, c.Ping(t.Context()), client.ErrClientClosed)
	})
}

func TestLazyConnect(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		node, start := cluster.KillLeader(), time.Now()
		c := cluster.Dial(client.WithLazyConnect())
		testenv.Must(t, must(c.NewSession(t.Context()))(t).Close())
		testenv.Must(t, cluster.Dial(client.WithLazyConnect()).Shutdown(t.Context()))
		wantErr(t, c.Ping(t.Context()), client.ErrUnavailable)
		wantAfter(t, start, 0)
		if s := c.Session(); s.ID != "" || !s.Deadline.IsZero() {
			t.Errorf("session before the first connection: %+v", s)
		}
		wantErr(t, context.Cause(c.Session().Context()), client.ErrUnavailable)
		wantEqual(t, "TryLock", c.Mutex("m").TryLock(), false)
		wantEqual(t, "TrySend", client.NewChan[int](c, "c", 1).TrySend(1), false)

		locked := begin(func() error { return errOf(c.Mutex("m").LockContext(t.Context())) })
		added := begin(func() error { c.WaitGroup("g").Add(1); return nil })
		time.Sleep(15 * time.Second)
		node.Restart()
		testenv.Must(t, <-locked)
		testenv.Must(t, <-added)
		testenv.Must(t, c.Ping(t.Context()))
		testenv.Must(t, c.Session().Context().Err())
	})
}

func TestLazyConnectReportsMisconfiguration(t *testing.T) {
	wantErr(t, errOf(client.Dial(t.Context(), "nowhere", client.WithLazyConnect(), noNetwork(t))), client.ErrInvalid)
	quota := must(status.New(codes.ResourceExhausted, "1 of 1 sessions").WithDetails(
		&errdetails.ErrorInfo{Domain: rpcerror.Domain, Reason: "LIMIT", Metadata: map[string]string{"resource": "sessions"}}))(t).Err()
	for cluster, want := range map[string]error{"other": client.ErrWrongCluster, "": client.ErrLimit} {
		synctest.Test(t, func(t *testing.T) {
			var log logBook
			c := (&scripted{attach: func() error { return quota }}).dial(t, client.WithLazyConnect(), client.WithCluster(cluster), log.option())
			ctx := within(t, 65*time.Second)
			wantErr(t, errOf(c.Mutex("m").LockContext(ctx)), want)
			<-ctx.Done()
			wantErr(t, c.Ping(t.Context()), want)
			wantEqual(t, "warnings", len(log.find("retrying after an error")), 2)
		})
	}
}
