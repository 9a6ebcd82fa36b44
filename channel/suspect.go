package channel

import "coordd.dev/internal/core"

// A suspect is an element that may be crashing its receivers. A channel delivers suspects one at a time, so that the
// element at fault does not use up the attempts of the others (rule E17).

// An isolation is the period during which a channel withholds its suspects, because one of them is running.
type isolation struct {
	sendNumber uint64     // of the running suspect
	until      core.Clock // 0 if there is no isolation
}

// Isolate withholds a channel's other suspects if a call holds a suspect. The isolation ends with the call's hold,
// but at the given time at the latest.
func (t *Table) Isolate(id core.ID, obj core.Object, until core.Clock) {
	c, _ := t.channels.Get(obj)
	if d, _ := t.deliveries.Get(deliveryKey{channel: c.number, id: id}); d.suspect {
		c.isolation = isolation{d.sendNumber, until}
		t.channels.Put(obj, c)
	}
}

// EndIsolation ends a channel's isolation if it is due to end.
func (t *Table) EndIsolation(obj core.Object) {
	if c, _ := t.channels.Get(obj); c.isolation.until != 0 && c.isolation.until <= t.now {
		c.isolation = isolation{}
		t.channels.Put(obj, c)
	}
}

// markLost records whether a failed attempt ended with a lost session, and whether its element is now a suspect.
func (c channel) markLost(d *delivery, how Attempt) {
	d.suspect = how.Crashed && (d.lost || d.attempts+1 == c.policy.MaxAttempts)
	d.lost = how.Lost
}
