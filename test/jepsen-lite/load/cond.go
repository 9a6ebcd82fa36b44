package load

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

// condWorkload uses locks with a condition variable each.
//
//	lock, unlock         see hold.go
//	wait                 Parent is the lock; LastValid; Session; Token of the hold with which it returned; N is when
//	                     its timeout ended, 0 if the run ended before
//	signal, broadcast    Parent is the lock; Token; LastValid is above 0 if the lock was still held afterwards
func condWorkload() Workload {
	return Workload{
		Name: "cond", Threads: 3,
		About: "Workers wait for a condition, or signal it. A signalled worker must get the lock before all who asked for it later, no " +
			"worker may wake up without a signal, and a wait must return with the lock.",
		Check: func(ops []*history.Op) []Verdict {
			verdicts := append(checkHolds(splitWaits(ops), exclusive), checkConds(ops))
			return withCoverage("cond", ops, verdicts, "waits woken", "broadcasts")
		},
	}.withObjects(client.KindLock, []string{"cond/a", "cond/b"}, func(ctx context.Context, w *Worker, object string) {
		mu := w.Client.Mutex(object)
		cond := w.Client.Cond(object, mu)
		h, locked, ok := recordAcquire(w, history.Op{Object: object, Verb: "lock"}, func() (*client.Hold, error) { return mu.LockContext(ctx) })
		if !ok {
			return
		}
		if w.Rand.IntN(2) == 0 {
			if h, locked, ok = w.waitForCond(ctx, cond, h, locked); !ok {
				return
			}
		} else {
			w.signal(ctx, cond, h, locked)
		}
		w.keepAndUnlock(ctx, h, locked, w.randomTime(w.Pace))
	})
}

// waitForCond gives up the hold h and waits for a signal, for up to a TTL. It returns the new hold.
func (w *Worker) waitForCond(ctx context.Context, cond *client.Cond, h *client.Hold, locked *history.Op) (*client.Hold, *history.Op, bool) {
	o := history.Op{Object: locked.Object, Verb: "wait", Parent: locked.ID, Session: w.sessionID(ctx)}
	o.LastValid = timeIfValid(h)
	timeout := w.randomTime(w.TTL)
	end := history.Now() + int64(timeout)
	waitCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var next *client.Hold
	waited, err := w.recordCautiously(o, func(o *history.Op) (err error) {
		if next, err = cond.WaitContext(waitCtx, h); err == nil {
			o.Token = uint64(next.Token())
		}
		if ctx.Err() == nil {
			o.N = end
		}
		if o.Session != "" && w.sessionLock.Err() != nil {
			o.Session = ""
		}
		return err
	})
	return next, waited, err == nil
}

// signal wakes one waiter, or sometimes all.
func (w *Worker) signal(ctx context.Context, cond *client.Cond, h *client.Hold, locked *history.Op) {
	ctx, cancel := context.WithTimeout(ctx, w.TTL)
	defer cancel()
	verb, call := "signal", cond.SignalContext
	if w.Rand.IntN(4) == 0 {
		verb, call = "broadcast", cond.BroadcastContext
	}
	o := history.Op{Object: locked.Object, Verb: verb, Parent: locked.ID, Token: locked.Token}
	_, _ = w.record(o, func(o *history.Op) error {
		err := call(ctx)
		o.LastValid = timeIfValid(h)
		return err
	})
}

// splitWaits replaces each wait by an unlock and a lock, which is what it means for the lock.
func splitWaits(ops []*history.Op) []*history.Op {
	var split []*history.Op
	for _, o := range ops {
		if o.Verb != "wait" {
			split = append(split, o)
			continue
		}
		unlock, lock := *o, *o
		unlock.Verb, unlock.ID, unlock.N = "unlock", o.ID+"/unlock", 0
		lock.Verb, lock.N, lock.Parent, lock.LastValid = "lock", 0, "", 0
		split = append(split, &unlock, &lock)
	}
	return split
}

// A condHistory is what the history shows of one condition variable. The tokens of the lock order its
// operations: a signal under a greater token than the one that a wait gave up came after the wait began.
type condHistory struct {
	object       string
	tokens       map[history.ID]uint64 // of the locks and waits
	waits        []*history.Op         // by call
	waitsByToken []*history.Op         // by the token that they gave up
	signals      []*history.Op         // including broadcasts, by return
	broadcasts   []uint64              // tokens of the broadcasts that certainly woke all waiters, sorted

	locks          []*history.Op // successful ones, by call
	earliestReturn []int64       // earliestReturn[i] is the first return of locks[i:]
	lowestToken    []uint64      // lowestToken[i] is the lowest token of locks[i:]
}

func checkConds(ops []*history.Op) Verdict {
	v := Verdict{Checker: "signals", Object: "cond"}
	objects := byObject(ops)
	for _, object := range slices.Sorted(maps.Keys(objects)) {
		c := newCondHistory(object, objects[object])
		for _, o := range c.waits {
			c.checkWoken(&v, o)
			c.checkNotOvertaken(&v, o)
		}
	}
	return v
}

func newCondHistory(object string, ops []*history.Op) *condHistory {
	c := &condHistory{object: object, tokens: map[history.ID]uint64{}}
	for _, o := range ops {
		switch o.Verb {
		case "lock":
			if o.Outcome == history.OK {
				c.tokens[o.ID] = o.Token
				c.locks = append(c.locks, o)
			}
		case "wait":
			c.tokens[o.ID] = o.Token
			c.waits = append(c.waits, o)
		case "signal", "broadcast":
			if o.Outcome != history.Failed {
				c.signals = append(c.signals, o)
			}
			if o.Verb == "broadcast" && o.Outcome == history.OK && o.LastValid > 0 {
				c.broadcasts = append(c.broadcasts, o.Token)
			}
		}
	}
	slices.Sort(c.broadcasts)
	slices.SortFunc(c.signals, func(a, b *history.Op) int { return cmp.Compare(a.Return, b.Return) })
	c.waitsByToken = slices.SortedFunc(slices.Values(c.waits), func(a, b *history.Op) int {
		return cmp.Compare(c.tokens[a.Parent], c.tokens[b.Parent])
	})
	c.earliestReturn, c.lowestToken = make([]int64, len(c.locks)), make([]uint64, len(c.locks))
	for i, o := range slices.Backward(c.locks) {
		c.earliestReturn[i], c.lowestToken[i] = o.Return, o.Token
		if i+1 < len(c.locks) {
			c.earliestReturn[i] = min(o.Return, c.earliestReturn[i+1])
			c.lowestToken[i] = min(o.Token, c.lowestToken[i+1])
		}
	}
	return c
}

// signalsAfter returns the signals that returned after a time.
func (c *condHistory) signalsAfter(t int64) []*history.Op {
	return c.signals[sort.Search(len(c.signals), func(i int) bool { return c.signals[i].Return > t }):]
}

// mayHaveSignal reports whether a signal may have taken effect between two times. One with an unknown outcome
// counts until forwardTime after its return, so that it does not explain every later wait.
func (c *condHistory) mayHaveSignal(from, to int64) bool {
	return slices.ContainsFunc(c.signalsAfter(from-forwardTime), func(s *history.Op) bool { return s.Call < to && effectiveBy(s) > from })
}

// checkWoken checks that a wait returned only after a signal. A lost session also ends a wait.
func (c *condHistory) checkWoken(v *Verdict, o *history.Op) {
	if o.Outcome != history.OK || o.Session == "" {
		return
	}
	v.Checked++
	v.count("waits woken", 1)
	if !c.mayHaveSignal(o.Call, o.Return) && !c.mayHaveForwardedSignal(o) {
		v.violationf("%s returned with the lock of %s, although no client had signalled.", o, c.object)
	}
}

// forwardTime is the longest time between a signal and its forwarding to another wait: the lease of a killed
// client, and an outage of the cluster.
const forwardTime = int64(15 * time.Second)

// mayHaveForwardedSignal reports whether a wait may have got a signal that first woke another one. If a wait
// is given up after its signal and before it gets the lock, the cluster forwards the signal to the next
// wait (rule E6). This wait may have begun after the signal.
func (c *condHistory) mayHaveForwardedSignal(o *history.Op) bool {
	return slices.ContainsFunc(c.waits, func(other *history.Op) bool {
		return other.Outcome != history.OK && other.Call < o.Return && c.mayHaveSignal(max(other.Call, o.Call-forwardTime), o.Return)
	})
}

// checkNotOvertaken checks that a signalled wait got the lock before all clients that asked for the lock after
// the signal. The signal puts the wait at the end of the lock's queue. So a wait that a later client overtakes
// has missed its signal, which shows without any time limit.
//
// A broadcast is for all waits. A signal is for this wait only if the waits ahead of it have had theirs.
func (c *condHistory) checkNotOvertaken(v *Verdict, o *history.Op) {
	end, token := o.N, uint64(0) // the wait gave up at end
	if o.Outcome == history.OK {
		end, token = o.Return, o.Token
	}
	oldToken := c.tokens[o.Parent]
	if o.Session == "" || end == 0 || oldToken == 0 {
		return
	}
	if o.Return < end {
		return // the wait failed before its timeout, because the hold had been lost, so it never began
	}
	signals := 0
	for _, s := range c.signalsAfter(o.Call) {
		if s.Return >= end {
			return
		}
		if s.Outcome != history.OK || s.LastValid == 0 || s.Token <= oldToken {
			continue
		}
		signals++
		if s.Verb == "broadcast" {
			v.count("broadcasts", 1)
		} else if signals <= c.waitsAhead(o) {
			continue
		}
		v.Checked++
		i := sort.Search(len(c.locks), func(i int) bool { return c.locks[i].Call > s.Return })
		if i < len(c.locks) && (token == 0 && c.earliestReturn[i] < end || token > 0 && c.lowestToken[i] < token) {
			v.violationf("%s was woken by %s, but a client that asked for the lock of %s later got it first.", o, s, c.object)
			return
		}
		if s.Verb == "broadcast" {
			return
		}
	}
}

// waitsAhead returns the number of waits that began before o and may have been waiting at the same time. All
// earlier waits that were given up count, because the cluster may have learned of that much later.
func (c *condHistory) waitsAhead(o *history.Op) (n int) {
	token, woken := c.tokens[o.Parent], uint64(0) // a broadcast woke all waits up to the token woken
	if i, _ := slices.BinarySearch(c.broadcasts, token); i > 0 {
		woken = c.broadcasts[i-1]
	}
	i := sort.Search(len(c.waitsByToken), func(i int) bool { return c.tokens[c.waitsByToken[i].Parent] >= token })
	for _, other := range slices.Backward(c.waitsByToken[:i]) {
		if c.tokens[other.Parent] <= woken {
			break
		}
		if other.Outcome != history.OK || other.Return > o.Call {
			n++
		}
	}
	return n
}
