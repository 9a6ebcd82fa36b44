package coordtest

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/core"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft/hrafttest"
)

const (
	// waitTimeout is how long a method waits for the cluster before it fails the test.
	waitTimeout = time.Minute

	// searchInterval is how often findLeader restarts its search, so that the search includes newly started nodes.
	searchInterval = time.Second
)

const (
	clientPort = ":7600"
	peerPort   = ":7601"
	redisPort  = ":7603"
	maxNodes   = 7
)

// A Cluster is an in-process coordd cluster for tests. Create one with [New] or [NewCluster].
type Cluster struct {
	t      testing.TB
	out    *testOutput
	logger *slog.Logger
	engine Engine
	nodes  []*Node

	// Peer and client traffic use separate networks, so partitioning the nodes does not affect client
	// connections.
	peers   *hrafttest.Network
	clients *hrafttest.Network

	mu     sync.Mutex
	hosts  map[*client.Client]string // each client's host name
	dialed int                       // number of Dial calls
	faults faults
}

// New starts a single-node cluster.
func New(t testing.TB, opts ...Option) *Cluster {
	t.Helper()
	return NewCluster(t, 1, opts...)
}

// NewCluster starts a cluster of n nodes, where n is between 1 and 7, and waits for it to elect a
// leader.
func NewCluster(t testing.TB, n int, opts ...Option) *Cluster {
	t.Helper()
	if n < 1 || n > maxNodes {
		t.Fatalf("coordtest: cluster size %d is not between 1 and %d", n, maxNodes)
	}
	out := &testOutput{w: t.Output()}
	t.Cleanup(out.close)
	c := &Cluster{
		t:       t,
		out:     out,
		logger:  slog.New(slog.NewTextHandler(out, nil)),
		peers:   hrafttest.NewNetwork(),
		clients: hrafttest.NewNetwork(),
		hosts:   make(map[*client.Client]string),
		faults:  newFaults(),
	}
	for _, o := range opts {
		o.cluster(c)
	}
	for i := range n {
		c.nodes = append(c.nodes, &Node{cluster: c, name: fmt.Sprintf("n%d", i+1)})
	}
	if c.engine == nil {
		c.engine = newRaftEngine(c.peers, c.members())
	}
	t.Cleanup(c.stop)
	for _, n := range c.nodes {
		n.start()
	}
	c.Leader()
	return c
}

func (c *Cluster) members() (all []raftstore.Member) {
	for _, n := range c.nodes {
		all = append(all, n.member())
	}
	return all
}

// stop kills all nodes during test cleanup.
func (c *Cluster) stop() {
	c.Heal()
	for _, n := range c.nodes {
		if n.running() != nil {
			n.Kill()
		}
	}
}

// A testOutput forwards logs to the test until the cluster stops, and discards them afterwards. Raft
// goroutines can log after shutdown, and writing to a finished test's output panics.
type testOutput struct {
	mu     sync.Mutex
	w      io.Writer
	closed bool
}

func (o *testOutput) Write(b []byte) (n int, err error) {
	n = len(b)
	o.whileOpen(func() { n, err = o.w.Write(b) })
	return n, err
}

// whileOpen calls f unless the test has ended. A client from NewSession can outlive the test.
func (o *testOutput) whileOpen(f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.closed {
		f()
	}
}

func (o *testOutput) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
}

// An Option configures a cluster. See [WithEngine].
type Option interface{ cluster(*Cluster) }

// Dial returns a new client with its own session. The client is closed when the test ends. Each client
// behaves as if it were on a separate machine, so [Cluster.Pause] can disconnect one without affecting
// the others.
//
// If a lock acquired with a method such as Lock is lost and not released in time, the client fails the
// test instead of ending the process. Pass [client.WithOnLost] if the test expects that loss.
func (c *Cluster) Dial(opts ...client.Option) *client.Client {
	c.t.Helper()
	c.mu.Lock()
	c.dialed++
	host := fmt.Sprintf("client%d", c.dialed)
	c.mu.Unlock()
	opts = append([]client.Option{
		client.WithName(host),
		client.WithInsecure(),
		client.WithCluster(""), // ignore COORD_CLUSTER
		client.WithLogger(c.logger.With("client", host)),
		client.WithDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return c.clients.Dial(ctx, host, addr)
		}),
	}, opts...)
	var addrs []string
	for _, n := range c.nodes {
		addrs = append(addrs, n.name+clientPort)
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	ctx = context.WithValue(ctx, endpoint.OverrunKey{}, func(err error) {
		c.out.whileOpen(func() { c.t.Errorf("coordtest: outside a test, %s would panic: %v", host, err) })
	})
	cl, err := client.Dial(ctx, strings.Join(addrs, ","), opts...)
	if err != nil {
		c.t.Fatalf("coordtest: dial: %v", err)
	}
	c.mu.Lock()
	c.hosts[cl] = host
	c.mu.Unlock()
	c.t.Cleanup(func() {
		c.Heal() // otherwise Close would wait for a cluster that it cannot reach
		_ = cl.Close()
	})
	return cl
}

// host returns a client's host name. It fails the test if the client was not created by Dial.
func (c *Cluster) host(cl *client.Client) string {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	host := c.hosts[cl]
	if host == "" {
		c.t.Fatal("coordtest: the client was not created by this cluster's Dial")
	}
	return host
}

// AwaitWaiters blocks until the named object has at least n waiters. Use it to make sure that a
// goroutine is blocked, for example on a lock, before the test continues.
func (c *Cluster) AwaitWaiters(kind client.Kind, name string, n int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	obj := core.Object{Kind: core.Kind(kind), Name: name}
	if c.anyNode(ctx, func(ctx context.Context, p *process) bool { return p.awaitWaiters(ctx, obj, n) }) == nil {
		c.t.Fatalf("coordtest: %v %s did not have %d waiters within %v", kind, name, n, waitTimeout)
	}
}

// Node returns the node with the zero-based index i.
func (c *Cluster) Node(i int) *Node { return c.nodes[i] }

// Leader returns the current leader, waiting for an election if necessary.
func (c *Cluster) Leader() *Node {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	n := c.findLeader(ctx)
	if n == nil {
		c.t.Fatalf("coordtest: no leader within %v", waitTimeout)
	}
	return n
}

// KillLeader kills the leader and returns it, so that the test can restart it. See [Node.Kill].
func (c *Cluster) KillLeader() *Node {
	c.t.Helper()
	n := c.Leader()
	n.Kill()
	return n
}

// findLeader returns the leader, or nil if there is none before ctx is done.
func (c *Cluster) findLeader(ctx context.Context) *Node {
	for ctx.Err() == nil {
		search, cancel := context.WithTimeout(ctx, searchInterval)
		n := c.anyNode(search, func(ctx context.Context, p *process) bool { return p.awaitLeading(ctx) })
		cancel()
		if n != nil {
			return n
		}
	}
	return nil
}

// anyNode calls f concurrently on every running, reachable node. It returns the first node for which f
// succeeds, or nil when ctx is done. It cancels and waits for the remaining calls before returning.
func (c *Cluster) anyNode(ctx context.Context, f func(context.Context, *process) bool) *Node {
	ctx, cancel := context.WithCancel(ctx)
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()
	succeeded := make(chan *Node, len(c.nodes))
	for _, n := range c.nodes {
		if p := n.running(); p != nil && !c.isUnreachable(n.name) {
			calls.Go(func() {
				if f(ctx, p) {
					succeeded <- n
				}
			})
		}
	}
	select {
	case n := <-succeeded:
		return n
	case <-ctx.Done():
		return nil
	}
}
