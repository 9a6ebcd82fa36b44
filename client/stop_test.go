package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// Whatever ends a hold is sent and succeeds, with a context that has ended and with that of the hold.
func TestHoldEndsWhateverTheContext(t *testing.T) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	for name, contextOf := range map[string]func(job) context.Context{"own": job.Context, "ended": func(job) context.Context { return ended }} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			c, ctx := cluster.Dial(), t.Context()
			queueOf(t, cluster.Dial(), 3, 1)
			jobs := client.NewChan[int](c, "jobs", 100)
			first, second, third := must(jobs.RecvAck(ctx))(t), must(jobs.RecvAck(ctx))(t), must(jobs.RecvAck(ctx))(t)
			testenv.Must(t, errOf(first.Fail(contextOf(first), errors.New("failed"))))
			testenv.Must(t, second.Reject(contextOf(second), errors.New("rejected")))
			testenv.Must(t, third.Ack(contextOf(third)))
			wantEqual(t, name+": jobs that are left", jobs.Len(), 0)
			wantEqual(t, name+": dead letters", drain(t, c, "dead"), "1/failed 2/rejected")
		})
	}
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		hold := must(c.Mutex("m").LockContext(ctx))(t)
		testenv.Must(t, hold.Unlock(hold.Context()))
		leadership := must(c.Election("e").Campaign(ctx, ""))(t)
		testenv.Must(t, leadership.Resign(leadership.Context()))
		d := must(queueOf(t, c, 1, 0).RecvAck(ctx))(t)
		testenv.Must(t, d.Nack(d.Context()))

		ctx, stop := context.WithCancel(ctx)
		testenv.Must(t, c.Once("o").DoContext(ctx, func(context.Context, client.Token) error { stop(); return nil }))
		cluster.Dial().Once("o").Do(func() { t.Error("a function that had succeeded runs again") })
	})
}

// An Ack whose context ends while there is no connection is still sent afterwards.
func TestAckOutlastsItsContext(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial(client.WithTTL(time.Minute))
		jobs := queueOf(t, c, 1, 0)
		d := must(jobs.RecvAck(t.Context()))(t)
		node := cluster.KillLeader()
		time.Sleep(time.Second)
		wantErr(t, d.Ack(within(t, time.Second)), context.DeadlineExceeded, client.ErrUnknown)
		node.Restart()
		wantEqual(t, "jobs that are left", jobs.Len(), 0)
	})
}

func TestDoReturnsWhenTheLeaseIsOver(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, began := cluster.Dial(), time.Now()
		testenv.Must(t, c.Mutex("m").Do(within(t, time.Hour), func(context.Context, client.Token) error {
			cluster.Pause(c)
			return nil
		}))
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("Do took %v", took)
		}
	})
}

// A nil from Unlock says that the lock is free, which the end of the client's lease does not prove.
func TestUnlockReportsAnUnconfirmedRelease(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		h, err := c.Mutex("m").LockContext(t.Context())
		testenv.Must(t, err)
		cluster.Pause(c)
		wantErr(t, h.Unlock(within(t, time.Minute)), client.ErrUnknown)
	})
}

func TestGracePeriod(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, grace := cluster.Dial(), client.WithGrace(2*time.Second)
		work := func(ctx context.Context) error { return sleep(ctx, time.Hour) }
		fenced := func(ctx context.Context, _ client.Token) error { return work(ctx) }
		for _, run := range []func(context.Context) error{
			func(ctx context.Context) error { return c.Mutex("m", grace).Do(ctx, fenced) },
			func(ctx context.Context) error { return c.RWMutex("m", grace).RDo(ctx, work) },
			func(ctx context.Context) error { return c.Semaphore("s", 1, grace).Do(ctx, 1, work) },
			func(ctx context.Context) error { return c.Once("o", grace).DoContext(ctx, fenced) },
			func(ctx context.Context) error { return c.Election("e", grace).Run(ctx, "", fenced) },
			func(ctx context.Context) error {
				result := make(chan error)
				testenv.Must(t, c.WaitGroup("g", grace).GoContext(ctx, func(ctx context.Context) { result <- work(ctx) }))
				return <-result
			},
		} {
			began := time.Now()
			wantErr(t, run(within(t, time.Second)), context.DeadlineExceeded)
			wantAfter(t, began, 3*time.Second)
		}
	})
}

// Requeue and Shutdown do not count the attempt. Close does, because a program also calls it while it panics.
func TestOrderlyStopCostsNoAttempt(t *testing.T) {
	for _, attempts := range []int{0, 9} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			queueOf(t, cluster.Dial(), 1, attempts)
			for _, stop := range []struct {
				how  func(*client.Client, job)
				next int
			}{
				{func(_ *client.Client, d job) { testenv.Must(t, d.Requeue(d.Context())) }, 1},
				{func(c *client.Client, _ job) {
					wantErr(t, c.Shutdown(within(t, time.Second)), context.DeadlineExceeded)
				}, 1},
				{func(c *client.Client, _ job) { testenv.Must(t, c.Close()) }, 2},
			} {
				c := cluster.Dial()
				stop.how(c, must(queueOf(t, c, 0, 0).RecvAck(t.Context()))(t))
				next := must(queueOf(t, cluster.Dial(), 0, 0).RecvAck(t.Context()))(t)
				wantEqual(t, "the next attempt", next.Attempt, stop.next)
				testenv.Must(t, next.Requeue(t.Context()))
			}
		})
	}
}
