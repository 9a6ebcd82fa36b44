package query

import (
	"iter"
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// A view is the state that a query reads. Exported functions take a machine.View instead; see [machine.Tables].
type view struct{ *machine.Tables }

// A Scope selects objects by kind and name.
type Scope struct {
	Kind   core.Kind // 0 for all kinds
	Prefix string
	Hidden []core.Kind // kinds that are left out
}

// Has reports whether the scope has an object.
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
	Contains Substring      // a part of the name
	Session  core.SessionID // unless it is 0, only objects that this session holds or waits for

	ShardSets []string // the sets whose semaphores, if they match, stand for their elections too
}

// FoundObjects is the result of an ObjectSearch.
type FoundObjects struct {
	Objects   []FoundObject
	Total     int64 // matching objects on all pages
	Contended int64 // those of them for which a call waits
}

// A FoundObject is an object on a page. Its holder has no slots, which could be thousands.
type FoundObject struct {
	machine.Summary
	LongestWait int64 // age of the oldest waiting call in nanoseconds, if one waits

	SessionHolds, SessionWaits bool // what the session of the search does with the object; both may be true

	Shards *ShardCounts // if the object stands for a set of shards
}

// SearchObjects returns matching objects in this order: shard sets with an unowned shard, objects with
// waiters (longest wait first), channels on which only receivers wait, and all others by kind and name.
func SearchObjects(state machine.View, s *ObjectSearch) FoundObjects {
	v := view{machine.TablesOf(state)}
	waits, own := v.listWaits(), v.objectsOfSession(s.Session)
	matches := func(on core.Object) bool {
		return s.Has(on) && s.Contains.In(on.Name) && (s.Session == 0 || own.holds(on) || own.waitsFor(on))
	}
	sets := v.groupShards(s, matches)
	found := v.pageOf(sets.unowned, s.Page, waits)
	contended := waits.matching(func(on core.Object) bool { return matches(on) && !sets.removes(on) })
	if from, to := max(s.Offset-found.Total, 0), s.Offset+s.Limit-found.Total; from < int64(len(contended)) && to > 0 {
		for _, i := range waits.longestWaits(contended, int(to))[from:] {
			found.Objects = append(found.Objects, FoundObject{Summary: v.Summarize(waits.queues[i].on), LongestWait: waits.longestWait(i, v.Clock)})
		}
	}
	found.Total += int64(len(contended))
	found.Contended += int64(len(contended))
	scan := idleScan{v: v, search: s, waits: waits, own: own, sets: sets, contended: contended, total: found.Total}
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

// pageOf counts objects, and returns those on a page.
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

// An idleScan counts the matching objects for which no call waits, and collects those of the page.
type idleScan struct {
	v      view
	search *ObjectSearch
	waits  *waitList
	own    sessionObjects
	sets   shardGroups

	contended []int32 // the matching queues that the scan has not passed yet
	total     int64   // of the objects so far, after all that have waiters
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
		case !s.Contains.In(on.Name) || len(c.contended) > 0 && c.skipTo(on) || kind != core.Lock && c.sets.removes(on):
			continue
		case s.Includes(c.total):
			c.page = append(c.page, on)
		}
		c.total++
	}
}

// heldLocksWithWaiters counts the locks that have both. A free lock has waiters only if the first of them
// is a LockAll, so no other lock has to be looked up.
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

// skipTo passes the queues of all objects up to on, and reports whether on has one.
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

// sessionObjects are what one session holds or waits for, in sorted lists. A session may hold so many
// locks that sorting them would take longer than picking them from all locks.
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

// held returns the list that has the session's holds of a kind.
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

// heldFrom yields the held objects in order, from the given one on. Like Tables.Objects, it may leave out
// those of later kinds.
func (o *sessionObjects) heldFrom(first core.Object) iter.Seq[core.Object] {
	list := o.held(first.Kind)
	i, _ := slices.BinarySearchFunc(list, first, core.Object.Compare)
	return slices.Values(list[i:])
}
