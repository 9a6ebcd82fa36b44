package client_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/client/fence"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv/engine"
)

// An exampleTB lets an example use coordtest, which needs a testing.TB.
type exampleTB struct {
	testing.TB
	cleanups []func()
}

func (*exampleTB) Helper()                   {}
func (*exampleTB) Output() io.Writer         { return io.Discard }
func (*exampleTB) Fatal(args ...any)         { panic(fmt.Sprint(args...)) }
func (*exampleTB) Fatalf(f string, a ...any) { panic(fmt.Sprintf(f, a...)) }
func (*exampleTB) Errorf(f string, a ...any) { panic(fmt.Sprintf(f, a...)) }
func (tb *exampleTB) Cleanup(f func())       { tb.cleanups = append(tb.cleanups, f) }

func (tb *exampleTB) TempDir() string {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		panic(err)
	}
	tb.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func (tb *exampleTB) stop() {
	for i := len(tb.cleanups) - 1; i >= 0; i-- {
		tb.cleanups[i]()
	}
}

// dial starts a cluster for an example. A program calls client.Dial instead. The long TTL keeps
// leases valid on a busy machine.
func dial(opts ...client.Option) (c *client.Client, stop func()) {
	tb := &exampleTB{}
	opts = append([]client.Option{client.WithTTL(time.Hour)}, opts...)
	return coordtest.New(tb, engine.FromEnv(tb)).Dial(opts...), tb.stop
}

// Inventory was written for a sync.Mutex. To share it between processes, only the type of the field
// and the constructor had to change.
type Inventory struct {
	mu    *client.Mutex // was: sync.Mutex
	stock func(delta int)
}

func NewInventory(c *client.Client, stock func(int)) *Inventory {
	return &Inventory{mu: c.Mutex("inventory"), stock: stock}
}

func (i *Inventory) Take(n int) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.stock(-n)
}

// A Mutex replaces a sync.Mutex.
func ExampleMutex() {
	c, stop := dial() // c, err := client.Dial(ctx, "")
	defer stop()

	stock := 10
	inv := NewInventory(c, func(delta int) { stock += delta })
	var wg sync.WaitGroup
	for range 10 {
		wg.Go(func() { inv.Take(1) })
	}
	wg.Wait()
	fmt.Println(stock)

	var l sync.Locker = inv.mu // a Mutex is a sync.Locker
	l.Lock()
	defer l.Unlock()
	// Output: 0
}

func pay(ctx context.Context, db *sql.DB) error {
	c, err := client.Dial(ctx, "") // COORD_ENDPOINTS, or 127.0.0.1:7600
	if err != nil {
		return err
	}
	defer c.Close()

	return c.Mutex("orders/42").Do(ctx, func(ctx context.Context, token client.Token) error {
		// ctx is cancelled if the lock is lost. If this process is paused and a newer holder updates
		// the row, the token comparison turns our late update into a no-op. This check is enough
		// because the new value does not depend on an earlier read. If it did, we would need a
		// fence.Table.
		return fence.Changed(db.ExecContext(ctx,
			`UPDATE orders SET state='paid', fence=$1 WHERE id=42 AND fence<=$1`, token))
	})
}

// Do cancels the function's context if the lock is lost. The fencing token protects the data from late
// writes.
func ExampleMutex_Do() {
	_ = pay
}

// The context passed to LockContext limits how long the call waits, not how long the lock is held.
func ExampleMutex_LockContext() {
	f := func(ctx context.Context, mu *client.Mutex) error {
		wait, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		h, err := mu.LockContext(wait)
		if dead, ok := errors.AsType[*client.DeadlockError](err); ok {
			return dead // the message describes the cycle
		}
		if err != nil {
			return err // on timeout, the message identifies the holder
		}
		defer h.Unlock(ctx) // releases the lock even if ctx is done

		ctx = client.ContextWithHold(ctx, h) // also cancelled if the lock is lost
		for range 3 {
			if err := h.Err(); err != nil { // accurate even right after a process pause
				return err // a *client.LostError
			}
			step(ctx, h.Token())
		}
		return nil
	}

	c, stop := dial()
	defer stop()
	fmt.Println(f(context.Background(), c.Mutex("orders/42")))
	// Output:
	// step
	// step
	// step
	// <nil>
}

func step(context.Context, client.Token) { fmt.Println("step") }

// When a Try method fails, the error identifies the current holder.
func ExampleBusyError() {
	c, stop := dial(client.WithName("billing"), client.WithMetadata("host", "host-a"), client.WithMetadata("pid", "812"))
	defer stop()

	deploy := c.Mutex("deploy")
	deploy.Lock()
	_, err := c.Mutex("deploy").TryLockContext(context.Background())
	if busy, ok := errors.AsType[*client.BusyError](err); ok {
		fmt.Println(busy.Kind, busy.Name, "is held by", busy.Holders[0])
	}
	deploy.Unlock()
	// Output: lock deploy is held by host-a pid 812 (billing)
}

// Readers can share the lock, but a writer needs exclusive access.
func ExampleRWMutex() {
	c, stop := dial()
	defer stop()

	rw := c.RWMutex("config")
	rw.RLock()
	fmt.Println("another reader:", rw.TryRLock())
	fmt.Println("a writer while they read:", rw.TryLock())
	rw.RUnlock()
	rw.RUnlock()
	rw.Lock()
	fmt.Println("a reader while it writes:", rw.TryRLock())
	rw.Unlock()
	// Output:
	// another reader: true
	// a writer while they read: false
	// a reader while it writes: false
}

// LockAll acquires several locks atomically, so opposite transfers between the same accounts cannot
// deadlock.
func ExampleClient_LockAll() {
	transfer := func(ctx context.Context, c *client.Client, from, to string, move func(context.Context, client.Token) error) error {
		h, err := c.LockAll(ctx, "account/"+from, "account/"+to)
		if err != nil {
			return err
		}
		return h.Do(ctx, move)
	}

	c, stop := dial()
	defer stop()
	err := transfer(context.Background(), c, "ann", "bob", func(context.Context, client.Token) error {
		fmt.Println("moved")
		return nil
	})
	fmt.Println(err)
	// Output:
	// moved
	// <nil>
}

// A Hold reports the lock's name, its fencing token, and whether it is still held.
func ExampleHold() {
	c, stop := dial()
	defer stop()
	ctx := context.Background()

	h, err := c.Mutex("disk").LockContext(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(h.Kind(), h.Name(), h.Token() > 0, h.Err())
	fmt.Println(h.Unlock(ctx))
	fmt.Println(h.Err(), context.Cause(h.Context()))
	// Output:
	// lock disk true <nil>
	// <nil>
	// hold already released context canceled
}

// A new session can have its own TTL, name and loss handler. The original client is unaffected.
func ExampleClient_NewSession() {
	c, stop := dial()
	defer stop()

	s, err := c.NewSession(context.Background(), client.WithTTL(30*time.Second), client.WithName("failover"),
		client.WithOnLost(func(e *client.LostError) { log.Fatal(e) })) // exit at once, instead of panicking at the deadline
	if err != nil {
		fmt.Println(err)
		return
	}
	defer s.Close()
	vip := s.Mutex("vip", client.WithNote("10.0.0.7"))
	vip.Lock()
	d, err := c.Describe(context.Background(), client.KindLock, "vip")
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(d.Holders[0].Name, d.Holders[0].Note, s.Session().TTL)
	vip.Unlock()
	// Output: failover 10.0.0.7 30s
}

// A program that starts at the same time as its cluster should retry Dial while the nodes are electing
// a leader or waiting for a restore. It can give up if no node responds.
func ExampleDialError() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, err := client.Dial(ctx, "127.0.0.1:7600", client.WithDialer(refuse)) // there is no cluster in this example
	if errors.Is(err, client.ErrNoLeader) || errors.Is(err, client.ErrRestoring) {
		fmt.Println("try again")
	}
	if dial, ok := errors.AsType[*client.DialError](err); ok {
		fmt.Println(dial.Err)
	}
	// Output: no coordd at 127.0.0.1:7600: connection refused; start one: coordd dev
}

// A semaphore's limit is set on first use. A handle with a different limit gets an error that reports
// the stored one.
func ExampleMismatchError() {
	c, stop := dial()
	defer stop()

	if err := c.Semaphore("pool", 3).Acquire(context.Background(), 1); err != nil {
		fmt.Println(err)
	}
	err := c.Semaphore("pool", 5).Acquire(context.Background(), 1)
	if m, ok := errors.AsType[*client.MismatchError](err); ok {
		fmt.Println(m.Kind, m.Limit)
	}
	// Output: semaphore 3
}

// When a hold is lost, Hold.Err returns a *LostError with the reason. The same error is the
// cancellation cause of Hold.Context.
func ExampleLostError() {
	c, stop := dial()
	defer stop()

	h, err := c.Mutex("disk").LockContext(context.Background())
	if err != nil {
		fmt.Println(err)
		return
	}
	_ = c.Close() // an expired lease has the same effect, with ReasonExpired
	if lost, ok := errors.AsType[*client.LostError](h.Err()); ok {
		fmt.Println(lost.Kind, lost.Name, "was lost:", lost.Reason)
	}
	// Output: lock disk was lost: client closed
}

// Passing a hold's context to a nested call enables deadlock detection. Here the function waits for a
// lock that it already holds, so the call fails immediately.
func ExampleDeadlockError() {
	c, stop := dial()
	defer stop()

	err := c.Mutex("disk").Do(context.Background(), func(ctx context.Context, _ client.Token) error {
		_, err := c.Mutex("disk").LockContext(ctx)
		return err
	})
	if dead, ok := errors.AsType[*client.DeadlockError](err); ok {
		fmt.Println("holds", dead.Cycle[0].Holds[0], "and waits for", dead.Cycle[0].Wants)
	}
	// Output: holds lock disk and waits for lock disk
}

// Describe lists an object's holders and waiters.
func ExampleClient_Describe() {
	c, stop := dial(client.WithName("billing"))
	defer stop()
	ctx := context.Background()

	if err := c.Semaphore("downloads", 3).Acquire(ctx, 2); err != nil {
		fmt.Println(err)
	}
	d, err := c.Describe(ctx, client.KindSemaphore, "downloads")
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("%v %s: %d of %d held by %s\n", d.Kind, d.Name, d.Held, d.Limit, d.Holders[0].Name)
	// Output: semaphore downloads: 2 of 3 held by billing
}
