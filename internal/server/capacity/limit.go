package capacity

import "coordd.dev/internal/core/cow"

// A Resource is something that a node can run out of. Nodes exchange these names.
type Resource string

// Memory limits the heap usage of the state. Any other resource limits its encoded size.
const (
	Memory Resource = "memory"
	Disk   Resource = "disk"
	Etcd   Resource = "etcd"
)

// EtcdDatabase limits everything that is stored in etcd, rather than the state. See [Guard.TrackDatabase].
const EtcdDatabase Resource = "etcd_database"

// QuotaName returns the name of the resource in usage reports, metrics and error details.
func (r Resource) QuotaName() string { return string(r) + "_bytes" }

func (r Resource) of(s cow.Size) int64 {
	if r == Memory {
		return s.Memory
	}
	return s.Encoded
}

// A Limit is the size of the state that one resource of a node can hold. All sizes are in bytes.
type Limit struct {
	Node     string   `json:"node"` // display name
	Resource Resource `json:"resource"`
	Budget   int64    `json:"budget"`            // amount of the resource available to the node
	Bytes    int64    `json:"bytes"`             // size of the state at which payloads are rejected
	Reserve  int64    `json:"reserve"`           // see the package documentation
	Assumed  bool     `json:"assumed,omitempty"` // the limit is a guess, so it only causes warnings

	// Serving is the part of Bytes that the node's clients used when it reported the limit.
	Serving int64 `json:"serving,omitempty"`
}

// NewLimit returns a limit with the default reserve. The state can exceed it by up to 2.5 reserves.
func NewLimit(r Resource, budget, bytes int64) Limit {
	const minReserve = 8 << 20
	return Limit{Resource: r, Budget: budget, Bytes: max(bytes, 0), Reserve: max(bytes/10, minReserve)}
}

// These are the amounts that serving a client counts against a memory limit. Each is half of the actual
// memory usage, because a limit leaves room for two copies of the state, whereas these exist only once.
const (
	ConnectionCost = 16 << 10
	TransportCost  = 4 << 10   // in addition to ConnectionCost, for a gRPC connection
	StreamCost     = 16 << 10  // a gRPC stream, a watch or a waiting unary call
	SubstreamCost  = 8 << 10   // a session on a multiplexed stream
	MapWatchCost   = 160 << 10 // in addition to StreamCost; a follower buffers up to five values for each watch that it forwards
)
