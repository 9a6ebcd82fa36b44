package client_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// An exit is coordtest's report that a client would have ended its process.
type exit struct {
	at   time.Time
	text string
}

// An exitRecorder is a test that collects these reports instead of failing.
type exitRecorder struct {
	testing.TB
	exits chan exit
}

func (r exitRecorder) Errorf(format string, args ...any) {
	r.exits <- exit{time.Now(), fmt.Sprintf(format, args...)}
}

// withExits is like inBubble. The test fails if it leaves a report in the channel.
func withExits(t *testing.T, f func(t *testing.T, cluster *coordtest.Cluster, exits <-chan exit)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := exitRecorder{t, make(chan exit, 16)}
		f(t, coordtest.New(r), r.exits)
		time.Sleep(time.Minute)
		for len(r.exits) > 0 {
			t.Error((<-r.exits).text)
		}
	})
}

// wantExit checks that the process has been ended, exactly d after began.
func wantExit(t *testing.T, exits <-chan exit, began time.Time, d time.Duration) (text string) {
	t.Helper()
	synctest.Wait()
	select {
	case e := <-exits:
		wantEqual(t, "time until the process ends", e.at.Sub(began), d)
		return e.text
	default:
		t.Errorf("the process is still running after %v", time.Since(began))
		return ""
	}
}

// A holdForm is a way to hold the object "m".
type holdForm struct {
	kind client.Kind
	run  func(c *client.Client, work func())
}

// begin starts work that ignores every notice. It runs until stop is called.
func (f holdForm) begin(c *client.Client) (stop func()) {
	working, stopped := make(chan struct{}), make(chan struct{})
	work := sync.OnceFunc(func() { // a Once runs its function again after a loss
		close(working)
		<-stopped
	})
	go panicOf(func() { f.run(c, work) }) // the release of a lost hold panics
	<-working
	return sync.OnceFunc(func() {
		close(stopped)
		synctest.Wait()
	})
}

// awaitGrant waits until c gets the object.
func (f holdForm) awaitGrant(t *testing.T, c *client.Client) {
	t.Helper()
	ctx, nothing := within(t, 2*time.Hour), func(context.Context, client.Token) error { return nil }
	switch f.kind {
	case client.KindSemaphore:
		must(c.Semaphore("m", 2).AcquireHold(ctx, 2))(t)
	case client.KindElection:
		must(c.Election("m").Campaign(ctx, ""))(t)
	case client.KindOnce:
		testenv.Must(t, c.Once("m").DoContext(ctx, nothing))
	default:
		testenv.Must(t, c.Mutex("m").Do(ctx, nothing))
	}
}

// syncForms returns every way to acquire that gives the program neither a context nor a Hold.
func syncForms(opts ...client.HandleOption) map[string]holdForm {
	mutex := func(lock func(*client.Client, *client.Mutex)) holdForm {
		return holdForm{client.KindLock, func(c *client.Client, work func()) {
			mu := c.Mutex("m", opts...)
			lock(c, mu)
			work()
			mu.Unlock()
		}}
	}
	rw := func(lock, unlock func(*client.RWMutex)) holdForm {
		return holdForm{client.KindLock, func(c *client.Client, work func()) {
			mu := c.RWMutex("m", opts...)
			lock(mu)
			work()
			unlock(mu)
		}}
	}
	permit := func(acquire func(*client.Semaphore)) holdForm {
		return holdForm{client.KindSemaphore, func(c *client.Client, work func()) {
			sem := c.Semaphore("m", 2, opts...)
			acquire(sem)
			work()
			sem.Release(1)
		}}
	}
	forms := map[string]holdForm{
		"Lock":    mutex(func(_ *client.Client, mu *client.Mutex) { mu.Lock() }),
		"TryLock": mutex(func(_ *client.Client, mu *client.Mutex) { mu.TryLock() }),
		"Lock again": mutex(func(_ *client.Client, mu *client.Mutex) { // reuses a delegated hold
			pass(mu)
			pass(mu)
			mu.Lock()
		}),
		"Cond.Wait": mutex(func(c *client.Client, mu *client.Mutex) {
			cond := c.Cond("c", mu)
			mu.Lock()
			go func() {
				pass(c.Mutex("m"))
				cond.Signal()
			}()
			cond.Wait()
		}),
		"RWMutex.Lock":    rw((*client.RWMutex).Lock, (*client.RWMutex).Unlock),
		"RWMutex.TryLock": rw(func(mu *client.RWMutex) { mu.TryLock() }, (*client.RWMutex).Unlock),
		"RLock":           rw((*client.RWMutex).RLock, (*client.RWMutex).RUnlock),
		"TryRLock":        rw(func(mu *client.RWMutex) { mu.TryRLock() }, (*client.RWMutex).RUnlock),
		"RLocker":         rw(func(mu *client.RWMutex) { mu.RLocker().Lock() }, (*client.RWMutex).RUnlock),
		"Acquire":         permit(func(s *client.Semaphore) { _ = s.Acquire(context.Background(), 1) }),
		"TryAcquire":      permit(func(s *client.Semaphore) { s.TryAcquire(1) }),
		"partial Release": permit(func(s *client.Semaphore) { s.TryAcquire(2); s.Release(1) }),
		"Once.Do":         {client.KindOnce, func(c *client.Client, work func()) { c.Once("m", opts...).Do(work) }},
	}
	if len(opts) == 0 {
		forms["OnceFunc"] = holdForm{client.KindOnce, func(c *client.Client, work func()) { client.OnceFunc(c, "m", work)() }}
		forms["OnceValue"] = holdForm{client.KindOnce, func(c *client.Client, work func()) {
			client.OnceValue(c, "m", func() int { work(); return 1 })()
		}}
		forms["OnceValues"] = holdForm{client.KindOnce, func(c *client.Client, work func()) {
			client.OnceValues(c, "m", func() (int, int) { work(); return 1, 2 })()
		}}
	}
	return forms
}

// toldForms returns the ways to acquire that give the program a context or a Hold.
func toldForms(ctx context.Context, opts ...client.HandleOption) map[string]holdForm {
	fenced := func(work func()) func(context.Context, client.Token) error {
		return func(context.Context, client.Token) error { work(); return errStopped }
	}
	plain := func(work func()) func(context.Context) error {
		return func(context.Context) error { work(); return errStopped }
	}
	hold := func(kind client.Kind, acquire func(*client.Client) (*client.Hold, error)) holdForm {
		return holdForm{kind, func(c *client.Client, work func()) {
			h, _ := acquire(c)
			work()
			_ = h.Unlock(ctx)
		}}
	}
	lock := func(acquire func(*client.Client) (*client.Hold, error)) holdForm {
		return hold(client.KindLock, acquire)
	}
	type work = func()
	return map[string]holdForm{
		"Mutex.Do":     {client.KindLock, func(c *client.Client, f work) { _ = c.Mutex("m", opts...).Do(ctx, fenced(f)) }},
		"RWMutex.Do":   {client.KindLock, func(c *client.Client, f work) { _ = c.RWMutex("m", opts...).Do(ctx, fenced(f)) }},
		"RDo":          {client.KindLock, func(c *client.Client, f work) { _ = c.RWMutex("m", opts...).RDo(ctx, plain(f)) }},
		"Semaphore.Do": {client.KindSemaphore, func(c *client.Client, f work) { _ = c.Semaphore("m", 2, opts...).Do(ctx, 1, plain(f)) }},
		"DoContext":    {client.KindOnce, func(c *client.Client, f work) { _ = c.Once("m", opts...).DoContext(ctx, fenced(f)) }},
		"TryDoContext": {client.KindOnce, func(c *client.Client, f work) { _ = c.Once("m", opts...).TryDoContext(ctx, fenced(f)) }},
		"Election.Run": {client.KindElection, func(c *client.Client, f work) { _ = c.Election("m", opts...).Run(ctx, "", fenced(f)) }},
		"Campaign": {client.KindElection, func(c *client.Client, f work) {
			l, _ := c.Election("m").Campaign(ctx, "")
			f()
			_ = l.Resign(ctx)
		}},
		"LockContext":     lock(func(c *client.Client) (*client.Hold, error) { return c.Mutex("m").LockContext(ctx) }),
		"TryLockContext":  lock(func(c *client.Client) (*client.Hold, error) { return c.Mutex("m").TryLockContext(ctx) }),
		"RLockContext":    lock(func(c *client.Client) (*client.Hold, error) { return c.RWMutex("m").RLockContext(ctx) }),
		"TryRLockContext": lock(func(c *client.Client) (*client.Hold, error) { return c.RWMutex("m").TryRLockContext(ctx) }),
		"LockAll":         lock(func(c *client.Client) (*client.Hold, error) { return c.LockAll(ctx, "m", "n") }),
		"Select": lock(func(c *client.Client) (*client.Hold, error) {
			locked := c.Mutex("m").OnLock()
			_, err := client.Select(ctx, locked)
			return locked.Hold, err
		}),
		"Cond.WaitContext": lock(func(c *client.Client) (*client.Hold, error) {
			mu := c.Mutex("m")
			h, _ := mu.LockContext(ctx)
			go func() {
				pass(mu)
				c.Cond("c", mu).Signal()
			}()
			return c.Cond("c", mu).WaitContext(ctx, h)
		}),
		"AcquireHold":    hold(client.KindSemaphore, func(c *client.Client) (*client.Hold, error) { return c.Semaphore("m", 2).AcquireHold(ctx, 1) }),
		"TryAcquireHold": hold(client.KindSemaphore, func(c *client.Client) (*client.Hold, error) { return c.Semaphore("m", 2).TryAcquireHold(ctx, 1) }),
	}
}

func eachForm(t *testing.T, forms map[string]holdForm, f func(t *testing.T, form holdForm, cluster *coordtest.Cluster, exits <-chan exit)) {
	for name, form := range forms {
		t.Run(name, func(t *testing.T) {
			withExits(t, func(t *testing.T, cluster *coordtest.Cluster, exits <-chan exit) { f(t, form, cluster, exits) })
		})
	}
}

// disconnect pauses c once its calls are answered, and returns when it last renewed its lease. It must not
// have WithEndEarly.
func disconnect(cluster *coordtest.Cluster, c *client.Client) (renewed time.Time) {
	synctest.Wait()
	cluster.Pause(c)
	s := c.Session()
	return s.Deadline.Add(s.TTL/10 - s.TTL)
}

func TestOverrunEndsTheProcess(t *testing.T) {
	for _, c := range []struct {
		opts     []client.HandleOption
		deadline time.Duration
	}{{nil, 9800 * time.Millisecond}, {[]client.HandleOption{client.WithLockDelay(5 * time.Second)}, 14700 * time.Millisecond}} {
		eachForm(t, syncForms(c.opts...), func(t *testing.T, form holdForm, cluster *coordtest.Cluster, exits <-chan exit) {
			a, b := cluster.Dial(client.WithDelegation()), cluster.Dial()
			defer time.Sleep(time.Minute) // a Once runs again
			defer cluster.Heal()
			defer form.begin(a)()
			renewed := disconnect(cluster, a)
			form.awaitGrant(t, b)
			if text := wantExit(t, exits, renewed, c.deadline); !strings.Contains(text, form.kind.String()+" m: lost after 9s: lease expired") {
				t.Errorf("the report is %q", text)
			}
		})
	}
}

func TestReleaseBeforeTheDeadlineEndsNothing(t *testing.T) {
	eachForm(t, syncForms(), func(t *testing.T, form holdForm, cluster *coordtest.Cluster, _ <-chan exit) {
		a := cluster.Dial(client.WithDelegation())
		stop := form.begin(a)
		time.Sleep(time.Until(disconnect(cluster, a).Add(9799 * time.Millisecond)))
		stop()
		time.Sleep(time.Minute)
		cluster.Heal()
	})
}

func TestToldWorkIsNeverEnded(t *testing.T) {
	overrun := func(opts ...client.Option) func(*testing.T, holdForm, *coordtest.Cluster, <-chan exit) {
		return func(t *testing.T, form holdForm, cluster *coordtest.Cluster, _ <-chan exit) {
			a := cluster.Dial(opts...)
			defer form.begin(a)()
			loseSession(cluster, a)
			form.awaitGrant(t, cluster.Dial())
		}
	}
	eachForm(t, toldForms(context.Background()), overrun())
	eachForm(t, syncForms(), overrun(client.WithOnLost(func(*client.LostError) {})))
}

// The client could replace its lost session after a second, which would free the lock long before the deadline.
func TestReconnectDoesNotFreeTheLockEarly(t *testing.T) {
	for _, c := range []struct{ ttl, early, deadline time.Duration }{
		{500 * time.Millisecond, 0, 475 * time.Millisecond},
		{3 * time.Second, 0, 2900 * time.Millisecond},
		{time.Minute, 0, 58800 * time.Millisecond},
		{time.Minute, 10 * time.Second, 58800 * time.Millisecond},
	} {
		withExits(t, func(t *testing.T, cluster *coordtest.Cluster, exits <-chan exit) {
			b := cluster.Dial()
			a, renewed := cluster.Dial(client.WithTTL(c.ttl), client.WithEndEarly(c.early)), time.Now()
			a.Mutex("m").Lock()
			cluster.Pause(a)
			<-a.Session().Context().Done()
			cluster.Resume(a)
			must(b.Mutex("m").LockContext(t.Context()))(t)
			wantExit(t, exits, renewed, c.deadline)
		})
	}
}

// The client waits with its next session only while the work runs, and never for a lock delay.
func TestNextSessionAfterAnOverrun(t *testing.T) {
	for stops, wait := range map[bool]time.Duration{true: 2 * time.Second, false: 6 * time.Second} {
		withExits(t, func(t *testing.T, cluster *coordtest.Cluster, _ <-chan exit) {
			a := cluster.Dial(client.WithTTL(time.Minute))
			stop := syncForms(client.WithLockDelay(time.Hour))["Lock"].begin(a)
			defer stop()
			cluster.Pause(a)
			<-a.Session().Context().Done()
			lost := time.Now()
			cluster.Resume(a)
			if stops {
				time.Sleep(wait)
				stop()
			}
			must(a.Mutex("other").LockContext(t.Context()))(t)
			wantAfter(t, lost, wait)
		})
	}
}

func TestDeadlineAfterASuspension(t *testing.T) {
	form := syncForms(client.WithLockDelay(time.Minute))["Lock"]
	withExits(t, func(t *testing.T, cluster *coordtest.Cluster, exits <-chan exit) { // the notice is late
		a := cluster.Dial()
		defer form.begin(a)()
		a.Suspend(time.Hour)
		<-a.Session().Context().Done()
		told := time.Now()
		time.Sleep(time.Second)
		wantExit(t, exits, told, 800*time.Millisecond)
	})
	withExits(t, func(t *testing.T, cluster *coordtest.Cluster, exits <-chan exit) { // timers stop after the notice
		a := cluster.Dial()
		defer form.begin(a)()
		cluster.Pause(a)
		time.Sleep(9500 * time.Millisecond)
		a.Suspend(time.Hour)
		time.Sleep(time.Second)
		wantEqual(t, "reports", len(exits), 1)
		<-exits
	})
}

// A revoked lock stays unavailable until the lease expires, so the work may use all of that time.
func TestDeadlineOfARevokedHold(t *testing.T) {
	for name, revokeIt := range map[string]func(t *testing.T, a, b *client.Client, now bool){
		"hold":    func(t *testing.T, _, b *client.Client, now bool) { revokeHold(t, b, coordv1.Kind_KIND_LOCK, "m", now) },
		"session": func(t *testing.T, a, b *client.Client, now bool) { revoke(t, b, a.Session().ID, now) },
	} {
		play := func(what string, f func(t *testing.T, revoke func(now bool), stop func(), b *client.Client, exits <-chan exit)) {
			t.Run(name+" "+what, func(t *testing.T) {
				withExits(t, func(t *testing.T, cluster *coordtest.Cluster, exits <-chan exit) {
					a, b := cluster.Dial(), cluster.Dial()
					stop := syncForms(client.WithLockDelay(5 * time.Second))["Lock"].begin(a)
					defer stop()
					f(t, func(now bool) { revokeIt(t, a, b, now) }, stop, b, exits)
				})
			})
		}
		play("kept", func(t *testing.T, revoke func(bool), _ func(), b *client.Client, exits <-chan exit) {
			revoke(false)
			must(b.Mutex("m").LockContext(t.Context()))(t)
			wantEqual(t, "reports", len(exits), 1)
			e := <-exits
			if early := time.Since(e.at); early < 300*time.Millisecond || early > 400*time.Millisecond || !strings.Contains(e.text, "revoked by an operator") {
				t.Errorf("%v before the next grant: %s", early, e.text)
			}
		})
		play("released", func(_ *testing.T, revoke func(bool), stop func(), _ *client.Client, _ <-chan exit) {
			revoke(false)
			time.Sleep(14 * time.Second)
			stop()
		})
		play("now", func(t *testing.T, revoke func(bool), _ func(), _ *client.Client, exits <-chan exit) {
			revoke(false)
			time.Sleep(time.Second)
			revoke(true)
			revoked := time.Now()
			time.Sleep(time.Second)
			wantExit(t, exits, revoked, 800*time.Millisecond)
		})
	}
}

func TestIdleDelegatedLockEndsNothing(t *testing.T) {
	for _, lose := range []func(t *testing.T, a, b *client.Client){
		func(_ *testing.T, a, _ *client.Client) { a.Suspend(time.Hour); a.Mutex("other").TryLock() },
		func(t *testing.T, _, b *client.Client) { revokeHold(t, b, coordv1.Kind_KIND_LOCK, "m", true) },
		func(t *testing.T, a, b *client.Client) { revoke(t, b, a.Session().ID, true) },
	} {
		withExits(t, func(t *testing.T, cluster *coordtest.Cluster, _ <-chan exit) {
			a, b := cluster.Dial(client.WithDelegation()), cluster.Dial()
			delegate(t, b, a.Mutex("m"))
			lose(t, a, b)
		})
	}
}

// The wait has released the lock, so a loss during it interrupts no work.
func TestLossDuringCondWaitEndsNothing(t *testing.T) {
	withExits(t, func(t *testing.T, cluster *coordtest.Cluster, _ <-chan exit) {
		a := cluster.Dial()
		mu := a.Mutex("m")
		mu.Lock()
		woken := start(a.Cond("c", mu).Wait)
		synctest.Wait()
		cluster.Pause(a)
		time.Sleep(time.Minute)
		cluster.Resume(a)
		<-woken
		mu.Unlock()
	})
}

// The function has returned, and only its result is on the way.
func TestLossAfterOnceDoEndsNothing(t *testing.T) {
	withExits(t, func(t *testing.T, cluster *coordtest.Cluster, _ <-chan exit) {
		a := cluster.Dial()
		time.AfterFunc(time.Minute, cluster.Heal)
		a.Once("m").Do(sync.OnceFunc(func() { cluster.Pause(a) }))
	})
}

func TestCloseNeverEndsTheProcess(t *testing.T) {
	for _, after := range []time.Duration{0, 8500 * time.Millisecond, 9700 * time.Millisecond} {
		withExits(t, func(t *testing.T, cluster *coordtest.Cluster, _ <-chan exit) {
			a := cluster.Dial()
			a.Mutex("m").Lock()
			testenv.Must(t, a.WaitGroup("g").GoContext(t.Context(), func(context.Context) { time.Sleep(time.Minute) })) // slows Close down
			time.Sleep(time.Until(disconnect(cluster, a).Add(after)))
			testenv.Must(t, a.Close())
		})
	}
}

// Without coordtest, the client panics where the program cannot recover.
func TestOverrunPanics(t *testing.T) {
	const child = "TEST_OVERRUN_CHILD"
	if os.Getenv(child) != "" {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			a := cluster.Dial()
			dial, port := a.Dialer()
			c := must(client.Dial(t.Context(), "n1:"+port, client.WithDialer(dial), client.WithInsecure()))(t)
			c.Mutex("orders/42").Lock()
			cluster.Pause(a)
			panicOf(func() { time.Sleep(time.Minute) })
		})
		return
	}
	testenv.System(t)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestOverrunPanics$")
	cmd.Env = append(os.Environ(), child+"=1")
	out, err := cmd.CombinedOutput()
	line := regexp.MustCompile(`(?m)^panic: client: lock orders/42: lost after 9s: lease expired .*overrun_test.go:\d+ .* client.WithOnLost$`)
	if _, failed := errors.AsType[*exec.ExitError](err); !failed || !line.Match(out) {
		t.Errorf("%v\n%s", err, out)
	}
}
