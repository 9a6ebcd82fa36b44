// Package endpoint helps the Go client and coordctl locate their cluster. It reads the COORD_*
// environment variables and the credentials that they name, identifies clusters, and verifies that all
// endpoints belong to the same cluster.
//
// Clients and nodes also share two definitions from this package. [MetadataKey] is the metadata key
// for the cluster ID, and [IsLoopback] determines which addresses may be used without TLS.
//
// The package opens no connections. Callers query each node's status and pass in the responses.
//
// # Rules
//
// B9. A client belongs to one cluster.
//
//   - Before opening its first session, the client queries the status of every endpoint. If a DNS name
//     resolves to several addresses, the client queries them all. The check fails if the responding
//     nodes belong to different clusters. It also fails if two running processes report the same node
//     ID, which indicates that a data directory was copied. It ignores a leaderless node whose cluster
//     has been restored at one of its members' addresses.
//   - Once a leader responds, the client gives the remaining endpoints another 100 ms. On a slow
//     network, it extends this timeout to match the leader's response time, up to one second.
//     Endpoints that do not respond in time are not checked.
//   - After this initial check, the client ignores nodes from other clusters.
//   - A cluster restored from a backup is distinct from the original. Likewise, two clusters restored
//     from the same etcd backup are distinct.
//   - If the client's cluster stops responding, the client looks for a replacement restored from that
//     cluster's backup. If there is exactly one replacement, the client switches to it. If there are
//     several, the client waits. Pinning the cluster with COORD_CLUSTER or WithCluster disables
//     switching.
//   - If all endpoints belong to a ready cluster that the client cannot switch to, and 30 s have passed,
//     the client's calls fail. It keeps looking for its own cluster.
//   - The client sends its cluster ID in the coord-cluster metadata of every call except Status. A
//     node in a different cluster rejects the call with WRONG_CLUSTER. This check is needed because a
//     load balancer might route a new connection to a different node.
//
// To decide whether two nodes belong to the same cluster, the package compares only the IDs that both
// nodes report. An ID can be missing if a node has not joined a cluster yet.
package endpoint
