package client

import "fmt"

// WithWanted enables [Hold.Wanted] for a [Mutex], or for the write lock of an [RWMutex]. Use it to
// keep a lock until someone else needs it. It works with [WithLockDelay], [WithMinHold],
// [WithDelegation] and [Select]. The clients that wait for the lock do not need the option.
//
// A handle with this option cannot take read locks or be used with a [Cond]; such calls fail with
// [ErrInvalid].
func WithWanted() HandleOption {
	return handleOption{"WithWanted", kinds(KindLock), func(c *handleConfig) { c.wanted = true }}
}

// Wanted returns a channel that is closed when another call requests the lock, so that the holder can
// yield without polling. If calls were waiting when h was granted, the channel is already closed. The
// signal is advisory: h remains valid until it is unlocked.
//
// Every request counts, including one from the same client, a failed TryLock, and a failed attempt by
// a Redis client. Callers that poll would otherwise never get the lock. The channel stays closed even
// if the requester gives up. Losing or releasing h does not close it, so also watch [Hold.Context].
//
// Wanted panics unless h comes from a handle with [WithWanted].
func (h *Hold) Wanted() <-chan struct{} {
	if r := h.hold.request; !r.wanted {
		panicOnError(r.ref, fmt.Errorf("%w: Wanted cannot fire for this hold; acquire it from a Mutex with WithWanted", ErrInvalid))
	}
	return h.hold.wanted
}

// askForNotification applies WithWanted to a new request (rule F13).
func (r *acquireRequest) askForNotification() error {
	if r.shared {
		return fmt.Errorf("%w: WithWanted applies only to an exclusive lock; use a handle without it", ErrInvalid)
	}
	r.wanted, r.wait.Arms[0].Notify = true, true
	return nil
}
