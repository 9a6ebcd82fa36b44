package load

import (
	"cmp"
	"container/heap"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/jepsen-lite/history"
)

func TestLockHistories(t *testing.T) {
	checkHistories(t, "m/x", checkLocks, []historyCase{
		{"the second client waits for the first",
			"a lock 10-20 token=1; b lock 12-45 token=2; a2 unlock 30-50 of=a sure=29; b2 unlock 60-70 of=b sure=59", ""},
		{"two clients hold the lock at the same time",
			"a lock 10-20 token=1; b lock 12-25 token=2; a2 unlock 30-50 of=a sure=29; " +
				"b2 unlock 60-70 of=b sure=59", "exclusion, linearizable holds"},
		{"the lease of the first client runs out",
			"a lock 10-20 token=1; b lock 12-41 token=2; a2 unlock 90-91 of=a sure=40 info found; b2 unlock 60-70 of=b sure=59", ""},
		{"the lease of the first client runs out too early",
			"a lock 10-20 token=1; b lock 12-39 token=2; a2 unlock 90-91 of=a sure=40 info found; " +
				"b2 unlock 60-70 of=b sure=59", "exclusion, linearizable holds"},
		{"the lock is free after the lock-delay",
			"a lock 10-20 token=1 n=1000; a2 unlock 90-91 of=a sure=40 info found; b lock 12-945 token=2; " +
				"b2 unlock 950-970 of=b sure=949", ""},
		{"the lock is free before the lock-delay has passed",
			"a lock 10-20 token=1 n=1000; a2 unlock 90-91 of=a sure=40 info found; b lock 12-500 token=2; " +
				"b2 unlock 950-970 of=b sure=949", "exclusion, linearizable holds"},
		{"the first client is killed", "a lock 10-20 token=1; b lock 12-30 token=2", ""},
		{"two holds have the same token",
			"a lock 10-20 token=1; a2 unlock 30-40 of=a sure=29; b lock 50-60 token=1; " +
				"b2 unlock 70-80 of=b sure=69", "rising tokens, unique tokens"},
		{"the second hold has a lower token",
			"a lock 10-20 token=2; a2 unlock 30-40 of=a sure=29; b lock 50-60 token=1; " +
				"b2 unlock 70-80 of=b sure=69", "linearizable holds, rising tokens"},
		{"a hold has a lower token than one that returned before it began",
			"a lock 10-20 token=5; b lock 10-50 token=9; c lock 30-60 token=4", "linearizable holds, rising tokens"},
		{"a lock has no token", "a lock 10-20; a2 unlock 30-40 of=a sure=29", "rising tokens"},
		{"a client locks two locks together",
			"a lockall 10-20 token=1 arms=lock:m/x,lock:m/y; b lock 11-45 token=2 on=m/y; a2 unlock 30-40 of=a sure=29; " +
				"b2 unlock 50-60 of=b sure=49 on=m/y", ""},
		{"a client locks two locks together although one is held",
			"a lockall 10-20 token=1 arms=lock:m/x,lock:m/y; b lock 11-25 token=2 on=m/y; a2 unlock 30-40 of=a sure=29; " +
				"b2 unlock 50-60 of=b sure=49 on=m/y", "exclusion of m/y, linearizable holds of m/y"},

		{"two readers share the lock",
			"a rlock 10-20; b rlock 11-21; c lock 12-50 token=1; a2 unlock 30-32 of=a sure=29; b2 unlock 40-42 of=b sure=39; " +
				"c2 unlock 60-62 of=c sure=59", ""},
		{"a writer gets the lock before the last reader has left",
			"a rlock 10-20; b rlock 11-21; c lock 12-35 token=1; a2 unlock 30-32 of=a sure=29; b2 unlock 40-42 of=b sure=39; " +
				"c2 unlock 60-62 of=c sure=59", "exclusion, linearizable holds"},
		{"a reader gets the lock before the writer has left",
			"c lock 10-20 token=1; a rlock 10-25; c2 unlock 30-32 of=c sure=29; " +
				"a2 unlock 40-42 of=a sure=39", "exclusion, linearizable holds"},
		{"a reader has a token", "a rlock 10-20 token=3; a2 unlock 30-32 of=a sure=29", "rising tokens"},

		{"the cluster reports the holder, and then none",
			"a lock 10-20 token=1; l1 describe 22-24 n=1; l2 trylock 22-24 n=1 fail; a2 unlock 30-40 of=a sure=29; l3 describe 35-38 n=1; " +
				"l4 describe 36-38; l5 describe 50-51", ""},
		{"the cluster reports no holder although there is one",
			"a lock 10-20 token=1; l describe 22-24; a2 unlock 30-40 of=a sure=29", "linearizable holds"},
		{"a try is refused although the lock is free",
			"a lock 10-20 token=1; a2 unlock 30-40 of=a sure=29; l trylock 50-60 n=1 fail", "linearizable holds"},
		{"the cluster reports the holder again after it reported none",
			"a lock 10-20 token=1; a2 unlock 30-50 of=a sure=29; l1 describe 32-34; l2 describe 36-38 n=1", "linearizable holds"},
		{"a client that gave up had the lock for a moment",
			"a lock 10-20 token=1; g lock 15-25 info; a2 unlock 30-40 of=a sure=29; l describe 41-43 n=2; b lock 30-50 token=3", ""},
		{"the cluster reports a holder that never asked for the lock",
			"a lock 10-20 token=1; a2 unlock 30-40 of=a sure=29; l describe 41-43 n=2", "linearizable holds"},
		{"the cluster reports another client while the lock is held",
			"g lock 5-; a lock 10-20 token=1; l describe 22-24 n=2; a2 unlock 30-40 of=a sure=29", "linearizable holds"},
	})
}

func TestSemaphoreHistories(t *testing.T) {
	checkHistories(t, "s/x", semaphoreWorkload().Check, []historyCase{
		{"clients hold as many permits as the limit allows",
			"a acquire 10-20 n=3; b acquire 10-20 n=1; c acquire 10-35 n=2; a2 unlock 30-40 of=a sure=29; b2 unlock 50-60 of=b sure=49; " +
				"c2 unlock 50-60 of=c sure=49", ""},
		{"clients hold one permit too many",
			"a acquire 10-20 n=3; b acquire 10-20 n=2; a2 unlock 30-40 of=a sure=29; " +
				"b2 unlock 50-60 of=b sure=49", "exclusion, linearizable holds"},
		{"the limit is raised before",
			"r resize 5-15 n=5; a acquire 10-20 n=3; b acquire 10-20 n=2; a2 unlock 30-40 of=a sure=29; " +
				"b2 unlock 50-60 of=b sure=49", ""},
		{"the limit is raised by a call without an answer",
			"r resize 5- n=5; a acquire 10-20 n=3; b acquire 10-20 n=2; a2 unlock 30-40 of=a sure=29; b2 unlock 50-60 of=b sure=49", ""},
		{"a lower limit allows no new permits until enough are released",
			"a acquire 10-20 n=3; r resize 22-24 n=3; b acquire 26-28 n=1; a2 unlock 30-40 of=a sure=29; " +
				"b2 unlock 50-60 of=b sure=49", "linearizable holds"},
		{"the limit is raised too late",
			"a acquire 10-20 n=3; b acquire 10-20 n=2; r resize 22-24 n=5; a2 unlock 30-40 of=a sure=29; " +
				"b2 unlock 50-60 of=b sure=49", "exclusion, linearizable holds"},
	})
}

// Long histories of a correct lock service pass. If its leases end too early, two checkers notice that.
func TestSimulatedHistories(t *testing.T) {
	for kind, check := range map[string]func([]*history.Op) []Verdict{
		"lock": checkLocks, "rwlock": checkLocks, "semaphore": semaphoreWorkload().Check,
	} {
		t.Run(kind, func(t *testing.T) {
			ops := (&simulation{kind: kind, rand: rand.New(rand.NewPCG(1, 2))}).run(12, testenv.Size(3_000, 30_000))
			for _, v := range check(ops) {
				t.Logf("%s: %d operations %v", v.Checker, v.Checked, v.Counts)
				if len(v.Violations) > 0 {
					t.Errorf("%s found violations in a correct history: %q", v.Checker, v.Violations)
				}
			}
			for seed := range uint64(testenv.Size(2, 20)) {
				ops := (&simulation{kind: kind, rand: rand.New(rand.NewPCG(seed, 2)), earlyEnd: 800}).run(12, 2_000)
				const want = "exclusion, linearizable holds"
				if got := violated(kind+"/x", check(ops)); got != want {
					t.Errorf("seed %d, leases end too early: these checkers found violations: %q, want %q", seed, got, want)
				}
			}
		})
	}
}

// A simulation runs a lock service with one object and its clients in virtual time, and records the history. A
// client asks for the object, waits in a queue, holds the object for a while, and releases it. Some
// clients are paused until their leases have run out.
type simulation struct {
	rand     *rand.Rand
	kind     string // lock, rwlock or semaphore
	earlyEnd int64  // how long before its time a lease may end

	now       int64
	events    eventHeap
	ops       []*history.Op
	lastToken uint64
	limit     int64
	holders   map[*simulatedCall]bool
	queue     []*simulatedCall
}

type simulatedCall struct {
	op    *history.Op
	units int64
}

type event struct {
	at  int64
	run func()
}

type eventHeap []event

func (h eventHeap) Len() int           { return len(h) }
func (h eventHeap) Less(i, j int) bool { return h[i].at < h[j].at }
func (h eventHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *eventHeap) Push(x any)        { *h = append(*h, x.(event)) }
func (h *eventHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// run lets some clients work until there are n operations, and returns these.
func (s *simulation) run(clients, n int) []*history.Op {
	s.holders = map[*simulatedCall]bool{}
	s.limit = allUnits
	if s.kind == "semaphore" {
		s.limit = initialPermits
	}
	for range clients {
		s.after(1000, s.step)
	}
	for len(s.ops) < n {
		e := heap.Pop(&s.events).(event)
		s.now = e.at
		e.run()
	}
	slices.SortStableFunc(s.ops, func(a, b *history.Op) int { return cmp.Compare(a.Call, b.Call) })
	return s.ops
}

// after runs a function after a random time of at most most.
func (s *simulation) after(most int64, run func()) {
	heap.Push(&s.events, event{s.now + 1 + s.rand.Int64N(most), run})
}

func (s *simulation) call(verb string, n int64) *history.Op {
	o := &history.Op{
		ID: history.ID(fmt.Sprintf("o%d", len(s.ops))), Object: s.kind + "/x", Verb: verb, N: n,
		Call: s.now, Return: history.Never, Outcome: history.Unknown,
	}
	s.ops = append(s.ops, o)
	return o
}

// finish lets a call take effect, then return, and then the client begin its next step, each after some time.
func (s *simulation) finish(o *history.Op, effect func()) {
	s.after(100, func() {
		effect()
		s.after(100, func() {
			o.Return, o.Outcome = s.now, history.OK
			s.after(500, s.step)
		})
	})
}

// step begins the next call of a client.
func (s *simulation) step() {
	c := &simulatedCall{units: allUnits}
	switch n := s.rand.IntN(20); {
	case n == 0 && s.kind == "lock":
		o := s.call("describe", 0)
		s.finish(o, func() {
			for c := range s.holders {
				o.N = signed(c.op.Token)
			}
		})
		return
	case n == 0 && s.kind == "semaphore":
		o := s.call("resize", 3+s.rand.Int64N(4))
		s.finish(o, func() {
			s.limit = o.N
			s.grant()
		})
		return
	case s.kind == "semaphore":
		c.units = 1 + s.rand.Int64N(3)
		c.op = s.call("acquire", c.units)
	case s.kind == "rwlock" && n > 5:
		c.units = 1
		c.op = s.call("rlock", 0)
	default:
		c.op = s.call("lock", 0)
	}
	s.after(100, func() {
		s.queue = append(s.queue, c)
		s.grant()
	})
}

// grant serves the queue in its order while there are enough units.
func (s *simulation) grant() {
	for len(s.queue) > 0 {
		c, units := s.queue[0], int64(0)
		for holder := range s.holders {
			units += holder.units
		}
		if units+c.units > s.limit {
			return
		}
		s.queue = s.queue[1:]
		s.holders[c] = true
		if c.units == allUnits {
			s.lastToken++
			c.op.Token = s.lastToken
		}
		s.after(100, func() {
			c.op.Return, c.op.Outcome = s.now, history.OK
			s.after(1000, func() { s.end(c) })
		})
	}
}

// end releases a hold, or pauses its client until the lease has run out.
func (s *simulation) end(c *simulatedCall) {
	free := func() {
		delete(s.holders, c)
		s.grant()
	}
	if s.rand.IntN(10) > 0 {
		o := s.call("unlock", 0)
		o.Parent, o.LastValid = c.op.ID, s.now
		s.finish(o, free)
		return
	}
	leaseEnd := s.now + 3000
	heap.Push(&s.events, event{leaseEnd - s.earlyEnd + 1 + s.rand.Int64N(500), free})
	heap.Push(&s.events, event{leaseEnd + 4000, func() {
		o := s.call("unlock", 0)
		o.Parent, o.LastValid, o.Found = c.op.ID, leaseEnd, true
		s.after(500, s.step)
	}})
}
