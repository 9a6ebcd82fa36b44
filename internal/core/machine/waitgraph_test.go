package machine_test

import (
	"fmt"
	"slices"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"github.com/google/go-cmp/cmp"
)

// Blockers reports what is in the way of a wait, and KeptBy which waits keep a hold.
func TestBlocked(t *testing.T) {
	r := newHarness(t)
	s := r.open(2, minute)
	x, p := lockOp("x").Wait.Arms[0], permitsOp("p", 1, 2).Wait.Arms[0]
	shared := x
	shared.Shared = true
	all := machine.Op{Type: machine.OpWait, Wait: machine.Wait{Commit: core.CommitAll, Arms: []core.Arm{shared, p}}}
	r.frame(s, lockOp("x"), permitsOp("p", 2, 2))            // 1, 2
	r.frame(s, withLineage(lockOp("x"), s, 2))               // 3 waits
	r.frame(s+1, lockOp("y"), lockOp("x"), all, lockOp("z")) // 2 and 3 wait
	call := func(of core.SessionID, seq core.Seq) core.ID {
		return core.ID{Session: of, Seq: seq}
	}
	got, more := r.machine.Blockers(call(s+1, 3))
	want := []machine.Edge{
		{From: call(s+1, 3), On: x.On, To: call(s, 1), Held: true},
		{From: call(s+1, 3), On: x.On, To: call(s+1, 2)},
		{From: call(s+1, 3), On: p.On, To: call(s, 2), Held: true, Kept: true},
	}
	if diff := cmp.Diff(want, got); diff != "" || more {
		t.Errorf("more %v\n%s", more, diff)
	}
	if got, more = r.machine.Blockers(call(s, 1)); got != nil || more {
		t.Errorf("edges of a call that does not wait: %v", got)
	}
	if waits, more := r.machine.KeptBy(call(s, 2)); !slices.Equal(waits, []core.ID{call(s, 3)}) || more {
		t.Errorf("the permits are named by %v", waits)
	}
	if waits, _ := r.machine.KeptBy(call(s, 1)); waits != nil {
		t.Errorf("lock x is named by %v", waits)
	}
}

// A reader does not block another reader. At most a hundred edges are reported.
func TestBlockedByMany(t *testing.T) {
	r := newHarness(t)
	s := r.open(2, minute)
	read := lockOp("x")
	read.Wait.Arms[0].Shared = true
	for range 100 {
		r.frame(s, read)
	}
	both := lockOp("x") // 1 of the other session
	both.Wait.Arms = append(both.Wait.Arms, lockOp("x").Wait.Arms[0])
	r.frame(s+1, both)
	if edges, more := r.machine.Blockers(core.ID{Session: s + 1, Seq: 1}); len(edges) != 100 || !more {
		t.Errorf("%d edges, more %v", len(edges), more)
	}
	r.frame(s+1, read)
	edges, more := r.machine.Blockers(core.ID{Session: s + 1, Seq: 2})
	if len(edges) != 1 || edges[0].Held || edges[0].To.Seq != 1 || more {
		t.Errorf("edges of a reader behind a writer: %v", edges)
	}
	r.frame(s, lockOp("y"))
	for range 101 {
		r.frame(s+1, withLineage(lockOp("y"), s, 1))
	}
	if waits, more := r.machine.KeptBy(core.ID{Session: s, Seq: 1}); len(waits) != 100 || !more {
		t.Errorf("%d waits keep the lock, more %v", len(waits), more)
	}
}

// graphLines formats the edges of a graph.
func graphLines(g machine.WaitGraph) (lines []string) {
	for _, e := range g.Edges {
		why := map[machine.EdgeReason]string{
			machine.EdgeHeld: "wants what is held by", machine.EdgeAhead: "is behind", machine.EdgeKept: "is kept until the end of",
		}[e.Reason]
		lines = append(lines, fmt.Sprintf("%d/%d %s %d/%d: %s", e.From.Session, e.From.Seq, why, e.To.Session, e.To.Seq, e.On.Name))
	}
	return lines
}

// The graph contains everything that the waits for an object depend on, and nothing else.
func TestWaitGraph(t *testing.T) {
	r := newHarness(t)
	s := r.open(3, minute)
	r.frame(s, lockOp("x"))                    // 1
	r.frame(s+1, lockOp("y"), lockOp("z"))     // 1, 2
	r.frame(s, withLineage(lockOp("y"), s, 1)) // 2 keeps x, waits for y
	r.frame(s+1, lockOp("other"))              // 3
	r.frame(s+2, lockOp("x"), lockOp("other")) // 1, 2 wait
	r.frame(s+2, lockOp("x"))                  // 3 waits behind 1
	g := r.machine.WaitGraph(lockOp("x").Wait.Arms[0].On, 100)
	want := []string{
		fmt.Sprintf("%d/1 wants what is held by %d/1: x", s+2, s),
		fmt.Sprintf("%d/1 is kept until the end of %d/2: x", s, s),
		fmt.Sprintf("%d/2 wants what is held by %d/1: y", s, s+1),
		fmt.Sprintf("%d/3 wants what is held by %d/1: x", s+2, s),
		fmt.Sprintf("%d/3 is behind %d/1: x", s+2, s+2),
	}
	if got := graphLines(g); !slices.Equal(got, want) || g.Cut {
		t.Errorf("cut %v, edges\n%q, should be\n%q", g.Cut, got, want)
	}
	if n := len(g.Calls); n != 5 {
		t.Errorf("%d calls: %+v", n, g.Calls)
	}
	for _, c := range g.Calls {
		if waits := c.ID == (core.ID{Session: s, Seq: 2}) || c.ID.Session == s+2; c.Waits != waits || len(c.Objects) != 1 {
			t.Errorf("call %+v", c)
		}
	}
	if all := r.machine.WaitGraph(core.Object{}, 100); len(all.Edges) != 6 || len(all.Calls) != 7 {
		t.Errorf("the graph of all waits is %q", graphLines(all))
	}
}

// A graph has at most as many edges as the caller wants.
func TestWaitGraphIsCut(t *testing.T) {
	r := newHarness(t)
	s := r.open(2, minute)
	r.frame(s, lockOp("x"))
	for range 10 {
		r.frame(s+1, lockOp("x"))
	}
	on := lockOp("x").Wait.Arms[0].On
	if g := r.machine.WaitGraph(on, 19); len(g.Edges) != 19 || g.Cut {
		t.Errorf("%d edges of 19, cut %v", len(g.Edges), g.Cut)
	}
	if g := r.machine.WaitGraph(on, 18); len(g.Edges) != 18 || !g.Cut {
		t.Errorf("%d edges of 18, cut %v", len(g.Edges), g.Cut)
	}
	if g := r.machine.WaitGraph(core.Object{}, 3); len(g.Edges) > 3 || !g.Cut {
		t.Errorf("%d edges of 3, cut %v", len(g.Edges), g.Cut)
	}
}
