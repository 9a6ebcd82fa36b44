package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/table"
)

// A command's size is a poor measure of its cost: a ten-byte command can request every entry in a map.
// The leader therefore limits log entries by weight (rule H4). No result depends on weights, so they
// can differ between builds.

// The log treats a weight like a size in bytes, and limits an entry to 512 KiB.
const (
	// OpWeight is the weight of a simple op, such as a Lock. An entry therefore has at most 2,048 ops.
	OpWeight = 256

	// maxWeight caps a command's weight. Two commands of this weight do not fit in one entry. A single one
	// leaves room for renewals, which are added to the entry first.
	maxWeight = 257 << 10
)

// Weight estimates a command's worst-case cost. It excludes the cost of whatever the command frees or
// wakes, because that was counted in the weights of the commands that created those things.
func Weight(c Command) int {
	ops := int64(1)
	switch c := c.(type) {
	case *Frame:
		ops = int64(len(c.Acked) / 8)
		for i := range c.Ops {
			ops += c.Ops[i].cost()
		}
	case *Call:
		ops += c.Op.cost()
	case *Attach:
		for _, r := range c.Wanted {
			ops += int64(min(r.Last-r.First, MaxWanted)/8 + 1)
		}
	case *Describe:
		ops = describeCost
	case *Read:
		ops = mapCost(&c.Op)
	case *List:
		ops += min(max(c.Max, 1), maxListed)
	case *DeleteObjects, *DeleteListed, *RevokeSessions, *Purge, *RedriveLetter, *RemoveJob, *SetChannelLimit, *Revoke, *Sessions:
		return maxWeight // these may read all elements of a channel, or all holds of a session or of all sessions
	}
	return int(min(ops*OpWeight, maxWeight))
}

// Op costs, in multiples of a simple op.
const (
	describeCost = 48  // reads 100 holders and 100 waiters, with all their arms
	rangeCost    = 128 // reads table.MaxEntries entries
	slotsCost    = 16  // rewrites a hold's slots
	clearCost    = 256 // empties a map or a channel

	elementsPerOp = 4 // elements of a batch that cost as much as a simple op

	redriveCost = maxWeight / OpWeight // reads a dead-letter channel, and moves core.MaxRedrive elements
)

// cost returns an op's weight, in multiples of a simple op.
func (op *Op) cost() int64 {
	switch op.Type {
	case OpWait, OpCondWait:
		return op.Wait.cost()
	case OpRelease, OpReleaseSlots:
		return slotsCost + int64(len(op.Slots)/8)
	case OpAck:
		return 1 + int64(len(op.Slots)/elementsPerOp)
	case OpNack:
		return int64(max(len(op.Slots), 1))
	case OpDescribe, OpResize: // a resize may look up every shard of a shard set
		return describeCost
	case OpMap:
		return mapCost(op.MapOp)
	case OpDelete:
		return clearCost
	case OpRedrive:
		return redriveCost
	case OpSendAll:
		return int64(max(len(op.Batch.Elements), 1))
	case OpKey:
		return 1 + int64(len(op.KeyOp.Names)+len(op.KeyOp.Sessions))
	default:
		return 1
	}
}

func (w *Wait) cost() int64 {
	slots := int64(0) // slots add to the cost, because each one may need its own range
	for i := range w.Arms {
		if a := &w.Arms[i]; a.On.Kind == core.Semaphore && a.N > 0 && a.N <= core.MaxSlots {
			slots += a.N
		}
	}
	cost := int64(max(len(w.Arms), 1)) + min(slots, core.MaxSlots)/12
	if len(w.Arms) == 1 {
		cost += int64(min(w.Arms[0].Prefetch, core.MaxBatch) / elementsPerOp)
	}
	if w.Lineage != nil {
		cost += int64(len(w.Lineage.Holds))
	}
	return cost
}

func mapCost(op *table.Op) int64 {
	switch op.Verb {
	case table.Range:
		return rangeCost
	case table.Clear:
		return clearCost
	default:
		return 1
	}
}
