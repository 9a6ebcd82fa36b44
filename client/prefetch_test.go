package client_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

func backlog(c *client.Client, opts ...client.HandleOption) *client.Chan[int] {
	return client.NewChan[int](c, "jobs", 10_000, opts...)
}

// fillBacklog sends the elements 1 to n, and closes the channel.
func fillBacklog(t *testing.T, c *client.Client, n, attempts int) *client.Chan[int] {
	t.Helper()
	jobs := backlog(c)
	if attempts > 0 {
		testenv.Must(t, jobs.SetRetryPolicy(t.Context(), client.RetryPolicy{MaxAttempts: attempts, DeadLetter: "dead"}))
	}
	must(jobs.SendAll(t.Context(), slices.Values(span(1, n))))(t)
	jobs.Close()
	return jobs
}

func span(first, last int) (all []int) {
	for i := first; i <= last; i++ {
		all = append(all, i)
	}
	return all
}

func unacknowledged(t *testing.T, c *client.Client) int {
	t.Helper()
	synctest.Wait()
	return int(must(c.Describe(t.Context(), client.KindChan, "jobs"))(t).Unacked)
}

// finishBacklog runs the remaining jobs in order, and returns them. It reports those that are not on their first attempt.
func finishBacklog(t *testing.T, c *client.Client) (values []int, retried string) {
	t.Helper()
	testenv.Must(t, backlog(c).Work(t.Context(), 1, func(_ context.Context, j job) error {
		if values = append(values, j.Value); j.Attempt != 1 {
			retried += fmt.Sprintf(" %d/%d", j.Value, j.Attempt)
		}
		return nil
	}))
	return values, strings.TrimSpace(retried)
}

func wantRest(t *testing.T, c *client.Client, first, last int, retried string) {
	t.Helper()
	values, got := finishBacklog(t, c)
	wantEqual(t, "the remaining jobs", values, span(first, last))
	wantEqual(t, "the retried jobs", got, retried)
}

// workUntil starts a worker that finishes jobs immediately, but passes the given one to f. It returns once that job has
// started. The result waits for Work.
func workUntil(ctx context.Context, jobs *client.Chan[int], value int, f func(context.Context, job) error) (wait func() error) {
	reached, done := make(chan struct{}), make(chan error, 1)
	markReached := sync.OnceFunc(func() { close(reached) })
	go func() {
		done <- jobs.Work(ctx, 1, func(ctx context.Context, j job) error {
			if j.Value != value {
				return nil
			}
			markReached()
			return f(ctx, j)
		})
	}()
	<-reached
	return func() error { return <-done }
}

func untilCancelled(ctx context.Context, _ job) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

func TestPrefetchKeepsOrderAndTokens(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		jobs, holds := fillBacklog(t, c, 3000, 0), map[client.HoldID]bool{}
		var values []int
		var last client.Token
		var previous job
		testenv.Must(t, jobs.Work(t.Context(), 1, func(ctx context.Context, j job) error {
			if inContext, _ := client.TokenFrom(ctx); j.Token() <= last || inContext != j.Token() || j.Err() != nil || j.Attempt != 1 {
				t.Errorf("job %d has token %v after %v, %v in its context, attempt %d and error %v", j.Value, j.Token(), last, inContext, j.Attempt, j.Err())
			}
			if previous != nil && (previous.Context().Err() == nil || !errors.Is(previous.Err(), client.ErrReleased)) {
				t.Errorf("job %d has not ended: %v", previous.Value, previous.Err())
			}
			values, last, previous, holds[client.LineageFrom(ctx)[0]] = append(values, j.Value), j.Token(), j, true
			return nil
		}))
		wantEqual(t, "the jobs", values, span(1, 3000))
		wantEqual(t, "jobs that are left", jobs.Len(), 0)
		if len(holds) > 400 {
			t.Errorf("3000 jobs took %d receives", len(holds))
		}
	})
}

func TestWhenWorkPrefetches(t *testing.T) {
	for name, c := range map[string]struct {
		jobs, attempts int
		duration       time.Duration
		options        []client.HandleOption
		want           bool
	}{
		"short jobs":      {jobs: 50, duration: time.Millisecond, want: true},
		"slow jobs":       {jobs: 50, duration: 11 * time.Millisecond},
		"a short backlog": {jobs: 8, duration: time.Millisecond},
		"one attempt":     {jobs: 50, attempts: 1, duration: time.Millisecond},
		"a lock delay":    {jobs: 50, duration: time.Millisecond, options: []client.HandleOption{client.WithLockDelay(time.Second)}},
		"WithoutPrefetch": {jobs: 50, duration: time.Millisecond, options: []client.HandleOption{client.WithoutPrefetch()}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				worker, most := cluster.Dial(), 0
				fillBacklog(t, worker, c.jobs, c.attempts)
				testenv.Must(t, backlog(worker, c.options...).Work(t.Context(), 1, func(ctx context.Context, _ job) error {
					most = max(most, unacknowledged(t, worker))
					return sleep(ctx, c.duration)
				}))
				if most > 1 != c.want || most > 21 { // 10 ms of jobs that wait, and as many whose acknowledgement waits
					t.Errorf("the worker held up to %d jobs", most)
				}
			})
		})
	}
}

// No job waits for more than 100 ms behind a slow one while another worker is idle.
func TestSlowJobsDoNotHoldUpOthers(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		fillBacklog(t, cluster.Dial(), 400, 0)
		var workers sync.WaitGroup
		var runs atomic.Int64
		began := time.Now()
		for range 5 {
			jobs := backlog(cluster.Dial())
			workers.Go(func() {
				testenv.Must(t, jobs.Work(t.Context(), 1, func(ctx context.Context, j job) error {
					if runs.Add(1); j.Attempt != 1 || time.Since(began) > 400*time.Millisecond {
						t.Errorf("attempt %d of job %d started after %v", j.Attempt, j.Value, time.Since(began))
					}
					if j.Value%100 == 80 {
						return sleep(ctx, 10*time.Second)
					}
					return sleep(ctx, time.Millisecond)
				}))
			})
		}
		workers.Wait()
		wantEqual(t, "runs", runs.Load(), 400)
	})
}

func TestPrefetchedJobsReturnAfter40ms(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		wait := workUntil(t.Context(), fillBacklog(t, c, 200, 0), 50, func(ctx context.Context, _ job) error {
			if n := unacknowledged(t, c); n < 2 {
				t.Errorf("the worker holds %d jobs", n)
			}
			time.Sleep(40 * time.Millisecond)
			wantEqual(t, "held jobs", unacknowledged(t, c), 1)
			d := must(backlog(c).RecvAck(ctx))(t)
			wantEqual(t, "the next job and its attempt", []int{d.Value, d.Attempt}, []int{51, 1})
			return d.Ack(ctx)
		})
		testenv.Must(t, wait())
	})
}

// Each way to end a job has the same effect whether or not the job was prefetched.
func TestPrefetchedJobOutcomes(t *testing.T) {
	failure := errors.New("bad")
	for name, c := range map[string]struct {
		end         func(context.Context, job) error
		again, dead string
	}{
		"error":   {func(context.Context, job) error { return failure }, "2", ""},
		"panic":   {func(context.Context, job) error { panic("bad") }, "2", ""},
		"limit":   {func(context.Context, job) error { return client.ErrLimit }, "1", ""},
		"Ack":     {func(ctx context.Context, j job) error { return j.Ack(ctx) }, "", ""},
		"Nack":    {func(ctx context.Context, j job) error { return j.Nack(ctx) }, "2", ""},
		"Requeue": {func(ctx context.Context, j job) error { return j.Requeue(ctx) }, "1", ""},
		"Fail":    {func(ctx context.Context, j job) error { return errOf(j.Fail(ctx, failure)) }, "2", ""},
		"Reject":  {func(ctx context.Context, j job) error { return j.Reject(ctx, failure) }, "", "50/bad"},
		"Ack twice": {func(ctx context.Context, j job) error {
			testenv.Must(t, j.Ack(ctx))
			wantErr(t, j.Ack(ctx), client.ErrReleased)
			wantErr(t, j.Nack(context.Background()), client.ErrReleased)
			return nil
		}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				worker := cluster.Dial()
				fillBacklog(t, worker, 100, 3)
				var others []int
				var attempts []string
				testenv.Must(t, backlog(worker).Work(t.Context(), 1, func(ctx context.Context, j job) error {
					if j.Value != 50 {
						wantEqual(t, "attempt of another job", j.Attempt, 1)
						others = append(others, j.Value)
					} else if attempts = append(attempts, fmt.Sprint(j.Attempt)); len(attempts) == 1 {
						return c.end(ctx, j)
					} else if name == "Requeue" {
						wantEqual(t, "jobs before the requeued one", len(others), 49)
					}
					return nil
				}))
				wantEqual(t, "the other jobs", others, append(span(1, 49), span(51, 100)...))
				wantEqual(t, "later attempts", strings.Join(attempts[1:], " "), c.again)
				wantEqual(t, "dead letters", drain(t, worker, "dead"), c.dead)
			})
		})
	}
}

func TestRejectedRejectKeepsPrefetchedJob(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		jobs, runs := fillBacklog(t, cluster.Dial(), 100, 0), 0
		testenv.Must(t, jobs.Work(t.Context(), 1, func(ctx context.Context, j job) error {
			runs++
			wantErr(t, j.Reject(ctx, errors.New("bad")), client.ErrInvalid)
			return j.Err()
		}))
		wantEqual(t, "runs", runs, 100)
	})
}

func TestUndecodableJobInBatch(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		loose := client.NewChan[any](c, "jobs", 10_000)
		for i := 1; i <= 100; i++ {
			if loose.Send(i); i == 50 {
				loose.Send("text")
			}
		}
		fillBacklog(t, c, 0, 3)
		wantRest(t, c, 1, 100, "")
		wantEqual(t, "dead letters", client.NewChan[any](c, "dead", client.AnyCapacity).Len(), 1)
	})
}

func TestStoppingRequeuesPrefetchedJobs(t *testing.T) {
	for name, stop := range map[string]func(*testing.T, *client.Client, context.CancelFunc){
		"context": func(_ *testing.T, _ *client.Client, cancel context.CancelFunc) { cancel() },
		"Close":   func(t *testing.T, c *client.Client, _ context.CancelFunc) { testenv.Must(t, c.Close()) },
		"Shutdown": func(t *testing.T, c *client.Client, _ context.CancelFunc) {
			_ = c.Shutdown(within(t, time.Millisecond))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
				c, other := cluster.Dial(), cluster.Dial()
				fillBacklog(t, c, 200, 3)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				wait := workUntil(ctx, backlog(c, client.WithGrace(0)), 50, untilCancelled)
				stop(t, c, cancel)
				if err := wait(); (err == nil) != (name == "context") {
					t.Errorf("Work returned %v", err)
				}
				wantEqual(t, "held jobs", unacknowledged(t, other), 0)
				wantRest(t, other, 50, 200, "")
			})
		})
	}
}

func TestShutdownLetsPrefetchedJobFinish(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		wait := workUntil(t.Context(), fillBacklog(t, c, 200, 3), 50, func(ctx context.Context, _ job) error {
			time.Sleep(time.Millisecond)
			return c.Mutex("m").Do(ctx, func(context.Context, client.Token) error { return nil })
		})
		testenv.Must(t, c.Shutdown(t.Context()))
		wantErr(t, wait(), client.ErrClientClosed)
		wantRest(t, cluster.Dial(), 51, 200, "")
	})
}

func TestLostBatchCostsNoAttempt(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		var losses atomic.Int32
		c, other := cluster.Dial(client.WithOnLost(func(*client.LostError) { losses.Add(1) })), cluster.Dial()
		ctx, cancel := context.WithCancel(t.Context())
		wait := workUntil(ctx, fillBacklog(t, c, 200, 3), 50, func(ctx context.Context, j job) error {
			time.Sleep(20 * time.Millisecond) // for the acknowledgements
			cluster.Pause(c)
			<-j.Lost()
			cancel()
			lost, _ := errors.AsType[*client.LostError](context.Cause(ctx))
			wantEqual(t, "token of the loss", lost.Token, j.Token())
			wantErr(t, j.Ack(ctx), client.ErrLost)
			return nil
		})
		testenv.Must(t, wait())
		time.Sleep(2 * time.Second)
		wantRest(t, other, 50, 200, "")
		wantEqual(t, "calls of WithOnLost", losses.Load(), 1)
	})
}

func TestBatchSurvivesLeaderChange(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		jobs := fillBacklog(t, cluster.Dial(), 500, 0)
		var values []int
		testenv.Must(t, jobs.Work(t.Context(), 1, func(_ context.Context, j job) error {
			if values = append(values, j.Value); j.Value == 100 {
				cluster.KillLeader()
			}
			wantEqual(t, "attempt", j.Attempt, 1)
			return nil
		}))
		wantEqual(t, "the jobs", values, span(1, 500))
	})
}

// A job that kills its workers becomes a dead letter, and all others succeed (rules E16 and E17).
func TestJobThatKillsItsWorkers(t *testing.T) {
	for _, concurrency := range []int{1, 8} {
		for _, poison := range []int{1, 3, 100, 200} {
			for _, attempts := range []int{2, 3} {
				inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
					c := cluster.Dial()
					jobs := fillBacklog(t, c, 200, attempts)
					var finished sync.Map
					crashes := 0
					for ; jobs.Len() > 0; time.Sleep(11 * time.Second) {
						if workUntilCrash(t, cluster, concurrency, poison, &finished) {
							crashes++
						}
					}
					for _, value := range span(1, 200) {
						if _, ok := finished.Load(value); ok == (value == poison) {
							t.Errorf("job %d has finished: %t", value, ok)
						}
					}
					wantEqual(t, "dead letters", drain(t, c, "dead"), fmt.Sprint(poison, "/the receiver died or lost its session"))
					if crashes > attempts+1 {
						t.Errorf("job %d with %d attempts has killed %d workers", poison, attempts, crashes)
					}
				})
			}
		}
	}
}

// workUntilCrash runs a worker until the channel is drained or the job poison starts, and reports whether it did.
func workUntilCrash(t *testing.T, cluster *coordtest.Cluster, concurrency, poison int, finished *sync.Map) bool {
	t.Helper()
	c := cluster.Dial()
	ctx, crash := context.WithCancel(t.Context())
	defer crash()
	testenv.Must(t, backlog(c, client.WithGrace(0)).Work(ctx, concurrency, func(ctx context.Context, j job) error {
		if j.Value == poison {
			cluster.Pause(c)
			crash()
		}
		if err := sleep(ctx, time.Millisecond); err != nil {
			return err
		}
		finished.Store(j.Value, true)
		return nil
	}))
	return ctx.Err() != nil
}

func TestDeliveriesPrefetches(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		var values []int
		for d, err := range fillBacklog(t, c, 200, 0).Deliveries(t.Context()) {
			testenv.Must(t, err)
			if values = append(values, d.Value); d.Value == 30 && d.Attempt == 1 {
				continue // without an acknowledgement
			}
			testenv.Must(t, d.Ack(t.Context()))
			if d.Value == 50 {
				if n := unacknowledged(t, c); n == 0 {
					t.Error("the iterator has not prefetched")
				}
				break
			}
		}
		wantEqual(t, "the jobs", values, append(span(1, 30), span(30, 50)...))
		wantEqual(t, "held jobs", unacknowledged(t, c), 0)
		wantRest(t, c, 51, 200, "")
	})
}

// A job's own calls on its channel behave as they do without prefetching.
func TestCallsOnTheChannelHidePrefetching(t *testing.T) {
	const n = 100
	tests := map[string]func(*testing.T, *client.Chan[int], job) (received []int){
		"Len": func(t *testing.T, jobs *client.Chan[int], j job) []int {
			wantEqual(t, "the length", jobs.Len(), n+1-j.Value)
			return nil
		},
		"TrySend": func(t *testing.T, jobs *client.Chan[int], j job) []int {
			if j.Value > 1 && j.Value <= n && !jobs.TrySend(n+j.Value) {
				t.Errorf("job %d found the channel full", j.Value)
			}
			return nil
		},
		"Recv": func(_ *testing.T, jobs *client.Chan[int], j job) []int {
			if j.Value%30 != 0 {
				return nil
			}
			next, _ := jobs.Recv()
			return []int{next}
		},
	}
	for name, call := range tests {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				jobs := client.NewChan[int](cluster.Dial(), "jobs", n)
				must(jobs.SendAll(t.Context(), slices.Values(span(1, n))))(t)
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				var values []int
				testenv.Must(t, jobs.Work(ctx, 1, func(_ context.Context, j job) error {
					if values = append(append(values, j.Value), call(t, jobs, j)...); j.Value >= n {
						stop()
					}
					return nil
				}))
				wantEqual(t, "the jobs", values, span(1, n))
			})
		})
	}
}

func TestLargeJobsArePrefetchedByTheMebibyte(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		const n = 100
		jobs := client.NewChan[string](cluster.Dial(), "jobs", n)
		must(jobs.SendAll(t.Context(), slices.Values(slices.Repeat([]string{strings.Repeat("x", 60_000)}, n))))(t)
		jobs.Close()
		holds := map[string]int{}
		testenv.Must(t, jobs.Work(t.Context(), 1, func(ctx context.Context, _ *client.Delivery[string]) error {
			holds[string(client.LineageFrom(ctx)[0])]++
			return nil
		}))
		// The first batch has 128 KiB. The later ones each refill half of a window of 17 jobs.
		if sizes := slices.Collect(maps.Values(holds)); len(sizes) > 4+n/8 || slices.Max(sizes) > 17 || !slices.Contains(sizes, 2) {
			t.Errorf("the jobs came in batches of %v", sizes)
		}
	})
}
