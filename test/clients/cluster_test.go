package clients_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// capacity is that of a queue whose program names none.
const capacity = 65536

// killLeader kills the leader, waits until another node leads, and starts the killed one again.
func killLeader(ctx context.Context, t *testing.T, c *daemons.Cluster) {
	t.Helper()
	old, err := c.Leader(ctx)
	testenv.Must(t, err)
	testenv.Must(t, old.Kill())
	_, err = c.Leader(ctx)
	testenv.Must(t, err)
	testenv.Must(t, old.Start())
	testenv.Must(t, old.AwaitReady(ctx))
}

// dial returns a Go client, which competes with the drivers and looks at what they have done.
func dial(ctx context.Context, t *testing.T, c *daemons.Cluster) *client.Client {
	t.Helper()
	rival, err := client.Dial(ctx, c.Target(), client.WithTTL(time.Minute))
	testenv.Must(t, err)
	t.Cleanup(func() { _ = rival.Close() }) // the test may have left the cluster without a leader
	return rival
}

func describe(ctx context.Context, t *testing.T, c *client.Client, name string) *client.Description {
	t.Helper()
	d, err := c.Describe(ctx, client.KindLock, name)
	testenv.Must(t, err)
	return d
}

func awaitWaiter(ctx context.Context, t *testing.T, c *client.Client, name string) {
	t.Helper()
	testenv.Eventually(t, func() error {
		if n := describe(ctx, t, c, name).Waiting; n != 1 {
			return fmt.Errorf("%d calls wait for %s, want 1", n, name)
		}
		return nil
	})
}

// drain returns all elements of a queue.
func drain(ctx context.Context, t *testing.T, c *client.Client, name string) (elements []int) {
	t.Helper()
	queue := client.NewChan[int](c, name, capacity)
	n, err := queue.LenContext(ctx)
	testenv.Must(t, err)
	for range n {
		element, _, err := queue.RecvContext(ctx)
		testenv.Must(t, err)
		elements = append(elements, element)
	}
	return elements
}
