package load

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

// slotsWorkload acquires numbered permits for several groups, while the limit changes.
//
//	acquire   N is the number of permits; Key is the group; Slots
//	release   Parent; LastValid; Slots are those that it returns
//	unlock    see hold.go
//	resize    N is the new limit
func slotsWorkload() Workload {
	return Workload{
		Name: "slots", Threads: 2,
		About: "Workers of several groups acquire permits of a semaphore, release some of their slots early, and change the limit. " +
			"Each permit must have a slot below the limit, and no two holds may have the same slot at the same time.",
		Check: checkSlots,
	}.withObjects(client.KindSemaphore, []string{"slots/hot"}, func(ctx context.Context, w *Worker, object string) {
		if w.Rand.IntN(20) == 0 {
			w.resize(ctx, object)
			return
		}
		w.holdSlots(ctx, object)
	})
}

func (w *Worker) holdSlots(ctx context.Context, object string) {
	o := history.Op{Object: object, Verb: "acquire", N: 1 + w.Rand.Int64N(3)}
	if w.Rand.IntN(4) > 0 {
		o.Key = w.randomKey(2)
	}
	wait, cancel := w.waitContext(ctx)
	defer cancel()
	if w.Rand.IntN(2) == 0 {
		wait = ctx
	}
	var h *client.Hold
	acquired, err := w.recordCautiously(o, func(o *history.Op) (err error) {
		if h, err = w.Client.Semaphore(object, initialPermits, client.WithGroup(o.Key)).AcquireHold(wait, o.N); err == nil {
			o.Slots = h.Slots()
		}
		return err
	})
	if err != nil {
		return
	}
	if n := len(acquired.Slots); n > 1 && w.Rand.IntN(2) == 0 {
		release := history.Op{Object: object, Verb: "release", Parent: acquired.ID, Slots: []int{acquired.Slots[w.Rand.IntN(n)]}}
		release.LastValid = keep(ctx, h, w.randomTime(2*w.Pace))
		_, _ = w.recordCautiously(release, func(o *history.Op) error { return h.ReleaseSlots(ctx, o.Slots...) })
	}
	w.keepAndUnlock(ctx, h, acquired, w.randomTime(4*w.Pace))
}

func checkSlots(ops []*history.Op) []Verdict {
	objects, children := holdHistories(ops), byParent(ops)
	var verdicts []Verdict
	for _, name := range slices.Sorted(maps.Keys(objects)) {
		verdicts = append(verdicts, objects[name].checkSlotNumbers())
		verdicts = append(verdicts, objects[name].checkSlotExclusion(children)...)
	}
	return withCoverage("slots", ops, verdicts, "resizes", "partial releases")
}

// checkSlotNumbers checks that each permit has its own slot, below the limit at the time of the grant.
func (b *objectHistory) checkSlotNumbers() Verdict {
	v := Verdict{Checker: "slot numbers", Object: b.name, Checked: len(b.holds)}
	v.count("resizes", len(b.resizes))
	for _, h := range b.holds {
		o := h.acquired
		switch limit := permitLimit(b, o.Call, o.Return); {
		case len(o.Slots) != int(o.N), !slices.IsSorted(o.Slots), len(slices.Compact(slices.Clone(o.Slots))) != len(o.Slots):
			v.violationf("%s got the slots %v, which are not %d ascending numbers.", o, o.Slots, o.N)
		case o.Slots[0] < 0, int64(slices.Max(o.Slots)) >= limit:
			v.violationf("%s got the slots %v, although the limit was at most %d.", o, o.Slots, limit)
		}
	}
	return v
}

// checkSlotExclusion checks each slot like a lock. A hold has it until its client knew for the last time,
// before the release of that slot, that the hold was valid.
func (b *objectHistory) checkSlotExclusion(children map[history.ID][]*history.Op) []Verdict {
	uses, released := map[int][]ownedPass{}, map[int]int{}
	for _, h := range b.holds {
		for _, slot := range h.acquired.Slots {
			use := ownedPass{pass{from: h.acquired.Return}, h.acquired}
			for _, end := range children[h.acquired.ID] {
				use.to = max(use.to, end.LastValid)
				if slices.Contains(end.Slots, slot) {
					released[slot]++
					break
				}
			}
			if use.to > use.from {
				uses[slot] = append(uses[slot], use)
			}
		}
	}
	var verdicts []Verdict
	for _, slot := range slices.Sorted(maps.Keys(uses)) {
		v := Verdict{Checker: "exclusion of slots", Object: b.name, Checked: len(uses[slot])}
		v.count("partial releases", released[slot])
		v.checkDisjoint(fmt.Sprintf("slot %d of %s", slot, b.name), uses[slot])
		verdicts = append(verdicts, v)
	}
	return verdicts
}
