package client_test

import (
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

func TestIdleObjectsVanish(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx, idle := cluster.Dial(), t.Context(), client.WithIdleTimeout(time.Second)
		client.NewMap[string, int](c, "m", idle).Store("k", 1)
		testenv.Must(t, must(c.Semaphore("s", 1, idle).AcquireHold(ctx, 1))(t).Unlock(ctx))
		selected := c.Semaphore("selected", 1, idle).OnAcquire(1)
		must(client.Select(ctx, client.NewChan[int](c, "c", 1).OnRecv(), selected))(t)
		testenv.Must(t, selected.Hold.Unlock(ctx))

		time.Sleep(2 * time.Second)
		wantErr(t, c.Delete(ctx, client.KindMap, "m"), client.ErrNotFound)
		wantErr(t, c.Delete(ctx, client.KindSemaphore, "s"), client.ErrNotFound)
		wantErr(t, c.Delete(ctx, client.KindSemaphore, "selected"), client.ErrNotFound)

		wantErr(t, errOf(client.Select(ctx, c.Semaphore("kept", 1).OnAcquire(1), selected)), client.ErrInvalid)
		wantErr(t, c.Semaphore("s", 1, client.WithIdleTimeout(-1)).Acquire(ctx, 1), client.ErrInvalid)
		wantErr(t, client.NewMap[int, int](c, "m", client.WithIdleTimeout(-1)).StoreContext(ctx, 1, 1), client.ErrInvalid)
	})
}
