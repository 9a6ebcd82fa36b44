// App runs every long-running call of the Go client. See programs_linux_test.go for its output.
package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"coordd.dev/client"
)

const interval = 250 * time.Millisecond

func main() {
	pings := make(chan os.Signal, 1)
	signal.Notify(pings, syscall.SIGUSR2)
	ctx := context.Background()
	c, err := client.Dial(ctx, "", client.WithLazyConnect(), client.WithTTL(20*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	startHolders(ctx, c, os.Args[1])
	startReceivers(ctx, c, os.Args[1])
	startObservers(ctx, c)
	if os.Getenv("DRILL_LOCKS") != "" {
		startLocks(ctx, c, os.Args[1])
	}
	for range pings {
		fmt.Println("ping", c.Ping(ctx))
	}
}

// start runs a loop that must never return.
func start(loop func() error) {
	go func() { log.Fatal("a loop returned: ", loop()) }()
}

func startHolders(ctx context.Context, c *client.Client, prefix string) {
	start(func() error {
		return c.Election(prefix+"/leader").Run(ctx, "go", func(ctx context.Context, term client.Token) error {
			return hold(ctx, "leader", term)
		})
	})
	start(func() error {
		return c.Shards(prefix+"/shard", 1).Run(ctx, "go", func(ctx context.Context, _ int, term client.Token) error {
			return hold(ctx, "shard", term)
		})
	})
	start(func() error {
		return client.NewChan[string](c, prefix+"/job", 100).Work(ctx, 1, func(ctx context.Context, job *client.Delivery[string]) error {
			return hold(ctx, "job", job.Token())
		})
	})
	start(func() (err error) {
		for err == nil {
			err = c.Election("app/standby").Run(ctx, "go", func(context.Context, client.Token) error {
				fmt.Println("standby elected")
				time.Sleep(interval)
				return nil
			})
		}
		return err
	})
}

func startLocks(ctx context.Context, c *client.Client, prefix string) {
	go func() {
		fmt.Println("lock lost", c.Mutex(prefix+"/lock").Do(ctx, func(ctx context.Context, token client.Token) error {
			return hold(ctx, "lock", token)
		}))
	}()
	go func() {
		err := c.Mutex("app/queue").Do(ctx, func(_ context.Context, token client.Token) error {
			fmt.Println("granted", token)
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}()
}

func hold(ctx context.Context, name string, token client.Token) error {
	for ctx.Err() == nil {
		fmt.Println(name, "holds", token)
		time.Sleep(interval)
	}
	if errors.Is(context.Cause(ctx), client.ErrLost) {
		fmt.Println(name, "lost")
	}
	return context.Cause(ctx)
}

func startReceivers(ctx context.Context, c *client.Client, prefix string) {
	start(func() error {
		return client.NewChan[string](c, prefix+"/work", 100).Work(ctx, 2, func(_ context.Context, job *client.Delivery[string]) error {
			fmt.Println("work", job.Value)
			return nil
		})
	})
	start(func() error { return printAll("all", client.NewChan[string](c, prefix+"/all", 100).All(ctx)) })
	start(func() error {
		for job, err := range client.NewChan[string](c, prefix+"/deliveries", 100).Deliveries(ctx) {
			if err != nil {
				return err
			}
			fmt.Println("deliveries", job.Value, job.Ack(ctx))
		}
		return nil
	})
}

func startObservers(ctx context.Context, c *client.Client) {
	start(func() error { return printAll("observe", c.Election("app/primary").Observe(ctx)) })
	start(func() error { return printAll("owners", c.Shards("app/routes", 1).Observe(ctx)) })
	start(func() error {
		for {
			if err := printAll("watch", client.NewMap[string, string](c, "app/config").Watch(ctx, 0)); !errors.Is(err, client.ErrSkipped) {
				return err
			}
		}
	})
}

func printAll[T any](name string, values iter.Seq2[T, error]) error {
	for v, err := range values {
		if err != nil && !errors.Is(err, client.ErrUnknown) { // Chan.All continues after an unknown outcome
			return err
		}
		fmt.Println(name, v, err)
	}
	return nil
}
