package hraft

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
)

var (
	errTransferring = errors.New("a leadership transfer is in progress")
	errNoTakeover   = errors.New("the target node has not taken over")
)

// Transfer implements [raftstore.Engine], following section 3.10 of Ongaro's dissertation. The leader
// stops accepting proposals, waits for the target's log to match its own, and tells the target to
// start an election. Each step may take up to Config.ElectionTimeout, or longer if the network or the
// disks are slow.
//
// Transfer first checks that the target has caught up. This avoids interrupting proposals when the
// target is down or far behind.
//
// Transfer avoids raft's LeadershipTransfer, which can leave its in-progress flag set after a failure.
// While the flag is set, the node rejects all proposals, even in later terms (fault 8 in the package
// documentation).
func (e *Engine) Transfer(ctx context.Context, id string) error {
	if err := e.transfer(ctx, raft.ServerID(id)); err != nil {
		return fmt.Errorf("transfer leadership: %w", err)
	}
	return nil
}

func (e *Engine) transfer(ctx context.Context, id raft.ServerID) error {
	term := e.raft.CurrentTerm()
	targets := slices.DeleteFunc(voters(e.raft), func(s raft.Server) bool {
		return string(s.ID) == e.cfg.LocalID || id != "" && s.ID != id
	})
	switch {
	case !leadsIn(e.raft, term):
		return raftstore.ErrNotLeader
	case len(targets) == 0:
		return raftstore.ErrNoVoter
	}
	preferred := e.longestReachable(term, targets)
	target, err := e.awaitUpToDate(ctx, term, preferred)
	if errors.Is(err, raftstore.ErrBehind) && len(preferred) < len(targets) {
		target, err = e.awaitUpToDate(ctx, term, targets)
	}
	if err != nil {
		return err
	}
	idle, wasOpen := e.proposals.close()
	if !wasOpen {
		return fmt.Errorf("%w: %w", raftstore.ErrNotLeader, errTransferring)
	}
	defer e.proposals.open()
	select {
	case <-idle:
	case <-time.After(e.transferTimeout()): // stop waiting: the entries are in the log by now, and only their results are late
	case <-ctx.Done():
	}
	if _, err := e.awaitUpToDate(ctx, term, []raft.Server{target}); err != nil {
		return err
	}
	return e.handOver(ctx, term, target)
}

// longestReachable returns the nodes that have been reachable for the past minute. If there are none, it returns the
// node that has been reachable the longest. Other nodes are avoided because, during a rolling restart, clients might
// still be reconnecting to them.
func (e *Engine) longestReachable(term uint64, nodes []raft.Server) []raft.Server {
	const reconnectTime = time.Minute
	longAgo := time.Now().Add(-reconnectTime)
	since := make(map[raft.ServerID]time.Time)
	for _, s := range nodes {
		since[s.ID] = longAgo
		if failed := e.transport.leases.follower(s.ID, term).failed.Load(); failed != nil && failed.After(longAgo) {
			since[s.ID] = *failed
		}
	}
	first := slices.MinFunc(slices.Collect(maps.Values(since)), time.Time.Compare)
	return slices.DeleteFunc(slices.Clone(nodes), func(s raft.Server) bool { return since[s.ID].After(first) })
}

// transferTimeout returns the timeout for one step of a transfer. A step may have to open a TLS connection, which
// takes several round trips. It may also have to wait while the target stores its term and its vote, and each of
// these writes takes two syncs.
func (e *Engine) transferTimeout() time.Duration {
	return e.cfg.ElectionTimeout + 4*e.timeouts.extension() + 6*e.writes.typical()
}

// awaitUpToDate returns the first node to confirm that it has every entry currently in the log.
func (e *Engine) awaitUpToDate(ctx context.Context, term uint64, nodes []raft.Server) (raft.Server, error) {
	limited, cancel := context.WithTimeout(ctx, e.transferTimeout())
	defer cancel()
	found := make(chan raft.Server, len(nodes))
	for _, s := range nodes {
		e.spawn(func() {
			if e.transport.awaitLog(limited, s, e.heartbeat(term)) {
				found <- s
			}
		})
	}
	select {
	case s := <-found:
		return s, nil
	case <-limited.Done():
	}
	switch {
	case ctx.Err() != nil:
		return raft.Server{}, fmt.Errorf("%w: %w", raftstore.ErrUnknown, context.Cause(ctx))
	case !leadsIn(e.raft, term):
		return raft.Server{}, raftstore.ErrNotLeader
	}
	return raft.Server{}, raftstore.ErrBehind
}

// handOver tells a node to start an election, and waits until this node is no longer the leader in the
// given term.
func (e *Engine) handOver(ctx context.Context, term uint64, to raft.Server) error {
	ctx, cancel := context.WithTimeoutCause(ctx, e.transferTimeout(), errNoTakeover)
	defer cancel()
	e.spawn(func() { // ignore the error; raft's state shows whether the request arrived
		_ = e.transport.TimeoutNow(to.ID, to.Address, &raft.TimeoutNowRequest{RPCHeader: e.header()}, new(raft.TimeoutNowResponse))
	})
	for {
		_, changed := e.state.Get()
		if !leadsIn(e.raft, term) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", raftstore.ErrUnknown, context.Cause(ctx))
		}
	}
}
