package peer

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"coordd.dev/internal/server/capacity"
	"coordd.dev/raftstore"
)

// maxInfoSize is the maximum size of an encoded NodeInfo, in bytes.
const maxInfoSize = 64 << 10

// A NodeInfo is what a node reports about itself to other nodes. It is encoded as JSON with a four-byte length
// prefix. JSON is fast enough because requests are infrequent, and it lets later releases add fields without a
// new protocol version.
type NodeInfo struct {
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id,omitempty"`
	// ProcessID is chosen randomly each time a node starts. If two running nodes have the same NodeID but
	// different ProcessIDs, one data directory is a copy of the other.
	ProcessID     string `json:"process_id,omitempty"`
	Phase         Phase  `json:"phase"`
	Name          string `json:"name,omitempty"`
	PeerAddress   string `json:"peer_address"`
	ClientAddress string `json:"client_address,omitempty"`
	// Engine is the node's --engine.
	Engine string `json:"engine,omitempty"`
	// LeaderID is the leader as far as the node knows, or empty.
	LeaderID string `json:"leader_id,omitempty"`
	// UnreachableTerm is the term whose leader this node currently cannot reach, or 0. It is set only with
	// an external etcd.
	UnreachableTerm uint64 `json:"unreachable_term,omitempty"`
	// NotReady is the reason why the node cannot serve clients, or empty if it can.
	NotReady string `json:"not_ready,omitempty"`
	// Replaces is the member that this node replaces after a reset.
	Replaces string `json:"replaces,omitempty"`
	// Applied is the last log index that the node has applied.
	Applied uint64 `json:"applied,omitempty"`
	// Clock is the node's wall clock in Unix milliseconds.
	Clock int64 `json:"clock,omitempty"`
	// MachineVersion is the highest state machine version that the node supports.
	MachineVersion uint64 `json:"machine_version,omitempty"`
	// ManualUpgrade asks the leader not to switch to a newer state machine version until an operator requests it.
	ManualUpgrade bool `json:"manual_upgrade,omitempty"`
	// StateHashes are the latest hashes of the node's state. The leader compares them between
	// members.
	StateHashes []StateHash `json:"notes,omitempty"`
	// Limits describe how much state the node can hold.
	Limits []capacity.Limit `json:"limits,omitempty"`
	// Details is an encoded coord.v1.MemberDetails, for display. It is nil if the details are too large,
	// and empty but not nil if there is nothing to report.
	Details []byte `json:"details,omitzero"`
	// Join is the node's --join, sorted. Only nodes with the same list form a cluster.
	Join []string `json:"join,omitempty"`
	// BootstrapExpect is the node's --bootstrap-expect. Releases up to 0.5.0 omit it.
	BootstrapExpect int `json:"bootstrap_expect,omitempty"`
	// Members is the configuration according to the node's engine.
	Members []raftstore.Member `json:"members,omitempty"`
	// InitialMembers is the initial configuration, if this node decided it and the engine has not stored it yet.
	InitialMembers []raftstore.Member `json:"founders,omitempty"`
}

// A StateHash is the hash of a node's state after it has applied the entry at Index.
type StateHash struct {
	Index uint64 `json:"index"`
	Hash  uint64 `json:"hash"`
}

// NodeInfo fetches the NodeInfo of the node at an address. If nodeID is not empty and a different node
// responds, it returns ErrWrongNode.
func (m *Mux) NodeInfo(ctx context.Context, address, nodeID string) (NodeInfo, error) {
	ctx, cancel := m.withTimeout(ctx, handshakeTimeout)
	defer cancel()
	return m.fetchInfo(ctx, m.newRequest(purposeInfo, nodeID), address)
}

func (m *Mux) fetchInfo(ctx context.Context, req handshakeRequest, address string) (info NodeInfo, err error) {
	defer func() {
		if err != nil {
			m.recordNoResponse(ctx, address)
		} else {
			m.recordResponse(info)
		}
	}()
	conn, err := m.connect(ctx, req, address)
	if err != nil {
		return NodeInfo{}, err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	info, err = readInfo(conn)
	if err != nil {
		return NodeInfo{}, fmt.Errorf("ask peer %s: %w", address, cmp.Or(ctx.Err(), err)) // cancelling ctx closes the connection
	}
	return info, nil
}

func readInfo(r io.Reader) (NodeInfo, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return NodeInfo{}, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > maxInfoSize {
		return NodeInfo{}, fmt.Errorf("the response is too large: %d bytes (limit %d)", n, maxInfoSize)
	}
	data := make([]byte, n)
	if _, err := io.ReadFull(r, data); err != nil {
		return NodeInfo{}, err
	}
	var info NodeInfo
	if err := json.Unmarshal(data, &info); err != nil {
		return NodeInfo{}, err
	}
	return info, nil
}

// sendInfo writes this node's NodeInfo to conn. The handshake's deadline still applies.
func (m *Mux) sendInfo(conn net.Conn) error {
	id := m.cfg.Identity
	info := m.cfg.SelfInfo()
	info.NodeID, info.Replaces = id.NodeID(), id.Replaces()
	info.ClusterID, info.Phase = id.clusterAndPhase()
	info.PeerAddress, info.Join, info.UnreachableTerm = m.cfg.Address, m.cfg.Join, m.unreachableTerm.Load()
	info.Members, info.InitialMembers = m.cfg.Members(), id.InitialMembers()
	data, err := json.Marshal(info)
	if err != nil {
		return err
	}
	_, err = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(data))), data...))
	return err
}

// askAll queries all other members concurrently, and passes each response to received. Calls to received are
// serialized. Members that do not respond before ctx is done are skipped. If a member has no id, askAll accepts
// a response from any node of this cluster at the member's address.
func (m *Mux) askAll(ctx context.Context, members []raftstore.Member, received func(NodeInfo)) {
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, member := range members {
		if member.ID == m.cfg.Identity.NodeID() {
			continue
		}
		asking.Go(func() {
			req := m.newRequest(purposeInfo, member.ID)
			if member.ID == "" {
				req.Cluster = "" // otherwise a fresh node at that address would adopt this possibly stale cluster id
			}
			info, err := m.fetchInfo(ctx, req, member.Address)
			if err != nil || member.ID == "" && info.ClusterID != m.cfg.Identity.ClusterID() {
				return
			}
			// Prefer member.ID, which the handshake has verified. The id in the response is unverified.
			info.NodeID = cmp.Or(member.ID, info.NodeID)
			mu.Lock()
			defer mu.Unlock()
			received(info)
		})
	}
	asking.Wait()
}

// survey asks who is running at the members' listed addresses, at the reported ones, and at those in the join list.
// It passes each response to received, one at a time. The requests carry no cluster id, so they do not affect the
// nodes that receive them.
func (m *Mux) survey(ctx context.Context, members []raftstore.Member, timeout time.Duration, received func(address string, info NodeInfo)) {
	ctx, cancel := m.withTimeout(ctx, timeout)
	defer cancel()
	addresses := slices.Clone(m.cfg.Join)
	for _, member := range members {
		addresses = append(addresses, member.Address, m.ReportedAddress(member.ID))
	}
	slices.Sort(addresses)
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, address := range slices.Compact(addresses) {
		if address == m.cfg.Address || CheckAddress(address) != nil {
			continue
		}
		asking.Go(func() {
			if info, err := m.fetchInfo(ctx, handshakeRequest{Purpose: purposeInfo}, address); err == nil {
				mu.Lock()
				defer mu.Unlock()
				received(address, info)
			}
		})
	}
	asking.Wait()
}

// FindOlderMember returns the address of a reachable member that does not support the given state machine version. If
// this node knows no members yet, every node in the join list counts as one. It works before the engine is open.
func (m *Mux) FindOlderMember(ctx context.Context, version uint64) (address string, found bool) {
	members := m.cfg.Members()
	if len(members) == 0 {
		members = m.cfg.Identity.knownMembers()
	}
	m.survey(ctx, members, detectTimeout, func(at string, info NodeInfo) {
		if _, isMember := memberByID(members, info.NodeID); (isMember || len(members) == 0) && info.MachineVersion < version {
			address, found = at, true
		}
	})
	return address, found
}

// ClientAddress returns another member's client address. It queries the member on every call, because only the
// member knows its own --advertise-client.
func (m *Mux) ClientAddress(ctx context.Context, nodeID string) (string, error) {
	member, ok := memberByID(m.cfg.Members(), nodeID)
	if !ok {
		return "", fmt.Errorf("find client address of node %s: %w", nodeID, ErrNotMember)
	}
	info, err := m.NodeInfo(ctx, member.Address, nodeID)
	if err != nil {
		return "", fmt.Errorf("find client address of node %s: %w", nodeID, err)
	}
	return info.ClientAddress, nil
}
