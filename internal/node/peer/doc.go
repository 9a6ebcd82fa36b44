// Package peer lets the nodes of a cluster identify, find and trust each other. It has three parts:
//
//   - [Identity] is who this node is, as stored in node.json in its data directory.
//   - [Mux] is the peer port, on which nodes talk to each other.
//   - [Form] turns fresh nodes into a cluster.
//
// The package does not know what raft replicates, and changes raft's configuration only once: when
// the cluster begins. Clients never use the peer port.
//
// # Connections
//
// The peer port serves four kinds of connections. The first three begin with a handshake:
//
//	raft    messages of raft                                 accepted by Mux.Raft
//	info    one question, who are you, and its answer        answered by the Mux itself
//	calls   calls of clients that a node forwards            accepted by Mux.Calls
//	etcd    HTTP requests between the nodes' etcd members    accepted by Mux.Etcd
//
// A node has connections of the last kind only if it runs a member of etcd in place of raft.
//
// # Invariants
//
//  1. Only one process at a time uses a data directory, because that process locks it.
//
//  2. A node id belongs to the content of one data directory. It is random and does not depend on
//     the node's name or address. An emptied directory gets a new id, so that a node that has lost
//     its log never votes in the name of the node that had the log.
//
//  3. A raft connection leads to a node, not just to an address. The dialing node sends the id that
//     raft's configuration has for the address, and a node with another id refuses. etcd checks
//     this itself: its requests name the cluster and the member, whose id is made from the node's
//     id (see internal/node/etcd).
//
//  4. A data directory adopts one cluster id in its life. The id is on disk before any other node
//     hears that this node has adopted it. A raft connection needs the same cluster id on both
//     sides.
//
//  5. Only the node that created a cluster id decides the first configuration of that cluster. It
//     does so once, in one write of its record, and includes only nodes that have already adopted
//     the id.
//
//  6. The port does not answer bytes that do not begin with the magic string, except if they are
//     for etcd. An unknown host can occupy one connection for the duration of a handshake, and no
//     more.
//
//  7. With TLS (MuxConfig.TLS) a certificate proves who a node is. The dialing node needs a
//     certificate that is signed by the peer CA, is valid for servers too, and is valid for the
//     host at which the node says that it is reached. The answering node needs one for the host
//     that was dialed. Everything except info connections is for members only: the certificate must
//     be valid for the host that the configuration has for the node. If this node does not know the
//     dialing node, it asks other members. A certificate alone makes nobody a member. For etcd's
//     connections the certificate must be valid for the host of any member, because the request
//     says only later, and to etcd, which member sent it.
//
//  8. A node stores, for each other member, the highest log index that the member ever reported as
//     applied. This is the member's last seen index. The node sends it whenever the two connect.
//     What a node has applied is on its disk and is never truncated, so a node whose log ends
//     before its last seen index has lost entries that it had confirmed. Such a node exchanges no
//     byte of raft with a member that knows this, and ends with ErrOldCopy. Before its raft starts,
//     it asks all members. Connections of etcd carry no last seen index.
//
// Without TLS, ids and addresses are believed. Any host on the network can then make a fresh node
// adopt a cluster that does not exist, or end a node by claiming a last seen index that it never
// reached.
//
// # Old copies of a data directory
//
// A data directory that was restored from a copy, or whose disk lost confirmed writes, looks like
// any other. Its node would vote as if it had never had the missing entries, and the cluster could
// lose an acknowledged entry (TestOldCopyLosesEntries in raftstore/hraft does that). Only other
// nodes can know, which is the purpose of invariant 8.
//
// It is enough to check when nodes connect. Raft keeps its connections for long, but none outlives
// a process, and what a node has lost, it lost before its process started. A member that knows a
// higher index therefore reports it before this process gets any raft message from that member.
// What members learn later, they learn about the data that this process has. These end at
// MuxConfig.LastIndex: the end of the log when it was opened, or the last entry applied since,
// whichever is higher. A node that has lost nothing is never below its last seen index: not while
// it installs a snapshot, and not when raft truncates entries that were never committed, because
// those were never applied.
//
// A node believes a last seen index from these nodes: the member that it dialed by id, with TLS
// also proved by a certificate for its address, and any node that dials for more than info, since
// it must be a member (invariant 7). Nodes without a vote count like all others. The index of a
// removed member is forgotten, because nobody ever gets that id again. Replaced nodes and nodes of
// a restored backup have no last seen index, because their ids are new.
//
// Some losses are not detected:
//
//   - No reachable node has asked the node since the copy was made. For example, A and B
//     acknowledge an entry that C lacks, C cannot reach B, B comes back from a copy, and A is dead:
//     then C and B elect a leader without the entry.
//   - Entries that the node applied between two rounds of questions, which are 10 s apart.
//   - Entries that the node had acknowledged but not applied, once it has caught up with its last
//     seen index.
//
// A node that finds itself to be an old copy ends but keeps its data, unlike a node with damaged
// data (Identity.ResetDamaged). It knows this only from other nodes, and without TLS any host can
// claim to be one.
//
// # Formation
//
// All nodes are started with the same command line, which lists the peer addresses of all N nodes.
// A fresh node asks each address for its NodeInfo, again and again, and answers the others. By
// being asked a node also learns the cluster id of the node that asks, if that has one.
//
//   - If another node has a cluster id, the fresh node adopts it. There is one exception: it waits
//     if the other node is the only member of its cluster and was not started with a --join that
//     contains this node, because that node may still be reset when it gets its --join (see below).
//   - If all N nodes have answered, none has a cluster id, all have the same list, and this node's
//     address sorts first in the list, then this node creates a cluster id and asks all nodes
//     again. It is now the forming node. A fresh node adopts the id when a node at an address of
//     its list asks.
//   - When all N nodes have answered the forming node with its cluster id, the forming node
//     decides: the first configuration is these N ids at these N addresses. Only the forming node
//     bootstraps raft with it; the raft of the others learns it through raft. Members of etcd need
//     the configuration before they start, so the other nodes ask for it (Mux.AwaitMembership).
//
// No node is ever in two configurations. Proof: take two decisions. By invariant 5 each was written
// by the node that created the cluster id. Ids are random, so each id has one creator, and a record
// only moves forward (Phase), so a creator decides once. The two decisions therefore have different
// cluster ids. By invariant 5 every node in either decision had adopted that decision's cluster id,
// and by invariant 4 a node adopts only one: so the two have no node in common. By invariants 3 and
// 4 no raft connection crosses between them. Two clusters at the same N addresses thus need 2N data
// directories: each node's directory was emptied or exchanged in between.
//
// The proof uses neither the order of the addresses, nor that the lists are equal, nor any timing.
// Those only make it likely that one node alone creates an id, and that it finishes. In particular:
//
//   - A crash at any point is harmless. Each step is one atomic, synced write, and a restarted node
//     continues from its phase. If it crashed after the decision and before the first write of
//     raft, it is bootstrapped again, with the same servers.
//   - A node that is wiped while the cluster forms is another node. If the old one had not adopted
//     the id, or the forming node has not decided, the new one adopts the id and is decided
//     instead. If the decision names the old one, the cluster starts without it, has a quorum of
//     the rest, and the new node waits to be added. The same holds with etcd, because no node
//     starts with a configuration that does not have its own id.
//   - If the forming node is wiped before it has decided, the nodes that adopted its id belong to a
//     cluster that nobody can decide any more. They refuse every other cluster, and say so, until
//     they are wiped too. If they could change their minds, the old directory could come back and
//     decide a second cluster that includes them.
//   - With different lists two nodes may each be first in their own list, and each create an id.
//     Each needs all nodes of its list, and a node that is in both lists adopts one of the ids. So
//     the other cluster is never decided, and its forming node reports who refuses it and why.
//
// A simpler protocol, in which the first node bootstraps as soon as all say that they have no data,
// does not have this property. Between the answer and the bootstrap a node may be wiped, restarted
// with another list, or taken by another first node.
//
// After the decision the configuration belongs to raft, and --join adds nobody to it. A member
// whose raft data are gone while its record still says PhaseMember must not start: see
// Identity.ConfirmMember.
//
// # Clusters of one node
//
// A node that was started once without --join, as packages do when they are installed, has formed a
// cluster by itself. Three such nodes that then get the same --join would be three clusters that
// clients take for one. Two rules prevent this:
//
//   - If nobody has used the cluster, the directory becomes that of a new node
//     (Identity.ResetUnused), which forms a cluster with the others. For the proof above this
//     counts as wiped.
//   - Otherwise the node asks the addresses of its list before it serves clients
//     (Mux.FindConflicts). It serves nobody as long as a node there belongs to another cluster,
//     runs on a copy of this node's data directory, or waits to be added to this cluster. Copies
//     have the same node id and cluster id; NodeInfo.ProcessID tells them apart.
//
// Neither rule concerns a cluster that ever had another member.
package peer
