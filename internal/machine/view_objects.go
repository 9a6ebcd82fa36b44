package machine

import (
	"iter"
	"slices"
	"strings"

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
	waits, own := v.listWaits(), v.objectsOfSession(s.Session)
	contended := waits.matching(func(on waitqueue.Object) bool {
		return s.Has(on) && s.Contains.In(on.Name) && (s.Session == 0 || own.has(on))
	})
	found := FoundObjects{Total: int64(len(contended)), Contended: int64(len(contended))}
	if s.Offset < found.Contended {
		for _, i := range waits.longestWaits(contended, int(s.Offset+s.Limit))[s.Offset:] {
			found.Objects = append(found.Objects, FoundObject{v.summarize(waits.queues[i].on), waits.longestWait(i, v.m.clock)})
		}
	}
	scan := idleScan{v: v, search: s, waits: waits, own: own, contended: contended, total: found.Total}
	for kind := range primitive.Kinds() {
		if s.hasKind(kind) {
			scan.addKind(kind)
		}
	}
	for _, on := range scan.page {
		found.Objects = append(found.Objects, FoundObject{Summary: v.summarize(on)})
	}
	found.Total = scan.total
	return found
}

// An idleScan counts the matching objects for which no call waits, and collects those of the page.
type idleScan struct {
	v      View
	search *ObjectSearch
	waits  *waitList
	own    sessionObjects

	contended []int32 // the matching queues that the scan has not passed yet
	total     int64   // of the objects so far, after all that have waiters
	page      []waitqueue.Object
}

func (c *idleScan) addKind(kind primitive.Kind) {
	s, before := c.search, c.total
	from := waitqueue.Object{Kind: kind, Name: s.Prefix}
	objects := c.v.m.objects(kind).Objects(from)
	if s.Session != 0 {
		objects = c.own.from(from)
	}
	allLocks := kind == primitive.Lock && s.Prefix == "" && s.Contains == Substring{} && s.Session == 0
	for on := range prefetch(objects, func(on *waitqueue.Object) string { return on.Name }) {
		switch {
		case allLocks && c.total >= s.Offset+s.Limit:
			c.total = before + c.v.m.locks.NumLocks() - c.heldLocksWithWaiters()
			return
		case on.Kind != kind || s.Prefix != "" && !strings.HasPrefix(on.Name, s.Prefix):
			return
		case !s.Contains.In(on.Name) || len(c.contended) > 0 && c.skipTo(on):
			continue
		case s.has(c.total):
			c.page = append(c.page, on)
		}
		c.total++
	}
}

// heldLocksWithWaiters counts the locks that have both. A free lock has waiters only if the first of them
// is a LockAll, so no other lock has to be looked up.
func (c *idleScan) heldLocksWithWaiters() (n int64) {
	for _, q := range c.waits.queues {
		if q.on.Kind != primitive.Lock {
			break
		}
		if head := c.waits.arms[q.first].wait; !c.waits.waits[head].needsAll || c.v.m.locks.Ready(waitqueue.Arm{On: q.on}) == waitqueue.Blocked {
			n++
		}
	}
	return n
}

// skipTo passes the queues of all objects up to on, and reports whether on has one.
func (c *idleScan) skipTo(on waitqueue.Object) bool {
	for len(c.contended) > 0 {
		order := c.waits.queues[c.contended[0]].on.Compare(on)
		if order > 0 {
			break
		}
		if c.contended = c.contended[1:]; order == 0 {
			return true
		}
	}
	return false
}

// sessionObjects are what one session holds or waits for, in two sorted lists. A session may hold so many
// locks that sorting them would take longer than picking them from all locks.
type sessionObjects struct{ heldLocks, others []waitqueue.Object }

func (v View) objectsOfSession(s waitqueue.SessionID) (own sessionObjects) {
	locks := 0
	for id, h := range v.m.sessions.ScanHolds(s) {
		if id.Session != s {
			break
		}
		for i := range h.Arms {
			if on := h.Arms[i].On; on.Kind == primitive.Lock {
				locks++
			} else {
				own.others = append(own.others, on)
			}
		}
	}
	if locks > 0 {
		own.heldLocks = slices.AppendSeq(make([]waitqueue.Object, 0, locks), v.m.locks.LocksOf(s, waitqueue.Object{}))
	}
	for id, w := range v.m.queues.Scan(s) {
		if id.Session != s {
			break
		}
		for i := range w.Arms {
			own.others = append(own.others, w.Arms[i].On)
		}
	}
	slices.SortFunc(own.others, waitqueue.Object.Compare)
	own.others = slices.Compact(own.others)
	return own
}

func (o *sessionObjects) has(on waitqueue.Object) bool {
	_, held := slices.BinarySearchFunc(o.heldLocks, on, waitqueue.Object.Compare)
	_, other := slices.BinarySearchFunc(o.others, on, waitqueue.Object.Compare)
	return held || other
}

// from yields the objects in order, from the given one on. Like an objectTable, it may leave out those
// that are only waited for, and those of later kinds.
func (o *sessionObjects) from(first waitqueue.Object) iter.Seq[waitqueue.Object] {
	list := o.others
	if first.Kind == primitive.Lock {
		list = o.heldLocks
	}
	i, _ := slices.BinarySearchFunc(list, first, waitqueue.Object.Compare)
	return slices.Values(list[i:])
}

// summarize returns the summary of an object with the oldest of its described holders, which explains the
// waits best.
func (v View) summarize(on waitqueue.Object) Summary {
	s := v.m.summarize(on)
	if s.Holders > 1 {
		s.Holder = &v.m.describe(on, maxParties, 0).Holders[0]
	}
	if s.Holder != nil {
		keepDelayed(s.Holder)
		s.Holder.Slots = nil
	}
	return s
}
