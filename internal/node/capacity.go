package node

import (
	"context"
	"math"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/capacity"
)

// capacityInterval is how often a node measures its free space.
const capacityInterval = time.Second

// trackCapacity calls updateCapacity periodically until ctx is cancelled.
func (n *Node) trackCapacity(ctx context.Context) {
	for sleep.For(ctx, capacityInterval) {
		n.updateCapacity()
	}
}

// updateCapacity measures this node's limits, combines them with the limits that the other voters last
// reported, and passes the result to the capacity guard.
func (n *Node) updateCapacity() {
	own := n.measureLimits()
	for i := range own {
		own[i] = n.ports.ScaleLimit(own[i])
		own[i].Node = n.cfg.Name
	}
	n.limits.Store(&own)
	n.memory.Store(n.measureMemory())
	voters := []capacity.Voter{{Limits: own, Reachable: true}}
	for _, m := range n.members() {
		if m.Voter && m.ID != n.identity.NodeID() {
			limits, reachable := n.mux.Limits(m.ID)
			voters = append(voters, capacity.Voter{Limits: limits, Reachable: reachable})
		}
	}
	n.capacity.SetLimits(capacity.Enforced(voters))
	for _, u := range n.capacity.Usages() {
		// Lend unused memory to the journal. The capacity guard does not count that memory as used, so the loan never
		// causes a request to be rejected.
		if u.Resource == capacity.Memory {
			n.replica.Journal.SetSpareMemory(u.Max - u.Used)
		}
	}
}

// measureLimits returns the limits of the resources whose budget is known.
func (n *Node) measureLimits() []capacity.Limit {
	limits := n.storageLimits()
	if n.cfg.Memory.Bytes > 0 {
		limits = append(limits, n.cfg.memoryLimit())
	}
	return limits
}

// reportedLimits returns the limits that this node reports to other nodes. It does not access the disk.
func (n *Node) reportedLimits() (limits []capacity.Limit) {
	if measured := n.limits.Load(); measured != nil {
		limits = slices.Clone(*measured)
	}
	for i := range limits {
		if limits[i].Resource == capacity.Memory {
			limits[i].SetClients(n.capacity.Clients())
		}
	}
	return limits
}

// connectionLimits returns the limits for a port whose connections each cost up to maxCost. The connection
// limit does not depend on current usage, so that clients can reconnect to a full node and release their holds.
func (n *Node) connectionLimits(maxCost int64, refusals *telemetry.Refusals) admission.ConnectionLimits {
	return admission.ConnectionLimits{
		Total: n.cfg.maxConnections(maxCost, int64(cap(n.clientFiles))), Files: n.clientFiles,
		Logger: n.logger, Refusals: refusals,
		Count: func(opened int64) { n.capacity.ChargeNode(opened * capacity.ConnectionCost) },
	}
}

// newClientFiles returns a semaphore for the file descriptors that the client, admin and Redis ports may use together.
func newClientFiles() chan struct{} {
	limit := unix.Rlimit{Cur: math.MaxInt32}
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // if this fails, only the memory limit applies
	files := min(limit.Cur, math.MaxInt32)
	return make(chan struct{}, files-files/8) // the rest is for the log, the peers and reservedAdminConnections
}

// maxConnections returns how many connections to one port fit in the memory budget and the open file limit.
func (c *Config) maxConnections(maxCost, files int64) int {
	const withoutBudget = 10_000
	if c.Memory.Bytes == 0 {
		return int(min(files, withoutBudget))
	}
	return int(c.Memory.share(4*maxCost, files))
}

// perClient returns this node's per-client limits.
func (c *Config) perClient() admission.Quota {
	return admission.Quota{Streams: c.MaxStreamsPerClient, Calls: c.MaxCallsPerClient, Room: int(c.memoryLimit().Bytes / capacity.StreamCost)}
}
