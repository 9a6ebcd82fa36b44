package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

type workFunc = func(context.Context, client.Token) error

// A caller runs a recipe with its own client, in virtual time.
type caller struct {
	t      *testing.T
	client *client.Client
	stop   context.CancelFunc // simulates SIGTERM
	result chan error         // ends the work

	mu    sync.Mutex
	state string // "waits", "works", or "returned" and the error
	token client.Token
}

func call(t *testing.T, cluster *coordtest.Cluster, recipe func(context.Context, *client.Client, workFunc) error) *caller {
	ctx, stop := context.WithCancel(t.Context())
	p := &caller{t: t, client: cluster.Dial(), stop: stop, result: make(chan error), state: "waits"}
	set := func(state string, token client.Token) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.state, p.token = state, max(p.token, token)
	}
	go func() {
		err := recipe(ctx, p.client, func(ctx context.Context, token client.Token) error {
			set("works", token)
			defer set("waits", 0)
			select {
			case err := <-p.result:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		set(fmt.Sprint("returned ", err), 0)
	}()
	return p
}

// want checks that the state contains the text a second from now.
func (p *caller) want(text string) *caller {
	p.t.Helper()
	time.Sleep(time.Second)
	synctest.Wait() // synchronizes with all callers, so that the test can read their tokens
	p.mu.Lock()
	defer p.mu.Unlock()
	if !strings.Contains(p.state, text) {
		p.t.Fatalf("the caller's state is %q, want %q", p.state, text)
	}
	return p
}

const lease = 10 * time.Second

func TestTree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		lock := func(name string) *caller {
			return call(t, cluster, func(ctx context.Context, c *client.Client, f workFunc) error { return lockTree(ctx, c, name, f) })
		}
		for _, name := range []string{"", ".", "/a", "a/", "a//b", "a/../b"} {
			lock(name).want("clean relative path")
		}
		child := lock("a/b/c").want("works")
		lock("a/bc").want("works")
		parent := lock("a/b").want("waits")
		later := lock("a/b/d").want("waits") // it does not overtake the parent
		cluster.Pause(child.client)
		time.Sleep(lease)
		child.want("lost")
		parent.want("works")
		later.want("waits")
		parent.result <- nil
		later.want("works")
		if child.token >= parent.token || parent.token >= later.token {
			t.Errorf("the tokens %v, %v and %v do not rise", child.token, parent.token, later.token)
		}
	})
}

// Random callers never deadlock, and never work on the same branch at once.
func TestTreeUnderContention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		names := []string{"a", "a/b", "a/c", "a/b/d", "a/b/e", "a/c/f"}
		var held sync.Map
		var callers sync.WaitGroup
		for i := range uint64(6) {
			c, random := cluster.Dial(), rand.New(rand.NewPCG(i, 0))
			callers.Go(func() {
				for range 20 {
					name := names[random.IntN(len(names))]
					err := lockTree(t.Context(), c, name, func(context.Context, client.Token) error {
						held.Store(i, name)
						defer held.Delete(i)
						for j, other := range held.Range {
							if j != i && (strings.HasPrefix(name, other.(string)) || strings.HasPrefix(other.(string), name)) {
								return fmt.Errorf("%s and %s are locked at once", name, other)
							}
						}
						time.Sleep(10 * time.Millisecond)
						return nil
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		callers.Wait()
	})
}

func TestNestedTreeLockIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		c := cluster.Dial()
		var parent *caller
		err := lockTree(t.Context(), c, "a/b", func(ctx context.Context, _ client.Token) error {
			parent = call(t, cluster, func(ctx context.Context, c *client.Client, f workFunc) error { return lockTree(ctx, c, "a", f) }).want("waits")
			return lockTree(ctx, c, "a/c", func(context.Context, client.Token) error { return nil })
		})
		if !errors.Is(err, client.ErrDeadlock) {
			t.Errorf("got %v, want a deadlock", err)
		}
		parent.want("works")
	})
}

func TestDevices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.New(t)
		use := func(want string, devices ...string) *caller {
			return call(t, cluster, func(ctx context.Context, c *client.Client, f workFunc) error {
				return useDevice(ctx, c, devices, func(ctx context.Context, device string, token client.Token) error {
					if device != want {
						return fmt.Errorf("got %s, want %s", device, want)
					}
					return f(ctx, token)
				})
			})
		}
		use("").want("at least one")
		first := use("phone", "phone", "phone").want("works")
		second := use("phone", "phone").want("waits")
		third := use("tablet", "phone", "tablet").want("works")
		fourth := use("tablet", "phone", "tablet").want("waits")
		third.result <- errors.New("a test has failed")
		fourth.want("works") // without the delay
		cluster.Pause(first.client)
		time.Sleep(lease)
		first.want("lost")
		second.want("waits")
		time.Sleep(30 * time.Second)
		if second.want("works"); second.token <= first.token {
			t.Errorf("the token %v follows %v", second.token, first.token)
		}
	})
}

func startTask(t *testing.T, cluster *coordtest.Cluster, task string) *caller {
	return call(t, cluster, func(ctx context.Context, c *client.Client, f workFunc) error {
		return runInGroup(ctx, c, "import/7", []string{"a", "b", "c", "d"}, task, f)
	})
}

func TestGroupSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.NewCluster(t, 3)
		startTask(t, cluster, "e").want("not one of the tasks")
		var tasks []*caller
		for _, name := range []string{"a", "b", "c"} {
			tasks = append(tasks, startTask(t, cluster, name).want("works"))
		}
		cluster.KillLeader()
		time.Sleep(lease)
		for _, task := range tasks {
			task.want("works").result <- nil
			task.want("waits")
		}
		cluster.Expire(tasks[0].client) // its task is done, so the group continues
		tasks[0] = startTask(t, cluster, "a").want("waits")
		last := startTask(t, cluster, "d").want("works")
		last.result <- nil
		for _, task := range append(tasks, last) {
			task.want("returned <nil>")
		}
	})
}

func TestGroupFails(t *testing.T) {
	for name, test := range map[string]struct {
		end       func(*coordtest.Cluster, *caller)
		own, want string
	}{
		"error": {func(_ *coordtest.Cluster, p *caller) { p.result <- errors.New("disk full") }, "returned a: disk full", "returned a: disk full"},
		"TERM":  {func(_ *coordtest.Cluster, p *caller) { p.stop() }, "canceled", "returned a: stopped or died"},
		"death": {func(c *coordtest.Cluster, p *caller) { c.Pause(p.client); time.Sleep(lease) }, "returned", "returned a: stopped or died"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := coordtest.New(t)
				a, b, c := startTask(t, cluster, "a").want("works"), startTask(t, cluster, "b").want("works"), startTask(t, cluster, "c").want("works")
				c.result <- nil
				test.end(cluster, a)
				b.want(test.want)
				c.want(test.want)
				cluster.Heal()
				time.Sleep(lease)
				a.want(test.own)
				for _, late := range []string{"a", "d"} {
					if startTask(t, cluster, late).want(test.want).token != 0 {
						t.Errorf("%s has begun in a group that had failed", late)
					}
				}
			})
		})
	}
}

func TestComposedPrograms(t *testing.T) {
	testenv.System(t)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	f := &fixture{T: t, ctx: ctx, endpoint: coordtest.New(t).Target(), command: os.Args[:1]}
	f.start("lock-tree", "site/docs").prints("change site/docs").terminate().succeeds()
	f.start("lock-tree", "site").prints("change site").finishWork().succeeds()
	f.start("use-device", "phone").prints("test on phone").terminate().succeeds()
	f.start("run-in-group").fails("GROUP")
	users := f.start("run-in-group", "import/7", "users", "orders").prints("import users")
	f.start("run-in-group", "import/7", "orders", "users").prints("import orders").failWork("disk full").fails("orders: disk full")
	users.fails("orders: disk full")
}
