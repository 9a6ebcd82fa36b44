package server_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/membership"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// A raftCluster has three nodes with the real raft engine, on an in-memory network.
type raftCluster struct {
	t         *testing.T
	network   *hrafttest.Network
	nodes     []*clusterNode
	conns     []*grpc.ClientConn // client connections, one per node
	configure func(*server.Config, *raftstore.Config)
	bootstrap []raftstore.Member // initial configuration for nodes that have none
	machine   func(*replica.Replica) raftstore.Machine
}

// A clusterNode serves clients at port 7600 of its host, and other nodes at port 7603.
type clusterNode struct {
	id      string
	disk    *hrafttest.Disk
	engine  *hraft.Engine
	log     *raftstore.Log
	replica *replica.Replica
	server  *server.Server
	served  chan error // results of Serve for both listeners
	stopped bool
	crashed bool
	stall   chan time.Duration // delays the node's next write of a term or a vote
}

// A stallingStore is a stable store whose writes can be delayed.
type stallingStore struct {
	*hrafttest.Stores
	stall <-chan time.Duration
}

func (s stallingStore) SetUint64(key []byte, value uint64) error {
	select {
	case d := <-s.stall:
		time.Sleep(d)
	default:
	}
	return s.Stores.SetUint64(key, value)
}

func startCluster(t *testing.T) *raftCluster {
	t.Helper()
	return startClusterWith(t, func(*server.Config, *raftstore.Config) {})
}

func startClusterWith(t *testing.T, configure func(*server.Config, *raftstore.Config)) *raftCluster {
	t.Helper()
	c := &raftCluster{t: t, network: hrafttest.NewNetwork(), configure: configure}
	c.machine = func(r *replica.Replica) raftstore.Machine { return r }
	c.start()
	return c
}

func (c *raftCluster) start() {
	c.t.Helper()
	for _, id := range []string{"n1", "n2", "n3"} {
		c.bootstrap = append(c.bootstrap, raftstore.Member{ID: id, Address: id + ":7601", Voter: true})
	}
	for _, id := range []string{"n1", "n2", "n3"} {
		c.nodes = append(c.nodes, c.startNode(id, new(hrafttest.Disk)))
		c.conns = append(c.conns, c.dial(id))
	}
	c.t.Cleanup(c.stop)
}

func (c *raftCluster) startNode(id string, disk *hrafttest.Disk) *clusterNode {
	c.t.Helper()
	n := &clusterNode{id: id, disk: disk, replica: replica.New(), served: make(chan error, 2), stall: make(chan time.Duration, 1)}
	stream, err := c.network.Stream(id + ":7601")
	if err != nil {
		c.t.Fatal(err)
	}
	stores := disk.Open()
	n.engine, err = hraft.Open(hraft.Config{
		LocalID: id, Machine: c.machine(n.replica), Stream: stream,
		LogStore: stores, StableStore: stallingStore{stores, n.stall}, SnapshotStore: stores,
		Bootstrap: c.bootstrap,
	})
	if err != nil {
		c.t.Fatal(err)
	}
	cfg := server.Config{
		Replica: n.replica, NodeID: id, ClusterID: "c1",
		Locate: func(_ context.Context, node string) (string, error) { return node + ":7600", nil },
		Dial: func(ctx context.Context, node string) (net.Conn, error) {
			return c.network.Dial(ctx, id+":0", node+":7603")
		},
		Logger: slog.New(slog.DiscardHandler),
	}
	var logCfg raftstore.Config
	c.configure(&cfg, &logCfg)
	n.log = raftstore.NewLog(n.engine, logCfg)
	cfg.Log = n.log
	n.server, err = server.New(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	clients, err := c.network.Listen(id + ":7600")
	if err != nil {
		c.t.Fatal(err)
	}
	nodes, err := c.network.Listen(id + ":7603")
	if err != nil {
		c.t.Fatal(err)
	}
	for _, lis := range []net.Listener{clients, admission.FromNodes(nodes)} {
		go func() { n.served <- n.server.Serve(lis) }()
	}
	return n
}

func (c *raftCluster) dial(node string) *grpc.ClientConn { return c.dialAddress(node + ":7600") }

func (c *raftCluster) dialAddress(address string) *grpc.ClientConn {
	c.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{
			// Without a backoff, gRPC redials in a busy loop, and the bubble's clock never advances.
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 2, MaxDelay: time.Second},
			MinConnectTimeout: time.Second,
		}),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return c.network.Dial(ctx, "client:0", addr)
		}))
	if err != nil {
		c.t.Fatal(err)
	}
	return conn
}

func (c *raftCluster) stop() {
	c.network.Heal()
	for _, conn := range c.conns {
		_ = conn.Close()
	}
	for _, n := range c.nodes {
		c.stopNode(n)
	}
}

func (c *raftCluster) stopNode(n *clusterNode) {
	if n.stopped {
		return
	}
	n.stopped = true
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if err := n.server.Stop(ctx); err != nil {
		c.t.Logf("stop %s: %v", n.id, err) // an isolated node cannot finish the calls that it forwards
	}
	if err := errors.Join(<-n.served, <-n.served); err != nil && !n.crashed { // a crash closes the listeners
		c.t.Errorf("Serve of %s: %v", n.id, err)
	}
	if err := n.log.Close(); err != nil {
		c.t.Error(err)
	}
	if err := n.engine.Close(); err != nil {
		c.t.Logf("close the engine of %s: %v", n.id, err) // its disk has crashed
	}
}

// crash simulates a power failure on a node, and returns the node. Its disk keeps only the synced data.
func (c *raftCluster) crash(i int) *clusterNode {
	c.t.Helper()
	n := c.nodes[i]
	n.crashed = true
	c.network.Kill(n.id)
	n.disk.Crash()
	c.stopNode(n)
	return n
}

// leader waits until all running nodes follow the same leader, and returns its index.
func (c *raftCluster) leader() int {
	c.t.Helper()
	for range 1000 {
		leader, running := -1, 0
		followers := make(map[string]int) // keyed by the leader that they follow
		for i, n := range c.nodes {
			if n.stopped {
				continue
			}
			running++
			if n.server.Ready() != nil {
				continue
			}
			l, _ := n.log.Leadership()
			followers[l.LeaderID]++
			if l.Leading {
				leader = i
			}
		}
		if leader >= 0 && followers[c.nodes[leader].id] == running {
			return leader
		}
		time.Sleep(10 * time.Millisecond)
	}
	c.t.Fatal("the nodes have no common leader")
	return 0
}

func (c *raftCluster) sessions(i int) coordv1.SessionServiceClient {
	return coordv1.NewSessionServiceClient(c.conns[i])
}

// wantSameState checks that all nodes have applied the same entries with the same result, and that no
// holds or waiters remain.
func (c *raftCluster) wantSameState() {
	c.t.Helper()
	time.Sleep(time.Second) // let the followers learn of the last commit
	first := c.nodes[0].replica.State()
	for _, n := range c.nodes[1:] {
		if got := n.replica.State(); got != first {
			c.t.Errorf("the state of %s is %+v, but that of %s is %+v", n.id, got, c.nodes[0].id, first)
		}
	}
	if first.Counts.Holds != 0 || first.Counts.Waiters != 0 {
		c.t.Errorf("calls still hold or wait: %+v", first.Counts)
	}
}

// A managedCluster is a raftCluster whose members can change, because it provides Config.Ask.
type managedCluster struct {
	*raftCluster

	mu                sync.Mutex
	peers             map[string]membership.Peer  // responses by peer address; other addresses are unreachable
	replicas          map[string]*replica.Replica // includes nodes that have stopped
	reportedAddresses map[string]string           // keyed by node id, for Config.Heard
}

func startManagedCluster(t *testing.T) *managedCluster {
	t.Helper()
	c := newManagedCluster(t, func(r *replica.Replica) raftstore.Machine { return r })
	c.start()
	return c
}

func newManagedCluster(t *testing.T, machine func(*replica.Replica) raftstore.Machine) *managedCluster {
	t.Helper()
	c := &managedCluster{peers: map[string]membership.Peer{}, replicas: map[string]*replica.Replica{}, reportedAddresses: map[string]string{}}
	c.raftCluster = &raftCluster{t: t, network: hrafttest.NewNetwork(), machine: machine, configure: c.configureNode}
	c.setVersions(0)
	return c
}

// setVersions makes the three members report the given state machine version, or their real one if
// version is 0.
func (c *managedCluster) setVersions(version uint64) {
	for _, id := range []string{"n1", "n2", "n3"} {
		c.setPeer(membership.Peer{
			NodeID: id, ClusterID: "c1", Address: id + ":7601", Member: true,
			Progress: replica.Progress{Version: version},
		})
	}
}

func (c *managedCluster) configureNode(cfg *server.Config, _ *raftstore.Config) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replicas[cfg.NodeID] = cfg.Replica
	cfg.Ask = c.ask
	cfg.Heard = func(id string) string {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.reportedAddresses[id]
	}
}

// setPeer sets the response of the node at p.Address. The progress comes from the node's replica,
// except that a nonzero p.Version takes precedence.
func (c *managedCluster) setPeer(p membership.Peer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.peers[p.Address] = p
}

// removePeer makes an address unreachable.
func (c *managedCluster) removePeer(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.peers, address)
}

func (c *managedCluster) ask(_ context.Context, address string) (membership.Peer, error) {
	c.mu.Lock()
	p, ok := c.peers[address]
	replica := c.replicas[p.NodeID]
	c.mu.Unlock()
	if !ok {
		return membership.Peer{}, errors.New("connection refused")
	}
	if replica != nil {
		version := p.Version
		p.Progress = replica.Progress()
		if version != 0 {
			p.Version = version
		}
	}
	return p, nil
}

// startNonMember starts a node that belongs to the cluster, but is not a member yet.
func (c *managedCluster) startNonMember(id, address string) {
	c.t.Helper()
	c.bootstrap = nil
	c.nodes = append(c.nodes, c.startNode(id, new(hrafttest.Disk)))
	c.conns = append(c.conns, c.dial(id))
	c.setPeer(membership.Peer{NodeID: id, ClusterID: "c1", Address: address})
}

func (c *managedCluster) clusterService(i int) coordv1.ClusterServiceClient {
	return coordv1.NewClusterServiceClient(c.conns[i])
}

// members formats the leader's member list. For example, "n1 n2? n3@new:7601" means that n2 is a
// non-voter and n3 has moved to a new address.
func (c *managedCluster) members() string {
	var words []string
	for _, m := range c.nodes[c.leader()].engine.Members() {
		word := m.ID
		if m.Address != m.ID+":7601" {
			word += "@" + m.Address
		}
		if !m.Voter {
			word += "?"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func (c *managedCluster) waitForMembers(want string) {
	c.t.Helper()
	for range 600 {
		if c.members() == want {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	c.t.Fatalf("the members are %q, want %q", c.members(), want)
}

// wantServing checks that a call through node i is committed.
func (c *managedCluster) wantServing(i int) {
	c.t.Helper()
	if _, err := coordv1.NewInspectServiceClient(c.conns[i]).GetWaitGraph(c.t.Context(), &coordv1.GetWaitGraphRequest{}); err != nil {
		c.t.Errorf("%s does not serve: %v", c.nodes[i].id, err)
	}
}
