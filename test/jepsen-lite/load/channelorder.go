package load

import (
	"cmp"
	"slices"
	"sort"
	"strings"

	"github.com/anishathalye/porcupine"

	"coordd.dev/test/jepsen-lite/history"
)

// A presence is a time in which an element certainly was in the channel, at the place in the queue that
// it got when it was sent.
type presence struct {
	element  *element
	from, to int64
}

// presences returns what the history shows: the time until the first delivery, and the time between the
// first and the second if the first client returned the element. After that the element stands behind
// others.
func (e *element) presences() (all []presence) {
	if !e.sent() {
		return nil
	}
	if len(e.receives) > 0 {
		return []presence{{e, e.send.Return, e.receives[0].Call}}
	}
	for i, d := range e.deliveries {
		switch {
		case i == 0 && d.receive.N == 1:
			all = append(all, presence{e, e.send.Return, d.receive.Call})
		case i > 0 && d.receive.N == 2 && e.deliveries[i-1].receive.N == 1:
			if nack := e.deliveries[i-1].end; nack != nil && nack.Verb == "nack" && nack.Outcome == history.OK {
				all = append(all, presence{e, nack.Return, d.receive.Call})
			}
		}
	}
	return all
}

// An abandonedReceive is the time in which a recvack whose client gave up may have held an element. The
// element's attempts do not show that, because an unused hold does not count.
type abandonedReceive struct{ from, to int64 }

// abandonedReceives finds them among the operations on a channel. The client ends such a receive without waiting
// for the cluster. A session's operations take effect in order, so its next success shows that the end has arrived.
func abandonedReceives(ops []*history.Op) (all []abandonedReceive) {
	for i, o := range ops {
		if o.Verb != "recvack" || o.Outcome == history.OK {
			continue
		}
		to := int64(history.Never)
		for _, next := range ops[i+1:] {
			if o.Session != "" && next.Session == o.Session && next.Found && next.Verb != "len" {
				to = next.Return
				break
			}
		}
		all = append(all, abandonedReceive{o.Call, to})
	}
	return all
}

// checkOrder checks that no client received an element while another was certainly ahead of it: one with a
// higher priority, or one with the same priority whose send returned before that of the other began. It leaves
// out the receives that overlap an abandoned one, which may have held the element ahead.
func (c *channelHistory) checkOrder(v *Verdict) {
	type receive struct {
		element *element
		op      *history.Op
		from    int64 // the receive took effect between this time and its return
	}
	var receives []receive
	var presences []presence
	byPriority := map[int64]*presenceIndex{}
	for _, e := range c.sends {
		presences = append(presences, e.presences()...)
		for _, o := range e.allReceives() {
			r := receive{e, o, max(o.Call, e.send.Call)}
			if slices.ContainsFunc(c.abandoned, func(a abandonedReceive) bool { return a.from <= o.Return && r.from <= a.to }) {
				v.count("receives beside an abandoned one", 1)
				continue
			}
			receives = append(receives, r)
		}
		if byPriority[e.priority] == nil {
			byPriority[e.priority] = &presenceIndex{}
		}
		byPriority[e.priority].sent = append(byPriority[e.priority].sent, e.send.Return)
	}
	for _, index := range byPriority {
		slices.Sort(index.sent)
		index.longest = make([]presence, len(index.sent))
	}
	slices.SortFunc(presences, func(a, b presence) int { return cmp.Compare(a.from, b.from) })
	slices.SortFunc(receives, func(a, b receive) int { return cmp.Compare(a.from, b.from) })
	v.Checked += len(receives)
	for _, r := range receives {
		for ; len(presences) > 0 && presences[0].from < r.from; presences = presences[1:] {
			byPriority[presences[0].element.priority].add(presences[0])
		}
		for priority, index := range byPriority {
			sentBefore := int64(history.Never)
			if priority == r.element.priority {
				sentBefore = r.element.send.Call
			}
			if p := index.longestSentBefore(sentBefore); priority >= r.element.priority && p.to > r.op.Return {
				v.violationf("%s returned the element of %s, although that of %s was ahead in %s.", r.op, r.element.send, p.element.send, c.object)
			}
		}
	}
}

// A presenceIndex finds the presence that lasts longest among those whose element was sent before a given
// time. It is a Fenwick tree over the times of the sends, so that both operations take O(log n).
type presenceIndex struct {
	sent    []int64    // the returns of all sends, sorted
	longest []presence // longest[i-1] is the longest presence in the range of node i
}

func (x *presenceIndex) add(p presence) {
	rank := sort.Search(len(x.sent), func(i int) bool { return x.sent[i] >= p.element.send.Return })
	for i := rank + 1; i <= len(x.longest); i += i & -i {
		if p.to > x.longest[i-1].to {
			x.longest[i-1] = p
		}
	}
}

func (x *presenceIndex) longestSentBefore(t int64) (longest presence) {
	for i := sort.Search(len(x.sent), func(i int) bool { return x.sent[i] >= t }); i > 0; i -= i & -i {
		if x.longest[i-1].to > longest.to {
			longest = x.longest[i-1]
		}
	}
	return longest
}

// checkEmpty checks that no element was in a channel that was reported as empty, and that nobody receives
// anything from a channel after it was reported as closed and empty.
func (c *channelHistory) checkEmpty(v *Verdict) {
	var sent []*element // by the return of the send
	for _, e := range c.sends {
		if e.sent() && e.removedFrom() != history.Never {
			sent = append(sent, e)
		}
	}
	slices.SortFunc(sent, func(a, b *element) int { return cmp.Compare(a.send.Return, b.send.Return) })
	longest := make([]*element, len(sent)) // the element of sent[:i+1] that stayed until the latest time
	for i, e := range sent {
		longest[i] = e
		if i > 0 && longest[i-1].removedFrom() > e.removedFrom() {
			longest[i] = longest[i-1]
		}
	}
	drainedBy := int64(history.Never)
	for _, o := range c.answers {
		if o.Verb == "send" || o.Verb == "trysend" || o.Verb == "len" && o.N > 0 {
			continue // this result does not mean that the channel was empty
		}
		v.Checked++
		if o.Value == closedResult {
			drainedBy = min(drainedBy, o.Return)
		}
		i := sort.Search(len(sent), func(i int) bool { return sent[i].send.Return >= o.Call })
		if i > 0 && longest[i-1].removedFrom() > o.Return {
			v.violationf("%s reported that %s is empty, although it had the element of %s.", o, c.object, longest[i-1].send)
		}
	}
	for _, e := range c.sends {
		for _, o := range e.allReceives() {
			if o.Call > drainedBy {
				v.violationf("%s returned the element of %s, after %s had been reported as closed and empty.", o, e.send, c.object)
			}
		}
	}
}

// A queueState is a state of the model of a buffered channel.
type queueState struct {
	closed   bool
	elements string // in the order in which they are received, each with elementBytes bytes
}

// elementBytes is the length of an element in the model: its priority, and two bytes of its number.
const elementBytes = 3

// A queueStep is an operation on the model, with its result.
type queueStep struct {
	kind    string // send, recv, close, or a result: full, empty, closed, drained (closed and empty)
	element string
}

func queueModel(capacity int) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return queueState{} },
		Step: func(state, step, _ any) (bool, any) {
			q, _ := state.(queueState)
			s, _ := step.(queueStep)
			n := len(q.elements) / elementBytes
			switch s.kind {
			case "send":
				return !q.closed && n < capacity, queueState{q.closed, q.insert(s.element)}
			case "recv":
				return strings.HasPrefix(q.elements, s.element), queueState{q.closed, strings.TrimPrefix(q.elements, s.element)}
			case "close":
				return !q.closed, queueState{true, q.elements}
			case "closed":
				return q.closed, q
			case "drained":
				return q.closed && n == 0, q
			case "empty":
				return !q.closed && n == 0, q
			case "full":
				return !q.closed && n == capacity, q
			}
			return false, q
		},
	}
}

// insert returns the elements with a new one, which stands behind all with at least its priority.
func (q queueState) insert(element string) string {
	i := 0
	for i < len(q.elements) && q.elements[i] >= element[0] {
		i += elementBytes
	}
	return q.elements[:i] + element + q.elements[i:]
}

// checkLinearizable compares a channel with the model. The model covers only channels with a buffer and
// without acknowledgement.
func (c *channelHistory) checkLinearizable(v *Verdict) {
	if !c.series.ack && c.series.capacity > 0 && len(c.unsent) == 0 {
		v.checkLinearizable(c.object, queueModel(c.series.capacity), c.modelSteps())
	}
}

// modelSteps returns the operations as steps of the model. An operation with an unknown outcome is left out
// if nobody saw its effect, because it may never have happened. Otherwise it happened before the first
// operation that saw the effect had returned.
func (c *channelHistory) modelSteps() (steps []porcupine.Operation) {
	add := func(o *history.Op, by int64, kind, element string) {
		steps = append(steps, porcupine.Operation{Input: queueStep{kind, element}, Call: o.Call, Return: by, Metadata: o})
	}
	perhapsMore := false // the channel may have had elements that no client saw
	for i, e := range c.sends {
		name := string([]byte{byte(e.priority), byte(i >> 8), byte(i)})
		switch {
		case e.neverSent():
			continue
		case len(e.receives) > 0:
			add(e.send, min(effectiveBy(e.send), e.receives[0].Return), "send", name)
			add(e.receives[0], e.receives[0].Return, "recv", name)
		case e.sent():
			add(e.send, e.send.Return, "send", name)
			if len(c.unknown) > 0 { // one of these receives took the element
				add(c.unknown[0], history.Never, "recv", name)
			}
		default:
			perhapsMore = true
		}
	}
	closedBy := int64(history.Never) // the first time at which a client knew that the channel is closed
	for _, o := range c.answers {
		kind := answerKind(o)
		if kind == "" || kind == "full" && perhapsMore {
			continue
		}
		add(o, o.Return, kind, "")
		if kind == "closed" || kind == "drained" {
			closedBy = min(closedBy, o.Return)
		}
	}
	if o := c.effectiveClose(); o != nil && (o.Outcome == history.OK || closedBy < history.Never) {
		add(o, min(effectiveBy(o), closedBy), "close", "")
	}
	return steps
}

// answerKind returns the kind of the step for a result without an element, or "" if there is none.
func answerKind(o *history.Op) string {
	receive := o.Verb == "recv" || o.Verb == "tryrecv"
	switch {
	case o.Verb == "len":
		return ""
	case o.Value == closedResult && receive:
		return "drained"
	case o.Value == closedResult:
		return "closed"
	case receive:
		return "empty"
	}
	return "full"
}

// effectiveClose returns the close that succeeded, or else the first that may have, or nil.
func (c *channelHistory) effectiveClose() (first *history.Op) {
	for _, o := range c.closes {
		if o.Outcome == history.OK && o.Found {
			return o
		}
		if o.Outcome == history.Unknown && first == nil {
			first = o
		}
	}
	return first
}
