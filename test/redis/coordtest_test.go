package redis

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"coordd.dev/coordtest"
)

// A Redis client and a Go client share a lock, in virtual time and across a restart of the node.
func TestDialRedis(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.NewCluster(t, 3)
		node, ctx := cluster.Node(0), t.Context()
		rdb := redis.NewClient(&redis.Options{
			Addr:   "127.0.0.1:7603", // not used; go-redis would look up the default, which is a name
			Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) { return node.DialRedis(ctx) },
		})
		defer rdb.Close()
		start := time.Now()
		if taken, err := rdb.SetNX(ctx, "disk", "me", time.Minute).Result(); !taken {
			t.Fatal("the lock was not taken:", err)
		}

		node.Kill()
		if _, err := node.DialRedis(ctx); err == nil {
			t.Error("a node that was killed accepts connections")
		}
		node.Restart()
		if _, err := cluster.Dial().Mutex("disk").LockContext(ctx); err != nil || time.Since(start) < time.Minute {
			t.Fatalf("the Go client waited for %v: %v", time.Since(start), err)
		}
		if taken, err := rdb.SetNX(ctx, "disk", "me", time.Minute).Result(); taken || err != nil {
			t.Errorf("while the Go client has the lock: %v, %v", taken, err)
		}
	})
}
