package machine

import (
	"iter"
	"slices"
	"strings"

	"coordd.dev/channel"
	"coordd.dev/internal/primitive"
	"coordd.dev/internal/waitqueue"
)

// An ObjectSearch selects a page of objects.
type ObjectSearch struct {
	Scope
	Page
	Contains Substring           // a part of the name
	Session  waitqueue.SessionID // unless it is 0, only objects that this session holds or waits for
}

// FoundObjects is the result of an ObjectSearch.
type FoundObjects struct {
	Objects   []FoundObject
	Total     int64 // matching objects on all pages
	Contended int64 // those of them for which a call waits
}

// A FoundObject is an object on a page. Its holder has no slots, which could be thousands.
type FoundObject struct {
	Summary
	LongestWait int64 // age of the oldest waiting call in nanoseconds, if one waits
}

// SearchObjects returns objects, the longest wait first. Objects without waiters follow in the order
// of kind and name.
func (v View) SearchObjects(s *ObjectSearch) FoundObjects {
	waits := v.listWaits()
	own := v.objectsOfSession(s.Session)
	contended := v.contendedObjects(s, waits, own)
	found := FoundObjects{Total: int64(len(contended)), Contended: int64(len(contended))}
	if s.Offset < found.Contended {
		byWait := slices.Clone(contended)
		waits.sortByWait(byWait)
		for _, i := range byWait[s.Offset:min(s.Offset+s.Limit, found.Contended)] {
			found.Objects = append(found.Objects, FoundObject{v.summarize(waits.queues[i].on), waits.longestWait(i, v.m.clock)})
		}
	}
	var idle []waitqueue.Object // described after the scan
	for kind := range primitive.Kinds() {
		if !s.hasKind(kind) {
			continue
		}
		for on := range v.objectsFrom(waitqueue.Object{Kind: kind, Name: s.Prefix}, s.Session, own) {
			if on.Kind != kind || !strings.HasPrefix(on.Name, s.Prefix) {
				break
			}
			if !s.Contains.In(on.Name) || waits.skipTo(&contended, on) {
				continue
			}
			if s.has(found.Total) {
				idle = append(idle, on)
			}
			found.Total++
		}
	}
	for _, on := range idle {
		found.Objects = append(found.Objects, FoundObject{Summary: v.summarize(on)})
	}
	return found
}

// contendedObjects returns the indexes of the queues whose objects match a search, in ascending order.
func (v View) contendedObjects(s *ObjectSearch, waits *waitList, own []waitqueue.Object) []int32 {
	queues := make([]int32, 0, len(waits.queues))
	for i := range waits.queues {
		on := waits.queues[i].on
		if !s.Has(on) || !s.Contains.In(on.Name) {
			continue
		}
		if s.Session != 0 {
			if _, ok := slices.BinarySearchFunc(own, on, waitqueue.Object.Compare); !ok && !v.holdsLock(s.Session, on) {
				continue
			}
		}
		queues = append(queues, int32(i))
	}
	return queues
}

// skipTo removes the queues of all objects up to on from the front of an ascending list, and reports
// whether the list had on.
func (l *waitList) skipTo(queues *[]int32, on waitqueue.Object) bool {
	for len(*queues) > 0 {
		c := l.queues[(*queues)[0]].on.Compare(on)
		if c > 0 {
			break
		}
		if *queues = (*queues)[1:]; c == 0 {
			return true
		}
	}
	return false
}

// objectsOfSession returns in order what a session waits for or holds, except for the locks that it
// holds: it may have so many that sorting them would take longer than reading all locks.
func (v View) objectsOfSession(s waitqueue.SessionID) (own []waitqueue.Object) {
	for id, h := range v.m.sessions.ScanHolds(s) {
		if id.Session != s {
			break
		}
		for i := range h.Arms {
			if on := h.Arms[i].On; on.Kind != primitive.Lock {
				own = append(own, on)
			}
		}
	}
	for id, w := range v.m.queues.Scan(s) {
		if id.Session != s {
			break
		}
		for i := range w.Arms {
			own = append(own, w.Arms[i].On)
		}
	}
	slices.SortFunc(own, waitqueue.Object.Compare)
	return slices.Compact(own)
}

func (v View) holdsLock(s waitqueue.SessionID, on waitqueue.Object) bool {
	for id := range v.m.locks.Shares(on) {
		if id.Session >= s {
			return id.Session == s
		}
	}
	return false
}

// objectsFrom yields objects in order from the given one on: all, or those of session s unless it is 0.
// It may leave out objects that only have waiters, and those of later kinds.
func (v View) objectsFrom(from waitqueue.Object, s waitqueue.SessionID, own []waitqueue.Object) iter.Seq[waitqueue.Object] {
	switch {
	case s == 0:
		return v.m.objects(from.Kind).Objects(from)
	case from.Kind == primitive.Lock:
		return v.m.locks.LocksOf(s, from)
	}
	i, _ := slices.BinarySearchFunc(own, from, waitqueue.Object.Compare)
	return slices.Values(own[i:])
}

func (v View) summarize(on waitqueue.Object) Summary {
	s := v.m.summarize(on)
	if s.Holder != nil {
		v.keepDelayed(s.Holder)
		s.Holder.Slots = nil
	}
	return s
}

// keepDelayed corrects a lock-delay that is over by the clock of the view, but has not been ended by
// an entry yet.
func (View) keepDelayed(p *Party) {
	if p.LockDelayLeft < 0 {
		p.LockDelayLeft = 1
	}
}

// Describe is Machine.Describe at the time of the view.
func (v View) Describe(on waitqueue.Object) *Description {
	d := v.m.Describe(on)
	for i := range d.Holders {
		v.keepDelayed(&d.Holders[i])
	}
	return d
}

// Traits is Machine.Traits at the time of the view.
func (v View) Traits(on waitqueue.Object) waitqueue.Traits { return v.m.Traits(on) }

// A WaiterPage is a part of the waiters of an object.
type WaiterPage struct {
	Waiters []Party

	// These describe the waiters ahead of the page.
	Demand int64 // sum of their permits or tokens
	Turns  int64 // their number, if readers that follow each other count as one
}

// Waiters returns a page of the waiters of an object, in the order of a Description.
func (v View) Waiters(on waitqueue.Object, page Page) WaiterPage {
	var out WaiterPage
	var last waitqueue.ID
	var before waitqueue.Arm
	n := int64(0)
	for id, arm := range v.m.queues.Arms(on) {
		w, _ := v.m.queues.Get(id)
		a := w.Arms[arm]
		switch {
		case a.On != on || n >= page.Offset+page.Limit:
			return out
		case id == last && a.Side == before.Side:
			continue // another arm in the same queue
		case page.has(n):
			p := v.m.newParty(id, w.Options, w.Since)
			p.Shared, p.N, p.Priority, p.Side = a.Shared, a.N, w.Priority, a.Side
			if on.Kind == primitive.Election {
				p.Value = a.Value
			}
			out.Waiters = append(out.Waiters, p)
		default:
			out.Demand += a.N
			if !a.Shared || !before.Shared {
				out.Turns++
			}
		}
		last, before = id, a
		n++
	}
	return out
}

// CountDeadLetters returns how many dead letters a channel has in its buffer, by the name of the
// channel that gave them up.
func (v View) CountDeadLetters(in waitqueue.Object) map[string]int64 {
	counts := make(map[string]int64)
	for letter := range v.m.channels.BufferedDeadLetters(in) {
		counts[letter.Channel]++
	}
	return counts
}

// DeadLetters returns up to n dead letters of a channel in the order in which a redrive takes them:
// those in its dead-letter channel, and then those that wait aside.
func (v View) DeadLetters(of waitqueue.Object, n int) (letters []waitqueue.DeadLetter) {
	channels := &v.m.channels
	in := channel.Named(v.Traits(of).Policy.DeadLetter)
	for _, part := range []iter.Seq[*waitqueue.DeadLetter]{channels.BufferedDeadLetters(in), channels.AsideDeadLetters(of)} {
		for letter := range part {
			if len(letters) == n {
				return letters
			}
			if letter.Channel == of.Name {
				letters = append(letters, *letter)
			}
		}
	}
	return letters
}
