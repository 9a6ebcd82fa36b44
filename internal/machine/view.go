package machine

import (
	"cmp"
	"slices"
	"strings"

	"coordd.dev/internal/primitive"
	"coordd.dev/internal/waitqueue"
)

// A View is a copy of a Machine for queries that may read all of it. One goroutine may use it while
// the machine goes on. Its answers are for people: no entry of the log depends on them, so they may
// differ between versions.
type View struct{ m *Machine }

// View returns a copy of the present state in O(1), with a clock that is elapsed nanoseconds ahead.
// Calls are older in it and limiters have more tokens, but nothing has expired or been granted.
func (m *Machine) View(elapsed int64) View {
	c := &m.Snapshot().m
	c.clock += min(waitqueue.Clock(max(elapsed, 0)), maxClock-c.clock)
	c.shareClock()
	return View{c}
}

// Index returns the index of the last entry that the view contains.
func (v View) Index() uint64 { return v.m.index }

// A Scope selects objects by kind and name.
type Scope struct {
	Kind   primitive.Kind // 0 for all kinds
	Prefix string
	Hidden []primitive.Kind // kinds that are left out
}

// Has reports whether the scope has an object.
func (s *Scope) Has(on waitqueue.Object) bool {
	return s.hasKind(on.Kind) && strings.HasPrefix(on.Name, s.Prefix)
}

func (s *Scope) hasKind(k primitive.Kind) bool {
	return k != 0 && (s.Kind == 0 || s.Kind == k) && !slices.Contains(s.Hidden, k)
}

// A Page is a part of a list. Neither number is negative.
type Page struct{ Offset, Limit int64 }

// has reports whether the page has the item with this index.
func (p Page) has(i int64) bool { return i >= p.Offset && i-p.Offset < p.Limit }

// A Substring finds a text in others. It ignores the case of ASCII letters. Every text contains the
// zero Substring.
type Substring struct{ lower string }

// NewSubstring returns a Substring that finds text.
func NewSubstring(text string) Substring {
	b := []byte(text)
	for i, c := range b {
		b[i] = lowerASCII(c)
	}
	return Substring{string(b)}
}

// In reports whether text contains s. It does not allocate.
func (s Substring) In(text string) bool {
	if s.lower == "" {
		return true
	}
	const caseBit = 'a' - 'A'
	n := len(s.lower)
	first, last := s.lower[0]|caseBit, s.lower[n-1]|caseBit
	for i := 0; i+n <= len(text); i++ {
		if (text[i]|caseBit^first)|(text[i+n-1]|caseBit^last) == 0 && s.equals(text[i:i+n]) {
			return true
		}
	}
	return false
}

// equals compares s with a text of the same length.
func (s Substring) equals(text string) bool {
	for i := range len(text) {
		if lowerASCII(text[i]) != s.lower[i] {
			return false
		}
	}
	return true
}

func lowerASCII(c byte) byte {
	if c >= 'A' && c <= 'Z' {
		return c + 'a' - 'A'
	}
	return c
}

// A waitList has all waiting calls in flat slices, so that a query does not search a tree for each.
type waitList struct {
	waits  []listedWait  // ordered by ID
	arms   []listedArm   // ordered as the queues are
	queues []listedQueue // ordered by object
}

type listedWait struct {
	id       waitqueue.ID
	arms     []waitqueue.Arm
	since    waitqueue.Clock
	ticket   uint64
	needsAll bool
}

// A listedArm has the index of a wait, and that of an arm of this wait.
type listedArm struct{ wait, arm int32 }

// A listedQueue has all arms that wait for one object.
type listedQueue struct {
	on         waitqueue.Object
	first, end int32 // its range of waitList.arms
	oldest     int32 // index of its oldest wait
}

// listWaits reads all queues.
func (v View) listWaits() *waitList {
	q := &v.m.queues
	l := &waitList{make([]listedWait, 0, q.Len()), make([]listedArm, 0, q.NumArms()), make([]listedQueue, 0, q.NumObjects())}
	for id, w := range q.All() {
		l.waits = append(l.waits, listedWait{id, w.Arms, w.Since, w.Ticket, w.Commit == waitqueue.CommitAll})
	}
	var queue *listedQueue
	for id, arm := range q.Arms(waitqueue.Object{}) {
		a := listedArm{l.indexOf(id), int32(arm)}
		if on := l.arm(a).On; queue == nil || queue.on != on {
			l.queues = append(l.queues, listedQueue{on: on, first: int32(len(l.arms)), oldest: a.wait})
			queue = &l.queues[len(l.queues)-1]
		} else if l.compareAge(a.wait, queue.oldest) < 0 {
			queue.oldest = a.wait
		}
		l.arms = append(l.arms, a)
		queue.end = int32(len(l.arms))
	}
	return l
}

// indexOf returns the index of the first wait whose ID is at least id. slices.BinarySearchFunc would
// copy each wait that it compares.
func (l *waitList) indexOf(id waitqueue.ID) int32 {
	low, high := 0, len(l.waits)
	for low < high {
		mid := (low + high) / 2
		if at := l.waits[mid].id; at.Session < id.Session || at.Session == id.Session && at.Seq < id.Seq {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return int32(low)
}

func (l *waitList) arm(a listedArm) *waitqueue.Arm { return &l.waits[a.wait].arms[a.arm] }

// compareAge sorts waits, the oldest first.
func (l *waitList) compareAge(a, b int32) int {
	x, y := &l.waits[a], &l.waits[b]
	if x.since != y.since {
		return cmp.Compare(x.since, y.since)
	}
	return cmp.Compare(x.ticket, y.ticket)
}

// sortByWait sorts indexes of queues, the longest wait first.
func (l *waitList) sortByWait(queues []int32) {
	slices.SortFunc(queues, func(a, b int32) int {
		if c := l.compareAge(l.queues[a].oldest, l.queues[b].oldest); c != 0 {
			return c
		}
		return int(a - b)
	})
}

// longestWait returns the age of the oldest wait of a queue, in nanoseconds.
func (l *waitList) longestWait(queue int32, now waitqueue.Clock) int64 {
	return int64(now - l.waits[l.queues[queue].oldest].since)
}
