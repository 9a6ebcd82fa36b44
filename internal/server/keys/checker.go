package keys

import (
	"context"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/replica"
	"coordd.dev/raftstore"
)

// maxRefusalBytes limits the total size of the rejections in one response. Once the limit is reached, the
// remaining ops are not rejected here, but go through the log.
const maxRefusalBytes = 1 << 20

// A Check is the leader's decision about an op.
type Check struct {
	Refused bool // the op is rejected with Result; otherwise it must go through the log
	Result  keyop.Result
	Queue   bool // the op may request a place in the lock's queue
}

// A Checker runs on the leader. It rejects Redis ops without writing a log entry (rule R7), and removes clients
// that have stopped polling from their queues (rule R9). It is safe for concurrent use.
type Checker struct {
	log     *raftstore.Log
	replica *replica.Replica
	leader  *replica.Leadership
	tries   tries
}

// NewChecker returns the Checker of a node.
func NewChecker(log *raftstore.Log, r *replica.Replica, leader *replica.Leadership) *Checker {
	return &Checker{log: log, replica: r, leader: leader, tries: newTries()}
}

// Serve handles a CheckKeys call from a node.
func (c *Checker) Serve(ctx context.Context, req *coordv1.CheckKeysRequest) (*coordv1.CheckKeysResponse, error) {
	ops := make([]*keyop.Op, len(req.GetOps()))
	for i, data := range req.GetOps() {
		var err error
		if ops[i], err = protocol.ParseKeyOp(data); err != nil {
			return nil, apierror.Invalid("check keys", err.Error(), "")
		}
	}
	checks, err := c.check(ctx, ops...)
	if err != nil {
		return nil, err
	}
	return EncodeChecks(checks), nil
}

// EncodeChecks builds a CheckKeys response.
func EncodeChecks(checks []Check) *coordv1.CheckKeysResponse {
	out, size := new(coordv1.CheckKeysResponse), 0
	for _, k := range checks {
		answer := &coordv1.KeyCheck{Queue: k.Queue}
		if k.Refused && size < maxRefusalBytes {
			answer.Refusal = k.Result.Append(nil)
			size += len(answer.Refusal)
		}
		out.Checks = append(out.Checks, answer)
	}
	return out
}

// check predicts the result of each op from this node's state. If any op is rejected, check also confirms that
// this node was still the leader when it read the state.
func (c *Checker) check(ctx context.Context, ops ...*keyop.Op) ([]Check, error) {
	const action = "check keys"
	term := c.leader.ServingTerm()
	if term == 0 {
		return nil, apierror.NoLeader(action, c.leader.LeaderAddress())
	}
	checks := make([]Check, len(ops))
	for i, op := range ops {
		k := c.replica.CheckKeyOp(op)
		switch {
		case k.Place != 0:
			c.tries.notePlace(k.Place, time.Now())
		case k.MayQueue && c.tries.noteRefusal(op, time.Now()):
			checks[i].Queue = true
			continue
		}
		checks[i].Refused, checks[i].Result = k.Refused, k.Result
	}
	if slices.ContainsFunc(checks, func(k Check) bool { return k.Refused }) {
		if err := c.log.Confirm(ctx, term); err != nil {
			return nil, apierror.NoLeader(action, c.leader.LeaderAddress())
		}
	}
	return checks, nil
}
