package replica

import (
	"context"
	"fmt"
	"sync"
	"time"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

const (
	lookupTimeout = time.Second            // timeout for one address lookup
	lookupPause   = 500 * time.Millisecond // delay before retrying a lookup

	// maxNodes limits the number of addresses sent to a client in one response.
	maxNodes = 16
)

// LeaderAddress returns the client address of the leader, or "" if it is unknown or this node is
// the leader.
func (l *Leadership) LeaderAddress() string {
	now, _ := l.log.Leadership()
	if now.LeaderID == "" || now.LeaderID == l.nodeID {
		return ""
	}
	return l.AddressOf(now.LeaderID)
}

// Addresses returns the known client addresses of members, at most maxNodes.
func (l *Leadership) Addresses() []string {
	var at []string
	for _, m := range l.log.Engine().Members() {
		if a := l.AddressOf(m.ID); a != "" && len(at) < maxNodes {
			at = append(at, a)
		}
	}
	return at
}

// ServingTerm returns the term in which this node may serve clients. It returns 0 unless this node
// is the leader and the cluster can serve calls.
func (l *Leadership) ServingTerm() uint64 {
	now, _ := l.log.Leadership()
	if !now.Leading || !l.replica.State().CanServe() {
		return 0
	}
	return now.Term
}

// Leadership tracks the current leader and the nodes' client addresses. On the leader, it knows the
// addresses of all members. On other nodes, it knows only those of the current and former leaders.
type Leadership struct {
	log     *raftstore.Log
	replica *Replica
	nodeID  string // this node's id
	locate  func(ctx context.Context, nodeID string) (string, error)

	setupAllowance func() time.Duration

	mu        sync.Mutex
	addresses map[string]string // by node id
}

// NewLeadership returns a Leadership for the node with the given id. locate looks up a node's
// client address, and setupAllowance returns extra time to add to the lookup's timeout.
func NewLeadership(log *raftstore.Log, replica *Replica, nodeID string,
	locate func(context.Context, string) (string, error), setupAllowance func() time.Duration,
) *Leadership {
	return &Leadership{log: log, replica: replica, nodeID: nodeID, locate: locate, setupAllowance: setupAllowance, addresses: make(map[string]string)}
}

// lookUpOnce looks up a node's address even if one is cached, because the address may have changed
// since that node was last the leader.
func (l *Leadership) lookUpOnce(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout+l.setupAllowance())
	defer cancel()
	addr, err := l.locate(ctx, id)
	if err != nil {
		return fmt.Errorf("locate leader %s: %w", id, err)
	}
	l.SetAddress(id, addr)
	return nil
}

// SetAddress records a node's client address.
func (l *Leadership) SetAddress(id, addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addresses[id] = addr
}

// AddressOf returns the client address of a node, or "" if it is unknown. It does not block.
func (l *Leadership) AddressOf(id string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.addresses[id]
}

// LookUp looks up a new leader's address, so that it is known before a client asks for it. It
// retries until it succeeds or ctx is cancelled.
func (l *Leadership) LookUp(ctx context.Context, id string) {
	for l.lookUpOnce(ctx, id) != nil {
		if !sleep.For(ctx, lookupPause) {
			return
		}
	}
}
