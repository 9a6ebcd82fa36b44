package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"coordd.dev/test/daemons"
	"coordd.dev/test/jepsen-lite/disk"
	"coordd.dev/test/jepsen-lite/history"
	"coordd.dev/test/jepsen-lite/load"
	"coordd.dev/test/jepsen-lite/rig"
)

// readyTimeout is how long a node may take until it is ready again.
const readyTimeout = 60 * time.Second

// A harness has the cluster and the clients of a run, and everything through which faults reach them.
type harness struct {
	settings
	binaries binaries
	dir      string // all files of the run are below it
	out      io.Writer
	rand     *rand.Rand
	began    int64 // when the clients began; before that, when the setup began

	network    *rig.Network
	cluster    *daemons.Cluster
	etcd       *daemons.Etcd       // nil unless the engine is external
	disks      map[string]*disk.FS // by node or member of etcd; empty if noDisks gives a reason
	noDisks    string
	clocks     map[string]*rig.Clock // by node or client
	hosts      map[string]*rig.Host  // by node or member of etcd
	clients    []*clientProcess
	register   *register
	spares     int           // number of spare nodes so far
	lastLeader *daemons.Node // the leader that was found last

	faults []history.Fault // all so far

	// mu guards out and the fields below, because several faults may end at the same time.
	mu           sync.Mutex
	failures     []string
	exitExpected map[string]bool // nodes that a fault ends
}

// A clientProcess is a client, which may be started several times.
type clientProcess struct {
	daemons.Process
	config workerConfig
	starts int
}

// logf writes a line about the progress, with the time since the clients began.
func (h *harness) logf(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	fmt.Fprintf(h.out, "%6.1fs  %s\n", float64(history.Now()-h.began)/1e9, fmt.Sprintf(format, args...))
}

// failf marks the run as failed but lets it continue, because later failures often explain the first
// one.
func (h *harness) failf(format string, args ...any) {
	failure := fmt.Sprintf(format, args...)
	h.logf("FAILURE: %s", failure)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failures = append(h.failures, failure)
}

func (h *harness) nodeNames() []string {
	var names []string
	for _, n := range h.cluster.Nodes() {
		names = append(names, n.Name)
	}
	return names
}

func (h *harness) nodesExcept(name string) []string {
	return slices.DeleteFunc(h.nodeNames(), func(n string) bool { return n == name })
}

func (h *harness) clientNames() []string {
	var names []string
	for _, c := range h.clients {
		names = append(names, c.Name)
	}
	return names
}

// selectedWorkloads returns the workloads that the settings name, or all.
func (h *harness) selectedWorkloads() []load.Workload {
	return slices.DeleteFunc(load.Workloads(), func(l load.Workload) bool {
		return len(h.workloadNames) > 0 && !slices.Contains(h.workloadNames, l.Name)
	})
}

// leaderTimeout is how long a fault that needs a leader looks for one.
const leaderTimeout = 3 * time.Second

// leader returns the leader. If there is none, because another fault prevents it, leader returns the
// last one.
func (h *harness) leader(ctx context.Context) (*daemons.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	leader, err := h.cluster.Leader(ctx)
	if err != nil && h.lastLeader != nil {
		return h.lastLeader, nil
	}
	h.lastLeader = leader
	return leader, err
}

// expectExit announces that a fault ends a node, so that its exit is no failure.
func (h *harness) expectExit(n *daemons.Node) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.exitExpected[n.Name] = true
}

func (h *harness) isExitExpected(n *daemons.Node) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.exitExpected[n.Name]
}

// killNode ends a node with SIGKILL. It is no error if the node has just ended by itself, which happens
// if the disk of this machine is slower than stallLimit.
func killNode(n *daemons.Node) error {
	err := n.Kill()
	if errors.Is(err, os.ErrProcessDone) {
		_, _ = n.AwaitExit(context.Background()) // returns at once, and lets the node be started again
		return nil
	}
	return err
}

// maxStarts limits how often restart starts a node. A node with damaged data deletes them and exits, and
// it can find damage in more than one file.
const maxStarts = 4

// restart starts a node like a supervisor would, again and again, until it is ready. It replaces a node
// that keeps ending.
func (h *harness) restart(ctx context.Context, n *daemons.Node) error {
	defer func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.exitExpected, n.Name)
	}()
	for range maxStarts {
		if n.PID() == 0 {
			if err := n.Start(); err != nil {
				return err
			}
		}
		if h.awaitReadyOrExit(ctx, n) {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%s is not ready again: %w", n.Name, context.Cause(ctx))
		}
		if n.PID() != 0 {
			return fmt.Errorf("%s is not ready after %v: %w", n.Name, readyTimeout, n.Ready(ctx))
		}
		h.logf("%s exited: %s", n.Name, lastLogLine(n.LogFile))
	}
	h.logf("%s exits after each start and is replaced", n.Name)
	return h.replaceNode(ctx, n)
}

// awaitReadyOrExit waits until a node is ready or has exited, and reports whether it is ready.
func (h *harness) awaitReadyOrExit(ctx context.Context, n *daemons.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	ready := make(chan bool, 1)
	go func() { ready <- n.AwaitReady(ctx) == nil }()
	select {
	case ok := <-ready:
		return ok
	case <-n.Done():
		cancel()
		<-ready
		_, _ = n.AwaitExit(context.Background()) // returns at once, and lets the node be started again
		return false
	}
}

// awaitAllReady waits until every node is ready and has its vote, and starts nodes that have exited.
// Whether the clients make progress is checked by the report.
func (h *harness) awaitAllReady(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if h.etcd != nil {
		h.restartEtcdMembers(ctx)
	}
	for _, n := range h.cluster.Nodes() {
		if n.PID() == 0 || isClosed(n.Done()) {
			if !h.isExitExpected(n) {
				h.logf("%s exited by itself: %s", n.Name, lastLogLine(n.LogFile))
			}
			if err := h.restart(ctx, n); err != nil && !errors.Is(err, context.Canceled) {
				h.failf("%v", err)
			}
		}
	}
	for _, n := range h.cluster.Nodes() {
		if err := n.AwaitReady(ctx); err != nil && !errors.Is(context.Cause(ctx), context.Canceled) {
			h.failf("%v", err)
		}
	}
	if err := h.awaitVotes(ctx); err != nil && !errors.Is(err, context.Canceled) {
		h.failf("%v", err)
	}
}

// awaitVotes waits until every node has a vote. A node that was replaced is ready a little earlier, and a
// fault of another node would then leave no majority.
func (h *harness) awaitVotes(ctx context.Context) error {
	if h.engine.external {
		return nil // the members of etcd vote, not the nodes
	}
	for {
		without := h.nodesWithoutVote(ctx)
		if len(without) == 0 {
			return nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("%s: no vote in the cluster: %w", strings.Join(without, ", "), context.Cause(ctx))
		}
	}
}

// nodesWithoutVote returns the names of the nodes that have no vote. These are all if no leader answers.
func (h *harness) nodesWithoutVote(ctx context.Context) []string {
	leader, err := h.cluster.Leader(ctx)
	if err != nil {
		return h.nodeNames()
	}
	status, err := leader.Status(ctx)
	if err != nil {
		return h.nodeNames()
	}
	votes := map[string]bool{} // by address
	for _, m := range status.GetMembers() {
		votes[m.GetPeerAddress()] = m.GetVoter()
	}
	var without []string
	for _, n := range h.cluster.Nodes() {
		if !votes[n.Peer] {
			without = append(without, n.Name)
		}
	}
	return without
}

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// lastLogLine returns the last message of coordd in a log, or else the last line.
func lastLogLine(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	for _, line := range slices.Backward(lines) {
		if strings.HasPrefix(line, "coordd: ") {
			return line
		}
	}
	return lines[len(lines)-1]
}

// close ends all processes, and removes the disks and the network.
func (h *harness) close() error {
	var errs []error
	for _, c := range h.clients {
		if c.PID() != 0 {
			errs = append(errs, c.Kill())
		}
	}
	if h.cluster != nil {
		for _, n := range h.cluster.Nodes() {
			if n.PID() != 0 {
				errs = append(errs, n.Kill())
			}
		}
		errs = append(errs, h.cluster.Stop())
	}
	if h.etcd != nil {
		errs = append(errs, h.etcd.Stop())
	}
	for _, d := range h.disks {
		errs = append(errs, d.Unmount())
	}
	if h.network != nil {
		errs = append(errs, h.network.Close())
	}
	if h.register != nil {
		errs = append(errs, h.register.close())
	}
	return errors.Join(errs...)
}
