package client_test

import (
	"context"
	"errors"
	"fmt"

	"coordd.dev/client"
)

// A Chan passes values between processes.
func ExampleChan() {
	c, stop := dial()
	defer stop()

	go func() { // in another process
		jobs := client.NewChan[string](c, "jobs", 8)
		jobs.Send("resize a.jpg")
		jobs.Send("resize b.jpg")
		jobs.Close()
	}()
	for job, err := range client.NewChan[string](c, "jobs", 8).All(context.Background()) {
		if err != nil {
			fmt.Println(err)
			break
		}
		fmt.Println(job)
	}
	// Output:
	// resize a.jpg
	// resize b.jpg
}

// This example runs a queue worker. A real service would get ctx from signal.NotifyContext and leave
// the channel open.
func ExampleChan_Work() {
	c, stop := dial()
	defer stop()
	ctx := context.Background()

	jobs := client.NewChan[string](c, "jobs", 8)
	if err := jobs.SetRetryPolicy(ctx, client.RetryPolicy{MaxAttempts: 5, DeadLetter: "jobs.dead"}); err != nil {
		fmt.Println(err)
		return
	}
	jobs.Send("resize a.jpg")
	jobs.Close()
	err := jobs.Work(ctx, 4, func(_ context.Context, job *client.Delivery[string]) error {
		fmt.Println(job.Value, "attempt", job.Attempt)
		if job.Attempt == 1 {
			return errors.New("the disk is full") // the job will be retried
		}
		return nil
	})
	fmt.Println(err)
	// Output:
	// resize a.jpg attempt 1
	// resize a.jpg attempt 2
	// <nil>
}

// An element received with RecvAck is redelivered until a receiver acknowledges it.
func ExampleDelivery() {
	c, stop := dial()
	defer stop()
	ctx := context.Background()

	jobs := client.NewChan[string](c, "jobs", 8)
	jobs.Send("resize a.jpg")
	jobs.Close()
	for job, err := range jobs.Deliveries(ctx) {
		if err != nil {
			fmt.Println(err)
			break
		}
		fmt.Println(job.Value, "attempt", job.Attempt)
		if job.Attempt == 1 {
			continue // not acknowledged, so the job will be redelivered
		}
		if err := job.Ack(ctx); err != nil {
			fmt.Println(err)
		}
	}
	// Output:
	// resize a.jpg attempt 1
	// resize a.jpg attempt 2
}

// Select waits for several operations and executes exactly one.
func ExampleSelect() {
	c, stop := dial()
	defer stop()

	jobs := client.NewChan[string](c, "jobs", 8)
	quit := client.NewChan[string](c, "quit", 8)
	jobs.Send("resize a.jpg")
	job, end := jobs.OnRecv(), quit.OnRecv()
	for {
		switch chosen, err := client.Select(context.Background(), job, end); chosen {
		case job:
			fmt.Println(job.Value)
			quit.Close() // usually another process does this
		case end:
			fmt.Println("told to stop")
			return
		case nil:
			fmt.Println(err)
			return
		}
	}
	// Output:
	// resize a.jpg
	// told to stop
}

// A Map provides the same methods as sync.Map.
func ExampleMap() {
	c, stop := dial()
	defer stop()

	replicas := client.NewMap[string, int](c, "replicas")
	replicas.Store("web", 3)
	if replicas.CompareAndSwap("web", 3, 4) { // false if another process changed it first
		n, _ := client.NewMap[string, int](c, "replicas").Load("web")
		fmt.Println("web has", n)
	}
	// Output: web has 4
}

// Watch yields the existing entries, followed by any changes.
func ExampleMap_Watch() {
	c, stop := dial()
	defer stop()

	replicas := client.NewMap[string, int](c, "replicas")
	replicas.Store("web", 3)
	for ev, err := range replicas.Watch(context.Background(), 0) {
		switch {
		case err != nil:
			fmt.Println(err)
			return
		case ev.Type == client.EventStored:
			fmt.Println(ev.Key, "has", ev.Value)
		case ev.Type == client.EventDeleted:
			fmt.Println(ev.Key, "is gone")
			return
		case ev.Type == client.EventSynced: // all later events are changes
			replicas.Store("web", 4)
			replicas.Delete("web")
		}
	}
	// Output:
	// web has 3
	// web has 4
	// web is gone
}

// A Codec determines how values are encoded. Raw stores bytes and strings unchanged.
func ExampleCodec() {
	c, stop := dial()
	defer stop()

	pages := client.NewMap[string, []byte](c, "pages", client.WithCodec(client.Raw()))
	pages.Store("index", []byte("<h1>Hello</h1>"))
	page, _ := pages.Load("index")
	fmt.Printf("%s\n", page)
	// Output: <h1>Hello</h1>
}
