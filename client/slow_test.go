package client_test

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// slowDial delays each connection attempt by the duration that delay returns.
func slowDial(delay func() time.Duration) client.Option {
	return client.BeforeDial(func(ctx context.Context) error {
		select {
		case <-time.After(delay()):
		case <-ctx.Done():
		}
		return ctx.Err()
	})
}

func TestSlowConnectionsOnlyDelay(t *testing.T) {
	for _, delay := range []time.Duration{1200 * time.Millisecond, 5 * time.Second} {
		inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
			start := time.Now()
			c := cluster.Dial(slowDial(func() time.Duration { return delay }), client.WithTTL(time.Minute))
			if took := time.Since(start); took > delay+100*time.Millisecond {
				t.Errorf("Dial took %v with a delay of %v", took, delay)
			}
			h := must(c.Mutex("m").LockContext(t.Context()))(t)
			cluster.KillLeader()
			testenv.Must(t, h.Unlock(within(t, delay+time.Second)))
		})
	}
}

func TestHungAttemptDoesNotDelayRecovery(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		var attempts atomic.Int64
		start := time.Now()
		cluster.Dial(slowDial(func() time.Duration { return time.Duration(max(0, 3-attempts.Add(1))) * time.Hour }))
		wantEqual(t, "time for two hung attempts", time.Since(start).Round(100*time.Millisecond), 2*time.Second)
	})
}

func TestSlowCommitsOnlyDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const commit = 4 * time.Second
		n := &scripted{
			attach: func() error { time.Sleep(commit); return nil },
			stream: func(_ *coordv1.Attach, s coordv1.SessionService_AttachServer) error {
				if _, err := s.Recv(); err != nil {
					return err
				}
				time.Sleep(commit)
				err := s.Send(&coordv1.AttachResponse{Frame: &coordv1.AttachResponse_Outcomes{Outcomes: &coordv1.Outcomes{
					Outcomes: []*coordv1.Outcome{{Seq: 1, Code: coordv1.Code_CODE_GRANTED, Token: 7}},
				}}})
				<-s.Context().Done()
				return err
			},
		}
		wantEqual(t, "TryLock", n.dial(t).Mutex("m").TryLock(), true)
	})
}

func TestOutageDoesNotExtendTryTimeout(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial(client.WithTTL(time.Hour))
		cluster.Pause(c)
		time.AfterFunc(time.Second, func() { cluster.Resume(c) })
		first, second := begin(func() error { return c.Ping(t.Context()) }), c.Ping(t.Context())
		testenv.Must(t, <-first)
		testenv.Must(t, second)
		cluster.Pause(c)
		start := time.Now()
		wantEqual(t, "TryLock", c.Mutex("m").TryLock(), false)
		wantAfter(t, start, time.Second)
	})
}

func TestSearchesShareConnections(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		cluster.Partition([]*coordtest.Node{cluster.Node(0)}, []*coordtest.Node{cluster.Node(1)}, []*coordtest.Node{cluster.Node(2)})
		time.Sleep(2 * time.Second)
		var dials atomic.Int64
		cluster.Dial(client.WithLazyConnect(), client.BeforeDial(func(context.Context) error { dials.Add(1); return nil }))
		time.Sleep(900 * time.Millisecond)
		wantEqual(t, "connections", dials.Load(), 3)
	})
}

func TestDialerThatIgnoresItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		conn, peer := net.Pipe()
		_, err := client.Dial(within(t, 500*time.Millisecond), "127.0.0.1:1", client.WithDialer(func(context.Context, string) (net.Conn, error) {
			time.Sleep(time.Minute)
			return conn, nil
		}))
		wantEqual(t, "Dial has failed", err != nil, true)
		wantEqual(t, "time in Dial", time.Since(start), 500*time.Millisecond)
		_, err = peer.Read(make([]byte, 1))
		wantEqual(t, "the late connection", err, io.EOF)
	})
}
