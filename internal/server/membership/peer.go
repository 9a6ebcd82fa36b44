package membership

import (
	"context"
	"sync"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

// A Peer is a node's description of itself, as returned by Config.Ask.
type Peer struct {
	NodeID    string
	ClusterID string // "" if the node belongs to no cluster yet
	Address   string // its advertised peer address
	Client    string // its client address; "" if unknown
	Engine    string
	// Replaces is the member id that the node had before it discarded its corrupt data, or "".
	Replaces string
	// Member reports whether the node has ever been part of the cluster's configuration.
	Member bool
	// NotReady says why clients cannot use the node. It is "" if they can.
	NotReady string
	// ManualUpgrade keeps the cluster at its current state machine version, regardless of which node is the leader.
	ManualUpgrade bool
	// BootstrapsAlone reports whether the node would form a single-node cluster after losing its data directory.
	BootstrapsAlone bool
	// Details is for display. It may be nil.
	Details *coordv1.MemberDetails
	replica.Progress
}

// A Contact is what a node knows about a member that may be down.
type Contact struct {
	Name   string    // "" if unknown
	Client string    // the member's client address; "" if unknown
	Heard  time.Time // time of its last response; zero if the most recent query failed
}

// askTimeout limits how long the reconciler waits for a node's response.
const askTimeout = 2 * time.Second

// A reply is the result of querying a member's address. The node that responds is not necessarily that member.
type reply struct {
	peer Peer
	err  error
}

// askAll queries the addresses of all other members concurrently. It returns the replies, keyed by member id.
func (r *Reconciler) askAll(ctx context.Context, members []raftstore.Member) map[string]reply {
	ctx, cancel := context.WithTimeout(ctx, askTimeout+r.cfg.SetupAllowance())
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	replies := make(map[string]reply, len(members))
	for _, m := range members {
		if m.ID == r.cfg.NodeID {
			continue
		}
		asking.Go(func() {
			var v reply
			v.peer, v.err = r.cfg.Ask(ctx, AddressOf(m))
			mu.Lock()
			defer mu.Unlock()
			replies[m.ID] = v
		})
	}
	asking.Wait()
	return replies
}

// responds reports whether a member responded at its configured address.
func (r *Reconciler) responds(replies map[string]reply, id string) bool {
	v, asked := replies[id]
	return id == r.cfg.NodeID || asked && v.err == nil && v.peer.NodeID == id && v.peer.ClusterID == r.cfg.ClusterID
}

// countVoters returns the number of voters that responded and the total number of voters. Both counts exclude the
// member identified by the "without" argument.
func (r *Reconciler) countVoters(replies map[string]reply, members []raftstore.Member, without string) (reachable, voters int) {
	for _, m := range members {
		if !m.Voter || m.ID == without {
			continue
		}
		voters++
		if r.responds(replies, m.ID) {
			reachable++
		}
	}
	return reachable, voters
}

// AskMembers queries the other members. It returns the responses of those that are reachable, keyed by member id.
func (r *Reconciler) AskMembers(ctx context.Context, members []raftstore.Member) map[string]Peer {
	replies, peers := r.askAll(ctx, members), make(map[string]Peer)
	for id, v := range replies {
		if r.responds(replies, id) {
			peers[id] = v.peer
		}
	}
	return peers
}

// replaces reports whether p, which responded at m's address, is m's replacement. Normally, p.Replaces is m's id.
// However, if m discarded its data before it became a voter, p.Replaces still holds the id of m's predecessor. For
// a non-voter, any id is therefore accepted.
func (p *Peer) replaces(m raftstore.Member) bool {
	return p.Replaces == m.ID || p.Replaces != "" && !m.Voter
}
