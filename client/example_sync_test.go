package client_test

import (
	"context"
	"fmt"

	"coordd.dev/client"
)

// A Semaphore allows up to three concurrent downloads across all processes.
func ExampleSemaphore() {
	c, stop := dial()
	defer stop()
	ctx := context.Background()

	downloads := c.Semaphore("downloads", 3)
	if err := downloads.Acquire(ctx, 2); err != nil {
		fmt.Println(err)
	}
	fmt.Println("two more:", downloads.TryAcquire(2))
	fmt.Println("one more:", downloads.TryAcquire(1))
	downloads.Release(3)
	fmt.Println(downloads.Acquire(ctx, 4))
	// Output:
	// two more: false
	// one more: true
	// semaphore downloads: invalid argument: requested 4 permits, which is more than the limit of 3
}

// Wait returns once the workers in all processes have finished.
func ExampleWaitGroup() {
	c, stop := dial()
	defer stop()

	backup := c.WaitGroup("backup/2026-12-24")
	backup.Add(2) // before handing out the work
	for _, worker := range []*client.WaitGroup{c.WaitGroup("backup/2026-12-24"), c.WaitGroup("backup/2026-12-24")} {
		go worker.Done() // in another process
	}
	backup.Wait()
	fmt.Println("all parts are saved")
	// Output: all parts are saved
}

// Do runs a migration in one process, and the others wait until it is done.
func ExampleOnce() {
	c, stop := dial()
	defer stop()

	for range 3 { // three replicas start
		c.Once("migrate/v7").Do(func() { fmt.Println("migrating") })
	}
	// Output: migrating
}

// OnceValue computes a value in one process and returns it in all of them.
func ExampleOnceValue() {
	c, stop := dial()
	defer stop()

	for _, replica := range []string{"a", "b"} {
		owner := client.OnceValue(c, "owner", func() string { return "replica " + replica })
		fmt.Println(owner())
	}
	// Output:
	// replica a
	// replica a
}

// A Cond wakes goroutines in other processes when shared data changes.
func ExampleCond() {
	c, stop := dial()
	defer stop()

	mu := c.Mutex("queue")
	notEmpty := c.Cond("queue/not-empty", mu)
	length := 0
	go func() { // in another process, with its own handles
		mu.Lock()
		defer mu.Unlock()
		length = 1
		notEmpty.Signal()
	}()

	mu.Lock()
	defer mu.Unlock()
	for length == 0 {
		notEmpty.Wait()
	}
	fmt.Println("length", length)
	// Output: length 1
}

// This example keeps a lock until someone else needs it.
func ExampleHold_Wanted() {
	c, stop := dial()
	defer stop()
	ctx := context.Background()

	h, err := c.Mutex("upload/42", client.WithWanted()).LockContext(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	go func() {
		defer h.Unlock(ctx)
		select {
		case <-h.Wanted():
			fmt.Println("yielding")
		case <-h.Context().Done():
		}
	}()

	other := c.Mutex("upload/42") // in another process
	other.Lock()
	defer other.Unlock()
	fmt.Println("taken over")
	// Output:
	// yielding
	// taken over
}
