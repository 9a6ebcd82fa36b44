package clients_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// crashTTL is short, because each crash delays some jobs until the lease expires.
const crashTTL = 2

// fillQueue returns a closed queue with the jobs 1 to n.
func fillQueue(ctx context.Context, t *testing.T, c *client.Client, name string, n int, policy client.RetryPolicy) *client.Chan[int] {
	t.Helper()
	queue := client.NewChan[int](c, name, capacity)
	testenv.Must(t, queue.SetRetryPolicy(ctx, policy))
	_, err := queue.SendAll(ctx, func(yield func(int) bool) {
		for i := 1; i <= n && yield(i); i++ {
		}
	})
	testenv.Must(t, err, queue.CloseContext(ctx))
	return queue
}

// runJobs starts a worker, and calls ran for each job that starts. It returns the last result, which is not "ran" if
// the worker has returned or its process has exited. It also returns once ran returns false.
func (d *driver) runJobs(command object, ran func(result) bool) result {
	testenv.Must(d.t, d.send(merge(command, object{"do": "work", "id": "work", "report": true})))
	for {
		r, err := d.next("work")
		if err != nil && !d.exited() {
			d.t.Fatal(err)
		}
		if err != nil || r.outcome() != "ran" || !ran(r) {
			return r
		}
	}
}

// A job that blocks its thread or event loop keeps no other job from the next worker (rule K34).
func TestBlockedJobHoldsUpNoOthers(t *testing.T) {
	needFull(t)
	t.Parallel()
	const blocked, jobs = 300, 400
	cluster := daemons.StartForTest(t, 1)
	forEachLanguage(t, func(t *testing.T, l language) {
		ctx := testContext(t)
		queue := fillQueue(ctx, t, dial(ctx, t, cluster), l.name, jobs, client.RetryPolicy{})
		d := l.connect(ctx, t, cluster.Target(), object{"ttl": 600})
		last := d.runJobs(object{"name": l.name, "block": blocked}, func(r result) bool { return r.number("value") != blocked })
		var rest []int
		for range jobs - blocked {
			job, err := queue.RecvAck(ctx)
			testenv.Must(t, err)
			if rest = append(rest, job.Value); job.Value == blocked+1 {
				t.Logf("the next job arrived after %v; %d tokens were prefetched", time.Since(last.at), uint64(job.Token())-last.token()-uint64(len(rest)))
			}
			if testenv.Must(t, job.Ack(ctx)); job.Attempt != 1 {
				t.Errorf("job %d has attempt %d", job.Value, job.Attempt)
			}
		}
		if slices.Min(rest) != blocked+1 {
			t.Errorf("the other worker got the jobs %v", rest)
		}
	})
}

// Workers that are killed at random points lose no job. The log shows how many jobs run again.
func TestKilledWorkersLoseNoJob(t *testing.T) {
	needFull(t)
	t.Parallel()
	const kills, jobsPerKill = 3, 2000
	cluster := daemons.StartForTest(t, 1)
	forEachLanguage(t, func(t *testing.T, l language) {
		ctx := testContext(t)
		fillQueue(ctx, t, dial(ctx, t, cluster), l.name, kills*jobsPerKill, client.RetryPolicy{})
		started, runs := map[int]bool{}, 0
		for round := 0; ; round++ {
			d, killAt := l.connect(ctx, t, cluster.Target(), object{"ttl": crashTTL}), runs+1+rand.IntN(jobsPerKill)
			last := d.runJobs(object{"name": l.name, "concurrency": 1 + 7*(round%2)}, func(r result) bool {
				if started[r.number("value")], runs = true, runs+1; runs == killAt && round < kills {
					testenv.Must(t, d.signal(syscall.SIGKILL))
				}
				return true
			})
			if last.outcome() == "ok" {
				break
			} else if round >= kills {
				t.Fatalf("the last worker has ended with %v", last)
			}
		}
		if t.Logf("%d kills made %d jobs run again", kills, runs-len(started)); len(started) != kills*jobsPerKill {
			t.Errorf("%d of %d jobs have run", len(started), kills*jobsPerKill)
		}
	})
}

// A job that kills its workers becomes the only dead letter (rules E16 and E17).
func TestJobThatKillsItsWorkers(t *testing.T) {
	needFull(t)
	t.Parallel()
	const poison, jobs, attempts = 150, 200, 3
	cluster := daemons.StartForTest(t, 1)
	forEachLanguage(t, func(t *testing.T, l language) {
		ctx := testContext(t)
		c, dead := dial(ctx, t, cluster), l.name+".dead"
		fillQueue(ctx, t, c, l.name, jobs, client.RetryPolicy{MaxAttempts: attempts, DeadLetter: dead})
		started, crashes := map[int]bool{}, 0
		for ; ; crashes++ {
			d := l.connect(ctx, t, cluster.Target(), object{"ttl": crashTTL})
			if d.runJobs(object{"name": l.name, "concurrency": 8, "die": poison}, func(r result) bool {
				started[r.number("value")] = true
				return true
			}).outcome() == "ok" {
				break
			}
			if crashes > attempts {
				t.Fatalf("the job has killed more than %d workers", attempts+1)
			}
		}
		if letters := drain(ctx, t, c, dead); !slices.Equal(letters, []int{poison}) || len(started) != jobs {
			t.Errorf("after %d crashes, %d of %d jobs have run, and the dead letters are %v", crashes, len(started), jobs, letters)
		}
	})
}
