// Package endpoint helps the Go client and coordctl locate their cluster. It reads the COORD_*
// environment variables, identifies clusters, and verifies that all endpoints belong to the same
// cluster. It also defines two conventions shared by clients and nodes: [MetadataKey], and which
// addresses may be used without TLS ([IsLoopback]).
//
// The package opens no connections. Callers query each node's status and pass in the responses.
//
// # Rules
//
// B9. A client belongs to one cluster.
//
//   - Before opening its first session, the client queries the status of every endpoint, including
//     every address that a DNS name resolves to. It fails if the responding nodes belong to different
//     clusters. It also fails if two concurrent processes report the same node ID, which means that a
//     data directory was copied.
//   - Once a leader responds, the client waits for the remaining endpoints for 100 ms or the leader's
//     response time, whichever is longer. Endpoints that are down are not checked.
//   - After this initial check, the client ignores nodes from other clusters.
//   - A cluster restored from a backup is distinct from the original. Likewise, two clusters restored
//     from the same etcd backup are distinct.
//   - If its cluster stops responding, the client switches to a cluster restored from that cluster's
//     backup. If there are several candidates, it waits. A client pinned with COORD_CLUSTER or
//     WithCluster never switches.
//   - The client sends its cluster ID in the coord-cluster metadata of every call except Status. A
//     node in a different cluster rejects the call with WRONG_CLUSTER. This check is needed because a
//     load balancer may route a new connection to a different node.
//
// IDs are compared only if both nodes report them. Older releases omit some IDs, and a node that has
// not joined a cluster has no cluster ID.
package endpoint
