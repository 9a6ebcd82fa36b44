package rig

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"coordd.dev/internal/testenv/ports"
	"coordd.dev/test/daemons"
)

// A proxyBackend does without network namespaces. All nodes listen on loopback and advertise the
// addresses of proxies in this process, which delay or break the connections. To apply the rule of
// the right link, a proxy finds the host of the caller by the process that has the other end of the
// connection. Where the system does not tell, it applies the rule that was set last between the
// node and any other host.
type proxyBackend struct {
	seed    uint64
	stop    chan struct{} // closed by close
	running sync.WaitGroup

	mu         sync.Mutex
	hosts      []*Host
	portBlocks []*ports.Block
	listeners  []net.Listener
	links      map[[2]int]*proxyLink // by the numbers of both hosts
}

// unknownHost is the number of a caller whose host is not known.
const unknownHost = 0

func newProxyBackend(seed uint64) *proxyBackend {
	return &proxyBackend{seed: seed, stop: make(chan struct{}), links: map[[2]int]*proxyLink{}}
}

func (p *proxyBackend) addHost(h *Host) error {
	block, err := ports.Reserve(7)
	if err != nil {
		return err
	}
	at := block.Addresses()
	h.config = daemons.NodeConfig{
		Client: at[0], Peer: at[1], Admin: at[2],
		AdvertiseClient: at[3], AdvertisePeer: at[4],
	}
	h.listenRedis, h.dialRedis = at[5], at[6]
	p.mu.Lock()
	p.portBlocks = append(p.portBlocks, block)
	p.hosts = append(p.hosts, h)
	p.mu.Unlock()
	err = errors.Join(p.startProxy(h, Clients, at[3], at[0]), p.startProxy(h, Peers, at[4], at[1]), p.startProxy(h, Clients, at[6], at[5]))
	if err != nil {
		return err
	}
	h.thread, err = newThread(false)
	return err
}

// startProxy starts a proxy that forwards the connections to one address of a host to target.
func (p *proxyBackend) startProxy(h *Host, class Class, address, target string) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("start proxy: %w", err)
	}
	p.mu.Lock()
	p.listeners = append(p.listeners, listener)
	p.mu.Unlock()
	p.running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			p.running.Go(func() { p.forwardConn(conn.(*net.TCPConn), h, class, target) })
		}
	})
	return nil
}

// forwardConn forwards one connection to a host until it ends.
func (p *proxyBackend) forwardConn(conn *net.TCPConn, h *Host, class Class, address string) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	p.running.Go(func() {
		select {
		case <-p.stop:
			cancel()
		case <-ctx.Done():
		}
	})
	from := p.hostOf(conn)
	outbound, inbound := p.link(from, h.number), p.link(h.number, from)
	target, err := dialTarget(ctx, class, address, outbound, inbound)
	if err != nil {
		resetConn(conn)
		return
	}
	// Resetting both connections also wakes the goroutines that write to them.
	defer context.AfterFunc(ctx, func() { resetConn(conn); resetConn(target) })()
	forward := func(l *proxyLink, from, to *net.TCPConn) {
		if l.forward(ctx, class, from, to) != nil {
			cancel()
		}
	}
	var copying sync.WaitGroup
	copying.Go(func() { forward(outbound, conn, target) })
	forward(inbound, target, conn)
	copying.Wait()
	if ctx.Err() != nil { // the function of AfterFunc may not have run yet
		resetConn(conn)
		resetConn(target)
		return
	}
	_, _ = conn.Close(), target.Close()
}

// resetConn closes a connection so that the other end gets a reset.
func resetConn(conn *net.TCPConn) { _, _ = conn.SetLinger(0), conn.Close() }

// dialTarget connects to a node as soon as the rules of both directions allow a new connection.
func dialTarget(ctx context.Context, class Class, address string, links ...*proxyLink) (*net.TCPConn, error) {
	for _, l := range links {
		if err := l.wait(ctx, class, &chunk{readAt: time.Now()}); err != nil {
			return nil, err
		}
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return conn.(*net.TCPConn), nil
}

// hostOf returns the number of the host that opened a connection. If no process of a host did, it
// was this process or one outside the network, which count as harnessHost.
func (p *proxyBackend) hostOf(conn *net.TCPConn) int {
	socket, err := peerSocket(conn)
	if err != nil {
		return unknownHost
	}
	p.mu.Lock()
	hosts := p.hosts
	p.mu.Unlock()
	for _, h := range hosts {
		if h.ownsSocket(socket) {
			return h.number
		}
	}
	return harnessHost
}

func (p *proxyBackend) link(from, to int) *proxyLink {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := [2]int{from, to}
	if p.links[key] == nil {
		p.links[key] = newProxyLink(rand.New(rand.NewPCG(p.seed, uint64(from)<<8|uint64(to))))
	}
	return p.links[key]
}

func (*proxyBackend) unsupported(r Rule) []string {
	var names []string
	for name, has := range map[string]bool{
		"partial loss":            r.Loss > 0 && r.Loss < 1,
		"reordering":              r.Reorder > 0,
		"duplicates":              r.Duplicate > 0,
		"rules for one port only": r.Only == Admin || r.Only == Other,
	} {
		if has {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (p *proxyBackend) setRule(r Rule, from, to *Host) {
	p.link(from.number, to.number).setRule(r)
	p.link(unknownHost, to.number).setRule(r)
	p.link(from.number, unknownHost).setRule(r)
}

func (p *proxyBackend) counts(from, to *Host) Counts { return p.link(from.number, to.number).total() }

func (p *proxyBackend) close() error {
	close(p.stop)
	var errs []error
	for _, listener := range p.listeners {
		errs = append(errs, listener.Close())
	}
	p.running.Wait()
	for _, block := range p.portBlocks {
		errs = append(errs, block.Close())
	}
	return errors.Join(errs...)
}

// A proxyLink has the state of one direction between two hosts behind proxies. The bytes of a TCP
// connection cannot be lost or reordered. Data that a rule would drop therefore waits until the
// rule ends, as if TCP sent it again and again.
type proxyLink struct {
	mu      sync.Mutex
	rules   [numClasses]Rule
	setAt   [numClasses]time.Time
	changed chan struct{} // closed when a rule changes, and then replaced
	random  *rand.Rand
	counts  Counts
}

func newProxyLink(random *rand.Rand) *proxyLink {
	return &proxyLink{changed: make(chan struct{}), random: random}
}

func (l *proxyLink) total() Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts
}

func (l *proxyLink) setRule(r Rule) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for class := Peers; class < numClasses; class++ {
		if r.Only == Everything || r.Only == class {
			l.rules[class], l.setAt[class] = r, time.Now()
		}
	}
	close(l.changed)
	l.changed = make(chan struct{})
}

// A chunk is the data of one read from a connection, or its end.
type chunk struct {
	data         []byte
	err          error // io.EOF at the end of the data, or the error that broke the connection
	readAt       time.Time
	previousSent time.Time // when the previous chunk was forwarded
	jitterShare  float64   // random share of the rule's jitter, from 0 to 1
}

// delay applies the link's current fault rule to a chunk of data. It returns how much longer to delay
// the chunk and whether to reset the connection. The returned channel is closed when the rule changes.
func (l *proxyLink) delay(class Class, c *chunk) (wait time.Duration, reset bool, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.rules[class]
	due := c.readAt.Add(r.Delay + time.Duration(c.jitterShare*float64(r.Jitter)))
	wait = time.Until(due)
	if r.Rate > 0 {
		wait = max(wait, time.Until(c.previousSent.Add(time.Duration(len(c.data))*time.Second/time.Duration(r.Rate))))
	}
	if r.Hold > 0 {
		wait = max(wait, time.Until(l.setAt[class].Add(r.Hold)))
	}
	if r.Loss > 0 {
		wait = time.Hour
	}
	return wait, r.Reset, l.changed
}

// maxQueuedChunks limits the chunks that wait in each direction of a connection. The proxy then
// stops reading.
const maxQueuedChunks = 256

// errReset says that a rule resets the connection.
var errReset = errors.New("reset")

// wait blocks until a chunk may be forwarded. It returns errReset, or the error of ctx.
func (l *proxyLink) wait(ctx context.Context, class Class, c *chunk) error {
	waited := false
	for {
		wait, reset, changed := l.delay(class, c)
		if reset {
			return errReset
		}
		if wait <= 0 {
			l.count(c, waited)
			return nil
		}
		waited = true
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-changed:
		case <-ctx.Done():
		}
		timer.Stop()
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

func (l *proxyLink) count(c *chunk, delayed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts.Packets++
	l.counts.Bytes += int64(len(c.data))
	if delayed {
		l.counts.Delayed++
	}
}

func (l *proxyLink) randomJitter() float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.random.Float64()
}

// forward copies the data of one connection to another. At the end of the data it closes the other
// connection for writing. If it returns an error, the caller must reset both.
func (l *proxyLink) forward(ctx context.Context, class Class, from, to *net.TCPConn) error {
	chunks := make(chan *chunk, maxQueuedChunks)
	ctx, cancel := context.WithCancel(ctx)
	var reading sync.WaitGroup
	reading.Go(func() { l.readChunks(ctx, from, chunks) })
	defer reading.Wait()
	defer func() { _ = from.SetReadDeadline(time.Now()) }() // ends readChunks
	defer cancel()

	previousSent := time.Now()
	for {
		_, reset, changed := l.delay(class, &chunk{})
		if reset {
			return errReset
		}
		select {
		case c := <-chunks:
			c.previousSent = previousSent
			if err := l.wait(ctx, class, c); err != nil {
				return err
			}
			previousSent = time.Now()
			if errors.Is(c.err, io.EOF) {
				return to.CloseWrite()
			}
			if c.err != nil {
				return c.err
			}
			if _, err := to.Write(c.data); err != nil {
				return err
			}
		case <-changed: // the new rule may reset the connection
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// readChunks sends the data that it reads to chunks, and at last the end.
func (l *proxyLink) readChunks(ctx context.Context, from *net.TCPConn, chunks chan<- *chunk) {
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		c := &chunk{data: append([]byte(nil), buf[:n]...), readAt: time.Now(), jitterShare: l.randomJitter()}
		if n == 0 {
			c.err = err
		}
		select {
		case chunks <- c:
		case <-ctx.Done():
			return
		}
		if c.err != nil {
			return
		}
	}
}
