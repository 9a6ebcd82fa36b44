package core

import "strings"

// Every rejection for lack of capacity contains one of these phrases. The state machine looks for them,
// so changing one needs a new version of the machine.
const (
	ClusterIsFull = "the cluster is low on" // followed by the resource
	EtcdIsFull    = "etcd is low on space"
)

// ReportsFullCluster reports whether the reason for a job's failure includes a rejection for lack of
// capacity (rule E11).
//
// The text is all that the clients of earlier releases send. Blaming the cluster for every failure while
// it is full would need no text, but invalid jobs would then stay in their channel and keep it full.
func ReportsFullCluster(reason string) bool {
	return strings.Contains(reason, ClusterIsFull) || strings.Contains(reason, EtcdIsFull)
}
