package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// forEachBackend runs a test with two hosts in namespaces, and again with two hosts behind proxies.
func forEachBackend(t *testing.T, f func(t *testing.T, n *Network, a, b *Host)) {
	t.Run("namespaces", func(t *testing.T) {
		n, a, b := twoHosts(t)
		f(t, n, a, b)
	})
	t.Run("proxies", func(t *testing.T) {
		n := newNetwork(t, Config{Seed: 1, Proxies: true})
		f(t, n, addHost(t, n, "a"), addHost(t, n, "b"))
	})
}

// A testConn is a connection from a process on one host to a socket of the test on another host.
type testConn struct {
	process struct {
		io.Writer
		io.Reader
	}
	server net.Conn
}

func connect(t *testing.T, a, b *Host) *testConn {
	t.Helper()
	listener := listen(t, b)
	c := &testConn{}
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), callVariable+"="+cmp.Or(b.config.AdvertiseClient, b.config.Client))
	var errs [2]error
	c.process.Writer, errs[0] = cmd.StdinPipe()
	c.process.Reader, errs[1] = cmd.StdoutPipe()
	if err := errors.Join(errs[:]...); err != nil {
		t.Fatal(err)
	}
	if err := a.Launch(cmd); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	var err error
	if c.server, err = listener.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.server.Close() })
	return c
}

// listen opens a listener on the client port of a host.
func listen(t testing.TB, h *Host) net.Listener {
	t.Helper()
	var l net.Listener
	var err error
	if nsErr := h.thread.inNamespace(func() { l, err = net.Listen("tcp", h.config.Client) }); nsErr != nil || err != nil {
		t.Fatal(nsErr, err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func write(t *testing.T, to io.Writer, text string) {
	t.Helper()
	if _, err := io.WriteString(to, text); err != nil {
		t.Fatal(err)
	}
}

// wantRead reads the given text.
func wantRead(t *testing.T, from io.Reader, want string) {
	t.Helper()
	buf := make([]byte, len(want))
	if _, err := io.ReadFull(from, buf); err != nil || string(buf) != want {
		t.Fatalf("read %q, %v; want %q", buf, err, want)
	}
}

// wantSilence checks that nothing arrives within 50 ms.
func wantSilence(t *testing.T, from net.Conn) {
	t.Helper()
	_ = from.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if n, err := from.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("read %d bytes, %v; want none", n, err)
	}
	_ = from.SetReadDeadline(time.Now().Add(testenv.Patience))
}

func TestPartitionedConnection(t *testing.T) {
	forEachBackend(t, func(t *testing.T, n *Network, a, b *Host) {
		c := connect(t, a, b)
		write(t, c.process, "one")
		wantRead(t, c.server, "one")
		setRule(t, n, Rule{Loss: 1}, Link{"a", "b"})
		write(t, c.process, "two")
		wantSilence(t, c.server)
		n.Heal()
		wantRead(t, c.server, "two") // sent again by TCP, or kept by the proxy
	})
}

func TestDelayedConnection(t *testing.T) {
	const delay = 40 * time.Millisecond
	forEachBackend(t, func(t *testing.T, n *Network, a, b *Host) {
		c := connect(t, a, b)
		for _, rule := range []Rule{{Delay: delay}, {Hold: delay}, {Rate: 250}} {
			began := time.Now() // Hold counts from setRule
			if rule.Rate > 0 {  // a proxy counts from the previous chunk
				write(t, c.process, "!")
				wantRead(t, c.server, "!")
			}
			setRule(t, n, rule, Link{"a", "b"})
			write(t, c.process, "ten bytes!")
			wantRead(t, c.server, "ten bytes!")
			if took := time.Since(began); took < delay*3/4 {
				t.Errorf("%+v: ten bytes took %v, want %v", rule, took, delay)
			}
			write(t, c.server, "answer")
			wantRead(t, c.process, "answer")
		}
	})
}

func TestReset(t *testing.T) {
	forEachBackend(t, func(t *testing.T, n *Network, a, b *Host) {
		c := connect(t, a, b)
		write(t, c.process, "connected")
		wantRead(t, c.server, "connected")
		setRule(t, n, Rule{Reset: true}, Between([]string{"a"}, []string{"b"})...)
		_, _ = io.WriteString(c.process, "one") // fails if the connection is reset already
		_, wrote := io.WriteString(c.server, "two")
		if rest, err := io.ReadAll(c.process); err != nil || len(rest) > 0 {
			t.Errorf("the process read %q, %v; want nothing", rest, err)
		}
		_ = c.server.SetReadDeadline(time.Now().Add(testenv.Patience))
		// The kernel reports the reset once, either to the writer or to the reader.
		if _, err := io.ReadAll(c.server); wrote == nil && err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read returned %v, want a reset", err)
		}
	})
}

// The links of this process stay healthy, whatever rules the hosts have.
func TestHarnessIsNotAffected(t *testing.T) {
	forEachBackend(t, func(t *testing.T, n *Network, a, b *Host) {
		setRule(t, n, Rule{Loss: 1}, Link{"a", "b"}, Link{"b", "a"})
		listener := listen(t, b)
		conn, err := net.DialTimeout("tcp", cmp.Or(b.config.AdvertiseClient, b.config.Client), testenv.Patience)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		server, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		write(t, server, "hello")
		wantRead(t, conn, "hello")
	})
}

func TestUnsupportedRule(t *testing.T) {
	n := newNetwork(t, Config{Proxies: true})
	addHost(t, n, "a")
	addHost(t, n, "b")
	if err := n.Set(Rule{Loss: 0.5, Duplicate: 1}, Link{"a", "b"}); err == nil {
		t.Error("proxies accepted a rule that loses half of the packets and duplicates the others")
	}
}

// The other nodes elect a new leader when the leader is cut off, and the old leader learns about it
// after the partition.
func TestCluster(t *testing.T) {
	binary := daemons.BuildForTest(t, daemons.CoorddPackage)
	forEachBackend(t, func(t *testing.T, n *Network, _, _ *Host) { testCluster(t, n, binary) })
}

func testCluster(t *testing.T, n *Network, binary string) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var configs []daemons.NodeConfig
	for _, name := range []string{"n1", "n2", "n3"} {
		configs = append(configs, addHost(t, n, name).NodeConfig(""))
	}
	c := daemons.NewFromConfigs(binary, t.TempDir(), configs)
	c.StopAfter(t)
	if err := c.Start(ctx); err != nil {
		t.Fatal(err)
	}
	old, err := c.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	others := slices.DeleteFunc(slices.Clone(c.Nodes()), func(n *daemons.Node) bool { return n == old })
	setRule(t, n, Rule{Loss: 1}, LinksOf(old.Name, []string{others[0].Name, others[1].Name})...)
	began := time.Now()
	var term uint64
	for _, node := range others {
		term = max(term, awaitLeader(ctx, t, node, others, 0))
	}
	t.Logf("%s was cut off; the others had a new leader after %v", old.Name, time.Since(began))
	n.Heal()
	began = time.Now()
	awaitLeader(ctx, t, old, c.Nodes(), term) // after a stall of the machine, any node may lead in a later term
	t.Logf("the old leader knew a new one %v after the partition had ended", time.Since(began))
}

// awaitLeader waits until a node knows that one of the given nodes leads, in minTerm or a later term. It
// returns the term.
func awaitLeader(ctx context.Context, t *testing.T, node *daemons.Node, leaders []*daemons.Node, minTerm uint64) (term uint64) {
	t.Helper()
	testenv.Eventually(t, func() error {
		st, err := node.Status(ctx)
		term = st.GetTerm()
		known := slices.ContainsFunc(leaders, func(n *daemons.Node) bool { return n.Client == st.GetLeaderAddress() })
		if err == nil && (!known || term < minTerm) {
			err = fmt.Errorf("%s does not know another leader: %v", node.Name, st)
		}
		return err
	})
	return term
}
