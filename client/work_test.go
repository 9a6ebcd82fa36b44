package client_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

type job = *client.Delivery[int]

// queueOf returns the channel "jobs" with the elements 1 to n. It gives an element up after the given attempts.
func queueOf(t *testing.T, c *client.Client, n, attempts int, opts ...client.HandleOption) *client.Chan[int] {
	t.Helper()
	jobs := client.NewChan[int](c, "jobs", 100, opts...)
	if attempts > 0 {
		testenv.Must(t, jobs.SetRetryPolicy(t.Context(), client.RetryPolicy{MaxAttempts: attempts, Backoff: time.Second, DeadLetter: "dead"}))
	}
	for i := range n {
		jobs.Send(i + 1)
	}
	return jobs
}

// drain receives what a channel has, and returns each element with its attempt, or with its reason if it is dead.
func drain(t *testing.T, c *client.Client, name string) string {
	t.Helper()
	var all []string
	for d, err := range client.NewChan[int](c, name, client.AnyCapacity).Deliveries(within(t, 3*time.Second)) {
		if err != nil {
			break
		}
		detail := fmt.Sprint(d.Attempt)
		if d.DeadLetter != nil {
			detail, _, _ = strings.Cut(d.DeadLetter.Reason, "\n")
		}
		all = append(all, fmt.Sprintf("%d/%s", d.Value, detail))
		testenv.Must(t, d.Ack(t.Context()))
	}
	return strings.Join(all, " ")
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func TestWorkRunsSoManyAtATime(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		jobs, began := queueOf(t, cluster.Dial(), 40, 0), time.Now()
		jobs.Close()
		var sum atomic.Int64
		testenv.Must(t, jobs.Work(t.Context(), 8, func(ctx context.Context, j job) error {
			sum.Add(int64(j.Value))
			return sleep(ctx, time.Second)
		}))
		wantAfter(t, began, 5*time.Second)
		wantEqual(t, "sum of the jobs", sum.Load(), 820)
		wantEqual(t, "jobs that are left", jobs.Len(), 0)
		wantErr(t, jobs.Work(t.Context(), 0, nil), client.ErrInvalid)
	})
}

func TestJobSendsToItsOwnChannel(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		jobs, last := queueOf(t, cluster.Dial(), 1, 1), 0
		testenv.Must(t, jobs.Work(within(t, time.Minute), 1, func(ctx context.Context, j job) error {
			if last = j.Value; last == 3 {
				return nil
			}
			return jobs.SendContext(ctx, last+1)
		}))
		wantEqual(t, "the last job", last, 3)
	})
}

func TestWorkEndsEachKindOfAttempt(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		jobs := queueOf(t, c, 7, 1)
		jobs.Close()
		testenv.Must(t, jobs.Work(t.Context(), 1, func(ctx context.Context, j job) error {
			switch j.Value {
			case 1:
				return errors.New("disk full")
			case 2:
				panic("nil map")
			case 3:
				runtime.Goexit()
			case 4:
				return j.Reject(ctx, errors.New("malformed"))
			case 5:
				return j.Ack(ctx)
			case 6:
				return (*client.LostError)(nil)
			}
			return nil
		}))
		wantEqual(t, "dead letters", drain(t, c, "dead"), "1/disk full 2/panic: nil map 3/the function called runtime.Goexit 4/malformed 6/<nil>")
	})
}

// The first job ends within the grace period, the second only with it, and the third fails meanwhile.
func TestWorkStopsInOrder(t *testing.T) {
	for _, attempts := range []int{0, 1} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			c := cluster.Dial()
			jobs, began := queueOf(t, c, 4, attempts), time.Now()
			testenv.Must(t, jobs.Work(within(t, time.Second), 3, func(ctx context.Context, j job) error {
				if j.Value == 3 {
					return errors.Join(sleep(ctx, 2*time.Second), errors.New("its child process got TERM too"))
				}
				return sleep(ctx, time.Duration(j.Value)*15*time.Second)
			}))
			wantAfter(t, began, 21*time.Second)
			testenv.Must(t, c.Close())
			wantEqual(t, "jobs and their next attempts", drain(t, cluster.Dial(), "jobs"), "2/1 3/1 4/1")
		})
	}
}

func TestWorkOfAClientThatCloses(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		jobs := queueOf(t, c, 2, 1)
		time.AfterFunc(time.Second, func() { testenv.Must(t, c.Close()) })
		wantErr(t, jobs.Work(t.Context(), 3, func(ctx context.Context, _ job) error { return sleep(ctx, time.Hour) }), client.ErrClientClosed)
		wantEqual(t, "jobs and their next attempts", drain(t, cluster.Dial(), "jobs"), "1/1 2/1")
	})
}

func TestWorkGoesOnAfterALoss(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		jobs := queueOf(t, c, 2, 0)
		jobs.Close()
		var seen []string
		testenv.Must(t, jobs.Work(t.Context(), 1, func(ctx context.Context, j job) error {
			if seen = append(seen, fmt.Sprintf("%d/%d", j.Value, j.Attempt)); len(seen) > 1 {
				return nil
			}
			cluster.Pause(c)
			time.AfterFunc(15*time.Second, func() { cluster.Resume(c) })
			err := sleep(ctx, time.Hour)
			wantErr(t, err, client.ErrLost)
			return err
		}))
		wantEqual(t, "jobs and attempts", seen, []string{"1/1", "1/2", "2/1"})
	})
}

// A worker that runs under a lock gets no grace period when that is lost.
func TestGraceEndsWithAnOuterHold(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		jobs, hold := queueOf(t, c, 1, 0), must(c.Mutex("m").LockContext(t.Context()))(t)
		began := time.Now()
		time.AfterFunc(2*time.Second, func() { testenv.Must(t, hold.Unlock(t.Context())) })
		testenv.Must(t, jobs.Work(client.ContextWithHold(within(t, time.Second), hold), 1, func(ctx context.Context, _ job) error { return sleep(ctx, time.Hour) }))
		wantAfter(t, began, 2*time.Second)
	})
}

func TestBrokenWorkerMakesNoDeadLetters(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		jobs := queueOf(t, c, 0, 5)
		var failures atomic.Int64
		var workers sync.WaitGroup
		workers.Go(func() {
			testenv.Must(t, queueOf(t, cluster.Dial(), 0, 0).Work(t.Context(), 16, func(context.Context, job) error {
				failures.Add(1)
				return errors.New("disk full")
			}))
		})
		cluster.AwaitWaiters(client.KindChan, "jobs", 16)
		workers.Go(func() {
			testenv.Must(t, queueOf(t, cluster.Dial(), 0, 0).Work(t.Context(), 2, func(ctx context.Context, _ job) error { return sleep(ctx, 2*time.Second) }))
		})
		for i := range 40 {
			jobs.Send(i)
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Minute)
		busy := failures.Load()
		for i := range 10 { // now the sound worker is idle
			jobs.Send(i)
			time.Sleep(3 * time.Second)
		}
		jobs.Close()
		workers.Wait()
		if dead := drain(t, c, "dead"); dead != "" || busy > 40+12 || failures.Load() != busy { // it may try each job once
			t.Errorf("%d failures, and %d while the other worker was idle; dead letters: %s", busy, failures.Load()-busy, dead)
		}
	})
}

// A worker that has been sound breaks with all jobs in its hands, while the other one is busy.
func TestWorkerThatBreaksLaterMakesNoDeadLetters(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		jobs := queueOf(t, c, 16, 5)
		jobs.Close()
		var broken sync.WaitGroup
		broken.Go(func() {
			testenv.Must(t, queueOf(t, cluster.Dial(), 0, 0).Work(t.Context(), 16, func(ctx context.Context, j job) error {
				if j.Value == 1 {
					return nil
				}
				return errors.Join(sleep(ctx, time.Millisecond), errors.New("disk full"))
			}))
		})
		time.Sleep(time.Second)
		testenv.Must(t, jobs.Work(t.Context(), 1, func(ctx context.Context, _ job) error { return sleep(ctx, 5*time.Second) }))
		broken.Wait()
		wantEqual(t, "dead letters", drain(t, c, "dead"), "")
	})
}

// A function that ends its delivery itself slows the worker down too, unless it rejects the job.
func TestWorkNoticesHowTheFunctionEndsAJob(t *testing.T) {
	reason := errors.New("disk full")
	for _, c := range []struct {
		end    func(job, context.Context) error
		pauses time.Duration
	}{
		{job.Nack, 300 * time.Millisecond},
		{func(j job, ctx context.Context) error { _, _ = j.Fail(ctx, reason); return reason }, 300 * time.Millisecond},
		{func(j job, ctx context.Context) error { return j.Reject(ctx, reason) }, 0},
	} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			jobs, began := queueOf(t, cluster.Dial(), 3, 1), time.Now()
			jobs.Close()
			testenv.Must(t, jobs.Work(t.Context(), 1, func(ctx context.Context, j job) error { return c.end(j, ctx) }))
			wantAfter(t, began, c.pauses)
		})
	}
}

func TestWorkSpeedsUpAfterASuccess(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		jobs, began := queueOf(t, cluster.Dial(), 50, 0), time.Now()
		jobs.Close()
		testenv.Must(t, jobs.Work(t.Context(), 50, func(ctx context.Context, _ job) error {
			if time.Since(began) < time.Minute {
				return errors.New("the database is down")
			}
			return sleep(ctx, time.Second)
		}))
		if took := time.Since(began); took > 72*time.Second {
			t.Errorf("the jobs were done %v after the end of the fault", took-time.Minute)
		}
	})
}

func TestChannelStaysWhileItHasAWorker(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		queueOf(t, cluster.Dial(), 2, 0)
		jobs := client.NewChan[int](cluster.Dial(), "jobs", client.AnyCapacity)
		time.AfterFunc(15*time.Second, func() {
			testenv.Must(t, errors.Join(jobs.SendContext(within(t, time.Second), 3), jobs.CloseContext(t.Context())))
		})
		done := 0
		testenv.Must(t, jobs.Work(within(t, time.Hour), 1, func(context.Context, job) error { done++; return nil }))
		wantEqual(t, "jobs", done, 3)
	})
}

func TestWorkEndsIfItIsRefused(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		queueOf(t, c, 1, 0)
		wantErr(t, client.NewChan[[]byte](c, "jobs", 100, client.WithCodec(client.Raw())).Work(t.Context(), 4, nil), client.ErrMismatch)
	})
}

// A stalledLog takes no line until the end of the test.
type stalledLog struct{ end <-chan struct{} }

func (l stalledLog) Write(b []byte) (int, error) {
	<-l.end
	return len(b), nil
}

func TestStalledLoggerStopsNothing(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial(client.WithLogger(slog.New(slog.NewTextHandler(stalledLog{t.Context().Done()}, nil))))
		jobs := queueOf(t, c, 1, 0)
		jobs.Close()
		testenv.Must(t, jobs.Work(within(t, time.Hour), 1, func(_ context.Context, j job) error {
			switch j.Attempt {
			case 1:
				return errors.New("this is logged")
			case 2:
				cluster.Pause(c)
				time.Sleep(15 * time.Second)
				cluster.Resume(c)
			}
			return nil
		}))
		wantEqual(t, "jobs that are left", jobs.Len(), 0)
	})
}
