// Cronleader uses leader election to run a periodic job on only one of several replicas.
//
//	make run                          # start a cluster
//	go run ./examples/cronleader      # run in two or more terminals
//
// Try stopping the leader in different ways:
//
//   - On Ctrl-C or SIGTERM, the leader finishes its job and resigns. Another replica takes over
//     immediately.
//   - After SIGKILL, another replica takes over when the lease expires, within 5 s.
//   - If you suspend the leader with SIGSTOP, its lease expires. When the process resumes, the job's
//     context is cancelled. Any late write carries the old term as its fencing token, so a data store
//     can reject it.
//
// The code to copy is in replica.go.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := start(ctx)
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "cronleader: %v\n", err)
		os.Exit(1)
	}
}

// start runs a replica until ctx ends.
func start(ctx context.Context) error {
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	name := flag.String("name", fmt.Sprintf("%s pid %d", host, os.Getpid()), "name of this replica, which the others see")
	every := flag.Duration("every", 2*time.Second, "interval between two runs of the job")
	takes := flag.Duration("takes", time.Second, "duration of the job")
	ttl := flag.Duration("ttl", 5*time.Second, "time after which another replica leads if this machine fails")
	flag.Parse()

	c, err := client.Dial(ctx, "", client.WithTTL(*ttl), client.WithName("cronleader"))
	if err != nil {
		return err
	}
	defer c.Close()
	r := &replica{name: *name, every: *every, say: func(s string) { fmt.Println(s) }}
	r.job = func(ctx context.Context, term client.Token) error { return count(ctx, *takes, term, r.say) }
	return r.run(ctx, c)
}

// count is the job, in place of real work. It stops early if ctx ends.
func count(ctx context.Context, takes time.Duration, term client.Token, say func(string)) error {
	say("job begins, term " + term.String())
	err := demo.Work(ctx, takes)
	if err == nil {
		say("job done")
	}
	return err
}
