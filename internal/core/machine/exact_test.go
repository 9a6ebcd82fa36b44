package machine_test

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/testenv"
)

var histories = flag.Int("histories", 20_000, "how many tiny worlds TestDeadlocksAreExact goes through")

// TestDeadlocksAreExact compares the search for deadlocks with all possible futures of small
// worlds. A wait must be refused exactly if it is granted in none of them, under the contract of
// rule G1; see futures_test.go. "make exact" tests a million worlds.
func TestDeadlocksAreExact(t *testing.T) {
	seen := map[string]int{}
	for seed := range uint64(testenv.Size(500, *histories)) {
		newSmallWorld(t, rand.New(rand.NewPCG(seed, 7)), seen).run(seed)
	}
	checkReached(t, seen,
		"granted", "parked", "parked with a lineage", "deadlock", "a cycle of 1", "a cycle of 2", "a cycle of 3",
		"a cycle of 4", "through a queue", "through a hold", "through a semaphore", "through an election", "through a LockAll", "through a select",
		"through a wait without a lineage", "through another session's hold", "an upgrade",
		"a reader behind a writer behind itself", "refused without a lineage", "refused by a resize", "passed by a resize",
		"a select that one arm saves", "a semaphore with permits enough for others", "a select ahead that can use another arm",
		"a named hold ended", "a wait cancelled", "named a hold that was over",
	)
}

// The same holds if one lock has so many readers that the search cannot follow everything that the
// wait depends on, and follows what depends on the wait instead.
func TestDeadlocksAreExactInACrowd(t *testing.T) {
	crowd := machine.New()
	f := &machine.Frame{Session: 1, Epoch: 1}
	for n := range 4_200 {
		read := core.Arm{On: crowdedLock(), Shared: true, N: 1}
		f.Ops = append(f.Ops, machine.Op{Seq: core.Seq(n + 1), Type: machine.OpWait, Wait: machine.Wait{
			Commit: core.CommitAny, Arms: []core.Arm{read},
		}})
	}
	crowd.Apply(1, 0, []machine.Command{
		&machine.Bootstrap{Cluster: "c"}, &machine.Upgrade{Version: machine.Version},
		&machine.Attach{Instance: 9, Epoch: 1, TTL: machine.MaxTTL}, f,
	})
	snapshot := writeSnapshot(t, crowd)
	seen := map[string]int{}
	for seed := range uint64(testenv.Size(5, max(*histories/100, 100))) {
		m, err := machine.Restore(bytes.NewReader(snapshot))
		if err != nil {
			t.Fatal(err)
		}
		w := &smallWorld{
			t: t, r: rand.New(rand.NewPCG(seed, 8)), reached: seen, machine: m, index: 1, hasCrowdedLock: true, first: 2,
			future: future{limit: 2},
		}
		w.open()
		w.run(seed)
		if n := m.Unsearched(); n != 0 {
			t.Fatalf("%d waits were not searched", n)
		}
	}
	checkReached(t, seen, "parked in a crowd", "refused in a crowd", "a cycle of 1", "a cycle of 2", "through a queue")
}

// checkReached fails the test if its worlds have not reached all these states. Under -short there are too few
// worlds for that.
func checkReached(t *testing.T, seen map[string]int, states ...string) {
	t.Helper()
	if testing.Short() {
		return
	}
	for _, state := range states {
		if seen[state] == 0 {
			t.Errorf("state %q was never reached", state)
		}
	}
	t.Log(seen)
}

// crowdedLock returns the lock with many readers.
func crowdedLock() core.Object { return worldObject(core.Lock, -1) }

// A smallWorld is a machine with three sessions, and what they hold and wait for.
type smallWorld struct {
	t              *testing.T
	r              *rand.Rand
	reached        map[string]int
	machine        *machine.Machine
	index          uint64
	last           [3]core.Seq
	ended          []core.ID
	first          core.SessionID // of three
	hasCrowdedLock bool           // there is a lock with many readers
	future

	hasGroups bool
	served    map[int32]int // the highest round that was served, for each priority
	left      []*worldCall  // have stopped waiting for the semaphore since the last grant
}

// A worldCall is a call that waits or holds.
type worldCall struct {
	id     core.ID
	arms   []core.Arm // of a hold, what it holds
	commit core.Commit
	prio   int32
	order  int
	names  []core.ID
	site   string
	holds  bool
	parked bool // it had to wait
	group  string
	round  int // in the queue of the semaphore
}

func newSmallWorld(t *testing.T, r *rand.Rand, seen map[string]int) *smallWorld {
	w := &smallWorld{t: t, r: r, reached: seen, machine: machine.New(), first: 1, future: future{limit: 2 + r.Int64N(2)}}
	w.apply(&machine.Bootstrap{Cluster: "c"})
	w.apply(&machine.Upgrade{Version: machine.Version})
	w.open()
	return w
}

func (w *smallWorld) open() {
	for n := range w.last {
		w.apply(&machine.Attach{Instance: uint64(n + 1), Epoch: 1, TTL: machine.MaxTTL, Metadata: fmt.Sprint("who ", n)})
	}
	w.op(0, machine.Op{Type: machine.OpResize, On: worldObject(core.Semaphore, 0), N: w.limit})
}

func (w *smallWorld) run(seed uint64) {
	for range 14 {
		w.step()
	}
	if w.t.Failed() {
		w.t.Fatalf("seed %d", seed)
	}
}

// session returns the index of the session of a call.
func (w *smallWorld) session(id core.ID) int { return int(id.Session - w.first) }

// apply applies one command, and follows its grants and refusals. A wait that is refused as a deadlock
// must be one that could not have proceeded, once the waits refused before it are gone.
func (w *smallWorld) apply(c machine.Command) (deadlocks int) {
	w.index++
	_, events := w.machine.Apply(w.index, 1, []machine.Command{c})
	for _, e := range events {
		c := w.call(core.ID{Session: e.Session, Seq: e.Seq})
		switch {
		case c == nil:
		case e.Code == core.Granted:
			w.moveUp()
			w.leaveGroup(c)
			if c.commit != core.CommitAll {
				c.arms = c.arms[e.Arm : e.Arm+1]
			}
			if w.hasGroups && c.wantsPermits() {
				w.served[c.prio] = max(w.served[c.prio], c.round)
			}
			c.holds, c.names = true, nil
		case e.Code == core.Deadlock:
			if deadlocks++; w.canBeGranted()[c.id] {
				w.t.Errorf("%v is refused, but could proceed: %s", c.id, w)
			}
			w.checkCycle(e)
			w.forget(c.id)
		case e.Code == core.Invalid: // the call wants more permits than the limit
			w.forget(c.id)
		}
	}
	w.moveUp()
	return deadlocks
}

func (w *smallWorld) op(session int, op machine.Op) (deadlocks int) {
	w.last[session]++
	op.Seq = w.last[session]
	return w.apply(&machine.Frame{Session: w.first + core.SessionID(session), Epoch: 1, Ops: []machine.Op{op}})
}

func (w *smallWorld) forget(id core.ID) {
	w.leaveGroup(w.call(id))
	w.calls = slices.DeleteFunc(w.calls, func(c *worldCall) bool { return c.id == id })
	w.ended = append(w.ended, id)
}

func (w *smallWorld) step() {
	var waits, holds []*worldCall
	for _, c := range w.calls {
		if c.holds {
			holds = append(holds, c)
		} else {
			waits = append(waits, c)
		}
	}
	switch n := w.r.IntN(20); {
	case n < 14 && len(waits) < 5 && len(holds) < 7:
		w.wait(holds)
	case (n < 16 || n < 18 && !w.hasGroups) && len(holds) > 0:
		c := holds[w.r.IntN(len(holds))]
		if w.named(c) {
			if w.r.IntN(4) > 0 {
				return
			}
			w.reached["a named hold ended"]++ // this breaks the contract, and the waits that can proceed then must do so
		}
		w.forget(c.id)
		w.op(w.session(c.id), machine.Op{Type: machine.OpEnd, Target: c.id.Seq})
	case (n == 18 || n < 18 && w.hasGroups) && len(waits) > 0:
		c := waits[w.r.IntN(len(waits))]
		if w.hasGroups && w.r.IntN(2) == 0 {
			c = waits[0] // so that another one moves up
		}
		w.reached["a wait cancelled"]++
		w.forget(c.id)
		w.op(w.session(c.id), machine.Op{Type: machine.OpEnd, Target: c.id.Seq})
	case n == 19:
		w.resize()
	}
	w.checkAllCanProceed()
	if w.hasGroups {
		w.checkOrder()
	}
}

// checkAllCanProceed fails the test if a wait can never proceed.
func (w *smallWorld) checkAllCanProceed() {
	can := w.canBeGranted()
	for _, c := range w.calls {
		if !c.holds && !can[c.id] {
			w.t.Errorf("entry %d: %v waits, but can never proceed: %s", w.index, c.id, w)
		}
	}
}

// resize sets the limit of the semaphore.
func (w *smallWorld) resize() {
	before := w.limit
	w.limit = 1 + w.r.Int64N(3)
	if w.op(0, machine.Op{Type: machine.OpResize, On: worldObject(core.Semaphore, 0), N: w.limit}) > 0 {
		w.reached["refused by a resize"]++
	} else if w.limit < before {
		w.reached["passed by a resize"]++
	}
}

func (w *smallWorld) wait(holds []*worldCall) {
	session := w.r.IntN(len(w.last))
	w.order++
	c := &worldCall{
		id: core.ID{Session: w.first + core.SessionID(session), Seq: w.last[session] + 1}, commit: core.CommitAny, order: w.order,
	}
	c.arms = w.arms(c)
	for range 3 { // most programs do not wait for what they hold
		if !w.hasGroups && slices.ContainsFunc(holds, func(h *worldCall) bool {
			return h.id.Session == c.id.Session && slices.ContainsFunc(h.arms, func(a core.Arm) bool { return a.On == c.arms[0].On })
		}) {
			c.arms = w.arms(c)
		}
	}
	if w.r.IntN(6) == 0 {
		c.prio = int32(w.r.IntN(3)) - 1
	}
	op := machine.Op{Type: machine.OpWait, Wait: machine.Wait{
		Arms: c.arms, Commit: c.commit, Priority: c.prio, Note: fmt.Sprint(c.order),
	}}
	op.Wait.Lineage = w.lineage(c, holds)
	overtakes := w.joinGroup(c)
	op.Wait.Group = c.group
	w.calls = append(w.calls, c)
	deadlocks := w.op(session, op)
	switch {
	case c.holds:
		w.reached["granted"]++
	case w.call(c.id) != nil:
		c.parked = true
		w.reached["parked"]++
		w.countCrowded(c, "parked in a crowd")
		if len(c.names) > 0 {
			w.reached["parked with a lineage"]++
		}
		w.countNearMisses(c)
	case deadlocks > 0:
		w.reached["deadlock"]++
		w.countCrowded(c, "refused in a crowd")
		if len(c.names) == 0 {
			w.reached["refused without a lineage"]++
		}
		if len(c.names) == 0 && overtakes {
			w.reached["refused for its early round"]++
		}
	}
}

func (w *smallWorld) countCrowded(c *worldCall, state string) {
	if len(c.names) > 0 && slices.ContainsFunc(c.arms, func(a core.Arm) bool { return a.On == crowdedLock() }) {
		w.reached[state]++
	}
}

// permitsKept returns the number of permits that waits promise to keep.
func (w *smallWorld) permitsKept() (n int64) {
	for _, h := range w.calls {
		for _, a := range h.arms {
			if h.holds && a.On.Kind == core.Semaphore && w.named(h) {
				n += a.N
			}
		}
	}
	return n
}

// countNearMisses counts waits that would be stuck except for one detail.
func (w *smallWorld) countNearMisses(c *worldCall) {
	if c.commit == core.CommitAny && len(c.arms) > 1 && w.r.IntN(4) == 0 {
		all := c.arms
		for i := range all {
			c.arms = all[i : i+1]
			if can := w.canBeGranted(); !can[c.id] {
				w.reached["a select that one arm saves"]++
			}
		}
		c.arms = all
	}
	for _, a := range c.arms {
		if a.On.Kind != core.Semaphore || c.commit == core.CommitAny && len(c.arms) > 1 {
			continue
		}
		kept := w.permitsKept()
		if kept > 0 && w.limit-kept >= a.N {
			w.reached["a semaphore with permits enough for others"]++
		}
		for _, o := range w.calls {
			for _, b := range o.arms {
				if kept > 0 && !o.holds && o != c && o.before(c) && b.On == a.On && w.limit-kept < b.N {
					w.reached["a select ahead that can use another arm"]++
				}
			}
		}
	}
}

func worldObject(kind core.Kind, n int) core.Object {
	return core.Object{Kind: kind, Name: string(rune('x' + n))}
}

func (w *smallWorld) arms(c *worldCall) (arms []core.Arm) {
	n := 1
	c.commit = core.CommitAny
	if w.r.IntN(3) == 0 {
		n = 1 + w.r.IntN(3)
		c.commit = core.Commit(1 + w.r.IntN(3))
	}
	for range n {
		switch k := w.r.IntN(8); {
		case k < 2, w.hasGroups && k > 4:
			arms = append(arms, core.Arm{On: worldObject(core.Semaphore, 0), N: 1 + w.r.Int64N(2), Limit: 0})
		case k == 2:
			arms = append(arms, core.Arm{On: worldObject(core.Election, 0), N: 1})
		default:
			arms = append(arms, core.Arm{
				On: worldObject(core.Lock, w.r.IntN(3)), N: 1, Shared: w.r.IntN(3) == 0,
			})
		}
	}
	if w.hasCrowdedLock && c.commit == core.CommitAll {
		arms = append(arms, core.Arm{On: crowdedLock(), Shared: true, N: 1})
	}
	if c.commit == core.CommitAll {
		slices.SortFunc(arms, func(a, b core.Arm) int { return a.On.Compare(b.On) })
		arms = slices.CompactFunc(arms, func(a, b core.Arm) bool { return a.On == b.On })
	}
	return arms
}

// lineage names mostly holds of the same session, sometimes holds of others, or nothing.
func (w *smallWorld) lineage(c *worldCall, holds []*worldCall) *waitqueue.Lineage {
	l := &waitqueue.Lineage{Site: fmt.Sprint("wait ", c.id)}
	name := func(id core.ID) {
		l.Holds = append(l.Holds, waitqueue.NamedHold{ID: id, Site: fmt.Sprint("hold ", id)})
	}
	switch n := w.r.IntN(10); {
	case n < 3:
		return nil
	case n == 3 && len(w.ended) > 0:
		name(w.ended[w.r.IntN(len(w.ended))])
		w.reached["named a hold that was over"]++
	}
	for _, h := range holds {
		if h.id.Session == c.id.Session && w.r.IntN(8) > 0 || w.r.IntN(12) == 0 {
			c.names = append(c.names, h.id)
			name(h.id)
		}
	}
	c.site = l.Site
	return l
}
