// Package etcd runs a member of an etcd cluster inside this process, for the engine in
// raftstore/etcdlog. The members are the nodes of the coordd cluster, and no others.
//
// The package opens no port. Requests of other members arrive on a listener that the caller
// provides (Config.PeerListener), which is part of coordd's peer port. Requests to other members go
// to their peer ports. The only client is in this process (Member.Client).
//
// # Members and nodes
//
// The peer URL of a member is http://ID@ADDRESS, with the id of the coordd node as the user name
// and the address of its peer port. This has two purposes:
//
//   - etcd's configuration tells which node is which member, even before the node has run.
//   - etcd derives the id of a founding member from its URL. A node whose directory was wiped has
//     another node id, so it is another member and cannot vote in the name of the old one.
//
// The URLs also say whether the peer ports use TLS. Since they are part of the configuration, a
// cluster cannot change between plain text and TLS.
//
// # Invariants
//
//  1. A member starts without a log only if its node never had one. The caller checks this with the
//     identity in the data directory.
//
//  2. A member refuses requests that are meant for another member. etcd sends the ids of the
//     cluster and of the member with each request that changes anything.
//
//  3. etcd never ends the process. A message that etcd logs as fatal ends only the goroutine that
//     logs it. Failed then tells the node to stop in an orderly way.
//
//  4. Everything that a member finds on disk when it starts is synced before the member answers
//     anyone, because etcd assumes that whatever it can read is synced. For the same reason the
//     member installs the newest database that it had, which a power failure may have replaced by
//     an older one.
package etcd
