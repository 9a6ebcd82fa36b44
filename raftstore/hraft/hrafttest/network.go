package hrafttest

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// A Network is an in-memory network of simulated hosts. Use [NewNetwork] to create one.
type Network struct {
	// Latency returns the one-way delay between two hosts. It is called for each write, but data is
	// always delivered in order. If Latency is nil, there is no delay. Set it before making the first
	// connection.
	Latency func(from, to string) time.Duration

	mu        sync.Mutex
	sides     map[string]int // each host's side of the partition; 0 for hosts that are not listed
	listeners map[string]*listener
	conns     map[*conn]int        // maps the dialling end of each connection to its sequence number
	dialled   int                  // sequence number of the last connection
	refused   map[[2]string]bool   // see Refuse
	cut       map[[2]string]bool   // see Cut
	exits     map[string]time.Time // see KillSlowly
	changed   chan struct{}        // closed when sides or cut change
}

// NewNetwork returns a fully connected network.
func NewNetwork() *Network {
	return &Network{
		sides:     make(map[string]int),
		listeners: make(map[string]*listener),
		conns:     make(map[*conn]int),
		refused:   make(map[[2]string]bool),
		cut:       make(map[[2]string]bool),
		exits:     make(map[string]time.Time),
		changed:   make(chan struct{}),
	}
}

// host returns the host of an address.
func host(address string) string {
	name, _, _ := strings.CutLast(address, ":")
	return name
}

// Partition splits the hosts into groups that cannot reach each other, replacing any previous
// partition. Hosts that are not listed form one additional group.
func (n *Network) Partition(sides ...[]string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.sides)
	for i, hosts := range sides {
		for _, h := range hosts {
			n.sides[h] = i + 1
		}
	}
	n.change()
}

// Isolate disconnects a host from all others. Any existing partition remains in effect.
func (n *Network) Isolate(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	side := 1
	for _, s := range n.sides {
		side = max(side, s+1)
	}
	n.sides[host] = side
	n.change()
}

// Cut blocks traffic from one host to another. The opposite direction is unaffected.
func (n *Network) Cut(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[[2]string{from, to}] = true
}

// Mend undoes Cut and Refuse for traffic in the given direction.
func (n *Network) Mend(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.cut, [2]string{from, to})
	delete(n.refused, [2]string{from, to})
	n.change()
}

// Heal undoes all calls to Partition, Isolate, Cut and Refuse.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.sides)
	clear(n.refused)
	clear(n.cut)
	n.change()
}

func (n *Network) change() {
	close(n.changed)
	n.changed = make(chan struct{})
}

// Kill closes all of a host's listeners and connections, as if its process had been killed.
func (n *Network) Kill(name string) {
	n.kill(name, func(p *pipe) { p.closeWriter(syscall.ECONNRESET) })
}

// PowerOff is like [Network.Kill], but does not notify the other hosts. They discover that a
// connection is dead when they next use it, or after 15 s. The caller should also isolate the host for
// the duration of the simulated outage.
func (n *Network) PowerOff(name string) { n.kill(name, (*pipe).vanish) }

// connsOf returns the connections of a host, oldest first.
func (n *Network) connsOf(name string) (conns []*conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if host(c.local) == name || host(c.remote) == name {
			conns = append(conns, c)
		}
	}
	slices.SortFunc(conns, func(a, b *conn) int { return n.conns[a] - n.conns[b] })
	return conns
}

func (n *Network) kill(name string, closeWriter func(*pipe)) {
	dead := n.connsOf(name)
	n.mu.Lock()
	var listeners []*listener
	for address, l := range n.listeners {
		if host(address) == name {
			listeners = append(listeners, l)
			delete(n.listeners, address)
		}
	}
	n.mu.Unlock()
	for _, l := range listeners {
		_ = l.Close() // it never fails
	}
	var read []*pipe // the pipes from which the host reads
	for _, c := range dead {
		for _, p := range []*pipe{c.in, c.out} {
			if host(p.from) == name {
				closeWriter(p)
			} else {
				read = append(read, p)
			}
		}
	}
	// Close the host's incoming pipes last. Otherwise, one of the host's goroutines might see a read fail and close
	// its connection normally. The data that it had written would then be delivered instead of lost.
	for _, p := range read {
		p.closeReader()
	}
}

// KillSlowly is like [Network.Kill], but simulates a process that is slow to exit. For the duration d,
// new connections are accepted and then immediately reset.
func (n *Network) KillSlowly(name string, d time.Duration) {
	n.mu.Lock()
	n.exits[name] = time.Now().Add(d)
	n.mu.Unlock()
	n.Kill(name)
}

// Reset resets all of a host's connections but leaves its listeners open.
func (n *Network) Reset(name string) {
	for _, c := range n.connsOf(name) {
		c.reset()
	}
}

// Refuse simulates a firewall between two hosts. It resets their existing connections and refuses new
// ones in both directions.
func (n *Network) Refuse(a, b string) {
	n.mu.Lock()
	n.refused[[2]string{a, b}], n.refused[[2]string{b, a}] = true, true
	n.mu.Unlock()
	for _, c := range n.connsOf(a) {
		if host(c.local) == b || host(c.remote) == b {
			c.reset()
		}
	}
}

// Listen listens on an address of the form "host:port".
func (n *Network) Listen(address string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[address] != nil {
		return nil, &net.OpError{Op: "listen", Net: "mem", Addr: addr(address), Err: syscall.EADDRINUSE}
	}
	l := &listener{network: n, address: address, incoming: make(chan *conn, 16), closed: make(chan struct{})}
	n.listeners[address] = l
	return l, nil
}

// Dial connects from one address to another.
func (n *Network) Dial(ctx context.Context, from, to string) (net.Conn, error) {
	c, err := n.dial(ctx, from, to)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "mem", Source: addr(from), Addr: addr(to), Err: err}
	}
	return c, nil
}

func (n *Network) dial(ctx context.Context, from, to string) (net.Conn, error) {
	if d := n.latency(from, to) + n.latency(to, from); d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	for {
		n.mu.Lock()
		l, reached, changed := n.listeners[to], n.reaches(from, to) && n.reaches(to, from), n.changed
		if n.refused[[2]string{host(from), host(to)}] {
			l = nil
		}
		exits := l == nil && time.Now().Before(n.exits[host(to)])
		n.mu.Unlock()
		switch {
		case !reached:
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		case exits:
			return nil, syscall.ECONNRESET
		case l == nil:
			return nil, syscall.ECONNREFUSED
		}
		near, far := n.pair(from, to)
		select {
		case l.incoming <- far:
			return near, nil
		case <-l.closed:
			_ = near.Close()
			return nil, syscall.ECONNREFUSED
		case <-ctx.Done():
			_ = near.Close()
			return nil, ctx.Err()
		}
	}
}

// pair returns both ends of a new connection.
func (n *Network) pair(from, to string) (near, far *conn) {
	there, back := &pipe{network: n, from: from, to: to}, &pipe{network: n, from: to, to: from}
	near = &conn{network: n, local: from, remote: to, in: back, out: there}
	far = &conn{network: n, local: to, remote: from, in: there, out: back}
	near.dialler, far.dialler = near, near
	n.mu.Lock()
	n.dialled++
	n.conns[near] = n.dialled
	n.mu.Unlock()
	return near, far
}

// reaches reports whether data can flow from one address to another. The caller must hold mu.
func (n *Network) reaches(from, to string) bool {
	return n.sides[host(from)] == n.sides[host(to)] && !n.cut[[2]string{host(from), host(to)}]
}

func (n *Network) latency(from, to string) time.Duration {
	if n.Latency == nil {
		return 0
	}
	return n.Latency(host(from), host(to))
}

// link reports whether data can flow between two addresses, and returns a channel that is closed when
// that may change.
func (n *Network) link(from, to string) (up bool, changed <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.reaches(from, to), n.changed
}

// Stream returns a Raft stream layer that uses address both for listening and as the source of
// outgoing connections.
func (n *Network) Stream(address string) (raft.StreamLayer, error) {
	l, err := n.Listen(address)
	if err != nil {
		return nil, err
	}
	return stream{l, n}, nil
}

type stream struct {
	net.Listener
	network *Network
}

// Dial implements [raft.StreamLayer].
func (s stream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.network.Dial(ctx, s.Addr().String(), string(to))
}

type listener struct {
	network  *Network
	address  string
	incoming chan *conn
	once     sync.Once
	closed   chan struct{}
}

// Accept implements [net.Listener].
func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.closed:
		return nil, fmt.Errorf("accept: %w", net.ErrClosed)
	default:
	}
	select {
	case c := <-l.incoming:
		return c, nil
	case <-l.closed:
		return nil, fmt.Errorf("accept: %w", net.ErrClosed)
	}
}

// Close implements [net.Listener]. It resets any connections that are still waiting to be accepted.
func (l *listener) Close() error {
	l.once.Do(func() {
		close(l.closed)
		l.network.mu.Lock()
		if l.network.listeners[l.address] == l {
			delete(l.network.listeners, l.address)
		}
		l.network.mu.Unlock()
		for {
			select {
			case c := <-l.incoming:
				_ = c.Close()
			default:
				return
			}
		}
	})
	return nil
}

// Addr implements [net.Listener].
func (l *listener) Addr() net.Addr { return addr(l.address) }

type addr string

// Network implements [net.Addr].
func (addr) Network() string { return "mem" }

// String implements [net.Addr].
func (a addr) String() string { return string(a) }
