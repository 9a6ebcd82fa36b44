package load

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

// longMinHoldLock has a minimum hold that outlasts the lease of its holder.
const longMinHoldLock = "minhold/long"

func minHoldOf(object string) time.Duration {
	if object == longMinHoldLock {
		return 1500 * time.Millisecond
	}
	return 100 * time.Millisecond
}

// minHoldWorkload takes locks with a minimum hold, and gives them up earlier. hold.go has its verbs.
func minHoldWorkload() Workload {
	return Workload{
		Name: "minhold", Threads: 1, TTL: time.Second,
		About: "Workers take locks that have a minimum hold, and soon unlock them or close their session. No lock may be granted " +
			"again before that time has passed, and in the end all must be free.",
		Check: checkMinHolds,
	}.withObjects(client.KindLock, []string{"minhold/short", longMinHoldLock}, func(ctx context.Context, w *Worker, object string) {
		w.lockWithMinHold(ctx, object)
	})
}

func (w *Worker) lockWithMinHold(ctx context.Context, object string) {
	c := w.Client
	if w.Rand.IntN(5) == 0 {
		var err error
		if c, err = w.Client.NewSession(ctx, client.WithTTL(w.TTL)); err != nil {
			return
		}
	}
	mu := c.Mutex(object, client.WithMinHold(minHoldOf(object)))
	o, call := history.Op{Object: object, Verb: "lock"}, mu.LockContext
	if object == longMinHoldLock {
		o.Verb, call = "trylock", mu.TryLockContext
	}
	if c == w.Client {
		w.acquireAndUnlock(ctx, o, w.Rand.IntN(5) == 0, call)
		return
	}
	h, locked, ok := recordAcquire(w, o, func() (*client.Hold, error) { return call(ctx) })
	if !ok {
		_ = c.Close()
		return
	}
	_ = w.recordRelease("close", locked, timeIfValid(h), func() error { return closeWithAnswer(c, h) })
}

// checkMinHolds leaves out checkLinearizable, in whose model an unlock frees the lock.
func checkMinHolds(ops []*history.Op) []Verdict {
	objects := holdHistories(ops)
	verdicts := []Verdict{checkUniqueTokens(ops)}
	for _, name := range slices.Sorted(maps.Keys(objects)) {
		b := objects[name]
		verdicts = append(verdicts, b.checkExclusion(exclusive), b.checkRisingTokens(), b.checkMinHold())
	}
	return verdicts
}

// checkMinHold follows the grants in the order of their tokens, and computes the earliest time that each can
// have had. The call alone would be a weak bound, because most calls wait.
func (b *objectHistory) checkMinHold() Verdict {
	v := Verdict{Checker: "minimum hold", Object: b.name, Checked: len(b.holds)}
	var previous *history.Op
	free := int64(0) // the lock was not free before
	for _, h := range slices.SortedFunc(slices.Values(b.holds), func(a, b *hold) int { return cmp.Compare(a.token, b.token) }) {
		o := h.acquired
		if o.Return < free {
			v.violationf("%s got %s at %d, but the minimum hold of %s lasted until %d or later.", o, b.name, o.Return, previous, free)
			free = 0 // the later grants are not at fault
		}
		previous, free = o, earliestEnd(max(free, o.Call), minHoldOf(b.name))
	}
	return v
}
