package client

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"coordd.dev/internal/core"
	"coordd.dev/internal/rpc/retry"
)

// A HandleOption configures a handle, such as a [Mutex]. Pass it to the function or [Client] method
// that creates the handle. Each option documents the handle types it applies to.
//
// If an option does not apply to its handle or has an invalid value, the handle's calls fail with
// [ErrInvalid], or panic if they cannot return an error. A positive duration of less than 1 ms is invalid,
// because it is usually a number without a unit: write 300*time.Second, not 300.
type HandleOption interface{ handle() handleOption }

type handleOption struct {
	name  string
	kinds kindSet // the kinds that the option applies to
	set   func(*handleConfig)
}

func (o handleOption) handle() handleOption { return o }

// A kindSet is a bit set of [Kind] values.
type kindSet uint32

// holdKinds are the objects that a session can hold.
const holdKinds kindSet = 1<<KindLock | 1<<KindSemaphore | 1<<KindElection | 1<<KindOnce | 1<<KindChan

func kinds(all ...Kind) (set kindSet) {
	for _, k := range all {
		set |= 1 << k
	}
	return set
}

type handleConfig struct {
	note        string
	delay       time.Duration
	priority    int
	codec       Codec // nil means JSON
	group       string
	minHold     time.Duration
	keep        time.Duration
	idleTimeout time.Duration
	grace       time.Duration
	hasGrace    bool
	wanted      bool

	maxWorkerBackoff time.Duration
	noPrefetch       bool

	invalid error // why the options cannot be applied, or nil
}

// handleOptions returns the configuration of a handle of the given kind.
func (*Client) handleOptions(kind Kind, opts []HandleOption) handleConfig {
	return applyOptions(kind.String(), opts, func(o handleOption) bool { return o.kinds&kinds(kind) != 0 })
}

// onlyOptions is like handleOptions, but for composite handles such as Flight, which accept only the
// named options.
func (*Client) onlyOptions(kind string, opts []HandleOption, names ...string) handleConfig {
	return applyOptions(kind, opts, func(o handleOption) bool { return slices.Contains(names, o.name) })
}

func applyOptions(kind string, opts []HandleOption, applies func(handleOption) bool) handleConfig {
	h := handleConfig{maxWorkerBackoff: retry.MaxFailurePause}
	for _, o := range opts {
		o := o.handle()
		if o.set(&h); !applies(o) {
			h.invalid = errors.Join(h.invalid, fmt.Errorf("%w: %s does not apply to this kind of object (%s); remove the option", ErrInvalid, o.name, kind))
		}
	}
	h.invalid = errors.Join(h.invalid, h.validate())
	return h
}

// validate returns an error that lists every invalid value.
func (h handleConfig) validate() error {
	return errors.Join(
		checkText("note", h.note, core.MaxNote),
		checkText("group name", h.group, core.MaxName),
		checkSetting("lock-delay", h.delay, core.MaxLockDelay),
		checkSetting("minimum hold", h.minHold, core.MaxMinHold),
		checkSetting("keep", h.keep, core.MaxKeep),
		checkSetting("grace period", max(h.grace, 0), math.MaxInt64),
		checkSetting("maximum worker backoff", h.maxWorkerBackoff, core.MaxDelay),
		checkIdleTimeout(h.idleTimeout),
	)
}

// WithNote attaches a note of up to 4 KiB, such as the reason for taking a lock. Operators and other
// clients see the note next to the holder. The option applies to every handle except [Map] and
// [Shards].
func WithNote(text string) HandleOption {
	return handleOption{"WithNote", ^kinds(KindMap), func(c *handleConfig) { c.note = text }}
}

// WithLockDelay delays the handover of a lost lock, so that the previous holder's in-flight writes
// have time to finish. After the loss, nobody can acquire the lock until d has elapsed. Use this
// option when the data store cannot check a fencing [Token]. The default is 0 and the maximum is 24 h.
// The delay also gives code under [Mutex.Lock] more time to finish before a loss ends the process.
//
// If an operator revokes the lock, the delay starts when the holder releases it. There is no delay
// after a normal Unlock, after [Client.Close], or after "coordctl unlock --now".
//
// The option applies to [Mutex], [RWMutex], [Semaphore], [Election], [Once], [Flight] and [Shards],
// and to deliveries from a [Chan].
func WithLockDelay(d time.Duration) HandleOption {
	return handleOption{"WithLockDelay", holdKinds, func(c *handleConfig) { c.delay = d }}
}

// WithPriority places the handle's calls ahead of waiters with a lower priority. Waiters with equal
// priority are served in FIFO order. The default is 0.
//
// The option applies to [Mutex], [RWMutex], [Semaphore], [Election], [Once], [Flight] and [Limiter].
// On a [Chan], it sets the priority of receive operations and of elements sent with [Chan.OnSend].
func WithPriority(p int) HandleOption {
	return handleOption{"WithPriority", holdKinds | kinds(KindLimiter), func(c *handleConfig) { c.priority = p }}
}

// WithCodec sets the encoding of values in a [Map] or [Chan]. The default is [JSON]. All clients of an
// object must use the same codec; using a different one fails with [ErrMismatch].
func WithCodec(c Codec) HandleOption {
	return handleOption{"WithCodec", kinds(KindMap, KindChan), func(h *handleConfig) { h.codec = c }}
}

// WithMaxWorkerBackoff sets the maximum interval between retries while [Chan.Work] is backing off. The
// default is 10 s. Lower it if a worker should get through the retries of bad jobs more quickly.
//
// A value of 0 disables the backoff. A broken worker can then quickly exhaust the retries of valid jobs.
func WithMaxWorkerBackoff(d time.Duration) HandleOption {
	return handleOption{"WithMaxWorkerBackoff", kinds(KindChan), func(c *handleConfig) { c.maxWorkerBackoff = d }}
}

// WithGroup assigns the handle's calls to the named group. Use it to share a [Semaphore] fairly among
// groups of callers, such as tenants. The semaphore serves groups round-robin, so a busy group cannot
// starve the others. Within a group, calls are served in FIFO order. Calls without a group are treated
// as a single group.
//
// The name can be up to 256 bytes long. In a [Select], a semaphore with this option can be combined
// only with [After] and [Default].
func WithGroup(name string) HandleOption {
	return handleOption{"WithGroup", kinds(KindSemaphore), func(c *handleConfig) { c.group = name }}
}

// WithMinHold keeps a [Mutex] or [RWMutex] locked for at least d after it is acquired, even if the
// holder unlocks it or crashes sooner. The maximum is 24 h. Use it with TryLock for short scheduled
// jobs. Without it, a host whose clock is slightly behind could find the lock free and run the job a
// second time.
//
// Unlock still returns immediately, but the next Lock blocks until d has elapsed, even on the same
// Mutex.
//
// A lock with this option is never delegated ([WithDelegation]) and cannot be used with a [Cond]. In a
// [Select], it can be combined only with [After], [Default] and locks that have the same minimum hold
// time.
func WithMinHold(d time.Duration) HandleOption {
	return handleOption{"WithMinHold", kinds(KindLock), func(c *handleConfig) { c.minHold = d }}
}

// WithKeep sets how long a completed [Once] keeps its result, measured from when the function returns.
// After the result expires, the next caller runs the function again. The maximum is 3,660 days. The
// default, 0, keeps the result until [Client.Delete] is called.
//
// If handles specify different durations, the cluster uses the setting of the handle that ran the
// function.
//
// For a [Flight], WithKeep sets how long a value is cached for later callers. By default, a Flight
// caches nothing.
func WithKeep(d time.Duration) HandleOption {
	return handleOption{"WithKeep", kinds(KindOnce), func(c *handleConfig) { c.keep = d }}
}

// WithIdleTimeout makes the cluster delete a [Semaphore] or [Map] that has been idle for the duration
// d. A map's entries are deleted with it. Use this option when you create one object per customer or
// request.
//
// An object is in use while a client holds it, waits for it, reads it or writes to it. [Map.Watch] and
// [Map.LoadStale] do not reset the timeout.
//
// The timeout must be between 1 s and 3,660 days. The default, 0, keeps the object until
// [Client.Delete] is called.
//
// An object's timeout is set by the handle that creates the object. [Semaphore.Resize] removes the
// timeout. All semaphores in a [Select] must have the same timeout.
func WithIdleTimeout(d time.Duration) HandleOption {
	return handleOption{"WithIdleTimeout", kinds(KindSemaphore, KindMap), func(c *handleConfig) { c.idleTimeout = d }}
}

func checkIdleTimeout(d time.Duration) error {
	if d != 0 && (d < core.MinIdleTimeout || d > core.MaxKeep) {
		return fmt.Errorf("%w: idle timeout %v is not between %v and %s", ErrInvalid, d, core.MinIdleTimeout, formatDuration(core.MaxKeep))
	}
	return nil
}

// checkText returns an error if text is longer than the given number of bytes, or is not valid UTF-8.
func checkText(what, text string, most int) error {
	switch {
	case len(text) > most:
		return fmt.Errorf("%w: the %s is %d bytes long (maximum %d)", ErrInvalid, what, len(text), most)
	case !utf8.ValidString(text):
		return fmt.Errorf("%w: the %s is not valid UTF-8", ErrInvalid, what)
	}
	return nil
}
