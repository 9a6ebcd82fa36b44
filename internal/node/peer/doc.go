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
// The last kind is used only when the node runs an embedded etcd member instead of raft.
//
// # Invariants
//
//  1. A process locks its data directory, so only one process can use the directory at a time.
//
//  2. A node id is tied to the contents of one data directory. It is random and does not depend on the node's
//     name or address. A wiped directory gets a new id, so a node that has lost its log never votes under its
//     former identity.
//
//  3. A raft connection targets a specific node, not just an address. The dialing node sends the id of
//     the node that it expects to reach, taken from the raft configuration. Any other node rejects the
//     connection. etcd performs its own check: its requests carry the cluster id and the member id,
//     which is derived from the node id (see internal/node/etcd).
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
//     dialed.
//
//     A valid certificate is enough to open an info connection, but all other connections also require
//     membership. The accepting node looks up the dialing node in its member list and checks the
//     certificate against the listed host. If the dialing node is not listed, the accepting node
//     consults the other members.
//
//     An etcd connection does not identify its sender until after the handshake, so the certificate
//     only has to match the host of some member.
//
//  8. Members help each other detect lost data. Each node records the highest log index that each peer
//     has reported as applied, called the peer's last seen index. Whenever the two connect, the node
//     sends this index back to the peer. Applied entries are never rolled back, so if the peer's log
//     ends before that index, the peer has lost data. It then rejects the raft connection and exits
//     with ErrOldCopy.
//
//     A node also asks all members for its last seen index before it starts raft. The check does not
//     apply to etcd connections.
//
// Without TLS, ids and addresses are not verified. Any host on the network can then make a new node
// adopt the id of a nonexistent cluster. It can also make a node shut down by falsely reporting that
// the node has lost log entries.
//
// # Old copies of a data directory
//
// A data directory looks normal even if it was restored from a copy or its disk lost acknowledged writes. The
// node would vote as if it had never stored the missing entries, and the cluster could lose an acknowledged
// entry (TestOldCopyLosesEntries in raftstore/hraft demonstrates this). Only other nodes can detect the loss,
// which is the purpose of invariant 8.
//
// The index needs to be checked only when a connection is opened. Any loss of data happened before the
// node's process started, and every member must open a new connection to that process. Each member
// therefore reports its recorded index before it sends the node any raft message. Any index that a
// member records later comes from the running process, which still has those entries.
//
// To detect lost entries, a node compares its last seen index with MuxConfig.LastIndex. LastIndex
// starts at the end of the log on disk, and advances when the node applies entries beyond that point.
// If the node has lost nothing, LastIndex is always at least as high as the last seen index, even
// while a snapshot is being installed. Raft sometimes truncates uncommitted entries, but this cannot
// cause a false alarm, because those entries were never applied.
//
// Because a last seen index can shut a node down, the node accepts one only from a member (voting or
// non-voting). On an outgoing connection, the node must have dialed the member by id and, with TLS,
// verified its certificate. On an incoming connection, invariant 7 guarantees that the sender is a
// member. The exception is an incoming info connection. Non-members can open those too, so the index
// is ignored.
//
// When a member is removed, its last seen index is discarded, because its node id will never be used
// again. Replacement nodes and nodes restored from a backup have new ids, so they start without a last
// seen index.
//
// A loss goes undetected in these cases:
//
//   - The only members that could detect the loss are unreachable. For example, suppose that A and B
//     store an entry while C is partitioned from them. A then fails, and B is restored from an older
//     copy. C has not polled B since the copy was made, so it notices nothing, and the two elect a
//     leader that lacks the entry.
//   - The lost entries were applied after the most recent poll. Polls are 10 s apart.
//   - The node had acknowledged the lost entries but had not applied them yet. Other members track
//     only what a node has applied.
//
// When a node learns that its data is an old copy, it exits. It does not set the data aside as it
// would with corrupt data (Identity.ResetDamaged), because the report might be false. The only
// evidence comes from other nodes, and without TLS any host can impersonate a node.
//
// # Formation
//
// All N nodes are started with the same list of N peer addresses. A fresh node repeatedly requests a NodeInfo
// from each address, and responds to the other nodes' requests. Each request also carries the sender's
// cluster id, if it has one.
//
//   - If another node already has a cluster id, the fresh node normally adopts it. The exception is
//     when the other node is running as a single-node cluster and does not list the fresh node in
//     --join. An operator might be about to restart that node with --join, which can discard its
//     cluster (see below), so the fresh node waits.
//   - Once all N nodes report the same address list and none has a cluster id, the node with the first
//     address in sort order becomes the forming node. It creates a cluster id and includes it in a new
//     request to every node. A fresh node adopts the id if the sender is on its address list.
//   - Once all N nodes have responded with the new cluster id, the forming node decides the initial
//     configuration: these N ids at these N addresses. Only the forming node bootstraps raft, and the others
//     receive the configuration through replication. etcd members need the configuration before they start,
//     so with etcd the other nodes request it (Mux.AwaitMembership).
//
// A node can never be part of two initial configurations. The proof has two steps. First, each cluster
// id has at most one initial configuration. Ids are random, so each id is created by only one node.
// Only that node can decide the configuration (invariant 5), and it cannot do so twice, because its
// Phase only moves forward.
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
//   - A node that is wiped during formation becomes a new node. If the initial configuration has not
//     been decided yet, the new node adopts the cluster id and takes the old node's place. If the
//     configuration already includes the old node, the remaining nodes form a quorum, and the new node
//     waits to be added. This also applies to etcd, because a node starts its etcd member only if the
//     configuration includes its node id.
//   - If the forming node is wiped before it decides the configuration, its cluster can never form.
//     Nodes that have already adopted the cluster id must be wiped too. Until then, they refuse to
//     join another cluster and report the reason. Switching clusters would be unsafe, because the
//     forming node's old directory could be restored and form a second cluster that includes them.
//   - If the address lists differ, two nodes might both become forming nodes and create different
//     cluster ids. A cluster forms only when every listed node has adopted its id. If a node appears
//     on both lists, it adopts only one id, so the other cluster never forms. That cluster's forming
//     node reports which nodes rejected it and why.
//
// A simpler protocol would let the first node bootstrap as soon as all nodes report that they have no
// data. However, a node could then end up in two clusters. After it responds and before the bootstrap,
// it might be wiped, restarted with a different list, or claimed by another forming node.
//
// Once the initial configuration is decided, raft manages the membership, and --join no longer adds
// members. If a node's recorded phase is PhaseMember but its raft data is missing, the node must not
// start; see Identity.ConfirmMember.
//
// # Single-node clusters
//
// A node that is first started without --join forms a single-node cluster. This typically happens when
// a system package is installed. Suppose that an operator installs three nodes this way and then
// restarts them with the same --join. Without special handling, they would remain three separate
// clusters, although clients would treat them as one. Two rules prevent this:
//
//   - If the single-node cluster was never used, the node takes a new identity (Identity.ResetUnused)
//     and forms a cluster with the others. For the proof above, this is equivalent to wiping the node.
//   - If the single-node cluster has been used, the node keeps its data and checks the nodes in --join
//     for conflicts (Mux.FindConflicts). It rejects clients as long as any of those nodes belongs to
//     another cluster, is waiting to be added to this cluster, or is running on a copy of this node's
//     data directory. A copy has the same node id and cluster id as the original, so
//     NodeInfo.ProcessID is used to tell them apart.
//
// Neither rule applies to a cluster that has ever had a second member.
package peer
