package query

import (
	"cmp"
	"slices"

	"coordd.dev/internal/core"
)

// A waitList stores all waiting calls in flat slices, so that queries avoid a tree lookup per call.
type waitList struct {
	waits  []listedWait  // ordered by ID
	arms   []listedArm   // grouped by queue, in queue order
	queues []listedQueue // ordered by object
}

type listedWait struct {
	id       core.ID
	arms     []core.Arm
	began    waitStart
	needsAll bool
	ofWorker bool // the wait belongs to a shard worker
}

// A waitStart is a sort key that orders waiting calls from oldest to newest.
type waitStart struct {
	since  core.Clock
	ticket uint64
}

func (a waitStart) Compare(b waitStart) int {
	if a.since != b.since {
		return cmp.Compare(a.since, b.since)
	}
	return cmp.Compare(a.ticket, b.ticket)
}

// A listedArm identifies an arm by two indexes: one for the waiting call, and one for the arm within
// that call.
type listedArm struct{ wait, arm int32 }

// A listedQueue describes the arms that are waiting for one object.
type listedQueue struct {
	on         core.Object
	first, end int32 // the queue's arms are waitList.arms[first:end]
	oldest     waitStart
	idle       bool // all waiters are receivers waiting for work, so long waits are normal
}

// listWaits builds a waitList from all wait queues. It avoids reading lock names, because each read
// would cause a cache miss.
func (v view) listWaits() *waitList {
	q := v.WaitQueues
	l := &waitList{make([]listedWait, 0, q.Len()), make([]listedArm, 0, q.NumArms()), make([]listedQueue, 0, q.NumObjects())}
	for id, w := range q.All() {
		l.waits = append(l.waits, listedWait{id, w.Arms, waitStart{w.Since, w.Ticket}, w.Commit == core.CommitAll, v.isWorkerWait(w.Arms, w.Options)})
	}
	for id, arm := range q.Arms(core.Object{}) {
		l.arms = append(l.arms, listedArm{l.indexOf(id), int32(arm)})
	}
	first := int32(0)
	for on, arms := range q.Objects() {
		l.addQueue(on, first, first+int32(arms))
		first += int32(arms)
	}
	return l
}

func (l *waitList) addQueue(on core.Object, first, end int32) {
	queue := listedQueue{on, first, end, waitStart{since: core.Never}, on.Kind == core.Channel}
	for _, a := range l.arms[first:end] {
		queue.idle = queue.idle && l.waits[a.wait].arms[a.arm].Side == core.SideRecv
		if began := l.waits[a.wait].began; began.Compare(queue.oldest) < 0 {
			queue.oldest = began
		}
	}
	l.queues = append(l.queues, queue)
}

// withoutWorkers filters out the waiting calls made by shard workers. It returns the filtered list,
// and reports how many of the removed calls were in scope.
func (l *waitList) withoutWorkers(scope *Scope) (rest *waitList, inScope int64) {
	if !slices.ContainsFunc(l.waits, func(w listedWait) bool { return w.ofWorker }) {
		return l, 0
	}
	rest = new(waitList)
	indexes := make([]int32, len(l.waits)) // each wait's index in rest
	for i, w := range l.waits {
		if !w.ofWorker {
			indexes[i], rest.waits = int32(len(rest.waits)), append(rest.waits, w)
		} else if scope.Has(w.arms[0].On) {
			inScope++
		}
	}
	for _, q := range l.queues {
		first := len(rest.arms)
		for _, a := range l.arms[q.first:q.end] {
			if !l.waits[a.wait].ofWorker {
				rest.arms = append(rest.arms, listedArm{indexes[a.wait], a.arm})
			}
		}
		if len(rest.arms) > first {
			rest.addQueue(q.on, int32(first), int32(len(rest.arms)))
		}
	}
	return rest, inScope
}

// indexOf returns the index of a waiting call. It avoids slices.BinarySearchFunc, which would copy a
// list element for every comparison.
func (l *waitList) indexOf(id core.ID) int32 {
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

// longestWaits returns the n queues whose oldest calls have been waiting the longest. n must be at
// least 1. Queues that contain only channel receivers rank last, because it is normal for receivers to
// wait a long time. To avoid sorting the whole list, longestWaits skips queues that cannot be in the
// top n.
func (l *waitList) longestWaits(queues []int32, n int) []int32 {
	compare := func(a, b int32) int {
		switch x, y := &l.queues[a], &l.queues[b]; {
		case x.idle == y.idle:
			return cmp.Or(x.oldest.Compare(y.oldest), int(a-b))
		case x.idle:
			return 1
		}
		return -1
	}
	best, worst := make([]int32, 0, min(2*n, len(queues))), int32(none)
	for _, queue := range queues {
		if worst != none && compare(queue, worst) > 0 {
			continue
		}
		if best = append(best, queue); len(best) == 2*n {
			slices.SortFunc(best, compare)
			best, worst = best[:n], best[n-1]
		}
	}
	slices.SortFunc(best, compare)
	return best[:min(n, len(best))]
}

// longestWait returns how long a queue's oldest call has been waiting, in nanoseconds.
func (l *waitList) longestWait(queue int32, now core.Clock) int64 {
	return int64(now - l.queues[queue].oldest.since)
}

// matching returns the indexes of the queues whose objects match, in ascending order. It prefetches
// the object names for speed.
func (l *waitList) matching(matches func(core.Object) bool) []int32 {
	all := func(yield func(int32) bool) {
		for i := int32(0); int(i) < len(l.queues) && yield(i); i++ {
		}
	}
	queues := make([]int32, 0, len(l.queues))
	for i := range prefetch(all, func(i *int32) string { return l.queues[*i].on.Name }) {
		if matches(l.queues[i].on) {
			queues = append(queues, i)
		}
	}
	return queues
}
