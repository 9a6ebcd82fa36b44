package redis_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/markdown"
	"coordd.dev/internal/testenv/ports"
	"coordd.dev/test/daemons"
)

// testHAProxy puts the manual's HAProxy before three nodes, and cuts a node off while clients extend their locks. Each
// must move to a node that works, and keep its lock. The time for that is only logged, because the machine may stall.
func testHAProxy(t *testing.T, coordd string, installed []kind) {
	for _, victim := range []string{"follower", "leader"} {
		t.Run(victim, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			cluster, relays := startBehindRelays(ctx, t, coordd)
			proxy, lockers := &daemons.Node{Redis: startHAProxy(t, cluster)}, map[string]locker{}
			direct := dialRedis(t, cluster.Nodes()[0].Redis)
			for _, k := range installed {
				if !slices.Contains([]string{"redis-py", "redislock", "ioredis"}, k.name) {
					continue
				}
				for i := range cluster.Nodes() { // HAProxy takes the nodes in turn
					name := fmt.Sprint(k.name, "-", i)
					lockers[name] = k.start(t, target{testbed: testbed{ctx: ctx}, node: proxy, name: name, ttl: 5 * time.Minute})
					testenv.Eventually(t, func() error {
						answer, err := lockers[name](ctx, take)
						if answer == yes && err == nil {
							return nil
						}
						direct.Del(ctx, name) // if the machine has stalled, the answer may be lost
						return fmt.Errorf("%s: take answered %q: %w", name, answer, err)
					})
				}
			}
			leader, err := cluster.Leader(ctx)
			testenv.Must(t, err)
			i := slices.IndexFunc(cluster.Nodes(), func(n *daemons.Node) bool { return (n == leader) == (victim == "leader") })
			relays[i].Partition()
			// A leader that nobody can call goes on leading, so then it is the followers that cannot serve.
			extendUntilUnhealthy(ctx, t, lockers, cluster)
		})
	}
}

// extendUntilUnhealthy lets all clients extend their locks until a node fails its health check, and then once more.
func extendUntilUnhealthy(ctx context.Context, t *testing.T, lockers map[string]locker, cluster *daemons.Cluster) {
	var clients sync.WaitGroup
	defer clients.Wait()
	healthy, stop := context.WithCancel(ctx)
	defer stop()
	for name, l := range lockers {
		clients.Go(func() {
			var longest time.Duration
			for last := false; !last; time.Sleep(stepPause) {
				last = healthy.Err() != nil
				start := time.Now()
				if err := mustExtend(ctx, l); err != nil {
					t.Errorf("%s: %v", name, err)
					return
				}
				longest = max(longest, time.Since(start))
			}
			t.Logf("%s needed up to %.1f s to extend its lock", name, longest.Seconds())
		})
	}
	testenv.Eventually(t, func() error {
		var replies string
		for _, n := range cluster.Nodes() {
			replies += ping(n.Redis)
		}
		if !strings.Contains(replies, "-LOADING") {
			return fmt.Errorf("no node fails its health check: %q", replies)
		}
		return nil
	})
}

const stepPause = 50 * time.Millisecond

// mustExtend tries to extend a lock until it gets an answer, which must be yes.
func mustExtend(ctx context.Context, l locker) error {
	for ; ; time.Sleep(stepPause) {
		switch answer, err := l(ctx, extend); {
		case err == nil && answer == yes:
			return nil
		case err == nil:
			return errors.New("the lock is lost")
		case ctx.Err() != nil:
			return fmt.Errorf("extend lock: %w", err)
		}
	}
}

// ping returns the reply to PING on a new connection, or "" if there is none.
func ping(address string) string {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return ""
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, "PING\r\nQUIT\r\n") // if it fails, there is no reply
	reply, _ := io.ReadAll(conn)
	return string(reply)
}

func reserve(t *testing.T, n int) []string {
	block, err := ports.Reserve(n)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = block.Close() })
	return block.Addresses()
}

// startHAProxy runs the configuration of the manual with other addresses, and returns the one for clients.
func startHAProxy(t *testing.T, cluster *daemons.Cluster) string {
	binary, err := exec.LookPath("haproxy")
	if err != nil {
		binary = "/usr/sbin/haproxy"
	}
	testenv.Needs(t, binary)
	config := markdown.Read(t, "../../docs/redis.md").Section(t, "Behind a load balancer").First(t, "haproxy")
	replace := func(old, address string) {
		if !strings.Contains(config, old) {
			t.Fatalf("the manual's configuration does not have %s", old)
		}
		config = strings.ReplaceAll(config, old, address)
	}
	address, dir := reserve(t, 1)[0], t.TempDir()
	replace("127.0.0.1:6379", address)
	for i, n := range cluster.Nodes() {
		replace(fmt.Sprintf("10.0.0.%d:7603", i+1), n.Redis)
	}
	file := filepath.Join(dir, "haproxy.cfg")
	testenv.Must(t, os.WriteFile(file, []byte(config), 0o600))
	p := &daemons.Process{Name: "haproxy", Binary: binary, Args: []string{"-db", "-n", "100", "-f", file}, LogFile: filepath.Join(dir, "haproxy.log")}
	testenv.Must(t, p.Start())
	t.Cleanup(func() {
		daemons.PrintLogsIfFailed(t, dir)
		testenv.Must(t, p.Kill())
	})
	testenv.Eventually(t, func() error {
		if reply := ping(address); !strings.HasPrefix(reply, "+PONG") {
			return fmt.Errorf("PING through HAProxy gets %q", reply)
		}
		return nil
	})
	return address
}

// startBehindRelays starts three nodes, each of which the others reach only through its relay.
func startBehindRelays(ctx context.Context, t *testing.T, coordd string) (cluster *daemons.Cluster, relays []*testenv.Relay) {
	var configs []daemons.NodeConfig
	for i := range 3 {
		a := reserve(t, 4)
		relays = append(relays, testenv.StartRelay(t, a[0]))
		configs = append(configs, daemons.NodeConfig{
			Name: fmt.Sprint("n", i+1), Peer: a[0], AdvertisePeer: relays[i].Addr, Client: a[1], Admin: a[2], Redis: a[3],
		})
	}
	cluster = daemons.NewFromConfigs(coordd, t.TempDir(), configs)
	cluster.StopAfter(t)
	testenv.Must(t, cluster.Start(ctx))
	return cluster, relays
}
