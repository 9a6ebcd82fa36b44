package client_test

import (
	"context"
	"fmt"
	"sync"
	"time"

	"coordd.dev/client"
)

// Each replica calls Run. Any process can find the owner of a key.
func ExampleShards() {
	c, stop := dial()
	defer stop()
	var worker sync.WaitGroup
	defer worker.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	shards := c.Shards("mail", 16)
	worker.Go(func() {
		fmt.Println(shards.Run(ctx, "10.0.0.7:80", func(ctx context.Context, _ int, _ client.Token) error {
			<-ctx.Done() // a real worker would process its shard here
			return nil
		}))
	})

	shard := shards.Of("tenant-42")
	for owners, err := range shards.Observe(ctx) {
		if err != nil {
			fmt.Println(err)
		} else if !owners[shard].Vacant {
			fmt.Println("shard", shard, "is at", owners[shard].Value)
			break
		}
	}
	// Output:
	// shard 12 is at 10.0.0.7:80
	// shards mail: context canceled
}

// The function runs once, and callers in every process share its result.
func ExampleFlight() {
	c, stop := dial()
	defer stop()

	rates := client.NewFlight[float64](c, "rates", client.WithKeep(time.Hour))
	var callers sync.WaitGroup
	for range 3 {
		callers.Go(func() {
			fmt.Println(rates.Do(context.Background(), "EUR", func(context.Context, client.Token) (float64, error) {
				fmt.Println("asking the bank")
				return 1.25, nil
			}))
		})
	}
	callers.Wait()
	// Output:
	// asking the bank
	// 1.25 <nil>
	// 1.25 <nil>
	// 1.25 <nil>
}
