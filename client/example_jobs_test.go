package client_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"coordd.dev/client"
)

// This example limits API calls to 100 per second across all processes.
func ExampleLimiter() {
	c, stop := dial()
	defer stop()
	ctx := context.Background()

	api := c.Limiter("api", 100, 10)
	for page := range 2 {
		if err := api.Wait(ctx); err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println("fetch page", page)
	}
	// Output:
	// fetch page 0
	// fetch page 1
}

// A user can request two emails immediately, and one per hour after that.
func ExampleLimit() {
	c, stop := dial()
	defer stop()

	mails := c.Limiter("mails/ada", client.Every(time.Hour), 2)
	for range 3 {
		fmt.Println(mails.Reserve().Delay().Round(time.Hour))
	}
	// Output:
	// 0s
	// 0s
	// 1h0m0s
}

// Adjust corrects an estimate once the response reveals the actual cost.
func ExampleLimiter_Adjust() {
	c, stop := dial()
	defer stop()
	ctx := context.Background()

	budget := c.Limiter("model", client.Every(time.Hour), 1000)
	const estimate = 200
	if err := budget.WaitN(ctx, estimate); err != nil {
		fmt.Println(err)
		return
	}
	used := 350 // reported in the response
	if err := budget.Adjust(ctx, used-estimate); err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("%.0f tokens are left\n", budget.Tokens())
	// Output: 650 tokens are left
}

// A Reservation reports how long the caller would have to wait.
func ExampleReservation() {
	c, stop := dial()
	defer stop()

	exports := c.Limiter("exports", client.Every(time.Hour), 1)
	for range 2 {
		r := exports.Reserve()
		if r.Delay() > time.Minute {
			fmt.Println("try again in", r.Delay().Round(time.Hour))
			r.Cancel()
			continue
		}
		time.Sleep(r.Delay())
		fmt.Println("export")
	}
	// Output:
	// export
	// try again in 1h0m0s
}

// Slot numbers determine which GPUs the holder may use.
func ExampleHold_Slots() {
	c, stop := dial()
	defer stop()
	ctx := context.Background()

	h, err := c.Semaphore("gpus", 8).AcquireHold(ctx, 3)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer h.Unlock(ctx)
	fmt.Println("train on", h.Slots())
	if err := h.ReleaseSlots(ctx, 0, 2); err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("evaluate on", h.Slots())
	// Output:
	// train on [0 1 2]
	// evaluate on [1]
}

// Tenants share one semaphore, each in its own group. Under contention, the tenants take turns.
func ExampleWithGroup() {
	c, stop := dial()
	defer stop()
	ctx := context.Background()

	for _, tenant := range []string{"acme", "globex"} {
		err := c.Semaphore("builders", 4, client.WithGroup(tenant)).Do(ctx, 1, func(context.Context) error {
			fmt.Println("build for", tenant)
			return nil
		})
		if err != nil {
			fmt.Println(err)
			return
		}
	}
	// Output:
	// build for acme
	// build for globex
}

// A minimum hold time prevents a host with a slow clock from repeating a short job.
func ExampleWithMinHold() {
	c, stop := dial()
	defer stop()

	for _, host := range []string{"early", "late"} {
		mu := c.Mutex("report", client.WithMinHold(time.Hour))
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		if h, err := mu.TryLockContext(ctx); err == nil {
			fmt.Println("the", host, "host sends the report")
			fmt.Println("unlocked:", h.Unlock(ctx) == nil)
		} else if errors.Is(err, client.ErrBusy) {
			fmt.Println("the", host, "host skips it")
		}
		cancel()
	}
	// Output:
	// the early host sends the report
	// unlocked: true
	// the late host skips it
}

// Only one host runs each daily backup. The record of the run expires after two days.
func ExampleWithKeep() {
	c, stop := dial()
	defer stop()

	for _, host := range []string{"a", "b"} {
		c.Once("backup/2030-01-31", client.WithKeep(48*time.Hour)).Do(func() { fmt.Println("backup on host", host) })
	}
	// Output: backup on host a
}

// A job that keeps failing moves to the dead-letter channel after three attempts.
func ExampleRetryPolicy() {
	c, stop := dial()
	defer stop()
	ctx := context.Background()

	jobs := client.NewChan[string](c, "jobs", 8)
	policy := client.RetryPolicy{MaxAttempts: 3, Backoff: time.Millisecond, DeadLetter: "jobs.dead"}
	if err := jobs.SetRetryPolicy(ctx, policy); err != nil {
		fmt.Println(err)
		return
	}
	jobs.Send("resize a.jpg")
	jobs.Close()
	for job, err := range jobs.Deliveries(ctx) {
		if err != nil {
			fmt.Println(err)
			return
		}
		dead, err := job.Fail(ctx, errors.New("disk full"))
		fmt.Println(job.Attempt, dead, err)
	}
	// Output:
	// 1 false <nil>
	// 2 false <nil>
	// 3 true <nil>
}

// A dead letter records why the job failed. Redrive returns the job to its original channel.
func ExampleDeadLetter() {
	c, stop := dial()
	defer stop()
	ctx := context.Background()

	jobs := client.NewChan[string](c, "jobs", 8)
	if err := jobs.SetRetryPolicy(ctx, client.RetryPolicy{DeadLetter: "jobs.dead"}); err != nil {
		fmt.Println(err)
		return
	}
	jobs.Send("resize a.heic")
	job, err := jobs.RecvAck(ctx)
	if err == nil {
		err = job.Reject(ctx, errors.New("unknown format"))
	}
	if err != nil {
		fmt.Println(err)
		return
	}
	if d, err := c.Describe(ctx, client.KindChan, "jobs.dead"); err == nil {
		fmt.Printf("%+v\n", d.DeadLetters)
	}
	fmt.Println(jobs.Redrive(ctx, 0))
	// Output:
	// [{Channel:jobs Attempts:1 Reason:unknown format}]
	// 1 <nil>
}

// A delayed element does not hold up the others.
func ExampleChan_SendAfter() {
	c, stop := dial()
	defer stop()
	ctx := context.Background()

	mails := client.NewChan[string](c, "mails", 8)
	if err := mails.SendAfter(ctx, "reminder", 24*time.Hour); err != nil {
		fmt.Println(err)
		return
	}
	mails.Send("welcome")
	fmt.Println(mails.Recv())
	// Output: welcome true
}
