package replica

import (
	"context"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
)

// CheckKeyOp predicts the result of a Redis client's op from this node's state.
func (r *Replica) CheckKeyOp(op *keyop.Op) machine.KeyCheck {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.CheckKeyOp(op, int64(time.Since(r.applied)))
}

// Places returns the key sessions that are waiting in a lock's queue, according to this node's state.
func (r *Replica) Places() []core.SessionID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Places()
}

// AwaitPlaces blocks until at least one Redis client is queued. It returns false if ctx is cancelled first.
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
