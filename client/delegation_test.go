package client_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// delegate locks and unlocks mu until its hold is delegated and idle.
func delegate(t *testing.T, observer *client.Client, mu *client.Mutex) {
	t.Helper()
	for range 200 {
		pass(mu)
		if isDelegated(t, observer) {
			return
		}
	}
	t.Fatal("the lock is never delegated")
}

// isDelegated reports whether the lock "m" has a holder that may not be using it.
func isDelegated(t *testing.T, observer *client.Client) bool {
	t.Helper()
	d, err := observer.Describe(t.Context(), client.KindLock, "m")
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		t.Fatal(err)
	}
	return err == nil && len(d.Holders) == 1 && d.Holders[0].Delegated
}

// lockUntil locks mu again and again, for 10 µs each time, until stop returns true.
func lockUntil(mu sync.Locker, inside *int, stop func() bool) {
	for !stop() {
		mu.Lock()
		*inside++
		time.Sleep(10 * time.Microsecond)
		*inside--
		mu.Unlock()
	}
}

// A lock that nobody else wants is locked again without a call, and released soon after the last
// Unlock.
func TestDelegatedLock(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(client.WithDelegation()), cluster.Dial()
		mu := a.Mutex("m")
		delegate(t, b, mu)
		cluster.Pause(a) // calls would hang
		for range 1000 {
			pass(mu)
			if !mu.TryLock() {
				t.Fatal("TryLock of an idle lock returned false")
			}
			mu.Unlock()
		}
		cluster.Resume(a)
		if p := panicOf(mu.Unlock); p == nil {
			t.Error("Unlock of an idle lock does not panic")
		}
		if !isDelegated(t, b) {
			t.Error("the lock was released before its time")
		}
		time.Sleep(21 * time.Millisecond)
		wantHeld(t, b, client.KindLock, "m", 0, 0)
	})
}

// A process uses a lock for a moment every 5 ms. Others that only try get the lock nearly as often as without
// delegation, because the process does not keep it again at once.
func TestTryLockOfLockInFrequentUse(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(client.WithDelegation()), cluster.Dial()
		var stop atomic.Bool
		var user sync.WaitGroup
		user.Go(func() {
			for mu := a.Mutex("m"); !stop.Load(); time.Sleep(5 * time.Millisecond) {
				pass(mu)
			}
		})
		got, mu := 0, b.Mutex("m")
		for i := range 100 {
			time.Sleep(25*time.Millisecond + time.Duration(i)*100*time.Microsecond)
			if mu.TryLock() {
				got++
				mu.Unlock()
			}
		}
		stop.Store(true)
		user.Wait()
		if got < 90 {
			t.Errorf("%d of 100 tries got the lock", got)
		}
	})
}

// A handle that locks rarely does not ask for a delegation, and one whose delegations others end
// before they are of use asks less often.
func TestDelegationOnlyIfUseful(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(client.WithDelegation()), cluster.Dial()
		mu, other := a.Mutex("m"), b.Mutex("m")
		for range 20 {
			pass(mu)
			if isDelegated(t, b) {
				t.Fatal("a lock that is used every 11 ms is delegated")
			}
			time.Sleep(11 * time.Millisecond)
		}
		delegations := 0
		for range 200 { // a and b take turns
			pass(mu)
			if isDelegated(t, b) {
				delegations++
			}
			pass(other)
		}
		if delegations == 0 || delegations > 9 { // after 2, 4, 8, 16, 32, 64 and 64 plain locks
			t.Errorf("%d of 200 locks were delegated", delegations)
		}
	})
}

// Others get the lock soon although its holder locks it again without a pause. Only one of them has
// it at a time.
func TestDelegatedLockIsWanted(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(client.WithDelegation()), cluster.Dial()
		inside, stop := 0, new(atomic.Bool)
		var loop sync.WaitGroup
		loop.Go(func() { lockUntil(a.Mutex("m"), &inside, stop.Load) })
		for i := range 20 {
			time.Sleep(time.Duration(i) * 100 * time.Microsecond)
			start := time.Now()
			h := must(b.Mutex("m").LockContext(t.Context()))(t)
			if inside != 0 {
				t.Fatal("two clients have the lock")
			}
			if d := time.Since(start); d > 5*time.Millisecond {
				t.Errorf("the lock came after %v", d)
			}
			if err := h.Unlock(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		stop.Store(true)
		loop.Wait()
	})
}

// The leader dies before the holder learns that another client waits. The next leader tells it.
func TestWithdrawalOutlivesLeader(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(client.WithDelegation()), cluster.Dial()
		mu := a.Mutex("m")
		delegate(t, b, mu)
		mu.Lock()
		cluster.Pause(a)
		got := make(chan *client.Hold, 1)
		go func() { got <- must(b.Mutex("m").LockContext(t.Context()))(t) }()
		cluster.AwaitWaiters(client.KindLock, "m", 1)
		cluster.KillLeader()
		cluster.Resume(a)
		mu.Unlock()
		inside, stop := 0, new(atomic.Bool)
		var loop sync.WaitGroup
		loop.Go(func() { lockUntil(mu, &inside, stop.Load) })
		select {
		case h := <-got:
			if inside != 0 {
				t.Error("two clients have the lock")
			}
			if err := h.Unlock(t.Context()); err != nil {
				t.Error(err)
			}
		case <-time.After(5 * time.Second):
			t.Error("the waiter does not get the lock")
		}
		stop.Store(true)
		loop.Wait()
	})
}

// The process stands still until its lease is over, with a lock that it does not use. Nobody is told of
// the loss, and Lock waits behind the next holder.
func TestIdleLockLost(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		var losses atomic.Int32
		a := cluster.Dial(client.WithDelegation(), client.WithTTL(time.Second), client.WithOnLost(func(*client.LostError) { losses.Add(1) }))
		b := cluster.Dial()
		mu := a.Mutex("m")
		delegate(t, b, mu)
		cluster.Expire(a)
		h := must(b.Mutex("m").LockContext(t.Context()))(t)
		a.Suspend(time.Second)
		locked := make(chan struct{})
		go func() {
			mu.Lock()
			close(locked)
		}()
		synctest.Wait()
		cluster.Resume(a)
		cluster.AwaitWaiters(client.KindLock, "m", 1)
		select {
		case <-locked:
			t.Fatal("two clients have the lock")
		default:
		}
		if err := h.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
		<-locked
		mu.Unlock()
		synctest.Wait()
		if n := losses.Load(); n != 0 {
			t.Errorf("%d losses were reported", n)
		}
	})
}

// The loss of a delegated lock that is in use is reported, and the Unlock panics.
func TestUsedDelegatedLockLost(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(client.WithDelegation(), client.WithTTL(time.Second)), cluster.Dial()
		mu := a.Mutex("m")
		delegate(t, b, mu)
		mu.Lock()
		a.Suspend(time.Second)
		lost, _ := panicOf(mu.Unlock).(*client.LostError)
		if lost == nil || lost.Name != "m" {
			t.Errorf("Unlock panics with %v", lost)
		}
		pass(mu)
	})
}

// A waiter on a cond gets the lock after the first Signal, although the signaller locks again without a
// pause.
func TestSignalWithDelegatedLock(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(client.WithDelegation()), cluster.Dial()
		mu, other := a.Mutex("m"), b.Mutex("m")
		woken := make(chan struct{})
		go func() {
			other.Lock()
			b.Cond("c", other).Wait()
			close(woken)
			other.Unlock()
		}()
		cluster.AwaitWaiters(client.KindCond, "c", 1)
		delegate(t, b, mu)
		cond, start := a.Cond("c", mu), time.Now()
		for signalled := false; ; signalled = true {
			mu.Lock()
			if !signalled {
				cond.Signal()
			}
			time.Sleep(10 * time.Microsecond)
			mu.Unlock()
			select {
			case <-woken:
				return
			default:
			}
			if time.Since(start) > time.Second {
				t.Fatal("the waiter does not get the lock")
			}
		}
	})
}

// Cond.Wait gives up a delegated lock. It returns although another goroutine has left the lock idle.
func TestCondWaitWithDelegatedLock(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(client.WithDelegation()), cluster.Dial()
		mu := a.Mutex("m")
		delegate(t, b, mu)
		done := make(chan struct{})
		go func() {
			mu.Lock()
			a.Cond("c", mu).Wait()
			mu.Unlock()
			close(done)
		}()
		cluster.AwaitWaiters(client.KindCond, "c", 1)
		delegate(t, b, mu)
		b.Cond("c", b.Mutex("m")).Signal()
		select {
		case <-done:
		case <-time.After(time.Second):
			t.Fatal("Wait does not return")
		}
	})
}

// The process stands still while one goroutine passes the lock on to another one, until the lease is over. A third
// one has waited on a cond, and now has the lock of the next session. All of them go on.
func TestLockLostWhilePassedOn(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a := cluster.Dial(client.WithDelegation(), client.WithTTL(time.Second), client.WithOnLost(func(*client.LostError) {})) // the pass takes 5 s
		mu := a.Mutex("m")
		var all sync.WaitGroup
		all.Go(func() {
			mu.Lock()
			a.Cond("c", mu).Wait()
			mu.Unlock()
		})
		cluster.AwaitWaiters(client.KindCond, "c", 1)
		mu.Lock()
		all.Go(func() { pass(mu) })
		synctest.Wait()
		finish, ok := mu.BeginPass()
		if !ok {
			t.Fatal("the lock is not passed on")
		}
		a.Suspend(time.Second)
		time.Sleep(5 * time.Second)
		finish()
		done := make(chan struct{})
		go func() {
			all.Wait()
			close(done)
		}()
		select {
		case <-done:
		case <-time.After(time.Minute):
			t.Fatal("the goroutines wait for each other")
		}
	})
}

// LockContext and TryLockContext of the same handle release its idle hold, and get a greater token.
func TestLockContextAfterDelegatedLock(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(client.WithDelegation()), cluster.Dial()
		mu := a.Mutex("m")
		for _, acquire := range []func() (*client.Hold, error){
			func() (*client.Hold, error) { return mu.TryLockContext(t.Context()) },
			func() (*client.Hold, error) { return mu.LockContext(t.Context()) },
		} {
			delegate(t, b, mu)
			idle := must(b.Describe(t.Context(), client.KindLock, "m"))(t).Holders[0].Token
			h := must(acquire())(t)
			if h.Token() <= idle {
				t.Errorf("token %v after %v", h.Token(), idle)
			}
			if err := h.Unlock(t.Context()); err != nil {
				t.Error(err)
			}
		}
	})
}

// TryLock of another client succeeds although the lock is idle, and fails while it is in use.
func TestTryLockOfDelegatedLock(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(client.WithDelegation()), cluster.Dial()
		mu, other := a.Mutex("m"), b.Mutex("m")
		delegate(t, b, mu)
		mu.Lock()
		if other.TryLock() {
			t.Error("TryLock succeeded while the lock was in use")
		}
		mu.Unlock()
		time.Sleep(time.Millisecond)
		delegate(t, b, mu)
		if !other.TryLock() {
			t.Error("TryLock returned false for a lock that nobody uses")
		}
	})
}

// Shutdown waits for the present use of a delegated lock, and not for an idle one.
func TestShutdownWithDelegatedLock(t *testing.T) {
	testenv.System(t)
	cluster := coordtest.New(t) // not in a bubble, because Lock of a closed client blocks forever
	a, b := cluster.Dial(client.WithDelegation(), client.WithTTL(time.Hour)), cluster.Dial(client.WithTTL(time.Hour))
	mu := a.Mutex("m")
	delegate(t, b, mu)
	var inside atomic.Int32
	go func() {
		for {
			mu.Lock()
			inside.Add(1)
			time.Sleep(10 * time.Microsecond)
			inside.Add(-1)
			mu.Unlock()
		}
	}()
	time.Sleep(time.Millisecond)
	if err := a.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	wantErr(t, errOf(b.Describe(t.Context(), client.KindLock, "m")), client.ErrNotFound)
	if inside.Load() != 0 {
		t.Error("a goroutine has locked a closed client")
	}
}

// A lock that several clients want passes between the goroutines of each for a while, but not for long.
func TestWantedLockPassesWithinProcess(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		const clients = 3
		inside, passes, handOvers, last := 0, 0, 0, -1
		since, longest := time.Now(), time.Duration(0)
		end := time.Now().Add(200 * time.Millisecond)
		var all sync.WaitGroup
		for i := range clients {
			mu := cluster.Dial(client.WithDelegation()).Mutex("m")
			for range 4 {
				all.Go(func() {
					for time.Now().Before(end) {
						mu.Lock()
						if inside++; inside != 1 {
							t.Error("two goroutines have the lock")
						}
						if passes++; last != i {
							handOvers++
							last, since = i, time.Now()
						}
						longest = max(longest, time.Since(since))
						time.Sleep(10 * time.Microsecond)
						inside--
						mu.Unlock()
					}
				})
			}
		}
		all.Wait()
		if passes < 20*handOvers || handOvers < 20 {
			t.Errorf("%d passes, of which %d to another client", passes, handOvers)
		}
		if longest > 2*time.Millisecond {
			t.Errorf("a client kept the lock for %v while others waited", longest)
		}
	})
}
