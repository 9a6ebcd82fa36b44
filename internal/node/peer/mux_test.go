package peer

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"coordd.dev/internal/testenv"
)

// A node is a Mux with its log.
type node struct {
	*Mux
	logs testenv.Log
}

func startNode(t *testing.T, n *network, at, cluster string, change func(*MuxConfig)) *node {
	t.Helper()
	id := openIdentity(t, t.TempDir())
	if cluster != "" {
		if err := id.Adopt(cluster); err != nil {
			t.Fatal(err)
		}
	}
	p := &node{}
	cfg := MuxConfig{
		Listener: n.listen(t, at), Dial: n.dial, Identity: id, Address: at,
		SelfInfo: func() NodeInfo { return NodeInfo{Name: "name", ClientAddress: "client-" + at, LeaderID: "leader"} },
		Logger:   slog.New(slog.NewTextHandler(&p.logs, nil)),
	}
	if change != nil {
		change(&cfg)
	}
	p.Mux = NewMux(cfg)
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		closeIdentity(t, id)
	})
	return p
}

func (p *node) id() string { return p.cfg.Identity.NodeID() }

// A host that does not speak the protocol is cut off within the time for a handshake, and gets no
// answer if it does not send the magic string. Members can still connect.
func TestMuxSurvivesGarbage(t *testing.T) {
	tests := map[string]struct {
		send   string
		answer bool
		within time.Duration
	}{
		"http":            {"GET / HTTP/1.1\r\n", false, 0},
		"zeros":           {strings.Repeat("\x00", 6), false, 0},
		"silence":         {"", false, handshakeTimeout},
		"part of magic":   {"coo", false, handshakeTimeout},
		"no strings":      {"coordd\x01\x01", false, handshakeTimeout},
		"cut in a string": {"coordd\x01\x01\xffabc", false, handshakeTimeout},
		"other version":   {"coordd\x63\x01", true, 0},
		"no floor":        {"coordd\x01\x02\x00\x00\x00\x00\x00", false, handshakeTimeout},
		"empty strings":   {"coordd\x01\x02\x00\x00\x00\x00" + strings.Repeat("\x00", 8), true, 0},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				a := startNode(t, n, "a:1", "c1", nil)
				b := startNode(t, n, "b:1", "c1", nil)
				conn, err := n.dial(t.Context(), "b:1")
				if err != nil {
					t.Fatal(err)
				}
				began := time.Now()
				go func() { _, _ = io.WriteString(conn, tt.send) }() // fails if the node hangs up first
				got, err := io.ReadAll(conn)
				if err != nil || (len(got) > 0) != tt.answer {
					t.Errorf("the answer is %q, %v", got, err)
				}
				if took := time.Since(began); took > tt.within {
					t.Errorf("hung up after %v, want %v", took, tt.within)
				}
				if _, err := a.NodeInfo(t.Context(), "b:1", ""); err != nil {
					t.Errorf("a member cannot connect afterwards: %v", err)
				}
				if b.logs.String() != "" && name != "other version" {
					t.Errorf("logged: %s", b.logs.String())
				}
			})
		})
	}
}

// Silent connections take at most half of the places, and only for the time of a handshake.
func TestMuxMaxConns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a := startNode(t, n, "a:1", "c1", nil)
		b := startNode(t, n, "b:1", "c1", func(c *MuxConfig) { c.MaxConns = 8 })
		for range 20 {
			if _, err := n.dial(t.Context(), "b:1"); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		b.mu.Lock()
		if b.pending != 4 || len(b.conns) != 4 {
			t.Errorf("%d pending of %d, want 4 of 4", b.pending, len(b.conns))
		}
		b.mu.Unlock()
		if _, err := a.NodeInfo(t.Context(), "b:1", ""); err == nil {
			t.Error("a connection above the limit was accepted")
		}
		time.Sleep(handshakeTimeout)
		synctest.Wait()
		if _, err := a.NodeInfo(t.Context(), "b:1", ""); err != nil {
			t.Errorf("after the handshakes ran out: %v", err)
		}
	})
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A network connects nodes in memory, because synctest bubbles cannot wait for real connections.
type network struct {
	lag  func() time.Duration        // delay before a connection is made; nil for none
	pipe func() (near, far net.Conn) // default net.Pipe

	mu        sync.Mutex
	listeners map[string]*memListener
}

func newNetwork() *network { return &network{pipe: net.Pipe, listeners: map[string]*memListener{}} }

func (n *network) listen(t *testing.T, at string) net.Listener {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[at] != nil {
		t.Fatalf("address %s is in use", at)
	}
	l := &memListener{network: n, at: at, conns: make(chan net.Conn), done: make(chan struct{})}
	n.listeners[at] = l
	return l
}

func (n *network) dial(ctx context.Context, at string) (net.Conn, error) {
	if n.lag != nil {
		time.Sleep(n.lag())
	}
	n.mu.Lock()
	l := n.listeners[at]
	n.mu.Unlock()
	if l == nil {
		return nil, errors.New("connection refused")
	}
	near, far := n.pipe()
	select {
	case l.conns <- far:
		return near, nil
	case <-l.done:
		return nil, errors.New("connection refused")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type memListener struct {
	network *network
	at      string
	conns   chan net.Conn
	done    chan struct{}
	once    sync.Once
}

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *memListener) Close() error {
	l.once.Do(func() {
		l.network.mu.Lock()
		delete(l.network.listeners, l.at)
		l.network.mu.Unlock()
		close(l.done)
	})
	return nil
}

func (l *memListener) Addr() net.Addr { return netAddr(l.at) }
