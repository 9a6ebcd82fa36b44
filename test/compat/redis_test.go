package compat

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/ports"
	"coordd.dev/test/daemons"
)

// TestRollingUpgradeToRedis replaces the nodes of the first release, which has no Redis port.
// While an old member remains, the new nodes refuse commands under every leader, and no node stops. Then
// the commands work, and see the holds from before the upgrade.
func TestRollingUpgradeToRedis(t *testing.T) {
	needReleases(t, releases[0])
	coordd, _ := present(t)
	oldCoordd, oldCoordctl := daemons.BuildRelease(t, releases[0].commit)
	for engine, flags := range engines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			block, err := ports.Reserve(3)
			testenv.Must(t, err)
			t.Cleanup(func() { _ = block.Close() }) // after the nodes have stopped
			u := startUpgrade(t, oldCoordd, oldCoordctl, flags)
			checkHolds := u.takeHolds()
			nodes, addresses := u.cluster.Nodes(), block.Addresses()
			for i, n := range nodes {
				if i > 0 {
					u.wantLoading(nodes[len(nodes)-1], addresses[:i])
					u.wantLoading(nodes[i-1], addresses[:i])
				}
				n.Args = append(n.Args, "--listen-redis", addresses[i])
				u.replace(n, coordd)
			}
			u.wantRedis(addresses)
			checkHolds()
			u.wantListed(oldCoordctl)
		})
	}
}

// TestRedisBesideOlderMembers uses the port of a new node under a leader of 0.2.0. Long keys work, and WATCH is refused,
// because the old nodes do not know stamps.
func TestRedisBesideOlderMembers(t *testing.T) {
	needReleases(t, releases[1])
	coordd, _ := present(t)
	oldCoordd, oldCoordctl := daemons.BuildRelease(t, releases[1].commit)
	block, err := ports.Reserve(1)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = block.Close() }) // after the nodes have stopped
	u := startUpgrade(t, oldCoordd, oldCoordctl, nil)
	nodes, address, key := u.cluster.Nodes(), block.Addresses()[0], strings.Repeat("\xff", 1_000)
	nodes[0].Args = append(nodes[0].Args, "--listen-redis", address)
	u.replace(nodes[0], coordd)
	u.makeLeader(nodes[1])
	wantReply(u.ctx, t, "+OK", address, "SET", key, "v", "NX")
	wantReply(u.ctx, t, "+PONG", address, "PING")
	if got, err := redis(u.ctx, address, "WATCH", key); !strings.HasPrefix(got, "-LOADING ") {
		t.Errorf("WATCH: %q, %v, want -LOADING", got, err)
	}
	wantReply(u.ctx, t, "+PONG", address, "PING") // so the old leader has answered the probe of the first
	wantReply(u.ctx, t, ":1", address, "EXPIRE", key, "1000")
	u.awaitSameState()
}

// wantLoading makes a node the leader, and checks that the Redis ports refuse commands. Afterwards every node
// must have applied the whole log.
func (u *upgrade) wantLoading(leader *daemons.Node, addresses []string) {
	u.makeLeader(leader)
	var clients sync.WaitGroup // a node waits some seconds for the version before it refuses a command
	for _, address := range addresses {
		for _, command := range [][]string{{"SET", "k", "v", "NX"}, {"GET", "k"}, {"DEL", "k"}} {
			clients.Go(func() {
				got, err := redis(u.ctx, address, command...)
				if !strings.HasPrefix(got, "-LOADING ") || !strings.Contains(got, "version") {
					u.t.Errorf("%s under %s: %q, %v, want -LOADING because of the version", command, leader.Name, got, err)
				}
			})
		}
	}
	clients.Wait()
	u.cancelWait() // adds entries behind any that the commands may have added
	u.awaitSameState()
}

// wantRedis checks that the Redis ports of all nodes share their locks with each other and with the Go client.
func (u *upgrade) wantRedis(addresses []string) {
	u.awaitVersion(machine.Version)
	want := func(reply, address string, command ...string) {
		u.t.Helper()
		wantReply(u.ctx, u.t, reply, address, command...)
	}
	const ok, refused = "+OK", "$-1"
	want(ok, addresses[0], "SET", "k", "v", "NX") // so no refused command has had an effect
	for _, address := range addresses {
		want(refused, address, "SET", "k", "other", "NX")
		want(refused, address, "SET", "by client", "v", "NX")
	}
	d, err := u.client.Describe(u.ctx, client.KindLock, "k")
	testenv.Must(u.t, err)
	if len(d.Holders) != 1 {
		u.t.Errorf("the lock of the key has the holders %v, want one", d.Holders)
	}
	u.awaitSameState()
}

// fillKeys takes two locks as a Redis client does: one with a TTL, and one without.
func (a *api) fillKeys(n *daemons.Node) {
	a.wantReply(n, "+OK", "SET", "key", "owner", "NX", "EX", fmt.Sprint(forever.Seconds()))
	a.wantReply(n, "+OK", "SET", "lasting key", "owner", "NX")
}

// hasKeys reports whether the state has the locks of fillKeys.
func (s state) hasKeys() bool {
	return slices.ContainsFunc(s.Objects, func(d *coordv1.Description) bool { return d.GetName() == "key" })
}

// useKeys checks that the keys of fillKeys still exclude other clients, and have their values and TTLs.
func (a *api) useKeys(n *daemons.Node) {
	a.t.Helper()
	a.wantReply(n, ":-1", "TTL", "lasting key")
	a.wantReply(n, "$-1", "SET", "key", "other", "NX")
	a.wantReply(n, ":1", "PERSIST", "key") // 0 if it has no TTL
	a.wantReply(n, "+OK", "SET", "key", "owner", "IFEQ", "owner")
	a.wantReply(n, ":2", "DEL", "key", "lasting key")
}

// wantReply sends a command as the principal of a, and checks the first line of the reply.
func (a *api) wantReply(n *daemons.Node, reply string, command ...string) {
	a.t.Helper()
	commands := [][]string{command}
	if a.principal != "" {
		commands = [][]string{{"AUTH", a.principal}, command}
	}
	if got, err := pipeline(a.ctx, n.Redis, commands...); got != reply {
		a.t.Errorf("%s: %q, %v, want %q", command, got, err, reply)
	}
}

// wantReply checks the first line of the reply to a command.
func wantReply(ctx context.Context, t *testing.T, reply, address string, command ...string) {
	t.Helper()
	if got, err := redis(ctx, address, command...); got != reply {
		t.Errorf("%s: %q, %v, want %q", command, got, err, reply)
	}
}

// redis sends a command on a new connection, and returns the first line of the reply.
func redis(ctx context.Context, address string, command ...string) (string, error) {
	return pipeline(ctx, address, command)
}

// pipeline sends commands on a new connection, and returns the first line of the last reply. The other replies must
// be single lines.
func pipeline(ctx context.Context, address string, commands ...[]string) (reply string, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var request []byte
	for _, command := range commands {
		request = fmt.Appendf(request, "*%d\r\n", len(command))
		for _, word := range command {
			request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(word), word)
		}
	}
	if _, err := conn.Write(request); err != nil {
		return "", err
	}
	replies := bufio.NewReader(conn)
	for range commands {
		if reply, err = replies.ReadString('\n'); err != nil {
			break
		}
	}
	return strings.TrimSpace(reply), err
}
