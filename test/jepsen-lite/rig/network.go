package rig

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"sync"

	"coordd.dev/test/daemons"
)

// Config configures a network. The zero value uses network namespaces if they are available.
type Config struct {
	Seed    uint64 // for all random decisions
	Proxies bool   // use proxies on loopback even if namespaces are available
}

// A Network connects hosts and injects faults into the links between them. Several goroutines may
// use it at the same time.
type Network struct {
	backend      backend
	namespaceErr error

	mu    sync.Mutex
	hosts []*Host // in the order of creation
}

// A backend carries the traffic between hosts: packets between namespaces, or TCP connections
// through proxies on loopback.
type backend interface {
	// addHost sets the addresses and the thread of a new host.
	addHost(*Host) error
	// unsupported names the parts of a rule that the backend cannot apply.
	unsupported(Rule) []string
	setRule(rule Rule, from, to *Host)
	counts(from, to *Host) Counts
	close() error
}

// A Host is a machine of the network. Nodes or clients run on it.
type Host struct {
	Name string

	number int
	config daemons.NodeConfig
	thread *thread

	listenRedis, dialRedis string // see RedisAddresses

	mu   sync.Mutex
	pids []int // processes that Launch started, except those that are known to have ended
}

// New returns a network without hosts. This process is connected to it as well, by links that are
// always healthy.
func New(c Config) *Network {
	n := &Network{namespaceErr: errors.New("the configuration asks for proxies")}
	if !c.Proxies {
		var b *namespaceBackend
		if b, n.namespaceErr = newNamespaceBackend(c.Seed); n.namespaceErr == nil {
			n.backend = b
			return n
		}
	}
	n.backend = newProxyBackend(c.Seed)
	return n
}

// NamespaceError returns nil if each host has a network namespace of its own, and otherwise the
// reason why not. Without namespaces, the hosts are processes on loopback behind proxies, and some
// rules are not supported: see Unsupported.
func (n *Network) NamespaceError() error { return n.namespaceErr }

// Address returns the address, without a port, at which the hosts reach this process.
func (n *Network) Address() string {
	if n.namespaceErr != nil {
		return "127.0.0.1"
	}
	return hostAddress(harnessHost).String()
}

// Host adds a host to the network.
func (n *Network) Host(name string) (*Host, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if slices.ContainsFunc(n.hosts, func(h *Host) bool { return h.Name == name }) {
		return nil, fmt.Errorf("add host %s: the name is taken", name)
	}
	h := &Host{Name: name, number: len(n.hosts) + 1}
	if h.number >= harnessHost {
		return nil, fmt.Errorf("add host %s: the network is full, it has %d hosts", name, len(n.hosts))
	}
	if err := n.backend.addHost(h); err != nil {
		return nil, fmt.Errorf("add host %s: %w", name, err)
	}
	n.hosts = append(n.hosts, h)
	return h, nil
}

// Unsupported names the parts of a rule that this network cannot apply. It returns nil if the
// network supports the whole rule.
func (n *Network) Unsupported(r Rule) []string { return n.backend.unsupported(r) }

// Set applies a rule to links. It replaces the rules that these links had.
func (n *Network) Set(r Rule, links ...Link) error {
	if unsupported := n.backend.unsupported(r); unsupported != nil {
		return fmt.Errorf("set rule: this network does not support %s", strings.Join(unsupported, ", "))
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range links {
		from, to, err := n.hostsOf(l)
		if err != nil {
			return fmt.Errorf("set rule: %w", err)
		}
		n.backend.setRule(r, from, to)
	}
	return nil
}

// Heal removes the rules of all links.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, from := range n.hosts {
		for _, to := range n.hosts {
			if from != to {
				n.backend.setRule(Rule{}, from, to)
			}
		}
	}
}

// Counts returns the sum of the traffic of the given links, or of all links if none are given.
func (n *Network) Counts(links ...Link) (Counts, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if links == nil {
		var names []string
		for _, h := range n.hosts {
			names = append(names, h.Name)
		}
		links = Among(names)
	}
	var sum Counts
	for _, l := range links {
		from, to, err := n.hostsOf(l)
		if err != nil {
			return Counts{}, fmt.Errorf("count traffic: %w", err)
		}
		sum.add(n.backend.counts(from, to))
	}
	return sum, nil
}

// hostsOf returns both hosts of a link. The caller holds mu.
func (n *Network) hostsOf(l Link) (from, to *Host, err error) {
	for _, h := range n.hosts {
		if h.Name == l.From {
			from = h
		}
		if h.Name == l.To {
			to = h
		}
	}
	if from == nil || to == nil || from == to {
		return nil, nil, fmt.Errorf("there is no link from %q to %q", l.From, l.To)
	}
	return from, to, nil
}

// Close ends the processes that run on the hosts, and then the network.
func (n *Network) Close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	var errs []error
	for _, h := range n.hosts {
		errs = append(errs, h.thread.close())
	}
	n.hosts = nil
	if err := errors.Join(append(errs, n.backend.close())...); err != nil {
		return fmt.Errorf("close network: %w", err)
	}
	return nil
}

// NodeConfig returns the addresses of a node on this host, for a cluster of package daemons. The node
// keeps its data in dir.
func (h *Host) NodeConfig(dir string) daemons.NodeConfig {
	c := h.config
	c.Name, c.Data, c.Launch = h.Name, dir, h.Launch
	return c
}

// RedisAddresses returns the address on which a node on this host may listen for Redis clients, and the one
// that they dial.
func (h *Host) RedisAddresses() (listen, dial string) { return h.listenRedis, h.dialRedis }

// Launch starts a command on the host. The process ends with the network, and with this process.
func (h *Host) Launch(cmd *exec.Cmd) error {
	if err := h.thread.start(cmd); err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pids = append(h.pids, cmd.Process.Pid)
	return nil
}

// Dial connects to a TCP or UDP address like a process on the host.
func (h *Host) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	var conn net.Conn
	var err error
	if nsErr := h.thread.inNamespace(func() { conn, err = new(net.Dialer).DialContext(ctx, network, address) }); nsErr != nil {
		return nil, nsErr
	}
	return conn, err
}

const (
	// mtu is nearly that of loopback, so that a call of 1 MiB needs few packets.
	mtu = 32 << 10
	// harnessHost is the number of the host of this process.
	harnessHost = maxHosts
)

// subnet has the first three bytes of all addresses: 10.77.0.
const subnet = 10<<16 | 77<<8

// Protocol numbers in an IP header.
const (
	tcp = 6
	udp = 17
)

// A namespaceBackend gives each host a network namespace with a TUN device. Its switch connects the
// devices.
type namespaceBackend struct {
	packetSwitch *packetSwitch
}

func newNamespaceBackend(seed uint64) (*namespaceBackend, error) {
	if !Isolated() {
		return nil, errors.New("this process does not run in namespaces that Isolate created")
	}
	file, err := openTUN(hostAddress(harnessHost))
	if err != nil {
		return nil, err
	}
	b := &namespaceBackend{packetSwitch: newSwitch(seed)}
	b.packetSwitch.attach(harnessHost, file)
	return b, nil
}

func hostAddress(i int) netip.Addr {
	var ip [4]byte
	binary.BigEndian.PutUint32(ip[:], subnet<<8|uint32(i))
	return netip.AddrFrom4(ip)
}

func (b *namespaceBackend) addHost(h *Host) error {
	t, err := newThread(true)
	if err != nil {
		return err
	}
	addr := hostAddress(h.number)
	var file io.ReadWriteCloser
	err = t.run(func() error {
		file, err = openTUN(addr)
		return err
	})
	if err != nil {
		return errors.Join(err, t.close())
	}
	b.packetSwitch.attach(byte(h.number), file)
	at := func(port uint16) string { return netip.AddrPortFrom(addr, port).String() }
	h.thread = t
	h.listenRedis, h.dialRedis = at(redisPort), at(redisPort)
	h.config = daemons.NodeConfig{
		Client: at(clientPort), Peer: at(peerPort), Admin: at(adminPort),
		Flags: []string{"--insecure-allow-remote"},
	}
	return nil
}

func (*namespaceBackend) unsupported(Rule) []string { return nil }

func (b *namespaceBackend) setRule(r Rule, from, to *Host) {
	b.packetSwitch.setRule(r, byte(from.number), byte(to.number))
}

func (b *namespaceBackend) counts(from, to *Host) Counts {
	return b.packetSwitch.counts(byte(from.number), byte(to.number))
}

func (b *namespaceBackend) close() error { return b.packetSwitch.close() }
