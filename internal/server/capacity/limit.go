package capacity

import (
	"cmp"
	"slices"

	"coordd.dev/internal/core/cow"
)

// A Resource is something that a node can run out of. Nodes exchange these names.
type Resource string

// The resources that limit the size of the state. For Memory, the limit applies to the state's heap usage.
// For the others, it applies to the state's encoded size.
const (
	Memory Resource = "memory"
	Disk   Resource = "disk"
	Etcd   Resource = "etcd"
)

// EtcdDatabase limits everything that is stored in etcd, rather than the state. See [Guard.TrackDatabase].
const EtcdDatabase Resource = "etcd_database"

// SmallestDisk is a voter's disk that is much smaller than the disks of a quorum. It only causes warnings.
const SmallestDisk Resource = "smallest_disk"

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
	Bytes    int64    `json:"bytes"`             // size that payloads alone can reach
	Reserve  int64    `json:"reserve"`           // see the package documentation
	Assumed  bool     `json:"assumed,omitempty"` // the limit only causes warnings, for example because it is a guess

	// Serving is the cost of the node's clients when it reported the limit. Sessions is the part of that
	// cost that belongs to class Coordination.
	Serving  int64 `json:"serving,omitempty"`
	Sessions int64 `json:"sessions,omitempty"`
}

// NewLimit returns a limit with the default reserve. The state can exceed the limit by a little more than
// three times the reserve.
func NewLimit(r Resource, budget, bytes int64) Limit {
	const minReserve = 8 << 20
	return Limit{Resource: r, Budget: budget, Bytes: max(bytes, 0), Reserve: max(bytes/10, minReserve)}
}

// SetClients records the cost of a node's clients.
func (l *Limit) SetClients(clients Load) {
	l.Serving, l.Sessions = clients.Total(), clients[Coordination]
}

func (l *Limit) clients() Load {
	return Load{Coordination: l.Sessions, Serving: l.Serving - l.Sessions}
}

// busiest returns the per-class maximum of two nodes' costs.
func busiest(a, b Load) Load {
	return Load{Coordination: max(a[Coordination], b[Coordination]), Serving: max(a[Serving], b[Serving])}
}

// A Voter describes the capacity of a voting member, which may be this node.
type Voter struct {
	Limits    []Limit // as last reported; a resource without a limit is unlimited
	Reachable bool
}

// Enforced returns the limits that apply to a cluster, at most one per resource.
//
// The memory limit and the etcd quota come from the smallest voter, even while it is unreachable. That
// voter could never catch up with a larger state, and etcd stops if any member exceeds its quota. A full
// disk, however, affects only one node. The disk limit is therefore the largest size that a quorum of the
// reachable voters can store.
func Enforced(voters []Voter) []Limit {
	var limits, disks []Limit
	spare := -(len(voters)/2 + 1) // reachable voters beyond a quorum
	for _, v := range voters {
		if v.Reachable {
			spare++
		}
		for _, l := range v.Limits {
			if l.Resource != Disk {
				limits = append(limits, l)
			} else if v.Reachable {
				disks = append(disks, l)
			}
		}
	}
	slices.SortFunc(disks, compareLimits)
	quorum := disks[min(max(spare, 0), len(disks)):]
	// Warn separately about the smallest disk only if it is much smaller than the quorum's disks. If the sizes are
	// similar, the warning about the quorum's disks is enough, because it appears before the smallest disk fills up.
	if len(disks) > 0 && (len(quorum) == 0 || disks[0].Bytes < quorum[0].Bytes*4/5) {
		smallest := disks[0]
		smallest.Resource, smallest.Assumed = SmallestDisk, true
		limits = append(limits, smallest)
	}
	return lowest(append(limits, quorum...))
}

// lowest returns the lowest limit for each resource, in a fixed order. Each result carries the highest
// client costs reported for its resource.
func lowest(limits []Limit) (out []Limit) {
	for _, l := range slices.SortedFunc(slices.Values(limits), compareLimits) {
		if len(out) == 0 || out[len(out)-1].Resource != l.Resource {
			out = append(out, l)
		} else {
			last := &out[len(out)-1]
			last.SetClients(busiest(last.clients(), l.clients()))
		}
	}
	return out
}

func compareLimits(a, b Limit) int {
	return cmp.Or(cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.Bytes, b.Bytes), cmp.Compare(a.Node, b.Node))
}

// rank sorts warning-only limits after enforced ones.
func (l *Limit) rank() int {
	if l.Assumed {
		return 1
	}
	return 0
}
