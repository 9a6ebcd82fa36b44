// Package etcdclient connects a node to an external etcd cluster.
//
// etcd's own client spreads requests over all endpoints that accept connections, including members that
// cannot reach their peers. A [Client] has the same API, but sends everything over one connection to a
// healthy member. It prefers etcd's leader, which saves a round trip per request.
//
// # Health checks
//
// A probe is a linearizable read of one key. It needs no special permissions, and succeeds only on a voting
// member that is in contact with a quorum. The client probes its connection four times a second. It sends
// no gRPC keepalive pings, so etcd's limit on their rate does not matter.
//
// While a probe is late or failing, the client opens new connections to all endpoints. An endpoint may be
// a load balancer or a DNS name for several members, so each new connection may reach a different member.
// Each one also reads the TLS files again.
//
// # Invariants
//
//  1. The client gives up a connection only for one that has passed a probe. If all of etcd is slow or
//     down, the client stays where it is.
//  2. Calls and streams on an abandoned connection fail with the code Unavailable. clientv3 then retries
//     reads and lease renewals, and resumes watches. The outcome of a write is unknown, and the caller
//     decides whether to retry it.
//  3. A response with another etcd cluster's ID never reaches the caller.
//
// The client uses only the configured endpoints, because the addresses that members advertise may be
// unreachable from this node.
package etcdclient
