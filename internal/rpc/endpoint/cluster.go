package endpoint

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/rpcerror"
)

// MetadataKey is the request metadata key under which a client specifies the cluster that a call is
// intended for. The value is the result of [Cluster.String].
const MetadataKey = "coord-cluster"

// maxClusterText is the maximum length of a Cluster's string form, in bytes.
const maxClusterText = 256

// A Cluster identifies a cluster. The zero value means no cluster, or an unknown one.
type Cluster struct {
	ID string
	// Engine is the ID of the etcd cluster that stores the log. It is empty with the raft engine. It
	// distinguishes two clusters that were restored from the same etcd backup and therefore have the same ID
	// field.
	Engine string
}

// ClusterOf returns the cluster of the node that sent s.
func ClusterOf(s *coordv1.StatusResponse) Cluster {
	return Cluster{ID: s.GetClusterId(), Engine: s.GetEngineClusterId()}
}

// ParseCluster parses the result of [Cluster.String]. An empty string yields the zero Cluster.
func ParseCluster(text string) (Cluster, error) {
	id, engine, _ := strings.Cut(text, "/")
	invalid := func(r rune) bool { return r <= ' ' || r > '~' }
	if text != "" && id == "" || len(text) > maxClusterText || strings.ContainsFunc(text, invalid) {
		return Cluster{}, errors.New("not a valid cluster ID; find the ID with coordctl status -o json")
	}
	return Cluster{ID: id, Engine: engine}, nil
}

// String returns ID, or ID/Engine if the engine has an id.
func (c Cluster) String() string {
	if c.Engine == "" {
		return c.ID
	}
	return c.ID + "/" + c.Engine
}

// Matches reports whether c and d might be the same cluster. It compares only the IDs that are set in both.
func (c Cluster) Matches(d Cluster) bool {
	same := func(a, b string) bool { return a == "" || b == "" || a == b }
	return same(c.ID, d.ID) && same(c.Engine, d.Engine)
}

// Or returns c, with any empty IDs filled in from d.
func (c Cluster) Or(d Cluster) Cluster {
	return Cluster{ID: cmp.Or(c.ID, d.ID), Engine: cmp.Or(c.Engine, d.Engine)}
}

// RestoredFrom reports whether node's cluster was restored from a backup of old. The backup may be a
// coordd backup or an etcd backup.
func RestoredFrom(node *coordv1.StatusResponse, old Cluster) bool {
	c := ClusterOf(node)
	if c.ID == "" || old.ID == "" || c.Matches(old) {
		return false
	}
	return c.ID == old.ID || slices.Contains(node.GetRestoredFrom(), old.ID)
}

// A NodeStatus is the status of the node that an endpoint leads to.
type NodeStatus struct {
	Endpoint string
	Status   *coordv1.StatusResponse
}

// WithoutLeftovers returns nodes without those that are left over from a recovery. A node is a leftover if
// it has no leader, and a cluster restored from its cluster's backup has taken over the peer address of
// one of its members. A trial restore at other addresses therefore never replaces a cluster that is merely
// holding an election.
func WithoutLeftovers(nodes []NodeStatus) []NodeStatus {
	return slices.DeleteFunc(slices.Clone(nodes), func(old NodeStatus) bool {
		reusesAddress := func(m *coordv1.Member) bool {
			return slices.ContainsFunc(old.Status.GetMembers(), func(o *coordv1.Member) bool { return o.GetPeerAddress() == m.GetPeerAddress() })
		}
		return old.Status.GetLeaderId() == "" && slices.ContainsFunc(nodes, func(n NodeStatus) bool {
			return slices.Contains(n.Status.GetRestoredFrom(), old.Status.GetClusterId()) && slices.ContainsFunc(n.Status.GetMembers(), reusesAddress)
		})
	})
}

// CheckSameCluster returns an error if the nodes belong to several clusters, or if two of them are
// copies of one data directory. The error names the endpoints and says what to do.
//
// A node that restarted between two responses looks like two copies. CheckSameCluster therefore calls
// getStatus to query such endpoints again.
func CheckSameCluster(nodes []NodeStatus, getStatus func(endpoint string) (*coordv1.StatusResponse, error)) error {
	if groups := groupByCluster(nodes); len(groups) > 1 {
		return rpcerror.New("", fmt.Sprintf("the endpoints belong to %d clusters: %s", len(groups), listClusters(groups)),
			"list only one cluster's endpoints, or set COORD_CLUSTER to its ID; to form a single cluster, start the nodes with --join")
	}
	for _, suspects := range findCopies(nodes) {
		var again []NodeStatus
		for _, n := range suspects {
			if status, err := getStatus(n.Endpoint); err == nil {
				again = append(again, NodeStatus{n.Endpoint, status})
			}
		}
		if copies := findCopies(again); len(copies) > 0 {
			return fmt.Errorf("the nodes at %s are copies of one data directory (node %s): stop all but one of them, "+
				"empty the data directories of the others, and add those as new members. %s",
				listEndpoints(copies[0]), copies[0][0].Status.GetNodeId(), DiscardWarning)
		}
	}
	return nil
}

// MismatchError returns the error to report when a client expects the cluster want, but all of its
// endpoints belong to other clusters.
func MismatchError(want Cluster, nodes []NodeStatus) error {
	text := fmt.Sprintf("no endpoint belongs to cluster %s: %s", want, listClusters(groupByCluster(nodes)))
	for _, n := range nodes {
		if RestoredFrom(n.Status, want) {
			return rpcerror.New("", text, fmt.Sprintf("cluster %s was restored from a backup of the expected cluster, so if the old cluster is gone for good, set COORD_CLUSTER=%[1]s", ClusterOf(n.Status)))
		}
	}
	return rpcerror.New("", text, "check the endpoints and the ID in COORD_CLUSTER")
}

// Replaces reports whether the node is ready, and belongs to a cluster that a client of own will never use. A client
// that has pinned its cluster does not even use one that was restored from it.
func (n NodeStatus) Replaces(own Cluster, pinned bool) bool {
	return n.Status.GetReady() && !own.Matches(ClusterOf(n.Status)) && (pinned || !RestoredFrom(n.Status, own))
}

// ReplacedError returns the error to report when a running client gives up on the cluster own.
func ReplacedError(own Cluster, nodes []NodeStatus) error {
	return rpcerror.New("", fmt.Sprintf("no endpoint belongs to cluster %s: %s", own, listClusters(groupByCluster(nodes))),
		"check the endpoints; to use the new cluster, restart this program, and update COORD_CLUSTER if it is set")
}

// Successor returns the cluster that was restored from a backup of old, or the zero Cluster if
// there is none. If there are several, it returns an error.
func Successor(old Cluster, nodes []NodeStatus) (Cluster, error) {
	groups := groupByCluster(slices.DeleteFunc(slices.Clone(nodes), func(n NodeStatus) bool {
		return !RestoredFrom(n.Status, old)
	}))
	switch len(groups) {
	case 0:
		return Cluster{}, nil
	case 1:
		return groups[0].cluster, nil
	}
	return Cluster{}, fmt.Errorf("cluster %s is not responding, and several clusters may have been restored from it: %s; "+
		"set COORD_CLUSTER to the correct one and restart", old, listClusters(groups))
}

// A clusterNodes holds the nodes of one cluster.
type clusterNodes struct {
	cluster Cluster
	nodes   []NodeStatus
}

// groupByCluster groups the nodes by their cluster and keeps their order. It leaves out nodes that
// have no cluster yet.
func groupByCluster(nodes []NodeStatus) (groups []clusterNodes) {
	for _, n := range nodes {
		c := ClusterOf(n.Status)
		if c.ID == "" {
			continue
		}
		i := slices.IndexFunc(groups, func(g clusterNodes) bool { return g.cluster.Matches(c) })
		if i < 0 {
			i = len(groups)
			groups = append(groups, clusterNodes{cluster: c})
		}
		if groups[i].cluster.Engine == "" {
			groups[i].cluster = c
		}
		groups[i].nodes = append(groups[i].nodes, n)
	}
	return groups
}

// findCopies returns one group for each node ID that is reported by more than one process.
func findCopies(nodes []NodeStatus) (groups [][]NodeStatus) {
	seen := make(map[string]bool)
	for i, n := range nodes {
		id, process := n.Status.GetNodeId(), n.Status.GetProcessId()
		if id == "" || seen[id] {
			continue
		}
		seen[id] = true
		same := []NodeStatus{n}
		for _, m := range nodes[i+1:] {
			if m.Status.GetNodeId() == id && m.Status.GetProcessId() != process {
				same = append(same, m)
			}
		}
		if len(same) > 1 {
			groups = append(groups, same)
		}
	}
	return groups
}

// listClusters formats each cluster with its endpoints.
func listClusters(groups []clusterNodes) string {
	texts := make([]string, len(groups))
	for i, g := range groups {
		texts[i] = fmt.Sprintf("%s at %s", g.cluster, listEndpoints(g.nodes))
	}
	return strings.Join(texts, ", ")
}

func listEndpoints(nodes []NodeStatus) string {
	texts := make([]string, len(nodes))
	for i, n := range nodes {
		texts[i] = n.Endpoint
	}
	return strings.Join(texts, " and ")
}

// DiscardWarning is appended to any advice to discard one of several clusters.
const DiscardWarning = "Before you discard a cluster, stop its clients and back it up with coordctl snapshot save. Its data and locks will be lost, " +
	"and the remaining cluster may issue lower fencing tokens"
