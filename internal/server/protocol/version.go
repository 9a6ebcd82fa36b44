package protocol

import (
	"fmt"
	"math"

	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
)

// This file keeps the features of the latest state machine version out of the log until an upgrade is finished. A
// node of the previous release would stop when it encountered them (rule H2). Calls are served only from
// core.OldestServed, so no older feature needs a check.

// RestrictOp prepares an op for a cluster that uses the given version. It clears the fields that a call must
// succeed without, and returns an error if the op still needs a later version.
func RestrictOp(action string, op *machine.Op, version uint64) error {
	needed := uint64(core.OldestServed)
	if version < core.LatestVersion {
		op.Unfinished, op.OverLimit = false, false
		needed = op.Version()
		if largestCapacity(op) > core.DefaultCapacity {
			needed = core.LatestVersion
		}
	}
	if op.Type == machine.OpNoop {
		needed = uint64(op.N) // see parseRequireVersion
	}
	return checkVersion(action, needed, version)
}

// RestrictFrame applies RestrictOp to each op. It replaces an unsupported op with one that is rejected as INVALID, and
// passes the explanation to refused.
func RestrictFrame(f *machine.Frame, version uint64, refused func(core.Seq, string)) {
	for i := range f.Ops {
		op := &f.Ops[i]
		if err := RestrictOp("", op, version); err != nil {
			refused(op.Seq, status.Convert(err).Message())
			*op = invalidOp(op.Seq)
		}
	}
}

// RestrictRequest returns an error if a unary request needs a later version. Followers call it too, because a
// leader of the previous release would ignore the new fields.
func RestrictRequest(action string, req any, version uint64) error {
	switch req := req.(type) {
	case *coordv1.RemoveJobRequest:
		return checkVersion(action, core.LatestVersion, version)
	case *coordv1.ReceiveRequest:
		if req.GetFreshOnly() || req.GetPrefetch() != 0 {
			return checkVersion(action, core.LatestVersion, version)
		}
	case *coordv1.NackRequest:
		if req.GetUnused() {
			return checkVersion(action, core.LatestVersion, version)
		}
	}
	return nil
}

func checkVersion(action string, needed, version uint64) error {
	if needed <= version {
		return nil
	}
	return apierror.Unfit(action, fmt.Sprintf("the call needs version %d of the state machine, but the cluster uses version %d", needed, version),
		"upgrade and start all members; with --manual-upgrade, then run: coordctl upgrade finish")
}

// parseRequireVersion converts a RequireVersion op to an OpNoop, and stores the required version in the op's N
// field. Only RestrictOp reads that field; it is not written to the log.
func parseRequireVersion(out *machine.Op, in *coordv1.RequireVersion) {
	out.Type, out.N = machine.OpNoop, int64(min(in.GetVersion(), math.MaxInt64))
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
