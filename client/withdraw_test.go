package client_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

const notWithdrawn = "has not confirmed that this receiver has stopped"

// A stoppableReceiver starts receiving from the channel "jobs". The program exits as soon as stop returns.
type stoppableReceiver func(t *testing.T, c *client.Client) (stop func())

func stoppableReceivers() map[string]stoppableReceiver {
	work := func(ctx context.Context, c *client.Client) <-chan error {
		return begin(func() error {
			return client.NewChan[int](c, "jobs", 100, client.WithGrace(0)).Work(ctx, 2, func(ctx context.Context, _ job) error { return sleep(ctx, time.Hour) })
		})
	}
	return map[string]stoppableReceiver{
		"Work returns": func(t *testing.T, c *client.Client) func() {
			ctx, cancel := context.WithCancel(t.Context())
			result := work(ctx, c)
			return func() {
				cancel()
				testenv.Must(t, <-result)
			}
		},
		"Close during Work": func(t *testing.T, c *client.Client) func() {
			work(t.Context(), c)
			return func() { testenv.Must(t, c.Close()) }
		},
		"Shutdown during RecvAck": func(t *testing.T, c *client.Client) func() {
			d := begin(func() job { d, _ := client.NewChan[int](c, "jobs", 100).RecvAck(t.Context()); return d })
			return func() {
				_ = c.Shutdown(within(t, 0)) // fails if the job is unfinished
				<-d
			}
		},
	}
}

// The receiver is idle, has a job, or is granted one that it does not learn of.
func TestStopDuringAnOutageCostsNoAttempt(t *testing.T) {
	for name, start := range stoppableReceivers() {
		for _, sent := range []string{"before the outage", "during the outage", "after the exit"} {
			t.Run(name+", job sent "+sent, func(t *testing.T) {
				inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
					var log logBook
					c, other := cluster.Dial(client.WithTTL(time.Minute), log.option()), cluster.Dial()
					jobs, stop := queueOf(t, other, 0, 5), start(t, c)
					sendIf := func(when string) {
						if synctest.Wait(); sent == when {
							jobs.Send(1)
						}
						synctest.Wait()
					}
					sendIf("before the outage")
					cluster.Pause(c)
					sendIf("during the outage")
					resume := time.AfterFunc(8*time.Second, func() { cluster.Resume(c) })
					stop()
					resume.Stop()
					cluster.Pause(c)
					sendIf("after the exit")
					wantEqual(t, "jobs and their attempts", drain(t, other, "jobs"), "1/1")
					wantEqual(t, "warnings", len(log.find(notWithdrawn)), 0)
				})
			})
		}
	}
}

func TestStopDuringAFailoverWithdrawsTheReceive(t *testing.T) {
	for name, start := range stoppableReceivers() {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
				c := cluster.Dial(client.WithTTL(time.Minute))
				stop := start(t, c)
				synctest.Wait()
				cluster.Leader().Pause()
				stop()
				cluster.Pause(c)
				wantHeld(t, cluster.Dial(), client.KindChan, "jobs", 0, 0)
			})
		})
	}
}

func TestStopGivesUpWithAWarning(t *testing.T) {
	for name, start := range stoppableReceivers() {
		for ttl, limit := range map[time.Duration]time.Duration{time.Minute: 10 * time.Second, 5 * time.Second: 4500 * time.Millisecond} {
			t.Run(name+", TTL "+ttl.String(), func(t *testing.T) {
				inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
					var log logBook
					c := cluster.Dial(client.WithTTL(ttl), log.option())
					stop := start(t, c)
					synctest.Wait()
					cluster.Pause(c)
					began := time.Now()
					stop()
					wantAfter(t, began, limit)
					wantEqual(t, "a warning was logged", len(log.find(notWithdrawn)) > 0, true)
				})
			})
		}
	}
}

func TestCloseWithoutReceivesStaysQuick(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		var log logBook
		c := cluster.Dial(log.option())
		d := must(queueOf(t, c, 1, 0).RecvAck(t.Context()))(t)
		testenv.Must(t, errors.Join(d.Ack(t.Context()), errOf(c.Mutex("m").LockContext(t.Context()))))
		cluster.Pause(c)
		began := time.Now()
		testenv.Must(t, c.Close())
		wantAfter(t, began, time.Second)
		wantEqual(t, "warnings", len(log.find(notWithdrawn)), 0)
	})
}

// The client reattaches in between. The cluster would count an attempt if the Attach did not list the cancelled call.
func TestReceiveCancelledWithoutAStreamCostsNoAttempt(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		c, other := cluster.Dial(client.WithTTL(time.Minute)), cluster.Dial()
		jobs := queueOf(t, other, 0, 5)
		result := begin(func() error { return errOf(client.NewChan[int](c, "jobs", 100).RecvAck(within(t, 5*time.Second))) })
		cluster.AwaitWaiters(client.KindChan, "jobs", 1)
		cluster.Pause(c)
		cluster.KillLeader()
		jobs.Send(1)
		wantErr(t, <-result, context.DeadlineExceeded)
		cluster.Resume(c)
		testenv.Must(t, c.Close())
		wantEqual(t, "jobs and their attempts", drain(t, other, "jobs"), "1/1")
	})
}
