package channel

import (
	"strings"

	"coordd.dev/internal/core"
)

// This file handles failed attempts (rules E11 and E15).

// shortReason is the length of a reason that a channel keeps even if the cluster is full.
const shortReason = 128

// An Attempt describes how a delivery failed.
type Attempt struct {
	Reason     string
	Permanent  bool // the element becomes a dead letter; the channel must have a dead-letter channel
	OverLimit  bool // the job failed because of a limit of the cluster, so the attempt does not count
	OmitReason bool // the cluster has no room to store the reason with a dead letter
	Lost       bool // the receiver lost its session
	Crashed    bool // the receiver lost its session soon after the delivery
}

// A Failure is a channel's latest failed attempt.
type Failure struct {
	Reason  string
	Session core.SessionID // of the receiver
	Time    int64          // in Unix milliseconds; 0 if unknown
}

// TrackJobs enables rules E15 to E17. The state machine calls it at core.VersionOfJobs.
func (t *Table) TrackJobs() { t.tracksJobs = true }

// Fail ends the attempt of an element that an arm acquired, and reports whether it became a dead letter. Such an
// element is set aside for MoveDeadLetters. Any other element is delayed by its backoff.
//
// Without a backoff, the element keeps its position after its first failure, unless the arm has Fresh set. After
// later ones, it moves to the back of the buffer regardless of its priority, so that it cannot block the others.
func (t *Table) Fail(id core.ID, a core.Arm, index int64, how Attempt) (dead bool) {
	c, _ := t.channels.Get(a.On)
	d := t.takeDelivery(&c, id, index)
	t.countDelivery(id, -1)
	if d.removed {
		t.putCounted(a.On, c, d.element, -1)
		return false
	}
	attempt, counts := d.attempts, !how.OverLimit || how.Permanent
	if !counts {
		d.attempts--
	}
	if t.tracksJobs {
		d.failed = true
		c.markLost(&d, how)
		t.recordFailure(a.On, id.Session, how)
	}
	switch p := c.policy; {
	case how.Permanent || counts && p.MaxAttempts > 0 && attempt >= p.MaxAttempts:
		t.setAside(a.On, c, d, how)
		return true
	case p.Backoff > 0:
		t.delay(&c, d.rank, d.element, backoff(p, attempt))
	case attempt > 1 || !counts:
		d.priority = min(d.priority, t.lowestPriority(c))
		fallthrough
	case a.Fresh: // in a burst of failures, the jobs behind it would otherwise wait for a second attempt
		c.lastSend++
		d.sendNumber = c.lastSend
		t.putBack(&c, d)
	default:
		t.putBack(&c, d)
	}
	t.channels.Put(a.On, c)
	return false
}

// recordFailure replaces a channel's latest failure.
func (t *Table) recordFailure(obj core.Object, by core.SessionID, how Attempt) {
	last, _ := t.failures.Get(obj)
	if room := max(shortReason, len(last.Reason)); how.OmitReason && len(how.Reason) > room {
		how.Reason = strings.Clone(strings.ToValidUTF8(how.Reason[:room], ""))
	}
	t.failures.Put(obj, Failure{how.Reason, by, t.wallTime})
}

// A letterCache lets dead letters with equal metadata share memory. Without it, the dead letters of a full
// cluster would need more space than their jobs did.
type letterCache map[core.DeadLetter]*core.DeadLetter

func (c *letterCache) share(d core.DeadLetter) *core.DeadLetter {
	const maxEntries = 256
	if shared := (*c)[d]; shared != nil {
		return shared
	}
	if *c == nil || len(*c) == maxEntries {
		*c = letterCache{}
	}
	shared := new(d)
	(*c)[d] = shared
	return shared
}
