package e2e

import (
	"context"
	"crypto/rand"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// Three nodes with the same --join form a cluster, in whatever order they start. Each can be killed
// and started again.
func TestFormationInAnyOrder(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 2, 0}} {
		c := daemons.NewForTest(t, coorddBinary(t), 3)
		first := c.Nodes()[order[0]]
		testenv.Must(t, first.Start())
		testenv.Eventually(t, func() error { // until it answers that it is not ready
			err := first.Ready(ctx)
			if err == nil {
				t.Fatal("one node of three is ready alone")
			}
			if strings.Contains(err.Error(), "503 Service") {
				return nil
			}
			return err
		})
		for _, i := range order[1:] {
			testenv.Must(t, c.Nodes()[i].Start())
		}
		for _, n := range c.Nodes() {
			testenv.Must(t, n.AwaitReady(ctx))
		}
		for _, n := range c.Nodes() {
			testenv.Must(t, n.Kill())
			testenv.Must(t, n.Start())
			testenv.Must(t, n.AwaitReady(ctx))
		}
		testenv.Must(t, c.Stop())
	}
}

// Random bytes and broken requests on all ports of all nodes do no harm.
func TestGarbageOnAllPorts(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	random := make([]byte, 64<<10)
	rand.Read(random) // it never fails
	for _, n := range c.Nodes() {
		for _, address := range []string{n.Client, n.Peer, n.Admin} {
			for _, garbage := range [][]byte{
				random, []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"), []byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff\xff"), nil,
			} {
				sendGarbage(ctx, t, address, garbage)
			}
		}
	}
	if out, err := coordctl(ctx, t, c, "lock", "after", "--", "true"); err != nil {
		t.Errorf("lock after the garbage: %v\n%s", err, out)
	}
	for _, n := range c.Nodes() {
		testenv.Must(t, n.AwaitReady(ctx))
	}
}

// sendGarbage sends b and reads until the node closes the connection or has been silent for a
// while.
func sendGarbage(ctx context.Context, t *testing.T, address string, b []byte) {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	testenv.Must(t, err)
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(200 * time.Millisecond))
	if _, err := conn.Write(b); err != nil {
		return // the node has closed the connection
	}
	_ = conn.(*net.TCPConn).CloseWrite()
	_, _ = io.Copy(io.Discard, conn)
}

// `coordctl member replace` with the same address twice replaces a node that has lost its data. It
// removes no member while no new node waits at that address.
func TestReplaceInPlace(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	members := func() (ids []string) {
		for _, m := range leaderStatus(ctx, t, c).GetMembers() {
			ids = append(ids, m.GetId())
		}
		slices.Sort(ids)
		return ids
	}
	before := members()
	expectRefusal := func(old string, n *daemons.Node, reason string) {
		t.Helper()
		out, err := coordctl(ctx, t, c, "member", "replace", old, n.Peer)
		if err == nil || !strings.Contains(out, reason) {
			t.Errorf("member replace: %v, want %q:\n%s", err, reason, out)
		}
		if after := members(); !slices.Equal(before, after) {
			t.Fatalf("the members were %v, and are %v after a refusal", before, after)
		}
	}
	for _, n := range c.Nodes() { // one of them leads
		st, err := n.AwaitStatus(ctx)
		testenv.Must(t, err)
		expectRefusal(st.GetNodeId(), n, "the address still belongs to the running node")
	}
	n := c.Nodes()[0] // coordctl asks this endpoint first, even when a new node waits there
	testenv.Must(t, n.Kill())
	expectRefusal(n.Peer, n, "no node responds at this address")

	testenv.Must(t, os.RemoveAll(n.Data))
	testenv.Must(t, n.Start())
	testenv.Must(t, n.AwaitServing(ctx))
	replaceMember(ctx, t, c, n.Peer, n)
	testenv.Must(t, n.AwaitReady(ctx))
	if after := members(); slices.Equal(before, after) || len(after) != 3 {
		t.Errorf("the members were %v, and are %v after the replacement", before, after)
	}
}

// A node that was stopped is not ready before it has caught up. Load balancers and rolling restarts
// rely on that.
func TestStoppedNodeCatchesUpBeforeItIsReady(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string]func(context.Context, *testing.T) []string{
		"local log": func(context.Context, *testing.T) []string { return nil },
		"external etcd": func(ctx context.Context, t *testing.T) []string {
			needEtcd(t)
			return onEtcd(startEtcd(ctx, t, 1, nil))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			c := daemons.StartForTest(t, 3, flags(ctx, t)...)
			leader, err := c.Leader(ctx)
			testenv.Must(t, err)
			stopped := c.Nodes()[slices.IndexFunc(c.Nodes(), func(n *daemons.Node) bool { return n != leader })]
			busy := dial(ctx, t, c).Mutex("busy")

			testenv.Must(t, stopped.Signal(syscall.SIGSTOP))
			// The stop is so long that the leader gives up its calls to the node and makes new
			// ones.
			const locks, length = 300, 12 * time.Second
			tick := time.NewTicker(length / locks)
			defer tick.Stop()
			for range locks {
				testenv.Must(t, busy.Do(ctx, func(context.Context, client.Token) error { return nil }))
				<-tick.C
			}
			committed := leaderStatus(ctx, t, c).GetAppliedIndex()
			testenv.Must(t, stopped.Signal(syscall.SIGCONT))
			testenv.Must(t, stopped.AwaitReady(ctx))
			st, err := stopped.AwaitStatus(ctx)
			testenv.Must(t, err)
			if st.GetAppliedIndex() < committed {
				t.Errorf("the node is ready with entry %d, but entry %d was committed before it went on", st.GetAppliedIndex(), committed)
			}
		})
	}
}
