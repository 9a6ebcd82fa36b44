package machine_test

import (
	"slices"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// Three sessions with 4,096 locks each expire at once (rule A2).
func TestExpiryOfManyHoldsIsSpread(t *testing.T) {
	for version, want := range map[uint64][]int{9: {12_288, 0, 12_288, 0}, 10: {8_192, 4_096, 8_192, 4_096}} {
		b := newBuilder(t, version)
		var last core.SessionID
		for s := range 3 {
			last = b.many(4_096, func(i int) machine.Op {
				op := lockOp(numbered("x", 3*i+s))
				op.Wait.LockDelay = minute
				return op
			})
		}
		var got []int
		for _, elapsed := range []int64{machine.MaxTTL, minute} { // the leases, then the lock-delays
			b.apply(elapsed)
			got = append(got, len(b.machine.Changes()))
			if err := b.machine.Check(); err != nil {
				t.Fatal(err)
			}
			results, _ := b.apply(0, &machine.Renew{Sessions: []core.SessionID{last}})
			got = append(got, len(b.machine.Changes()))
			if results[0].([]machine.Renewal)[0] != machine.RenewalOver {
				t.Errorf("version %d: an overdue session was renewed", version)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("version %d: changes per entry are %v, want %v", version, got, want)
		}
	}
}
