package query

import (
	"iter"
	"slices"
	"strings"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// A view is the state that a query reads. Exported functions take a machine.View instead; see [machine.Tables].
type view struct{ *machine.Tables }

// A Scope selects objects by kind and name.
type Scope struct {
	Kind   core.Kind // 0 for all kinds
	Prefix string
	Hidden []core.Kind // kinds to exclude
}

// Has reports whether the scope includes an object.
func (s *Scope) Has(on core.Object) bool {
	return s.hasKind(on.Kind) && strings.HasPrefix(on.Name, s.Prefix)
}

func (s *Scope) hasKind(k core.Kind) bool {
	return k != 0 && (s.Kind == 0 || s.Kind == k) && !slices.Contains(s.Hidden, k)
}

// An ObjectSearch selects a page of objects.
type ObjectSearch struct {
	Scope
	machine.Page
	Contains Substring      // text that the name must contain
	Session  core.SessionID // if nonzero, match only objects that this session holds or waits for

	ShardSets []string // sets to collapse into one row each, if the set's semaphore matches

	// MinBacklogAge is how long a job may be ready before its queue needs attention. If it is 0, no queue comes first.
	MinBacklogAge time.Duration
}

// FoundObjects is the result of an ObjectSearch.
type FoundObjects struct {
	Objects   []FoundObject
	Total     int64 // matching objects on all pages
	Contended int64 // matching objects that have waiters
}

// A FoundObject is a single search result. It omits the holder's semaphore slots, because there can be
// thousands of them.
type FoundObject struct {
	machine.Summary
	LongestWait int64 // age of the oldest waiter in nanoseconds, or 0 if there is none

	SessionHolds, SessionWaits bool // whether ObjectSearch.Session holds or waits for the object; both can be true

	Shards *ShardCounts // non-nil if the object represents a shard set
}

// SearchObjects returns a page of matching objects. Shard sets with an unowned shard come first, and then
// queues that need attention. Next are objects with waiters, sorted by descending wait time, and then channels
// whose only waiters are receivers. All remaining objects follow, sorted by kind and name.
func SearchObjects(state machine.View, s *ObjectSearch) FoundObjects {
	v := view{machine.TablesOf(state)}
	waits, own := v.listWaits(), v.objectsOfSession(s.Session)
	matches := func(on core.Object) bool {
		return s.Has(on) && s.Contains.In(on.Name) && (s.Session == 0 || own.holds(on) || own.waitsFor(on))
	}
	sets, queues := v.groupShards(s, matches), v.troubledQueues(s, matches)
	found := v.pageOf(slices.Concat(sets.unowned, queues), s.Page, waits)
	slices.SortFunc(queues, core.Object.Compare)
	listed := func(on core.Object) bool {
		if on.Kind != core.Channel {
			return sets.removes(on)
		}
		_, ok := slices.BinarySearchFunc(queues, on, core.Object.Compare)
		return ok
	}
	contended := waits.matching(func(on core.Object) bool { return matches(on) && !listed(on) })
	if from, to := max(s.Offset-found.Total, 0), s.Offset+s.Limit-found.Total; from < int64(len(contended)) && to > 0 {
		for _, i := range waits.longestWaits(contended, int(to))[from:] {
			found.Objects = append(found.Objects, FoundObject{Summary: v.Summarize(waits.queues[i].on), LongestWait: waits.longestWait(i, v.Clock)})
		}
	}
	found.Total += int64(len(contended))
	found.Contended += int64(len(contended))
	scan := idleScan{v: v, search: s, waits: waits, own: own, listed: listed, contended: contended, total: found.Total}
	for kind := range core.Kinds() {
		if s.hasKind(kind) {
			scan.addKind(kind)
		}
	}
	for _, on := range scan.page {
		found.Objects = append(found.Objects, FoundObject{Summary: v.Summarize(on)})
	}
	for i := range found.Objects {
		o := &found.Objects[i]
		o.SessionHolds, o.SessionWaits = own.holds(o.On), own.waitsFor(o.On)
		if o.Shards = sets.ofSemaphore(o.On); o.Shards != nil {
			o.Shards.Workers, o.Shards.Standbys = v.countWorkers(o.On)
		}
	}
	found.Total = scan.total
	return found
}

// pageOf returns the objects that fall on the given page, along with totals for the whole list.
func (v view) pageOf(objects []core.Object, page machine.Page, waits *waitList) (found FoundObjects) {
	for _, on := range objects {
		var o FoundObject
		if i, ok := slices.BinarySearchFunc(waits.queues, on, func(q listedQueue, on core.Object) int { return q.on.Compare(on) }); ok {
			o.LongestWait = waits.longestWait(int32(i), v.Clock)
			found.Contended++
		}
		if page.Includes(found.Total) {
			o.Summary = v.Summarize(on)
			found.Objects = append(found.Objects, o)
		}
		found.Total++
	}
	return found
}

// An idleScan counts the matching objects that have no waiters, and collects the ones on the requested
// page.
type idleScan struct {
	v      view
	search *ObjectSearch
	waits  *waitList
	own    sessionObjects
	listed func(core.Object) bool // reports whether a row at the top, or that of a shard set, covers an object

	contended []int32 // matching queues that the scan has not reached yet
	total     int64   // objects counted so far, including all those with waiters
	page      []core.Object
}

func (c *idleScan) addKind(kind core.Kind) {
	s, before := c.search, c.total
	from := core.Object{Kind: kind, Name: s.Prefix}
	objects := c.v.Objects(from)
	if s.Session != 0 {
		objects = c.own.heldFrom(from)
	}
	allLocks := kind == core.Lock && s.Prefix == "" && s.Contains == Substring{} && s.Session == 0
	for on := range prefetch(objects, func(on *core.Object) string { return on.Name }) {
		switch {
		case allLocks && c.total >= s.Offset+s.Limit:
			c.total = before + c.v.LockTable.NumLocks() - c.heldLocksWithWaiters()
			return
		case on.Kind != kind || s.Prefix != "" && !strings.HasPrefix(on.Name, s.Prefix):
			return
		case !s.Contains.In(on.Name) || len(c.contended) > 0 && c.skipTo(on) || kind != core.Lock && c.listed(on):
			continue
		case s.Includes(c.total):
			c.page = append(c.page, on)
		}
		c.total++
	}
}

// heldLocksWithWaiters counts the locks that have both a holder and waiters. A lock with waiters is
// always held, unless its first waiter is a LockAll that still needs another object. The function
// therefore consults the lock table only if the first waiter is a LockAll.
func (c *idleScan) heldLocksWithWaiters() (n int64) {
	for _, q := range c.waits.queues {
		if q.on.Kind != core.Lock {
			break
		}
		if head := c.waits.arms[q.first].wait; !c.waits.waits[head].needsAll || c.v.LockTable.Ready(core.Arm{On: q.on}) == core.Blocked {
			n++
		}
	}
	return n
}

// skipTo advances c.contended past the given object, and reports whether that object has waiters.
func (c *idleScan) skipTo(on core.Object) bool {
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

// sessionObjects contains sorted lists of the objects that one session holds or waits for. Held locks
// have their own list, which is built by filtering the already sorted lock table. If a session holds
// many locks, this is faster than sorting them.
type sessionObjects struct{ heldLocks, heldOthers, awaited []core.Object }

func (v view) objectsOfSession(s core.SessionID) (own sessionObjects) {
	locks := 0
	for id, h := range v.SessionTable.ScanHolds(s) {
		if id.Session != s {
			break
		}
		for i := range h.Arms {
			if on := h.Arms[i].On; on.Kind == core.Lock {
				locks++
			} else {
				own.heldOthers = append(own.heldOthers, on)
			}
		}
	}
	if locks > 0 {
		own.heldLocks = slices.AppendSeq(make([]core.Object, 0, locks), v.LockTable.LocksOf(s, core.Object{}))
	}
	for id, w := range v.WaitQueues.Scan(s) {
		if id.Session != s {
			break
		}
		for i := range w.Arms {
			own.awaited = append(own.awaited, w.Arms[i].On)
		}
	}
	slices.SortFunc(own.heldOthers, core.Object.Compare)
	own.heldOthers = slices.Compact(own.heldOthers)
	slices.SortFunc(own.awaited, core.Object.Compare)
	return own
}

// The held method returns the list that contains the session's held objects of the given kind.
func (o *sessionObjects) held(kind core.Kind) []core.Object {
	if kind == core.Lock {
		return o.heldLocks
	}
	return o.heldOthers
}

func (o *sessionObjects) holds(on core.Object) bool {
	_, found := slices.BinarySearchFunc(o.held(on.Kind), on, core.Object.Compare)
	return found
}

func (o *sessionObjects) waitsFor(on core.Object) bool {
	_, found := slices.BinarySearchFunc(o.awaited, on, core.Object.Compare)
	return found
}

// heldFrom yields the objects of kind first.Kind that the session holds, in name order, starting at
// first. Like Tables.Objects, it might then continue with objects of other kinds.
func (o *sessionObjects) heldFrom(first core.Object) iter.Seq[core.Object] {
	list := o.held(first.Kind)
	i, _ := slices.BinarySearchFunc(list, first, core.Object.Compare)
	return slices.Values(list[i:])
}
