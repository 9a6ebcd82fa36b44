package redis

import (
	"context"
	"fmt"
	"io"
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

// A node that is cut off fails health checks and ends its connections, in time for a load balancer (rule R19).
func TestNodeThatIsCutOff(t *testing.T) {
	for cut := range 3 {
		t.Run(fmt.Sprint("node ", cut), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := coordtest.NewCluster(t, 3)
				connect := func(i int) *player {
					p := &player{t: t, server: &server{name: "coordd", dial: cluster.Node(i % 3).DialRedis}}
					p.connect(2)
					return p
				}
				wantHealth := func(p *player, ping, loading string) {
					t.Helper()
					p.unsent = "PING\r\nINFO persistence\r\n"
					p.expect(line{"PING", "<", ping})
					p.expect(line{"INFO", "<", "{any}|loading:" + loading + "|"})
				}
				idle, start := connect(cut), time.Now()
				cluster.Partition([]*coordtest.Node{cluster.Node((cut + 1) % 3), cluster.Node((cut + 2) % 3)})
				time.Sleep(2 * time.Second)
				wantHealth(connect(cut), "-LOADING {text}", "1")
				for _, limit := range []time.Duration{3 * time.Second, 5 * time.Second} {
					if _, err := io.ReadAll(idle.in); err != nil || time.Since(start) > limit {
						t.Errorf("the connection ended after %v, want at most %v: %v", time.Since(start), limit, err)
					}
					synctest.Wait()
					idle = connect(cut)
				}
				wantHealth(connect(cut+1), "+PONG", "0")
				cluster.Heal()
				time.Sleep(10 * time.Second)
				wantHealth(connect(cut), "+PONG", "0")
			})
		})
	}
}
