// Package endpoint helps the Go client and coordctl to find their cluster. It reads the COORD_
// variables of the environment, identifies clusters, and checks that all endpoints belong to the same
// one. It also has what both ends of a connection must agree on: [MetadataKey], [ErrorDomain], and which
// addresses may be used without TLS ([IsLoopback]).
//
// The package opens no connections. Its callers ask the nodes for their status and pass the answers.
//
// # Rules
//
// B9. A client belongs to one cluster.
//
//   - Before its first session, the client asks all its endpoints for their status, and all addresses
//     if an endpoint is a DNS name. It fails if the nodes that answer belong to several clusters. It
//     also fails if two of them are copies of one data directory: they have the same node id, but run
//     at the same time as different processes.
//   - Once a leader has answered, the other endpoints have another 100 ms to do so, or as long as the
//     leader took if that is more. An endpoint that is down is not checked.
//   - Later the client ignores nodes of other clusters.
//   - A cluster and one that was restored from its backup are two clusters. So are two clusters whose
//     logs come from the same backup of an etcd.
//   - If the client's cluster does not answer, the client continues in the cluster that was
//     restored from it. If there are several, it waits. A client whose user named the cluster, with
//     COORD_CLUSTER or WithCluster, never changes it.
//   - The client names its cluster in the metadata coord-cluster of each call except Status. A node
//     of another cluster refuses the call with the reason WRONG_CLUSTER. The check is needed
//     because a load balancer may connect the client to another node than before.
//
// Two ids are compared only if both nodes have sent them. Nodes of older releases send fewer ids, and
// a new node has no cluster yet.
package endpoint
