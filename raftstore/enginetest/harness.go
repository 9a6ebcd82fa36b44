package enginetest

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

// patience is how long a test waits for something that must happen.
const patience = time.Minute

// A node is a running node. A restart creates a new one.
type node struct {
	number  int
	machine *history
	engine  raftstore.Engine
	log     *raftstore.Log

	delaying *delayingEngine // sits between log and engine; nil if the engine is not a Confirmer
}

// A harness runs one test. It records the result that each caller received.
type harness struct {
	t       *testing.T
	cluster Cluster
	bubble  bool    // the test runs in a synctest bubble, with virtual time
	nodes   []*node // nil for a node that is not running
	began   time.Time

	mu      sync.Mutex
	results map[string]commandResult // keyed by command
	calls   int
}

// A commandResult is the result that a command's caller received.
type commandResult struct {
	place int
	err   error
}

func newHarness(t *testing.T, cluster Cluster, nodes int, bubble bool) *harness {
	return &harness{
		t:       t,
		cluster: cluster,
		bubble:  bubble,
		nodes:   make([]*node, nodes),
		began:   time.Now(),
		results: make(map[string]commandResult),
	}
}

// startAll starts all nodes and stops them at the end of the test.
func (h *harness) startAll() {
	h.t.Cleanup(h.stopAll)
	for i := range h.nodes {
		h.start(i)
	}
}

// awaitMembers waits until every node knows all members.
func (h *harness) awaitMembers() {
	h.t.Helper()
	for _, n := range h.running() {
		h.membersOf(n)
	}
}

// membersOf waits until a node knows all members, and returns them. It polls, because engines do not
// announce membership changes.
func (h *harness) membersOf(n *node) []raftstore.Member {
	h.t.Helper()
	for began := time.Now(); time.Since(began) < patience; <-time.After(10 * time.Millisecond) {
		if members := n.engine.Members(); len(members) == len(h.nodes) {
			return members
		}
	}
	h.t.Fatalf("node %d knows only the members %v after %v", n.number, n.engine.Members(), patience)
	return nil
}

func (h *harness) start(i int) *node {
	h.t.Helper()
	n := &node{number: i, machine: newHistory()}
	engine, err := h.cluster.Start(i, n.machine)
	if err != nil {
		h.t.Fatalf("start node %d: %v", i, err)
	}
	n.engine = engine
	if c, ok := engine.(raftstore.Confirmer); ok {
		n.delaying = &delayingEngine{Engine: engine, confirmer: c}
		engine = n.delaying
	}
	n.log = raftstore.NewLog(engine, raftstore.Config{})
	h.setNode(i, n)
	return n
}

// setNode replaces node i with n. A nil n marks the node as not running.
func (h *harness) setNode(i int, n *node) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.nodes[i] = n
}

// running returns all running nodes.
func (h *harness) running() []*node {
	h.mu.Lock()
	defer h.mu.Unlock()
	var nodes []*node
	for _, n := range h.nodes {
		if n != nil {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// kill simulates a crash by killing a node without closing its log first.
func (h *harness) kill(i int) {
	n := h.nodes[i]
	h.setNode(i, nil)
	h.cluster.Kill(i)
	_ = n.log.Close() // it never fails
}

func (h *harness) stopAll() {
	for _, n := range h.running() {
		h.setNode(n.number, nil)
		if err := errors.Join(n.log.Close(), n.engine.Close()); err != nil {
			h.t.Errorf("stop node %d: %v", n.number, err)
		}
	}
}

// awaitLeader waits for a leader that is not listed in except, and returns it.
func (h *harness) awaitLeader(except ...int) *node {
	h.t.Helper()
	return h.awaitLeaderWhere(nil, func(n *node, _ uint64) bool { return !slices.Contains(except, n.number) })
}

// awaitLeaderWhere returns the first leader for which accept returns true, waiting if necessary. It returns nil if a
// value arrives on the stop channel first.
func (h *harness) awaitLeaderWhere(stop <-chan *node, accept func(n *node, term uint64) bool) *node {
	h.t.Helper()
	receive := func(from any) reflect.SelectCase {
		return reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(from)}
	}
	deadline := time.After(patience)
	for {
		cases := []reflect.SelectCase{receive(deadline), receive(stop)}
		for _, n := range h.running() {
			lead, changed := n.log.Leadership()
			if lead.Leading && accept(n, lead.Term) {
				return n
			}
			cases = append(cases, receive(changed))
		}
		switch chosen, _, _ := reflect.Select(cases); chosen {
		case 0:
			h.t.Fatalf("no leader for %v", patience)
		case 1:
			return nil
		}
	}
}

// withStableLeader calls the given function with the current leader. The function must return an error if leadership
// changes during the call. withStableLeader then retries with the next leader. In a synctest bubble, nodes never
// stall, so the first call must succeed.
func (h *harness) withStableLeader(do func(leader *node) error) {
	h.t.Helper()
	for began := time.Now(); ; {
		err := do(h.awaitLeader())
		switch {
		case err == nil:
			return
		case !h.leaderMayHaveChanged(err):
			h.t.Fatalf("the leader returned %v", err)
		case time.Since(began) > patience:
			h.t.Fatalf("no leader kept its leadership in %v: %v", patience, err)
		}
	}
}

// leaderMayHaveChanged reports whether err could be the result of an unplanned leader change. Outside
// a bubble, a busy host can stall a node for longer than the election timeout, which is not a bug in
// the engine. checkAll still verifies the commands' results.
func (h *harness) leaderMayHaveChanged(err error) bool {
	expected := func(e error) bool { return errors.Is(err, e) }
	return !h.bubble && slices.ContainsFunc([]error{raftstore.ErrNotLeader, raftstore.ErrUnknown, raftstore.ErrNoVoter}, expected)
}

// leadingTerm returns the term in which n is the leader, or 0 if it is not the leader.
func (n *node) leadingTerm() uint64 {
	if lead, _ := n.log.Leadership(); lead.Leading {
		return lead.Term
	}
	return 0
}

// newCommand returns a unique command.
func (h *harness) newCommand() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls++
	return fmt.Sprintf("c%d", h.calls)
}

// record records the result of a command.
func (h *harness) record(command string, result any, err error) commandResult {
	h.mu.Lock()
	defer h.mu.Unlock()
	place, _ := result.(int)
	o := commandResult{place, err}
	if _, twice := h.results[command]; twice {
		h.t.Errorf("%s was answered twice", command)
	}
	h.results[command] = o
	return o
}

// propose proposes a new command and waits for the result.
func (h *harness) propose(ctx context.Context, n *node) commandResult {
	command := h.newCommand()
	_, result, err := n.log.Propose(ctx, []byte(command))
	return h.record(command, result, err)
}

// submit submits a new command without waiting, and returns the command. The done callback receives the result.
func (h *harness) submit(n *node, done func(commandResult)) string {
	command := h.newCommand()
	n.log.Submit([]byte(command), 0, raftstore.Ordinary, func(_ uint64, result any, err error) {
		done(h.record(command, result, err))
	})
	return command
}

// startLoad starts several callers that propose commands on the current leader, until stop is called.
func (h *harness) startLoad() (stop func()) {
	ctx, cancel := context.WithCancel(h.t.Context())
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for ctx.Err() == nil {
				for _, n := range h.running() {
					if lead, _ := n.log.Leadership(); lead.Leading {
						h.propose(h.t.Context(), n)
					}
				}
				h.pause(ctx)
			}
		})
	}
	return func() {
		cancel()
		callers.Wait()
	}
}

// pause sleeps briefly between two commands. In a bubble, callers must sleep because the clock advances only when all
// goroutines are blocked. In real time, they must sleep so that they do not starve the nodes of CPU while there is no
// leader.
func (h *harness) pause(ctx context.Context) {
	d := time.Millisecond
	if h.bubble {
		d = 20 * time.Millisecond
	}
	sleep.For(ctx, d)
}

// rounds returns how many times a test repeats its scenario. Tests in real time use fewer rounds.
func (h *harness) rounds() int {
	if h.bubble {
		return 5
	}
	return 2
}

// succeeded returns all commands that have succeeded so far.
func (h *harness) succeeded() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var commands []string
	for c, o := range h.results {
		if o.err == nil {
			commands = append(commands, c)
		}
	}
	return commands
}

// wantApplied fails the test unless a node has applied all of the commands.
func (h *harness) wantApplied(n *node, commands []string) {
	h.t.Helper()
	applied := make(map[string]bool)
	for _, c := range n.machine.current().Commands {
		applied[c] = true
	}
	for _, c := range commands {
		if !applied[c] {
			h.t.Errorf("node %d has not applied %s", n.number, c)
		}
	}
}

// commit proposes commands until one succeeds, using any leader that is not listed in except. It
// returns that leader.
func (h *harness) commit(except ...int) *node {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), patience)
	defer cancel()
	for ctx.Err() == nil {
		n := h.awaitLeader(except...)
		if o := h.propose(ctx, n); o.err == nil {
			return n
		}
		h.pause(ctx)
	}
	h.t.Fatalf("nothing was committed for %v", patience)
	return nil
}

// checkAll waits until all running nodes have the same history, and compares it with the results that
// were recorded.
func (h *harness) checkAll() {
	h.t.Helper()
	leader := h.commit()
	want := leader.machine.current()
	for _, n := range h.running() {
		h.awaitCommands(n, len(want.Commands))
		got := n.machine.current().Commands
		if diff := cmp.Diff(want.Commands, got[:min(len(got), len(want.Commands))]); diff != "" {
			h.t.Fatalf("history of node %d differs (-leader +node):\n%s", n.number, diff)
		}
	}
	h.checkResults(want.Commands)
	if passed := time.Since(h.began); want.Clock > passed {
		h.t.Errorf("the increments add up to %v, but only %v have passed", want.Clock, passed)
	}
}

// awaitCommands waits until a node has applied at least length commands.
func (h *harness) awaitCommands(n *node, length int) {
	h.t.Helper()
	deadline := time.After(patience)
	for {
		got, changed := n.machine.length.Get()
		if got >= length {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			h.t.Fatalf("node %d has applied %d of %d commands after %v", n.number, got, length, patience)
		}
	}
}

// checkResults compares a history with the results that were recorded.
func (h *harness) checkResults(commands []string) {
	h.t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	places := make(map[string]int)
	for i, c := range commands {
		if first, twice := places[c]; twice {
			h.t.Errorf("%s was applied twice, at %d and %d", c, first, i)
		}
		places[c] = i
	}
	for c, o := range h.results {
		place, applied := places[c]
		switch {
		case o.err == nil && (!applied || place != o.place):
			h.t.Errorf("%s succeeded at %d, but the history has it: %v, at %d", c, o.place, applied, place)
		case o.err != nil && !errors.Is(o.err, raftstore.ErrUnknown) && applied:
			h.t.Errorf("%s was refused with %v, but was applied at %d", c, o.err, place)
		}
	}
}
