package node

import (
	"context"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"coordd.dev/internal/server/capacity"
)

// A MemoryBudget is the resident memory that a node may use. The zero value means that it is unknown.
type MemoryBudget struct {
	Bytes  int64
	Source string // "GOMEMLIMIT", "cgroup" or "machine"
}

// ManageMemory returns the process's memory budget, and tunes the garbage collector for that budget until stop
// is called. Call it once per process.
func ManageMemory() (budget MemoryBudget, stop func()) {
	fromEnv := debug.SetMemoryLimit(-1)
	budget = budget.lower("GOMEMLIMIT", memlimit.Limit(uint64(fromEnv))).lower("cgroup", memlimit.FromCgroup).lower("machine", memlimit.FromSystem)
	if budget.Bytes > 0 {
		debug.SetMemoryLimit(budget.runtimeLimit())
	}
	stopPacing := inBackground(context.Background(), func(ctx context.Context) {
		if os.Getenv("GOGC") == "" {
			paceGC(ctx)
		}
	})
	return budget, func() {
		stopPacing()
		debug.SetMemoryLimit(fromEnv)
	}
}

// lower returns the lower of b and the limit of a source. It ignores a source that has no limit or is unreadable.
func (b MemoryBudget) lower(source string, read memlimit.Provider) MemoryBudget {
	n, err := read()
	if err != nil || n == 0 || n >= math.MaxInt64 || b.Bytes > 0 && int64(n) >= b.Bytes {
		return b
	}
	return MemoryBudget{int64(n), source}
}

// runtimeLimit returns the soft limit for the Go runtime. The rest of the budget is for what the runtime
// does not count, such as the executable, and for allocations during a collection.
func (b MemoryBudget) runtimeLimit() int64 { return max(b.Bytes-48<<20-b.Bytes/16, b.Bytes/2) }

// limit returns how much state fits in the budget. The engine parameter is the additional memory that the engine needs.
// The state may use a third of the available memory. Another third is for a second copy of the state. That copy exists
// while the node installs a snapshot, or if all data is replaced while the node writes a snapshot. The last third is
// for the reserves and for garbage.
func (b MemoryBudget) limit(engine int64) capacity.Limit {
	const fixed = 160 << 20 // the executable, caches and buffers
	return capacity.NewLimit(capacity.Memory, b.Bytes, max((b.Bytes-fixed-engine)/3, b.Bytes/8))
}

// etcdLog returns how much memory embedded etcd may use for its most recent entries. With fewer entries, a slow
// member is more likely to need a full copy of the database. That is acceptable because a node with a small
// budget also has a small database.
func (b MemoryBudget) etcdLog() int64 { return max(b.share(8, 550<<20), 150<<20) }

// memoryLimit returns how much state fits in this node's memory. Embedded etcd's database does not count,
// because it is a mapped file whose pages the kernel can evict.
func (c *Config) memoryLimit() capacity.Limit {
	if c.Engine != EngineEtcd || c.usesExternalEtcd() {
		return c.Memory.limit(0)
	}
	const etcdBuffers = 128 << 20 // uncommitted database pages, watch events and peer streams
	return c.Memory.limit(c.Memory.etcdLog() + etcdBuffers)
}

// share returns the size for a cache or buffer: 1/divisor of the budget, capped at maxBytes.
func (b MemoryBudget) share(divisor, maxBytes int64) int64 {
	if b.Bytes == 0 {
		return maxBytes
	}
	return min(max(b.Bytes, 128<<20)/divisor, maxBytes)
}

// paceGC adjusts the garbage collection target after each collection, until ctx is cancelled.
func paceGC(ctx context.Context) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	collected := make(chan struct{}, 1)
	for current := 0; ; {
		metrics.Read(samples)
		if percent := gcPercent(samples[0].Value.Uint64(), samples[1].Value.Uint64()); percent != current {
			current = percent
			debug.SetGCPercent(percent)
		}
		runtime.AddCleanup(new(*byte), func(c chan struct{}) { c <- struct{}{} }, collected)
		select {
		case <-collected:
		case <-ctx.Done():
			return
		}
	}
}

// gcPercent returns the GOGC value for a heap. The cost of a collection depends on the bytes that contain pointers and
// must be scanned. With a million locks or 100,000 sessions, collecting at Go's default rate can delay renewals by
// seconds, so such a heap is allowed to triple between collections. Payloads contain no pointers, so a heap of payloads
// is cheap to collect and is allowed to grow by only 50%.
func gcPercent(live, scannable uint64) int {
	// Changing GOGC stops the world. Rounding the result down to a multiple of step makes changes rare.
	const minGarbage, step = 16 << 20, 25
	percent := 100 * (3*scannable + minGarbage) / max(live, 1)
	return int(min(max(percent, 50), 200)) / step * step
}
