// Package peer lets the nodes of a cluster identify, discover and authenticate each other. It has three
// parts:
//
//   - [Identity] identifies this node. It is stored in node.json in the data directory.
//   - [Mux] is the peer port, over which nodes communicate.
//   - [Form] bootstraps a cluster from fresh nodes.
//
// This package does not interpret the data that raft replicates. It changes the raft configuration
// only once, at bootstrap. Clients never use the peer port.
//
// # Connections
//
// The peer port serves four kinds of connections. The first three begin with a handshake:
//
//	raft    raft messages                                    accepted by Mux.Raft
//	info    a single NodeInfo request and its response       served by the Mux itself
//	calls   client calls forwarded by another node           accepted by Mux.Calls
//	etcd    HTTP requests between the nodes' etcd members    accepted by Mux.Etcd
//
// etcd connections are used only when the node runs an embedded etcd member instead of raft. Followers also
// open empty connections to the leader, so that it can tell whether its port is blocked (see blockedleader.go).
//
// # Invariants
//
//  1. A process locks its data directory, so only one process can use the directory at a time.
//
//  2. A node id is tied to the contents of one data directory. The id is random and does not depend on
//     the node's name or address. If the directory is wiped, the node gets a new id. This prevents the
//     node from voting under its former identity after losing its log.
//
//  3. A raft connection targets a specific node, not just an address. Raft dials and pools connections
//     by node id, and the dialing node sends that id in the handshake. If the accepting node has a
//     different id, it rejects the connection. etcd performs its own check, using the cluster id and
//     member id in each request. The member id is derived from the node id (see internal/node/etcd).
//
//  4. A data directory only ever adopts one cluster id. The id is persisted before any other node learns that
//     it was adopted. Both ends of a raft connection must have the same cluster id.
//
//  5. Only the node that created a cluster id decides that cluster's initial configuration. The decision
//     is made once, in a single write to node.json. The configuration includes only nodes that have
//     already adopted the id.
//
//  6. Apart from etcd traffic, the port does not respond to input that lacks the magic prefix. An unknown
//     host can tie up a connection only for the duration of a handshake.
//
//  7. With TLS (MuxConfig.TLS), nodes authenticate with certificates. The dialing node's certificate
//     must be signed by the peer CA, allow both client and server authentication, and be valid for the
//     node's advertised host. The accepting node's certificate must be valid for the host that was
//     dialed. If the target is a member that has moved, it must also be valid for the listed host.
//
//     A valid certificate is enough to open an info connection, but all other connections also require
//     membership. The accepting node looks up the dialing node in its member list and checks the
//     certificate against the listed host. If the dialing node is not listed, the accepting node
//     consults the other members.
//
//     On an etcd connection, the certificate may match any member's host, because the sender's
//     identity is not known until after the handshake.
//
//  8. Members help each other detect lost data. Each node records the highest log index that a peer
//     has reported as applied, called the peer's last seen index. Whenever the two connect, the node
//     sends this index back to the peer. Applied entries are never rolled back, so a peer whose log
//     ends before that index must have lost data. In that case, the peer exchanges no raft messages
//     with that node and exits with ErrOldCopy.
//
//     A node also asks all members for its last seen index before it starts raft. The check does not
//     apply to etcd connections.
//
// Without TLS, ids and addresses are not verified. Any host on the network can then make a new node
// adopt the id of a nonexistent cluster. It can also make a node shut down by falsely reporting that
// the node has lost log entries, or by posing as a copy of a node that has moved.
//
// # Old copies of a data directory
//
// A node can lose log entries without noticing. For example, its data directory might be restored from
// a copy, or its disk might lose acknowledged writes. If the node then votes, the whole cluster can
// lose an acknowledged entry (see TestOldCopyLosesEntries in raftstore/hraft). Only other nodes can
// detect that the entries are missing. This is the purpose of invariant 8.
//
// It is enough to check the last seen index when a connection is opened. Any loss happened before the
// node's process started, and a restart forces every member to reconnect. Each member therefore reports
// its recorded index before it sends the node any raft message. Indexes recorded after that point need
// no check, because they came from the running process, which still has those entries.
//
// To detect lost entries, a node compares its last seen index with MuxConfig.LastIndex. LastIndex
// starts at the end of the log on disk. It advances when the node applies entries beyond that point.
// On a healthy node, LastIndex never falls below the last seen index, even during snapshot
// installation. Raft's truncation of uncommitted entries cannot cause a false alarm either, because
// those entries were never applied.
//
// A node accepts a last seen index only from a member (voting or non-voting), because a false index
// could shut the node down. On an outgoing connection, the node must have dialed the member by id and,
// with TLS, verified its certificate. On an incoming connection, invariant 7 normally guarantees that
// the sender is a member. However, non-members can open info connections, so the node ignores the
// index on an incoming info connection.
//
// When a member is removed, its last seen index is discarded. This is safe because node ids are never
// reused. If a node is replaced or restored from a backup, it gets a new id and starts without a last
// seen index.
//
// A loss goes undetected in these cases:
//
//   - No reachable member knows that the node had the lost entries. For example, suppose that A and B
//     store an entry while C is partitioned from them. A then fails, and B is restored from an older
//     copy. C has not polled B since the copy was made, so C cannot detect the loss. B and C then
//     elect a leader that lacks the entry.
//   - Connecting to the member that knows takes more than a second, for example because DNS is slow. The
//     node then starts raft, and detects the loss only when the two connect.
//   - The lost entries were applied after the most recent poll. Polls are 10 s apart.
//   - The node had acknowledged the lost entries but had not applied them yet. Other members track
//     only what a node has applied.
//
// If a member reports that a node's data is an old copy, the node exits. It leaves the data in place,
// because the report might be false: the only evidence comes from other nodes, and without TLS any
// host can impersonate a node. In contrast, corrupt data is moved aside (see Identity.ResetDamaged).
//
// # Members that move
//
// A member's listed address is the one in the configuration, which only a leader can change. If most
// members move, they must therefore elect a leader first. A raft node searches for the members before it
// starts raft, and then every second while it has no leader. It asks who is running at the listed
// addresses, the addresses in --join, and those that members have reported. A node that claims a member's
// id must then pass a handshake for that id, so invariants 3, 4, 7 and 8 apply. The new address is kept
// in memory as a route, which connections to the member follow until the leader has updated the
// configuration.
//
// A copy of a data directory looks like a member that has moved. These rules keep the two apart:
//
//   - A member that responds at its listed address gets no route. Neither does one that responds at two
//     different new addresses.
//   - A node that is not at its listed address exits with ErrCopy if another process proves to have its
//     id. A clone of a running cluster therefore does not start.
//   - If most voters have moved, a member that was not found is no longer dialed, unless --join contains
//     its listed address. The leader makes this permanent with raftstore.MovedMark, until the member
//     reports an address. A clone that started while the original was down therefore cannot reach the
//     original later.
//
// If only some of the original nodes are running, the copies of the others are indistinguishable from
// members that have moved, and take their place.
//
// # Formation
//
// All N nodes are started with the same list of N peer addresses. A fresh node repeatedly requests a NodeInfo
// from each address, and responds to the other nodes' requests. Each request also carries the sender's
// cluster id, if it has one.
//
//   - If another node already has a cluster id, the fresh node normally adopts that id. A single-node
//     cluster is an exception, because it might still be discarded (see below), leaving the fresh node
//     with a useless id. The fresh node therefore waits, unless it is listed in that cluster's --join
//     flag.
//   - If no node has a cluster id, the nodes wait until all N report the same address list. The node
//     with the first address in sort order then becomes the forming node. It creates a cluster id and
//     sends the id to every node in a new request. A fresh node adopts the id if the sender is on its
//     address list.
//   - The forming node waits until all N nodes have responded with the new cluster id. It then decides
//     the initial configuration, which consists of their node ids and addresses. Only the forming node
//     bootstraps raft, and the others receive the configuration through replication. With etcd, the
//     other nodes request the configuration instead (Mux.AwaitMembership). An etcd member cannot start
//     without it.
//
// A node can never be part of two initial configurations. The proof has two steps. First, each cluster
// id has at most one initial configuration. Ids are random, so each id is created by only one node.
// Only that node can decide the configuration (invariant 5). It cannot decide twice, because its Phase
// only moves forward.
//
// Second, every node in a configuration has adopted that configuration's cluster id (invariant 5), and
// a node adopts only one id (invariant 4). Two configurations therefore have no node in common, and
// their nodes cannot open raft connections to each other (invariants 3 and 4). A second cluster can
// form at the same addresses only if every node's data directory has been wiped or replaced.
//
// The proof holds regardless of timing and address order, and even if the nodes have different address
// lists. These factors affect only whether a cluster forms successfully. In particular:
//
//   - A crash at any point is safe. Each step is one atomic, synced write, and a restarted node resumes from
//     its recorded phase. If the forming node crashes between its decision and raft's first write, it
//     bootstraps again with the same servers.
//   - If a node is wiped during formation, it becomes a new node. If the initial configuration has not
//     been decided yet, the new node adopts the cluster id and takes the old node's place. If the
//     configuration already includes the old node, the new node waits to be added. Meanwhile, the
//     remaining nodes form a quorum. The same applies to etcd: a node starts its etcd member only if
//     the configuration includes its node id.
//   - If the forming node is wiped before it decides the configuration, its cluster can never form. If
//     other nodes have already adopted the cluster id, they must be wiped too. Until then, they refuse
//     to join another cluster and log the reason. Switching clusters is unsafe because someone might
//     restore the forming node's old directory. The restored node could then form a second cluster
//     with the same nodes.
//   - If the address lists differ, two nodes might both become forming nodes and create different
//     cluster ids. A cluster forms only when every listed node has adopted its id. If a node appears
//     on both lists, it adopts only one of the ids. The other cluster never forms, and its forming
//     node reports which nodes rejected the id and why.
//
// It is not safe to bootstrap as soon as all nodes report having no data. After a node responds, it
// might be wiped, restarted with a different list, or recruited by another forming node. The node
// could then end up in two clusters.
//
// Once the initial configuration is decided, raft manages the membership. From then on, --join does
// not add members. A node in PhaseMember must not start if its raft data is missing (see
// Identity.ConfirmMember).
//
// # Single-node clusters
//
// If a node is first started without --join, it forms a single-node cluster. This typically happens
// when a system package is installed. An operator might install three nodes this way and then restart
// them with the same --join. The danger is that clients then mistake three separate clusters for one.
// Two rules prevent this:
//
//   - If the single-node cluster was never used, the node takes a new identity (Identity.ResetUnused)
//     and forms a cluster with the others. For the proof above, this is equivalent to wiping the node.
//   - If the single-node cluster has been used, the node keeps its data. Before serving clients, it
//     checks the peers in --join for conflicts (Mux.FindConflicts) and rejects clients until all
//     conflicts are resolved. There are three kinds of conflict. A peer might belong to another
//     cluster, be waiting to join this cluster, or be running on a copy of this node's data directory.
//     A copy has the same node id and cluster id as the original, so NodeInfo.ProcessID is used to tell
//     them apart.
//
// Neither rule applies to a cluster that has ever had a second member.
//
// A member without --join also forms a single-node cluster if it loses its data directory. The only sign
// of its former cluster is that the other members keep connecting to it (Mux.Claims).
package peer
