package machine_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv"
)

// These tests count the work of entries in steps of the trees of package cow, which have all of the state:
// one step is a search, a write, or a scanned record. Rule H4 allows this many.
const (
	stepsPerOp     = 40 // of the weight
	stepsPerChange = 24 // for each event, change, granted range of slots, and record that comes or goes
	stepsPerEdge   = 6  // of the searches for deadlocks

	// Steps for each record of the state, when ops come for the first time, and in each entry with an Attach. A large
	// LockAll then looks for its blocked arm, and an Attach reads the calls of its session.
	stepsPerRecord = 1

	edgesPerEntry  = 25_000
	edgesPerSearch = 20 // after those
)

const entryBytes = 512 << 10 // the default of raftstore.Config.MaxEntryBytes

// entriesOf puts commands into entries as the server and its log do.
func entriesOf(commands []machine.Command) [][]machine.Command {
	entries, size := [][]machine.Command{nil}, 0
	add := func(c machine.Command) {
		n := max(machine.Weight(c), len(machine.AppendCommand(nil, c)))
		if size += n; size > entryBytes && size > n {
			entries, size = append(entries, nil), n
		}
		entries[len(entries)-1] = append(entries[len(entries)-1], c)
	}
	for _, c := range commands {
		f, ok := c.(*machine.Frame)
		if !ok {
			add(c)
		}
		for f != nil {
			rest := f.Split()
			add(f)
			f = rest
		}
	}
	return entries
}

// A treeUse is the number of steps that a tree has made, and of its records.
type treeUse struct{ steps, records int64 }

// appendTrees finds all trees in a value, so that a new table counts without a change of this test.
func appendTrees(trees []treeUse, v reflect.Value) []treeUse {
	if v.Kind() == reflect.Interface && !v.IsNil() && strings.HasPrefix(v.Elem().Type().String(), "*cow.bTree[") {
		t := v.Elem().Elem()
		return append(trees, treeUse{t.FieldByName("steps").Int(), t.FieldByName("of").Elem().FieldByName("count").Int()})
	}
	for i := 0; v.Kind() == reflect.Struct && i < v.NumField(); i++ {
		trees = appendTrees(trees, v.Field(i))
	}
	return trees
}

// The work of an entry, and what justifies it.
type work struct {
	steps, edges int64
	ops, changes int64
	records      int64 // of the state, if the entry may read them once
}

// measure applies an entry.
func (b *builder) measure(elapsed int64, entry []machine.Command, firstTime bool) (w work) {
	before := appendTrees(nil, reflect.ValueOf(b.machine).Elem())
	attaches := slices.ContainsFunc(entry, func(c machine.Command) bool {
		_, ok := c.(*machine.Attach)
		return ok
	})
	_, events := b.apply(elapsed, entry...)
	b.checkAnswers(events)
	for i, t := range appendTrees(nil, reflect.ValueOf(b.machine).Elem()) {
		w.steps += t.steps - before[i].steps
		w.changes += max(t.records-before[i].records, before[i].records-t.records)
		if firstTime || attaches {
			w.records += before[i].records
		}
	}
	w.changes += int64(len(b.machine.Changes()))
	for i := range events {
		w.changes += int64(1 + len(events[i].Slots))
	}
	for _, c := range entry {
		w.ops += int64(machine.Weight(c) / machine.OpWeight)
		w.changes += signalled(c, events)
	}
	w.edges = b.machine.Searched()
	return w
}

// signalled returns how many waiters a command has moved from conds to locks, which shows in no other count.
func signalled(c machine.Command, events []machine.Event) (n int64) {
	f, ok := c.(*machine.Frame)
	if !ok || !slices.ContainsFunc(f.Ops, func(op machine.Op) bool { return op.Type == machine.OpSignal }) {
		return 0
	}
	for i := range events {
		e := &events[i]
		if at := e.Seq - f.Ops[0].Seq; e.Session == f.Session && at < core.Seq(len(f.Ops)) && f.Ops[at].Type == machine.OpSignal {
			n += e.Value
		}
	}
	return n
}

// share returns the work as a share of what is allowed.
func (w work) share() float64 {
	steps := stepsPerOp*(w.ops+1) + stepsPerChange*w.changes + stepsPerEdge*w.edges + stepsPerRecord*w.records
	edges := edgesPerEntry + edgesPerSearch*(w.ops+w.changes)
	return max(float64(w.steps)/float64(steps), float64(w.edges)/float64(edges))
}

func (w work) String() string {
	return fmt.Sprintf("%.0f%% of the allowed work: %d steps and %d edges for %d ops and %d changes", 100*w.share(), w.steps, w.edges, w.ops, w.changes)
}

// costliestEntry applies a load twice, first briefly, and returns the work that is highest for what it may be.
func (b *builder) costliestEntry(l load, ops int) (most work) {
	for round, n := range []int{2, ops} {
		for _, entry := range entriesOf(b.commands(l, n)) {
			if w := b.measure(l.elapsed, entry, round == 0); w.share() > most.share() {
				most = w
			}
		}
	}
	return most
}

// The work of the known costly cases is bounded by their weight and by what they change (rule H4).
func TestCostlyCases(t *testing.T) {
	for _, c := range append(countedCases(), massCases()...) {
		t.Run(c.name, func(t *testing.T) {
			b := newBuilder(t, machine.Version)
			w := b.costliestEntry(c.build(b, testenv.Size(500, 2_000)), testenv.Size(16, 64))
			if w.steps == 0 || w.share() > 1 {
				t.Errorf("an entry takes %v", w)
			}
		})
	}
}

// A frame that is split has the same answers, and its parts are light.
func TestSplit(t *testing.T) {
	answers := func(entries func([]machine.Command) [][]machine.Command) (seqs []core.Seq, heaviest int) {
		b := newBuilder(t, machine.Version)
		s := b.session()
		b.do(s, sendTo("c", ""))
		commands := b.commands(repeat(s, machine.Op{Type: machine.OpDescribe, On: object(core.Channel, "c")}), 200)
		commands[0].(*machine.Frame).Acked = []machine.Range{{First: 1, Last: 1}}
		for _, entry := range entries(commands) {
			heaviest = max(heaviest, len(entry[0].(*machine.Frame).Ops))
			_, events := b.apply(0, entry...)
			for i := range events {
				seqs = append(seqs, events[i].Seq)
			}
		}
		if b.code(s, machine.Op{Seq: 1, Type: machine.OpNoop}) != core.Over {
			t.Error("the acknowledged result is still stored")
		}
		return seqs, heaviest
	}
	whole, _ := answers(func(c []machine.Command) [][]machine.Command { return [][]machine.Command{c} })
	if split, ops := answers(entriesOf); !slices.Equal(split, whole) || len(whole) != 200 || ops > 50 {
		t.Errorf("parts of up to %d ops answer the calls %v, and the whole frame answers %v", ops, split, whole)
	}
}

// placeAfterSessionEnd ends the worker of the largest tenant, and returns how many waiters are then ahead of the
// tenant's next request, up to 100.
func placeAfterSessionEnd(b *builder, worker core.SessionID) (int, work) {
	w := b.measure(0, []machine.Command{&machine.Revoke{Session: worker, Now: true}}, false)
	waiters := b.machine.Describe(object(core.Semaphore, "jobs")).Waiters
	if i := slices.IndexFunc(waiters, func(p machine.Party) bool { return p.Group == "big" }); i >= 0 {
		return i, w
	}
	return len(waiters), w
}

// A tenant whose worker ends keeps its turn, also if the search for a deadlock is too large. Before version 9
// it loses the turn, which old logs rely on, but with a single search.
func TestTenantKeepsItsTurn(t *testing.T) {
	for _, c := range []struct {
		version    uint64
		tangle     bool
		place      int
		edges      int64
		unsearched uint64
	}{
		{machine.Version, false, 60, 10, 0},
		{machine.Version, true, 60, 20_000, 1},
		{8, false, 100, 20_000, 0},
	} {
		b := newBuilder(t, c.version)
		holders, worker := b.tenants(3_000)
		if c.tangle {
			b.tangle(holders)
		}
		before := b.machine.Unsearched()
		place, w := placeAfterSessionEnd(b, worker)
		if unsearched := b.machine.Unsearched() - before; place != c.place || w.edges > c.edges || unsearched != c.unsearched {
			t.Errorf("%+v: %d waiters are ahead and %d were not searched, after %v", c, place, unsearched, w)
		}
	}
}

// After costly searches have used up most of the budget of an entry, it still refuses a short cycle, and after all of
// it a wait that blocks itself. The next entry has a new budget. Before version 9, there is none.
func TestSearchesShareABudget(t *testing.T) {
	for _, c := range []struct {
		version         uint64
		costly, cycle   int
		refused, inNext bool
	}{
		{machine.Version, 5, 3, true, false},
		{machine.Version, 5, 10, false, false},
		{machine.Version, 1_500, 3, false, false},
		{machine.Version, 1_500, 1, true, false},
		{machine.Version, 5, 10, true, true},
		{8, 5, 10, true, false},
	} {
		b := newBuilder(t, c.version)
		holders, _ := b.tenants(1_000)
		b.tangle(holders)
		s := b.many(c.cycle, func(i int) machine.Op { return lockOp(numbered("ring", i)) })
		next := func(i int, _ core.Seq) machine.Op {
			return withLineage(lockOp(numbered("ring", (i+1)%c.cycle)), s, core.Seq(i+1))
		}
		entry := b.commands(newTenants(b.session()), c.costly)
		if c.inNext {
			b.apply(0, entry...)
			entry = nil
		}
		_, events := b.apply(0, append(entry, b.commands(load{session: s, op: next}, c.cycle)...)...)
		if refused := len(events) == 1 && events[0].Code == core.Deadlock; refused != c.refused {
			t.Errorf("%+v: the events are %+v", c, events)
		}
	}
}

// Before version 9, a dead letter moves as long as its own bytes fit.
func TestNearlyFullDeadLetterChannel(t *testing.T) {
	for version, aside := range map[uint64]int64{8: 0, machine.Version: 1} {
		b := newBuilder(t, version)
		b.setAside(1, "small", b.fillBytes)
		if got := b.machine.Traits(object(core.Channel, numbered("source", 0))).Aside; got != aside {
			t.Errorf("version %d: %d elements wait aside, should be %d", version, got, aside)
		}
	}
}

// A second Attach in an entry releases what the first one has listed, what was granted to its waits, and what came later.
func TestAttachTwiceInOneEntry(t *testing.T) {
	b := newBuilder(t, machine.Version)
	other, s := b.times(1, lockOp("granted")), b.session()
	b.do(s, lockOp("listed"), lockOp("granted"), lockOp("kept"))
	later := lockOp("later")
	later.Seq = 4
	end := endOp(1)
	end.Seq = 2
	b.apply(0,
		&machine.Attach{Session: s, Instance: 1, Epoch: 2, Wanted: []machine.Range{{First: 1, Last: 3}}},
		&machine.Frame{Session: other, Epoch: 1, Ops: []machine.Op{end}},
		&machine.Frame{Session: s, Epoch: 2, Ops: []machine.Op{later}},
		&machine.Attach{Session: s, Instance: 1, Epoch: 3, Wanted: []machine.Range{{First: 3, Last: 3}}},
	)
	for name, want := range map[string]int{"listed": 0, "granted": 0, "later": 0, "kept": 1} {
		if got := len(b.machine.Describe(object(core.Lock, name)).Holders); got != want {
			t.Errorf("lock %q has %d holders, should have %d", name, got, want)
		}
	}
}

// A select with several arms in one queue proceeds as soon as the one that asks for least can.
func TestSelectGetsItsLeastArm(t *testing.T) {
	b := newBuilder(t, machine.Version)
	shared := waitOn(core.Arm{On: object(core.Lock, "lock"), N: 1, Shared: true})
	for _, c := range []struct{ stays, leaves, more, least machine.Op }{
		{permitsOp("permits", 2, 3), permitsOp("permits", 1, 3), permitsOp("permits", 2, 3), permitsOp("permits", 1, 3)},
		{shared, lockOp("lock"), lockOp("lock"), shared},
	} {
		s := b.session()
		b.do(s, c.stays, c.leaves, wide(core.CommitAny, 3, func(i int) machine.Op { return []machine.Op{c.more, c.least, c.more}[i] }))
		events := b.frame(s, endOp(2))
		if last := events[len(events)-1]; last.Seq != 3 || last.Code != core.Granted || last.Arm != 1 {
			t.Errorf("%v: the events are %+v", c.least.Wait.Arms[0].On, events)
		}
	}
}
