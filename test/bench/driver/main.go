// Command driver runs workloads with the Go client on behalf of the benchmark. Keeping it in
// a separate program lets the benchmark build it against a released client and measure its CPU time.
//
//	driver awaited|not-awaited ENDPOINTS
//	driver speed ENDPOINTS
//	driver fleet
//
// The driver reads one [loop.Request] per line from standard input and responds with a [loop.Sample], both encoded as
// JSON. driver.py and driver.mjs do the same for the other clients, but always use one lock per caller and never
// pause. With the argument "speed", the driver runs the requests of package [workload] instead. With "fleet", it is
// a worker of package [fleet].
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/bench/fleet"
	"coordd.dev/test/bench/loop"
	"coordd.dev/test/bench/workload"
)

const (
	connections = 8 // that the sessions share

	// The TTL is long so that a driver does not disturb the turns of others with renewals.
	ttl = 10 * time.Minute
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "driver:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 1 && args[0] == "fleet" {
		return fleet.Serve(ctx, fleet.NewCoordd, os.Stdin, os.Stdout)
	}
	if len(args) == 2 && args[0] == "speed" {
		c, err1 := client.Dial(ctx, args[1], client.WithName("bench"), client.WithTTL(ttl))
		workers, err2 := client.Dial(ctx, args[1], client.WithName("bench"), client.WithTTL(ttl))
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		return workload.Serve(ctx, workload.Coordd(c, workers), os.Stdin, os.Stdout)
	}
	kinds := map[string]func(*client.Mutex) loop.Mutex{"awaited": loop.Awaited, "not-awaited": loop.NotAwaited}
	if len(args) != 2 || kinds[args[0]] == nil {
		return errors.New("usage: driver awaited|not-awaited|speed ENDPOINTS")
	}
	var sessions []*client.Client
	for requests := json.NewDecoder(os.Stdin); requests.More(); {
		var r loop.Request
		err := requests.Decode(&r)
		if err != nil {
			return fmt.Errorf("read request: %w", err)
		}
		for i := len(sessions); i < r.Sessions; i++ {
			var c *client.Client
			if i < connections {
				c, err = client.Dial(ctx, args[1], client.WithName("bench"), client.WithTTL(ttl))
			} else {
				c, err = sessions[i%connections].NewSession(ctx)
			}
			if err != nil {
				return err
			}
			sessions = append(sessions, c)
		}
		sample, err := loop.Run(ctx, r, func(i int, lock string) loop.Mutex { return kinds[args[0]](sessions[i].Mutex(lock)) })
		if err != nil {
			return err
		}
		if err := json.NewEncoder(os.Stdout).Encode(sample); err != nil {
			return fmt.Errorf("write sample: %w", err)
		}
	}
	return nil
}
