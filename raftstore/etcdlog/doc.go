// Package etcdlog implements raftstore.Engine on etcd. The log consists of keys in an etcd cluster, which
// other programs may use as well. A node is a client of etcd and stores nothing itself.
//
// # Keys
//
// All keys begin with Config.Prefix, so that several coordd clusters can share one etcd:
//
//	cluster           the id of the coordd cluster
//	entry/00..042     entry 42: the term in which it was appended, and its data
//	first, tail       the first entry that is still there, and the last one
//	heir              the node that should lead next, after a transfer of the leadership
//	leader            the present leader; etcd deletes the key when the lease of that node ends
//	member/ID         a running node; etcd deletes the key when its lease ends
//	snapshot          the manifest: which snapshots exist
//	snapshot/NAME/N   the chunks of a snapshot
//
// A term is the revision at which the key leader was created. etcd never uses a revision twice.
//
// # Protocol
//
//  1. A node becomes the leader by creating the key leader, if it does not exist. The same transaction
//     reads tail, first and the manifest. Because of step 2 nobody else changes that tail.
//  2. The leader appends entry i with a transaction on two conditions: the key leader is still that of its
//     term, and tail is i-1. The transaction then sets tail to i. The second condition stops a duplicate
//     of the transaction that arrives so late that entry i was appended, or even truncated, before.
//  3. If an append gets no response, the leader repeats it until it gets one: the entry was written now or
//     by an earlier attempt, or it can never be written. A read instead would prove nothing, because an
//     entry that is missing now may still be written.
//  4. All other writes of a leader have the first condition too: chunks, the manifest, and the truncation of
//     the log. The truncation changes first and deletes the entries before it in one transaction. It
//     keeps the previous snapshot for nodes that are still reading it.
//  5. A follower reads everything at one revision and watches the keys from the next revision on. Each entry
//     must have the index after the last one. If it has not, or if etcd has compacted the revisions
//     that the follower needs, the follower reads everything again.
//  6. The leader confirms its term for a read (Engine.Confirm) by a linearizable read of the key leader.
//
// # Invariants
//
//  1. One goroutine, Engine.run, calls the Machine and is the only one that appends entries.
//  2. The only decision that depends on a clock is when to stop leading: a leader that cannot renew its lease
//     in time stops by its own clock before etcd deletes its key. If its clock is wrong, etcd still
//     refuses its appends because of step 2.
//  3. After an entry that cannot be applied, this node writes and applies nothing more.
//
// # Embedded etcd
//
// With coordd's own etcd (see [Embedded]) the members of the coordd cluster are those of etcd, and the node
// whose member leads etcd also leads coordd.
//
// # What this package does not notice
//
// An etcd that was restored from a backup may have lost entries. A node that has applied more entries than
// the log has fails with an explanation. A node that starts after the restore notices it only by Config.MinIndex.
package etcdlog
