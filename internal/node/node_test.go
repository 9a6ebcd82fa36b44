package node

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
	"coordd.dev/raftstore/hraft/hrafttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A cluster forms, its leader stops, and comes back with the same configuration. /readyz reports
// each step.
func TestThreeNodes(t *testing.T) {
	cfgs, ports := threeConfigs(t)
	nodes := make([]*process, 3)

	closePorts(t, ports[0], ports[1])
	nodes[2] = startNode(t, cfgs[2], ports[2])
	nodes[2].log.Await(t, "waiting for peers")
	if code, body := nodes[2].get(t, "/readyz"); code != http.StatusServiceUnavailable || !strings.Contains(body, "waiting for peers: ") {
		t.Errorf("the first node answers %d: %s", code, body)
	}
	nodes[0], nodes[1] = startNode(t, cfgs[0], openPorts(t, cfgs[0])), startNode(t, cfgs[1], openPorts(t, cfgs[1]))
	for _, n := range nodes {
		n.awaitReady(t)
		n.getReady(t)
	}
	leader := awaitStatus(t, nodes)

	nodes[leader].cancel()
	if err := <-nodes[leader].ended; err != nil {
		t.Errorf("the leader stopped with %v", err)
	}
	close(nodes[leader].ended)
	nodes[leader] = startNode(t, cfgs[leader], openPorts(t, cfgs[leader]))
	nodes[leader].awaitReady(t)
	for _, n := range nodes {
		n.getReady(t)
	}
	// Any node may lead now, also the old leader if the machine is busy. The server's own tests
	// check that a leader hands over when it stops.
	awaitStatus(t, nodes)
}

// Three nodes that start together, run for a minute and stop together, as those of coordd dev do, log no
// warning. In virtual time no stall of the machine gives them a reason to.
func TestHealthyClusterLogsNoWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfgs := []Config{memoryConfig(t, 1), memoryConfig(t, 2), memoryConfig(t, 3)}
		join := []string{cfgs[0].ListenPeer, cfgs[1].ListenPeer, cfgs[2].ListenPeer}
		memory := hrafttest.NewNetwork()
		var nodes []*process
		for _, cfg := range cfgs {
			cfg.Join, cfg.BootstrapExpect, cfg.LogLevel = join, len(cfgs), slog.LevelWarn
			nodes = append(nodes, startInMemory(t, memory, cfg))
		}
		for _, n := range nodes {
			n.awaitReady(t)
		}
		awaitStatus(t, nodes)
		time.Sleep(time.Minute)
		for _, n := range nodes {
			n.cancel()
		}
		for _, n := range nodes {
			n.stop(t)
			if log := n.log.String(); log != "" {
				t.Errorf("node %s warns although nothing is wrong:\n%s", n.cfg.Name, log)
			}
		}
	})
}

// awaitStatus waits until all nodes report the same cluster, and returns the leader.
func awaitStatus(t *testing.T, nodes []*process) (leader int) {
	t.Helper()
	testenv.Eventually(t, func() (err error) {
		leader, err = checkStatus(t, nodes)
		return err
	})
	return leader
}

// checkStatus returns the leader, or an error if the nodes do not report the same cluster.
func checkStatus(t *testing.T, nodes []*process) (int, error) {
	t.Helper()
	leader, first := -1, nodes[0].status(t)
	for i, n := range nodes {
		got := n.status(t)
		if got.GetClusterId() == "" || got.GetClusterId() != first.GetClusterId() || got.GetLeaderId() != first.GetLeaderId() {
			return 0, fmt.Errorf("node %s: cluster %q led by %q, not %q by %q", n.cfg.Name,
				got.GetClusterId(), got.GetLeaderId(), first.GetClusterId(), first.GetLeaderId())
		}
		if !got.GetReady() || got.GetNodeName() != n.cfg.Name || len(got.GetMembers()) != 3 {
			return 0, fmt.Errorf("node %s: %v", n.cfg.Name, got)
		}
		if got.GetLeading() {
			leader = i
		}
	}
	if leader < 0 {
		return 0, errors.New("no node leads")
	}
	return leader, nil
}

// A member that has lost its data is a new node, which says how it can replace the member that it was.
// The cluster works without it.
func TestWipedNode(t *testing.T) {
	cfgs, ports := threeConfigs(t)
	nodes := make([]*process, 3)
	for i := range nodes {
		nodes[i] = startNode(t, cfgs[i], ports[i])
	}
	for _, n := range nodes {
		n.awaitReady(t)
	}
	before := nodes[0].status(t)
	lost := nodes[0].identity.NodeID()
	nodes[0].stop(t)
	if err := os.RemoveAll(cfgs[0].DataDir); err != nil {
		t.Fatal(err)
	}
	nodes[0] = startNode(t, cfgs[0], openPorts(t, cfgs[0]))
	nodes[0].log.Await(t, "not a member yet, so it waits to be added; run: coordctl member replace "+lost+" ")
	if code, body := nodes[0].get(t, "/readyz?verbose"); code != http.StatusServiceUnavailable ||
		!strings.Contains(body, "[+] cluster ok") || !strings.Contains(body, "[-] server: not a member") {
		t.Errorf("the wiped node answers %d: %s", code, body)
	}
	testenv.Eventually(t, func() error {
		now := nodes[1].status(t)
		if now.GetClusterId() != before.GetClusterId() || !now.GetReady() {
			return fmt.Errorf("the status of another node is %v", now)
		}
		return nil
	})
}

// A single node has its data again after a restart. If raft's data are gone, it refuses to start
// until they are put back.
func TestSingleNode(t *testing.T) {
	cfg, ports := localConfig(t, "n1")
	p := startNode(t, cfg, ports)
	p.awaitReady(t)
	before := p.status(t)
	p.stop(t)

	p = startNode(t, cfg, openPorts(t, cfg))
	p.awaitReady(t)
	if now := p.status(t); now.GetClusterId() != before.GetClusterId() || now.GetNodeId() != before.GetNodeId() || now.GetTerm() <= before.GetTerm() {
		t.Errorf("the status after the restart is %v, before it was %v", now, before)
	} else if now.GetProcessId() == "" || now.GetProcessId() == before.GetProcessId() {
		t.Errorf("the process id after the restart is %q, before it was %q", now.GetProcessId(), before.GetProcessId())
	}
	p.stop(t)

	raft, away := filepath.Join(cfg.DataDir, "raft"), filepath.Join(t.TempDir(), "away")
	if err := os.Rename(raft, away); err != nil {
		t.Fatal(err)
	}
	err := Serve(t.Context(), cfg, nil, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "its raft data is missing") {
		t.Errorf("without raft's data: %v", err)
	}
	if _, err := os.Stat(raft); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("mv would put the data into %s instead of its place: %v", raft, err)
	}
	if err := os.Rename(away, raft); err != nil {
		t.Fatal(err)
	}
	p = startNode(t, cfg, openPorts(t, cfg))
	p.awaitReady(t)
	p.stop(t)
}

// A node whose log belongs to another cluster than its identity ends with an error that names both.
func TestWrongClusterID(t *testing.T) {
	cfg, ports := localConfig(t, "n1")
	p := startNode(t, cfg, ports)
	p.awaitReady(t)
	cluster := p.status(t).GetClusterId()
	p.stop(t)
	path := filepath.Join(cfg.DataDir, "node.json")
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	other := strings.Repeat("0", len(cluster))
	if err := os.WriteFile(path, []byte(strings.Replace(string(data), cluster, other, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	err = Serve(t.Context(), cfg, nil, io.Discard)
	if err == nil || !strings.Contains(err.Error(), cluster) || !strings.Contains(err.Error(), other) {
		t.Errorf("ended with %v", err)
	}
}

// waitStopped does not wait forever.
func TestWaitStoppedTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopped := make(chan error, 1)
		if err := waitStopped(stopped, time.Hour); !errors.Is(err, errStopTimeout) {
			t.Errorf("got %v", err)
		}
		stopped <- nil
		if err := waitStopped(stopped, time.Hour); err != nil {
			t.Errorf("got %v", err)
		}
	})
}

func TestDirectoryInUse(t *testing.T) {
	cfg, ports := localConfig(t, "n1")
	p := startNode(t, cfg, ports)
	p.awaitReady(t)
	other, free := localConfig(t, "n2")
	closePorts(t, free)
	other.DataDir = cfg.DataDir
	if err := Serve(t.Context(), other, nil, io.Discard); err == nil || !strings.Contains(err.Error(), "in use by another coordd") {
		t.Errorf("same directory: %v", err)
	}
	other.DataDir, other.ListenPeer = filepath.Join(t.TempDir(), "x"), cfg.ListenPeer
	if err := Serve(t.Context(), other, nil, io.Discard); err == nil || !strings.Contains(err.Error(), "--listen-peer "+cfg.ListenPeer) {
		t.Errorf("same port: %v", err)
	}
}

// Meaningless bytes on any port do no harm.
func TestPortsSurviveGarbage(t *testing.T) {
	cfg, ports := localConfig(t, "n1")
	p := startNode(t, cfg, ports)
	p.awaitReady(t)
	for _, address := range []string{cfg.ListenClient, cfg.ListenPeer, cfg.ListenAdmin} {
		for _, garbage := range []string{"GET / HTTP/1.1\r\n\r\n", strings.Repeat("\x00\xff", 4096), "coordd\x01\x01" + strings.Repeat("\xff", 2048)} {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = io.WriteString(conn, garbage) // fails if the node hangs up first
			_ = conn.(*net.TCPConn).CloseWrite()
			_, _ = io.Copy(io.Discard, conn) // until the node hangs up
			_ = conn.Close()
		}
	}
	p.getReady(t)
	if log := p.log.String(); strings.Contains(log, "ERROR") {
		t.Errorf("log:\n%s", log)
	}
}

// A node that waits for the others to form a cluster can be stopped at once. Until then it closes
// connections of clients.
func TestStopWhileForming(t *testing.T) {
	cfgs, ports := threeConfigs(t)
	closePorts(t, ports[1], ports[2])
	p := startNode(t, cfgs[0], ports[0])
	p.log.Await(t, "waiting for peers")
	conn, err := net.Dial("tcp", cfgs[0].ListenClient)
	if err != nil {
		t.Fatal(err)
	}
	if n, err := conn.Read(make([]byte, 1)); err == nil {
		t.Errorf("an early client read %d bytes", n)
	}
	_ = conn.Close()
	p.stop(t)
}

// Data that only a newer coordd can read are not damaged, and the node keeps them, whatever else
// the error contains.
func TestNewerFormatIsNotReset(t *testing.T) {
	dir := t.TempDir()
	identity, err := peer.OpenIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	id := identity.NodeID()
	members := []raftstore.Member{{ID: id, Address: "a:1", Voter: true}, {ID: "other", Address: "b:1", Voter: true}}
	if err := errors.Join(identity.Adopt("c1"), identity.SetMembers(members)); err != nil {
		t.Fatal(err)
	}
	cause := fmt.Errorf("open log: %w: entry 7: %w", hraft.ErrDamaged, raftstore.ErrNewerFormat)
	if err := (&Node{identity: identity}).replaceIfDamaged(t.Context(), cause); err != cause { //nolint:errorlint // the very same error
		t.Errorf("got %v", err)
	}
	if err := identity.Close(); err != nil {
		t.Fatal(err)
	}
	identity, err = peer.OpenIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer identity.Close()
	if identity.NodeID() != id {
		t.Error("the node was reset")
	}
}
