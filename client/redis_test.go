package client_test

import (
	"bufio"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

// A refused TryLock says that a Redis client has the lock, and when its key expires.
func TestLockHeldByRedisClient(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		conn := must(cluster.Node(0).DialRedis(t.Context()))(t)
		defer conn.Close()
		must(fmt.Fprint(conn, "SET deploy v NX EX 60\r\n"))(t)
		if reply := must(bufio.NewReader(conn).ReadString('\n'))(t); reply != "+OK\r\n" {
			t.Fatalf("SET NX got %q", reply)
		}
		time.Sleep(20 * time.Second)
		_, err := c.Mutex("deploy").TryLockContext(t.Context())
		busy, ok := errors.AsType[*client.BusyError](err)
		if !ok || len(busy.Holders) != 1 {
			t.Fatalf("TryLock returned %v, want a BusyError with the holder", err)
		}
		if h := busy.Holders[0]; !h.Redis || h.Polling || h.TTL != time.Minute {
			t.Errorf("the holder is %#v, want a Redis client with a TTL of a minute", h)
		}
		if text := err.Error(); !strings.Contains(text, "held 20s by Redis client ") || !strings.HasSuffix(text, ", whose key expires in 40s") {
			t.Errorf("the error is %q", text)
		}
	})
}
