// Command behavior contains the Go programs run by TestBehavior in package compat. See that test's comment for the
// protocol. This command must compile against every release.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"coordd.dev/client"
)

func main() {
	ctx, mode, prefix := context.Background(), os.Args[1], os.Args[2]
	c := must(client.Dial(ctx, os.Getenv("COORD_ENDPOINTS"), client.WithTTL(must(time.ParseDuration(os.Args[3]+"s")))))
	if mode == "mistakes" {
		reportMistakes(ctx, c, prefix)
		return
	}
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	for name, program := range map[string]func(name string) error{
		"do": func(name string) error {
			return c.Mutex(prefix+name).Do(ctx, func(ctx context.Context, _ client.Token) error { return workUntil(name, ctx.Err) })
		},
		"polls": func(name string) error { return workUntil(name, must(c.Mutex(prefix+name).LockContext(ctx)).Err) },
		"ignores_loss": func(name string) error {
			return c.Mutex(prefix+name).Do(ctx, func(context.Context, client.Token) error { return workUntil(name, ctx.Err) })
		},
		"leader": func(name string) error {
			return c.Election(prefix+name).Run(ctx, "a", func(ctx context.Context, _ client.Token) error { return workUntil(name, ctx.Err) })
		},
	} {
		fmt.Print(name, " ")
		go func() { log.Println(name, program(name)) }()
	}
	fmt.Println()
	<-terminated
	log.Println(c.Close())
	time.Sleep(time.Hour)
}

func workUntil(name string, ended func() error) error {
	file := must(os.Create(name))
	defer file.Close()
	for ; ended() == nil; time.Sleep(100 * time.Millisecond) {
		must(file.WriteString("."))
	}
	return ended()
}

func reportMistakes(ctx context.Context, c *client.Client, prefix string) {
	type job struct{ path string }
	type result struct{ Err error }
	fmt.Println("unexported_fields", client.NewChan[job](c, prefix+"jobs", 1).SendContext(ctx, job{"a"}) != nil)
	fmt.Println("error_value", client.NewChan[result](c, prefix+"results", 1).SendContext(ctx, result{os.ErrClosed}) != nil)
	fmt.Println("interface_type", client.NewChan[fmt.Stringer](c, prefix+"names", 1).SendContext(ctx, time.Second) != nil)
	fmt.Println("done_without_add", c.WaitGroup(prefix+"group").AddContext(ctx, -1) != nil)
	hold := must(c.Mutex(prefix + "lock").LockContext(ctx))
	_, err := c.Mutex(prefix + "lock").LockContext(hold.Context()) //nolint:contextcheck // the lineage is in that of the hold
	fmt.Println("reentry", errors.Is(err, client.ErrDeadlock))
	fmt.Println("shutdown_without_wait", shutdownAwaitsTask(ctx, prefix+"tasks"))
}

// shutdownAwaitsTask reports whether Shutdown waits for the task of a wait group until its context expires.
func shutdownAwaitsTask(ctx context.Context, name string) bool {
	c := must(client.Dial(ctx, os.Getenv("COORD_ENDPOINTS"), client.WithTTL(time.Minute)))
	graceful, ok := any(c).(interface {
		Shutdown(ctx context.Context) error
	}) // early releases lack it
	if !ok {
		return false
	}
	c.WaitGroup(name).Go(func() { time.Sleep(time.Hour) })
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	log.Println(graceful.Shutdown(ctx))
	return ctx.Err() != nil
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
