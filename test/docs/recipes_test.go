package docs

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

// The programs that the shell commands of docs/recipes.md run. Each test program prints its name, its
// arguments and the lock that it has.
var recipePrograms = []string{"migrate", "terraform", "report-server", "sync-payments.sh", "geocode.sh", "train.sh", "resize.sh", "deploy.sh"}

// testRecipes checks that the shell commands in docs/recipes.md run their programs under the lock. dir has
// coordctl.
func testRecipes(ctx context.Context, t *testing.T, dir, endpoint string) {
	t.Helper()
	examples, err := parseExamples(read(t, "docs/recipes.md"))
	if err != nil || len(examples) != len(recipePrograms) {
		t.Fatalf("docs/recipes.md has %d commands, error %v; want one for each of %q", len(examples), err, recipePrograms)
	}
	for _, name := range recipePrograms {
		script := "#!/bin/sh\necho \"$(basename \"$0\") $* has $COORD_LOCK_KIND $COORD_LOCK_NAME\"\n"
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(dir)
	outputs, err := runExamples(ctx, examples, "PATH="+dir+":"+os.Getenv("PATH"), "COORD_ENDPOINTS="+endpoint, "DATABASE_URL=postgres://db")
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{
		"migrate -path migrations -database postgres://db up has lock migrate/orders",
		"report-server  has election reports",
		"sync-payments.sh  has semaphore payments-api",
		"geocode.sh  has", // nothing
		"train.sh --gpus 0,1 has semaphore gpu/host-a",
		"resize.sh  has channel photos",
		"deploy.sh  has lock deploy/production",
		"terraform apply -lock=false has lock terraform/network",
	} {
		if got := strings.TrimSpace(outputs[i]); got != want {
			t.Errorf("%s\nprinted %q, want %q", examples[i].script, got, want)
		}
	}
}

// Of two replicas, only the leader runs the jobs of gocron. When it stops, the other one continues.
func TestGocronElector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.NewCluster(t, 1)
		runs := newRuns()
		stop := map[string]func(){}
		for _, hostname := range []string{"host-a", "host-b"} {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			c := cluster.Dial()
			election := c.Election("scheduler")
			go election.Run(ctx, hostname, func(ctx context.Context, _ client.Token) error { //nolint:errcheck // the error of ctx
				<-ctx.Done() // lead until the program ends or loses the leadership
				return ctx.Err()
			})
			scheduler, err := gocron.NewScheduler(gocron.WithDistributedElector(election))
			if err != nil {
				t.Fatal(err)
			}
			runs.schedule(t, scheduler, hostname)
			stop[hostname] = cancel
			synctest.Wait() // host-a asks first
		}
		time.Sleep(10*time.Minute + time.Second)
		runs.want(t, map[string]int{"host-a": 10})
		stop["host-a"]()
		time.Sleep(10 * time.Minute)
		runs.want(t, map[string]int{"host-a": 10, "host-b": 10})
	})
}

type locker struct{ c *client.Client }

func (l locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	return l.c.Mutex("gocron/" + job).TryLockContext(ctx)
}

// Two replicas begin a job at the same time, and one of them runs it.
func TestGocronLocker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.NewCluster(t, 1)
		runs := newRuns()
		for range 2 {
			c := cluster.Dial()
			scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker{c}))
			if err != nil {
				t.Fatal(err)
			}
			runs.schedule(t, scheduler, "either")
		}
		time.Sleep(10*time.Minute + time.Second)
		runs.want(t, map[string]int{"either": 10})
	})
}

// runs counts how often each host has run its job.
type runs struct {
	mu    sync.Mutex
	count map[string]int
}

func newRuns() *runs { return &runs{count: map[string]int{}} }

// schedule starts a job that runs every minute for a second, until the test ends.
func (r *runs) schedule(t *testing.T, s gocron.Scheduler, host string) {
	t.Helper()
	_, err := s.NewJob(gocron.DurationJob(time.Minute), gocron.NewTask(func() {
		r.mu.Lock()
		r.count[host]++
		r.mu.Unlock()
		time.Sleep(time.Second)
	}), gocron.WithName("job"))
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() {
		if err := s.Shutdown(); err != nil {
			t.Error(err)
		}
	})
}

func (r *runs) want(t *testing.T, want map[string]int) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if got := fmt.Sprint(r.count); got != fmt.Sprint(want) {
		t.Errorf("the job has run %s, want %v", got, want)
	}
}
