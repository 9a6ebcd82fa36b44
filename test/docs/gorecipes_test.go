package docs

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

var (
	_ gocron.Elector = (*client.Election)(nil)
	_ gocron.Lock    = (*client.Hold)(nil)
)

func runScheduler(ctx context.Context, addJobs func(gocron.Scheduler) error) error {
	scheduler, err := gocron.NewScheduler(gocron.WithStopTimeout(20 * time.Second))
	if err != nil {
		return err
	}
	if err = addJobs(scheduler); err == nil {
		scheduler.Start()
		<-ctx.Done()
	}
	return errors.Join(err, scheduler.Shutdown()) // cancels the contexts of running tasks, and waits for them
}

func exclusive(c *client.Client, job string, interval time.Duration, task func(context.Context, client.Token) error) gocron.Task {
	return gocron.NewTask(func(ctx context.Context) error {
		hold, err := c.Mutex("gocron/"+job, client.WithMinHold(interval-interval/20)).TryLockContext(ctx)
		if errors.Is(err, client.ErrBusy) {
			return nil // another replica is running the job, or has just run it
		}
		if err != nil {
			return err
		}
		return hold.Do(ctx, task) // cancels the task if the lock is lost
	})
}

func runBatch(ctx context.Context, c *client.Client, jobs []string) error {
	queue := client.NewChan[string](c, "batches", 1000)
	for _, job := range jobs {
		if err := queue.SendContext(ctx, job); err != nil {
			return err
		}
	}
	for _, job := range jobs {
		if _, err := client.Select(ctx, c.Once("done/"+job).OnDone()); err != nil {
			return err
		}
	}
	return nil
}

func workOnBatches(ctx context.Context, c *client.Client, handle func(context.Context, string) error) error {
	return client.NewChan[string](c, "batches", 1000).Work(ctx, 4, func(ctx context.Context, job *client.Delivery[string]) error {
		done := c.Once("done/"+job.Value, client.WithKeep(7*24*time.Hour))
		return done.DoContext(ctx, func(ctx context.Context, _ client.Token) error { return handle(ctx, job.Value) })
	})
}

func TestGoRecipesAreThoseOfThePage(t *testing.T) {
	_, functions := goSamples(t)
	tested, found := read(t, "test/docs/gorecipes_test.go")+read(t, "test/docs/tusd_test.go"), 0
	for name, text := range functions {
		if strings.HasPrefix(name, "docs/recipes.md") && (strings.HasPrefix(text, "func ") || strings.HasPrefix(text, "type ")) && strings.Contains(tested, text) {
			found++
		}
	}
	if found != 4 {
		t.Errorf("%d blocks of docs/recipes.md equal the tested code, want 4", found)
	}
}

// Three replicas start at different times. Their job runs once a minute, and a run stops when its replica is partitioned.
func TestGocron(t *testing.T) {
	type task = func(context.Context, client.Token) error
	everyMinute := func(task gocron.Task) func(gocron.Scheduler) error {
		return func(s gocron.Scheduler) error {
			_, err := s.NewJob(gocron.DurationJob(time.Minute), task)
			return err
		}
	}
	for name, replica := range map[string]func(context.Context, *client.Client, task) error{
		"election": func(ctx context.Context, c *client.Client, f task) error {
			return c.Election("scheduler").Run(ctx, "", func(ctx context.Context, term client.Token) error {
				return runScheduler(ctx, everyMinute(gocron.NewTask(f, term)))
			})
		},
		"locks": func(ctx context.Context, c *client.Client, f task) error {
			return runScheduler(ctx, everyMinute(exclusive(c, "job", time.Minute, f)))
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := coordtest.New(t)
			ctx, stop := context.WithTimeout(t.Context(), 10*time.Minute+50*time.Second)
			defer stop()
			var runs, running atomic.Int32
			var replicas sync.WaitGroup
			for range 3 {
				c := cluster.Dial()
				replicas.Go(func() {
					_ = replica(ctx, c, func(ctx context.Context, _ client.Token) error { // an error would show in the runs
						if running.Add(1) > 1 {
							t.Errorf("%s: two replicas run the job", name)
						}
						defer running.Add(-1)
						if runs.Add(1) == 5 {
							cluster.Pause(c)
							<-ctx.Done()
						}
						return nil
					})
				})
				time.Sleep(17 * time.Second)
			}
			if replicas.Wait(); runs.Load() != 10 {
				t.Errorf("%s: the job has run %d times in 10 minutes", name, runs.Load())
			}
		})
	}
}

// A worker dies during its jobs, and the dispatcher is restarted.
func TestBatchSurvivesAnyProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, jobs := coordtest.New(t), strings.Fields("a b c d e f g h i j")
		ctx, stop := context.WithCancel(t.Context())
		var processes sync.WaitGroup
		defer processes.Wait()
		defer stop()
		var finished atomic.Int32
		dispatcher, doomed := cluster.Dial(), cluster.Dial()
		processes.Go(func() { _ = runBatch(ctx, dispatcher, jobs) })
		processes.Go(func() {
			_ = workOnBatches(ctx, doomed, func(ctx context.Context, _ string) error { <-ctx.Done(); return ctx.Err() })
		})
		time.Sleep(time.Second)
		healthy := cluster.Dial()
		processes.Go(func() {
			_ = workOnBatches(ctx, healthy, func(context.Context, string) error { finished.Add(1); return nil })
		})
		time.Sleep(time.Second)
		cluster.Pause(dispatcher)
		cluster.Pause(doomed)
		before := finished.Load()
		if err := runBatch(ctx, cluster.Dial(), jobs); err != nil || before != 6 || finished.Load() != 10 {
			t.Errorf("runBatch returned %v; %d jobs were finished before it and %d after it, want 6 and 10", err, before, finished.Load())
		}
	})
}
