package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

const (
	watchedMap = "watch/all"

	// finalRevisions is how many revisions of the cluster the last watch of a run covers.
	finalRevisions = 20_000

	// skippedResult is the Value of a watch that ended because the cluster no longer had the changes after
	// its revision.
	skippedResult = "skipped"
)

// watchWorkload modifies a map and watches it. Each watch resumes where the worker's previous watch
// stopped.
//
//	store, delete    Key; the value is the operation's ID
//	watch            N is the revision to resume after, or 0 to start with a snapshot; Entries are the
//	                 changes; Value may be skippedResult
//
// In Entries, a negative revision indicates a deletion, and an empty key marks the end of the
// snapshot.
func watchWorkload() Workload {
	return Workload{
		Name: "watch", Threads: 1,
		About: "Workers change a map and watch it, and each watch continues after the last revision that the worker saw. All watches " +
			"must return the same changes, each change once and in order, and none may be missing.",
		Run: func(ctx context.Context, w *Worker) {
			u := newWatchUser(w)
			w.repeat(ctx, func(ctx context.Context) {
				if w.Rand.IntN(20) == 0 {
					u.after = 0
				}
				u.change(ctx)
				ctx, cancel := w.waitContext(ctx)
				defer cancel()
				_ = u.watch(ctx, 1+w.Rand.IntN(10), "")
			})
		},
		Final: func(ctx context.Context, w *Worker) error {
			u := newWatchUser(w)
			if err := u.watch(ctx, 1, ""); err != nil { // returns the current revision
				return err
			}
			last, err := u.store(ctx, "last")
			if err != nil {
				return fmt.Errorf("store the last value of %s: %w", watchedMap, err)
			}
			u.after = max(1, u.after-min(u.after, finalRevisions))
			if err := u.watch(ctx, 0, string(last.ID)); err != nil {
				return err
			}
			u.after = 0
			return u.watch(ctx, 1, "")
		},
		Check: checkWatches,
	}
}

// A watchUser is a worker that has seen all changes up to a revision.
type watchUser struct {
	*Worker
	m     *client.Map[string, string]
	after client.Revision
}

func newWatchUser(w *Worker) *watchUser {
	return &watchUser{Worker: w, m: client.NewMap[string, string](w.Client, watchedMap)}
}

func (u *watchUser) change(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, u.TTL)
	defer cancel()
	key := u.randomKey(8)
	if u.Rand.IntN(4) > 0 {
		_, _ = u.store(ctx, key)
		return
	}
	_, _ = u.record(history.Op{Object: watchedMap, Verb: "delete", Key: key}, func(*history.Op) error {
		return u.m.DeleteContext(ctx, key)
	})
}

func (u *watchUser) store(ctx context.Context, key string) (*history.Op, error) {
	return u.record(history.Op{Object: watchedMap, Verb: "store", Key: key}, func(o *history.Op) error {
		return u.m.StoreContext(ctx, key, string(o.ID))
	})
}

// watch returns after n changes, after a change to the value last, or when ctx ends. n may be 0 and last
// may be "" for no such limit.
func (u *watchUser) watch(ctx context.Context, n int, last string) error {
	_, err := u.record(history.Op{Object: watchedMap, Verb: "watch", N: signed(u.after)}, func(o *history.Op) error {
		inSnapshot := u.after == 0 // the watch is still returning its initial snapshot
		for e, err := range u.m.Watch(ctx, u.after) {
			switch {
			case errors.Is(err, client.ErrSkipped):
				o.Value, u.after = skippedResult, 0
				return nil
			case err != nil && ctx.Err() != nil && !inSnapshot:
				return nil
			case err != nil:
				return fmt.Errorf("watch %s: %w", watchedMap, err)
			}
			p := history.Pair{Key: e.Key, Value: e.Value, N: signed(e.Revision)}
			if e.Type == client.EventDeleted {
				p.N = -p.N
			}
			o.Entries = append(o.Entries, p)
			inSnapshot = inSnapshot && e.Type != client.EventSynced
			if inSnapshot {
				continue
			}
			u.after = e.Revision
			if n--; n == 0 || last != "" && e.Value == last {
				return nil
			}
		}
		return nil
	})
	return err
}

// A watchResult is what one watch returned: the entries at revision from, if it began with them, and the
// changes after from up to revision to.
type watchResult struct {
	op       *history.Op
	snapshot map[string]history.Pair // by key; nil if the watch did not begin with a snapshot
	from, to int64
	changes  []history.Pair
}

func newWatchResult(o *history.Op) *watchResult {
	w := &watchResult{op: o, from: o.N, to: o.N, changes: o.Entries}
	if o.N == 0 {
		w.snapshot = map[string]history.Pair{}
		for len(w.changes) > 0 && w.changes[0].Key != "" {
			w.snapshot[w.changes[0].Key] = w.changes[0]
			w.changes = w.changes[1:]
		}
		if len(w.changes) > 0 {
			w.from, w.to = w.changes[0].N, w.changes[0].N
			w.changes = w.changes[1:]
		}
	}
	for _, e := range w.changes {
		w.to = max(w.to, revisionOf(e))
	}
	return w
}

func revisionOf(e history.Pair) int64 { return max(e.N, -e.N) }

// A changeLog merges the results of all watches.
type changeLog struct {
	results   []*watchResult
	changes   map[int64]history.Pair // by revision
	revisions []int64                // of the changes, sorted
	covered   [][2]int64             // the watches saw all changes after the first revision and up to the second
}

func checkWatches(ops []*history.Op) []Verdict {
	v := Verdict{Checker: "changes", Object: "watch"}
	l := &changeLog{changes: map[int64]history.Pair{}}
	for _, o := range ops {
		if o.Verb == "watch" && o.Outcome == history.OK {
			l.add(&v, newWatchResult(o))
		}
	}
	l.revisions = slices.Sorted(maps.Keys(l.changes))
	l.mergeCovered()
	for _, w := range l.results {
		l.checkChanges(&v, w)
	}
	l.checkSnapshots(&v)
	l.checkStores(&v, ops)
	return withCoverage("watch", ops, []Verdict{v}, "changes", "watches resumed")
}

// add adds the result of a watch. All watches must return the same change for a revision.
func (l *changeLog) add(v *Verdict, w *watchResult) {
	l.results = append(l.results, w)
	l.covered = append(l.covered, [2]int64{w.from, w.to})
	if w.op.Value == skippedResult {
		v.count("watches skipped", 1)
	}
	if w.op.N > 0 && len(w.changes) > 0 {
		v.count("watches resumed", 1)
	}
	for _, e := range append(slices.Collect(maps.Values(w.snapshot)), w.changes...) {
		revision := revisionOf(e)
		if other, ok := l.changes[revision]; ok && other != e {
			v.violationf("%s returned %s for revision %d, but another watch returned %s.", w.op, changeText(e), revision, changeText(other))
		}
		l.changes[revision] = e
	}
}

// changeText describes a change in a message.
func changeText(e history.Pair) string {
	if e.N < 0 {
		return "the deletion of " + e.Key
	}
	return e.Key + "=" + e.Value
}

// mergeCovered merges the ranges in covered that overlap or touch.
func (l *changeLog) mergeCovered() {
	slices.SortFunc(l.covered, func(a, b [2]int64) int { return cmp.Compare(a[0], b[0]) })
	merged := l.covered[:0]
	for _, r := range l.covered {
		if n := len(merged); n > 0 && r[0] <= merged[n-1][1] {
			merged[n-1][1] = max(merged[n-1][1], r[1])
			continue
		}
		merged = append(merged, r)
	}
	l.covered = merged
}

// covers reports whether the watches saw all changes after one revision and up to another.
func (l *changeLog) covers(from, to int64) bool {
	i := sort.Search(len(l.covered), func(i int) bool { return l.covered[i][0] > from })
	return i > 0 && to <= l.covered[i-1][1]
}

// checkChanges checks that a watch returned its changes once and in order, and none less than other watches.
func (l *changeLog) checkChanges(v *Verdict, w *watchResult) {
	v.Checked += len(w.changes)
	v.count("changes", len(w.changes))
	first, _ := slices.BinarySearch(l.revisions, w.from+1)
	for i, e := range w.changes {
		revision := revisionOf(e)
		switch {
		case i > 0 && revision <= revisionOf(w.changes[i-1]), revision <= w.from:
			v.violationf("%s returned revision %d after a later one.", w.op, revision)
			return
		case l.revisions[first+i] != revision:
			v.violationf("%s returned revision %d, but not revision %d before it.", w.op, revision, l.revisions[first+i])
			return
		}
	}
}

// checkSnapshots checks that each watch's initial snapshot reflects exactly the changes up to the
// snapshot's revision.
func (l *changeLog) checkSnapshots(v *Verdict) {
	results := slices.DeleteFunc(slices.Clone(l.results), func(w *watchResult) bool { return w.snapshot == nil })
	slices.SortFunc(results, func(a, b *watchResult) int { return cmp.Compare(a.from, b.from) })
	entries, next := map[string]history.Pair{}, 0 // the last change of each key before l.revisions[next]
	for _, w := range results {
		v.Checked++
		for ; next < len(l.revisions) && l.revisions[next] <= w.from; next++ {
			e := l.changes[l.revisions[next]]
			entries[e.Key] = e
		}
		for key, e := range entries {
			got, ok := w.snapshot[key]
			switch {
			case ok && got != e:
				v.violationf("%s returned %s at revision %d, but the last change before was %s at revision %d.",
					w.op, changeText(got), w.from, changeText(e), revisionOf(e))
			case !ok && e.N > 0 && l.covers(e.N, w.from):
				v.violationf("%s did not return %s at revision %d, which was written at revision %d.", w.op, changeText(e), w.from, e.N)
			}
		}
	}
}

// checkStores checks that each acknowledged store is among the changes. If it is not, its revision is unknown.
// But this must be after all revisions that a watch had returned before the store, and before all revisions that
// were made after it. If the watches saw all changes between these, the change was lost.
func (l *changeLog) checkStores(v *Verdict, ops []*history.Op) {
	revisions := map[history.ID]int64{} // by store
	for _, e := range l.changes {
		if e.N > 0 {
			revisions[history.ID(e.Value)] = e.N
		}
	}
	type known struct{ at, revision int64 }
	var reached []known // the cluster had reached the revision at this time
	var later []known   // the cluster reached the revision after this time
	for _, w := range l.results {
		reached = append(reached, known{w.op.Return, w.to})
		if w.snapshot != nil {
			later = append(later, known{w.op.Call, w.from})
		}
	}
	for _, o := range ops {
		if revision := revisions[o.ID]; revision > 0 {
			later = append(later, known{o.Call, revision})
		}
	}
	byTime := func(a, b known) int { return cmp.Compare(a.at, b.at) }
	slices.SortFunc(reached, byTime)
	slices.SortFunc(later, byTime)
	for i := 1; i < len(reached); i++ {
		reached[i].revision = max(reached[i].revision, reached[i-1].revision)
	}
	for i := len(later) - 2; i >= 0; i-- {
		later[i].revision = min(later[i].revision, later[i+1].revision)
	}
	for _, o := range ops {
		if o.Verb != "store" || o.Outcome != history.OK || revisions[o.ID] > 0 {
			continue
		}
		v.Checked++
		i := sort.Search(len(reached), func(i int) bool { return reached[i].at >= o.Call })
		j := sort.Search(len(later), func(i int) bool { return later[i].at > o.Return })
		if i > 0 && j < len(later) && l.covers(reached[i-1].revision, later[j].revision) {
			v.violationf("No watch returned the change of %s, which has a revision above %d and at most %d.",
				o, reached[i-1].revision, later[j].revision)
		}
	}
}
