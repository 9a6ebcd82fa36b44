package world

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/node"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

var errNoEtcd = errors.New("this program was built without the hooks in etcd; use make cluster-sim")

// An engine is the part of the simulation that depends on where the log is stored. Unless noted, only the driver
// calls its methods.
type engine interface {
	// configure prepares a node that is about to start.
	configure(*nodeProcess, *node.Config, *node.Ports)

	// configurations returns the committed members, followed by any other configurations that a node may still act on.
	// It returns none until the cluster has formed.
	configurations() [][]raft.Server

	// quorum returns a function that reports whether a group of connected servers must currently make progress.
	quorum() func(group []*server) bool

	// reachesLog reports whether a running node can fetch the entries of a leader that it can talk to.
	reachesLog(*server) bool

	// supervise runs the engine's own processes, and reports whether they are all running and voting.
	supervise() (settled bool)

	// trusts reports whether the engine has loaded the given peer CAs. Any goroutine may call it.
	trusts(cas []byte) bool

	// stop kills those processes.
	stop()
}

// replicated implements the parts of engine that are the same whenever the nodes replicate the log themselves.
type replicated struct{ w *world }

func (replicated) reachesLog(*server) bool { return true }
func (replicated) supervise() bool         { return true }
func (replicated) trusts([]byte) bool      { return true }
func (replicated) stop()                   {}

// quorum requires a majority of every configuration. Before the cluster has formed, it requires all servers.
func (r replicated) quorum() func([]*server) bool {
	configs := r.w.configurations()
	if len(configs) == 0 {
		return func(group []*server) bool { return len(group) == len(r.w.servers) }
	}
	members := r.w.members(configs[0])
	return func(group []*server) bool {
		return isMajorityOfAll(configs, func(m raft.Server) bool { return slices.Contains(group, members[m.ID]) })
	}
}

func isMajorityOfAll(configs [][]raft.Server, counts func(raft.Server) bool) bool {
	return !slices.ContainsFunc(configs, func(members []raft.Server) bool { return !isMajority(members, counts) })
}

func (w *world) configurations() [][]raft.Server { return w.engine.configurations() }

// A watchedMachine reports what a node applies, along with the hash of the resulting state.
type watchedMachine struct {
	*replica.Replica
	node     *nodeProcess
	applied  func(index uint64, e raftstore.Entry, state uint64)
	restored func(from, to, state uint64)
}

// wrap returns the machine that the node's engine should use in place of inner.
func (m watchedMachine) wrap(inner raftstore.Machine) raftstore.Machine {
	m.Replica, _ = inner.(*replica.Replica)
	m.node.replica.Store(m.Replica)
	if m.node.oldVersion != 0 {
		return olderMachine{m, m.node.oldVersion}
	}
	return m
}

// Apply implements raftstore.Machine.
func (m watchedMachine) Apply(index uint64, e raftstore.Entry) ([]any, error) {
	results, err := m.Replica.Apply(index, e)
	if err == nil && m.node.alive() {
		m.applied(index, e, m.Hash().Hash)
	}
	return results, err
}

// Restore implements raftstore.Machine.
func (m watchedMachine) Restore(r io.Reader) error {
	before := m.Index()
	if err := m.Replica.Restore(r); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	if m.node.alive() {
		m.restored(before, m.Index(), m.Hash().Hash)
	}
	return nil
}
