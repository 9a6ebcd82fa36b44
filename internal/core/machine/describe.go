package machine

import (
	"cmp"
	"iter"
	"slices"
	"sort"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
)

// These limits keep responses that describe objects well below the maximum message size of 1 MiB.
const (
	maxParties     = 100       // limit on each of a Description's holder and waiter lists
	busyParties    = 8         // holders listed in a Busy result
	maxDeadLetters = 10        // channel elements that a Description examines to find dead letters
	slotRangeBytes = 16        // size of a slot range, counted against maxTextBytes
	maxListed      = 1_000     // objects returned by a List
	maxTextBytes   = 256 << 10 // total size of metadata, notes and values; the last Party listed may exceed it
)

// A Description describes an object as of a log entry.
type Description struct {
	On       core.Object
	Index    uint64  // index of that entry
	Holders  []Party // at most 100
	Waiters  []Party // at most 100, in queue order
	Waiting  int64   // total number of waiting arms
	Revision uint64  // latest revision in the whole cluster
	Stored   bool    // the object is stored independently of its holders and waiters; see Traits
	core.Properties

	MoreHolders bool              // there are more holders than are listed
	DueIn       int64             // nanoseconds until the result of a once expires, or a delayed element is due; else 0
	DeadLetters []core.DeadLetter // dead letters among the channel's first buffered elements
}

// A Party is a holder of an object or a waiter for it.
type Party struct {
	Session       core.SessionID
	Seq           core.Seq
	Metadata      string
	Note          string
	Value         string // a leader's or candidate's value
	Trace         string
	Token         core.Token
	Shared        bool
	Delegated     bool      // the holder may not be using the lock
	Priority      int32     // for waiters only
	Side          core.Side // for waiters only
	N             int64     // permits
	Age           int64     // cluster time since the hold or wait began, in nanoseconds
	SinceRenewal  int64     // time since the session's last renewal, in nanoseconds
	TTL           int64     // the session's TTL; unless renewed, the session expires in TTL-SinceRenewal
	LockDelayLeft int64     // nanoseconds for which the hold remains after its client has gone; otherwise 0
	Group         string
	Slots         []SlotRange // for holders only
	Key           bool        // the session is a key session; its TTL is 0 if it never expires
	Place         bool        // the key session is a queued Redis client
	Revoked       bool        // an operator has recalled the hold, but its client has not released it yet
}

// SessionList is the result of a Sessions command.
type SessionList struct {
	Index    uint64 // index of the last entry
	Sessions []SessionInfo
}

// SessionInfo describes a live session.
type SessionInfo struct {
	ID           core.SessionID
	Metadata     string
	TTL          int64 // nanoseconds
	Remaining    int64 // nanoseconds until the session expires, unless it is renewed
	Holds, Waits int64
	Revoked      bool
}

// An ObjectList is the result of a List.
type ObjectList struct {
	Index    uint64 // index of the last entry
	Revision uint64 // latest revision in the whole cluster
	Objects  []Summary
	More     bool // more objects follow the last one
}

// A Summary describes an object in a list.
type Summary struct {
	On         core.Object
	Holder     *Party // the first holder; nil if there is none
	Holders    int64  // number of holders, at most 100
	Waiting    int64  // number of waiting arms
	Stored     bool   // as in a Description
	Properties core.Properties
}

// Describe returns the holders, the waiters and the properties of an object.
func (m *Machine) Describe(on core.Object) *Description {
	d := m.describe(on, maxParties, maxParties)
	d.DeadLetters = m.channels.DeadLetters(on, maxDeadLetters)
	return d
}

// answerDescribe responds to a call with an object's description, or with NotFound if the object does
// not exist.
func (m *Machine) answerDescribe(id core.ID, on core.Object) {
	d := m.Describe(on)
	if d.Empty() {
		m.answer(id, core.NotFound, 0)
		return
	}
	m.emit(Event{
		Type: EventOutcome, Session: id.Session, Seq: id.Seq, Request: m.sessions.RequestID(id),
		Code: core.Done, Description: d,
	})
	m.recordEnd(id, session.StoredResult{Code: core.Done})
}

func (m *Machine) describe(on core.Object, holders, waiters int) *Description {
	d := &Description{On: on, Index: m.index, Waiting: m.queues.NumArmsOn(on), Revision: m.revision}
	objects := m.objects(on.Kind)
	d.Properties, d.Stored = objects.Traits(on)
	switch on.Kind {
	case core.Limiter:
		d.Tokens -= float64(m.queues.Demand(on))
	case core.Channel: // its timer has other purposes too
		d.DueIn = m.until(m.channels.DelayEnd(on))
	default:
		d.DueIn = m.dueIn(on)
	}
	textBytes := 0
	for id := range objects.Holders(on) {
		if len(d.Holders) == holders || textBytes > maxTextBytes {
			d.MoreHolders = true
			break
		}
		h, _ := m.sessions.Hold(id)
		p := m.newParty(id, h.Options, h.Since)
		a := h.Arms[sortedArmOn(h.Arms, on)]
		p.Token, p.Shared, p.Delegated, p.N = h.Token, a.Shared, a.Delegated, a.N
		p.Slots = m.slotsOf(id, a)
		if on.Kind == core.Election {
			p.Value = a.Value
		}
		if h.DelayedUntil != 0 {
			p.LockDelayLeft = int64(h.DelayedUntil - m.clock)
		} else {
			p.Revoked = m.isRevoked(id)
		}
		d.Holders = append(d.Holders, p)
		textBytes += p.size()
	}
	slices.SortStableFunc(d.Holders, func(a, b Party) int { return cmp.Compare(b.Age, a.Age) })
	seen := make(map[core.ID]bool) // used only for lookups
	for id, w := range m.queues.OfObject(on) {
		if len(d.Waiters) == waiters || textBytes > maxTextBytes {
			break
		}
		p := m.newParty(id, w.Options, w.Since)
		a := w.Arms[armOn(w.Arms, on)]
		p.Shared, p.N, p.Priority = a.Shared, a.N, w.Priority
		p.Side = sideOf(w.Arms, on, seen[id])
		seen[id] = true
		if on.Kind == core.Election {
			p.Value = a.Value
		}
		d.Waiters = append(d.Waiters, p)
		textBytes += p.size()
	}
	return d
}

// Empty reports whether the object does not exist.
func (d *Description) Empty() bool { return len(d.Holders) == 0 && d.Waiting == 0 && !d.Stored }

// Traits returns the properties of an object, apart from its holders and waiters.
func (m *Machine) Traits(on core.Object) core.Properties {
	traits, _ := m.objects(on.Kind).Traits(on)
	return traits
}

// newParty describes a call and its session.
func (m *Machine) newParty(id core.ID, options *waitqueue.Options, since core.Clock) Party {
	l, _ := m.sessions.Lease(id.Session)
	st, _ := m.sessions.State(id.Session)
	o := options.Get()
	return Party{
		Session: id.Session, Seq: id.Seq, Metadata: l.Metadata, Note: o.Note, Trace: o.Trace, Age: int64(m.clock - since),
		SinceRenewal: int64(m.clock - st.RenewedAt), TTL: l.TTL, Group: o.Group,
		Key: l.Key != nil, Place: l.Key != nil && l.Key.Place,
	}
}

func (p *Party) size() int {
	return len(p.Metadata) + len(p.Note) + len(p.Value) + len(p.Group) + slotRangeBytes*len(p.Slots)
}

// holdersOf yields the calls that hold an object, ordered by ID, together with each hold's arm on
// that object.
func (m *Machine) holdersOf(on core.Object) iter.Seq2[core.ID, core.Arm] {
	return func(yield func(core.ID, core.Arm) bool) {
		for id := range m.objects(on.Kind).Holders(on) {
			h, _ := m.sessions.Hold(id)
			if !yield(id, h.Arms[sortedArmOn(h.Arms, on)]) {
				return
			}
		}
	}
}

// sortedArmOn is like armOn, but uses a binary search. The arms must be sorted and must include the
// object, as for a hold or a LockAll (rule D4).
func sortedArmOn(arms []core.Arm, on core.Object) int {
	return sort.Search(len(arms)-1, func(i int) bool { return arms[i].On.Compare(on) >= 0 })
}

// armOn returns the index of the first arm on the given object, or -1.
func armOn(arms []core.Arm, on core.Object) int {
	for i := range arms { // slices.IndexFunc would copy each arm
		if arms[i].On == on {
			return i
		}
	}
	return -1
}

// sideOf returns which of an object's queues a waiter is in. If the waiter is in two of them, sideOf
// returns the first, or the second if the again argument is true.
func sideOf(arms []core.Arm, on core.Object, again bool) core.Side {
	first, last := core.SideRecv, core.SideNone
	for i := range arms {
		if a := &arms[i]; a.On == on {
			first, last = min(first, a.Side), max(last, a.Side)
		}
	}
	if again {
		return last
	}
	return first
}

// ListObjects returns the objects that have holders, waiters, or anything stored.
func (m *Machine) ListObjects(l *List) ObjectList {
	out := ObjectList{Index: m.index, Revision: m.revision}
	limit, textBytes := min(max(l.Max, 1), maxListed), 0
	for kind := core.Lock; kind <= lastKind; kind++ {
		if l.Kind != 0 && kind != l.Kind {
			continue
		}
		from := core.Object{Kind: kind, Name: l.Prefix}
		if after := l.After.Next(); after.Compare(from) > 0 {
			from = after
		}
		for {
			on, ok := m.firstObjectIn(from, m.objects(kind))
			if !ok || on.Kind != kind || !strings.HasPrefix(on.Name, l.Prefix) {
				break
			}
			if int64(len(out.Objects)) == limit || textBytes > maxTextBytes {
				out.More = true
				return out
			}
			s := m.summarize(on)
			if s.Holder != nil {
				textBytes += s.Holder.size()
			}
			out.Objects = append(out.Objects, s)
			from = on.Next()
		}
	}
	return out
}

// firstObject returns the first object of any kind that sorts at or after from.
func (m *Machine) firstObject(from core.Object) (on core.Object, ok bool) {
	return m.firstObjectIn(from, m.objectTables()...)
}

// firstObjectIn is like firstObject, but considers only the given tables and the wait queues.
func (m *Machine) firstObjectIn(from core.Object, tables ...objectTable) (on core.Object, ok bool) {
	least := func(o core.Object, found bool) {
		if found && (!ok || o.Compare(on) < 0) {
			on, ok = o, true
		}
	}
	for _, r := range tables {
		least(r.First(from))
	}
	least(m.queues.NextObject(from))
	return on, ok
}

func (m *Machine) summarize(on core.Object) Summary {
	s, objects := Summary{On: on, Waiting: m.queues.NumArmsOn(on)}, m.objects(on.Kind)
	holders := int64(0)
	for range objects.Holders(on) {
		if holders++; holders == maxParties {
			break
		}
	}
	if holders == 0 && on.Kind != core.Limiter { // most objects of a long list, which need no description
		s.Properties, s.Stored = objects.Traits(on)
		return s
	}
	d := m.describe(on, 1, 0)
	s.Holders, s.Properties, s.Stored = holders, d.Properties, d.Stored
	if len(d.Holders) > 0 {
		s.Holder = &d.Holders[0]
	}
	return s
}

// listSessions returns all live sessions except key sessions, of which there may be a million.
func (m *Machine) listSessions() SessionList {
	list := SessionList{Index: m.index}
	for s, st := range m.sessions.Sessions() {
		if st.Ended || st.IsKey() {
			continue
		}
		l, _ := m.sessions.Lease(s)
		list.Sessions = append(list.Sessions, SessionInfo{
			ID: s, Metadata: l.Metadata, TTL: l.TTL, Remaining: leaseRemaining(l, st, m.clock),
			Holds: count(m.sessions.HoldsOf(s)), Waits: count(m.queues.OfSession(s)), Revoked: st.Revoked,
		})
	}
	return list
}

// leaseRemaining returns the number of nanoseconds until a session expires, unless it is renewed.
func leaseRemaining(l session.Lease, st session.State, clock core.Clock) int64 {
	return int64(st.RenewedAt-clock) + l.TTL
}

func count[V any](seq func(func(core.ID, V) bool)) int64 {
	n := int64(0)
	for range seq {
		n++
	}
	return n
}
