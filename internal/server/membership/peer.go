package membership

import (
	"context"
	"sync"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

// A Peer is the answer of a node that is asked what it is.
type Peer struct {
	NodeID    string
	ClusterID string // "" if the node belongs to no cluster yet
	Address   string // where other nodes reach its peer port
	Client    string // where it serves clients; "" if unknown
	// Replaces is the member that the node was before it gave up its damaged data, or "".
	Replaces string
	// Member reports whether the node has ever been in a configuration of the cluster.
	Member bool
	// NotReady says why clients cannot use the node. It is "" if they can, or if the node is too old to tell.
	NotReady string
	// ManualUpgrade keeps the cluster at its version of the machine, whichever node leads.
	ManualUpgrade bool
	// Details is for display. It is nil if the node is too old to report it.
	Details *coordv1.MemberDetails
	replica.Progress
}

// A Contact is what a node knows about a member that may be down.
type Contact struct {
	Name   string    // "" if unknown
	Client string    // where the member serves clients; "" if unknown
	Heard  time.Time // when it last answered; zero if it did not when it was asked last
}

// askTimeout limits how long the reconciler waits for the answer of a node.
const askTimeout = 2 * time.Second

// A reply is the answer of the node at a member's address. It need not come from that member.
type reply struct {
	peer Peer
	err  error
}

// askAll asks the nodes at the addresses of all other members, at the same time. It returns their
// replies by member id.
func (r *Reconciler) askAll(ctx context.Context, members []raftstore.Member) map[string]reply {
	ctx, cancel := context.WithTimeout(ctx, askTimeout+r.cfg.SetupAllowance())
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	views := make(map[string]reply, len(members))
	for _, m := range members {
		if m.ID == r.cfg.NodeID {
			continue
		}
		asking.Go(func() {
			var v reply
			v.peer, v.err = r.cfg.Ask(ctx, AddressOf(m))
			mu.Lock()
			defer mu.Unlock()
			views[m.ID] = v
		})
	}
	asking.Wait()
	return views
}

// responds reports whether a member runs at its address in the configuration.
func (r *Reconciler) responds(views map[string]reply, id string) bool {
	v, asked := views[id]
	return id == r.cfg.NodeID || asked && v.err == nil && v.peer.NodeID == id && v.peer.ClusterID == r.cfg.ClusterID
}

// countVoters returns how many voters there are without one of them, and how many of these answer.
func (r *Reconciler) countVoters(views map[string]reply, members []raftstore.Member, without string) (answer, voters int) {
	for _, m := range members {
		if !m.Voter || m.ID == without {
			continue
		}
		voters++
		if r.responds(views, m.ID) {
			answer++
		}
	}
	return answer, voters
}

// AskVoters asks all voters without one of them. It returns how many there are, and how many answer.
func (r *Reconciler) AskVoters(ctx context.Context, members []raftstore.Member, without string) (answer, voters int) {
	return r.countVoters(r.askAll(ctx, members), members, without)
}

// replaces reports whether a node that answers at the address of a member takes its place. If that member gave up
// its data before it got a vote, the node still names the member before it.
func (p *Peer) replaces(m raftstore.Member) bool {
	return p.Replaces == m.ID || p.Replaces != "" && !m.Voter
}
