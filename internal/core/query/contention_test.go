package query_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/query"
)

// processNamed takes the metadata of a session as the name of its process. "?" is an unknown process.
func processNamed(metadata string) query.Process {
	if metadata == "?" {
		return query.Process{}
	}
	return query.Process{Host: metadata}
}

// play makes calls such as "A x", each in a session of its own, 1 ms apart. After the client comes a lock
// (x), a read lock (x:r), permits of a semaphore with a limit of 3 (s:2), an election (e:lead), a once
// (o:once) or a receive (c:recv). Arms joined by | are a Select, and by & a LockAll. A last word "delayed"
// leaves the hold in its lock-delay.
func (r *harness) play(calls string) {
	for call := range strings.SplitSeq(calls, ",") {
		words := strings.Fields(call)
		ttl := machine.MaxTTL
		if len(words) > 2 {
			ttl = machine.MinTTL
		}
		opened, _ := r.apply(ms, &machine.Open{TTL: ttl, Metadata: words[0]})
		s, wait := opened[0].(machine.OpenResult).Session, machine.Wait{Commit: core.CommitAny, Note: words[1]}
		if strings.Contains(words[1], "&") {
			wait.Commit = core.CommitAll
		}
		for arm := range strings.FieldsFuncSeq(words[1], func(c rune) bool { return c == '|' || c == '&' }) {
			wait.Arms = append(wait.Arms, parsePlayedArm(arm))
		}
		if len(words) > 2 {
			wait.LockDelay = minute
		}
		_, events := r.apply(0, &machine.Call{Session: s, Request: "1", Op: machine.Op{Type: machine.OpWait, Wait: wait}})
		if len(events) > 0 && events[0].Code != core.Granted {
			r.tb.Fatalf("%s: code %d", call, events[0].Code)
		}
		if len(words) > 2 {
			r.apply(ttl)
		}
	}
}

func parsePlayedArm(text string) core.Arm {
	name, mode, _ := strings.Cut(text, ":")
	a := core.Arm{On: core.Object{Kind: core.Lock, Name: name}, N: 1, Shared: mode == "r"}
	switch mode {
	case "1", "2", "3":
		a.On.Kind, a.N, a.Limit = core.Semaphore, int64(mode[0]-'0'), 3
	case "lead":
		a.On.Kind = core.Election
	case "once":
		a.On.Kind = core.Once
	case "recv":
		a.On.Kind, a.Side = core.Channel, core.SideRecv
	}
	return a
}

// edgesText returns the edges that want accepts, sorted: A>x waits, and A<x holds. Edges of the second and
// later cycles end with its number.
func edgesText(c query.Contention, want func(query.ContentionEdge) bool) string {
	var edges []string
	for _, e := range c.Edges {
		text := c.Clients[e.Client].Metadata + map[bool]string{false: ">", true: "<"}[e.Holds] + c.Objects[e.Object].On.Name
		if e.Cycle > 1 {
			text += fmt.Sprint("#", e.Cycle)
		}
		if want(e) {
			edges = append(edges, text)
		}
	}
	slices.Sort(edges)
	return strings.Join(edges, " ")
}

func inCycle(e query.ContentionEdge) bool { return e.Cycle != 0 }

func (r *harness) contention(scope query.Scope) query.Contention {
	return query.FindContention(r.machine.View(0), &scope, 0, processNamed)
}

// A cycle is as old as its youngest wait or hold.
func TestYoungCyclesAreNotMarked(t *testing.T) {
	for name, last := range map[string]int{"hold": 0, "wait": 1} {
		r := newHarness(t)
		a := r.open(3, minute)
		b, c := a+1, a+2
		r.frame(c, lockOp("x"))
		r.frame(b, lockOp("y"))
		r.frame(a, lockOp("x"), lockOp("y"))
		steps := []func(){
			func() { r.frame(c, machine.Op{Type: machine.OpEnd, Target: 1}) }, // a acquires x
			func() { r.frame(b, lockOp("x")) },
		}
		steps[1-last]()
		r.apply(5000 * ms)
		steps[last]()
		for elapsed, want := range map[int64]int64{999 * ms: 0, 1000 * ms: 1} {
			if got := query.FindContention(r.machine.View(elapsed), &query.Scope{}, 1000*ms, processNamed).Cycles; got != want {
				t.Errorf("with a %s that is %d ms old, there are %d cycles, want %d", name, elapsed/ms, got, want)
			}
		}
	}
}

func TestCycles(t *testing.T) {
	for _, c := range []struct {
		name, calls, want string
		cycles            int64
	}{
		{"two clients", "A x, B y, A y, B x", "A<x A>y B<y B>x", 1},
		{"three clients", "A x, B y, C z, A y, B z, C x", "A<x A>y B<y B>z C<z C>x", 1},
		{"others in the queues", "A x, B y, C x, D y, A y, B x, E x", "A<x A>y B<y B>x", 1},
		{"an election and a once", "A e:lead, B o:once, A o:once, B e:lead", "A<e A>o B<o B>e", 1},
		{"two cycles, the older first", "A x, B y, C p, D q, C q, A y, B x, D p", "A<x#2 A>y#2 B<y#2 B>x#2 C<p C>q D<q D>p", 2},
		{"two cycles with one client", "A x, B y, C z, A y, B x, A z, C x", "A<x A>y A>z B<y B>x C<z C>x", 1},
		{"a chain", "A x, B y, B x, C y", "", 0},
		{"unknown processes", "? x, ? y, ? y, ? x", "", 0},
		{"a client waits for itself", "A x, A x", "", 0},
		{"a client waits for itself behind another", "A x, B x, A x, B x", "", 0},
		{"a lock-delay", "A x delayed, B y, A y, B x", "", 0},

		{"readers that do not conflict", "A x:r, B y, A y, C z, B x:r&z", "", 0},
		{"a writer waits for a reader", "A x:r, C x:r, B y, A y, B x", "A<x A>y B<y B>x", 1},
		{"two readers want to write", "A x:r, B x:r, A x, B x", "A<x A>x B<x B>x", 1},
		{"one reader wants to write", "A x:r, B x:r, A x", "", 0},
		{"a reader behind a writer", "A x:r, C y, B x, D x:r, C x:r, A y", "A<x A>y B>x C<y C>x", 1},
		{"a second read behind a writer", "A x:r, B x, A x:r", "A<x A>x B>x", 1},
		{"a reader behind a writer that can proceed", "E x:r, A x:r, C y, B x|c:recv, C x:r, A y", "", 0},

		{"a Select with another lock", "A x, B y, C z, A y|z, B x", "", 0},
		{"a Select with a channel", "A x, B y, A y|c:recv, B x", "", 0},
		{"a Select without a way out", "A x, B y, B z, A y|z, B x", "A<x A>y A>z B<y B<z B>x", 1},
		{"a LockAll", "A x, B y, C z, A y&z, B x", "A<x A>y B<y B>x", 1},
		{"behind a LockAll", "A x, B x&y, A y", "A<x A>y B>x B>y", 1},

		{"a semaphore that others can free", "A s:1, C s:2, B y, A y, B s:2", "", 0},
		{"a semaphore that others cannot free", "A s:2, C s:1, B y, A y, B s:2", "A<s A>y B<y B>s", 1},
		{"workers share a semaphore", "A s:1, B s:1, C s:1, A s:1, B s:1, C s:1, D s:1", "", 0},
		{"behind a large request", "A s:1, B y, C s:3, B s:1, A y", "A<s A>y B<y B>s C>s", 1},
		{"a channel", "A x, A c:recv, B x, B c:recv", "", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newHarness(t)
			r.play(c.calls)
			got := r.contention(query.Scope{})
			if text := edgesText(got, inCycle); text != c.want || got.Cycles != c.cycles || got.Cut {
				t.Errorf("%d cycles with the edges %q, cut %t; want %d with %q", got.Cycles, text, got.Cut, c.cycles, c.want)
			}
			r.hold(200) // the holders are searched for now, and no longer scanned
			if diff := cmp.Diff(got, r.contention(query.Scope{})); diff != "" {
				t.Errorf("other locks change the answer:\n%s", diff)
			}
		})
	}
}

// With exclusive locks, a wait is in a cycle if its client can be reached from the holder.
func TestCyclesAgainstModel(t *testing.T) {
	const clients, locks = 5, 6
	withCycle := 0
	for seed := range uint64(500) {
		random, r := rand.New(rand.NewPCG(seed, 1)), newHarness(t)
		holders, reaches := map[int]int{}, [clients][clients]bool{}
		var waits [][2]int
		for range 4 + random.IntN(12) {
			client, lock := random.IntN(clients), random.IntN(locks)
			r.play(fmt.Sprintf("%c %d", 'A'+client, lock))
			if holder, held := holders[lock]; !held {
				holders[lock] = client
			} else if holder != client {
				waits, reaches[client][holder] = append(waits, [2]int{client, lock}), true
			}
		}
		for i := range clients * clients * clients {
			via, from, to := i/clients/clients, i/clients%clients, i%clients
			reaches[from][to] = reaches[from][to] || reaches[from][via] && reaches[via][to]
		}
		var want []string
		for _, w := range waits {
			if holder := holders[w[1]]; reaches[holder][w[0]] {
				want = append(want, fmt.Sprintf("%c>%d", 'A'+w[0], w[1]), fmt.Sprintf("%c<%d", 'A'+holder, w[1]))
			}
		}
		slices.Sort(want)
		withCycle += min(len(want), 1)
		if got := strings.ReplaceAll(edgesText(r.contention(query.Scope{}), inCycle), "#2", ""); got != strings.Join(slices.Compact(want), " ") {
			t.Fatalf("seed %d: the cycles have the edges %q, want %q", seed, got, want)
		}
	}
	if withCycle < 50 {
		t.Errorf("only %d histories have a cycle", withCycle)
	}
}

// A cycle comes first although its waits are the youngest, and has its edges although they are last in a
// long queue.
func TestContentionShowsWhatMatters(t *testing.T) {
	r := newHarness(t)
	for i := range 40 {
		r.play(fmt.Sprintf("H%d old%02d, W%d old%02d", i, i, i, i))
	}
	r.play("A x, B y")
	for i := range 20 {
		r.play(fmt.Sprintf("Q%02d x", i))
	}
	r.play("H0 x, A y, B x, B x")
	got := r.contention(query.Scope{})
	if len(got.Objects) != 30 || got.Contended != 42 || got.Cycles != 1 {
		t.Fatalf("%d of %d objects with %d cycles, want 30 of 42 with 1", len(got.Objects), got.Contended, got.Cycles)
	}
	want := []query.ContendedObject{
		{On: parsePlayedArm("x").On, Holders: 1, Waiting: 23, LongestWait: 23 * ms},
		{On: parsePlayedArm("y").On, Holders: 1, Waiting: 1, LongestWait: 2 * ms},
		{On: parsePlayedArm("old00").On, Holders: 1, Waiting: 1, LongestWait: 104 * ms},
	}
	if diff := cmp.Diff(want, got.Objects[:3]); diff != "" {
		t.Error(diff)
	}
	if text := edgesText(got, func(e query.ContentionEdge) bool { return e.Object == 0 }); text != "A<x B>x H0>x Q00>x Q01>x Q02>x" {
		t.Errorf("x has the edges %s", text)
	}
	if e := got.Edges[1]; e.Age != ms || e.Note != "x" || e.Session != got.Clients[e.Client].Session {
		t.Errorf("the edge of B is %+v, want its older wait", e)
	}
	if diff := cmp.Diff(got, r.contention(query.Scope{})); diff != "" {
		t.Errorf("the second answer differs:\n%s", diff)
	}
}

// A scope shows its part of a cycle, and neither the rest nor other cycles.
func TestContentionOfScope(t *testing.T) {
	r := newHarness(t)
	r.play("C p, D q, C q, D p, A team/x, B y, A y, B team/x")
	got := r.contention(query.Scope{Prefix: "team/"})
	if text := edgesText(got, inCycle); text != "A<team/x B>team/x" || got.Cycles != 1 || got.Contended != 1 || len(got.Clients) != 2 || len(got.Edges) != 2 {
		t.Errorf("the cycle has the edges %s in %+v", text, got)
	}
	if got := r.contention(query.Scope{Kind: core.Semaphore}); !cmp.Equal(got, query.Contention{}) {
		t.Errorf("the semaphores have %+v, want nothing", got)
	}
}

// A long chain is no cycle until its last client waits for the first one.
func TestRingOfClients(t *testing.T) {
	const n = 3_000
	r := newHarness(t)
	for i := range n {
		r.play(fmt.Sprintf("C%d %04d", i, i))
	}
	for i := range n {
		if i == n-1 {
			if got := r.contention(query.Scope{}); got.Cycles != 0 || got.Cut {
				t.Errorf("the chain has %d cycles, cut %t", got.Cycles, got.Cut)
			}
		}
		r.play(fmt.Sprintf("C%d %04d", i, (i+1)%n))
	}
	if got := r.contention(query.Scope{}); got.Cycles != 1 || got.Cut {
		t.Errorf("the ring has %d cycles, cut %t", got.Cycles, got.Cut)
	}
}

// The search gives up if it has to read a long queue again for each link of a long chain.
func TestCycleSearchIsLimited(t *testing.T) {
	const n = 1_500
	r := newHarness(t)
	for i := range n {
		r.play(fmt.Sprintf("C%d %04d, C%d shared:r", i, i, i))
	}
	for i := range n - 1 {
		r.play(fmt.Sprintf("C%d %04d, W%d shared", i, i+1, i))
	}
	if got := r.contention(query.Scope{}); !got.Cut || got.Cycles != 0 || len(got.Objects) != 30 {
		t.Errorf("cut %t, %d cycles, %d objects; want a cut search without cycles, and 30 objects", got.Cut, got.Cycles, len(got.Objects))
	}
}

// Two clients of one process that have streams can wait for each other.
func TestCycleOfStreams(t *testing.T) {
	r := newHarness(t)
	s := r.open(2, minute)
	r.frame(s, lockOp("x"))
	r.frame(s+1, lockOp("y"), lockOp("x"))
	r.frame(s, lockOp("y"))
	if got := r.contention(query.Scope{}); got.Cycles != 1 || len(got.Clients) != 2 {
		t.Errorf("got %+v, want a cycle of two clients", got)
	}
}
