package channel

import (
	"cmp"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// This file implements retry policies and delayed elements.

const maxDelay = int64(core.MaxDelay)

// SetClock sets the cluster time that subsequent calls use.
func (t *Table) SetClock(now core.Clock) { t.now = now }

// SetWallTime sets the time used to timestamp elements, in Unix milliseconds. Zero disables
// timestamps.
func (t *Table) SetWallTime(now int64) { t.wallTime = now }

// SetPolicy replaces a channel's retry policy. Like Admit, it creates a missing channel if a capacity
// is given. It also creates a missing dead-letter channel. Dead letters that are still waiting to move
// to the old dead-letter channel go to the new one instead. If the new policy has no dead-letter
// channel, they return to the buffer, in steps if there are many.
//
// SetPolicy returns Done or one of Admit's error codes. If the dead-letter channel cannot accept this
// channel's elements, it returns Mismatch and DeadLetterUnfit.
func (t *Table) SetPolicy(obj core.Object, capacity int64, codec string, p core.RetryPolicy) (core.Code, int64) {
	if code, value := validatePolicy(obj, p); code != 0 {
		return code, value
	}
	if code, value := t.Admit(core.Arm{On: obj, Side: core.SideRecv, Ack: true, N: 1, Limit: capacity, Codec: codec}); code != 0 {
		return code, value
	}
	c, exists := t.channels.Get(obj)
	if !exists {
		return core.NotFound, 0
	}
	if p.DeadLetter != "" {
		if _, exists := t.channels.Get(Named(p.DeadLetter)); !exists {
			if code, limit := t.ledger.Admit(quota.Channels, 1); code != 0 {
				return code, limit
			}
		}
		if _, fits := t.openDeadLetter(Named(p.DeadLetter), c.codec, t.ledger.Caller()); !fits {
			return core.Mismatch, core.DeadLetterUnfit
		}
	}
	t.setBacklog(obj, c, false)
	c.policy = p
	t.revive(obj, c)
	return core.Done, 0
}

// Named returns the Object that identifies the channel with the given name.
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

// backoff returns how long to delay an element after the given attempt has failed, in nanoseconds.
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

// delay hides an element from receivers for the given number of nanoseconds. The caller must store the
// channel.
func (t *Table) delay(c *channel, r rank, e element, nanos int64) {
	c.lastSend++
	c.delayed++
	t.withheld.Put(withheldKey{c.number, t.now + core.Clock(nanos), c.lastSend}, withheldElement{r, e})
}

// DueAt returns the time at which a channel's next delayed element becomes available, its next step is due or its
// isolation ends, whichever is earliest. It returns Never if there is no such event.
func (t *Table) DueAt(obj core.Object) core.Clock {
	obj, c := t.lookUp(obj)
	at := min(cmp.Or(c.resumeAt, core.Never), cmp.Or(c.isolation.until, core.Never))
	if c.delayed == 0 || isInTrash(obj) {
		return at
	}
	return min(at, t.DelayEnd(obj))
}

// DelayEnd returns the time at which a channel's next delayed element becomes available, or Never.
func (t *Table) DelayEnd(obj core.Object) core.Clock {
	c, _ := t.channels.Get(obj)
	if c.delayed == 0 {
		return core.Never
	}
	key, _ := t.withheld.First(withheldKey{channel: c.number})
	return key.until
}

// EndDelay moves a channel's next delayed element into the buffer, as if it had just been sent. It returns the
// work that this took, which is 1 for a small element.
func (t *Table) EndDelay(obj core.Object) (work int64) {
	c, _ := t.channels.Get(obj)
	key, w := t.takeWithheld(c, 0)
	c.delayed--
	t.keepID(&w.element, key.sendNumber)
	t.enqueue(&c, w.rank, w.element)
	t.channels.Put(obj, c)
	return w.work()
}

// takeWithheld removes and returns a channel's first withheld element whose due time is at or after the given time.
func (t *Table) takeWithheld(c channel, until core.Clock) (withheldKey, withheldElement) {
	key, ok := t.withheld.First(withheldKey{channel: c.number, until: until})
	if !ok || key.channel != c.number {
		panic("channel: the channel withholds fewer elements than it counts")
	}
	w, _ := t.withheld.Delete(key)
	return key, w
}

// Rebase adjusts the due times of delayed elements and steps when a backup is restored. It converts them from
// the backup's clock to the new cluster's clock.
func (t *Table) Rebase(from, to core.Clock) {
	channels, old := t.channels.Copy(), t.withheld.Copy()
	for obj, c := range channels.All() {
		if c.resumeAt != 0 {
			c.resumeAt = to + stepInterval
			t.channels.Put(obj, c)
		}
	}
	for key, w := range old.All() {
		if key.until != core.Never {
			t.withheld.Delete(key)
			key.until = to + max(key.until-from, 1)
			t.withheld.Put(key, w)
		}
	}
}
