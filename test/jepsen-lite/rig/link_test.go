package rig

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
)

// twoHosts returns a network with the hosts a and b in namespaces, or skips the test.
func twoHosts(t testing.TB) (n *Network, a, b *Host) {
	t.Helper()
	n = newNetwork(t, Config{Seed: 1})
	if why := n.NamespaceError(); why != nil {
		t.Skip("namespaces are not available: ", why)
	}
	return n, addHost(t, n, "a"), addHost(t, n, "b")
}

func newNetwork(t testing.TB, c Config) *Network {
	t.Helper()
	testenv.System(t)
	n := New(c)
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

func addHost(t testing.TB, n *Network, name string) *Host {
	t.Helper()
	h, err := n.Host(name)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// A udpStream sends numbered UDP packets from one host to another.
type udpStream struct {
	t      testing.TB
	client net.Conn
	server net.PacketConn
	sent   uint32
}

func newUDPStream(t testing.TB, a, b *Host) *udpStream {
	t.Helper()
	p := &udpStream{t: t}
	var err error
	if nsErr := b.thread.inNamespace(func() { p.server, err = net.ListenPacket("udp4", b.config.Client) }); nsErr != nil || err != nil {
		t.Fatal(nsErr, err)
	}
	t.Cleanup(func() { _ = p.server.Close() })
	_ = p.server.(*net.UDPConn).SetReadBuffer(1 << 20) // the server does not read while the client sends
	if p.client, err = a.Dial(t.Context(), "udp", b.config.Client); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.client.Close() })
	return p
}

// send sends n packets. It continues the numbers of the last call.
func (p *udpStream) send(n int) {
	p.t.Helper()
	for range n {
		if _, err := p.client.Write(binary.BigEndian.AppendUint32(make([]byte, 0, 4), p.sent)); err != nil {
			p.t.Fatal(err)
		}
		p.sent++
	}
}

// awaitForwarded waits until the switch has processed all packets that were sent.
func (p *udpStream) awaitForwarded(n *Network) {
	p.t.Helper()
	testenv.Eventually(p.t, func() error {
		if c := countsOf(p.t, n, "a", "b"); c.Packets < int64(p.sent) {
			return fmt.Errorf("the switch processed %+v, want %d packets", c, p.sent)
		}
		return nil
	})
}

// receive waits for n packets and returns their numbers.
func (p *udpStream) receive(n int) (numbers []uint32) {
	p.t.Helper()
	if err := p.server.SetReadDeadline(time.Now().Add(testenv.Patience)); err != nil {
		p.t.Fatal(err)
	}
	for range n {
		var b [4]byte
		if _, _, err := p.server.ReadFrom(b[:]); err != nil {
			p.t.Fatalf("%v after packets %v", err, numbers)
		}
		numbers = append(numbers, binary.BigEndian.Uint32(b[:]))
	}
	return numbers
}

func setRule(t testing.TB, n *Network, r Rule, links ...Link) {
	t.Helper()
	if err := n.Set(r, links...); err != nil {
		t.Fatal(err)
	}
}

func countsOf(t testing.TB, n *Network, from, to string) Counts {
	t.Helper()
	c, err := n.Counts(Link{from, to})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestPartition(t *testing.T) {
	n, a, b := twoHosts(t)
	there, back := newUDPStream(t, a, b), newUDPStream(t, b, a)
	setRule(t, n, Rule{Loss: 1}, Link{"a", "b"})
	there.send(3)
	back.send(1)
	back.receive(1) // the other direction still works
	there.awaitForwarded(n)
	n.Heal()
	there.send(1)
	if got := there.receive(1); got[0] != 3 {
		t.Errorf("packet %d arrived, but the link was cut until packet 3", got[0])
	}
	if c := countsOf(t, n, "a", "b"); c.Dropped != 3 || c.Packets != 4 {
		t.Errorf("the link counted %+v, want 3 of 4 packets dropped", c)
	}
}

func TestLoss(t *testing.T) {
	n, a, b := twoHosts(t)
	p := newUDPStream(t, a, b)
	setRule(t, n, Rule{Loss: 0.3}, Link{"a", "b"})
	p.send(200)
	p.awaitForwarded(n)
	lost := countsOf(t, n, "a", "b").Dropped
	if got := p.receive(200 - int(lost)); lost < 30 || lost > 90 || !slices.IsSorted(got) {
		t.Errorf("%d of 200 packets were lost, want about 60; the others arrived as %v", lost, got)
	}
}

func TestDelay(t *testing.T) {
	const delay = 50 * time.Millisecond
	n, a, b := twoHosts(t)
	p := newUDPStream(t, a, b)
	setRule(t, n, Rule{Delay: delay}, Link{"a", "b"})
	began := time.Now()
	p.send(10)
	if got := p.receive(10); !slices.IsSorted(got) {
		t.Errorf("delayed packets arrived in the order %v", got)
	}
	if took := time.Since(began); took < delay {
		t.Errorf("the packets took %v, want at least %v", took, delay)
	}
}

func TestReordering(t *testing.T) {
	for name, rule := range map[string]Rule{
		"jitter":  {Jitter: 50 * time.Millisecond},
		"reorder": {Reorder: 0.2},
	} {
		t.Run(name, func(t *testing.T) {
			n, a, b := twoHosts(t)
			p := newUDPStream(t, a, b)
			setRule(t, n, rule, Link{"a", "b"})
			p.send(50)
			got := p.receive(50)
			if slices.IsSorted(got) {
				t.Error("no packet overtook another")
			}
			slices.Sort(got)
			if len(slices.Compact(got)) != 50 {
				t.Errorf("want each packet once, got %v", got)
			}
		})
	}
}

func TestDuplicates(t *testing.T) {
	n, a, b := twoHosts(t)
	p := newUDPStream(t, a, b)
	setRule(t, n, Rule{Duplicate: 1}, Link{"a", "b"})
	p.send(2)
	if got := p.receive(4); !slices.Equal(got, []uint32{0, 0, 1, 1}) {
		t.Errorf("duplicated packets arrived as %v", got)
	}
}

func TestHold(t *testing.T) {
	n, a, b := twoHosts(t)
	p := newUDPStream(t, a, b)
	setRule(t, n, Rule{Hold: time.Hour}, Link{"a", "b"})
	p.send(20)
	p.awaitForwarded(n)
	n.Heal()
	if got := p.receive(20); !slices.IsSorted(got) {
		t.Errorf("held packets arrived in the order %v", got)
	}
	setRule(t, n, Rule{Hold: 30 * time.Millisecond}, Link{"a", "b"})
	p.send(1)
	p.receive(1) // arrives after 30 ms, although the rule is still in force
}

func TestRate(t *testing.T) {
	const size, rate = 200 << 10, 1 << 20
	n, a, b := twoHosts(t)
	setRule(t, n, Rule{Rate: rate}, Link{"a", "b"})
	client, server := tcpPair(t, a, b)
	began := time.Now()
	go func() { _, _ = client.Write(make([]byte, size)) }()
	if _, err := io.ReadFull(server, make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	if took, want := time.Since(began), time.Second*size/rate; took < want*9/10 {
		t.Errorf("%d bytes took %v at %d bytes a second, want %v", size, took, rate, want)
	}
}

func TestTrafficClass(t *testing.T) {
	n, a, b := twoHosts(t)
	p := newUDPStream(t, a, b) // sends to the client port
	setRule(t, n, Rule{Loss: 1, Only: Peers}, Link{"a", "b"})
	p.send(1)
	p.receive(1)
	setRule(t, n, Rule{Loss: 1, Only: Clients}, Link{"a", "b"})
	p.send(1)
	p.awaitForwarded(n)
	n.Heal()
	p.send(1)
	if got := p.receive(1); got[0] != 2 {
		t.Errorf("packet %d arrived first, want 2", got[0])
	}
}

// tcpPair returns both ends of a TCP connection between two hosts, or over loopback if the hosts
// are nil.
func tcpPair(b testing.TB, from, to *Host) (client, server net.Conn) {
	b.Helper()
	at := "127.0.0.1:0"
	listen := func() (net.Listener, error) { return net.Listen("tcp", at) }
	if to != nil {
		at = to.config.Client
	}
	var l net.Listener
	var err error
	if to == nil {
		l, err = listen()
	} else if nsErr := to.thread.inNamespace(func() { l, err = listen() }); nsErr != nil {
		b.Fatal(nsErr)
	}
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	if from == nil {
		client, err = net.Dial("tcp", l.Addr().String())
	} else {
		client, err = from.Dial(b.Context(), "tcp", at)
	}
	if err != nil {
		b.Fatal(err)
	}
	if server, err = l.Accept(); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server
}

func BenchmarkSwitch(b *testing.B) {
	b.Run("loopback", func(b *testing.B) { benchmarkConn(b, nil, nil) })
	n, from, to := twoHosts(b)
	b.Run("healthy", func(b *testing.B) { benchmarkConn(b, from, to) })
	setRule(b, n, Rule{Delay: time.Millisecond}, Between([]string{"a"}, []string{"b"})...)
	b.Run("delayed", func(b *testing.B) { benchmarkConn(b, from, to) })
}

func benchmarkConn(b *testing.B, from, to *Host) {
	// A request and a response of 100 bytes each.
	b.Run("call", func(b *testing.B) {
		client, server := tcpPair(b, from, to)
		go func() { _, _ = io.Copy(server, server) }()
		buf := make([]byte, 100)
		for b.Loop() {
			if _, err := client.Write(buf); err != nil {
				b.Fatal(err)
			}
			if _, err := io.ReadFull(client, buf); err != nil {
				b.Fatal(err)
			}
		}
	})
	// 1 MiB in one direction.
	b.Run("stream", func(b *testing.B) {
		client, server := tcpPair(b, from, to)
		read := make(chan int64)
		go func() {
			n, _ := io.Copy(struct{ io.Writer }{io.Discard}, server)
			read <- n
		}()
		buf := make([]byte, 1<<20)
		b.SetBytes(int64(len(buf)))
		var sent int64
		for b.Loop() {
			if _, err := client.Write(buf); err != nil {
				b.Fatal(err)
			}
			sent += int64(len(buf))
		}
		_ = client.Close()
		if n := <-read; n != sent {
			b.Fatalf("%d bytes arrived, but %d were sent", n, sent)
		}
	})
}
