package client

import (
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"coordd.dev/internal/core"
)

// A HandleOption configures one object, such as a [Mutex]. Pass it to the method of [Client] that
// returns the object. Each option says which handles it is for. The client logs once if another handle gets it.
type HandleOption interface{ handle() handleOption }

type handleOption struct {
	name  string
	kinds kindSet // for which it has a meaning
	set   func(*handleConfig)
}

func (o handleOption) handle() handleOption { return o }

// A kindSet has a bit for each [Kind].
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
	codec       Codec // nil is JSON
	group       string
	minHold     time.Duration
	keep        time.Duration
	idleTimeout time.Duration
	grace       time.Duration
	hasGrace    bool
}

// handleOptions returns the configuration of a handle of the given kind.
func (c *Client) handleOptions(kind Kind, opts []HandleOption) handleConfig {
	var h handleConfig
	for _, o := range opts {
		o := o.handle()
		if o.set(&h); o.kinds&kinds(kind) == 0 {
			c.warnOfOption(o, kind.String())
		}
	}
	return h
}

// onlyOptions is handleOptions for a handle that is composed of other objects. It ignores all but the named options.
func (c *Client) onlyOptions(kind string, opts []HandleOption, names ...string) handleConfig {
	var h handleConfig
	for _, o := range opts {
		if o := o.handle(); slices.Contains(names, o.name) {
			o.set(&h)
		} else {
			c.warnOfOption(o, kind)
		}
	}
	return h
}

func (c *Client) warnOfOption(o handleOption, kind string) {
	c.session.warnOnce("an option has no meaning for this kind of object", "option", o.name, "kind", kind)
}

// WithNote sets a text that other clients and operators see with the holder, such as the reason for
// a lock. It may have up to 4 KiB. It is for all handles but a [Map] and [Shards].
func WithNote(text string) HandleOption {
	return handleOption{"WithNote", ^kinds(KindMap), func(c *handleConfig) { c.note = text }}
}

// WithLockDelay keeps a lock unavailable for d after its holder was lost, but not after Unlock. Use
// it if writes of a lost holder may arrive late, and nothing checks the [Token]. The default is 0,
// the maximum 24 h. It is for a [Mutex], [RWMutex], [Semaphore], [Election], [Once] or [Flight], for [Shards], and
// for the deliveries of a [Chan].
func WithLockDelay(d time.Duration) HandleOption {
	return handleOption{"WithLockDelay", holdKinds, func(c *handleConfig) { c.delay = d }}
}

// WithPriority lets the calls of a handle overtake all that wait with a lower priority. Those with the
// same one are served in the order in which they came. The default is 0. It is for a [Mutex], [RWMutex],
// [Semaphore], [Election], [Once], [Flight] or [Limiter]. For a [Chan] it is the priority of its receivers, and of the
// elements that [Chan.OnSend] sends.
func WithPriority(p int) HandleOption {
	return handleOption{"WithPriority", holdKinds | kinds(KindLimiter), func(c *handleConfig) { c.priority = p }}
}

// WithCodec sets how the values of a [Map] or [Chan] are encoded. The default is [JSON]. All
// clients must use the same codec for one object, or they get [ErrMismatch].
func WithCodec(c Codec) HandleOption {
	return handleOption{"WithCodec", kinds(KindMap, KindChan), func(h *handleConfig) { h.codec = c }}
}

// WithGroup names the group, such as a tenant, for which a [Semaphore] acquires. The semaphore serves
// groups in turn, and the calls of each group in the order in which they came, so a group with many
// calls does not hold up the others. All calls without a group count as one group.
//
// The name may have up to 256 bytes. A [Select] can combine such a semaphore with [After] and [Default]
// only.
func WithGroup(name string) HandleOption {
	return handleOption{"WithGroup", kinds(KindSemaphore), func(c *handleConfig) { c.group = name }}
}

// WithMinHold keeps a [Mutex] or an [RWMutex] locked until d after the grant, even if the holder unlocks
// it or dies earlier. Use it with TryLock if hosts with different clocks start the same short job. Unlock
// does not wait for d, but the next Lock does, also that of the same Mutex. The maximum is 24 h.
//
// Such a lock is never delegated ([WithDelegation]) and cannot be the lock of a [Cond]. A [Select] can
// combine it with [After], [Default] and locks with the same d only.
func WithMinHold(d time.Duration) HandleOption {
	return handleOption{"WithMinHold", kinds(KindLock), func(c *handleConfig) { c.minHold = d }}
}

// WithKeep makes the cluster forget that a [Once] is done when d has passed since its function returned.
// The next caller then runs its function. What counts is the option of the handle that ran the function.
// The maximum is 3,660 days, and the default of 0 keeps the once until [Client.Delete].
//
// For a [Flight], d is how long later callers get the value of a run. There the default of 0 keeps nothing.
func WithKeep(d time.Duration) HandleOption {
	return handleOption{"WithKeep", kinds(KindOnce), func(c *handleConfig) { c.keep = d }}
}

// WithIdleTimeout makes the cluster delete a [Semaphore], or a [Map] with its entries, when nobody has used it
// for d. Use it if you make one for each customer or request. Holding, waiting, reading and writing count as
// use; [Map.Watch] and [Map.LoadStale] do not. d is from 1 s to 3,660 days, and the default of 0 keeps the
// object until [Client.Delete].
//
// What counts is the option of the handle that creates the object. [Semaphore.Resize] removes the timeout.
// All semaphores of a [Select] must have the same d.
func WithIdleTimeout(d time.Duration) HandleOption {
	return handleOption{"WithIdleTimeout", kinds(KindSemaphore, KindMap), func(c *handleConfig) { c.idleTimeout = d }}
}

func checkIdleTimeout(d time.Duration) error {
	if d != 0 && (d < core.MinIdleTimeout || d > core.MaxKeep) {
		return fmt.Errorf("%w: idle timeout %v is not within %v to %s", ErrInvalid, d, core.MinIdleTimeout, formatDuration(core.MaxKeep))
	}
	return nil
}

// checkWaitOptions returns an error if WithGroup, WithMinHold or WithKeep is invalid for a kind.
func (h handleConfig) checkWaitOptions(kind Kind) error {
	switch {
	case h.group != "" && kind != KindSemaphore:
		return fmt.Errorf("%w: WithGroup is only for a semaphore", ErrInvalid)
	case h.minHold != 0 && kind != KindLock:
		return fmt.Errorf("%w: WithMinHold is only for a lock", ErrInvalid)
	case h.keep != 0 && kind != KindOnce:
		return fmt.Errorf("%w: WithKeep is only for a once", ErrInvalid)
	case len(h.group) > core.MaxName:
		return fmt.Errorf("%w: the group has %d bytes, more than %d", ErrInvalid, len(h.group), core.MaxName)
	case !utf8.ValidString(h.group):
		return fmt.Errorf("%w: the group is not UTF-8", ErrInvalid)
	}
	return errors.Join(checkDuration("minimum hold", h.minHold, core.MaxMinHold), checkDuration("keep", h.keep, core.MaxKeep))
}
