package peer

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// A transferRecorder is one node's view of a leader that never changes. It reports the first successful transfer.
type transferRecorder struct {
	state       raftstore.State
	rejects     atomic.Int32 // number of transfers that fail first
	transferred chan string
}

func (r *transferRecorder) State() (raftstore.State, <-chan struct{}) { return r.state, nil }

func (r *transferRecorder) Transfer(_ context.Context, id string) error {
	if r.rejects.Add(-1) >= 0 {
		return raftstore.ErrBehind
	}
	select {
	case r.transferred <- id:
	default:
	}
	return nil
}

// A blockedCase is a fault in a cluster that node a leads. Each letter in a string is a node.
type blockedCase struct {
	nodes     string
	nonVoters string
	blocked   string        // nodes whose connections to a are dropped
	refuse    bool          // they are refused instead
	down      string        // nodes that neither make nor accept connections
	noEgress  string        // nodes that accept connections, but cannot make any
	noPings   bool          // pings are not sent, or do not arrive
	noDial    string        // nodes that do not dial back
	setup     time.Duration // the time that each connection takes
	overload  time.Duration // the time that a takes for a handshake
	rejects   int32

	transfers bool
}

// dial opens a connection while the fault lasts.
func (c blockedCase) dial(ctx context.Context, network *hrafttest.Network, from, to string) (net.Conn, error) {
	switch blocked := to == "a:1" && strings.Contains(c.blocked, from[:1]); {
	case blocked && c.refuse:
		return nil, syscall.ECONNREFUSED
	case blocked, strings.Contains(c.noEgress, from[:1]), strings.ContainsAny(c.down, from[:1]+to[:1]):
		<-ctx.Done()
	}
	if !sleep.For(ctx, c.setup) {
		return nil, ctx.Err()
	}
	return network.Dial(ctx, from, to)
}

// A blockedCluster runs a blockedCase.
type blockedCluster struct {
	faulty      atomic.Bool
	handshakes  atomic.Int32
	transferred chan string
}

func startBlockedCluster(t *testing.T, test blockedCase) *blockedCluster {
	t.Helper()
	c := &blockedCluster{transferred: make(chan string, 1)}
	network, cluster := hrafttest.NewNetwork(), NewClusterID()
	var members []raftstore.Member
	var identities []*Identity
	for _, node := range test.nodes {
		id := openIdentity(t, t.TempDir())
		t.Cleanup(func() { closeIdentity(t, id) })
		if err := id.Adopt(cluster); err != nil {
			t.Fatal(err)
		}
		identities = append(identities, id)
		members = append(members, raftstore.Member{ID: id.NodeID(), Address: string(node) + ":1", Voter: !strings.ContainsRune(test.nonVoters, node)})
	}
	for i, self := range members {
		listener, err := network.Listen(self.Address)
		if err != nil {
			t.Fatal(err)
		}
		known := members
		if strings.Contains(test.noDial, self.Address[:1]) {
			known = nil // the node then closes the connection after a dial-back request
		}
		if i == 0 {
			listener = overloadedListener{listener, &c.faulty, test.overload}
		}
		m := NewMux(MuxConfig{
			Listener: listener, Identity: identities[i], Address: self.Address, Members: func() []raftstore.Member { return known },
			SelfInfo: func() NodeInfo { c.handshakes.Add(1); return NodeInfo{} },
			Dial: func(ctx context.Context, to string) (net.Conn, error) {
				if c.faulty.Load() {
					return test.dial(ctx, network, self.Address, to)
				}
				return network.Dial(ctx, self.Address, to)
			},
		})
		engine := &transferRecorder{state: raftstore.State{Leader: i == 0, LeaderID: members[0].ID}, transferred: c.transferred}
		engine.rejects.Store(test.rejects)
		var running sync.WaitGroup
		if i == 0 || !test.noPings {
			running.Go(func() { m.ReplaceBlockedLeaders(t.Context(), engine) })
		}
		t.Cleanup(func() { running.Wait(); _ = m.Close() })
	}
	return c
}

// An overloadedListener accepts connections at once, but delays their first read while the fault lasts.
type overloadedListener struct {
	net.Listener
	faulty *atomic.Bool
	delay  time.Duration
}

func (l overloadedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil || !l.faulty.Load() {
		return conn, err
	}
	return lateConn{conn, time.Now().Add(l.delay)}, nil
}

type lateConn struct {
	net.Conn
	readable time.Time
}

func (c lateConn) Read(b []byte) (int, error) {
	time.Sleep(time.Until(c.readable))
	return c.Conn.Read(b)
}

func TestReplaceBlockedLeaders(t *testing.T) {
	for name, test := range map[string]blockedCase{
		"dropped":              {nodes: "abc", blocked: "bc", transfers: true},
		"refused":              {nodes: "abc", blocked: "bc", refuse: true, transfers: true},
		"first transfer fails": {nodes: "abc", blocked: "bc", rejects: 1, transfers: true},
		"one of five is down":  {nodes: "abcde", blocked: "bcd", down: "e", transfers: true},

		"minority":                 {nodes: "abc", blocked: "b"},
		"minority, no pings":       {nodes: "abc", blocked: "b", noPings: true},
		"one of three is down":     {nodes: "abc", blocked: "b", down: "c"},
		"non-voters":               {nodes: "abcde", nonVoters: "de", blocked: "bde", down: "c"},
		"followers cannot dial":    {nodes: "abc", noEgress: "bc"},
		"isolated":                 {nodes: "abc", down: "a"},
		"no pings":                 {nodes: "abc", noPings: true},
		"no dial-back":             {nodes: "abc", noDial: "bc"},
		"slow network":             {nodes: "abc", setup: 1500 * time.Millisecond},
		"slow DNS":                 {nodes: "abc", setup: 4500 * time.Millisecond},
		"very slow DNS":            {nodes: "abc", setup: 20 * time.Second},
		"slow handshake":           {nodes: "abc", overload: 4 * time.Second},
		"slow handshake, no pings": {nodes: "abc", overload: 4 * time.Second, noPings: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startBlockedCluster(t, test)
				time.Sleep(3*probeInterval + time.Millisecond) // the fault begins just after a ping
				c.faulty.Store(true)
				limit := 2 * time.Minute
				if test.transfers {
					limit = 2500 * time.Millisecond
				}
				time.Sleep(limit)
				if got := len(c.transferred) > 0; got != test.transfers {
					t.Errorf("after %v, transferred is %t", limit, got)
				}
			})
		})
	}
}

func TestPingsNeedNoHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startBlockedCluster(t, blockedCase{nodes: "abc"})
		time.Sleep(time.Minute)
		if n := c.handshakes.Load(); n > 0 || len(c.transferred) > 0 {
			t.Errorf("a healthy cluster made %d handshakes and %d transfers", n, len(c.transferred))
		}
	})
}
