package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/test/daemons"
	"coordd.dev/test/jepsen-lite/load"
)

// clientPaused is the fault that makes writes late. Without fencing, updates are lost because of it.
const clientPaused = "process: client paused past its lease"

// upgrade is the name of the fault that upgrades the cluster to enable all current features.
const upgrade = "process: rolling upgrade"

func processFaults() []fault {
	return []fault{
		nodeFault("process: leader killed", onlyLeader, (*harness).kill),
		nodeFault("process: node killed", anyNode, (*harness).kill),
		nodeFault("process: all killed", allNodes, (*harness).kill),
		nodeFault("process: leader paused", onlyLeader, (*harness).pause),
		nodeFault("process: majority paused", majorityWithLeader, (*harness).pause),
		nodeFault("process: leader has 5% of a processor", onlyLeader, (*harness).starve),
		{kind: "process: leader stopped by SIGTERM", lasts: seconds(0, 1), inject: terminateLeader},
		{kind: "process: rolling restart", lasts: seconds(0, 0), alone: true, inject: rollingRestart},
		{kind: upgrade, lasts: seconds(0, 0), alone: true, once: true, inject: rollingUpgrade},
		{
			kind: "process: node changes its release", lasts: seconds(0.5, 2), alone: true, inject: changeRelease,
			unavailable: func(h *harness) string {
				if h.release == "" {
					return "needs the flag -release"
				}
				return ""
			},
		},
		{kind: clientPaused, lasts: seconds(1.5, 4), inject: pauseClient},
		{kind: "process: client killed", lasts: seconds(0, 1), inject: killClient},
	}
}

// A nodeChooser returns the nodes that a fault affects.
type nodeChooser func(h *harness, r *rand.Rand, leader *daemons.Node) []*daemons.Node

// nodeFault returns a fault that does the same to each of the chosen nodes.
func nodeFault(kind string, choose nodeChooser, do func(*harness, *daemons.Node) (endFunc, error)) fault {
	return fault{kind: kind, lasts: seconds(0.5, 3), inject: func(ctx context.Context, h *harness, r *rand.Rand) (string, endFunc, error) {
		leader, err := h.leader(ctx)
		if err != nil {
			return "", nothingToEnd, err
		}
		var names []string
		var ends []endFunc
		var errs []error
		for _, n := range choose(h, r, leader) {
			end, err := do(h, n)
			names, ends, errs = append(names, n.Name), append(ends, end), append(errs, err)
		}
		return strings.Join(names, " "), endAll(ends), errors.Join(errs...)
	}}
}

func onlyLeader(_ *harness, _ *rand.Rand, leader *daemons.Node) []*daemons.Node {
	return []*daemons.Node{leader}
}

func anyNode(h *harness, r *rand.Rand, _ *daemons.Node) []*daemons.Node {
	return []*daemons.Node{pickOne(r, h.cluster.Nodes())}
}

func allNodes(h *harness, _ *rand.Rand, _ *daemons.Node) []*daemons.Node { return h.cluster.Nodes() }

func majorityWithLeader(h *harness, _ *rand.Rand, leader *daemons.Node) []*daemons.Node {
	chosen := []*daemons.Node{leader}
	for _, n := range h.cluster.Nodes() {
		if n != leader && len(chosen) <= len(h.cluster.Nodes())/2 {
			chosen = append(chosen, n)
		}
	}
	return chosen
}

// kill ends a node with SIGKILL. The kernel keeps what the node had written but not synced; only power
// failures, which are disk faults, lose that.
func (h *harness) kill(n *daemons.Node) (endFunc, error) {
	h.expectExit(n)
	return func(ctx context.Context) error { return h.restart(ctx, n) }, killNode(n)
}

func (h *harness) pause(n *daemons.Node) (endFunc, error) {
	return func(context.Context) error { return n.Signal(syscall.SIGCONT) }, n.Signal(syscall.SIGSTOP)
}

func (h *harness) starve(n *daemons.Node) (endFunc, error) {
	stop, err := n.Starve(0.05)
	return func(context.Context) error { return stop() }, err
}

func terminateLeader(ctx context.Context, h *harness, _ *rand.Rand) (string, endFunc, error) {
	leader, err := h.leader(ctx)
	if err != nil {
		return "", nothingToEnd, err
	}
	h.expectExit(leader)
	return leader.Name, func(ctx context.Context) error { return h.restart(ctx, leader) }, leader.Terminate()
}

func rollingRestart(ctx context.Context, h *harness, _ *rand.Rand) (string, endFunc, error) {
	for _, n := range h.cluster.Nodes() {
		h.expectExit(n)
		if err := n.Terminate(); err != nil {
			return n.Name, func(ctx context.Context) error { return h.restart(ctx, n) }, err
		}
		if err := h.restart(ctx, n); err != nil {
			return n.Name, nothingToEnd, err
		}
	}
	return "all, one after the other", nothingToEnd, nil
}

// rollingUpgrade restarts all nodes with the current version.
func rollingUpgrade(ctx context.Context, h *harness, r *rand.Rand) (string, endFunc, error) {
	for _, n := range h.cluster.Nodes() {
		n.Binary = h.binaries.coordd
	}
	h.binaries.older = h.binaries.coordd // from now on the cluster uses features that older nodes do not know
	target, end, err := rollingRestart(ctx, h, r)
	return target + ", to the newest version", end, err
}

// changeRelease upgrades a random node from the old release to the current version, or rolls the node
// back. It never upgrades the last node, so that the cluster cannot enable newer features.
func changeRelease(ctx context.Context, h *harness, r *rand.Rand) (string, endFunc, error) {
	nodes := h.cluster.Nodes()
	n := pickOne(r, nodes[:len(nodes)-1])
	binary, name := h.binaries.coordd, "the current version"
	if n.Binary == binary && h.binaries.older != binary { // they are equal after the rolling upgrade
		binary, name = h.binaries.older, "the release"
	}
	h.expectExit(n)
	if err := n.Terminate(); err != nil {
		return n.Name, nothingToEnd, err
	}
	n.Binary = binary
	return n.Name + " to " + name, nothingToEnd, h.restart(ctx, n)
}

func pauseClient(_ context.Context, h *harness, r *rand.Rand) (string, endFunc, error) {
	c := pickOne(r, h.clients)
	return c.Name, func(context.Context) error { return c.Signal(syscall.SIGCONT) }, c.Signal(syscall.SIGSTOP)
}

func killClient(_ context.Context, h *harness, r *rand.Rand) (string, endFunc, error) {
	c := pickOne(r, h.clients)
	return c.Name, func(context.Context) error { return h.startClient(c) }, c.Kill()
}

func failpointFaults() []fault {
	return []fault{
		{kind: "failpoint: killed at a critical point", lasts: seconds(1, 3), alone: true, inject: func(_ context.Context, h *harness, r *rand.Rand) (string, endFunc, error) {
			return h.restartWithFailpoint(r, fmt.Sprintf("%s=kill@%d", pickOne(r, failpoints()), 1+r.IntN(20)))
		}},
		{kind: "failpoint: slow at a critical point", lasts: seconds(1, 3), alone: true, inject: func(_ context.Context, h *harness, r *rand.Rand) (string, endFunc, error) {
			return h.restartWithFailpoint(r, fmt.Sprintf("%s=sleep:%dms", pickOne(r, failpoints()), 1+r.IntN(100)))
		}},
	}
}

// failpoints returns the failpoints that a node reaches while it runs, or while it starts with data.
func failpoints() []failpoint.Name {
	others := []failpoint.Name{ // reached only by new nodes, or when a backup is restored
		failpoint.NodeMade, failpoint.NodeMinted, failpoint.NodeAdopted, failpoint.NodeDecided, failpoint.NodeConfirmed,
		failpoint.Bootstrapped, failpoint.RestoreStaged, failpoint.RestoreComplete, failpoint.RestoreDone,
	}
	return slices.DeleteFunc(failpoint.Names(), func(n failpoint.Name) bool { return slices.Contains(others, n) })
}

// restartWithFailpoint restarts a node with an active failpoint, which it may or may not reach before the
// fault ends.
func (h *harness) restartWithFailpoint(r *rand.Rand, point string) (string, endFunc, error) {
	n := pickOne(r, h.cluster.Nodes())
	env := n.Env
	n.Env = append(env[:len(env):len(env)], "COORDD_FAILPOINTS="+point)
	h.expectExit(n)
	end := func(ctx context.Context) error {
		n.Env = env
		if n.PID() != 0 && !isClosed(n.Done()) {
			_ = n.Kill() // fails if the node has reached the point just now
		}
		return h.restart(ctx, n)
	}
	return n.Name + " " + point, end, errors.Join(killNode(n), n.Start())
}

func clockFaults() []fault {
	jumps := []time.Duration{time.Millisecond, 100 * time.Millisecond, time.Second, 10 * time.Second, 300 * time.Second}
	jump := func(sign time.Duration) clockError {
		return func(r *rand.Rand) (float64, time.Duration) { return 1, sign * pickOne(r, jumps) }
	}
	rate := func(rates ...float64) clockError {
		return func(r *rand.Rand) (float64, time.Duration) { return pickOne(r, rates), 0 }
	}
	skewed := clockFault("client's clock runs at half or twice the rate", func(h *harness, _ *rand.Rand) string { return skewedClient }, rate(0.5, 2))
	skewed.unavailable = func(h *harness) string {
		if h.clocks[skewedClient] == nil {
			return "needs a workload with fencing"
		}
		return ""
	}
	node := func(h *harness, r *rand.Rand) string { return pickOne(r, h.cluster.Nodes()).Name }
	client := func(h *harness, r *rand.Rand) string { return pickOne(r, h.clients).Name }
	return []fault{
		clockFault("node's clock jumps ahead", node, jump(1)),
		clockFault("node's clock jumps back", node, jump(-1)),
		clockFault("node's clock runs 5% off", node, rate(0.95, load.FastestClock)),
		clockFault("client's clock jumps ahead", client, jump(1)),
		clockFault("client's clock jumps back", client, jump(-1)),
		clockFault("client's clock runs 5% off", client, rate(0.95, load.FastestClock)),
		skewed,
	}
}

// A clockError returns the rate and the jump of a wrong clock. The right rate is 1.
type clockError func(*rand.Rand) (rate float64, jump time.Duration)

// clockFault returns a fault that makes the clock of a node or client wrong. The rate is corrected when the
// fault ends, but the wall clock stays ahead or behind.
func clockFault(name string, choose func(*harness, *rand.Rand) string, wrong clockError) fault {
	return fault{kind: "clock: " + name, lasts: seconds(1, 4), inject: func(_ context.Context, h *harness, r *rand.Rand) (string, endFunc, error) {
		target := choose(h, r)
		rate, jump := wrong(r)
		clock := h.clocks[target]
		err := clock.Set(rate, jump)
		return fmt.Sprintf("%s: rate %v, jump %v", target, rate, jump), func(context.Context) error { return clock.Set(1, 0) }, err
	}}
}
