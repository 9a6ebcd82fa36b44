package channel

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// SendMore continues a bulk send after Commit has sent an element with the arm a. It returns how many of the values it
// has sent. The result is the same as that of Admit, Ready and Commit for each value, up to the first that cannot be sent.
func (t *Table) SendMore(id core.ID, a core.Arm, priority int32, values []string) (n int64) {
	c, _ := t.channels.Get(a.On)
	owner, holdsJob := t.ledger.ClientOf(id.Session), t.Deliveries(t.ledger.Caller()) > 0
	for _, value := range values {
		if len(value) > MaxElement || !t.hasRoom(c, len(value)) || t.ledger.RejectsSend(t.ledger.Caller(), c.quotaSend(value, holdsJob)) {
			break
		}
		t.store(&c, element{value: value, owner: owner}, priority, a.After)
		n++
	}
	t.channels.Put(a.On, c)
	return n
}

// quotaSend describes the send of a value for the ledger.
func (c channel) quotaSend(value string, holdsJob bool) quota.Send {
	return quota.Send{Size: storedSize(value), Backlog: c.bytes + c.numElements()*Overhead, HoldsJob: holdsJob}
}

// store adds an element that has been sent with the given delay, in nanoseconds. The caller stores the channel.
func (t *Table) store(c *channel, e element, priority int32, delay int64) {
	if delay > 0 {
		t.delay(c, rank{priority: priority}, e, delay)
	} else {
		t.enqueue(c, rank{priority: priority}, e)
	}
	t.count(c, e, 1)
}
