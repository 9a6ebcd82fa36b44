package oracle

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"coordd.dev/internal/server/capacity"
)

// This file restates the rules of docs/sizing.md. It deliberately shares no code with the guard.

// ReportTime is how long it takes until every node knows another node's limits.
const ReportTime = 13 * time.Second

func resources() []capacity.Resource {
	return []capacity.Resource{capacity.Memory, capacity.Disk, capacity.Etcd}
}

// A load is the number of bytes that each class uses of one resource.
type load [classes]int64

func shares(l capacity.Limit) load {
	return load{payloads: min(l.Reserve, l.Bytes), coordination: 2 * l.Reserve, serving: l.Reserve + min(3*l.Bytes/10, 30<<20)}
}

func pool(l capacity.Limit) int64 { return max(0, l.Bytes-l.Reserve) }

// little returns how much a client may use and still be entitled to the reserve.
func little(l capacity.Limit) int64 { return l.Reserve / 8 }

// overdraft returns how much the holders of jobs may add to a full cluster.
func overdraft(l capacity.Limit) int64 { return 3 * l.Reserve / 16 }

// allowance returns how much a class may use: its share, and what the other classes leave of the pool and of the part
// of the reserve that the request is entitled to.
func allowance(l capacity.Limit, c class, used load, reserve int64) int64 {
	left := pool(l) + reserve
	for other, share := range shares(l) {
		if class(other) != c {
			left -= max(0, used[other]-share)
		}
	}
	return shares(l)[c] + max(0, left)
}

// allowanceOfLittle is like allowance, for a client that uses little. Half of the reserve is for its sessions and locks
// alone, and the other half also for payloads.
func allowanceOfLittle(l capacity.Limit, c class, used load) int64 {
	if c == coordination {
		return allowance(l, c, used, l.Reserve/2) + l.Reserve/2
	}
	return allowance(l, c, used, l.Reserve/2)
}

// A node is what the oracle knows about the nodes on one host.
type node struct {
	limits    map[capacity.Resource]*span
	disturbed time.Time // when the other nodes might last have failed to reach it
}

// A span holds the values of a limit that other nodes may know.
type span struct {
	current, low, high capacity.Limit
	changed            time.Time
}

func byBytes(a, b capacity.Limit) int { return cmp.Compare(a.Bytes, b.Bytes) }

// node requires mu.
func (o *Oracle) node(host string) *node {
	if o.nodes[host] == nil {
		o.nodes[host] = &node{limits: map[capacity.Resource]*span{}, disturbed: time.Now()}
	}
	return o.nodes[host]
}

// Measured records a limit that the node on a host has computed.
func (o *Oracle) Measured(host string, l capacity.Limit) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if l.Assumed {
		l.Bytes = math.MaxInt64 / 8 // it only causes warnings
	}
	switch s := o.node(host).limits[l.Resource]; {
	case s == nil:
		o.node(host).limits[l.Resource] = &span{l, l, l, time.Now()}
	case s.current.Bytes != l.Bytes:
		all := []capacity.Limit{l, s.low, s.high}
		*s = span{l, slices.MinFunc(all, byBytes), slices.MaxFunc(all, byBytes), time.Now()}
	}
}

// Observe records the hosts of the voters, and those of them that all running nodes can reach. Call it regularly, and
// at each fault. While the members are changing, none are reachable.
func (o *Oracle) Observe(voters, reachable []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.voters = voters
	for _, host := range voters {
		n := o.node(host)
		if !slices.Contains(reachable, host) {
			n.disturbed = time.Now()
		}
		for _, s := range n.limits {
			if o.isSettled(host) && time.Since(s.changed) > o.reportTime {
				s.low, s.high = s.current, s.current
			}
		}
	}
}

// isSettled reports whether the other nodes have had time to learn a voter's limits. It requires mu.
func (o *Oracle) isSettled(host string) bool {
	return time.Since(o.nodes[host].disturbed) > o.reportTime
}

// disturbedSince requires mu.
func (o *Oracle) disturbedSince(t time.Time) bool {
	return slices.ContainsFunc(o.voters, func(host string) bool { return o.nodes[host].disturbed.After(t) })
}

// spans returns the lowest and the highest values of the limits on some hosts, both in ascending order. It requires mu.
func (o *Oracle) spans(r capacity.Resource, hosts []string) (low, high []capacity.Limit) {
	for _, host := range hosts {
		if s := o.nodes[host].limits[r]; s != nil {
			low, high = append(low, s.low), append(high, s.high)
		}
	}
	slices.SortFunc(low, byBytes)
	slices.SortFunc(high, byBytes)
	return low, high
}

func (o *Oracle) settledVoters() []string {
	return slices.DeleteFunc(slices.Clone(o.voters), func(host string) bool { return !o.isSettled(host) })
}

// lowestLimit returns the lowest limit that a leader may enforce: what a quorum of the reachable voters can store on
// their disks, and otherwise the limit of the smallest node. It requires mu.
func (o *Oracle) lowestLimit(r capacity.Resource) (l capacity.Limit, known bool) {
	quorum := len(o.voters)/2 + 1
	if low, _ := o.spans(r, o.settledVoters()); r == capacity.Disk && len(low) >= quorum {
		return low[len(low)-quorum], true
	}
	if low, _ := o.spans(r, slices.Collect(maps.Keys(o.nodes))); len(low) > 0 {
		return low[0], true
	}
	return l, false
}

// highestLimit returns the highest limit that a leader may enforce. A leader that has not heard from the others knows
// only its own memory limit, and nothing about a quorum's disks. It requires mu.
func (o *Oracle) highestLimit(r capacity.Resource) (l capacity.Limit, known bool) {
	_, high := o.spans(r, o.settledVoters())
	switch {
	case len(high) == 0 || len(high) < len(o.voters):
		if _, high = o.spans(r, slices.Collect(maps.Keys(o.nodes))); r != capacity.Memory || len(high) == 0 {
			return l, false
		}
		return high[len(high)-1], true
	case r == capacity.Disk:
		return high[(len(high)-1)/2], true
	default:
		return high[0], true
	}
}
