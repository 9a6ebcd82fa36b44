package lock_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"coordd.dev/internal/core"
	"coordd.dev/lock"
)

// The model is an array with the holder of each slot.
func TestSlotsAgainstModel(t *testing.T) {
	const maxLimit, calls = 24, 8
	rapid.Check(t, func(t *rapid.T) {
		tab, s := lock.NewTable(), semaphore("s")
		tab.Resize(s, maxLimit)
		holders := make([]int, maxLimit)
		slotsOf := func(call int) (slots []int64) {
			for n, holder := range holders {
				if holder == call {
					slots = append(slots, int64(n))
				}
			}
			return slots
		}
		for range 100 {
			call := rapid.IntRange(1, calls).Draw(t, "call")
			a, held := permits("s", rapid.Int64Range(1, 6).Draw(t, "n"), 0), slotsOf(call)
			switch {
			case len(held) > 0:
				n, named := min(int(a.N), len(held)), rapid.Bool().Draw(t, "named")
				freed := held[len(held)-n:]
				if named {
					freed = rapid.Permutation(held).Draw(t, "slots")[:n]
					for _, wrong := range []int64{freed[0], maxLimit, -1} {
						if code, _ := tab.DropSlots(id(call), s, append([]int64{wrong}, freed...)); code != core.Invalid {
							t.Fatalf("dropping %d and %v of %v: code %d", wrong, freed, held, code)
						}
					}
					tab.DropSlots(id(call), s, freed)
				}
				tab.Release(id(call), a, int64(n))
				for _, n := range freed {
					holders[n] = 0
				}
			case tab.Ready(a) == core.Ready:
				tab.Commit(id(call), a, 0, nil)
				tab.AssignSlots(id(call), a)
				for _, n := range slotsOf(0)[:a.N] {
					holders[n] = call
					if state, _ := tab.Semaphore(s); n >= state.Limit {
						t.Fatalf("slot %d is not below the limit %d", n, state.Limit)
					}
				}
			default:
				tab.Resize(s, rapid.Int64Range(1, maxLimit).Draw(t, "limit"))
			}
			var got []int64
			for _, run := range tab.Slots(id(call), s) {
				for i := range run.N {
					got = append(got, run.First+i)
				}
			}
			holds := func(id core.ID, _ core.Object, n int64) bool { return len(slotsOf(int(id.Seq))) == int(n) }
			if faults := tab.Check(holds, len(slices.Collect(tab.Holders(s)))); faults != nil || !slices.Equal(got, slotsOf(call)) {
				t.Fatalf("call %d has the slots %v, want %v; %v", call, got, slotsOf(call), faults)
			}
		}
	})
}

// BenchmarkSlots measures a grant and a release of a semaphore that is always full. Holds of different
// sizes scatter the slots, and each range costs time.
//
// On an AMD EPYC with -benchtime 2s and a limit of 1,000, a grant and release take 5 µs for one permit and 19 µs
// for holds of 1 to 20 permits. With a limit of 65,536 and holds of 1 to 2,000 permits, they take 74 µs.
func BenchmarkSlots(b *testing.B) {
	for _, c := range []struct{ limit, most int64 }{{1_000, 1}, {1_000, 20}, {65_536, 2_000}} {
		b.Run(fmt.Sprintf("limit=%d,permits=1-%d", c.limit, c.most), func(b *testing.B) {
			tab, random := lock.NewTable(), rand.New(rand.NewPCG(1, 2))
			tab.Resize(semaphore("s"), c.limit)
			type hold struct {
				id  core.ID
				arm core.Arm
			}
			var holds []hold
			for call := 1; b.Loop(); call++ {
				next := hold{id(call), permits("s", 1+random.Int64N(c.most), 0)}
				for tab.Ready(next.arm) != core.Ready {
					i, last := random.IntN(len(holds)), len(holds)-1
					tab.Release(holds[i].id, holds[i].arm, holds[i].arm.N)
					holds[i], holds = holds[last], holds[:last]
				}
				tab.Commit(next.id, next.arm, 0, nil)
				tab.AssignSlots(next.id, next.arm)
				holds = append(holds, next)
			}
		})
	}
}
