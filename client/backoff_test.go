package client_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

// These tests check the requirements of the worker backoff, and log their figures:
//
//	go test -v ./client -run TestBackoff
//
// The file uses only public API and no other test file, so the same command measures another release if it is given
// the file's path instead of ./client.

// attemptsOf returns the retry policy from the manual, with the given number of attempts. For 0, it returns no policy.
func attemptsOf(n int) client.RetryPolicy {
	if n == 0 {
		return client.RetryPolicy{}
	}
	return client.RetryPolicy{MaxAttempts: n, Backoff: time.Second, DeadLetter: "dead"}
}

var errJobFailed = errors.New("the job has failed")

// A scenario is a queue whose workers have the default settings. Each job says whether it is valid.
type scenario struct {
	t       *testing.T
	cluster *coordtest.Cluster
	jobs    *client.Chan[bool]
	dead    *client.Chan[bool]
	workers sync.WaitGroup
	stopped chan struct{}
	done    atomic.Int64 // successful runs
	failed  atomic.Int64 // failed runs
}

func runScenario(t *testing.T, name string, policy client.RetryPolicy, f func(*testing.T, *scenario)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			s := &scenario{t: t, cluster: coordtest.New(t), stopped: make(chan struct{})}
			c := s.dial()
			s.jobs, s.dead = client.NewChan[bool](c, "jobs", 2000), client.NewChan[bool](c, "dead", client.AnyCapacity)
			if err := s.jobs.SetRetryPolicy(t.Context(), policy); err != nil {
				t.Fatal(err)
			}
			defer s.workers.Wait()
			defer close(s.stopped)
			f(t, s)
		})
	})
}

func (s *scenario) dial() *client.Client { // the long lease saves renewals
	return s.cluster.Dial(client.WithLogger(slog.New(slog.DiscardHandler)), client.WithTTL(time.Hour))
}

func (s *scenario) send(n int, valid bool) {
	if _, err := s.jobs.SendAll(s.t.Context(), slices.Values(slices.Repeat([]bool{valid}, n))); err != nil {
		s.t.Fatal(err)
	}
}

// work starts a worker. The function run returns how long a job takes, and whether it succeeds.
func (s *scenario) work(concurrency int, run func(valid bool) (time.Duration, bool)) {
	ctx, cancel := context.WithCancel(s.t.Context())
	s.workers.Go(func() {
		<-s.stopped
		cancel()
	})
	jobs := client.NewChan[bool](s.dial(), "jobs", 2000)
	s.workers.Go(func() {
		err := jobs.Work(ctx, concurrency, func(_ context.Context, job *client.Delivery[bool]) error {
			took, ok := run(job.Value)
			if time.Sleep(took); !ok {
				s.failed.Add(1)
				return errJobFailed
			}
			s.done.Add(1)
			return nil
		})
		if err != nil {
			s.t.Error(err)
		}
	})
}

// await returns how long it takes until a condition holds, rounded up to the given step.
func (s *scenario) await(step time.Duration, condition func() bool) (took time.Duration) {
	for ; !condition(); took += step {
		if time.Sleep(step); took > 3*time.Hour {
			s.t.Fatalf("after %v, %d jobs have succeeded and %d attempts have failed", took, s.done.Load(), s.failed.Load())
		}
	}
	return took
}

func (s *scenario) awaitEmpty() time.Duration {
	return s.await(5*time.Second, func() bool { return s.jobs.Len() == 0 })
}

// Failing jobs delay a new job by little more than the time to run each of them once.
func TestBackoffInABurstOfBadJobs(t *testing.T) {
	for _, attempts := range []int{5, 0} {
		for _, failure := range []time.Duration{0, 5 * time.Second} {
			for _, concurrency := range []int{1, 16} {
				name := fmt.Sprintf("attempts=%d,failure=%v,concurrency=%d", attempts, failure, concurrency)
				runScenario(t, name, attemptsOf(attempts), func(t *testing.T, s *scenario) {
					s.send(20, true)
					s.send(300, false)
					s.send(100, true)
					s.work(concurrency, func(valid bool) (time.Duration, bool) {
						if valid {
							return 0, true
						}
						return failure, false
					})
					waited := s.await(100*time.Millisecond, func() bool { return s.done.Load() == 120 })
					t.Logf("valid jobs waited up to %v; %d dead letters by then", waited, s.dead.Len())
					if once := 300 * failure / time.Duration(concurrency); waited > once+2*failure+time.Second {
						t.Errorf("running each bad job once takes only %v", once)
					}
				})
			}
		}
	}
}

// A healthy worker soon finishes the retries of bad jobs, because they take up space and delay the retries of valid jobs.
func TestBackoffOfAHealthyWorker(t *testing.T) {
	for _, bad := range []int{1, 5, 10} {
		runScenario(t, fmt.Sprint("bad=", bad), attemptsOf(5), func(t *testing.T, s *scenario) {
			for range bad {
				s.send(2, true)
				s.send(1, false)
			}
			s.work(1, func(valid bool) (time.Duration, bool) { return 10 * time.Millisecond, valid })
			took := s.await(100*time.Millisecond, func() bool { return s.jobs.Len() == 0 })
			if t.Logf("the queue is empty after %v", took); took > 25*time.Second {
				t.Error("the delays of the policy take only 15 s")
			}
		})
	}
}

// A broken worker beside healthy ones turns almost no valid job into a dead letter. With only two attempts, it can
// use up one job per interval.
func TestBackoffOfABrokenWorker(t *testing.T) {
	for _, c := range []struct{ attempts, maxDead int }{{5, 0}, {3, 10}, {2, 110}} {
		runScenario(t, fmt.Sprint("attempts=", c.attempts), attemptsOf(c.attempts), func(t *testing.T, s *scenario) {
			s.send(1000, true)
			for range 2 {
				s.work(1, func(bool) (time.Duration, bool) { return 2 * time.Second, true })
			}
			s.work(1, func(bool) (time.Duration, bool) { return 0, false })
			waited := s.awaitEmpty()
			t.Logf("valid jobs waited up to %v; %d dead letters of 1000; %d failed attempts", waited, s.dead.Len(), s.failed.Load())
			if s.dead.Len() > c.maxDead {
				t.Errorf("want at most %d dead letters", c.maxDead)
			}
		})
	}
}

// workThroughOutage starts ten workers whose jobs all fail for the next ten minutes. The result reports whether each of
// them has started a job since then.
func (s *scenario) workThroughOutage() (recovered func() bool) {
	end := time.Now().Add(10 * time.Minute)
	var workers atomic.Int64
	for range 10 {
		count := sync.OnceFunc(func() { workers.Add(1) })
		s.work(1, func(bool) (time.Duration, bool) {
			if time.Now().Before(end) {
				return 0, false
			}
			count()
			return time.Second, true
		})
	}
	return func() bool { return workers.Load() == 10 }
}

// An outage of all workers' dependency leaves no dead letters in a backlog, and full speed returns within seconds.
func TestBackoffInAnOutage(t *testing.T) {
	runScenario(t, "backlog", attemptsOf(5), func(t *testing.T, s *scenario) {
		s.send(1000, true)
		recovered := s.workThroughOutage()
		time.Sleep(10 * time.Minute)
		slow := s.await(100*time.Millisecond, recovered)
		waited := slow + s.awaitEmpty()
		t.Logf("full speed after %v; valid jobs waited up to %v after the outage; %d dead letters of 1000", slow, waited, s.dead.Len())
		if s.dead.Len() > 0 || slow > 11*time.Second {
			t.Error("want no dead letters, and full speed within one interval")
		}
	})
}

// The first worker to notice an outage fails the whole backlog. The others then see only retries, as if the jobs were bad.
func TestBackoffInAnOutageThatOneWorkerNoticesFirst(t *testing.T) {
	for _, backlog := range []int{1000, 400} {
		runScenario(t, fmt.Sprint("backlog=", backlog), attemptsOf(5), func(t *testing.T, s *scenario) {
			s.send(backlog, true)
			start := time.Now()
			for i := range 10 {
				s.work(1, func(bool) (time.Duration, bool) {
					if age := time.Since(start); age > time.Minute && age < 11*time.Minute {
						return 0, false
					}
					return time.Duration(20+i) * time.Second, true
				})
			}
			time.Sleep(11 * time.Minute)
			if t.Logf("%d dead letters; %d failed attempts", s.dead.Len(), s.failed.Load()); s.dead.Len() > 0 {
				t.Error("want no dead letters")
			}
		})
	}
}

// On a quiet queue, the few retries that the backoff allows are enough to use up a job's attempts. The outage can
// cost as many jobs as those retries pay for, but no more.
func TestBackoffInAnOutageOfAQuietQueue(t *testing.T) {
	for _, gap := range []time.Duration{time.Second, 3 * time.Second, 10 * time.Second} {
		runScenario(t, fmt.Sprint("gap=", gap), attemptsOf(5), func(t *testing.T, s *scenario) {
			s.workThroughOutage()
			sent := int(10 * time.Minute / gap)
			for range sent {
				s.send(1, true)
				time.Sleep(gap)
			}
			waited := s.awaitEmpty()
			t.Logf("valid jobs waited up to %v after the outage; %d dead letters of %d", waited, s.dead.Len(), sent)
			if retries := 10 * (60 + 7); s.dead.Len() > retries/4 { // ten workers, with 7 short intervals each
				t.Errorf("%d retries cannot cause that many", retries)
			}
		})
	}
}

// Without a policy, a job that always fails does not spin.
func TestBackoffWithoutAPolicy(t *testing.T) {
	for _, concurrency := range []int{1, 16} {
		runScenario(t, fmt.Sprint("concurrency=", concurrency), attemptsOf(0), func(t *testing.T, s *scenario) {
			s.work(concurrency, func(bool) (time.Duration, bool) { return 0, false })
			s.send(1, false)
			time.Sleep(10 * time.Minute)
			t.Logf("%d attempts in ten minutes", s.failed.Load())
			if n := s.failed.Load(); n < 60 || n > 70 {
				t.Error("want one attempt per interval")
			}
		})
	}
}
