package load

import (
	"cmp"
	"slices"

	"coordd.dev/test/jepsen-lite/history"
)

// A channelHistory is what the history shows of one channel.
type channelHistory struct {
	object  string
	series  channelSeries
	sends   []*element    // by the call of the send
	closes  []*history.Op // by call, as in all lists below
	answers []*history.Op // results without an element: closed, busy, or a length
	unknown []*history.Op // receives that may have taken an element, but did not return it
	unsent  []*history.Op // receives of elements that no client sent

	abandoned []abandonedReceive
}

// An element is a value that a client sent, or tried to send, and what became of it.
type element struct {
	id         string
	send       *history.Op
	priority   int64
	receives   []*history.Op // without acknowledgement, by call
	deliveries []*delivery   // with acknowledgement, by attempt

	// ack is the acknowledgement that removed the element. If ackCertain is false, it only may have.
	ack        *history.Op
	ackCertain bool
}

// A delivery is an element that a client received with recvack. end is its ack or nack, or nil.
type delivery struct{ receive, end *history.Op }

// sent reports whether the element certainly was in the channel, even if only for a moment.
func (e *element) sent() bool { return e.send.Outcome == history.OK && e.send.Found }

// neverSent reports whether the element certainly never was in the channel.
func (e *element) neverSent() bool {
	return e.send.Outcome == history.Failed || e.send.Outcome == history.OK && !e.send.Found
}

// removedFrom returns the earliest time at which the element may have left the channel for good, or Never
// if no client removed it.
func (e *element) removedFrom() int64 {
	switch {
	case len(e.receives) > 0:
		return e.receives[0].Call
	case e.ack != nil:
		return e.ack.Call
	}
	return history.Never
}

// allReceives returns all operations that returned the element.
func (e *element) allReceives() []*history.Op {
	all := slices.Clone(e.receives)
	for _, d := range e.deliveries {
		all = append(all, d.receive)
	}
	return all
}

// heldUntil returns the latest time at which the client knew that the element was its own.
func (d *delivery) heldUntil() int64 {
	if d.end == nil {
		return d.receive.Return
	}
	return max(d.receive.Return, d.end.LastValid)
}

func newChannelHistory(object string, series channelSeries, ops []*history.Op) *channelHistory {
	c := &channelHistory{object: object, series: series, abandoned: abandonedReceives(ops)}
	elements := map[string]*element{}
	for _, o := range ops {
		if o.Verb == "send" || o.Verb == "trysend" {
			e := &element{id: string(o.ID), send: o, priority: o.N}
			elements[e.id] = e
			c.sends = append(c.sends, e)
		}
	}
	deliveries := map[history.ID]*delivery{}
	for _, o := range ops {
		switch {
		case o.Verb == "close":
			c.closes = append(c.closes, o)
		case o.Verb == "ack" || o.Verb == "nack":
			if d := deliveries[o.Parent]; d != nil {
				d.end = o
			}
		case o.Outcome == history.OK && (!o.Found || o.Verb == "len"):
			c.answers = append(c.answers, o)
		case o.Verb == "recv" || o.Verb == "tryrecv" || o.Verb == "recvack":
			c.addReceive(o, elements[o.Value], deliveries)
		}
	}
	for _, e := range c.sends {
		e.findAck()
	}
	return c
}

// addReceive adds a receive that returned the element e, or may have taken some element.
func (c *channelHistory) addReceive(o *history.Op, e *element, deliveries map[history.ID]*delivery) {
	switch {
	case o.Outcome == history.Unknown && o.Verb != "recvack": // an element without ack returns to the channel
		c.unknown = append(c.unknown, o)
	case o.Outcome != history.OK:
	case e == nil:
		c.unsent = append(c.unsent, o)
	case o.Verb == "recvack":
		deliveries[o.ID] = &delivery{receive: o}
		e.deliveries = append(e.deliveries, deliveries[o.ID])
	default:
		e.receives = append(e.receives, o)
	}
}

// findAck sets ack. It prefers an acknowledgement that succeeded. Otherwise one with an unknown outcome
// counts if no later delivery shows that it had no effect.
func (e *element) findAck() {
	slices.SortFunc(e.deliveries, func(a, b *delivery) int {
		return cmp.Or(cmp.Compare(a.receive.N, b.receive.N), cmp.Compare(a.receive.Token, b.receive.Token))
	})
	for i, d := range e.deliveries {
		if d.end == nil || d.end.Verb != "ack" || e.ackCertain {
			continue
		}
		switch {
		case d.end.Outcome == history.OK:
			e.ack, e.ackCertain = d.end, true
		case d.end.Outcome == history.Unknown && i == len(e.deliveries)-1:
			e.ack = d.end
		}
	}
}

// checkChannels checks all channels of some series. It returns one verdict for each series and checker.
func checkChannels(series []channelSeries, ops []*history.Op) []Verdict {
	checkers := []struct {
		name  string
		check func(c *channelHistory, v *Verdict)
	}{
		{"exactly once", (*channelHistory).checkExactlyOnce},
		{"deliveries", (*channelHistory).checkDeliveries},
		{"order", (*channelHistory).checkOrder},
		{"capacity", (*channelHistory).checkCapacity},
		{"closed channels", (*channelHistory).checkClosed},
		{"empty channels", (*channelHistory).checkEmpty},
		{"linearizable", (*channelHistory).checkLinearizable},
	}
	objects := byObject(ops)
	var verdicts []Verdict
	for _, s := range series {
		var channels []*channelHistory
		for object, ops := range objects {
			if s.contains(object) {
				channels = append(channels, newChannelHistory(object, s, ops))
			}
		}
		slices.SortFunc(channels, func(a, b *channelHistory) int { return cmp.Compare(a.object, b.object) })
		for _, checker := range checkers {
			v := Verdict{Checker: checker.name, Object: s.name}
			for _, c := range channels {
				checker.check(c, &v)
			}
			if v.Checked > 0 || len(v.Violations) > 0 {
				verdicts = append(verdicts, v)
			}
		}
	}
	return verdicts
}

// checkExactlyOnce checks that clients received only elements that had been sent, none of them twice, and in
// the end all of them. Each receive with an unknown outcome may have taken one element.
func (c *channelHistory) checkExactlyOnce(v *Verdict) {
	for _, o := range c.unsent {
		v.violationf("%s returned element %q, which no client sent on %s.", o, o.Value, c.object)
	}
	var missing []*element
	for _, e := range c.sends {
		receives := slices.Clone(e.receives)
		if len(e.deliveries) > 0 {
			receives = slices.Insert(receives, 0, e.deliveries[0].receive)
		}
		v.Checked += 1 + len(e.receives)
		for i, o := range receives {
			switch {
			case e.neverSent():
				v.violationf("%s returned the element of %s, although that send failed.", o, e.send)
			case o.Return < e.send.Call:
				v.violationf("%s returned the element of %s before that send began.", o, e.send)
			case i > 0:
				v.violationf("%s and %s both returned the element of %s.", receives[0], o, e.send)
			}
		}
		if e.sent() && e.removedFrom() == history.Never {
			missing = append(missing, e)
		}
		v.count("elements received", min(1, len(receives)))
	}
	v.count("elements possibly received", len(missing))
	if len(missing) > len(c.unknown) {
		for _, e := range missing {
			v.violationf("The element of %s was sent on %s, but no client received it. Receives with an unknown outcome explain only %d of %d such elements.",
				e.send, c.object, len(c.unknown), len(missing))
		}
	}
}

// mayNotCount reports whether rule E15 allows a delivery not to count as an attempt. That is the case if its receiver
// was late in renewing its lease, and did not end the delivery.
func mayNotCount(receive, end *history.Op) bool {
	return receive.Overdue && (end == nil || end.Outcome != history.OK)
}

// checkDeliveries checks that an element with acknowledgement belongs to one client at a time, that its
// tokens rise from attempt to attempt, and that nobody receives it after it was acknowledged.
func (c *channelHistory) checkDeliveries(v *Verdict) {
	for _, e := range c.sends {
		v.Checked += len(e.deliveries)
		v.count("redeliveries", max(0, len(e.deliveries)-1))
		var longest *delivery // the one that its client held until the latest time
		for i, d := range e.deliveries {
			if i == 0 {
				longest = d
				continue
			}
			before, o := e.deliveries[i-1], d.receive
			switch {
			case o.N == before.receive.N && !mayNotCount(before.receive, before.end):
				v.violationf("%s and %s both are attempt %d to deliver the element of %s.", before.receive, o, o.N, e.send)
			case o.Token <= before.receive.Token:
				v.violationf("%s got token %d for the element of %s, after %s had got token %d.", o, o.Token, e.send, before.receive, before.receive.Token)
			case before.end != nil && before.end.Verb == "ack" && before.end.Outcome == history.OK:
				v.violationf("%s returned the element of %s again after %s had acknowledged it.", o, e.send, before.end)
			case o.Return < longest.heldUntil():
				v.violationf("%s returned the element of %s at %d, although the client of %s held it until %d.",
					o, e.send, o.Return, longest.receive, longest.heldUntil())
			}
			if d.heldUntil() > longest.heldUntil() {
				longest = d
			}
		}
	}
}

// checkCapacity checks that a channel never had more elements than its capacity. It counts an element from
// the return of the send until the first call that may have removed the element.
func (c *channelHistory) checkCapacity(v *Verdict) {
	type change struct{ at, n int64 }
	var changes []change
	for _, e := range c.sends {
		if to := e.removedFrom(); e.sent() && to != history.Never && e.send.Return < to {
			changes = append(changes, change{e.send.Return, 1}, change{to, -1})
		}
	}
	slices.SortFunc(changes, func(a, b change) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.n, b.n))
	})
	v.Checked += len(changes)
	capacity := int64(c.series.capacity)
	var n, most int64
	for _, ch := range changes {
		n += ch.n
		if n > capacity && n > most {
			v.violationf("%s had %d elements at %d, but its capacity is %d.", c.object, n, ch.at, capacity)
		}
		most = max(most, n)
	}
	if capacity > 0 && most == capacity {
		v.count("channels full", 1)
	}
}

// checkClosed checks that a channel is closed only once, that no client learns of it before, and that no
// element is sent afterwards.
func (c *channelHistory) checkClosed(v *Verdict) {
	closedFrom, closedBy := int64(history.Never), int64(history.Never)
	for _, o := range c.closes {
		switch {
		case o.Outcome == history.OK && o.Found && closedBy != history.Never:
			v.violationf("%s closed %s, which was closed already.", o, c.object)
		case o.Outcome == history.OK && o.Found:
			closedBy = o.Return
			v.count("channels closed", 1)
		}
		if o.Outcome == history.Unknown || o.Found {
			closedFrom = min(closedFrom, o.Call)
		}
	}
	for _, o := range slices.Concat(c.answers, c.closes) {
		if o.Value == closedResult && o.Return < closedFrom {
			v.violationf("%s reported that %s is closed, but no client had closed it.", o, c.object)
		}
	}
	v.Checked += len(c.closes) + len(c.answers)
	for _, e := range c.sends {
		if e.send.Call > closedBy && (e.sent() || len(e.allReceives()) > 0) {
			v.violationf("%s succeeded on %s, which was closed at %d.", e.send, c.object, closedBy)
		}
	}
}
