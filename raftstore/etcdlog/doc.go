// Package etcdlog implements [raftstore.Engine] on top of etcd. The log is stored as keys in an etcd
// cluster, which may be shared with other applications. Each node is an etcd client and keeps no local
// copy of the log.
//
// # Keys
//
// All keys start with Config.Prefix, so several coordd clusters can share one etcd cluster:
//
//	cluster           the coordd cluster ID
//	entry/00..042     entry 42: the term in which it was appended, and its data
//	first, tail       the indexes of the first and last entries in the log
//	heir              the target of a leadership transfer
//	leader            the current leader; deleted when its lease expires
//	member/ID         a running node; deleted when its lease expires
//	snapshot          the manifest, which lists the snapshots
//	snapshot/NAME/N   the chunks of a snapshot
//
// The term number is the etcd revision at which the "leader" key was created. Terms are unique because
// etcd never reuses a revision.
//
// # Protocol
//
//  1. A node becomes the leader by creating the "leader" key if it does not exist. The same
//     transaction reads "tail", "first" and the manifest. From then on, step 2 prevents other nodes
//     from changing "tail".
//  2. The leader appends entry i and sets "tail" to i in one transaction. The transaction requires
//     that the "leader" key still belongs to the leader's term and that "tail" is i-1. The second
//     condition rejects a delayed duplicate of the transaction, even if entry i has since been
//     truncated.
//  3. If an append gets no response, the leader retries it. A response settles the outcome: either the
//     entry has been written, or it can no longer be written. Checking whether the entry exists is not
//     enough, because a delayed request could still write it after the read. After a permanent error or
//     10 s of retries, the leader gives up its term. It reports the outcome as unknown if any attempt
//     may have been applied. It keeps its term if etcd has only rejected the entry as too large.
//  4. The leader's other writes (snapshot chunks, the manifest and log truncation) are also
//     conditional on its term. Truncation advances "first" and deletes the preceding entries in one
//     transaction. Unless it is large, the previous snapshot is retained for nodes that are still reading it.
//  5. A follower reads the log at a single revision and then watches for later changes. The follower
//     starts over if it sees a gap in the entry indexes. It also starts over if etcd has compacted the
//     required revisions.
//  6. Before serving a read, the leader confirms its term with a linearizable read of the "leader" key
//     ([Engine.Confirm]).
//
// # Invariants
//
//  1. A single goroutine, Engine.run, calls the state machine and appends entries.
//  2. Only the decision to step down depends on a clock. A leader that cannot renew its lease in time
//     steps down before etcd deletes its key. Even if its clock is wrong, step 2 ensures that etcd
//     rejects its appends once the key is gone.
//  3. If a node cannot apply an entry, it permanently stops writing and applying entries.
//
// # Space
//
// The engine measures etcd's database, including its history and the data of other clients. As the database
// fills, the engine takes snapshots earlier, asks the caller to stop appending payloads ([raftstore.Stats]),
// and finally paces the log ([Engine.Pace]). It compacts etcd only if Config.Compact is set, and never
// defragments it.
//
// # Embedded etcd
//
// When etcd is embedded in coordd (see [Embedded]), the two clusters have the same members. Their
// leaders also run on the same node.
//
// # Limitations
//
// Restoring etcd from a backup can lose log entries. If a running node has already applied any of the
// lost entries, it fails with a descriptive error. A node that starts after the restore can detect the
// loss only by comparing the log with Config.MinIndex.
package etcdlog
