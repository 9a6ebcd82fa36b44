package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/engine"
)

// role is the environment variable that is set in the processes of the replicas.
const role = "CRONLEADER_REPLICA"

func TestMain(m *testing.M) {
	if os.Getenv(role) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func launch(t *testing.T, target, name string) *testenv.Process {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-name", name, "-every", "10ms", "-takes", "50ms", "-ttl", "1h")
	cmd.Env = append(os.Environ(), role+"=yes", "COORD_ENDPOINTS="+target)
	return testenv.Start(t, cmd)
}

// After SIGTERM the leader finishes its job and resigns, and the other replica leads.
func TestSIGTERM(t *testing.T) {
	testenv.System(t)
	cluster := coordtest.New(t, engine.FromEnv(t))
	target := cluster.Target()
	a := launch(t, target, "a")
	a.Await("a leads, term ")
	b := launch(t, target, "b")
	b.Await("a leads, term ")
	cluster.AwaitWaiters(client.KindElection, "cronleader", 1)

	a.Await("job begins, term ")
	if err := a.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	passed := a.Await("resigned")
	if n := len(passed); n == 0 || passed[n-1] != "job done" {
		t.Errorf("before it resigned the replica printed %q", passed)
	}
	if err := a.Cmd.Wait(); err != nil {
		t.Error(err)
	}
	b.Await("nobody leads")
	b.Await("b leads, term ")
	b.Await("job begins, term ")
	b.Await("job done")
	if err := b.Cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	b.Await("resigned")
	if err := b.Cmd.Wait(); err != nil {
		t.Error(err)
	}
}

// A replica that is refused by the cluster returns the error at once.
func TestRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.NewCluster(t, 1)
		r := &replica{name: strings.Repeat("long", 4096), every: time.Hour, say: func(string) {}}
		if err := r.run(t.Context(), cluster.Dial()); !errors.Is(err, client.ErrInvalid) {
			t.Error(err)
		}
	})
}

// A leader without a connection stops its job before the other replica begins one. When it is
// connected again it can lead again.
func TestLostConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.NewCluster(t, 3)
		ctx, stop := context.WithCancel(t.Context())
		said := make(chan string, 1000)
		var running atomic.Int32
		replicaOf := func(name string) (c *client.Client, done chan error) {
			c, done = cluster.Dial(client.WithTTL(3*time.Second)), make(chan error, 1)
			r := &replica{name: name, every: time.Second, say: func(string) {}}
			r.job = func(ctx context.Context, term client.Token) error {
				if n := running.Add(1); n > 1 {
					t.Errorf("%d jobs run at the same time", n)
				}
				defer running.Add(-1)
				said <- fmt.Sprint(name, " ", term)
				t := time.NewTimer(time.Minute) // the leadership is lost long before
				defer t.Stop()
				select {
				case <-t.C:
					return nil
				case <-ctx.Done():
					return context.Cause(ctx)
				}
			}
			go func() { done <- r.run(ctx, c) }()
			return c, done
		}
		a, aDone := replicaOf("a")
		first := <-said
		_, bDone := replicaOf("b")
		cluster.AwaitWaiters(client.KindElection, "cronleader", 1)
		cluster.Pause(a)
		second := <-said
		if !strings.HasPrefix(first, "a ") || !strings.HasPrefix(second, "b ") || first[2:] >= second[2:] {
			t.Errorf("the leaders were %q, then %q", first, second)
		}
		cluster.Resume(a)
		cluster.AwaitWaiters(client.KindElection, "cronleader", 1)
		stop()
		if err := errors.Join(<-aDone, <-bDone); err != nil {
			t.Error(err)
		}
		if running.Load() != 0 || len(said) != 0 {
			t.Errorf("%d jobs still run, %d have begun", running.Load(), len(said))
		}
	})
}
