// Package peer lets the nodes of a cluster identify, discover and authenticate each other. It has three
// parts:
//
//   - [Identity] identifies this node. It is stored in node.json in the data directory.
//   - [Mux] is the peer port, over which nodes communicate.
//   - [Form] bootstraps a cluster from fresh nodes.
//
// The package is independent of the data that raft replicates, and changes the raft configuration only once,
// at bootstrap. Clients never use the peer port.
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
//  3. A raft connection targets a specific node, not just an address. The dialing node sends the id that the
//     raft configuration lists for the address, and a node with a different id rejects the connection. etcd
//     performs its own check: its requests carry the cluster id and the member id, which is derived from the
//     node id (see internal/node/etcd).
//
//  4. A data directory only ever adopts one cluster id. The id is persisted before any other node learns that
//     it was adopted. Both ends of a raft connection must have the same cluster id.
//
//  5. Only the node that created a cluster id decides that cluster's initial configuration. It decides once,
//     in a single write to node.json, and includes only nodes that have already adopted the id.
//
//  6. Apart from etcd traffic, the port does not respond to input that lacks the magic prefix. An unknown
//     host can tie up a connection only for the duration of a handshake.
//
//  7. With TLS (MuxConfig.TLS), nodes authenticate with certificates. The dialing node's certificate must be
//     signed by the peer CA, allow server authentication too, and be valid for the node's advertised host.
//     The accepting node's certificate must be valid for the host that was dialed. A certificate alone does
//     not confer membership, and only info connections are open to non-members. For the other kinds, the
//     certificate must be valid for the host that the configuration lists for the dialing node. If the
//     accepting node does not recognize that node, it asks other members. For etcd connections, any member's
//     host is accepted, because the sender is identified only later, inside the etcd request.
//
//  8. For each other member, a node stores the highest log index that the member has ever reported as
//     applied. This is the member's last seen index, and the node sends it whenever the two connect. Applied
//     entries are durable and are never rolled back, so a node whose log ends before its last seen index has
//     lost acknowledged entries. Such a node exchanges no raft traffic with a member that has recorded the
//     higher index, and exits with ErrOldCopy. Every node queries all members before it starts raft. etcd
//     connections do not carry a last seen index.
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
// Checking at connection time is sufficient. Any data loss happened before the process started, and although
// raft connections are long-lived, they do not survive a restart. A member that has recorded a higher index
// therefore reports it before sending the new process any raft message. Indexes that members record later
// describe data that the process really has.
//
// The last seen index is compared with MuxConfig.LastIndex, which is the higher of two values: the end of the
// log when it was opened, and the last entry applied since. A node that has lost nothing never falls below
// its last seen index, even while it installs a snapshot. Truncating uncommitted entries is also safe,
// because they were never applied.
//
// A node accepts a last seen index from two sources. One is a member that it dialed by id, and whose
// certificate it verified if TLS is enabled. The other is any node that opens a connection other than info,
// since that node must be a member (invariant 7). Non-voters are treated the same as voters.
//
// A removed member's index is discarded, because node ids are never reused. Replacement nodes and nodes
// restored from a backup have new ids, so they have no last seen index.
//
// A loss goes undetected in these cases:
//
//   - No reachable member has polled the node since the copy was made. For example, A and B acknowledge an
//     entry that C lacks while C is partitioned from B. If A then fails and B is restored from a copy, B and
//     C elect a leader without the entry.
//   - The lost entries were applied after the most recent poll. Polls are 10 s apart.
//   - The lost entries were acknowledged but not yet applied, and the node's log still reaches its last seen
//     index.
//
// A node that turns out to be an old copy exits but leaves its data in place, unlike a node with corrupt data
// (Identity.ResetDamaged). The only evidence comes from other nodes, and without TLS any host can impersonate
// a node.
//
// # Formation
//
// All N nodes are started with the same list of N peer addresses. A fresh node repeatedly requests a NodeInfo
// from each address, and responds to the other nodes' requests. Each request also carries the sender's
// cluster id, if it has one.
//
//   - If another node has a cluster id, the fresh node adopts it. The exception is a single-node cluster
//     whose --join does not list the fresh node. The fresh node then waits, because the other node may still
//     be reset when it is restarted with --join (see below).
//   - If all N nodes have responded with the same list and no cluster id, the node whose address sorts first
//     becomes the forming node. It creates a cluster id and queries all nodes again. A fresh node adopts the
//     id if the request comes from an address on its list.
//   - Once all N nodes have responded with the new cluster id, the forming node decides the initial
//     configuration: these N ids at these N addresses. Only the forming node bootstraps raft, and the others
//     receive the configuration through replication. etcd members need the configuration before they start,
//     so with etcd the other nodes request it (Mux.AwaitMembership).
//
// No node is ever in two initial configurations. To prove this, consider any two decisions. By invariant 5,
// each was written by the node that created its cluster id. Each id has one creator, because ids are random,
// and each creator decides once, because its Phase only moves forward. The two decisions therefore have
// different cluster ids. By invariant 5, every node in a decision has adopted that decision's cluster id, and
// by invariant 4, a node adopts only one id. So the two configurations share no node, and by invariants 3 and
// 4 there is no raft connection between them. Forming two clusters at the same N addresses thus takes 2N data
// directories: every node's directory must have been wiped or swapped in between.
//
// The proof does not depend on address order, identical lists or timing. Those only make it likely that
// exactly one node creates an id and that formation completes. In particular:
//
//   - A crash at any point is safe. Each step is one atomic, synced write, and a restarted node resumes from
//     its recorded phase. If the forming node crashes between its decision and raft's first write, it
//     bootstraps again with the same servers.
//   - A node that is wiped during formation becomes a new node. If the forming node has not decided yet, the
//     new node adopts the id and takes the old node's place. If the decision includes the old node, the
//     remaining nodes form a quorum without it, and the new node waits to be added. The same is true with
//     etcd, because a node never starts with a configuration that lacks its own id.
//   - If the forming node is wiped before it decides, the nodes that adopted its id belong to a cluster that
//     can never form. They reject every other cluster and report why, until they are wiped too. If they were
//     allowed to switch, the old directory could reappear and form a second cluster that includes them.
//   - If the lists differ, two nodes may each sort first in their own list and create an id. Each needs every
//     node on its list, but a node on both lists adopts only one of the ids. The other cluster never forms,
//     and its forming node reports which nodes reject it and why.
//
// A simpler protocol would let the first node bootstrap as soon as all nodes report that they have no data.
// That protocol lacks this guarantee: between its response and the bootstrap, a node may be wiped, restarted
// with a different list, or claimed by another forming node.
//
// After the decision, raft owns the configuration, and --join does not add members. A node must not start if
// its recorded phase is PhaseMember but its raft data is missing; see Identity.ConfirmMember.
//
// # Single-node clusters
//
// A node that is first started without --join forms a single-node cluster. This typically happens when a
// system package is installed. If three such nodes were then given the same --join, they would remain three
// clusters that clients mistake for one. Two rules prevent this:
//
//   - If the cluster was never used, the node resets itself to a new node (Identity.ResetUnused) and forms a
//     cluster with the others. In the proof above, this counts as a wipe.
//   - Otherwise, the node queries the addresses on its list before it serves clients (Mux.FindConflicts). It
//     rejects clients while any of those nodes belongs to another cluster, runs on a copy of this node's data
//     directory, or is waiting to be added to this cluster. Copies share the node id and cluster id, so they
//     are distinguished by NodeInfo.ProcessID.
//
// Neither rule applies to a cluster that has ever had a second member.
package peer
