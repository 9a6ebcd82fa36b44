package client_test

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// A logBook keeps the warnings of a client.
type logBook struct{ testenv.Log }

func (l *logBook) option() client.Option {
	return client.WithLogger(slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn})))
}

// find returns the groups of all matches.
func (l *logBook) find(pattern string) (groups []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(l.String(), -1) {
		groups = append(groups, strings.Join(m[1:], " "))
	}
	return groups
}

// A release changes a rate, a limit and a capacity while the old one still runs.
func TestMethodsWithoutAnErrorFollowStoredSettings(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		var log logBook
		old, c := cluster.Dial(), cluster.Dial(log.option())
		old.Limiter("l", 1, 3).Allow()
		old.Semaphore("s", 2).TryAcquire(1)
		client.NewChan[int](old, "c", 2).Send(1)

		l, s, ch := c.Limiter("l", 200, 10), c.Semaphore("s", 5), client.NewChan[int](c, "c", 9)
		wantEqual(t, "tokens", fmt.Sprint(l.Allow(), l.AllowN(5), l.Reserve().Delay(), l.Allow()), "true false 0s false")
		wantEqual(t, "permits", fmt.Sprint(s.TryAcquire(3), s.TryAcquire(1), s.TryAcquire(1)), "false true false")
		s.Release(1)
		ch.Send(2)
		wantEqual(t, "a third element fits", ch.TrySend(3), false)
		wantEqual(t, "element", fmt.Sprint(ch.Recv()), "1 true")
		ch.Close()
		testenv.Must(t, ch.Work(t.Context(), 1, func(context.Context, job) error { return nil }))
		wantEqual(t, "element", fmt.Sprint(ch.TryRecv()), "0 false")
		wantEqual(t, "warnings", log.find(`settings differ.* object="(.*?)" program="(.*?)"`),
			[]string{"limiter l rate 200, burst 10", "semaphore s limit 5", "channel c capacity 9"})

		testenv.Must(t, s.Resize(t.Context(), 2))
		wantEqual(t, "more permits than the new limit", s.TryAcquire(3), false)
	})
}

func TestPriorityOfLocksAndSemaphores(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		for _, acquire := range []func(client.HandleOption) (*client.Hold, error){
			func(o client.HandleOption) (*client.Hold, error) { return c.Mutex("m", o).LockContext(t.Context()) },
			func(o client.HandleOption) (*client.Hold, error) {
				return c.Semaphore("s", 1, o).AcquireHold(t.Context(), 1)
			},
			func(o client.HandleOption) (*client.Hold, error) { // a select of locks takes their priority
				lock := c.Mutex("m", o).OnLock()
				_, err := client.Select(t.Context(), c.Once("never").OnDone(), lock)
				return lock.Hold, err
			},
		} {
			first, served := must(acquire(client.WithPriority(0)))(t), make(chan int, 2)
			for _, priority := range []int{0, 9} {
				go func() {
					hold := must(acquire(client.WithPriority(priority)))(t)
					served <- priority
					testenv.Must(t, hold.Unlock(t.Context()))
				}()
				time.Sleep(time.Second)
			}
			testenv.Must(t, first.Unlock(t.Context()))
			wantEqual(t, "order", fmt.Sprint(<-served, <-served), "9 0")
		}
	})
}

func TestZeroHandleSaysHowToMakeOne(t *testing.T) {
	for maker, use := range map[string]func(){
		"Client.Mutex":     new(client.Mutex).Lock,
		"Client.RWMutex":   new(client.RWMutex).RLock,
		"Client.Once":      func() { new(client.Once).Do(func() {}) },
		"Client.WaitGroup": new(client.WaitGroup).Wait,
		"Client.Cond":      new(client.Cond).Signal,
		"NewMap":           new(client.Map[int, int]).Clear,
		"NewChan":          new(client.Chan[int]).Close,
	} {
		if p := fmt.Sprint(panicOf(use)); !strings.HasSuffix(p, "get one from "+maker) {
			t.Errorf("the panic is %q, and does not name %s", p, maker)
		}
	}
}

func TestDescribeSaysThatItCutsHolders(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		rw := c.RWMutex("m")
		for n := 1; n <= 101; n++ {
			rw.RLock()
			d := must(c.Describe(t.Context(), client.KindLock, "m"))(t)
			wantEqual(t, "holders", fmt.Sprint(len(d.Holders), d.MoreHolders), fmt.Sprint(min(n, 100), n > 100))
		}
		runtime.KeepAlive(rw)
	})
}

func TestForgottenHoldIsLogged(t *testing.T) {
	testenv.System(t) // it waits for the garbage collector
	var log logBook
	c, ctx := coordtest.New(t).Dial(log.option(), client.WithTTL(time.Hour), client.WithDelegation()), t.Context()
	jobs, kept := queueOf(t, c, 1, 0), must(c.Mutex("kept").LockContext(ctx))(t)
	testenv.Must(t, must(c.Mutex("released").LockContext(ctx))(t).Unlock(ctx))
	idle := c.Mutex("idle")
	for range 3 {
		pass(idle)
	}
	_, _, line, _ := runtime.Caller(0)
	must(c.Mutex("a").LockContext(ctx))(t)
	c.Mutex("b").Lock()
	c.RWMutex("c").RLock()
	testenv.Must(t, c.Semaphore("d", 1).Acquire(ctx, 1))
	must(c.Election("e").Campaign(ctx, ""))(t)
	must(jobs.RecvAck(ctx))(t)
	testenv.Eventually(t, func() error {
		runtime.GC()
		for i, name := range []string{"a", "b", "c", "d", "e", "jobs"} {
			got := log.find(`garbage collected.* object="\w+ ` + name + `" acquired_at=\S*warning_test.go:(\d+)`)
			if want := fmt.Sprint(line + 1 + i); len(got) != 1 || got[0] != want {
				return fmt.Errorf("%s was acquired in line %s, but the log has %q", name, want, log.find("(.+)"))
			}
		}
		return nil
	})
	wantEqual(t, "warnings", len(log.find("(garbage collected)")), 6)
	testenv.Must(t, kept.Unlock(ctx))
}
