package replica

import (
	"context"
	"fmt"
	"sync"
	"time"

	"coordd.dev/raftstore"
)

const (
	lookupTimeout = time.Second            // of one request for the address of a node
	lookupPause   = 500 * time.Millisecond // before the next request

	// maxNodes is how many addresses a client gets at once.
	maxNodes = 16
)

// LeaderAddress returns the client address of the leader, or "" if it is unknown or this node
// leads.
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

// ServingTerm returns the term in which this node may serve clients. It is 0 unless the node leads
// and the cluster is founded.
func (l *Leadership) ServingTerm() uint64 {
	now, _ := l.log.Leadership()
	if !now.Leading || l.replica.ClusterID() == "" {
		return 0
	}
	return now.Term
}

// Leadership says who leads and where clients reach the nodes. On a leader it knows the addresses
// of all members, on other nodes those of present and earlier leaders.
type Leadership struct {
	log     *raftstore.Log
	replica *Replica
	nodeID  string // of this node
	locate  func(ctx context.Context, nodeID string) (string, error)

	setupAllowance func() time.Duration

	mu        sync.Mutex
	addresses map[string]string // by node id
}

// NewLeadership returns the view of the node with this id. locate returns the client address of a
// node, and setupAllowance the time to add to its timeout.
func NewLeadership(log *raftstore.Log, replica *Replica, nodeID string,
	locate func(context.Context, string) (string, error), setupAllowance func() time.Duration,
) *Leadership {
	return &Leadership{log: log, replica: replica, nodeID: nodeID, locate: locate, setupAllowance: setupAllowance, addresses: make(map[string]string)}
}

// lookUpOnce asks for the address of a node again, because it may have changed while the node did
// not lead.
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

// SetAddress notes where clients reach a node.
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

// LookUp looks for the address of a new leader until it finds it or ctx ends, so that it is known
// before a client asks.
func (l *Leadership) LookUp(ctx context.Context, id string) {
	for {
		if l.lookUpOnce(ctx, id) == nil {
			return
		}
		select {
		case <-time.After(lookupPause):
		case <-ctx.Done():
			return
		}
	}
}
