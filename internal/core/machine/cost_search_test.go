package machine_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/testenv"
	"coordd.dev/table"
)

var costStates = flag.Int("cost-states", 1, "how many mixed states TestSearchForCostlyEntries builds")

// This searches for entries whose work is not bounded as rule H4 says. It mixes the states of the known costly
// cases with random calls. On copies of them, it tries each op on the longest queue of each kind, and then random loads.
// With -v it prints the costliest of each kind.
func TestSearchForCostlyEntries(t *testing.T) {
	worst := map[string]work{}
	for seed := range uint64(testenv.Size(1, *costStates)) {
		s := newCostSearch(t, seed, testenv.Size(200, 1_000))
		state, last := s.machine, s.last
		try := func(kind string, l load) {
			w := s.costliestEntry(l, 16)
			if w.share() > 1 {
				t.Errorf("seed %d: %s takes %v", seed, kind, w)
			}
			if w.share() > worst[kind].share() {
				worst[kind] = w
			}
			s.machine, s.last = state.Copy(), maps.Clone(last)
		}
		s.machine, s.last = state.Copy(), maps.Clone(last)
		for op := machine.OpWait; op <= machine.OpSendAll && !testing.Short(); op++ {
			for k := range core.Kinds() { // one op is repeated, so that most of them change nothing
				call := s.call(k)
				try(opKind(op), repeat(call.Session, s.op(op, s.busiest(k), call.Seq)))
			}
		}
		for range testenv.Size(40, 200) {
			try(s.load())
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(worst)) {
		t.Logf("%-20s %v", kind, worst[kind])
	}
}

func opKind(t machine.OpType) string { return fmt.Sprintf("op %02d", t) }

// A costSearch makes random loads about the objects and calls of its state.
type costSearch struct {
	*builder
	r       *rand.Rand
	objects map[core.Kind][]core.Object // those with many waiters or records are listed more often
	calls   map[core.Kind][]core.ID     // that hold or wait
}

func newCostSearch(t *testing.T, seed uint64, n int) *costSearch {
	s := &costSearch{builder: newBuilder(t, machine.Version), r: rand.New(rand.NewPCG(seed, 38))}
	s.strict = false // the cases share objects
	cases := slices.Concat(searchCases()[2:], queueCases(), armCases(), markCases(), readCases(), massCases())
	for _, i := range s.r.Perm(len(cases))[:len(cases)/2] {
		cases[i].build(s.builder, n/2+s.r.IntN(n/2))
	}
	for range 3 {
		s.survey()
		for range 8 { // crowds of random waits, which also name holds
			s.many(1+s.r.IntN(n/4), func(int) machine.Op { return s.wait(1 + s.r.IntN(3)) })
		}
	}
	for k := range core.Kinds() { // a long queue of each kind
		op := waitOn(s.arm(s.object(k)))
		s.times(1, machine.Op{Type: machine.OpAdd, On: op.Wait.Arms[0].On, N: 1})
		s.times(n, op)
	}
	s.survey()
	return s
}

// survey finds objects and calls for the random ops.
func (s *costSearch) survey() {
	s.objects, s.calls = map[core.Kind][]core.Object{}, map[core.Kind][]core.ID{}
	for k := range core.Kinds() {
		s.objects[k], s.calls[k] = []core.Object{object(k, "other")}, []core.ID{{Session: 1, Seq: 1}}
		for list := (&machine.List{Kind: k, Max: 1_000}); list != nil; {
			page := s.machine.ListObjects(list)
			for _, o := range page.Objects {
				s.note(o.On, o.Waiting+o.Holders+o.Properties.Held, len(page.Objects))
				list.After = o.On
			}
			if !page.More {
				list = nil
			}
		}
	}
}

// note keeps each large object, and about ten of the others on a page.
func (s *costSearch) note(on core.Object, size int64, page int) {
	if size < 50 && s.r.IntN(page) >= 10 {
		return
	}
	s.objects[on.Kind] = append(s.objects[on.Kind], slices.Repeat([]core.Object{on}, int(min(1+size/20, 20)))...)
	d := s.machine.Describe(on)
	for _, parties := range [][]machine.Party{d.Holders, d.Waiters} {
		if len(parties) > 0 {
			s.calls[on.Kind] = append(s.calls[on.Kind], core.ID{Session: parties[0].Session, Seq: parties[0].Seq})
		}
	}
}

func anyOf[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

func (s *costSearch) kind() core.Kind { return core.Kind(1 + s.r.IntN(core.NumKinds)) }

func (s *costSearch) object(k core.Kind) core.Object { return anyOf(s.r, s.objects[k]...) }

// busiest returns the object of a kind that has the longest queue.
func (s *costSearch) busiest(k core.Kind) core.Object {
	return slices.MaxFunc(s.objects[k], func(a, b core.Object) int { return cmp.Compare(s.machine.NumWaiting(a), s.machine.NumWaiting(b)) })
}

func (s *costSearch) call(k core.Kind) core.ID { return anyOf(s.r, s.calls[k]...) }

func (s *costSearch) arm(on core.Object) core.Arm {
	a := core.Arm{On: on, N: 1}
	switch on.Kind {
	case core.Lock:
		a.Shared = s.r.IntN(3) == 0
	case core.Semaphore:
		a.N = anyOf[int64](s.r, 1, 1, 2, 50)
	case core.Limiter:
		a.Limit = core.AnyCapacity
	case core.Channel:
		a.Limit, a.Side = anyOf[int64](s.r, core.AnyCapacity, 1), anyOf(s.r, core.SideSend, core.SideRecv)
		if a.Side == core.SideSend {
			a.After = anyOf(s.r, 0, minute)
		} else {
			a.Ack = s.r.IntN(2) == 0
		}
	default:
	}
	return a
}

func (s *costSearch) wait(arms int) machine.Op {
	w := machine.Wait{
		Commit: anyOf(s.r, core.CommitAny, core.CommitFirst, core.CommitAll), Priority: anyOf[int32](s.r, 0, 0, 1, -1),
		Try: s.r.IntN(8) == 0, TimeLimit: anyOf(s.r, 0, minute), LockDelay: anyOf(s.r, 0, minute),
	}
	for range arms {
		k := anyOf(s.r, core.Lock, core.Semaphore, core.Election)
		if w.Commit != core.CommitAll {
			k = anyOf(s.r, k, k, core.Once, core.WaitGroup, core.Channel, core.Limiter)
		}
		w.Arms = append(w.Arms, s.arm(s.object(k)))
	}
	slices.SortFunc(w.Arms, func(a, b core.Arm) int { return a.On.Compare(b.On) })
	w.Arms = slices.CompactFunc(w.Arms, func(a, b core.Arm) bool { return a.On == b.On })
	if len(w.Arms) == 1 && w.Arms[0].On.Kind == core.Semaphore {
		w.Group = anyOf(s.r, "", "big", numbered("group", s.r.IntN(1_000)))
	}
	if s.r.IntN(4) == 0 {
		w.Lineage = &waitqueue.Lineage{Holds: []waitqueue.NamedHold{{ID: s.call(anyOf(s.r, core.Lock, core.Semaphore))}}}
	}
	return machine.Op{Type: machine.OpWait, Wait: w}
}

// subjectOf returns the kind of object that an op is about.
func (s *costSearch) subjectOf(t machine.OpType) core.Kind {
	kinds := map[machine.OpType]core.Kind{
		machine.OpRelease: core.Semaphore, machine.OpReleaseSlots: core.Semaphore, machine.OpProclaim: core.Election,
		machine.OpResize: anyOf(s.r, core.Semaphore, core.Channel), machine.OpTransfer: core.Election,
		machine.OpAdd: core.WaitGroup, machine.OpComplete: core.Once, machine.OpAck: core.Channel, machine.OpNack: core.Channel,
		machine.OpClose: core.Channel, machine.OpSetPolicy: core.Channel, machine.OpRedrive: core.Channel, machine.OpKey: core.Lock,
		machine.OpCondWait: core.Lock, machine.OpSignal: core.Cond, machine.OpMap: core.Map, machine.OpLimiter: core.Limiter,
		machine.OpSendAll: core.Channel,
	}
	if k, ok := kinds[t]; ok {
		return k
	}
	return s.kind()
}

// op returns an op about an object or a call.
func (s *costSearch) op(t machine.OpType, on core.Object, target core.Seq) machine.Op {
	op := machine.Op{Type: t, On: on, Target: target, N: anyOf[int64](s.r, 1, 1, 2, 99, 4_096)}
	switch t {
	case machine.OpWait:
		return s.wait(anyOf(s.r, 1, 1, 2, 100))
	case machine.OpCondWait:
		op.Wait = waitOn(core.Arm{On: s.object(core.Cond), N: 1, Value: on.Name}).Wait
	case machine.OpTransfer:
		op.NewLeader = s.call(s.kind()).Session
	case machine.OpAdd:
		op.N = anyOf[int64](s.r, 1, -1)
	case machine.OpComplete:
		op.N, op.Keep = 0, minute
	case machine.OpClose, machine.OpSetPolicy:
		op.N, op.Policy = core.AnyCapacity, &core.RetryPolicy{DeadLetter: anyOf(s.r, "", s.object(core.Channel).Name, numbered("new", s.r.Int()))}
	case machine.OpRedrive:
		op.Value = s.object(core.Channel).Name
	case machine.OpReleaseSlots:
		op.Slots = []int64{s.r.Int64N(100)}
	case machine.OpMap:
		op.MapOp = &table.Op{Verb: table.Load + table.Verb(s.r.IntN(int(table.Range))), Key: numbered("key", s.r.IntN(100))}
	case machine.OpLimiter:
		op.LimiterOp = &machine.LimiterOp{
			Verb: anyOf(s.r, machine.LimiterReserve, machine.LimiterAdjust, machine.LimiterSet), Burst: core.AnyCapacity,
			Tokens: anyOf[int64](s.r, 1, -1), NewBurst: new(s.r.Int64N(3)), NewRate: new(core.NewRate(s.r.Float64())),
		}
	case machine.OpSendAll:
		op.Batch = &machine.Batch{Channel: on.Name, Capacity: core.AnyCapacity, Elements: make([]string, min(op.N, core.MaxBatch))}
	case machine.OpKey:
		op.KeyOp = &keyop.Op{Verb: keyop.Take, Match: keyop.MatchNothing, Names: []string{on.Name}, Queue: true, Value: fmt.Sprint(s.r.Int())}
	default:
	}
	return op
}

// opLoad returns a series of ops about one object.
func (s *costSearch) opLoad(t machine.OpType, on core.Object) load {
	call, stride := s.call(on.Kind), anyOf(s.r, 0, 1)
	return load{session: call.Session, op: func(i int, _ core.Seq) machine.Op { return s.op(t, on, call.Seq+core.Seq(i*stride)) }}
}

// load returns a random load, and the name of its kind.
func (s *costSearch) load() (string, load) {
	if s.r.IntN(4) > 0 {
		t := machine.OpWait + machine.OpType(s.r.IntN(int(machine.OpSendAll)))
		t = anyOf(s.r, t, t, t, machine.OpWait, machine.OpEnd)
		k := s.subjectOf(t)
		return opKind(t), s.opLoad(t, anyOf(s.r, s.object(k), s.busiest(k)))
	}
	k, now := s.kind(), s.r.IntN(2) == 0
	on, call := s.object(k), s.call(k)
	c := anyOf[machine.Command](s.r,
		&machine.Revoke{Session: call.Session, Now: now}, &machine.RevokeHold{Hold: call, On: on, Now: now},
		&machine.Attach{Session: call.Session, Instance: 1, Epoch: 2, Wanted: []machine.Range{{First: call.Seq, Last: call.Seq + 100}}},
		&machine.Attach{Replaces: call.Session, Instance: 1, Epoch: 2, TTL: minute},
		&machine.Renew{Sessions: []core.SessionID{call.Session}}, &machine.EndPlaces{Sessions: s.machine.Places()},
		&machine.Open{TTL: minute}, &machine.Upgrade{Version: machine.Version}, &machine.RestoreBegin{ID: "r"},
		&machine.Describe{On: on}, &machine.List{Kind: k, Max: 100}, &machine.Read{On: s.object(core.Map), Op: table.Op{Verb: table.Range}},
		nil, nil,
	)
	if c == nil {
		return "time", load{elapsed: anyOf(s.r, minute, 60*minute, machine.MaxTTL)}
	}
	return fmt.Sprintf("%T", c), commandLoad(c, 0)
}
