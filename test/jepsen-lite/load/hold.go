package load

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

// All workloads record holds in the same way, so that the same checkers read them:
//
//	lock, trylock, campaign    Token; N is the lock-delay in nanoseconds
//	lockall                    Token; Arms are the locks
//	rlock, tryrlock            no other fields
//	acquire, tryacquire        N is the number of permits
//	unlock, resign, transfer   Parent; LastValid; Found if the hold had been lost
//	close                      the same; it ends the session and all its holds
//	describe                   N is the token of the holder, 0 if there is none
//
// If a try was refused, its N is the token of the holder, or 0 if the error does not contain it.

// A clientHold is a *client.Hold, a *client.Leadership or a *client.Delivery.
type clientHold interface {
	Err() error
	Lost() <-chan struct{}
	Token() client.Token
}

// recordAcquire records a call that acquires something. ok reports whether the call succeeded.
func recordAcquire[H clientHold](w *Worker, o history.Op, call func() (H, error)) (h H, acquired *history.Op, ok bool) {
	acquired, err := w.recordCautiously(o, func(o *history.Op) (err error) {
		if h, err = call(); err == nil {
			o.Token = uint64(h.Token())
		}
		busy, ok := errors.AsType[*client.BusyError](err)
		if ok && len(busy.Holders) == 1 && busy.Holders[0].Token != 0 {
			o.N = signed(busy.Holders[0].Token)
		}
		return err
	})
	return h, acquired, err == nil
}

// recordRelease records a call that ends the hold of acquired.
func (w *Worker) recordRelease(verb string, acquired *history.Op, lastValid int64, call func() error) error {
	o := history.Op{Object: acquired.Object, Verb: verb, Parent: acquired.ID, LastValid: lastValid}
	_, err := w.recordCautiously(o, func(o *history.Op) error {
		err := call()
		o.Found = errors.Is(err, client.ErrLost)
		return err
	})
	return err
}

// keepAndUnlock keeps a hold for about d and releases it.
func (w *Worker) keepAndUnlock(ctx context.Context, h *client.Hold, acquired *history.Op, d time.Duration) {
	lastValid := keep(ctx, h, d)
	_ = w.recordRelease("unlock", acquired, lastValid, func() error { return h.Unlock(ctx) })
}

// keep waits for about d, or until h is lost. It returns the latest time at which h was valid, or 0.
func keep(ctx context.Context, h clientHold, d time.Duration) (lastValid int64) {
	valid := func() bool {
		now := timeIfValid(h)
		lastValid = max(lastValid, now)
		return now != 0
	}
	end := time.NewTimer(d)
	defer end.Stop()
	for valid() {
		select {
		case <-time.After(d/4 + time.Millisecond):
		case <-end.C:
			valid()
			return lastValid
		case <-h.Lost():
			return lastValid
		case <-ctx.Done():
			valid()
			return lastValid
		}
	}
	return lastValid
}

// timeIfValid returns the current time if h is still held, and 0 otherwise.
func timeIfValid(h clientHold) int64 {
	now := history.Now() // before Err, because the process may be paused between the two calls
	if h.Err() != nil {
		return 0
	}
	return now
}

// allUnits is the number of units that an exclusive hold has. It is more than any semaphore has permits.
const allUnits = math.MaxInt32

// unitsOf returns how many units of its object an operation acquires. It returns 0 if the operation does
// not acquire anything.
func unitsOf(o *history.Op) int64 {
	switch o.Verb {
	case "lock", "trylock", "lockall", "campaign":
		return allUnits
	case "rlock", "tryrlock":
		return 1
	case "acquire", "tryacquire":
		return o.N
	}
	return 0
}

// A hold is an acquisition of an object, as the history shows it. It began between the call of acquired and its return.
type hold struct {
	acquired *history.Op
	token    uint64
	units    int64
	endFrom  int64 // the hold did not end before; at least acquired.Call
	endBy    int64 // the hold had ended by then; Never if that is unknown
}

// confirmed reports whether the client ever knew that it had the hold.
func (h *hold) confirmed() bool { return h.endFrom > h.acquired.Return }

// An objectHistory is what the history shows of an object that clients hold.
type objectHistory struct {
	name         string
	holds        []*hold
	requests     []*history.Op // all calls that acquired the object, or may have
	descriptions []*history.Op // all calls that returned its holder, including refused tries
	resizes      []*history.Op
}

// holdHistories collects the holds of each object.
func holdHistories(ops []*history.Op) map[string]*objectHistory {
	objects := map[string]*objectHistory{}
	object := func(name string) *objectHistory {
		if objects[name] == nil {
			objects[name] = &objectHistory{name: name}
		}
		return objects[name]
	}
	holds := map[history.ID]*hold{}
	for _, o := range ops {
		switch units := unitsOf(o); {
		case units > 0:
			if o.Outcome == history.OK {
				holds[o.ID] = &hold{acquired: o, token: o.Token, units: units, endFrom: o.Call, endBy: history.Never}
			}
			if len(o.Arms) == 0 {
				object(o.Object).addRequest(o, holds[o.ID])
			}
			for _, arm := range o.Arms {
				object(arm.Object).addRequest(o, holds[o.ID])
			}
		case o.Verb == "describe" && o.Outcome == history.OK:
			object(o.Object).descriptions = append(object(o.Object).descriptions, o)
		case o.Verb == "resize" && o.Outcome != history.Failed:
			object(o.Object).resizes = append(object(o.Object).resizes, o)
		case holds[o.Parent] != nil:
			holds[o.Parent].addEnd(o)
		}
	}
	return objects
}

// addRequest adds a call that acquired the object, or tried to. h is nil if it did not succeed.
func (b *objectHistory) addRequest(o *history.Op, h *hold) {
	if o.Outcome != history.Failed {
		b.requests = append(b.requests, o)
	}
	switch {
	case h != nil:
		b.holds = append(b.holds, h)
	case o.Outcome == history.Failed && (o.Verb == "trylock" || o.Verb == "tryrlock") && o.N != 0:
		b.descriptions = append(b.descriptions, o)
	}
}

// addEnd uses a call that ended h, or found that h had been lost, to narrow the time of the end.
func (h *hold) addEnd(o *history.Op) {
	switch o.Verb {
	case "unlock", "resign", "transfer", "close":
	default:
		return
	}
	h.endFrom = max(h.endFrom, o.LastValid)
	lockDelay := int64(0)
	if h.acquired.Verb == "lock" {
		lockDelay = h.acquired.N
	}
	switch {
	case o.Outcome == history.OK:
		h.endFrom = max(h.endFrom, o.Call)
		if lockDelay == 0 { // otherwise the lease may have run out before the unlock, and the lock-delay begun
			h.endBy = min(h.endBy, o.Return)
		}
	case o.Found && o.LastValid > 0:
		// The cluster frees the lock after the delay. It measures the delay with its own clock, which
		// may be a little fast.
		h.endFrom = max(h.endFrom, o.LastValid+lockDelay/10*9)
	}
}

// effectiveBy returns when a change had taken effect for certain, or Never.
func effectiveBy(o *history.Op) int64 {
	if o.Outcome == history.OK {
		return o.Return
	}
	return history.Never
}

// A limitFunc returns the limit of an object: how many units all clients together may hold. If the limit
// changes, it returns the greatest that may have applied between two times.
type limitFunc func(b *objectHistory, from, to int64) int64

// exclusive is the limit of locks and elections.
func exclusive(*objectHistory, int64, int64) int64 { return allUnits }

// checkHolds runs all checkers for things that clients hold.
func checkHolds(ops []*history.Op, limit limitFunc) []Verdict {
	objects := holdHistories(ops)
	verdicts := []Verdict{checkUniqueTokens(ops)}
	for _, name := range slices.Sorted(maps.Keys(objects)) {
		b := objects[name]
		verdicts = append(verdicts, b.checkExclusion(limit), b.checkRisingTokens(), b.checkLinearizable(limit))
	}
	return verdicts
}

// checkExclusion checks that clients never held more units than the limit allows. It counts a hold from the
// return of the call that acquired it until the client knew for the last time that it was valid.
func (b *objectHistory) checkExclusion(limit limitFunc) Verdict {
	v := Verdict{Checker: "exclusion", Object: b.name, Checked: len(b.holds)}
	confirmed := slices.DeleteFunc(slices.Clone(b.holds), func(h *hold) bool { return !h.confirmed() })
	slices.SortFunc(confirmed, func(a, b *hold) int { return cmp.Compare(a.acquired.Return, b.acquired.Return) })
	var held []*hold
	for _, h := range confirmed {
		held = slices.DeleteFunc(held, func(o *hold) bool { return o.endFrom <= h.acquired.Return })
		held = append(held, h)
		// The history does not show which of these holds was granted last, in addition to all others. So
		// the highest of their limits applies.
		var units, most int64
		for _, o := range held {
			units += o.units
			most = max(most, limit(b, o.acquired.Call, o.acquired.Return))
		}
		switch other := held[0]; {
		case units <= most:
		case most == allUnits:
			v.violationf("Two clients held %s at the same time: one since %s returned at %d, the other from %s until %d.",
				b.name, h.acquired, h.acquired.Return, other.acquired, other.endFrom)
		default:
			v.violationf("Clients held %d permits of %s when %s returned at %d, but its limit was %d. One of them held permits from %s until %d.",
				units, b.name, h.acquired, h.acquired.Return, most, other.acquired, other.endFrom)
		}
	}
	v.count("confirmed holds", len(confirmed))
	return v
}

// checkRisingTokens checks that a hold has a greater token than all holds whose grant was known before the
// client asked for this one. Shared holds have no token.
func (b *objectHistory) checkRisingTokens() Verdict {
	v := Verdict{Checker: "rising tokens", Object: b.name}
	var holds []*hold
	for _, h := range b.holds {
		switch isExclusive := h.units == allUnits; {
		case isExclusive && h.token == 0:
			v.violationf("The hold of %s is exclusive, but has no token.", h.acquired)
		case !isExclusive && h.token != 0:
			v.violationf("The hold of %s is shared, but has token %d.", h.acquired, h.token)
		case isExclusive:
			holds = append(holds, h)
		}
	}
	v.Checked = len(holds)
	slices.SortFunc(holds, func(a, b *hold) int { return cmp.Compare(a.acquired.Call, b.acquired.Call) })
	byReturn := slices.SortedFunc(slices.Values(holds), func(a, b *hold) int { return cmp.Compare(a.acquired.Return, b.acquired.Return) })
	var highest *hold // of those that were granted before the call of h
	for _, h := range holds {
		for ; byReturn[0].acquired.Return < h.acquired.Call; byReturn = byReturn[1:] {
			if highest == nil || byReturn[0].token > highest.token {
				highest = byReturn[0]
			}
		}
		if highest != nil && h.token <= highest.token {
			v.violationf("%s got token %d, although it began after %s had got token %d.", h.acquired, h.token, highest.acquired, highest.token)
		}
	}
	return v
}

// checkUniqueTokens checks that no two holds have the same token, not even holds of different objects.
func checkUniqueTokens(ops []*history.Op) Verdict {
	v := Verdict{Checker: "unique tokens", Object: workloadOf(ops)}
	owners := map[uint64]*history.Op{}
	for _, o := range ops {
		if unitsOf(o) == 0 || o.Outcome != history.OK || o.Token == 0 {
			continue
		}
		v.Checked++
		if other := owners[o.Token]; other != nil {
			v.violationf("%s and %s both have token %d.", other, o, o.Token)
		}
		owners[o.Token] = o
	}
	return v
}
