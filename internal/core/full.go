package core

import "strings"

// The error message of every rejection for lack of capacity contains one of these phrases.
const (
	ClusterIsFull = "the cluster is low on" // followed by the resource
	EtcdIsFull    = "etcd is low on space"
)

// ReportsFullCluster reports whether the reason for a job's failure includes a rejection for lack of
// capacity. Only state machine version 11 decides by text (rule E11), and its stored logs depend on the
// exact phrases.
func ReportsFullCluster(reason string) bool {
	return strings.Contains(reason, ClusterIsFull) || strings.Contains(reason, EtcdIsFull)
}
