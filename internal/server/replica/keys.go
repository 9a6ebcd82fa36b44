package replica

import (
	"context"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
)

// CheckKeyOp says what would become of the op of a Redis client in the state of this node.
func (r *Replica) CheckKeyOp(op *keyop.Op) machine.KeyCheck {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.CheckKeyOp(op, int64(time.Since(r.applied)))
}

// Places returns the places of Redis clients in the state of this node.
func (r *Replica) Places() []core.SessionID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Places()
}

// AwaitPlaces returns true once there is a place, and false if ctx ends first.
func (r *Replica) AwaitPlaces(ctx context.Context) bool {
	r.mu.Lock()
	exist, first := r.machine.Counts().Places > 0, r.firstPlace
	r.mu.Unlock()
	if exist {
		return true
	}
	select {
	case <-first:
		return true
	case <-ctx.Done():
		return false
	}
}
