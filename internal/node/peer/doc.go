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
//     dialed. A valid certificate does not make a node a member, and non-members may open only info
//     connections. For other connections, the accepting node looks up the dialing node in the member
//     list and checks the certificate against the listed host. If the dialing node is not listed, the
//     accepting node consults the other members. For etcd connections, any member's host is accepted,
//     because the sender is identified only later, inside the etcd request.
//
//  8. Each node records the highest applied log index that each of its peers has reported. This is
//     called the peer's last seen index, and it is sent back to the peer whenever the two connect.
//     Applied entries are durable and are never rolled back. If the peer's log ends before that index,
//     the peer must have lost acknowledged entries. It then rejects the raft connection and exits with
//     ErrOldCopy. Every node queries all members before it starts raft. etcd connections do not carry a
//     last seen index.
//
// Without TLS, ids and addresses are not verified. Any host on the network can then make a fresh node adopt a
// nonexistent cluster, or shut a node down by sending a false last seen index.
//
// # Old copies of a data directory
//
// A data directory looks normal even if it was restored from a copy or its disk lost acknowledged writes. The
// node would vote as if it had never stored the missing entries, and the cluster could lose an acknowledged
// entry (TestOldCopyLosesEntries in raftstore/hraft demonstrates this). Only other nodes can detect the loss,
// which is the purpose of invariant 8.
//
// It is sufficient to check the index when a connection is opened. The data can only have been lost
// before the node restarted, and a restart forces every member to reconnect. Each member therefore
// reports its recorded index before it sends the restarted node any raft message. Indexes recorded
// after that point refer to entries that the node really has.
//
// The last seen index is compared with MuxConfig.LastIndex, which is the higher of two values: the end of the
// log when it was opened, and the last entry applied since. A node that has lost nothing never falls below
// its last seen index, even while it installs a snapshot. Truncating uncommitted entries is also safe,
// because they were never applied.
//
// A node trusts a last seen index only if it comes from a member, whether voting or not. On an
// outgoing connection, the node must have dialed the member by id and, with TLS, verified its
// certificate. On an incoming connection, invariant 7 guarantees that the sender is a member. Info
// connections are open to non-members, so the index is ignored on incoming info connections.
//
// A removed member's index is discarded, because node ids are never reused. Replacement nodes and nodes
// restored from a backup have new ids, so they have no last seen index.
//
// A loss goes undetected in these cases:
//
//   - No reachable member has polled the node since its data was copied. For example, suppose that C
//     is partitioned from B, and that only A and B store an entry. If A then fails and B is restored
//     from an older copy, B and C elect a leader that lacks the entry.
//   - The lost entries were applied after the most recent poll. Polls are 10 s apart.
//   - The lost entries were acknowledged but not yet applied, so they all come after the node's last
//     seen index.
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
//   - If another node has a cluster id, the fresh node normally adopts it. However, if the other node
//     is a single-node cluster and its --join does not list the fresh node, the fresh node waits. That
//     cluster might still be discarded when its node is restarted with --join (see below).
//   - Once all N nodes report the same address list and none has a cluster id, the node with the first
//     address in sort order becomes the forming node. It creates a cluster id and includes it in a new
//     request to every node. A fresh node adopts the id if the sender is on its address list.
//   - Once all N nodes have responded with the new cluster id, the forming node decides the initial
//     configuration: these N ids at these N addresses. Only the forming node bootstraps raft, and the others
//     receive the configuration through replication. etcd members need the configuration before they start,
//     so with etcd the other nodes request it (Mux.AwaitMembership).
//
// No node is ever in two initial configurations. First, any two initial configurations have different
// cluster ids. Only the node that created an id can decide its configuration (invariant 5). Ids are
// random, so no two nodes create the same id. A node also cannot decide twice, because its Phase only
// moves forward.
//
// Second, every node in a configuration has adopted that configuration's cluster id (invariant 5), and
// a node adopts only one id (invariant 4). Two configurations therefore have no node in common, and
// their nodes cannot open raft connections to each other (invariants 3 and 4). A second cluster can
// form at the same addresses only if every node's data directory has been wiped or replaced.
//
// The proof does not depend on address order, identical lists or timing. Those only make it likely that
// exactly one node creates an id and that formation completes. In particular:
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
// A node that is first started without --join forms a single-node cluster. This typically happens when a
// system package is installed. If three such nodes were then given the same --join, they would remain three
// clusters that clients mistake for one. Two rules prevent this:
//
//   - If the single-node cluster was never used, the node takes a new identity (Identity.ResetUnused)
//     and forms a cluster with the others. For the proof above, this is equivalent to wiping the node.
//   - Otherwise, the node checks the nodes in --join for conflicts (Mux.FindConflicts), and rejects
//     clients until there are none. A node conflicts if it belongs to another cluster, is waiting to
//     be added to this cluster, or runs on a copy of this node's data directory. A copy has the same
//     node id and cluster id as the original, so NodeInfo.ProcessID is used to tell them apart.
//
// Neither rule applies to a cluster that has ever had a second member.
package peer
