package machine_test

import (
	"reflect"
	"testing"

	"coordd.dev/internal/core/machine"
)

// A plain lock pays for no other feature. If this test fails, let isPlainLock or isOneLock skip the new step.
func TestCostOfPlainLock(t *testing.T) {
	const (
		maxSearches    = 11 // three for the holder, four for waiters, and two for the timers of each entry
		maxAllocations = 2  // the results of each entry
	)
	r := newHarness(t)
	r.hold(100)
	c, op, entry := &r.callers(1)[0], lockOp("plain"), make([]machine.Command, 1)
	apply := func(command machine.Command) {
		entry[0] = command
		r.machine.Apply(r.machine.Index()+1, 1, entry)
	}
	pair := func() {
		apply(c.lock(op))
		apply(c.unlock())
	}
	if n := testing.AllocsPerRun(100, pair); n > maxAllocations {
		t.Errorf("a Lock and its Unlock allocate %v times, want at most %d", n, maxAllocations)
	}
	searches := func() (n int64) {
		for _, tree := range appendTrees(nil, reflect.ValueOf(r.machine).Elem()) {
			n += tree.steps
		}
		return n
	}
	before, revision := searches(), r.machine.Revision()
	pair()
	if n := searches() - before; n > maxSearches {
		t.Errorf("a Lock and its Unlock search %d times, want at most %d", n, maxSearches)
	}
	if n := r.machine.Revision() - revision; n != 2 {
		t.Errorf("a Lock and its Unlock make %d changes, want 2", n)
	}
}
