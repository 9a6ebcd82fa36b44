package protocol

import (
	"fmt"
	"math"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
)

// RestrictFrame removes the features that the cluster's state machine version does not support, because an
// older node would stop when it encountered them (rule H2). It clears delegation (rule F12), End.unused,
// Add.unfinished and Nack.over_limit, since those calls must succeed even without them. It replaces any other
// unsupported op with one that every version rejects as INVALID.
func RestrictFrame(f *machine.Frame, version uint64) {
	for i := range f.Ops {
		op := &f.Ops[i]
		if version < core.VersionOfDelegation {
			for k := range op.Wait.Arms {
				op.Wait.Arms[k].Delegated = false
			}
		}
		if version < core.VersionOfRetries {
			op.Unused = false
		}
		if version < core.VersionOfLastingCuts {
			op.Unfinished = false
		}
		if version < core.VersionOfJobs {
			op.OverLimit = false
		}
		if NeededVersion(op) > version {
			*op = invalidOp(op.Seq)
		}
	}
}

// parseRequireVersion converts a RequireVersion op to an OpNoop, and stores the required version in the op's N
// field. Only RestrictFrame reads that field; it is not written to the log.
func parseRequireVersion(out *machine.Op, in *coordv1.RequireVersion) {
	out.Type, out.N = machine.OpNoop, int64(min(in.GetVersion(), math.MaxInt64))
}

// NeededVersion returns the lowest state machine version at which a node accepts the op.
func NeededVersion(op *machine.Op) uint64 {
	switch {
	case op.Type == machine.OpNoop && op.N > 0:
		return uint64(op.N)
	case op.Type == machine.OpResize && op.On.Kind == core.Semaphore:
		return max(op.Version(), core.VersionOfResize)
	case largestCapacity(op) > core.DefaultCapacity:
		return max(op.Version(), core.VersionOfBacklogs)
	}
	return op.Version()
}

// largestCapacity returns the largest channel capacity that an op specifies.
func largestCapacity(op *machine.Op) (largest int64) {
	switch {
	case op.Type == machine.OpSendAll:
		largest = op.Batch.Capacity
	case op.On.Kind == core.Channel && op.Type != machine.OpRedrive:
		largest = op.N
	}
	for i := range op.Wait.Arms {
		if a := &op.Wait.Arms[i]; a.On.Kind == core.Channel {
			largest = max(largest, a.Limit)
		}
	}
	return largest
}

// invalidOp returns an op that consumes its seq and is rejected as INVALID. The op is a resize without an object.
func invalidOp(seq core.Seq) machine.Op { return machine.Op{Seq: seq, Type: machine.OpResize} }

// CheckVersion rejects a unary call if the cluster's state machine version is lower than the call needs.
func CheckVersion(action string, needed, version uint64) error {
	if needed <= version {
		return nil
	}
	return apierror.Unfit(action, fmt.Sprintf("the call needs version %d of the state machine, but the cluster uses version %d", needed, version),
		"upgrade and start all members, check coordctl status, then retry")
}
