package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"coordd.dev/test/daemons"
	"coordd.dev/test/jepsen-lite/disk"
	"coordd.dev/test/jepsen-lite/history"
	"coordd.dev/test/jepsen-lite/load"
	"coordd.dev/test/jepsen-lite/rig"
)

// stallLimit is how long a node waits for a write before it gives up. It is shorter than in production,
// so that nodes react to a hanging disk while the fault lasts.
const stallLimit = 2 * time.Second

// newHarness builds the programs, and starts the nodes and the clients. The caller closes the harness,
// even if newHarness returns an error.
func newHarness(ctx context.Context, s settings, dir string, out *os.File) (*harness, error) {
	h := &harness{
		settings: s, dir: dir, out: out, began: history.Now(),
		rand:  rand.New(rand.NewPCG(s.seed, 1)),
		disks: map[string]*disk.FS{}, clocks: map[string]*rig.Clock{}, hosts: map[string]*rig.Host{},
		exitExpected: map[string]bool{},
	}
	for _, name := range []string{"history", "log", "node", "disk"} {
		if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
			return h, fmt.Errorf("make directory: %w", err)
		}
	}
	h.logf("building coordd, coordctl and the clients")
	var err error
	if h.binaries, err = build(ctx, dir, s); err != nil {
		return h, err
	}
	h.network = rig.New(rig.Config{Seed: s.seed, Proxies: s.proxies})
	if err := disk.Available(); err != nil {
		h.noDisks = err.Error()
	}
	if h.register, err = startRegister(h.network.Address()); err != nil {
		return h, err
	}
	h.logf("starting %d nodes and %d clients with seed %d", s.numNodes, s.numClients, s.seed)
	if err := h.startNodes(ctx); err != nil {
		return h, err
	}
	return h, h.startClients()
}

// newHost creates a host for a node or for a member of etcd, with its own disk if possible.
func (h *harness) newHost(name string) (daemons.NodeConfig, error) {
	host, err := h.network.Host(name)
	if err != nil {
		return daemons.NodeConfig{}, err
	}
	h.hosts[name] = host
	at := filepath.Join(h.dir, "node", name)
	if h.noDisks == "" {
		if h.disks[name], err = disk.Mount(filepath.Join(h.dir, "disk", name), at, h.seed); err != nil {
			return daemons.NodeConfig{}, err
		}
	}
	return host.NodeConfig(filepath.Join(at, "data")), nil // not the root, so that a power failure can remove the directory
}

func (h *harness) startNodes(ctx context.Context) error {
	var hosts []daemons.NodeConfig
	for i := range h.numNodes {
		host, err := h.newHost(fmt.Sprintf("n%d", i+1))
		if err != nil {
			return err
		}
		hosts = append(hosts, host)
	}
	// With small and frequent snapshots, faults often happen while a node writes or loads one.
	flags := []string{"--disk-stall-limit", stallLimit.String(), "--snapshot-entries", "2000", "--snapshot-interval", "2s"}
	flags = append(flags, h.engine.flags...)
	if h.engine.external {
		endpoints, err := h.startEtcd(ctx)
		if err != nil {
			return err
		}
		flags = append(flags, "--etcd-endpoints", endpoints)
	}
	if upgrades, _ := matches(h.faultPatterns, upgrade); !upgrades && h.release == "" {
		h.binaries.older = h.binaries.coordd
	}
	h.cluster = daemons.NewFromConfigs(h.binaries.older, filepath.Join(h.dir, "log"), hosts, flags...)
	if h.release != "" {
		h.cluster.Nodes()[0].Binary = h.binaries.coordd // so that both versions run side by side from the beginning
	}
	for _, n := range h.cluster.Nodes() {
		clock, err := rig.NewClock(filepath.Join(h.dir, n.Name+".clock"))
		if err != nil {
			return err
		}
		h.clocks[n.Name] = clock
		n.Env = append(n.Env, clock.Env())
	}
	h.addRedisPorts()
	if err := h.cluster.Start(ctx); err != nil {
		return err
	}
	var err error
	h.lastLeader, err = h.cluster.Leader(ctx)
	return err
}

// addRedisPorts gives the nodes a port for Redis clients. The seed decides whether none of the nodes has
// --redis-queue, or all, or every second one.
func (h *harness) addRedisPorts() {
	for i, n := range h.cluster.Nodes() {
		listen, _ := h.hosts[n.Name].RedisAddresses()
		n.Args = append(n.Args, "--listen-redis", listen)
		if h.seed%3 == 1 || h.seed%3 == 2 && i%2 == 0 {
			n.Args = append(n.Args, "--redis-queue")
		}
	}
}

// skewedClient is the name of a client whose clock may run at any rate. Only fencing protects data from
// such a client, so it runs only the workloads that update the register.
const skewedClient = "skewed"

func (h *harness) startClients() error {
	names := []string{skewedClient}
	for i := range h.numClients {
		names = append(names, fmt.Sprintf("c%d", i+1))
	}
	for _, name := range names {
		var c workerConfig
		for _, l := range h.selectedWorkloads() {
			if name != skewedClient || l.Name == "register" || l.Name == "unfenced" {
				c.Workloads = append(c.Workloads, l.Name)
			}
		}
		if len(c.Workloads) == 0 {
			continue
		}
		client, err := h.newClient(name, c)
		if err != nil {
			return err
		}
		if h.release != "" && len(h.clients)%2 == 1 {
			client.Binary = h.binaries.released
		}
		h.clients = append(h.clients, client)
		if err := h.startClient(client); err != nil {
			return err
		}
	}
	return nil
}

// minSessions is how many sessions each client has on its connection at least, whatever its workloads need, so
// that they share a stream.
const minSessions = 12

// newClient creates a client process with its own host and clock. startClient starts it.
func (h *harness) newClient(name string, c workerConfig) (*clientProcess, error) {
	host, err := h.network.Host(name)
	if err != nil {
		return nil, err
	}
	clock, err := rig.NewClock(filepath.Join(h.dir, name+".clock"))
	if err != nil {
		return nil, err
	}
	h.clocks[name] = clock
	c.Endpoints, c.Register = strings.Split(h.cluster.Target(), ","), h.register.address
	for _, n := range h.cluster.Nodes() {
		_, address := h.hosts[n.Name].RedisAddresses()
		c.Redis = append(c.Redis, address)
	}
	c.Seed, c.Pace, c.Delegation = h.seed, h.pace, h.delegation
	if !c.Final {
		c.Sessions = minSessions
	}
	return &clientProcess{config: c, Process: daemons.Process{
		Name: name, Binary: h.binaries.worker, Env: []string{clock.Env()},
		LogFile: filepath.Join(h.dir, "log", name+".log"), Launch: host.Launch,
	}}, nil
}

// startClient starts a client process. Each start gets a new name in the history, because the outcome of
// operations that the previous process had begun is unknown.
func (h *harness) startClient(c *clientProcess) error {
	c.starts++
	c.config.Process = fmt.Sprintf("%s-%d", c.Name, c.starts)
	c.config.History = filepath.Join(h.dir, "history", c.config.Process+".jsonl")
	env, err := c.config.env()
	if err != nil {
		return err
	}
	c.Env = append(c.Env[:len(c.Env):len(c.Env)], env)
	return c.Start()
}

// A register is a server outside the cluster. It has the data that clients change under their locks.
type register struct {
	*load.Register
	address string
	server  *http.Server
	served  chan error
}

func startRegister(ip string) (*register, error) {
	l, err := net.Listen("tcp", net.JoinHostPort(ip, "0"))
	if err != nil {
		return nil, fmt.Errorf("serve register: %w", err)
	}
	r := &register{Register: load.NewRegister(), address: l.Addr().String(), served: make(chan error, 1)}
	r.server = &http.Server{Handler: r.Register, ReadHeaderTimeout: time.Minute}
	go func() { r.served <- r.server.Serve(l) }()
	return r, nil
}

func (r *register) close() error {
	err := r.server.Close()
	if served := <-r.served; !errors.Is(served, http.ErrServerClosed) {
		err = errors.Join(err, served)
	}
	return err
}
