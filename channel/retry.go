package channel

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// This file has retry policies, and the elements that wait for their time.

const maxDelay = int64(core.MaxDelay)

// SetClock tells the Room the time of the calls that follow.
func (r *Room) SetClock(now core.Clock) { r.now = now }

// SetWallTime tells the Room the time with which it dates elements, in unix milliseconds. With 0 it dates none.
func (r *Room) SetWallTime(now int64) { r.wallTime = now }

// SetPolicy replaces the retry policy of a channel. It creates the channel as Admit does, and the
// dead-letter channel. It returns Done, a refusal as Admit does, or Mismatch and DeadLetterUnfit.
// Elements that wait aside go to the new dead-letter channel or, without one, back into the buffer.
func (r *Room) SetPolicy(obj core.Object, capacity int64, codec string, p core.RetryPolicy) (core.Code, int64) {
	if code, value := validatePolicy(obj, p); code != 0 {
		return code, value
	}
	if code, value := r.Admit(core.Arm{On: obj, Side: core.SideRecv, Ack: true, N: 1, Limit: capacity, Codec: codec}); code != 0 {
		return code, value
	}
	c, exists := r.channels.Get(obj)
	if !exists {
		return core.NotFound, 0
	}
	if p.DeadLetter != "" {
		if _, exists := r.channels.Get(Named(p.DeadLetter)); !exists {
			if code, limit := r.ledger.Admit(quota.Channels, 1); code != 0 {
				return code, limit
			}
		}
		if _, fits := r.openDeadLetter(Named(p.DeadLetter), c.codec, r.ledger.Caller()); !fits {
			return core.Mismatch, core.DeadLetterUnfit
		}
	}
	r.setBacklog(obj, c, false)
	c.policy = p
	for p.DeadLetter == "" && c.aside > 0 {
		r.reviveAside(&c)
	}
	r.putWithBacklog(obj, c)
	return core.Done, 0
}

// Named returns the channel with a name.
func Named(name string) core.Object {
	return core.Object{Kind: core.Channel, Name: name}
}

func validatePolicy(obj core.Object, p core.RetryPolicy) (core.Code, int64) {
	switch {
	case p.Backoff < 0 || p.Backoff > maxDelay || p.MaxBackoff > maxDelay:
		return core.Invalid, maxDelay
	case p.DeadLetter != "" && !core.ValidName(p.DeadLetter):
		return core.Invalid, core.MaxName
	case p.MaxAttempts < 0, p.MaxAttempts > 0 && p.DeadLetter == "", p.DeadLetter == obj.Name,
		p.MaxBackoff != 0 && p.MaxBackoff < p.Backoff:
		return core.Invalid, 0
	}
	return 0, 0
}

// Fail ends a hold whose attempt has failed, and reports whether the element is given up: because
// that was its last attempt, or because the failure is permanent, which needs a dead-letter channel.
// Such an element waits aside for MoveDeadLetters. Any other element returns to the buffer after its
// backoff.
func (r *Room) Fail(id core.ID, obj core.Object, reason string, permanent bool) (dead bool) {
	c, d := r.takeDelivery(id, obj)
	switch p := c.policy; {
	case permanent || p.MaxAttempts > 0 && d.attempts >= p.MaxAttempts:
		r.setAside(obj, c, d, reason)
		return true
	case p.Backoff > 0:
		r.delay(&c, d.priority, d.element, backoff(p, d.attempts))
		r.channels.Put(obj, c)
	default:
		r.requeue(obj, c, d)
	}
	return false
}

// backoff returns the pause after an attempt, in nanoseconds.
func backoff(p core.RetryPolicy, attempt int64) int64 {
	longest := p.MaxBackoff
	if longest == 0 {
		longest = maxDelay
	}
	pause := p.Backoff
	for ; attempt > 1 && pause < longest; attempt-- {
		pause *= 2
	}
	return min(pause, longest)
}

// Undeliver ends a hold that its client declares unused. The element returns to its place, and the attempt
// does not count.
func (r *Room) Undeliver(id core.ID, obj core.Object) {
	c, d := r.takeDelivery(id, obj)
	d.attempts--
	r.putBack(obj, c, d)
}

// delay keeps an element from the receivers for so many nanoseconds. The caller stores the channel.
func (r *Room) delay(c *channel, priority int32, e element, nanos int64) {
	c.lastSend++
	c.delayed++
	r.withheld.Put(withheldKey{c.number, r.now + core.Clock(nanos), c.lastSend}, withheldElement{priority, e})
}

// DueAt returns when the first delayed element of a channel can be received, or Never.
func (r *Room) DueAt(obj core.Object) core.Clock {
	c, _ := r.channels.Get(obj)
	if c.delayed == 0 {
		return core.Never
	}
	key, _ := r.withheld.First(withheldKey{channel: c.number})
	return key.until
}

// EndDelay puts the first delayed element of a channel into the buffer, as if it were sent now.
func (r *Room) EndDelay(obj core.Object) {
	c, _ := r.channels.Get(obj)
	w := r.takeWithheld(c, 0)
	c.delayed--
	r.enqueue(&c, w.priority, w.element)
	r.channels.Put(obj, c)
}

// takeWithheld removes the first element of a channel that is withheld until the given time or longer.
func (r *Room) takeWithheld(c channel, until core.Clock) withheldElement {
	key, ok := r.withheld.First(withheldKey{channel: c.number, until: until})
	if !ok || key.channel != c.number {
		panic("channel: the channel withholds fewer elements than it counts")
	}
	w, _ := r.withheld.Delete(key)
	return w
}

// Rebase moves the delayed elements of a backup from its clock to that of another cluster.
func (r *Room) Rebase(from, to core.Clock) {
	old := r.withheld.Copy()
	for key, w := range old.All() {
		if key.until != core.Never {
			r.withheld.Delete(key)
			key.until = to + max(key.until-from, 1)
			r.withheld.Put(key, w)
		}
	}
}
