package coordtest_test

import (
	"context"
	"errors"
	"log"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/engine"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func lock(t *testing.T, c *client.Client, name string) *client.Hold {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	h, err := c.Mutex(name).LockContext(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// Clusters of several sizes work inside a bubble.
func TestClusterSizes(t *testing.T) {
	for _, n := range []int{1, 2, 3, 5, 7} {
		synctest.Test(t, func(t *testing.T) {
			cluster := coordtest.NewCluster(t, n)
			lock(t, cluster.Dial(), "m")
			time.Sleep(time.Duration(testenv.Size(10, 600)) * time.Second)
			if got := cluster.Node(n - 1).Name(); got != string([]byte{'n', '0' + byte(n)}) {
				t.Errorf("the last of %d nodes has the name %s", n, got)
			}
		})
	}
}

func TestClusterOutsideOfBubble(t *testing.T) {
	testenv.System(t)
	lock(t, coordtest.NewCluster(t, 3, engine.FromEnv(t)).Dial(client.WithTTL(time.Hour)), "m")
}

func TestDialIgnoresClusterVariable(t *testing.T) {
	t.Setenv("COORD_CLUSTER", "0123456789abcdef")
	synctest.Test(t, func(t *testing.T) { lock(t, coordtest.New(t).Dial(), "m") })
}

// All nodes are killed and restarted. The lock is still held, because it is on their disks.
func TestHoldSurvivesRestartOfAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.NewCluster(t, 3)
		c := cluster.Dial(client.WithTTL(time.Minute))
		h := lock(t, c, "m")
		for i := range 3 {
			cluster.Node(i).Kill()
		}
		for i := range 3 {
			cluster.Node(i).Restart()
		}
		other := cluster.Dial()
		if _, err := other.Mutex("m").TryLockContext(t.Context()); !errors.Is(err, client.ErrBusy) {
			t.Errorf("TryLockContext returned %v, want ErrBusy", err)
		}
		if err := h.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
		if h := lock(t, other, "m"); h.Token() == 0 {
			t.Error("the new hold has no token")
		}
	})
}

func TestPartitionAndHeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.NewCluster(t, 3)
		old := cluster.Leader()
		cluster.Partition([]*coordtest.Node{old}) // no node can reach another
		time.Sleep(10 * time.Second)
		cluster.Heal()
		lock(t, cluster.Dial(), "m")

		leader := cluster.Leader()
		leader.Isolate()
		time.Sleep(10 * time.Second)
		if n := cluster.Leader(); n == leader {
			t.Error("the leader is an isolated node")
		}
		lock(t, cluster.Dial(), "n")
		cluster.Heal()

		leader = cluster.Leader()
		leader.Pause()
		time.Sleep(10 * time.Second)
		if n := cluster.Leader(); n == leader {
			t.Error("the leader is a paused node")
		}
		leader.Resume()
		time.Sleep(10 * time.Second)
		lock(t, cluster.Dial(), "o")
	})
}

// What a paused client sends arrives when it is resumed.
func TestPauseClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		a, b := cluster.Dial(), cluster.Dial()
		h := lock(t, a, "m")
		cluster.Pause(a)
		done := make(chan error, 1)
		go func() { done <- h.Unlock(context.Background()) }()
		time.Sleep(2 * time.Second)
		if _, err := b.Mutex("m").TryLockContext(t.Context()); !errors.Is(err, client.ErrBusy) {
			t.Errorf("the client is paused, but TryLockContext of another one returned %v, want ErrBusy", err)
		}
		cluster.Resume(a)
		if err := <-done; err != nil {
			t.Error(err)
		}
		lock(t, b, "m")
	})
}

func TestTarget(t *testing.T) {
	testenv.System(t)
	cluster := coordtest.NewCluster(t, 3, engine.FromEnv(t))
	target := cluster.Target()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for i := range 2 { // the leader is killed after the first round
		c, err := client.Dial(ctx, target, client.WithTTL(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		h := lock(t, c, "m")
		if err := h.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if i == 0 {
			cluster.KillLeader()
			cluster.Leader()
		}
	}
}

// A fakeTest panics with failed when it fails, and keeps the message.
type fakeTest struct {
	testing.TB
	message string
}

type failed struct{}

func (f *fakeTest) Fatalf(format string, _ ...any) { f.message = format; panic(failed{}) }
func (f *fakeTest) Fatal(args ...any)              { f.message, _ = args[0].(string); panic(failed{}) }

// Methods that cannot do what they are asked for fail the test.
func TestMisuseFailsTheTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeTest{TB: t}
		cluster := coordtest.New(f)
		for _, misuse := range []func(){
			func() { coordtest.NewCluster(f, 8) },
			func() { cluster.Pause(&client.Client{}) },
			func() { cluster.Node(0).Restart() },
			func() { cluster.AwaitWaiters(client.KindLock, "m", 1) },
			func() {
				cluster.Node(0).Kill()
				cluster.Node(0).Kill()
			},
			func() { cluster.Leader() },
			func() { cluster.Dial() },
		} {
			f.message = ""
			func() {
				defer func() {
					if _, ok := recover().(failed); !ok {
						t.Error("the test did not fail")
					}
					t.Log(f.message)
				}()
				misuse()
			}()
		}
	})
}

// With go test -json, package testing replaces os.Stderr before the tests start.
var stderr = os.Stderr

func TestStandardLoggerIsNotRedirected(t *testing.T) {
	if log.Writer() != stderr || log.Flags() != log.LstdFlags {
		t.Errorf("the standard logger writes to a %T with the flags %d", log.Writer(), log.Flags())
	}
}
