package daemons

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"coordd.dev/internal/testenv/ports"
)

const (
	startTimeout = time.Minute           // how long a process may take to become ready
	stopTimeout  = time.Minute           // how long a process may take to stop before it is killed
	pollInterval = 50 * time.Millisecond // interval between readiness checks
	askTimeout   = time.Second           // timeout for one request
	stallLimit   = "1m"                  // --disk-stall-limit; concurrent builds can delay a write by more than the default of 2s
)

// A Cluster is a set of coordd processes. It is not safe for concurrent use.
type Cluster struct {
	nodes  []*Node
	ports  []*ports.Block // nil after Stop
	binary string
	dir    string // holds the logs, and the data unless NodeConfig.Data is set
	flags  []string
}

// A NodeConfig specifies where a node runs. Use it for clusters whose nodes do not simply share the loopback
// interface. The test must be able to reach all addresses.
type NodeConfig struct {
	Name string
	Data string // data directory; "" means a subdirectory of the cluster's directory

	Client, Peer, Admin string // addresses on which the node listens
	Redis               string // listen address for Redis clients; "" for none

	// The advertised addresses, if they differ from the listen addresses.
	AdvertiseClient, AdvertisePeer string

	Flags  []string // added to the cluster's flags
	Launch Launcher // see Process
}

// New creates a cluster of up to five nodes without starting them. Their data and logs are stored in dir. The
// given coordd flags are added to those that form the cluster.
func New(binary, dir string, n int, flags ...string) (*Cluster, error) {
	block, err := ports.Reserve(3 * n)
	if err != nil {
		return nil, fmt.Errorf("make a cluster: %w", err)
	}
	addresses := block.Addresses()
	var configs []NodeConfig
	for i := range n {
		configs = append(configs, NodeConfig{
			Name: fmt.Sprintf("n%d", i+1), Peer: addresses[i], Client: addresses[n+i], Admin: addresses[2*n+i],
		})
	}
	c := NewFromConfigs(binary, dir, configs, flags...)
	c.ports = []*ports.Block{block}
	return c, nil
}

// NewFromConfigs is like New, but creates one node per config.
func NewFromConfigs(binary, dir string, configs []NodeConfig, flags ...string) *Cluster {
	c := &Cluster{binary: binary, dir: dir, flags: flags}
	for _, config := range configs {
		c.nodes = append(c.nodes, c.newNode(config))
	}
	join := strings.Join(c.peers(), ",")
	for _, n := range c.nodes {
		n.Args = slices.Concat(n.Args, []string{"--join", join, "--bootstrap-expect", fmt.Sprint(len(configs))}, flags)
	}
	return c
}

// newNode creates a node. The caller adds the flags for joining the cluster.
func (c *Cluster) newNode(config NodeConfig) *Node {
	n := &Node{
		Process: Process{
			Name: config.Name, Binary: c.binary, LogFile: filepath.Join(c.dir, config.Name+".log"), Launch: config.Launch,
		},
		Client:       cmp.Or(config.AdvertiseClient, config.Client),
		Peer:         cmp.Or(config.AdvertisePeer, config.Peer),
		Admin:        config.Admin,
		Data:         cmp.Or(config.Data, filepath.Join(c.dir, config.Name)),
		listenClient: config.Client,
	}
	n.Args = []string{
		"serve", "--name", config.Name, "--data-dir", n.Data,
		"--listen-client", config.Client, "--listen-peer", config.Peer, "--listen-admin", config.Admin,
		"--disk-stall-limit", stallLimit,
	}
	if config.AdvertiseClient != "" {
		n.Args = append(n.Args, "--advertise-client", config.AdvertiseClient)
	}
	if config.AdvertisePeer != "" {
		n.Args = append(n.Args, "--advertise-peer", config.AdvertisePeer)
	}
	if config.Redis != "" {
		n.listenRedis(config.Redis)
	}
	n.Args = append(n.Args, config.Flags...)
	return n
}

func (c *Cluster) peers() []string {
	var peers []string
	for _, n := range c.nodes {
		peers = append(peers, n.Peer)
	}
	return peers
}

// Start calls New and then Cluster.Start.
func Start(ctx context.Context, binary, dir string, n int, flags ...string) (*Cluster, error) {
	c, err := New(binary, dir, n, flags...)
	if err != nil {
		return nil, err
	}
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

// StartWithRedis is like Start, but gives each node a Redis port. See Node.Redis.
func StartWithRedis(ctx context.Context, binary, dir string, n int, flags ...string) (*Cluster, error) {
	c, err := New(binary, dir, n, flags...)
	if err != nil {
		return nil, err
	}
	if err := c.ListenRedis(); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

// ListenRedis assigns a loopback Redis port to each node that has none. It takes effect when the node next
// starts. Afterwards, the nodes cannot run releases that lack the --listen-redis flag.
func (c *Cluster) ListenRedis() error {
	block, err := ports.Reserve(len(c.nodes))
	if err != nil {
		return fmt.Errorf("add Redis ports: %w", err)
	}
	c.ports = append(c.ports, block)
	for i, n := range c.nodes {
		if n.Redis == "" {
			n.listenRedis(block.Addresses()[i])
		}
	}
	return nil
}

// Add creates a node that is configured to join the cluster, but does not start it. The caller must also add
// the node as a member.
func (c *Cluster) Add(name string) (*Node, error) {
	block, err := ports.Reserve(3)
	if err != nil {
		return nil, fmt.Errorf("make node %s: %w", name, err)
	}
	c.ports = append(c.ports, block)
	addresses := block.Addresses()
	return c.AddFromConfig(NodeConfig{Name: name, Client: addresses[0], Peer: addresses[1], Admin: addresses[2]}), nil
}

// AddFromConfig is like Add, but uses the given config.
func (c *Cluster) AddFromConfig(config NodeConfig) *Node {
	n := c.newNode(config)
	n.Args = slices.Concat(n.Args, []string{"--join", strings.Join(c.peers(), ",")}, c.flags)
	c.nodes = append(c.nodes, n)
	return n
}

// Remove removes a node from c. The node must already be stopped.
func (c *Cluster) Remove(node *Node) {
	c.nodes = slices.DeleteFunc(c.nodes, func(n *Node) bool { return n == node })
}

// Setenv sets environment variables for all nodes that are started from now on.
func (c *Cluster) Setenv(env ...string) {
	for _, n := range c.nodes {
		n.Env = env
	}
}

// UseTLS sets the TLS configuration that this package uses to connect to the nodes. Call it if their flags
// enable TLS.
func (c *Cluster) UseTLS(conf *tls.Config) {
	for _, n := range c.nodes {
		n.tls = conf
	}
}

// Start starts all nodes and waits until they are ready. If one of them fails, Start stops all of them.
func (c *Cluster) Start(ctx context.Context) error {
	if err := startAll(ctx, c.nodes); err != nil {
		return errors.Join(err, c.Stop())
	}
	return nil
}

// Nodes returns the nodes in creation order.
func (c *Cluster) Nodes() []*Node { return c.nodes }

// Target returns the client addresses of all nodes, in the format of COORD_ENDPOINTS.
func (c *Cluster) Target() string {
	var addresses []string
	for _, n := range c.nodes {
		addresses = append(addresses, n.Client)
	}
	return strings.Join(addresses, ",")
}

// Leader waits until there is a leader, and returns it.
func (c *Cluster) Leader(ctx context.Context) (leader *Node, err error) {
	err = poll(ctx, func(ctx context.Context) error {
		for _, n := range c.nodes {
			if st, err := n.Status(ctx); err == nil && st.GetLeading() {
				leader = n
				return nil
			}
		}
		return errors.New("no node leads")
	})
	return leader, err
}

// Stop sends SIGTERM to all running nodes. It returns an error unless each of them exits with code 0 in time.
// It is idempotent.
func (c *Cluster) Stop() error {
	var errs []error
	for _, n := range c.nodes {
		if n.lastRun() != nil {
			errs = append(errs, n.Signal(syscall.SIGCONT), n.Signal(syscall.SIGTERM))
		}
	}
	for _, n := range c.nodes {
		errs = append(errs, n.awaitStop())
	}
	for _, block := range c.ports {
		errs = append(errs, block.Close())
	}
	c.ports = nil
	return errors.Join(errs...)
}

// poll calls check until it returns nil, or returns its last error after startTimeout.
func poll(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		}
	}
}
