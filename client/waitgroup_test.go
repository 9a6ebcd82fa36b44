package client_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

func TestWaitGroup(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial().WaitGroup("g"), cluster.Dial().WaitGroup("g")
		b.Wait() // returns at once, as the counter is zero
		a.Add(2)
		returned := false
		go func() {
			b.Wait()
			returned = true
		}()
		cluster.AwaitWaiters(client.KindWaitGroup, "g", 1)
		b.Done()
		synctest.Wait()
		if returned {
			t.Error("Wait returned before the last Done")
		}
		a.Done()
		synctest.Wait()
		if !returned {
			t.Error("Wait did not return after the last Done")
		}
		var ran atomic.Bool
		a.Go(func() { ran.Store(true) })
		b.Wait()
		if !ran.Load() {
			t.Error("Wait did not wait for Go")
		}
		if err := a.AddContext(t.Context(), -1); !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), "negative") {
			t.Errorf("a negative counter: %v", err)
		}
		mustPanic(t, client.ErrInvalid, a.Done)
	})
}

// If a process dies before its Done, Wait returns ErrCutShort, also when it is called later.
func TestWaitGroupCutShort(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		dead, alive := cluster.Dial(), cluster.Dial()
		if err := dead.WaitGroup("g").GoContext(t.Context(), func(ctx context.Context) { <-ctx.Done() }); err != nil {
			t.Fatal(err)
		}
		alive.WaitGroup("g").Add(1)
		waited := make(chan error, 1)
		go func() { waited <- alive.WaitGroup("g").WaitContext(t.Context()) }()
		cluster.AwaitWaiters(client.KindWaitGroup, "g", 1)
		cluster.Expire(dead)
		cluster.Resume(dead) // its late Done must not count against the Add of the other client
		time.Sleep(time.Minute)
		select {
		case err := <-waited:
			t.Fatalf("Wait returned before the last Done: %v", err)
		default:
		}
		alive.WaitGroup("g").Done()
		if err := <-waited; !errors.Is(err, client.ErrCutShort) {
			t.Errorf("Wait returned %v, want ErrCutShort", err)
		}
		alive.WaitGroup("g").Done() // has no effect on a group that was cut short
		mustPanic(t, client.ErrCutShort, alive.WaitGroup("g").Wait)
		if d := must(alive.Describe(t.Context(), client.KindWaitGroup, "g"))(t); d.State != client.StateCut {
			t.Errorf("Describe returned %+v, want state %v", d, client.StateCut)
		}
		if err := alive.Delete(t.Context(), client.KindWaitGroup, "g"); err != nil {
			t.Error(err)
		}
		alive.WaitGroup("g").Wait()
	})
}

// A dispatcher loses its session between two calls of Add.
func TestWaitGroupReportsLostTasks(t *testing.T) {
	for name, test := range map[string]func(t *testing.T, own, other *client.WaitGroup, lose func()){
		"the round stays cut short until Wait": func(t *testing.T, own, other *client.WaitGroup, lose func()) {
			lose()
			wantErr(t, own.AddContext(t.Context(), 1), client.ErrCutShort)
			wantErr(t, own.GoContext(t.Context(), func(context.Context) {}), client.ErrCutShort)
			other.Done()
			wantErr(t, other.WaitContext(t.Context()), client.ErrCutShort)
			wantErr(t, own.WaitContext(t.Context()), client.ErrCutShort)
			own.Go(func() {})
			own.Wait()
		},
		"an Add is in flight": func(t *testing.T, own, _ *client.WaitGroup, lose func()) {
			go lose()
			time.Sleep(time.Second)
			wantErr(t, own.AddContext(t.Context(), 1), client.ErrCutShort)
		},
		"others still have tasks": func(t *testing.T, own, other *client.WaitGroup, lose func()) {
			other.Add(1)
			lose()
			for range 2 {
				wantErr(t, own.AddContext(t.Context(), 1), client.ErrCutShort)
			}
		},
		"another process begins a clean round": func(t *testing.T, own, other *client.WaitGroup, lose func()) {
			lose()
			other.Go(func() {})
			other.Wait()
			wantErr(t, own.WaitContext(t.Context()), client.ErrCutShort)
		},
		"Add after the tasks were done": func(t *testing.T, own, other *client.WaitGroup, lose func()) {
			other.Add(-2)
			lose()
			testenv.Must(t, own.AddContext(t.Context(), 1))
		},
		"Wait after the tasks were done": func(t *testing.T, own, other *client.WaitGroup, lose func()) {
			other.Add(-2)
			lose()
			testenv.Must(t, own.WaitContext(t.Context()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				c := cluster.Dial()
				c.WaitGroup("g").Add(2)
				test(t, c.WaitGroup("g"), cluster.Dial().WaitGroup("g"), func() {
					cluster.Pause(c)
					time.Sleep(15 * time.Second)
					cluster.Resume(c)
				})
			})
		})
	}
}

// mustPanic fails the test unless f panics with the given error.
func mustPanic(t *testing.T, want error, f func()) {
	t.Helper()
	err, _ := panicOf(f).(error)
	if !errors.Is(err, want) {
		t.Errorf("the panic has error %v, want %v", err, want)
	}
}

// A group can be used for several rounds. In each of them Wait returns after the last Done and not
// before, also if the leader of the cluster is killed in between.
func TestWaitGroupRounds(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		const n = 5
		main := cluster.Dial(client.WithTTL(time.Minute))
		gather, leave := main.WaitGroup("gather"), main.WaitGroup("leave")
		var of []*client.Client
		for range n {
			of = append(of, cluster.Dial(client.WithTTL(time.Minute)))
		}
		for round := range 4 {
			var left atomic.Int32
			var over sync.WaitGroup
			gather.Add(n)
			leave.Add(n)
			for _, c := range of {
				over.Go(func() {
					c.WaitGroup("gather").Done()
					c.WaitGroup("leave").Wait()
					left.Add(1)
				})
			}
			gather.Wait()
			cluster.AwaitWaiters(client.KindWaitGroup, "leave", n)
			if round == 1 {
				cluster.KillLeader().Restart()
			}
			for i := range n {
				synctest.Wait()
				if left.Load() != 0 {
					t.Fatalf("%d calls of Wait returned before the last %d calls of Done", left.Load(), n-i)
				}
				leave.Done()
			}
			over.Wait()
		}
	})
}

// Wait also waits for functions that are started by Go in another process, or by a function that Go
// has started.
func TestWaitGroupGo(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial().WaitGroup("g"), cluster.Dial().WaitGroup("g")
		for range 10 {
			var ran atomic.Int32
			a.Add(1)
			a.Go(func() {
				b.Go(func() { ran.Add(1) })
				ran.Add(1)
			})
			b.Go(func() { a.Go(func() { ran.Add(1) }) })
			go a.Done()
			if b.Wait(); ran.Load() != 3 {
				t.Fatalf("Wait returned when %d of 3 functions had returned", ran.Load())
			}
		}
	})
}

// A client adds two tasks and loses its session. Its late calls of Done must not complete the tasks of another
// client, but it must still be able to complete a task on purpose.
func TestDoneAfterLostSession(t *testing.T) {
	for name, test := range map[string]struct {
		before  func(own, other *client.WaitGroup)
		after   func(t *testing.T, c *client.Client)
		ignored int
	}{
		"both tasks were lost":       {ignored: 2},
		"it had finished one":        {before: func(own, _ *client.WaitGroup) { own.Done() }, ignored: 1},
		"another had finished one":   {before: func(_, other *client.WaitGroup) { other.Done() }, ignored: 1},
		"another had finished both":  {before: func(_, other *client.WaitGroup) { other.Add(-2) }},
		"Wait has reported the loss": {after: func(t *testing.T, c *client.Client) { mustPanic(t, client.ErrCutShort, c.WaitGroup("g").Wait) }},
		"it has deleted the group": {after: func(t *testing.T, c *client.Client) {
			testenv.Must(t, c.Delete(t.Context(), client.KindWaitGroup, "g"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				a, b := cluster.Dial(), cluster.Dial()
				own, other := a.WaitGroup("g"), b.WaitGroup("g")
				own.Add(2)
				if test.before != nil {
					test.before(own, other)
				}
				cluster.Pause(a)
				time.Sleep(15 * time.Second)
				cluster.Resume(a)
				if test.after != nil {
					test.after(t, a)
				}
				other.Add(5)
				own.Done()
				own.Add(-2)
				wantEqual(t, "counter", must(b.Describe(t.Context(), client.KindWaitGroup, "g"))(t).Held, int64(5-3+test.ignored))
			})
		})
	}
}

// Without the history, the client cannot tell a late Done from one that completes another client's task.
func TestDoneAfterLostSessionWithoutHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log logBook
		n, c := dialManualNode(t, log.option())
		wg := c.WaitGroup("g")
		result := begin(func() error { return wg.AddContext(t.Context(), 1) })
		n.answer(t, <-n.ops, coordv1.Code_CODE_DONE)
		testenv.Must(t, <-result)
		<-c.Session().Context().Done() // at the first renewal
		result = begin(func() error { return wg.AddContext(t.Context(), -1) })
		op := <-n.ops
		for ; op.GetAdd() == nil; op = <-n.ops {
			n.answer(t, op, coordv1.Code_CODE_DONE)
		}
		n.answer(t, op, coordv1.Code_CODE_DONE)
		testenv.Must(t, <-result)
		log.Await(t, "cannot tell whether tasks were lost")
	})
}

// After an outage, each client of a fleet finds its own loss, however many were recorded after it.
func TestDoneAfterManyLostSessions(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		late, other := cluster.Dial(), cluster.Dial()
		late.WaitGroup("g").Add(1)
		cluster.Pause(late)
		time.Sleep(15 * time.Second)
		for range 30 { // more than the history returns by default
			c := cluster.Dial()
			c.WaitGroup("g").Add(1)
			testenv.Must(t, c.Close())
		}
		other.WaitGroup("g").Add(5)
		cluster.Resume(late)
		late.WaitGroup("g").Done()
		wantEqual(t, "counter", must(other.Describe(t.Context(), client.KindWaitGroup, "g"))(t).Held, int64(5))
	})
}

// A second outage keeps Done from reading the history. Done must wait for it to end, instead of guessing.
func TestDoneDuringSecondOutage(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		late, other := cluster.Dial(), cluster.Dial()
		late.WaitGroup("g").Add(1)
		cluster.Pause(late)
		time.Sleep(15 * time.Second)
		cluster.Resume(late)
		other.WaitGroup("g").Add(5)
		late.WaitGroup("h").Add(0) // waits for the new session

		cluster.Pause(late)
		done := begin(func() error { return late.WaitGroup("g").AddContext(t.Context(), -1) })
		time.Sleep(time.Minute)
		cluster.Resume(late)
		testenv.Must(t, <-done)
		wantEqual(t, "counter", must(other.Describe(t.Context(), client.KindWaitGroup, "g"))(t).Held, int64(5))
	})
}
