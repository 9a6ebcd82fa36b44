package hosts

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A cluster has three nodes. The others reach the first one, with which all clients begin, through a relay.
type cluster struct {
	*daemons.Cluster
	cut      atomic.Bool // the relay drops all data
	observer *client.Client
}

func startCluster(t *testing.T) *cluster {
	if !*full {
		t.Skip("it needs -full; run make test-hosts")
	}
	t.Parallel()
	c := new(cluster)
	var configs []daemons.NodeConfig
	for _, name := range []string{"n1", "n2", "n3"} {
		at := reserve(t, 3)
		configs = append(configs, daemons.NodeConfig{Name: name, Client: at[0], Peer: at[1], Admin: at[2]})
	}
	configs[0].AdvertisePeer = c.startRelay(t, configs[0].Peer)
	c.Cluster = daemons.NewFromConfigs(daemons.BuildForTest(t, daemons.CoorddPackage), t.TempDir(), configs)
	c.StopAfter(t)
	testenv.Must(t, c.Start(t.Context()))
	var err error
	c.observer, err = client.Dial(t.Context(), c.Target(), client.WithTTL(time.Hour))
	testenv.Must(t, err)
	t.Cleanup(func() { _ = c.observer.Close() }) // a failed test may leave no leader
	return c
}

// startRelay returns an address whose connections lead to target.
func (c *cluster) startRelay(t *testing.T, target string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() {
		testenv.Must(t, listener.Close())
		running.Wait() // the nodes have stopped, and so closed their connections
	})
	running.Go(func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", target)
			if err != nil {
				_ = in.Close() // the node is down
				continue
			}
			running.Go(func() { c.forward(in, out) })
			running.Go(func() { c.forward(out, in) })
		}
	})
	return listener.Addr().String()
}

// forward copies data until the cut, and then keeps the connection silent until the cut ends.
func (c *cluster) forward(from, to net.Conn) {
	defer to.Close()
	for data := make([]byte, 32<<10); ; {
		n, err := from.Read(data)
		if err != nil || c.cut.Load() {
			break
		}
		if _, err := to.Write(data[:n]); err != nil {
			break
		}
	}
	for c.cut.Load() {
		time.Sleep(pollInterval)
	}
}

// whileCutOff calls f while the first node knows no leader, because the others cannot reach it. Clients still can.
func (c *cluster) whileCutOff(t *testing.T, f func()) {
	node := c.Nodes()[0]
	c.cut.Store(true)
	defer c.cut.Store(false)
	testenv.Eventually(t, func() error {
		// A leader needs only the connections that it opens itself, so it is paused until it has a successor.
		if status, err := node.Status(t.Context()); err == nil && status.GetLeading() {
			testenv.Must(t, node.Signal(syscall.SIGSTOP))
			_, err := c.Leader(t.Context())
			testenv.Must(t, errors.Join(err, node.Signal(syscall.SIGCONT)))
		}
		if err := node.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "no leader is known") {
			return errors.Join(errors.New("the node has not noticed the cut"), err)
		}
		return nil
	})
	f()
}

func (c *cluster) killLeader(t *testing.T) (restart func()) {
	leader, err := c.Leader(t.Context())
	testenv.Must(t, err)
	testenv.Must(t, leader.Kill())
	return func() {
		testenv.Must(t, leader.Start())
		testenv.Must(t, leader.AwaitReady(t.Context()))
	}
}

// holders returns who holds an object or waits for it.
func (c *cluster) holders(kind client.Kind, name string) ([]client.Holder, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()
	d, err := c.observer.Describe(ctx, kind, name)
	if errors.Is(err, client.ErrNotFound) {
		return nil, nil // a free lock does not exist
	}
	if err != nil {
		return nil, err
	}
	return slices.Concat(d.Holders, d.Waiters), nil
}

// endpoints returns the addresses of the nodes, or of a new proxy before them, with a host name.
func (c *cluster) endpoints(t *testing.T, dir, proxy string) string {
	var addresses []string
	for _, node := range c.Nodes() {
		addresses = append(addresses, node.Client)
	}
	if proxy != "" {
		addresses = []string{startProxy(t, dir, proxy, c.Nodes()...)}
	}
	return strings.ReplaceAll(strings.Join(addresses, ","), "127.0.0.1", "localhost")
}
